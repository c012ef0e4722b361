//! A module that calls the host interface with any arguments, and whose file may be damaged.
#![no_main]

use std::fmt::Write as _;

use commands::Handler;
use keyspace::{Context, Keyspace, Settings};
use libfuzzer_sys::fuzz_target;
use resp::{ArgumentRanges, Arguments, Protocol, Reply};
use wasm_modules::{Halted, Host, LogLevel, Module, ModuleFile, Run, Stop};

/// Each import with its parameters and its result.
const IMPORTS: [(&str, &str, &str); 8] = [
    ("read", "i32", ""),
    ("call", "i32 i32 i32", "i32"),
    ("reply", "i32 i64 i32 i32", ""),
    ("log", "i32 i32 i32", ""),
    ("fail", "i32 i32", ""),
    ("seed", "", "i64"),
    ("format_double", "f64 i32", "i32"),
    ("parse_double", "i32 i32 i32", "i32"),
];

/// The memory has a pointer and a length for each word at `SLICES`. `?` stands for the input's own bytes.
const WORDS: &str = "DECLARE-MODULE m 1 DECLARE-COMMAND m.x write 1 1 1 DECLARE-TYPE ? 0 DECLARE-COMMAND ? ? ? 1 1 \
    MODULE-SETVALUE k ? KEEPTTL MODULE-GETVALUE k DUMP k TYPE k";
const SLICES: usize = 512;
const TEXTS: usize = 1024;

/// Turns a byte into an argument: a small number, an address of something, or a number at a limit.
fn argument(byte: u8) -> i64 {
    const LIMITS: [i64; 8] = [-1, -2, 65_535, 65_536, 65_529, 0x7fff_ffff, -0x8000_0000, 0x2000_0000];
    let low = usize::from(byte % 64);
    match byte / 64 {
        0 => low as i64,
        1 => (SLICES + 8 * low) as i64,
        2 => (TEXTS + low) as i64,
        _ => LIMITS[low % 8],
    }
}

fn instructions(calls: &[[u8; 5]]) -> String {
    let mut text = String::new();
    for [function, arguments @ ..] in calls {
        let (name, parameters, result) = IMPORTS[usize::from(*function) % IMPORTS.len()];
        for (parameter, byte) in parameters.split_whitespace().zip(arguments) {
            write!(text, "{parameter}.const {} ", argument(*byte)).expect("a string grows");
        }
        write!(text, "call ${name} {} ", if result.is_empty() { "" } else { "drop" }).expect("a string grows");
    }
    text
}

fn assemble(at_load: &[[u8; 5]], at_run: &[[u8; 5]], own: &[u8]) -> Vec<u8> {
    let (mut slices, mut texts) = (Vec::new(), own.to_vec());
    for word in WORDS.split_whitespace() {
        let slice = if word == "?" { [TEXTS, own.len()] } else { [TEXTS + texts.len(), word.len()] };
        slices.extend(slice.into_iter().flat_map(|number| (number as u32).to_le_bytes()));
        texts.extend(word.bytes());
    }
    let [slices, texts] =
        [slices, texts].map(|bytes| bytes.iter().map(|byte| format!("\\{byte:02x}")).collect::<String>());
    let import = |(name, parameters, result)| {
        format!(r#"(import "cairn1" "{name}" (func ${name} (param {parameters}) (result {result})))"#)
    };
    let [declare, at_load, at_run] = [&[[1, 64, 3, 2, 0], [1, 67, 6, 2, 0]], at_load, at_run].map(instructions);
    let text = format!(
        r#"(module {} (memory (export "memory") 1) (data (i32.const {SLICES}) "{slices}") (data (i32.const {TEXTS}) "{texts}")
            (func (export "cairn_load") (param i32 i32) (result i32) {declare} {at_load} i32.const 0)
            (func (export "cairn_run") (param i32 i32 i32 i32 i32) (result i32) {at_run} i32.const 0))"#,
        IMPORTS.map(import).concat()
    );
    wat::parse_str(text).expect("the text is a valid module")
}

struct DataHost(Keyspace);

impl Host for DataHost {
    fn call(&mut self, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halted> {
        let spec =
            commands::resolve(command).ok().filter(|spec| matches!(spec.handler, Handler::Read(_) | Handler::Write(_)));
        commands::run_write(spec.ok_or(Halted)?, &mut self.0, command, &Context::of_entry(0, 1, 1), reply);
        Ok(())
    }

    fn poll(&mut self) -> Result<(), Halted> {
        Ok(())
    }

    fn seed(&mut self) -> u64 {
        1
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}
}

/// Returns the outcome and the fuel that is left.
fn run(module: &Module, protocol: Protocol) -> (Result<(), Stop>, u64) {
    let (mut ranges, mut fuel, mut reply) = (ArgumentRanges::default(), 300_000, Reply::new(protocol));
    let arguments = resp::parse_stored(b"*2\r\n$3\r\nm.x\r\n$1\r\nk\r\n", &mut ranges).expect("it is a command");
    let mut host = DataHost(Keyspace::new(Settings::new([1, 2])));
    let outcome = module.run(0, &mut Run { arguments, database: 0, fuel: &mut fuel }, &mut host, &mut reply);
    let length = resp::parse_reply(reply.as_bytes()).expect("a reply is RESP").map(|(_, length)| length);
    assert_eq!(length, outcome.is_ok().then_some(reply.as_bytes().len()));
    assert!(outcome.is_ok() || reply.as_bytes().is_empty());
    (outcome, fuel)
}

/// The host calls at the load and in the command, the bytes of the code to overwrite, and the module's data.
type Input<'a> = (Option<[u8; 5]>, Vec<[u8; 5]>, Vec<(u16, u8)>, &'a [u8]);

fuzz_target!(|input: Input<'_>| {
    let (at_load, at_run, damage, own) = input;
    let mut code = assemble(at_load.as_slice(), &at_run, own);
    for (position, byte) in damage {
        let position = usize::from(position) % code.len();
        code[position] = byte;
    }
    let Ok(module) = Module::load(ModuleFile { code, ..ModuleFile::default() }, 1) else { return };
    let stored = commands::StoredModule::decode(&module.stored().encode()).expect("it was just encoded");
    assert_eq!(&stored, module.stored());
    if !module.manifest().commands.is_empty() {
        let first = run(&module, Protocol::Resp2);
        assert_eq!(first, run(&module, Protocol::Resp3));
        assert_eq!(first, run(&Module::restore(stored).expect("it has loaded before"), Protocol::Resp2));
    }
});
