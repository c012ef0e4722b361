//! Proposes the steps of slot migrations, and delays commands on slots that are being closed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft::Clock;
use resp::ArgumentRanges;
use slot::SlotSet;

use super::{Batches, COMMAND_BYTES_MAX, Limits, Shard};
use crate::batch::Batch;
use crate::entry::Shortage;
use crate::slot_migration::export::{Chunk, FrozenKeys};
use crate::slot_migration::{self, ImportHead, SlotAssignment};
use crate::staged::Staged;
use crate::state::data::Data;

/// How many slot migration steps may wait to be sealed. Each chunk of keys waits for the one before it, so there are
/// never many.
const STEPS_MAX: usize = 256;

/// A step that has not closed its slots after this time is proposed again.
const CLOSE_AGAIN_AFTER: Duration = Duration::from_millis(100);

const OVER_MAXMEMORY: &str = "they do not fit into its maxmemory";
const OVER_HEADROOM: &str = "they do not fit into the memory of one of its nodes";
const KEY_TOO_LARGE: &str = "one of them is larger than an entry of the log may be (600mb)";
const DISK_FULL: &str = "its disk is nearly full";

/// A guard that delays commands on slots that are about to be closed for a migration. After it is dropped, the
/// migration state in the log decides whether they keep waiting.
pub struct ClosingSlots {
    shard: Arc<Shard>,
    slots: SlotSet,
}

impl ClosingSlots {
    /// Stops serving the slots for a migration, after all commands that were already accepted. Waits until no
    /// transaction across shards has a lock on them. The caller needs a timeout.
    pub async fn close(&self, number: u64, clock: &impl Clock) {
        let (shard, words) = (&self.shard, slot_migration::close_words(number, &self.slots));
        loop {
            shard.until(|data| data.may_close(&self.slots)).await;
            shard.batches.open.lock().steps.push_back((Batch::of_step(&[], &words, 0, clock.monotonic_ns()), true));
            shard.batches.due.notify_one();
            // Apply ignores the step if a transaction was prepared in front of it.
            let closed = shard.until(|data| data.migrations.has_closed(number));
            if tokio::time::timeout(CLOSE_AGAIN_AFTER, closed).await.is_ok() {
                return;
            }
        }
    }
}

impl Drop for ClosingSlots {
    fn drop(&mut self) {
        self.shard.held_slots.end_closing(&self.slots);
        self.shard.batches.capacity_freed.notify_waiters();
    }
}

impl Shard {
    /// Makes later commands on these slots wait until the returned guard is dropped.
    pub fn begin_closing(self: &Arc<Self>, slots: &SlotSet) -> ClosingSlots {
        // Do this under the open batch's lock, so that every command that is added later sees that it must wait.
        let _open = self.batches.open.lock();
        self.held_slots.begin_closing(slots);
        ClosingSlots { shard: Arc::clone(self), slots: slots.clone() }
    }

    /// Takes a point-in-time view of the data. Returns `None` while a slow command holds the data lock.
    pub fn freeze(&self) -> Option<FrozenKeys> {
        self.data.try_read().map(|data| FrozenKeys::new(data.freeze()))
    }

    /// Waits until the data fulfils a condition.
    pub async fn until(&self, holds: impl Fn(&Data) -> bool) {
        loop {
            let advanced = self.applied.advanced();
            tokio::pin!(advanced);
            advanced.as_mut().enable();
            if holds(&*self.data.read().await) {
                return;
            }
            advanced.await;
        }
    }
}

impl Batches {
    /// Proposes the slots that the shard serves, and the outcomes of its migrations. Returns false if too many
    /// migration steps already wait to be sealed.
    pub fn propose_slots(&self, next: &SlotAssignment, now_ns: u64) -> bool {
        self.propose_step(Batch::of_step(&[], &next.to_words(), 0, now_ns))
    }

    /// Proposes a chunk of importing keys. Returns false if too many migration steps already wait to be sealed.
    pub fn propose_import(&self, import: &KeysImport, now_ns: u64) -> bool {
        self.propose_step(import.to_batch(now_ns))
    }

