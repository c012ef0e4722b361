//! Runs a golden script of a module with changed arguments. A command that fails must change no value, and at the end
//! the keyspace must survive a snapshot.
//!
//! The first two bytes of the input select the script. Each further five bytes select a command and one of its
//! arguments, and say how that argument changes.
#![no_main]

#[path = "../../commands/tests/quoting/mod.rs"]
mod quoting;
#[path = "../../commands/tests/support/mod.rs"]
mod support;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use keyspace::Settings;
use libfuzzer_sys::fuzz_target;
use resp::Value;
use support::Client;

type Command = Vec<Vec<u8>>;

const EXTREMES: [&str; 10] =
    ["", "0", "-1", "1e308", "1e-320", "nan", "inf", "4294967296", "9223372036854775807", "18446744073709551615"];

static SCRIPTS: LazyLock<Vec<Vec<Command>>> = LazyLock::new(|| {
    let crates = list(Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the folder of all crates"));
    let roots = crates.iter().filter(|folder| !folder.ends_with("commands")).map(|folder| folder.join("scripts"));
    let files = roots.filter(|root| root.is_dir()).flat_map(|root| list(&root)).flat_map(|family| list(&family));
    let commands = |text: String| text.lines().filter_map(|line| line.strip_prefix("> ")).map(quoting::words).collect();
    files.map(|file| commands(fs::read_to_string(file).expect("a script is text"))).collect()
});

fuzz_target!(|input: &[u8]| {
    let Some((number, changes)) = input.split_first_chunk() else { return };
    let Some(original) = SCRIPTS.get(usize::from(u16::from_le_bytes(*number))) else { return };
    let (mut script, words) = (original.clone(), original.concat());
    for &[command, argument, kind, at, byte] in changes.as_chunks().0 {
        let command = &mut script[usize::from(command) % original.len()];
        let Some(argument) = usize::from(argument).checked_rem(command.len() - 1).map(|at| at + 1) else { continue };
        let (at, other) = (usize::from(at), usize::from(u16::from_le_bytes([at, byte])));
        match kind % 6 {
            0 => command[argument] = EXTREMES[at % EXTREMES.len()].into(),
            1 => command[argument] = words[other % words.len()].clone(),
            2 => command.insert(argument + at % 2, words[other / 2 % words.len()].clone()),
            3 => drop(command.remove(argument)),
            4 if at < command[argument].len() => command[argument][at] = byte,
            _ => command[argument].push(byte),
        }
    }
    let mut client = Client::new(Settings::new([7, 11]));
    // It covers the values, but not their revisions: a full cuckoo filter undoes its moves, which counts as a write.
    let digest = [b"DEBUG".to_vec(), b"DIGEST".to_vec()];
    for command in &script {
        let before = client.call(&digest);
        assert!(!matches!(before, Value::Error(_)));
        if matches!(client.call(command), Value::Error(_)) {
            assert_eq!(client.call(&digest), before, "{}", command.join(&b' ').escape_ascii());
        }
    }
    assert_eq!(client.call(&[b"DEBUG".to_vec(), b"RELOAD".to_vec()]), Value::Simple(b"OK".to_vec()));
});

fn list(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("the repository can be read");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("the repository can be read").path()).collect();
    paths.sort();
    paths
}
