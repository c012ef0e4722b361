//! Runs an arbitrary script twice: in a VM that has run other scripts, and in a new VM. The outcomes must be the same.
//! Then a fixed probe script checks that the used VM is unchanged.
//!
//! An input byte `n` below 128 selects a word of `WORDS`. Any other byte stands for the character `n - 128`.
#![no_main]

use std::cell::RefCell;

use libfuzzer_sys::fuzz_target;
use resp::{Arguments, Protocol, Reply};
use scripting::{Code, Engine, Halt, Host, LogLevel, Run};

/// The limit is low, so that a run is short.
const STEPS_MAX: u64 = 200_000;
const MEMORY_BYTES_MAX: usize = 32 << 20;

/// A script whose reply stays the same as long as no other script has changed shared state.
const PROBE: &str = "
local names = {}
for _, part in ipairs({ string, table, math, bit, cjson, cmsgpack, struct, redis, _G }) do
  for name, value in pairs(part) do names[#names + 1] = name .. type(value) end
end
table.sort(names)
return { table.concat(names, ' '), ('x'):rep(3), #KEYS, #ARGV, redis.call('echo', 'a'), math.random(1000), tostring(getmetatable('')) }";

const WORDS: [&str; 128] = [
    "local",
    "function",
    "end",
    "return",
    "if",
    "then",
    "else",
    "elseif",
    "while",
    "do",
    "for",
    "in",
    "repeat",
    "until",
    "break",
    "not",
    "and",
    "or",
    "nil",
    "true",
    "false",
    "continue",
    "=",
    "==",
    "~=",
    "<",
    ">",
    "<=",
    ">=",
    "+",
    "-",
    "*",
    "/",
    "%",
    "^",
    "#",
    "..",
    "...",
    "(",
    ")",
    "{",
    "}",
    "[",
    "]",
    ",",
    ";",
    ":",
    ".",
    "\n",
    "a",
    "b",
    "c",
    "i",
    "t",
    "0",
    "1",
    "2",
    "-1",
    "1e308",
    "0x10",
    "''",
    "'a'",
    "'%d+'",
    "'%b()'",
    "'.-'",
    "'%s'",
    "'\\0'",
    "[[x]]",
    "KEYS",
    "ARGV",
    "KEYS[1]",
    "ARGV[1]",
    "redis",
    "server",
    "redis.call",
    "redis.pcall",
    "'echo'",
    "'none'",
    "redis.error_reply",
    "redis.status_reply",
    "redis.sha1hex",
    "redis.log",
    "redis.setresp(3)",
    "cjson.encode",
    "cjson.decode",
    "cmsgpack.pack",
    "cmsgpack.unpack",
    "struct.pack",
    "struct.unpack",
    "'>I4s'",
    "bit.band",
    "bit.lshift",
    "math.random",
    "math.floor",
    "string.rep",
    "string.format",
    "string.gsub",
    "string.find",
    "string.byte",
    "string.char",
    "string.sub",
    ":rep",
    ":gsub",
    "table.insert",
    "table.remove",
    "table.sort",
    "table.concat",
    "unpack",
    "select",
    "pairs",
    "ipairs",
    "next",
    "setmetatable",
    "getmetatable",
    "rawset",
    "rawget",
    "type",
    "tostring",
    "tonumber",
    "error",
    "assert",
    "pcall",
    "xpcall",
    "coroutine.wrap",
    "loadstring",
    "_G",
    "__index",
    "os.clock",
];

/// A script host that implements only ECHO.
struct Echo;

impl Host for Echo {
    fn call(&mut self, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halt> {
        match (command.name(), command.get(1)) {
            (b"echo", Some(text)) => reply.bulk(text),
            _ => reply.error("ERR Unknown command called from script"),
        }
        Ok(())
    }

    fn may_run(&mut self, _: Arguments<'_>) -> Option<bool> {
        Some(true)
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}
}

thread_local! {
    /// The VM that has run all scripts so far, and the reply to the probe in a new one.
    static USED: RefCell<(Engine, Outcome)> = RefCell::new((Engine::new(MEMORY_BYTES_MAX), run(&mut new(), PROBE.as_bytes())));
}

/// The reply of a script, or why it was halted.
type Outcome = Result<Vec<u8>, Halt>;

/// A fresh VM that leaves a script as much memory as a used VM does.
fn new() -> Engine {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    run(&mut engine, b"return 1").expect("it is short");
    engine
}

fn run(engine: &mut Engine, body: &[u8]) -> Outcome {
    let hash = format!("{body:?}");
    let run = Run {
        code: Code::Script { hash: &hash, body },
        keys: &[b"key"],
        arguments: &[b"1", b"text"],
        now_ms: 1_700_000_000_000,
        dialect: scripting::Dialect::V2,
        seed: 0,
        steps_max: STEPS_MAX,
        memory_bytes_max: usize::MAX,
        keeps_variables: false,
        is_dry_run: false,
        watch: None,
    };
    let mut reply = Reply::new(Protocol::Resp3);
    engine.run(&run, &mut Echo, &mut reply)?;
    Ok(reply.into_bytes())
}

fuzz_target!(|input: &[u8]| {
    let mut body = Vec::new();
    for &byte in input {
        match WORDS.get(usize::from(byte)) {
            Some(word) => body.extend([word.as_bytes(), b" "].concat()),
            None => body.push(byte - 128),
        }
    }
    USED.with_borrow_mut(|(used, probe)| {
        let (outcome, again) = (run(used, &body), run(&mut new(), &body));
        let lacks_memory = [&outcome, &again].iter().any(|outcome| **outcome == Err(Halt::OutOfMemory));
        // How much memory a VM needs depends on what ran in it before.
        assert!(lacks_memory || outcome == again, "{}", String::from_utf8_lossy(&body));
        assert_eq!(run(used, PROBE.as_bytes()), *probe, "after {}", String::from_utf8_lossy(&body));
    });
});
