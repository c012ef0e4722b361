//! Large entries stay in the journal: they survive, are written once, and do not keep its segments for ever.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use raft::Durability;

use super::*;
use crate::keys;

/// The length of a large entry. A segment of the tests holds seven.
const LARGE: usize = 9000;

fn segments(dir: &TestDir) -> Vec<PathBuf> {
    fs::read_dir(dir.data().join("journal")).unwrap().map(|file| file.unwrap().path()).collect()
}

/// Appends the entries one by one.
fn append_each(store: &Store, group: GroupId, indexes: Range<u64>, length: usize) {
    indexes.for_each(|index| write(store, group, append(1, index..index + 1, length)));
}

fn assert_holds(store: &Store, group: GroupId, indexes: Range<u64>, length: usize) {
    let found = read(store, group, indexes.start, u64::MAX).unwrap();
    assert!(found.into_iter().eq(indexes.map(|index| entry(1, index, length))), "group {group}");
}

/// The format version in a copy of the directory, without a replay of the journal, as an earlier release checks it.
fn stored_format(dir: &TestDir) -> u32 {
    let copy = dir.copy();
    let db = crate::disk::open_as_is(&copy.data().join("raft"), 1 << 20).unwrap();
    let value = db.get(keys::FORMAT_KEY).unwrap().unwrap();
    keys::decode_format(keys::open(keys::FORMAT_KEY, &value).unwrap()).unwrap()
}

#[test]
fn a_directory_keeps_its_format_until_it_may_upgrade_and_gets_a_large_entry() {
    let dir = TestDir::new();
    let store = dir.open().store;
    append_each(&store, GROUP, 0..30, LARGE);
    store.allow_newest_format();
    append_each(&store, OTHER, 0..3, 10);
    drop(store);
    assert_eq!((stored_format(&dir), segments(&dir).len()), (keys::FORMAT_WITHOUT_POINTERS, 2));

    let store = dir.open_upgraded();
    append_each(&store, GROUP, 30..31, LARGE);
    assert_eq!(stored_format(&dir), keys::FORMAT);
    drop(store);
    // The directory never returns to the older format.
    let store = dir.open().store;
    append_each(&store, GROUP, 31..60, LARGE);
    assert_holds(&store, GROUP, 0..60, LARGE);
    assert!(segments(&dir).len() > 5);
}

#[test]
fn sled_gets_no_payload() {
    let dir = TestDir::new();
    let store = open(&Options::new(dir.data())).unwrap().store;
    store.allow_newest_format();
    append_each(&store, GROUP, 0..200, 100_000);
    store.close();
    let length = fs::metadata(dir.data().join("raft/db")).unwrap().len();
    assert!(length < 4 << 20, "sled's file has {length} bytes for a log of 20 MB");
}

#[test]
fn payloads_of_any_length_survive_a_kill() {
    let dir = TestDir::new();
    let store = dir.open_upgraded();
    let lengths = [1023, 1024, 4096, 10, 70_000, 5 << 20, 0, 300_000, 2000];
    let entries: Vec<_> = lengths.iter().zip(0..).map(|(length, index)| entry(1, index, *length)).collect();
    for appended in entries.chunks(2) {
        write(&store, GROUP, LogChange::Append(appended.to_vec()));
    }
    for store in [dir.copy().open().store, store] {
        assert_eq!(read(&store, GROUP, 0, u64::MAX).unwrap(), entries);
        assert_eq!(block_on(store.read(GROUP, 1, 9, 6000)).unwrap(), entries[1..4], "the limit counts payloads");
    }
}

#[test]
fn the_segments_of_purged_and_forgotten_entries_are_reused() {
    let dir = TestDir::new();
    let store = dir.open_upgraded();
    for round in 0..20 {
        append_each(&store, GROUP, round * 20..(round + 1) * 20, LARGE);
        write(&store, GROUP, LogChange::Purge(id(1, round * 20 + 9)));
        append_each(&store, OTHER, 0..5, LARGE);
        write(&store, OTHER, LogChange::Forget);
    }
    assert!(segments(&dir).len() <= 12, "{:?}", segments(&dir));
    assert_holds(&dir.copy().open().store, GROUP, 390..400, LARGE);
}

