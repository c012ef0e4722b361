//! Modules in C, which are compiled to WebAssembly and loaded at run time.

mod beside_redis;
mod building;
mod clusters;
mod commands;
mod copies;
mod failures;

use super::every_type::{admin, admin_does};
use super::{refuses, run_all};
use crate::harness::{Client, Directory, Value, assert_ignored};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/modules/loaded");
const ENABLED: [&str; 4] = ["--enable-module-command", "local", "--enable-debug-command", "yes"];

/// A module that was built from a source in [`SOURCES`].
struct Built {
    path: String,
    _directory: Directory,
}

impl Built {
    fn of(name: &str) -> Self {
        assert_ignored("clang");
        let directory = Directory::new();
        let path = directory.join(&format!("{name}.wasm")).display().to_string();
        admin_does(&format!("module build {SOURCES}/{name}.c -o {path}"));
        Self { path, _directory: directory }
    }

    /// The flags of a server that loads the module at its start.
    fn flags(&self) -> Vec<&str> {
        [&["--loadmodule", &self.path][..], &ENABLED].concat()
    }
}

/// Runs `cairn-admin`, which must fail with this text.
#[track_caller]
fn admin_refuses(line: &str, why: &str) {
    let output = admin(line).output().expect("it is built");
    assert!(
        output.status.code() == Some(1) && String::from_utf8_lossy(&output.stderr).contains(why),
        "{line}: {output:?}"
    );
}

/// How often `API.ADD` has added to a key.
#[track_caller]
fn tally(client: &mut Client, key: &str) -> u64 {
    let reply = client.run(&format!("API.GET {key}")).text();
    reply.split(' ').next().and_then(|count| count.parse().ok()).unwrap_or_else(|| panic!("{key}: {reply}"))
}

/// The second argument with which `api.c` was loaded.
fn greeting(client: &mut Client) -> Option<String> {
    let Value::Array(reply) = client.run("GREET 1") else { return None };
    Some(reply[0].text())
}
