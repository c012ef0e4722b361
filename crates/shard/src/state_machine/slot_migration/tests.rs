//! Keys migrate from one shard to another while commands change them.

use std::sync::Arc;

use keyspace::{Context, Digest, Keyspace, Random, Settings, Value};
use raft::{Clock, CommittedEntry, LogId, StateMachine as _};
use slot::{Slot, SlotSet};

use crate::batch::Batch;
use crate::fence::{Fence, FencedSlots};
use crate::inbox::Inbox;
use crate::route::Route;
use crate::shard::{KeysImport, Shard};
use crate::slot_migration::export::{Chunk, Export, FrozenKeys};
use crate::slot_migration::{ImportHead, MigrationOutcome, SlotAssignment, close_words};
use crate::staged::Staged;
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

/// One of the two shards.
struct Side {
    machine: StateMachine,
    shard: Arc<Shard>,
    index: u64,
}

/// The number of the migration, which is the topology version at which it began. `BEFORE` and `AFTER` are the topology
/// versions before the migration and at its end.
const MIGRATION: u64 = 12;
const BEFORE: u64 = 9;
const AFTER: u64 = 14;
const ROUTE: Route = Route { io: 0, place: 0, generation: 0, client: 0, is_backend: false };

impl Side {
    fn new() -> (Self, impl Future<Output = ()>) {
        let inboxes: Arc<[Inbox]> = Arc::new([Inbox::default()]);
        let keyspace = Keyspace::new(Settings::new([3, 4]));
        let shard = Arc::new(Shard::new(keyspace, Fence::closed(), inboxes, Arc::default()));
        let (machine, apply, reclaim) =
            StateMachine::new(Arc::clone(&shard), raft::DynClock::new(NoClock), Box::new(|_, _| ()));
        let work = async move {
            tokio::join!(apply, reclaim);
        };
        (Self { machine, shard, index: 0 }, work)
    }

    async fn apply(&mut self, mut batch: Batch) {
        let (now_ms, sequence) = (1_000_000 + 100 * self.index, self.index);
        let payload = Some(batch.seal(now_ms, sequence, sequence, None));
        self.index += 1;
        let id = LogId { term: 1, index: self.index };
        self.machine.apply(vec![CommittedEntry { id, payload, owner: None }]).await;
    }

    async fn take_slots(&mut self, version: u64, slots: &SlotSet, outcome: MigrationOutcome) {
        let next = SlotAssignment { version, slots: slots.clone(), migrations: vec![(MIGRATION, outcome)] };
        self.apply(Batch::of_step(&[], &next.to_words(), 0, 0)).await;
    }

    async fn change(&mut self, random: &mut Random, count: usize) {
        for _ in 0..count {
            let mut staged = Staged::default();
            staged.write(0, &command(random));
            let mut batch = Batch::default();
            batch.add(&mut staged, ROUTE, resp::Protocol::Resp2);
            self.apply(batch).await;
        }
    }

    /// The keys of these slots that are visible to clients.
    fn seen(&self, slots: &SlotSet) -> Vec<(Vec<u8>, Option<u64>, u64)> {
        let data = self.shard.data.blocking().read();
        let frozen = data.freeze();
        let digest = |value| {
            let mut digest = Digest::new();
            match value {
                Value::String(bytes, _) => digest.bytes(&bytes),
                Value::Collection(collection) => collection.digest(&mut digest),
            }
            digest.finish()
        };
        let keys = frozen.keys().filter(|key| slots.contains(Slot::of_key(key.key)));
        keys.map(|key| (key.key.to_vec(), key.expires_at_ms, digest(key.to_value()))).collect()
    }
}

fn command(random: &mut Random) -> Vec<u8> {
    let key = format!("key:{}", random.below(300));
    let (value, ttl) = (random.bits().to_string(), (1 + random.below(4000)).to_string());
    let words: Vec<&str> = match random.below(7) {
        0 | 1 => vec!["SET", &key, &value],
        2 => vec!["SET", &key, &value, "PX", &ttl],
        3 => vec!["DEL", &key],
        4 => vec!["PEXPIRE", &key, &ttl],
        5 => vec!["APPEND", &key, &value],
        _ => vec!["PERSIST", &key],
    };
    let mut raw = Vec::new();
    resp::write_command(&mut raw, words);
    raw
}

