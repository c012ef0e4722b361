//! The module of `--scripts`. It is written in WebAssembly's text format, so that the simulator needs no C compiler.
//!
//! - `SIM.STEP` stores what could differ between nodes: its version, a random seed, and a counter in its memory.
//! - `SIM.TRAP` deletes all keys and then traps. Acknowledged writes are lost unless that is undone.

use std::fmt::Write as _;

use crate::client::{Command, command};

/// The address of the counter and the seed, which have eight bytes each.
const STATE: usize = 512;
/// The address of the words of all calls.
const DATA: usize = 1024;

/// Builds the command that loads the module, or replaces it.
pub(super) fn upload(version: u32) -> Command {
    let mut data = Vec::new();
    let [declare, step, trap] = [
        "DECLARE-MODULE sim 1; DECLARE-COMMAND sim.step write 0 0 0; DECLARE-COMMAND sim.trap write 0 0 0",
        &format!("RPUSH steps {version} STATE; LTRIM steps -200 -1"),
        "FLUSHALL",
    ]
    .map(|calls| calls.split("; ").map(|line| call(line, &mut data)).collect::<String>());
    let mut escaped = String::new();
    data.iter().for_each(|byte| write!(escaped, "\\{byte:02x}").expect("it is a string"));
    let text = format!(
        r#"(module
            (import "cairn1" "call" (func $call (param i32 i32 i32) (result i32)))
            (import "cairn1" "reply" (func $reply (param i32 i64 i32 i32)))
            (import "cairn1" "seed" (func $seed (result i64)))
            (memory (export "memory") 1)
            (data (i32.const {DATA}) "{escaped}")
            (func (export "cairn_load") (param i32 i32) (result i32) {declare} (i32.const 0))
            (func (export "cairn_run") (param i32 i32) (param $index i32) (param i32 i32) (result i32)
                (i64.store (i32.const {STATE}) (i64.add (i64.load (i32.const {STATE})) (i64.const 1)))
                (i64.store offset=8 (i32.const {STATE}) (call $seed))
                (if (local.get $index) (then {trap} unreachable))
                {step}
                (call $reply (i32.const 0) (i64.const 1) (i32.const 0) (i32.const 0))
                (i32.const 0)))"#
    );
    let mut upload = command(["MODULE", "UPLOAD", "sim.wasm"]);
    upload.push(wat::parse_str(text).expect("it is valid"));
    upload
}

/// Appends the words of a command to `data`. Returns the instructions that call the command.
fn call(line: &str, data: &mut Vec<u8>) -> String {
    let mut slices = Vec::new();
    for word in line.split(' ') {
        slices.push(if word == "STATE" { [STATE, 16] } else { [DATA + data.len(), word.len()] });
        data.extend(word.bytes());
    }
    let address = DATA + data.len();
    data.extend(slices.iter().flatten().flat_map(|number| (*number as u32).to_le_bytes()));
    format!("(drop (call $call (i32.const {address}) (i32.const {}) (i32.const 2)))", slices.len())
}
