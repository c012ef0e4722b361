//! A state machine that was restored from a snapshot continues like the original.

use std::collections::VecDeque;
use std::sync::Arc;

use keyspace::{Keyspace, Random};
use parking_lot::Mutex;
use raft::{Clock, CommittedEntry, Frozen, LogId, StateMachine as _};

use super::*;
use crate::batch::Batch;
use crate::changes::{ChangeObserver, Gate, Interest, KeyStep, Report};
use crate::entry::{self, EntryKind, Header};
use crate::import::{Import, Stage};
use crate::inbox::Inbox;
use crate::shard::{ServingState, Shard};
use crate::state_machine::StateMachine;

#[derive(Clone)]
struct NoClock;

impl Clock for NoClock {
    fn monotonic_ns(&self) -> u64 {
        0
    }

    fn wall_ms(&self) -> u64 {
        0
    }
}

fn new_keyspace() -> Keyspace {
    Keyspace::new(keyspace::Settings::new([0; 2]))
}

/// Creates a state machine, and one future that does the work of both its threads.
fn machine() -> (StateMachine, Arc<Shard>, impl Future<Output = ()>) {
    let inboxes: Arc<[Inbox]> = Arc::new([Inbox::default()]);
    let shard = Arc::new(Shard::new(new_keyspace(), Fence::All, inboxes, Arc::default()));
    let (machine, apply, reclaim) =
        StateMachine::new(Arc::clone(&shard), raft::DynClock::new(NoClock), Box::new(|_, _| ()));
    (machine, shard, async move {
        tokio::join!(apply, reclaim);
    })
}

fn raw(words: &[&str]) -> Vec<u8> {
    let words: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    let count = words.matches('$').count();
    format!("*{count}\r\n{words}").into_bytes()
}

fn command(random: &mut Random) -> Vec<u8> {
    let key = format!("{{{}}}:{}", random.below(5), random.below(9));
    let (one, other) = (random.below(30).to_string(), "v".repeat(random.below(90)));
    let key_of = |name: &str| format!("{name}:{key}");
    match random.below(12) {
        0 => raw(&["SET", &key, &other, "EX", &one]),
        1 => raw(&["APPEND", &key, &other]),
        2 => raw(&["DEL", &key, &key_of("hash")]),
        3 => raw(&["INCR", &key_of("count")]),
        4 => raw(&["HSET", &key_of("hash"), &one, &other]),
        5 => raw(&["HDEL", &key_of("hash"), &one]),
        6 => raw(&["RPUSH", &key_of("list"), &one, &other]),
        7 => raw(&["LPOP", &key_of("list")]),
        8 => raw(&["SADD", &key_of("set"), &one, "12"]),
        9 => raw(&["SPOP", &key_of("set")]),
        10 => raw(&["ZADD", &key_of("sorted"), &one, &other]),
        _ => raw(&["EXPIRE", &key_of("sorted"), &one]),
    }
}

/// Builds `count` entries, starting at index `from`. The first entry of the log changes settings, and all others hold
/// commands.
fn entries(from: u64, count: u64) -> Vec<CommittedEntry<crate::shard::BatchOwner>> {
    let entry = |index: u64| {
        let mut random = Random::new(index);
        let mut bytes = Vec::new();
        entry::begin(&mut bytes);
        let (kind, items) = if index == 0 { (EntryKind::Settings, 1) } else { (EntryKind::Commands, 20) };
        if kind == EntryKind::Settings {
            bytes.extend_from_slice(&raw(&["hash-max-listpack-entries", "5"]));
        } else {
            for _ in 0..items {
                let database = u8::try_from(random.below(3)).expect("it is small");
                entry::put_command(&mut bytes, entry::CommandHead::of(database), &command(&mut random));
            }
        }
        let (now_ms, seed) = (1_000_000 + 500 * index, random.bits());
        let header = Header { version: 1, kind, now_ms, seed, sequence: index, items, databases: entry::ALL_DATABASES };
        entry::seal(&mut bytes, header);
        CommittedEntry { id: LogId { term: 1, index: index + 1 }, payload: Some(bytes.into()), owner: None }
    };
    (from..from + count).map(entry).collect()
}