/// Copies the keys that changed since the last call from the source to the target.
async fn copy(
    (source, target): (&Side, &mut Side),
    slots: &SlotSet,
    earlier: &mut Option<FrozenKeys>,
    chunk: &mut u64,
    is_last: bool,
) {
    let now = source.shard.freeze().expect("no script runs");
    let clock_ms = now.clock_ms();
    let mut export = Export::new(slots.clone(), earlier.replace(now.clone()), now);
    let mut chunks: Vec<_> = std::iter::from_fn(|| export.next_chunk(500, u64::MAX).unwrap()).collect();
    if chunks.is_empty() {
        chunks.push(Chunk::default());
    }
    let count = chunks.len();
    for (place, keys) in chunks.into_iter().enumerate() {
        let is_last = is_last && place + 1 == count;
        let head = ImportHead { number: MIGRATION, term: 1, chunk: *chunk, clock_ms, is_last, slots: slots.clone() };
        let import = KeysImport::decode(&KeysImport::new(head, keys).encode()).expect("it was encoded");
        target.apply(import.to_batch(0)).await;
        // A duplicate chunk is applied only once.
        target.apply(import.to_batch(0)).await;
        *chunk += 1;
    }
}

async fn play(seed: u64, source: &mut Side, target: &mut Side) {
    let mut random = Random::new(seed);
    let (slots, all) = ("0-3000 7000-7100 9000-16383".parse::<SlotSet>().unwrap(), SlotSet::all());
    let mut others = all.clone();
    others.subtract(&slots);
    source.take_slots(BEFORE, &all, MigrationOutcome::Runs).await;
    target.take_slots(BEFORE, &SlotSet::new(), MigrationOutcome::Runs).await;
    source.change(&mut random, 400).await;
    let (mut earlier, mut chunk) = (None, 0);
    for _ in 0..random.below(4) {
        copy((source, target), &slots, &mut earlier, &mut chunk, false).await;
        source.change(&mut random, 60).await;
    }
    source.apply(Batch::of_step(&[], &close_words(MIGRATION, &slots), 0, 0)).await;
    let closed = source.seen(&slots);
    source.change(&mut random, 60).await;
    copy((source, target), &slots, &mut earlier, &mut chunk, true).await;
    assert!(target.seen(&all).is_empty(), "nobody sees what arrives");
    assert!(
        target.shard.held_slots.awaits(Slot::new(5).unwrap()) && source.shard.held_slots.holds(Slot::new(5).unwrap())
    );

    let is_moved = random.below(3) > 0;
    let outcome = if is_moved { MigrationOutcome::Moved } else { MigrationOutcome::Undone };
    let none = SlotSet::new();
    let (of_source, of_target) = if is_moved { (&others, &slots) } else { (&all, &none) };
    source.take_slots(AFTER, of_source, outcome).await;
    target.take_slots(AFTER, of_target, outcome).await;
    let (winner, loser) = if is_moved { (&*target, &*source) } else { (&*source, &*target) };
    // Keys that had expired when the slots were closed may be gone by now.
    let now_ms = winner.shard.data.blocking().read().clock_ms();
    let live = |keys: Vec<(Vec<u8>, Option<u64>, u64)>| -> Vec<_> {
        keys.into_iter().filter(|(_, expires_at_ms, _)| expires_at_ms.is_none_or(|at_ms| at_ms > now_ms)).collect()
    };
    assert_eq!(live(winner.seen(&slots)), live(closed), "seed {seed}, moved: {is_moved}");
    assert!(loser.seen(&slots).is_empty() && loser.shard.data.blocking().read().importing_count() == 0);
    assert!(!source.shard.held_slots.is_any() && !target.shard.held_slots.is_any());
    let serves = |side: &Side| side.shard.data.blocking().read().serves(Slot::new(5).unwrap());
    assert_eq!((serves(source), serves(target)), (!is_moved, is_moved));
    // A late step of a finished migration has no effect.
    copy((source, target), &slots, &mut None, &mut 0, true).await;
    source.apply(Batch::of_step(&[], &close_words(MIGRATION, &others), 0, 0)).await;
    assert!(target.shard.data.blocking().read().importing_count() == 0 && !source.shard.held_slots.is_any());
}

#[test]
fn whoever_gets_the_slots_has_all_keys() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime starts");
    runtime.block_on(async {
        for seed in 0..12 {
            let ((mut source, of_source), (mut target, of_target)) = (Side::new(), Side::new());
            tokio::select! {
                () = play(seed, &mut source, &mut target) => (),
                () = of_source => panic!("a machine stopped"),
                () = of_target => panic!("a machine stopped"),
            }
        }
    });
}

