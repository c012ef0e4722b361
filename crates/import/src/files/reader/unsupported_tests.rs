//! A key that Cairn cannot load is refused by name, or skipped and listed.

use super::*;
use crate::files::replay::Replay;

/// An RDB list with a quicklist node of the unknown container type 9.
const DAMAGED_LIST: &[u8] = b"\x12\x03bad\x01\x09\x01x";
/// A value of the module type `graphdata`.
const FOREIGN: &[u8] = b"\x07\x05graph\x81\x82\xb6\xa9\x85\xd6\xad\x68\x00\x02\x07\x00";
const STRING: &[u8] = b"\x00\x04good\x01v";
const MODULE_ID: &[u8] = b"\x81\xbd\xe7-\xa2\xbb\x1e\xb4\x00";

fn file(parts: &[&[u8]]) -> Vec<u8> {
    [&b"REDIS0014\xfe\x01"[..], &parts.concat(), b"\xff", &[0; 8]].concat()
}

fn log(lines: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    lines.iter().for_each(|line| resp::write_command(&mut bytes, line.split(' ').collect::<Vec<_>>()));
    bytes
}

/// Reads an append-only file byte by byte and replays it. Returns the loaded and the skipped keys, each as database and
/// name.
fn load(bytes: &[u8], skips_unsupported: bool) -> Result<(Vec<String>, Vec<String>, Report), String> {
    let options = ReaderOptions { now_ms: 1000, replaces: true, is_log: true, keeps_expired: true, skips_unsupported };
    let (mut reader, mut batch, mut report) = (Reader::new(options), Batch::default(), Report::default());
    let mut rest = bytes.chunks(1);
    while reader.read(&mut batch, usize::MAX, &mut report).map_err(|(_, why)| why)? == ReadStatus::Bytes {
        match rest.next() {
            Some(byte) => reader.push(byte),
            None => reader.close(),
        }
    }
    let mut replay = Replay::default();
    batch.iter().for_each(|command| replay.run(command, 1000).unwrap());
    let frozen = replay.finish().0;
    let mut loaded: Vec<_> = frozen.keys().map(|key| format!("{} {}", key.database, key.key.escape_ascii())).collect();
    let mut skipped: Vec<_> = report.skipped_keys.iter().map(|key| format!("{} {}", key.database, key.name)).collect();
    loaded.sort();
    skipped.sort();
    Ok((loaded, skipped, report))
}

#[test]
fn a_value_that_cannot_be_loaded_is_named() {
    let with_metadata = b"\xf3\x01kmet\x02\x05\x00\x00\x04meta\x01v";
    // LZF data with a back reference that points before its beginning.
    let damaged_string = b"\x00\x03lzf\xc3\x02\x05\x60\x09";
    for (part, name, reason) in [
        (DAMAGED_LIST, "bad", "damaged"),
        (damaged_string, "lzf", "damaged"),
        (FOREIGN, "graph", "module type graphdata"),
        (with_metadata, "meta", "metadata"),
    ] {
        let bytes = file(&[part, STRING]);
        let why = load(&bytes, false).unwrap_err();
        assert!(why.contains(&format!("key \"{name}\" in database 1")) && why.contains(reason), "{why}");
        let (loaded, skipped, report) = load(&bytes, true).unwrap();
        assert_eq!((loaded, skipped), (vec!["1 good".to_owned()], vec![format!("1 {name}")]));
        assert_eq!((report.keys[&1], report.skipped[&1]), (1, 1));
    }
}

#[test]
fn a_value_without_a_known_end_is_named_and_cannot_be_skipped() {
    let why = load(&file(&[b"\x63\x03new\x01", STRING]), true).unwrap_err();
    assert!(why.contains("key \"new\" in database 1, of RDB type 99"), "{why}");
}

#[test]
fn data_of_a_module_is_refused_unless_it_is_empty() {
    let with = |pieces: &[u8]| file(&[b"\xf7", MODULE_ID, b"\x02\x01", pieces, b"\x00", STRING]);
    assert_eq!(load(&with(b"\x02\x00"), false).unwrap().2.left_out(), [""; 0]);
    let index = with(b"\x02\x01\x05\x03idx");
    assert!(load(&index, false).unwrap_err().contains("module type vectorset that belongs to no key"));
    assert_eq!(load(&index, true).unwrap().2.left_out().len(), 1);
}

