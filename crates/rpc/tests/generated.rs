//! Checks that the generated code of all crates matches `proto/`. With `BLESS=1` in the environment the test writes the
//! files instead; `cargo xtask proto` does that.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, also in its helpers")]

use std::fs;
use std::path::Path;

use prost::Message as _;
use tonic_prost_build::{Builder, configure};

const CRATES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const PROTO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto");

#[test]
fn generated_code_is_current() {
    // `rpc` gets the service with its message, which is the first one, and `control` gets the other messages.
    let peer = protox::compile(["peer.proto"], [PROTO]).unwrap();
    let skip = |builder: Builder, name: &str| builder.extern_path(format!(".cairn.peer.v1.{name}"), "()");
    let of_control = peer.file[0].message_type[1..].iter().map(|message| message.name());
    generate("rpc", "peer", of_control.fold(configure().bytes("."), skip));
    generate("control", "peer", skip(configure().build_client(false).build_server(false), "Message"));
    let with_json = "#[derive(serde::Serialize, serde::Deserialize)] #[serde(default)]";
    let mut messages = configure().build_client(false).build_server(false).message_attribute(".", with_json);
    let mut described = protox::compile(["admin.proto"], [PROTO]).unwrap();
    for message in described.file[0].message_type.iter().filter(|message| message.name().ends_with("Request")) {
        // Reject unknown fields, so that a misspelled `dry_run` is not silently ignored.
        messages = messages.message_attribute(message.name(), "#[serde(deny_unknown_fields)]");
    }
    generate("admin_api", "admin", messages);
    generate("admin", "admin", configure().extern_path(".cairn.admin.v1", "::admin_api"));
    described.file[0].source_code_info = None;
    compare("admin", "descriptors.bin", &described.encode_to_vec());
}

fn generate(krate: &str, package: &str, builder: Builder) {
    let fresh = Path::new(env!("CARGO_TARGET_TMPDIR")).join("generated").join(krate);
    fs::create_dir_all(&fresh).unwrap();
    let files = protox::compile([format!("{package}.proto")], [PROTO]).unwrap();
    builder.build_transport(false).out_dir(&fresh).compile_fds(files).unwrap();
    let name = format!("cairn.{package}.v1.rs");
    compare(krate, &name, &fs::read(fresh.join(&name)).unwrap());
}

fn compare(krate: &str, name: &str, new: &[u8]) {
    let path = Path::new(CRATES).join(krate).join("src/generated").join(name);
    if fs::read(&path).unwrap_or_default() != new {
        assert!(
            std::env::var_os("BLESS").is_some(),
            "{krate}: {name} is not what proto/ says: run `cargo xtask proto`"
        );
        fs::write(&path, new).unwrap();
    }
}
