//! Replays a snapshot and the entries after it without a Raft group, and writes the data as an RDB file. This is how a
//! backup is restored into another cluster, whose shards have other slots. A replay can also skip items, and give its
//! state as a snapshot.
//!
//! If a slot was migrating at the time of the backup, both its source and its target shard may have its keys.
//! [`SlotOwnership`] decides whose keys are used, in this order of preference:
//!
//! 1. the shard that served the slot;
//! 2. the source that had closed the slot;
//! 3. the target that had imported the slot, if the source had already dropped it.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use platform::Threads;
use platform::tasks::Workers;
use raft::{Clock, CommittedEntry, DynClock, LogId, SnapshotReader, StateMachine as _};
use rdb::{FieldTtls, FileContents, FileOptions, FileWriter};
use slot::SlotSet;

use crate::batch::Batch;
use crate::crash_marker::CrashMarker;
use crate::entry::item_id::ItemId;
use crate::entry::{self, ALL_DATABASES, EntryKind, Header, TRANSACTIONS_FORMAT};
use crate::fence::Fence;
use crate::import::{Import, Stage};
use crate::inbox::Inbox;
use crate::replica::Replica;
use crate::state::data::Data;
use crate::state::settings::ShardSettings;
use crate::transaction::TransactionId;
use crate::transaction::codec::Field;
use crate::transaction::history::TransactionHistory;
use crate::transaction::step::LogStep;

/// How many bytes of the RDB file are encoded at once.
const CHUNK_BYTES: usize = 1 << 20;

/// The slots of a shard at one moment, grouped by their state in its log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotOwnership {
    /// The slots that the shard served.
    pub open: SlotSet,
    /// The slots that the shard had closed, because they were migrating away.
    pub closed: SlotSet,
    /// The slots that the shard had fully imported but did not serve yet.
    pub arrived: SlotSet,
}

impl SlotOwnership {
    /// Reads the slots of a replica.
    pub fn of(data: &Data) -> Self {
        let mut owned = Self { open: data.open_slots(), ..Self::default() };
        data.migrations.closed.values().for_each(|slots| owned.closed.union_with(slots));
        let whole =
            data.migrations.importing.values().filter(|importing| importing.is_complete && !importing.is_broken);
        whole.for_each(|importing| owned.arrived.union_with(&importing.slots));
        owned
    }

    /// Computes the slots whose keys are restored from this shard, given the slots of the other shards. A served slot
    /// wins over a closed one, and a closed slot over an imported one.
    pub fn resolve(&self, others: &[Self]) -> SlotSet {
        let mut own = self.closed.clone();
        let mut arrived = self.arrived.clone();
        for other in others {
            own.subtract(&other.open);
            arrived.subtract(&other.open);
            arrived.subtract(&other.closed);
        }
        own.union_with(&arrived);
        own.union_with(&self.open);
        own
    }
}

/// The kind of server that must be able to load the RDB file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileServer {
    /// Redis 7.0 or later. Hash field TTLs need 7.4, and the IDMP state and released entries of streams need 8.8.
    Redis,
    /// Valkey. Hash field TTLs need version 9.
    Valkey,
}

/// A replica without a Raft group, which applies the log entries that it is given.
pub struct Replay {
    replica: Replica,
    /// The ACL users that the shard's log defines.
    users: Arc<Mutex<Bytes>>,
}

