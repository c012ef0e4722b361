//! The indexes that result from the commands of an append-only file or a replication stream.

use super::*;
use crate::{Batch, LogCommands, Report};

const CREATE: &str = "FT.CREATE a SCHEMA t TEXT";

fn run(indexes: Indexes, lines: &[&str]) -> Result<Indexes, String> {
    let (mut bytes, mut report) = (Vec::new(), Report { indexes, ..Report::default() });
    lines.iter().for_each(|line| resp::write_command(&mut bytes, line.split(' ').collect::<Vec<_>>()));
    let taken = LogCommands::default().take(&bytes, 0, &mut Batch::default(), usize::MAX, 0, &mut report);
    assert!(report.unknown.is_empty());
    taken.map(|_| report.indexes).map_err(|(_, why)| why)
}

fn of(lines: &[&str]) -> Indexes {
    run(Indexes::default(), lines).unwrap()
}

#[test]
fn commands_may_arrive_twice() {
    let altered = ["FT.CREATE a SCHEMA t TEXT n NUMERIC", "FT.ALIASUPDATE x a"];
    for (lines, expected) in [
        (&[CREATE, "FT.ALTER a SCHEMA ADD n NUMERIC", "FT.ALIASADD x a"][..], &altered[..]),
        (
            &["_FT._CREATEIFNX a SCHEMA t TEXT", "_FT._ALIASADDIFNX x a", "FT._ALTERIFNX x SCHEMA ADD n NUMERIC"],
            &altered,
        ),
        (&[CREATE, "FT.ALIASADD x a", "FT.DROPINDEX a", altered[0], altered[1]], &altered),
        (&[CREATE, "FT.ALIASADD x a", "_FT._ALIASDELIFX x", "FT.ALIASDEL a"], &[CREATE]),
        (&[CREATE, "FT.ALIASADD x a", "_FT._DROPINDEXIFX x _FORCEKEEPDOCS"], &[]),
        (&["FT.CREATE b SCHEMA t TAG", "SELECT 3", "FLUSHDB", CREATE], &[CREATE]),
        (&[CREATE, "_FT.SYNUPDATE a g car", "_FT.SYNUPDATE a g Auto"], &[CREATE, "FT.SYNUPDATE a g auto car"]),
        (&["_FT.DICTADD d a b", "_FT.DICTDEL d a"], &["FT.DICTADD d b"]),
        (&["MULTI", CREATE, "EXEC", "MULTI", "FLUSHALL"], &[CREATE]),
        (
            &["FT.CREATE a PREFIX 1 skipinitialscan SKIPINITIALSCAN SCHEMA t TEXT"],
            &["FT.CREATE a PREFIX 1 skipinitialscan SCHEMA t TEXT"],
        ),
    ] {
        let once = of(lines);
        let twice = run(once.clone(), lines).unwrap();
        assert_eq!([&once.catalog, &twice.catalog], [&of(expected).catalog; 2], "{lines:?}");
        assert_eq!(twice.check(false), Ok(()));
    }
}

#[test]
fn a_repeated_batch_does_not_drop_the_index_that_an_alias_has_moved_to() {
    let other = "FT.CREATE b SCHEMA t TAG";
    let mut report = Report { indexes: of(&[CREATE, other, "FT.ALIASADD x a"]), ..Report::default() };
    let mut bytes = Vec::new();
    for line in ["FT.DROPINDEX x", "FT.ALIASADD x b"] {
        resp::write_command(&mut bytes, line.split(' ').collect::<Vec<_>>());
    }
    let mut take = |bytes: &[u8]| {
        report.indexes.take_change();
        let mut commands = LogCommands::new(0).stopping_at_index_changes();
        commands.take(bytes, 0, &mut Batch::default(), usize::MAX, 0, &mut report).unwrap()
    };
    let mut at = 0;
    while at < bytes.len() {
        take(&bytes[at..]);
        at += take(&bytes[at..]);
    }
    assert_eq!(report.indexes.catalog, of(&[other, "FT.ALIASADD x b"]).catalog);
}

#[test]
fn an_index_is_refused_as_a_whole() {
    for (lines, reason) in [
        (&["FT.CREATE a SCHEMA s UNKNOWN", "FT.ALIASADD x a", "FT.ALTER a SCHEMA ADD t TAG"][..], "field type"),
        (&[CREATE, "FT.ALIASADD x a", "FT.ALTER x SCHEMA ADD p UNKNOWN"], "field type"),
        (&["FT.CREATE a LANGUAGE klingon SCHEMA t TEXT", "_FT.SYNUPDATE a group car auto"], "language"),
    ] {
        let indexes = of(lines);
        let why = indexes.check(false).unwrap_err();
        assert!(why.contains("the search index a: ") && why.contains(reason), "{why}");
        assert_eq!((indexes.check(true), &indexes.catalog), (Ok(()), &Catalog::default()));
        assert_eq!(run(indexes, &["FT.DROPINDEX a"]).unwrap().check(false), Ok(()));
    }
    assert!(run(Indexes::default(), &[CREATE, "FT.DROPINDEX a DD"]).unwrap_err().contains("keys that it deletes"));
    for damaged in ["", "*1\r\n$9\r\nFT.CREATE\r\n", "*2\r\n$3\r\nDEL\r\n$1\r\na\r\n"] {
        assert_eq!(Indexes::default().apply_stored(&[damaged.into()]), Err(DAMAGED.to_owned()));
    }
}

#[test]
fn shards_must_agree_on_the_meaning_of_a_definition() {
    let mut all = of(&[CREATE]);
    let spelled_out = "FT.CREATE a ON HASH SCORE 1 LANGUAGE english SCHEMA t TEXT WEIGHT 1";
    all.add_shard(&of(&[spelled_out, "FT.ALIASADD x a"])).unwrap();
    assert_eq!(all.catalog, of(&[CREATE, "FT.ALIASADD x a"]).catalog);
    for other in [&["FT.CREATE a SCHEMA t TEXT NOSTEM"][..], &["FT.CREATE x SCHEMA t TEXT"]] {
        assert!(all.add_shard(&of(other)).unwrap_err().contains("different definitions"));
    }
    all.add_shard(&of(&[CREATE, "FT.ALTER a SCHEMA ADD s UNKNOWN"])).unwrap();
    assert!(all.catalog.is_empty() && all.check(false).is_err());
}