async fn snapshot_of(machine: &mut StateMachine) -> Vec<Bytes> {
    let mut frozen = machine.freeze().await;
    let mut chunks = Vec::new();
    while let Some(chunk) =
        std::future::poll_fn(|context| frozen.poll_chunk(context)).await.expect("the encoder is there")
    {
        chunks.push(chunk);
    }
    chunks
}

struct Chunks(VecDeque<Bytes>);

impl SnapshotReader for Chunks {
    async fn read(&mut self) -> io::Result<Option<Bytes>> {
        Ok(self.0.pop_front())
    }
}

/// Runs a test concurrently with `works`, the background futures of its state machines.
fn run(test: impl Future<Output = ()>, works: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime starts");
    runtime.block_on(async {
        tokio::select! {
            () = test => (),
            () = works => panic!("the machines stopped"),
        }
    });
}

#[test]
fn a_restored_state_machine_continues_like_the_original() {
    let (mut first, first_shard, first_work) = machine();
    let (mut second, second_shard, second_work) = machine();
    let test = async {
        first.apply(entries(0, 60)).await;
        let mut frozen = first.freeze().await;
        // What is applied now is not in the snapshot.
        first.apply(entries(60, 60)).await;
        let mut chunks = VecDeque::new();
        while let Some(chunk) = std::future::poll_fn(|context| frozen.poll_chunk(context)).await.expect("it encodes") {
            chunks.push_back(chunk);
        }
        second.install(LogId { term: 1, index: 60 }, Chunks(chunks)).await.expect("just written");
        assert_ne!(first_shard.data.blocking().read().digest(), second_shard.data.blocking().read().digest());
        assert_eq!(second_shard.data.blocking().read().settings().hash.entries_max, 5);
        second.apply(entries(60, 60)).await;
        assert_eq!(first_shard.data.blocking().read().digest(), second_shard.data.blocking().read().digest());
        assert!(snapshot_of(&mut first).await == snapshot_of(&mut second).await, "the bytes are the same, too");
        // Both state machines ignore entry 119, which they have already applied, and accept entry 120. This shows that
        // the snapshot restored `LastAccepted`.
        first.apply(entries(119, 2)).await;
        second.apply(entries(119, 2)).await;
        assert!(snapshot_of(&mut first).await == snapshot_of(&mut second).await);
    };
    run(test, async {
        tokio::join!(first_work, second_work);
    });
}

#[test]
fn a_damaged_snapshot_leaves_nothing_to_read() {
    let (mut machine, shard, work) = machine();
    let test = async {
        machine.apply(entries(0, 5)).await;
        let mut bytes = snapshot_of(&mut machine).await.concat();
        machine.apply(entries(5, 5)).await;
        let middle = bytes.len() / 2;
        bytes[middle] ^= 4;
        let id = LogId { term: 1, index: 5 };
        let error = machine.install(id, Chunks([Bytes::from(bytes)].into())).await.expect_err("it is damaged");
        assert!(error.to_string().contains("a snapshot of the shard: the data is damaged"), "{error}");
        assert!(shard.data.try_read().is_none());
    };
    run(test, work);
}

/// An observer that records the key changes and reads that are reported to it.
#[derive(Default)]
struct RecordingObserver(Mutex<Vec<KeyStep>>);

impl ChangeObserver for RecordingObserver {
    fn interest(&self) -> Interest {
        Interest { keys: true, ..Interest::default() }
    }

    fn observe(&self, report: Report) -> Option<Gate> {
        self.0.lock().extend(report.steps);
        None
    }
}