impl Replay {
    /// Creates a replay without data. `hash_key` keys the hash function of the shard's hash tables. With `in_cluster`,
    /// the shard serves only the slots that its log assigns to it.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn begin<C: Clock>(
        hash_key: [u64; 2],
        in_cluster: bool,
        clock: C,
        threads: &Arc<dyn Threads>,
    ) -> io::Result<Self> {
        let (workers, inboxes) = (Workers::start(threads)?, Arc::new([Inbox::default()]));
        let fence = if in_cluster { Fence::closed() } else { Fence::All };
        let users = Arc::new(Mutex::new(Bytes::new()));
        let newest = Arc::clone(&users);
        let on_settings = Box::new(move |settings: &ShardSettings, _| *newest.lock() = settings.users.payload.clone());
        let replica = Replica::new(fence, inboxes, DynClock::new(clock), on_settings, Arc::default(), &workers)?;
        replica.begin(hash_key);
        replica.shard.transactions.history.get_or_init(Mutex::default);
        Ok(Self { replica, users })
    }

    /// Keeps only so much of the data in memory. Call this once, before the snapshot and the first entry.
    pub fn spill_beyond(&self, resident_bytes: u64, store: Arc<dyn keyspace::SpillStore>) {
        let tiering = &self.replica.shard.limits.residency.node;
        tiering.set_store(store);
        tiering.set_limit(resident_bytes);
    }

    /// Makes the commands of these items fail. `marker` follows the replay, because another item may end it too. Call
    /// this once, before the first entry.
    pub fn skip(&self, items: BTreeSet<ItemId>, marker: Box<dyn CrashMarker>) {
        self.replica.machine.skip(items);
        self.replica.machine.set_crash_marker(marker);
    }

    /// Encodes the current state as a snapshot.
    pub async fn snapshot(&mut self) -> impl SnapshotReader + use<> {
        self.replica.machine.freeze().await
    }

    /// Computes the digest that a check would compute for the current state.
    ///
    /// # Errors
    /// If the replay has stopped.
    pub async fn digest(&self) -> io::Result<u64> {
        let digested = self.replica.machine.begin_digest().await.await.map_err(io::Error::other)?;
        digested.map(|state| state.digest).map_err(io::Error::other)
    }

    /// Loads the state from a snapshot.
    ///
    /// # Errors
    /// If the snapshot cannot be read.
    pub async fn install<R: SnapshotReader>(&mut self, last: LogId, chunks: R) -> io::Result<()> {
        self.replica.machine.install(last, chunks).await?;
        let history = self.with_data(|data| TransactionHistory::of_snapshot(&data.transactions, data.clock_ms()));
        *self.replica.shard.transactions.history.get_or_init(Mutex::default).lock() = history;
        Ok(())
    }

    /// Applies the next entries. Raft's internal entries are empty.
    ///
    /// # Errors
    /// If an entry cannot be applied. The reason is printed.
    pub async fn apply(&mut self, entries: Vec<(LogId, Bytes)>) -> io::Result<()> {
        let Some(last) = entries.last().map(|(id, _)| id.index) else { return Ok(()) };
        let committed = |(id, payload): (LogId, Bytes)| CommittedEntry {
            id,
            payload: (!payload.is_empty()).then_some(payload),
            owner: None,
        };
        self.replica.machine.apply(entries.into_iter().map(committed).collect()).await;
        if self.replica.shard.applied.index() == last {
            return Ok(());
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, format!("the entries up to {last} could not be run")))
    }

    /// Takes the steps of transactions across shards that have taken effect so far.
    pub fn take_transaction_history(&self) -> TransactionHistory {
        std::mem::take(&mut *self.replica.shard.transactions.history.get_or_init(Mutex::default).lock())
    }

    /// Finishes the transactions that are still prepared. Call it after the last entry.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub async fn finish_transactions(&mut self, is_committed: impl Fn(TransactionId) -> bool) -> io::Result<()> {
        let (open, now_ms): (Vec<_>, _) =
            self.with_data(|data| (data.transactions.prepared().collect(), data.clock_ms()));
        if open.is_empty() {
            return Ok(());
        }
        let mut payload = Vec::new();
        entry::begin(&mut payload);
        for &(id, _) in &open {
            entry::put_step(&mut payload, &LogStep::Finish { id, is_committed: is_committed(id) }.encode());
        }
        let (items, kind) = (u32::try_from(open.len()).expect("locks are bounded"), EntryKind::Commands);
        let header = Header {
            version: TRANSACTIONS_FORMAT,
            kind,
            now_ms,
            seed: 0,
            sequence: 0,
            items,
            databases: ALL_DATABASES,
        };
        entry::seal(&mut payload, header);
        // In a term of its own, the entry is next in sequence.
        let id = LogId { term: u64::MAX, index: self.replica.shard.applied.index() + 1 };
        self.apply(vec![(id, payload.into())]).await
    }

    /// If the shard follows another server or loads data, builds the entry that ends that. It must be the first entry
    /// of a new term.
    pub fn entry_that_ends_import(&self) -> Option<Bytes> {
        let (import, now_ms) = self.with_data(|data| (data.import.clone(), data.clock_ms()));
        let ended = Import { number: 0, stage: Stage::Ended, ..import? };
        Some(Batch::of_import(&ended, Vec::new(), 0, 0).seal(now_ms, 0, 0, None))
    }

    /// Calls `read` with the state of the shard.
    pub fn with_data<T>(&self, read: impl FnOnce(&Data) -> T) -> T {
        read(&self.replica.shard.data.blocking().read())
    }

    /// The users that ACL SETUSER has created on a standalone server, in their stored form; empty if there are none.
    pub fn users(&self) -> Bytes {
        self.users.lock().clone()
    }

    /// The shard's slots, grouped by their migration state.
    pub fn owned(&self) -> SlotOwnership {
        self.with_data(SlotOwnership::of)
    }

    /// Retains only the keys of these slots, including importing keys that were not visible yet.
    pub fn keep(&mut self, slots: &SlotSet) {
        let arrived = self.owned().arrived;
        let (mut shown, mut others) = (slots.clone(), SlotSet::all());
        shown.intersect_with(&arrived);
        others.subtract(slots);
        let mut data = self.replica.shard.data.blocking().write();
        data.keyspace.begin_command();
        data.keyspace.reveal_importing(&shown);
        data.keyspace.drop_slots(&others);
        drop(data.keyspace.take_effects());
    }

    /// Writes the data and the functions as an RDB file that `server` can load. If `server` is `None`, the file is for
    /// Valkey unless that would lose the state of a stream. Returns the number of keys in the file. If the file lacks
    /// the IDMP state or released entries of a stream, also returns that stream's key.
    ///
    /// # Errors
    /// If the file cannot be written, or `server` could not load it.
    pub fn write(
        &self,
        file: &mut dyn Write,
        server: Option<FileServer>,
        about: Vec<(&'static str, String)>,
    ) -> io::Result<(u64, Option<Vec<u8>>)> {
        let contents = {
            let data = self.replica.shard.data.blocking().read();
            FileContents::of(&data.keyspace, &data.scripts.functions.payload)
        };
        let field_ttls = if server == Some(FileServer::Redis) { FieldTtls::Redis } else { FieldTtls::Valkey };
        let options = FileOptions { compresses: true, has_checksum: true, field_ttls, about };
        let writer = FileWriter::new(contents, &options);
        if let Some(key) = server.filter(|server| *server == FileServer::Valkey).and_then(|_| writer.first_array()) {
            return Err(io::Error::other(format!("Valkey cannot load arrays, such as \"{}\"", key.escape_ascii())));
        }
        let (lost, mut writer) = match server {
            Some(FileServer::Valkey) => (writer.redis_8_stream().map(<[u8]>::to_vec), writer),
            Some(FileServer::Redis) | None => (None, writer.keeping_producers()),
        };
        while let Some(chunk) = writer.next_chunk(CHUNK_BYTES) {
            file.write_all(&chunk)?;
        }
        Ok((writer.key_count(), lost))
    }
}

#[cfg(test)]
mod tests {
    use slot::Slot;

    use super::*;

    fn slots(numbers: &[u16]) -> SlotSet {
        let mut slots = SlotSet::new();
        numbers.iter().for_each(|&number| assert!(slots.insert(Slot::new(number).unwrap())));
        slots
    }

    #[test]
    fn a_migrating_slot_has_one_owner() {
        // Slot 2 is closed and not open elsewhere. Slot 3 is open at the target. The source dropped slot 4 before the
        // target opened it.
        let source = SlotOwnership { open: slots(&[1]), closed: slots(&[2, 3]), ..SlotOwnership::default() };
        let target = SlotOwnership { open: slots(&[3, 9]), arrived: slots(&[2, 4]), ..SlotOwnership::default() };
        assert_eq!(source.resolve(std::slice::from_ref(&target)), slots(&[1, 2]));
        assert_eq!(target.resolve(&[source]), slots(&[3, 4, 9]));
    }
}