/// The source's leader changes after the last chunk. The new leader has a stale topology, in which the migration still
/// runs, and the target has not applied the outcome yet.
async fn change_leader_after_last_chunk(source: &mut Side, target: &mut Side) {
    let (all, none) = (SlotSet::all(), SlotSet::new());
    let may_begin_copy = |side: &Side, number| side.shard.data.blocking().read().may_begin_copy(number);
    source.apply(Batch::of_fence(&FencedSlots { version: BEFORE, slots: all.clone() }, 0)).await;
    assert!(may_begin_copy(source, MIGRATION), "the migration is newer than the fence");
    source.take_slots(MIGRATION + 1, &all, MigrationOutcome::Runs).await;
    assert!(may_begin_copy(source, MIGRATION), "the log lists the migration as running");
    source.change(&mut Random::new(0), 50).await;
    source.apply(Batch::of_step(&[], &close_words(MIGRATION, &all), 0, 0)).await;
    assert!(!may_begin_copy(source, MIGRATION), "the slots are closed");
    copy((source, target), &all, &mut None, &mut 0, true).await;
    source.take_slots(AFTER, &none, MigrationOutcome::Moved).await;
    assert!(source.seen(&all).is_empty() && target.shard.data.blocking().read().importing_count() > 0);
    assert!(!may_begin_copy(source, MIGRATION), "an empty copy would replace the only keys that are left");
    assert!(may_begin_copy(source, AFTER + 1), "a later migration is not affected");
}

#[test]
fn a_source_begins_no_copy_once_it_has_closed_or_dropped_the_slots() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime starts");
    runtime.block_on(async {
        let ((mut source, of_source), (mut target, of_target)) = (Side::new(), Side::new());
        tokio::select! {
            () = change_leader_after_last_chunk(&mut source, &mut target) => (),
            () = of_source => panic!("a machine stopped"),
            () = of_target => panic!("a machine stopped"),
        }
    });
}

/// Runs a scenario with a source that serves all slots, and a target that serves none.
fn with_sides(scenario: impl AsyncFnOnce(&mut Side, &mut Side)) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime starts");
    let ((mut source, of_source), (mut target, of_target)) = (Side::new(), Side::new());
    let playing = async {
        source.take_slots(BEFORE, &SlotSet::all(), MigrationOutcome::Runs).await;
        target.take_slots(BEFORE, &SlotSet::new(), MigrationOutcome::Runs).await;
        scenario(&mut source, &mut target).await;
    };
    runtime.block_on(async {
        tokio::select! {
            () = playing => (),
            () = of_source => panic!("a machine stopped"),
            () = of_target => panic!("a machine stopped"),
        }
    });
}

#[test]
fn watch_notices_a_swap_of_migrated_keys_with_the_same_name() {
    with_sides(async |source, target| {
        for (database, colour) in [(0, b"blue"), (1, b"pink")] {
            let value = Value::String(colour.to_vec(), false);
            source.shard.data.blocking().write().put(&Context::of_entry(database, 0, 0), b"key", value, None);
        }
        copy((source, target), &SlotSet::all(), &mut None, &mut 0, true).await;
        target.take_slots(AFTER, &SlotSet::all(), MigrationOutcome::Moved).await;
        let (mut data, context) = (target.shard.data.blocking().write(), Context::of_entry(0, 0, 0));
        let mark = data.watch_mark(&context, b"key");
        data.swap(0, 1);
        assert_eq!((mark.present, data.key_count(0)), (true, 1));
        assert!(!data.is_unchanged(&context, b"key", mark));
    });
}

fn only_chunk(keys: Chunk) -> KeysImport {
    let head = ImportHead { number: MIGRATION, term: 1, chunk: 0, clock_ms: 0, is_last: true, slots: SlotSet::all() };
    KeysImport::new(head, keys)
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a reader beside apply")]
fn a_last_chunk_with_a_damaged_key_never_looks_imported() {
    let payload = rdb::dump(&Value::String(b"value".to_vec(), false));
    let mut keys = Chunk { bytes: Vec::new(), count: 20_000 };
    for number in 1..=keys.count {
        let payload = if number == keys.count { &b"damaged"[..] } else { &payload[..] };
        resp::write_command(&mut keys.bytes, [&b"0"[..], number.to_string().as_bytes(), b"", payload]);
    }
    with_sides(async move |_, target| {
        let shard = Arc::clone(&target.shard);
        let next_chunk = move || shard.data.blocking().read().migrations.next_chunk(MIGRATION, 1);
        let reader = std::thread::spawn(move || std::iter::repeat_with(next_chunk).find(|next| *next != Ok(0)));
        target.apply(only_chunk(keys).to_batch(0)).await;
        assert_eq!(reader.join().expect("it only reads"), Some(Err("a key arrived damaged")));
    });
}

#[test]
fn keys_that_fit_into_no_entry_are_refused() {
    let (target, _work) = Side::new();
    let import = only_chunk(Chunk { bytes: vec![0; crate::COMMAND_BYTES_MAX + 1], count: 1 });
    assert!(target.shard.limits.lacks_capacity_for(&import).is_some_and(|why| why.contains("600mb")));
}