#[test]
fn clients_that_keep_copies_are_told_when_the_data_is_replaced_or_the_leadership_ends() {
    let (mut machine, shard, work) = machine();
    let told = Arc::new(RecordingObserver::default());
    let taken = || std::mem::take(&mut *told.0.lock());
    let observer: Arc<dyn ChangeObserver> = Arc::clone(&told) as Arc<dyn ChangeObserver>;
    let test = async {
        machine.apply(entries(0, 5)).await;
        assert_eq!(taken(), [], "nobody observes it");
        shard.report_to(&observer, true);
        machine.apply(entries(5, 5)).await;
        let changed = taken();
        assert!(changed.len() > 10 && changed.iter().all(|step| matches!(step, KeyStep::Changed { by: None, .. })));
        let chunks = snapshot_of(&mut machine).await;
        machine.install(LogId { term: 1, index: 10 }, Chunks(chunks.into())).await.expect("just written");
        assert_eq!(taken(), [KeyStep::AllChanged]);
        shard.report_to(&observer, false);
        machine.apply(entries(10, 5)).await;
        shard.set_serving_state(ServingState::Leading);
        assert_eq!(taken(), [], "clients are not shown the replica");
        shard.set_serving_state(ServingState::Leaderless);
        assert_eq!(taken(), [KeyStep::AllChanged]);
    };
    run(test, work);
}

#[test]
fn the_state_outside_the_keyspace_is_restored() {
    let mut settings = ShardSettings::default();
    settings
        .take_pairs([("maxmemory", "12582912"), ("appendfsync", "everysec"), ("cf-bucket-size", "4")])
        .expect("they are settings of a shard");
    for sequence in [None, Some(0), Some(u64::MAX)] {
        let last_accepted = LastAccepted { term: 7, sequence };
        let mut slots = SlotSet::new();
        slots.insert_range(SlotRange::new(Slot::new(7).unwrap(), Slot::new(9).unwrap()).unwrap());
        let fence = Fence::Slots(Box::new(FencedSlots { version: 3, slots }));
        let bytes = encode_metadata(&settings, last_accepted, &fence);
        let mut rest = &bytes[..];
        let found = decode_metadata(&mut rest, new_keyspace()).expect("just written");
        assert!(rest.is_empty() && found.settings == settings);
        assert_eq!(found.keyspace.settings().modules.cuckoo.bucket_size, 4);
        assert!(found.last_accepted == last_accepted && found.fence == fence);
        assert!((0..bytes.len()).all(|end| decode_metadata(&mut &bytes[..end], new_keyspace()).is_none()));
    }
}

/// An entry of an import with these commands.
fn import(
    sequence: u64,
    number: u64,
    stage: Stage,
    commands: &[&[&str]],
) -> Vec<CommittedEntry<crate::shard::BatchOwner>> {
    let mut items = Vec::new();
    commands.iter().for_each(|words| entry::put_command(&mut items, entry::CommandHead::of(0), &raw(words)));
    let import = Import { id: 9, after: 9, number, source: "a file".to_owned(), stage };
    let count = u32::try_from(commands.len()).expect("few");
    let payload = Batch::of_import(&import, items, count, 0).seal(2_000_000, 1, sequence, None);
    vec![CommittedEntry { id: LogId { term: 1, index: sequence + 1 }, payload: Some(payload), owner: None }]
}

