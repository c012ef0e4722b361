//! The commands read from a file recreate its content, even when values come in several chunks.

use keyspace::{
    Collection, CollectionValue, Context, ExpiryChange, HashValue, Keyspace, ListEnd, ListValue, SetValue, Settings,
    SortedSetValue, Value,
};
use rdb::{FileContents, FileOptions, FileWriter};

use super::*;
use crate::files::replay::Replay;

const EXPIRES_AT_MS: u64 = 2_000_000_000_000;

/// Builds a keyspace with collections that take several chunks, and a few small keys, one of which has expired.
fn filled() -> Keyspace {
    let settings = Settings::new([0; 2]);
    let (mut keyspace, context) = (Keyspace::new(settings), Context::of_entry(2, 0, 1));
    let (mut list, mut set, mut sorted) = (ListValue::empty(), SetValue::empty(), SortedSetValue::empty());
    let mut hash = HashValue::empty();
    for number in 0..70_000u32 {
        let text = format!("{number} {}", "long enough to take several parts".repeat(2));
        list.push(ListEnd::Back, text.as_bytes(), &settings);
        set.insert(text.as_bytes(), &settings);
        sorted.insert(text.as_bytes(), f64::from(number) / 8.0, &settings);
        let expiry = if number % 999 == 0 { ExpiryChange::At(EXPIRES_AT_MS) } else { ExpiryChange::Clear };
        hash.insert(text.as_bytes(), b"v", expiry, &settings);
    }
    let big = [Value::of(list), Value::of(set), Value::of(sorted), Value::of(hash)];
    for (number, value) in (0..).zip(big) {
        keyspace.begin_command();
        keyspace.put_as_new(&context, &[b'b', number], value, Some(EXPIRES_AT_MS + u64::from(number)));
    }
    for (name, expiry) in [(b"due", ExpiryChange::At(5)), (b"one", ExpiryChange::Clear)] {
        keyspace.begin_command();
        keyspace.set_string(&context, name, b"text", expiry);
    }
    keyspace
}

fn file_of(keyspace: &Keyspace) -> Vec<u8> {
    let options =
        FileOptions { compresses: false, has_checksum: true, field_ttls: rdb::FieldTtls::Valkey, about: Vec::new() };
    let mut writer = FileWriter::new(FileContents::of(keyspace, b""), &options);
    std::iter::from_fn(|| writer.next_chunk(1 << 20)).flatten().collect()
}

/// Lists each key with its expiry time and its elements. Only the elements of lists keep their order.
fn contents(frozen: &keyspace::Frozen) -> Vec<(Vec<u8>, Option<u64>, Vec<String>)> {
    let mut all: Vec<_> =
        frozen.keys().map(|key| (key.key.to_vec(), key.expires_at_ms, elements(&key.to_value()))).collect();
    all.sort();
    all
}

fn elements(value: &Value) -> Vec<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut all: Vec<String> = match value {
        Value::String(bytes, _) => vec![text(bytes)],
        Value::Collection(Collection::List(list)) => return list.elements().map(|element| text(&element)).collect(),
        Value::Collection(Collection::Set(set)) => set.iter().map(|member| text(&member)).collect(),
        Value::Collection(Collection::SortedSet(set)) => {
            set.by_position().map(|(member, score)| format!("{score} {}", text(member))).collect()
        }
        Value::Collection(Collection::Hash(hash)) => hash.fields().map(|field| format!("{field:?}")).collect(),
        Value::Collection(_) => panic!("the test has no such value"),
    };
    all.sort();
    all
}

#[test]
fn values_in_parts_become_whole_again() {
    let keyspace = filled();
    let (file, now_ms) = (file_of(&keyspace), 1000);
    let mut reader = Reader::new(ReaderOptions {
        now_ms,
        replaces: true,
        is_log: false,
        keeps_expired: false,
        skips_unsupported: false,
    });
    let (mut replay, mut batch, mut report) = (Replay::default(), Batch::default(), Report::default());
    let (mut chunks, mut commands, mut largest) = (file.chunks(1 << 20), 0, 0);
    loop {
        let wants = reader.read(&mut batch, 1 << 20, &mut report).unwrap();
        for command in batch.iter() {
            replay.run(command, now_ms).unwrap();
            commands += 1;
            largest = largest.max(command.raw.len());
        }
        batch.clear();
        match (wants, chunks.next()) {
            (ReadStatus::Nothing, _) => break,
            (ReadStatus::Bytes, Some(chunk)) => reader.push(chunk),
            (ReadStatus::Bytes, None) => reader.close(),
            (ReadStatus::BatchFull, chunk) => chunk.into_iter().for_each(|chunk| reader.push(chunk)),
        }
    }
    assert!(commands > 9 && largest < 8 << 20, "{commands} commands of up to {largest} bytes");
    assert_eq!((report.keys[&2], report.expired), (5, 1));
    let mut expected = contents(&keyspace.freeze());
    expected.retain(|key| key.0 != b"due");
    // Not `assert_eq`, which would print everything.
    assert!(contents(&replay.finish().0) == expected);
}
