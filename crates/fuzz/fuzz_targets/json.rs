//! Feeds the three parsers of the JSON module: text, paths and CBOR. The input has a document, a path and a value, on
//! three lines. A command that fails must change nothing, and each document must survive a snapshot.
#![no_main]

#[path = "../../commands/tests/support/mod.rs"]
mod support;

use keyspace::{Field, ModuleValue, Settings};
use libfuzzer_sys::fuzz_target;
use resp::Value;
use support::Client;

/// Stands in for a text that is refused, so that the path still runs.
const DOCUMENT: &[u8] = br#"{"a":[1,2.5,"b",{"a":null,"b":[true,[]]}],"b":{"a":"text"}}"#;
const WITH_PATH: [&str; 6] = ["GET", "RESP", "TYPE", "TOGGLE", "ARRPOP", "CLEAR"];
const WITH_VALUE: [&str; 6] = ["ARRINDEX", "NUMINCRBY", "STRAPPEND", "ARRAPPEND", "MERGE", "SET"];

fuzz_target!(|input: &[u8]| {
    load_cbor(input);
    let mut lines = input.splitn(3, |byte| *byte == b'\n');
    let [text, path, value] = [(); 3].map(|()| lines.next().unwrap_or_default());
    let mut client = Client::new(Settings::new([7, 11]));
    run(&mut client, "SET", &[b"$", DOCUMENT]);
    run(&mut client, "SET", &[b"$", text]);
    WITH_PATH.iter().for_each(|name| run(&mut client, name, &[path]));
    WITH_VALUE.iter().for_each(|name| run(&mut client, name, &[path, value]));
    run(&mut client, "DEL", &[path]);
    assert_eq!(client.call(&[b"DEBUG".to_vec(), b"RELOAD".to_vec()]), Value::Simple(b"OK".to_vec()));
});

fn run(client: &mut Client, name: &str, arguments: &[&[u8]]) {
    let mut words = vec![format!("JSON.{name}").into_bytes(), b"key".to_vec()];
    words.extend(arguments.iter().map(|word| word.to_vec()));
    let before = client.keyspace.digest();
    if matches!(client.call(&words), Value::Error(_)) {
        assert_eq!(client.keyspace.digest(), before, "{name}");
    }
}

fn load_cbor(bytes: &[u8]) {
    let of = json::MODULE.types[0].module_type;
    let Ok(value) = (of.load)(4, &[Field::Bytes(bytes.into())]) else { return };
    let saved = fields(&value);
    assert_eq!(fields(&(of.load)(of.version, &saved).expect("a saved document loads")), saved);
}

fn fields(value: &ModuleValue) -> Vec<Field<'static>> {
    let mut fields = Vec::new();
    value.save(&mut |field| fields.push(field.into_owned()));
    fields
}
