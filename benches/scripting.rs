//! Measures the overhead of the script VM, without the commands: `cargo bench -p scripting`.
//!
//! Targets: under 3 µs in total for a short script, and under 0.4 µs for each `redis.call`. An endless loop
//! should use up its steps within ten times the time of an empty one.
#![expect(clippy::disallowed_methods, clippy::print_stdout, reason = "a measurement looks at the clock and prints")]

use resp::{Arguments, Protocol, Reply};
use scripting::{Code, Dialect, Engine, Halt, Host, Libraries, LogLevel, Run};
use std::time::Instant;

/// Replies at once, so that only the VM is measured.
struct Nothing;

impl Host for Nothing {
    fn call(&mut self, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halt> {
        match command.name() {
            b"get" => reply.bulk("token"),
            b"set" => reply.ok(),
            b"lrange" => {
                reply.array(100);
                (0..100).for_each(|_| reply.bulk("an element"));
            }
            _ => reply.integer(1),
        }
        Ok(())
    }

    fn may_run(&mut self, _: Arguments<'_>) -> Option<bool> {
        Some(true)
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}
}

const SCRIPTS: [(&str, u32, &str); 11] = [
    ("nothing", 1, "return 1"),
    (
        "unlock",
        1,
        "if redis.call('get', KEYS[1]) == ARGV[1] then\n  return redis.call('del', KEYS[1])\nelse\n  return 0\nend",
    ),
    ("10,000 x incr", 10_000, "for i = 1, 10000 do redis.call('incr', KEYS[1]) end"),
    ("10,000 x set", 10_000, "for i = 1, 10000 do redis.call('set', KEYS[1], i) end"),
    ("100,000 turns of a loop", 100_000, "local n = 0 for i = 1, 100000 do n = n + i % 7 end return n"),
    (
        "limiter",
        1,
        "local n = redis.call('incr', KEYS[1] .. ':' .. math.floor(12345 / 60)) return {n, math.max(0, 10 - n)}",
    ),
    ("10,000 x ..", 10_000, "for i = 1, 10000 do local s = KEYS[1] .. ':' .. i end"),
    ("10,000 x append", 10_000, "local t = {} for i = 1, 10000 do t[#t + 1] = i end"),
    ("lrange of 100", 100, "return #redis.call('lrange', KEYS[1], 0, -1)"),
    ("reply of 100", 100, "local t = {} for i = 1, 100 do t[i] = 'an element' end return t"),
    ("10,000 x string work", 10_000, "for i = 1, 10000 do local s = string.format('%s:%d', KEYS[1], i) end"),
];

/// What the endless loops work on.
const PRELUDE: &str = "local text, list, map = string.rep('some text ', 1e4), {}, {} \
    for i = 1, 1000 do list[i], map['key' .. i] = i, 'value' .. i end \
    local json, packed = cjson.encode(map), cmsgpack.pack(map) \
    local function recurse() return 1 + recurse() end \
    local function protect() pcall(protect) protect() end";

/// The bodies of endless loops.
const LOOPS: [&str; 34] = [
    "redis.call('incr', KEYS[1])",
    "redis.call('set', KEYS[1], text)",
    "redis.call('del', unpack(list))",
    "redis.call('lrange', KEYS[1], 0, -1)",
    "redis.log(redis.LOG_DEBUG, 'a line')",
    "redis.sha1hex('a')",
    "redis.sha1hex(text)",
    "pcall(error)",
    "pcall(error, 'a text')",
    "pcall(error, text)",
    "pcall(redis.setresp)",
    "pcall(cjson.decode, '{')",
    "xpcall(error, type)",
    "coroutine.resume(coroutine.create(error))",
    "pcall(recurse)",
    "pcall(protect)",
    "cjson.encode({})",
    "cjson.encode(map)",
    "cjson.encode(list)",
    "cjson.decode(json)",
    "cmsgpack.pack(map)",
    "cmsgpack.unpack(packed)",
    "struct.pack('s', text)",
    "bit.band(5, 3)",
    "math.random()",
    "loadstring('return 1')",
    "text:sub(2)",
    "text:upper()",
    "text:find('absent', 1, true)",
    "text:gsub('x', 'y')",
    "string.format('%s.', text)",
    "local longer = text .. '.'",
    "table.concat(list)",
    "unpack(list)",
];

fn main() {
    let mut engine = Engine::new(64 << 20);
    for (name, units, body) in SCRIPTS {
        time(&mut engine, name, units, Code::Script { hash: name, body: body.as_bytes() });
    }
    let code = b"#!lua name=lib\nredis.register_function('f', function(keys) return redis.call('get', keys[1]) end)";
    let library = engine.restore_library(code).expect("the library is correct");
    let libraries = Libraries::default().with(library, false).expect("it is the first one");
    time(&mut engine, "function", 1, Code::Function { libraries: &libraries, name: b"f" });
    let empty = step_seconds("");
    for body in LOOPS {
        let seconds = step_seconds(body);
        println!("{body:45} {:7.1} ns a step {:6.2} x an empty loop", seconds * 1e9, seconds / empty);
    }
}

/// How long a step of an endless loop takes, which decides how long the loop holds its shard.
fn step_seconds(body: &str) -> f64 {
    const STEPS: u64 = 12_000_000;
    let script = format!("{PRELUDE} while true do {body} end");
    let code = Code::Script { hash: body, body: script.as_bytes() };
    let run = Run { steps_max: STEPS, ..run_of(code, Dialect::V2) };
    // Memory and steps have the same ratio as in a server, because the limit of allocations ends some of the loops.
    let (mut engine, start) = (Engine::new(4 << 20), Instant::now());
    engine.run(&run, &mut Nothing, &mut Reply::new(Protocol::Resp2)).expect_err("the loop is endless");
    start.elapsed().as_secs_f64() / STEPS as f64
}

fn run_of(code: Code<'_>, dialect: Dialect) -> Run<'_> {
    Run {
        code,
        keys: &[b"lock:1"],
        arguments: &[b"token"],
        now_ms: 0,
        dialect,
        seed: 0,
        steps_max: u64::MAX,
        memory_bytes_max: usize::MAX,
        keeps_variables: false,
        is_dry_run: false,
        watch: None,
    }
}

fn time(engine: &mut Engine, name: &str, units: u32, code: Code<'_>) {
    let [old, new] = [Dialect::V2, Dialect::V3].map(|dialect| best_seconds(engine, dialect, units, code));
    println!(
        "{name:28} {:10.3} µs {:9.1} ns each {:6.2} x dialect V2",
        new * 1e6,
        new * 1e9 / f64::from(units),
        new / old
    );
}

fn best_seconds(engine: &mut Engine, dialect: Dialect, units: u32, code: Code<'_>) -> f64 {
    let run = run_of(code, dialect);
    let mut reply = Reply::new(Protocol::Resp2);
    let rounds = 200_000 / units.max(20);
    let mut best = f64::MAX;
    for _ in 0..5 {
        let start = Instant::now();
        for _ in 0..rounds {
            reply.clear();
            engine.run(&run, &mut Nothing, &mut reply).expect("nothing halts it");
        }
        best = best.min(start.elapsed().as_secs_f64() / f64::from(rounds));
    }
    best
}
