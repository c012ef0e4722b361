//! What is durable at which moment, with [`Options::withhold`] and with each setting of `appendfsync`.

use raft::{Durability, LogChange, LogStore};

use super::*;

/// How long each sync is delayed: long enough to copy a directory in the meantime.
const HELD: Duration = Duration::from_millis(500);

fn withholding(dir: &TestDir) -> Store {
    open(&Options { withhold: Some(HELD), ..dir.options() }).unwrap().store
}

#[test]
fn nothing_is_on_the_disk_before_its_sync_and_everything_after_it() {
    let dir = TestDir::new();
    let store = withholding(&dir);
    write(&store, GROUP, append(1, 0..1, 10));
    let wait = submit(&store, GROUP, append(1, 1..2, 10));
    let before = dir.copy();
    assert!(wait.try_recv().is_err(), "the copy has to be made while the sync is held up");
    wait.recv().unwrap().unwrap();
    let after = dir.copy();
    assert_eq!(before.open().store.load(GROUP).unwrap().last, Some(id(1, 0)));
    assert_eq!(after.open().store.load(GROUP).unwrap().last, Some(id(1, 1)));
}

#[test]
fn sled_writes_synchronously_wherever_the_file_system_allows_it() {
    let dir = TestDir::new();
    let _opened = dir.open();
    let probe = fs::File::create(dir.data().join("probe")).unwrap();
    let flags = rustix::fs::ioctl_getflags(fs::File::open(dir.data().join("raft/db")).unwrap());
    let is_synchronous = flags.is_ok_and(|flags| flags.contains(rustix::fs::IFlags::SYNC));
    assert_eq!(is_synchronous, crate::files::make_writes_synchronous(&probe).is_ok());
}

#[test]
fn a_vote_is_durable_and_marked_when_it_is_acknowledged_also_in_a_relaxed_group() {
    let dir = TestDir::new();
    let store = withholding(&dir);
    store.set_durability(GROUP, Durability::No);
    write(&store, GROUP, LogChange::Vote(bytes("first")));
    let after = dir.copy();
    let marks = crate::marks::Marks::open(&after.data().join("marks")).unwrap().unwrap();
    assert_eq!(marks.groups[&GROUP].vote, bytes("first"));
    assert_eq!(after.open().store.load(GROUP).unwrap().vote, Some(bytes("first")));
}

#[test]
fn a_relaxed_group_acknowledges_before_its_sync_and_loses_only_entries_beyond_its_marks() {
    for durability in [Durability::EverySecond, Durability::No] {
        let dir = TestDir::new();
        let store = withholding(&dir);
        store.set_durability(GROUP, durability);
        write(&store, GROUP, append(1, 0..3, 10));
        assert_eq!(dir.copy().open().store.load(GROUP).unwrap().last, None);
        // A sync for another group also makes this group durable.
        write(&store, OTHER, append(1, 0..1, 10));
        assert_eq!(dir.copy().open().store.load(GROUP).unwrap().last, Some(id(1, 2)));
    }
}

/// Opens the directory as after a reboot, so that everything that was not synced may be missing.
fn open_after_power_loss(dir: &TestDir) -> Store {
    open(&Options { withhold: Some(Duration::ZERO), ..dir.options() }).unwrap().store
}

fn may_be_truncated(store: &Store, group: GroupId) -> bool {
    store.load(group).unwrap().may_be_truncated
}

#[test]
fn a_relaxed_log_may_be_truncated_after_a_power_cut_until_it_is_declared_complete() {
    let dir = TestDir::new();
    let store = dir.open().store;
    store.set_durability(GROUP, Durability::No);
    write(&store, GROUP, append(1, 0..3, 10));
    write(&store, OTHER, append(1, 0..3, 10));
    let cut = dir.copy();
    assert!(!may_be_truncated(&cut.open().store, GROUP), "the machine runs on, and has all that was written");
    let store = open_after_power_loss(&dir.copy());
    assert!(may_be_truncated(&store, GROUP) && !may_be_truncated(&store, OTHER));
    store.close();

    let cut = dir.copy();
    let store = open_after_power_loss(&cut);
    store.close();
    let store = open_after_power_loss(&cut);
    assert!(may_be_truncated(&store, GROUP), "an orderly stop in between changes nothing");
    write(&store, GROUP, append(1, 3..4, 10));
    assert!(may_be_truncated(&store, GROUP), "neither does what is appended");
    write(&store, GROUP, LogChange::MarkComplete);
    assert!(!may_be_truncated(&store, GROUP));
    let again = open_after_power_loss(&cut.copy());
    assert!(!may_be_truncated(&again, GROUP), "it was not relaxed since");
    write(&store, GROUP, LogChange::Quarantine);
    assert!(
        may_be_truncated(&store, GROUP) && may_be_truncated(&cut.copy().open().store, GROUP),
        "whether power is lost or not"
    );
    write(&store, GROUP, LogChange::Forget);
    assert!(!may_be_truncated(&store, GROUP));
}