#[test]
fn imported_data_ignores_deadlines_and_is_incomplete_until_the_end() {
    let (mut first, first_shard, first_work) = machine();
    let (mut second, second_shard, second_work) = machine();
    let text = |shard: &Shard, key: &[u8]| {
        let data = shard.data.blocking().read();
        let context = keyspace::Context::of_entry(0, data.clock_ms(), 0);
        data.string(&context, key).expect("a string").map(|found| found.to_bytes().into_owned())
    };
    let test = async {
        first.apply(entries(0, 5)).await;
        first.apply(import(5, 0, Stage::Copying, &[])).await;
        assert_eq!((0..16).map(|database| first_shard.data.blocking().read().key_count(database)).sum::<usize>(), 0);
        let commands: &[&[&str]] =
            &[&["SET", "k", "1", "PXAT", "5"], &["INCR", "k"], &["PERSIST", "k"], &["SET", "due", "1", "PXAT", "5"]];
        first.apply(import(6, 1, Stage::Copying, commands)).await;
        let chunks = snapshot_of(&mut first).await;
        second.install(LogId { term: 1, index: 7 }, Chunks(chunks.into())).await.expect("just written");
        for (machine, shard) in [(&mut first, &first_shard), (&mut second, &second_shard)] {
            assert!(shard.applied.import.is_incomplete.load(std::sync::atomic::Ordering::Relaxed));
            // The entry was proposed twice, and runs once.
            machine.apply(import(7, 1, Stage::Copying, commands)).await;
            assert_eq!((text(shard, b"k"), shard.data.blocking().read().key_count(0)), (Some(b"2".to_vec()), 2));
            machine.apply(import(8, 2, Stage::Ended, &[])).await;
            assert!(!shard.applied.import.is_incomplete.load(std::sync::atomic::Ordering::Relaxed));
            machine.apply(entries(9, 1)).await;
            assert_eq!((text(shard, b"k"), text(shard, b"due")), (Some(b"2".to_vec()), None));
        }
        assert_eq!(first_shard.data.blocking().read().digest(), second_shard.data.blocking().read().digest());
    };
    run(test, async {
        tokio::join!(first_work, second_work);
    });
}

#[test]
fn an_async_load_is_seen_whole_or_not_at_all() {
    let (mut first, first_shard, first_work) = machine();
    let (mut second, second_shard, second_work) = machine();
    let has = |shard: &Shard| {
        let (data, context) = (shard.data.blocking().read(), keyspace::Context::of_entry(0, 0, 0));
        (data.exists(&context, b"old"), data.exists(&context, b"new"), data.importing_count())
    };
    let test = async {
        first.apply(import(0, 0, Stage::Copying, &[])).await;
        first.apply(import(1, 1, Stage::Ended, &[&["SET", "old", "1"]])).await;
        first.apply(import(2, 0, Stage::AsyncLoading, &[])).await;
        first.apply(import(3, 1, Stage::AsyncLoading, &[&["RPUSH", "new", "1"]])).await;
        assert_eq!(has(&first_shard), (true, false, 1));
        let chunks = snapshot_of(&mut first).await;
        second.install(LogId { term: 1, index: 4 }, Chunks(chunks.into())).await.expect("just written");
        first.apply(import(4, 2, Stage::Ended, &[])).await;
        assert_eq!(has(&first_shard), (true, false, 0));
        let complete = Stage::Following { replication_id: "id".to_owned(), offset: 1, database: 0 };
        second.apply(import(4, 2, complete, &[])).await;
        assert_eq!(has(&second_shard), (false, true, 0));
    };
    run(test, async {
        tokio::join!(first_work, second_work);
    });
}

/// INFO shows that a snapshot is being saved until it is written.
#[test]
fn a_frozen_state_is_one_that_is_saved() {
    let (mut machine, shard, work) = machine();
    let test = async {
        machine.apply(entries(0, 3)).await;
        assert!(!shard.snapshots.is_saving());
        let frozen = machine.freeze().await;
        assert!(shard.snapshots.is_saving());
        drop(frozen);
        assert!(!shard.snapshots.is_saving());
    };
    run(test, work);
}

/// An entry of this format with these commands.
fn entry_of(version: u8, sequence: u64, lines: &[&str]) -> Vec<CommittedEntry<crate::shard::BatchOwner>> {
    let mut bytes = Vec::new();
    entry::begin(&mut bytes);
    for line in lines {
        entry::put_command(&mut bytes, entry::CommandHead::of(0), &raw(&line.split(' ').collect::<Vec<_>>()));
    }
    let (kind, items, databases) =
        (EntryKind::Commands, u32::try_from(lines.len()).expect("few"), entry::ALL_DATABASES);
    entry::seal(&mut bytes, Header { version, kind, now_ms: 1000, seed: 1, sequence, items, databases });
    vec![CommittedEntry { id: LogId { term: 1, index: sequence + 1 }, payload: Some(bytes.into()), owner: None }]
}

