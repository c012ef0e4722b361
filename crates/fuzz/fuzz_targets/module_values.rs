//! Damages the saved fields of each module type, and then runs the type's commands on what loads. The first byte of
//! the input selects the type. Each further four bytes select a field and a byte in it, and give that byte's new value.
#![no_main]

#[path = "../../commands/tests/support/mod.rs"]
mod support;

use keyspace::{Collection, Context, Field, ModuleValue, Settings, Value};
use libfuzzer_sys::fuzz_target;
use support::Client;

/// A filter with a damaged capacity grows by hundreds of megabytes, which would take a minute to compare.
const COMPARED_BYTES_MAX: usize = 1 << 20;

fuzz_target!(|input: &[u8]| {
    let Some((&number, changes)) = input.split_first() else { return };
    let Some(of) = modules::data_types().nth(number.into()) else { return };
    let (mut client, context) = (Client::new(Settings::new([7, 11])), Context::of_entry(0, 0, 0));
    run(&mut client, &[of.create, of.change], 1000);
    let mut damaged = fields(&stored(&client, &context));
    for &[field, low, high, byte] in changes.as_chunks().0 {
        let count = damaged.len();
        damage(&mut damaged[usize::from(field) % count], u16::from_le_bytes([low, high]).into(), byte);
    }
    let load = |fields: &[Field<'_>]| (of.module_type.load)(of.module_type.version, fields);
    let Ok(value) = load(&damaged) else { return };
    client.keyspace.put(&context, b"KEY", Value::of(value), None);
    run(&mut client, &[of.read, of.change, of.read], 2000);
    let (changed, mut saved_bytes) = (stored(&client, &context), 0);
    changed.save(&mut |field| saved_bytes += if let Field::Bytes(bytes) = field { bytes.len() } else { 8 });
    if saved_bytes > COMPARED_BYTES_MAX {
        return;
    }
    let saved = fields(&changed);
    assert_eq!(format!("{:?}", fields(&load(&saved).expect("a saved value loads"))), format!("{saved:?}"));
});

fn run(client: &mut Client, lines: &[&str], number: u32) {
    for line in lines {
        client.call(&line.replace("NUMBER", &number.to_string()).split(' ').map(Vec::from).collect::<Vec<_>>());
    }
}

fn stored(client: &Client, context: &Context) -> ModuleValue {
    match client.keyspace.inspect_value(context, b"KEY") {
        Some((Value::Collection(Collection::Module(value)), _)) => ModuleValue::clone(&value),
        _ => panic!("the key has no value of a module"),
    }
}

fn fields(value: &ModuleValue) -> Vec<Field<'static>> {
    let mut fields = Vec::new();
    value.save(&mut |field| fields.push(field.into_owned()));
    fields
}

fn damage(field: &mut Field<'_>, at: usize, byte: u8) {
    let replaced = |bits: u64| bits & !(0xff << (at % 8 * 8)) | u64::from(byte) << (at % 8 * 8);
    match field {
        Field::Integer(number) => *number = replaced(*number),
        Field::Double(number) => *number = f64::from_bits(replaced(number.to_bits())),
        Field::Bytes(bytes) if at < bytes.len() => bytes.to_mut()[at] = byte,
        Field::Bytes(bytes) => drop(bytes.to_mut().pop()),
        _ => (),
    }
}