/// After a sync, the `marks` file is written with a delay. The first unsynced append after that sync must not be
/// acknowledged before the file says that entries may be lost.
#[test]
fn a_relaxed_log_may_be_truncated_also_right_after_its_first_sync() {
    let dir = TestDir::new();
    let store = dir.open().store;
    store.set_durability(GROUP, Durability::EverySecond);
    write(&store, GROUP, LogChange::Sync);
    write(&store, GROUP, append(1, 0..3, 10));
    let cut = dir.copy();
    assert!(may_be_truncated(&open_after_power_loss(&cut), GROUP));
}

#[test]
fn a_relaxed_log_that_was_closed_or_became_strict_is_complete() {
    let dir = TestDir::new();
    let store = open_after_power_loss(&dir);
    store.set_durability(GROUP, Durability::EverySecond);
    write(&store, GROUP, append(1, 0..3, 10));
    store.close();
    drop(store);
    let store = open_after_power_loss(&dir);
    assert!(!may_be_truncated(&store, GROUP));
    store.set_durability(GROUP, Durability::EverySecond);
    write(&store, GROUP, append(1, 3..6, 10));
    store.set_durability(GROUP, Durability::Always);
    write(&store, GROUP, append(1, 6..9, 10));
    write(&store, GROUP, LogChange::Vote(bytes("writes marks")));
    assert!(!may_be_truncated(&open_after_power_loss(&dir.copy()), GROUP));
}

#[test]
fn a_sync_makes_a_relaxed_group_durable() {
    let dir = TestDir::new();
    let store = withholding(&dir);
    store.set_durability(GROUP, Durability::No);
    write(&store, GROUP, append(1, 0..3, 10));
    assert_eq!(store.synced(GROUP), None, "it was answered, and is not on the disk");
    write(&store, GROUP, LogChange::Sync);
    assert_eq!(store.synced(GROUP), Some(id(1, 2)));
    assert_eq!(dir.copy().open().store.load(GROUP).unwrap().last, Some(id(1, 2)));
    write(&store, GROUP, append(1, 3..5, 10));
    assert_eq!(store.synced(GROUP), Some(id(1, 2)));
    write(&store, GROUP, LogChange::Truncate { keep: Some(1) });
    assert_eq!(store.synced(GROUP), Some(id(1, 1)), "what is cut off is not there any more");
}

#[test]
fn a_log_of_everysec_is_synced_every_second() {
    let dir = TestDir::new();
    let store = open(&Options { withhold: Some(Duration::ZERO), ..dir.options() }).unwrap().store;
    store.set_durability(GROUP, Durability::EverySecond);
    write(&store, GROUP, append(1, 0..3, 10));
    let deadline = Duration::from_secs(10);
    wait_for(deadline, || dir.copy().open().store.load(GROUP).unwrap().last == Some(id(1, 2)));
}

#[test]
fn marks_and_commit_indexes_are_written_without_a_request() {
    let dir = TestDir::new();
    let store = dir.open().store;
    write(&store, GROUP, append(1, 0..3, 10));
    write(&store, GROUP, LogChange::Committed(id(1, 1)));
    wait_for(Duration::from_secs(10), || {
        let copy = dir.copy();
        let marks = crate::marks::Marks::open(&copy.data().join("marks")).unwrap().unwrap();
        let marked = marks.groups.get(&GROUP).is_some_and(|mark| mark.durable == Some(id(1, 2)));
        marked && copy.open().store.load(GROUP).unwrap().committed == Some(id(1, 1))
    });
}

/// Checks the condition again and again until it holds; fails at the deadline.
#[expect(clippy::disallowed_methods, reason = "a deadline for a store that has threads of its own")]
fn wait_for(deadline: Duration, mut holds: impl FnMut() -> bool) {
    let begin = std::time::Instant::now();
    while !holds() {
        assert!(begin.elapsed() < deadline, "still not");
    }
}