#[test]
fn the_format_of_an_entry_decides_its_semantics_and_survives_a_snapshot() {
    let lines = [
        "ZADD z 5 a",
        "ZUNIONSTORE counted 1 z AGGREGATE COUNT",
        "EVAL redis.call('ZUNIONSTORE','scripted',1,'z','AGGREGATE','COUNT') 0",
        "XADD unread 1-1 a 1",
        "XGROUP CREATE unread g 0",
        "XACKDEL unread g IDS 1 1-1",
        "XADD alone 1-1 a 1",
        "XDELEX alone ACKED IDS 1 1-1",
    ];
    for (version, is_stored, lengths, snapshot_format) in [(3, false, [0, 1], WITH_SCRIPTS), (4, true, [1, 0], 6)] {
        let ((mut first, shard, first_work), (mut second, restored, second_work)) = (machine(), machine());
        let test = async {
            first.apply(entry_of(version, 0, &lines)).await;
            let chunks = snapshot_of(&mut first).await;
            assert_eq!(chunks[0][8..12], snapshot_format.to_le_bytes());
            second.install(LogId { term: 1, index: 1 }, Chunks(chunks.into())).await.expect("just written");
            assert_eq!(restored.formats.allows(SEMANTICS_FORMAT), is_stored);
            let (data, context) = (shard.data.blocking().read(), keyspace::Context::of_entry(0, 1000, 0));
            assert_eq!([&b"counted"[..], b"scripted"].map(|key| data.exists(&context, key)), [is_stored; 2]);
            let length = |key| data.read::<keyspace::StreamValue>(&context, key).unwrap().unwrap().entry_count();
            assert_eq!([&b"unread"[..], b"alone"].map(length), lengths);
        };
        run(test, async {
            tokio::join!(first_work, second_work);
        });
    }
}

/// The expected values are those that the release with entry format 3 stores.
#[test]
fn scripts_in_entries_of_format_3_replay_to_the_same_data() {
    let script = "EVAL redis.call('APPEND','seen',redis.call('TIME')[2]..','..math.random(1000)..','..redis.call('PUBLISH','c','m')\
                  ..','..(redis.pcall('PUBSUB','NUMPAT').err):sub(1,3)..','..(1/3)..';') 0";
    let (mut machine, shard, work) = machine();
    let test = async {
        machine.apply(entry_of(3, 0, &[script, script])).await;
        let (data, context) = (shard.data.blocking().read(), keyspace::Context::of_entry(0, 1000, 0));
        let seen = data.string(&context, b"seen").unwrap().unwrap().to_bytes();
        assert_eq!(String::from_utf8_lossy(&seen), "0,171,0,ERR,0.3333333333333333;".repeat(2));
    };
    run(test, work);
}

#[test]
fn a_snapshot_has_the_format_of_0_3_until_the_group_writes_newer_entries() {
    for (version, snapshot_format) in [(6, 8_u32), (7, 9)] {
        let (mut first, _, first_work) = machine();
        let (mut second, restored, second_work) = machine();
        let test = async {
            first.apply(entry_of(version, 0, &["SET a 1"])).await;
            let chunks = snapshot_of(&mut first).await;
            assert_eq!(chunks[0][8..12], snapshot_format.to_le_bytes());
            second.install(LogId { term: 1, index: 1 }, Chunks(chunks.into())).await.expect("just written");
            assert_eq!(restored.formats.written(), version);
        };
        run(test, async {
            tokio::join!(first_work, second_work);
        });
    }
}