#[test]
fn streams_load_with_their_true_length_and_in_the_format_of_redis_8_6() {
    let chunk = [
        &b"\x01\x10\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01\x1c\x1c\0\0\0\n\0"[..],
        b"\x01\x01\0\x01\x01\x01\x81a\x02\0\x01\x02\x01\0\x01\0\x01\x01\x01\x04\x01\xff",
    ]
    .concat();
    let group = b"\x01\x01g\x00\x00\x00\x00\x00";
    let producers = b"\x32\x07\x01\x01p\x01\x01i\x01\x01\x01\x00";
    let wrong_length = [&b"\x0f\x01a"[..], &chunk, b"\x03\x01\x01\x00"].concat();
    let of_8_6 = [&b"\x1a\x01b"[..], &chunk, b"\x01\x01\x01\x01\x01\x00\x00\x01", group, producers].concat();
    assert_eq!(load(&file(&[&wrong_length, &of_8_6]), false).unwrap().0, ["1 a", "1 b"]);
}

#[test]
fn later_commands_on_a_skipped_key_leave_no_wrong_value() {
    for (lines, loaded, skipped) in [
        (&["RPUSH bad x", "PEXPIREAT bad 5000"][..], &[][..], &["1 bad"][..]),
        (&["DEL bad", "RPUSH bad x"], &["1 bad"], &[]),
        (&["SET bad 1"], &["1 bad"], &[]),
        (&["SET bad 1 KEEPTTL"], &[], &["1 bad"]),
        (&["SET to 1", "RENAME bad to"], &[], &["1 to"]),
        (&["SET from 1", "RENAME from bad"], &["1 bad"], &[]),
        (&["MOVE bad 2", "RPUSH bad x"], &["1 bad"], &["2 bad"]),
        (&["COPY bad twin DB 3"], &[], &["1 bad", "3 twin"]),
        (&["RPUSH to y", "LMOVE bad to LEFT LEFT"], &[], &["1 bad", "1 to"]),
        (&["SADD source y", "SUNIONSTORE to source bad"], &["1 source"], &["1 bad", "1 to"]),
        (&["SWAPDB 1 2", "RPUSH bad x"], &["1 bad"], &["2 bad"]),
        (&["FLUSHALL", "RPUSH bad x"], &["1 bad"], &[]),
        (&["DEL bad", "SET text 1", "MULTI", "NEWER text", "EXEC"], &[], &["1 text"]),
        (&["DEL bad", "RESTORE other 0 no-payload"], &[], &["1 other"]),
    ] {
        let found = load(&[file(&[DAMAGED_LIST]), log(&["SELECT 1"]), log(lines)].concat(), true).unwrap();
        assert!(found.0 == loaded && found.1 == skipped, "{lines:?}: {found:?}");
        assert_eq!(found.2.skipped.values().sum::<u64>(), skipped.len() as u64, "{lines:?}");
    }
}

#[test]
fn the_list_of_skipped_keys_is_bounded() {
    let lines: Vec<String> = (0..1003).map(|number| format!("NEWER k{number} 0 x")).collect();
    let report = load(&log(&lines.iter().map(String::as_str).collect::<Vec<_>>()), true).unwrap().2;
    assert_eq!((report.skipped_keys.len(), report.skipped[&0]), (1000, 1003));
    assert!(report.left_out().contains(&"3 more keys that Cairn cannot load".to_owned()));
}

#[test]
fn a_stream_with_a_repeated_entry_is_named() {
    let lines = ["XADD once IDMP p 1 1-0 f v", "XADD again IDMP p 1 * f v", "XADD plain * f v"];
    let (.., report) = load(&log(&lines), false).unwrap();
    assert_eq!(report.inexact.into_keys().collect::<Vec<_>>(), [(0, b"again".to_vec())]);
}