    /// Proposes a SCRIPT LOAD for each script of a migration's source. Returns false if too many migration steps already
    /// wait to be sealed.
    pub fn propose_scripts<'a>(&self, scripts: impl Iterator<Item = &'a [u8]>, now_ns: u64) -> bool {
        let (mut staged, mut raw) = (Staged::default(), Vec::new());
        for script in scripts {
            raw.clear();
            resp::write_command(&mut raw, [&b"SCRIPT"[..], b"LOAD", script]);
            staged.write_script(0, &raw, false, false, Shortage::None);
        }
        self.propose_step(Batch::without_clients(staged, now_ns))
    }

    fn propose_step(&self, step: Batch) -> bool {
        let mut open = self.open.lock();
        let has_capacity = open.steps.len() < STEPS_MAX;
        if has_capacity {
            open.steps.push_back((step, false));
        }
        drop(open);
        self.due.notify_one();
        has_capacity
    }
}

impl Limits {
    /// Why these keys do not fit into an entry, into memory or onto the disk; `None` if they fit.
    pub fn lacks_capacity_for(&self, import: &KeysImport) -> Option<&'static str> {
        match import.keys.len() {
            0 => None,
            // Such keys come from this node itself, if it leads both shards. No follower could receive their entry.
            bytes if bytes > COMMAND_BYTES_MAX => Some(KEY_TOO_LARGE),
            bytes if !self.memory.can_hold(bytes as u64) => Some(OVER_MAXMEMORY),
            bytes if bytes as u64 > self.headroom.free_bytes() => Some(OVER_HEADROOM),
            bytes => (!self.disk.has_space(bytes)).then_some(DISK_FULL),
        }
    }

    /// Why a whole migration does not fit into memory or onto the disk; `None` if it fits. `bytes` is the memory that
    /// its keys use.
    pub fn lacks_capacity_for_migration(&self, bytes: u64) -> Option<&'static str> {
        match bytes {
            0 => None,
            _ if !self.memory.can_hold(bytes) => Some(OVER_MAXMEMORY),
            _ if self.residency.node.memory_for(bytes) > self.headroom.free_bytes() => Some(OVER_HEADROOM),
            _ => (self.disk.data_growth_bytes.load(Ordering::Relaxed) <= bytes).then_some(DISK_FULL),
        }
    }
}

/// A chunk of migrating keys, as it is sent to the leader of the target shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeysImport {
    /// Identifies the migration and the chunk.
    pub head: ImportHead,
    count: u32,
    keys: Vec<u8>,
}

impl KeysImport {
    /// Combines a chunk of keys with the header that identifies it.
    pub fn new(head: ImportHead, chunk: Chunk) -> Self {
        Self { head, count: chunk.count, keys: chunk.bytes }
    }

    pub(crate) fn to_batch(&self, now_ns: u64) -> Batch {
        Batch::of_step(&self.keys, &self.head.to_words(), self.count, now_ns)
    }

    /// Encodes the chunk as a message: the number of keys, the header, and then the keys.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.count.to_be_bytes().to_vec();
        resp::write_command(&mut out, self.head.to_words().iter().map(String::as_bytes));
        out.extend_from_slice(&self.keys);
        out
    }

    /// Reads what [`Self::encode`] wrote. `None` for anything else.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (count, rest) = bytes.split_first_chunk()?;
        let (count, mut ranges) = (u32::from_be_bytes(*count), ArgumentRanges::default());
        let words = resp::parse_stored(rest, &mut ranges).ok().filter(|words| words.name() == b"IMPORT")?;
        let (head, keys) = (ImportHead::parse(words)?, &rest[words.raw().len()..]);
        let mut left = keys;
        for _ in 0..count {
            let length = resp::parse_stored(left, &mut ranges).ok()?.raw().len();
            left = &left[length..];
        }
        left.is_empty().then(|| Self { head, count, keys: keys.to_vec() })
    }
}
