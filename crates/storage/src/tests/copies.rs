//! Copies of directories are either complete, or refused with a message that says what to do.

use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use raft::{LogChange, LogStore, SnapshotMeta, SnapshotWriter};

use super::*;
use crate::Error;

fn try_open(dir: &TestDir) -> Result<Store, Error> {
    open(&dir.options()).map(|opened| opened.store)
}

fn assert_refused(error: &Error, dir: &TestDir) {
    assert!(matches!(error, Error::Copied { .. }) && !error.is_damage(), "{error}");
    let text = error.to_string();
    assert!(text.contains(dir.data().to_str().unwrap()) && text.contains("copy it again"), "{text}");
}

#[test]
fn a_copy_of_a_directory_at_rest_is_opened() {
    let dir = TestDir::new();
    let store = dir.open().store;
    write(&store, GROUP, append(1, 0..50, 8000));
    write(&store, GROUP, LogChange::Vote(bytes("vote")));
    // One copy of the open but idle directory, and one of the closed directory.
    let mut copies = vec![dir.copy_as_users_do()];
    store.close();
    drop(store);
    copies.push(dir.copy_as_users_do());
    for copy in &copies {
        for round in 0..3 {
            let store = copy.open().store;
            assert_eq!(read(&store, GROUP, 0, 50).unwrap().len(), 50, "{round}");
            assert_eq!(store.load(GROUP).unwrap().vote, Some(bytes("vote")));
            write(&store, GROUP, append(1, 50 + round..51 + round, 10));
        }
        assert!(!crate::copies::has_other_inode(&copy.data()), "it is an original by now");
    }
}

#[test]
fn a_copy_that_lacks_something_says_what_to_do() {
    let dir = TestDir::new();
    let store = dir.open().store;
    write(&store, GROUP, append(1, 0..5, 10));
    let older = dir.copy_as_users_do();
    write(&store, GROUP, append(1, 5..400, 6000));
    write(&store, OTHER, append(1, 0..5, 10));
    for part in ["raft", "marks"] {
        let torn = dir.copy_as_users_do();
        let (from, to) = (older.data().join(part), torn.data().join(part));
        if from.is_dir() {
            fs::remove_dir_all(&to).unwrap();
            copy_tree(&from, &to);
        } else {
            fs::copy(from, to).unwrap();
        }
        match try_open(&torn) {
            Err(error) => assert_refused(&error, &torn),
            // An older `marks` file alone does no harm: the rest of the copy is complete.
            Ok(store) => {
                assert_eq!((part, read(&store, GROUP, 0, 400).unwrap().len()), ("marks", 400));
                assert_eq!(store.load(OTHER).unwrap().last, Some(id(1, 4)));
            }
        }
    }
}

#[test]
fn a_copy_without_its_whole_snapshot_is_refused() {
    let dir = TestDir::new();
    let store = dir.open().store;
    write(&store, GROUP, append(1, 0..10, 10));
    take_snapshot(&store, id(1, 8));
    write(&store, GROUP, LogChange::Purge(id(1, 8)));
    assert!(try_open(&dir.copy_as_users_do()).is_ok());
    let folder = |dir: &TestDir| dir.data().join("snap").join(GROUP.to_string());
    let cut = dir.copy_as_users_do();
    let file = fs::read_dir(folder(&cut)).unwrap().next().unwrap().unwrap().path();
    let mut bytes = fs::read(&file).unwrap();
    bytes[40] ^= 1;
    fs::write(&file, bytes).unwrap();
    assert_refused(&try_open(&cut).err().unwrap(), &cut);
    let gone = dir.copy_as_users_do();
    fs::remove_dir_all(folder(&gone)).unwrap();
    assert_refused(&try_open(&gone).err().unwrap(), &gone);
}

fn take_snapshot(store: &Store, last: LogId) {
    block_on(async {
        let mut writer = store.create_snapshot(GROUP).await.unwrap();
        writer.write(entry(0, last.index, 3000).bytes).await.unwrap();
        writer.finish(SnapshotMeta { last, membership: bytes("one voter"), length_bytes: 3000 }).await.unwrap();
    });
}

/// Writes, takes snapshots and purges until `stop` is set. `acknowledged` is the last entry that was acknowledged.
/// It waits between two writes while `pause` is locked.
fn work(store: &Store, acknowledged: &AtomicU64, stop: &AtomicBool, pause: &Mutex<()>) {
    let mut next = 0;
    while !stop.load(Ordering::Relaxed) {
        drop(pause.lock());
        let length = [100, 6000, 40_000][usize::try_from(next / 50 % 3).unwrap()];
        write(store, GROUP, append(1, next..next + 5, length));
        next += 5;
        acknowledged.store(next - 1, Ordering::Release);
        if next % 500 == 0 {
            take_snapshot(store, id(1, next - 100));
            write(store, GROUP, LogChange::Purge(id(1, next - 100)));
        }
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a writer beside the copies")]
#[ignore = "slow"]
fn a_copy_of_a_directory_in_use_has_every_acknowledged_change_or_is_refused() {
    let dir = TestDir::new();
    let store = dir.open_upgraded();
    write(&store, OTHER, append(3, 0..7, 100));
    let (acknowledged, stop, pause) = (AtomicU64::new(0), AtomicBool::new(false), Mutex::new(()));
    let mut opened = 0;
    std::thread::scope(|scope| {
        scope.spawn(|| work(&store, &acknowledged, &stop, &pause));
        while acknowledged.load(Ordering::Acquire) < 2000 {
            std::thread::yield_now();
        }
        for round in 0..48 {
            // On a busy machine every copy beside a running writer may be torn, so the writer pauses for some.
            let paused = (round % 6 == 0).then(|| pause.lock());
            let before = acknowledged.load(Ordering::Acquire);
            let copy = dir.copy_as_users_do();
            drop(paused);
            match try_open(&copy) {
                Err(error) => assert_refused(&error, &copy),
                Ok(store) => {
                    opened += 1;
                    let log = store.load(GROUP).unwrap();
                    assert!(log.last.unwrap().index >= before, "{log:?} but {before} was answered");
                    let first = log.purged.map_or(0, |purged| purged.index + 1);
                    assert!(
                        store.newest_snapshot(GROUP).unwrap().is_some_and(|(meta, _)| Some(meta.last) >= log.purged)
                    );
                    let entries = read(&store, GROUP, first, u64::MAX).unwrap();
                    assert!(entries.iter().zip(first..).all(|(found, index)| {
                        *found == entry(1, index, found.bytes.len()) && found.id.index == index
                    }));
                    assert_eq!(store.load(OTHER).unwrap().last, Some(id(3, 6)));
                    // The opened copy can be written to.
                    let next = log.last.unwrap().index + 1;
                    write(&store, GROUP, append(1, next..next + 200, 6000));
                    store.close();
                }
            }
        }
        stop.store(true, Ordering::Relaxed);
    });
    assert!(opened > 0, "none of the copies was whole");
}
