//! Modules that no C compiler would write. `tests/modules/loaded.rs` of the server has those in C.

use std::sync::Arc;

use resp::{ArgumentRanges, Arguments, Protocol, Reply};

use crate::{CODE_BYTES_MAX, Halted, Host, LogLevel, Module, ModuleFile, Modules, Run, Stop};

/// Assembles a module with one command, which has three letters.
fn assemble(command: &str, items: &str, body: &str) -> Vec<u8> {
    let words = [(64, 14), (93, 1), (94, 1), (78, 15), (95, 3), (0, 0), (94, 1), (94, 1), (94, 1)];
    let table: String = words
        .into_iter()
        .map(|(start, length)| format!("\\{start:02x}\\04\\00\\00\\{length:02x}\\00\\00\\00"))
        .collect();
    let text = format!(
        r#"(module
            (import "cairn1" "call" (func $call (param i32 i32 i32) (result i32)))
            (import "cairn1" "reply" (func $reply (param i32 i64 i32 i32)))
            {items}
            (memory (export "memory") 1)
            (data (i32.const 512) "{table}")
            (data (i32.const 1088) "DECLARE-MODULEDECLARE-COMMANDm0{command}")
            (func $item (param i32 i32) (call $reply (local.get 0) (i64.extend_i32_s (local.get 1)) (i32.const 0) (i32.const 0)))
            (func (export "cairn_load") (param i32 i32) (result i32)
                (drop (call $call (i32.const 512) (i32.const 3) (i32.const 2)))
                (drop (call $call (i32.const 536) (i32.const 6) (i32.const 2)))
                i32.const 0)
            (func (export "cairn_run") (param i32 i32 i32 i32 i32) (result i32) {body} i32.const 0))"#
    );
    wat::parse_str(text).unwrap()
}

fn load(code: Vec<u8>) -> Result<Module, String> {
    Module::load(ModuleFile { code, ..ModuleFile::default() }, 0)
}

#[derive(Default)]
struct CountingHost(u64);

impl Host for CountingHost {
    fn call(&mut self, _: Arguments<'_>, reply: &mut Reply) -> Result<(), Halted> {
        self.0 += 1;
        reply.ok();
        Ok(())
    }

    fn poll(&mut self) -> Result<(), Halted> {
        Ok(())
    }

    fn seed(&mut self) -> u64 {
        0
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}
}

/// Returns the reply or the cause of the failure, the fuel that was spent, and the number of calls.
fn run(module: &Module, protocol: Protocol) -> (String, u64, u64) {
    const FUEL: u64 = 10_000_000;
    let (mut ranges, mut fuel, mut host, mut reply) =
        (ArgumentRanges::default(), FUEL, CountingHost::default(), Reply::new(protocol));
    let arguments = resp::parse_stored(b"*1\r\n$3\r\nm.x\r\n", &mut ranges).unwrap();
    let text = match module.run(0, &mut Run { arguments, database: 0, fuel: &mut fuel }, &mut host, &mut reply) {
        Ok(()) => String::from_utf8(reply.into_bytes()).unwrap(),
        Err(Stop::Failed(cause)) => cause,
        Err(Stop::Halted) => unreachable!("the host never halts"),
    };
    (text, FUEL - fuel, host.0)
}

/// The figures are part of the log's format. If a new wasmi changes them, old entries would replay differently.
#[test]
fn a_new_and_a_used_instance_stop_at_the_same_known_point() {
    let call = "(drop (call $call (i32.const 520) (i32.const 1) (i32.const 2)))";
    let recursion = |locals: usize| format!("(func $again (local {}) {call} (call $again))", "i64 ".repeat(locals));
    let outcomes = [
        (String::new(), "(loop (br 0))".to_owned()),
        (String::new(), format!("(loop {call} (memory.fill (i32.const 2000) (i32.const 1) (i32.const 9000)) (br 0))")),
        (recursion(1), "(call $again)".to_owned()),
        (recursion(4000), "(call $again)".to_owned()),
        (String::new(), format!("(loop {call} (drop (memory.grow (i32.const 1500))) (br 0))")),
    ]
    .map(|(items, body)| {
        let module = load(assemble("m.x", &items, &body)).unwrap();
        let first = run(&module, Protocol::Resp2);
        assert_eq!(first, run(&module, Protocol::Resp3));
        first
    });
    let expected = [
        ("it takes more steps than a command may", 10_000_000, 0),
        ("it takes more steps than a command may", 9_919_512, 14_130),
        ("its recursion is too deep", 5_589_444, 9999),
        ("its recursion is too deep", 276_141, 261),
        ("it needs more memory than a module may use", 3_073_682, 3),
    ];
    assert_eq!(outcomes, expected.map(|(cause, fuel, calls)| (cause.to_owned(), fuel, calls)));
}