#[test]
fn an_idle_group_does_not_pin_a_segment_with_each_entry() {
    let dir = TestDir::new();
    let store = dir.open_upgraded();
    for round in 0..100 {
        append_each(&store, OTHER, round..round + 1, 1100);
        append_each(&store, GROUP, round * 7..(round + 1) * 7, LARGE);
        write(&store, GROUP, LogChange::Purge(id(1, round * 7 + 6)));
    }
    assert!(segments(&dir).len() < 30, "{:?}", segments(&dir));
    assert_holds(&store, OTHER, 0..100, 1100);
    drop(store);
    assert_holds(&dir.open().store, OTHER, 0..100, 1100);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the readers race with the log thread")]
fn reads_during_relocations_report_no_damage() {
    let dir = TestDir::new();
    let store = &dir.open_upgraded();
    std::thread::scope(|scope| {
        let writer = Arc::new(scope.spawn(|| {
            for round in 0..200 {
                append_each(store, OTHER, round..round + 1, 1100);
                write(store, GROUP, append(1, round * 7..(round + 1) * 7, LARGE));
                write(store, GROUP, LogChange::Purge(id(1, round * 7 + 6)));
            }
        }));
        // The reads queue up behind each other, so that several relocations pass during one read.
        for writer in std::iter::repeat_n(writer, 4) {
            scope.spawn(move || {
                while !writer.is_finished() {
                    let found = read(store, OTHER, 0, u64::MAX).unwrap();
                    assert!(found.into_iter().zip(0..).all(|(found, index)| found == entry(1, index, 1100)));
                }
            });
        }
    });
}

#[test]
fn a_damaged_or_missing_payload_is_reported_with_its_file() {
    let dir = TestDir::new();
    let store = dir.open_upgraded();
    append_each(&store, GROUP, 0..30, LARGE);
    append_each(&store, OTHER, 0..3, 10);
    drop(store);
    let flip = |path: &Path| {
        let mut bytes = fs::read(path).unwrap();
        bytes[20_000] ^= 1;
        fs::write(path, bytes).unwrap();
    };
    let cut = |path: &Path| fs::File::options().write(true).open(path).unwrap().set_len(20_000).unwrap();
    let damages: [fn(&Path); 3] = [flip, cut, |path| fs::remove_file(path).unwrap()];
    for damage in damages {
        let copy = dir.copy();
        damage(&copy.data().join("journal/2"));
        let store = copy.open().store;
        let error = store.load(GROUP).unwrap_err().to_string();
        assert!(error.contains("journal/2"), "{error}");
        // The other group goes on, and leaves the segments of the damaged one as they are.
        append_each(&store, OTHER, 3..30, LARGE);
        drop(store);
        assert_eq!(fs::read(copy.data().join("journal/1")).unwrap(), fs::read(dir.data().join("journal/1")).unwrap());
    }
    // Damage after the start is found by the read.
    let store = dir.open().store;
    flip(&dir.data().join("journal/2"));
    let error = read(&store, GROUP, 0, 30).unwrap_err();
    assert!(error.kind() == std::io::ErrorKind::InvalidData && error.to_string().contains("journal/2"), "{error}");
}

#[test]
fn a_power_cut_leaves_no_pointer_without_its_payload() {
    let dir = TestDir::new();
    let store = open(&Options { withhold: Some(Duration::ZERO), ..dir.options() }).unwrap().store;
    store.allow_newest_format();
    store.set_durability(GROUP, Durability::No);
    append_each(&store, GROUP, 0..20, LARGE);
    write(&store, GROUP, LogChange::Sync);
    append_each(&store, GROUP, 20..40, LARGE);
    assert_holds(&dir.copy().open().store, GROUP, 0..20, LARGE);
    assert_holds(&store, GROUP, 0..40, LARGE);
}

/// What the log of one group must hold.
#[derive(Default)]
struct Model {
    entries: BTreeMap<u64, StoredEntry>,
    first: u64,
    next: u64,
}

/// Applies random changes to three groups, of which one is rarely purged, and restarts the store now and then.
#[test]
#[ignore = "slow"]
fn random_changes_match_a_model() {
    for seed in 1..=4_u64 {
        let mut state = seed;
        let mut random = move |below: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % below
        };
        let dir = TestDir::new();
        let (mut store, mut models) = (dir.open_upgraded(), [(); 3].map(|()| Model::default()));
        for term in 1..1500 {
            let number = [0, 0, 0, 0, 1, 1, 2][usize::try_from(random(7)).unwrap()];
            let (group, model) = (GroupId(number as u128), &mut models[number]);
            let inside = (model.first < model.next).then(|| model.first + random(model.next - model.first));
            let change = match (random(20), inside) {
                (0, Some(index)) => {
                    model.next = index.max(model.next.saturating_sub(4));
                    model.entries.split_off(&model.next);
                    LogChange::Truncate { keep: model.next.checked_sub(1) }
                }
                (1 | 2, Some(index)) if number < 2 => {
                    let id = model.entries[&index].id;
                    (model.entries, model.first) = (model.entries.split_off(&(index + 1)), index + 1);
                    LogChange::Purge(id)
                }
                _ => {
                    let lengths = if number < 2 { [10, 1500, 20_000, 70_000] } else { [10, 10, 1100, 1500] };
                    let new = entry(term, model.next, lengths[usize::try_from(random(4)).unwrap()]);
                    model.entries.insert(model.next, new.clone());
                    model.next += 1;
                    LogChange::Append(vec![new])
                }
            };
            let done = submit(&store, group, change);
            if term % 250 == 249 {
                done.recv().unwrap().unwrap();
                drop(store);
                store = dir.open().store;
            }
            if term % 50 == 49 {
                for (model, group) in models.iter().zip(0..) {
                    let found = read(&store, GroupId(group), model.first, u64::MAX).unwrap();
                    assert!(found.iter().eq(model.entries.values()), "seed {seed}, step {term}, group {group}");
                }
            }
        }
    }
}