#[test]
fn memory_its_size_and_globals_are_reset() {
    let body = "(call $item (i32.const 0) (i32.add (i32.add (global.get 0) (i32.load (i32.const 9000))) (memory.size)))
        (global.set 0 (i32.const 100)) (i32.store (i32.const 9000) (i32.const 100))";
    for growth in ["", "(drop (memory.grow (i32.const 1)))"] {
        let module =
            load(assemble("m.x", r#"(global (export "g") (mut i32) (i32.const 6))"#, &format!("{body} {growth}")))
                .unwrap();
        assert_eq!([(); 2].map(|()| run(&module, Protocol::Resp2).0), [":7\r\n"; 2]);
    }
}

#[test]
fn memory_grows_by_more_than_one_portion_of_fuel_pays_for() {
    let module = load(assemble("m.x", "", "(call $item (i32.const 0) (memory.grow (i32.const 1000)))")).unwrap();
    assert_eq!(run(&module, Protocol::Resp2).0, ":1\r\n");
}

#[test]
fn only_resp3_gets_attributes() {
    let items = [(10, -1), (13, 1), (0, 1), (10, 1), (0, 2), (0, 3), (14, 1)];
    let body = items.map(|(kind, number)| format!("(call $item (i32.const {kind}) (i32.const {number}))")).concat();
    let module = load(assemble("m.x", "", &body)).unwrap();
    assert_eq!(run(&module, Protocol::Resp2).0, "*1\r\n:3\r\n");
    assert_eq!(run(&module, Protocol::Resp3).0, "*1\r\n|1\r\n:1\r\n*1\r\n:2\r\n:3\r\n");
}

#[test]
fn bad_modules_are_refused_with_their_cause() {
    let with = |items| assemble("m.x", items, "");
    for (code, cause) in [
        (b"\x7fELF".to_vec(), "shared library"),
        (Vec::new(), "not WebAssembly"),
        ([with(""), vec![0; CODE_BYTES_MAX]].concat(), "larger than 8mb"),
        (with("")[..100].to_vec(), "not valid WebAssembly"),
        (with(r#"(import "wasi_snapshot_preview1" "sock_send" (func))"#), "needs sock_send"),
        (with("(global (mut i32) (i32.const 0))"), "not exported"),
        (with("(func (data.drop 0))"), "drops a segment"),
        (with("(table 4000000000 funcref)"), "cannot be instantiated"),
        (with("(func $f) (start $f)"), "not valid WebAssembly"),
        (with(r#"(func (export "_initialize") (loop (br 0)))"#), "more steps"),
        (with(r#"(func (export "_initialize") (drop (memory.grow (i32.const 256))))"#), "more than 16mb"),
        (assemble("a b", "", ""), "special characters"),
        (assemble("get", "", ""), "GET exists already"),
    ] {
        let why = load(code).and_then(|module| Modules::default().with(&Arc::new(module))).err().unwrap_or_default();
        assert!(why.contains(cause), "{cause}: {why}");
    }
}

#[test]
fn instructions_after_the_end_of_a_function_are_refused() {
    const END: u8 = 0x0b;
    const NOP: u8 = 0x01;
    let code = assemble("m.x", "(func nop nop nop nop nop nop)", "");
    let body = code.windows(6).position(|bytes| bytes == [NOP; 6]).unwrap();
    // The first 32 opcodes include all those for control flow.
    for (first, second) in (0..32).flat_map(|first| (0..=u8::MAX).map(move |second| (first, second))) {
        let mut damaged = code.clone();
        damaged[body..body + 4].copy_from_slice(&[END, first, second, 0]);
        let why = load(damaged).err().unwrap_or_default();
        assert!(why.contains("not valid WebAssembly"), "{first} {second}: {why}");
    }
}
