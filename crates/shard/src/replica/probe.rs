//! The data of a replica, summarised for tests and the simulation.

use slot::SlotSet;

use crate::fence::Fence;
use crate::replica::Replica;

/// A summary of a replica's data at one moment. Two replicas whose last accepted entry is the same have equal
/// summaries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The term of the last accepted entry.
    pub term: u64,
    /// The sequence number of that entry; `None` before the first one, and while a snapshot is loaded.
    pub sequence: Option<u64>,
    /// The number of commands that have changed the data.
    pub revision: u64,
    /// The clock of the log, in ms since 1970.
    pub clock_ms: u64,
    /// The fingerprint of everything that a snapshot contains.
    pub digest: u64,
    /// The checksum of the reply table.
    pub reply_table: u64,
    /// The checksum of the transaction table.
    pub transaction_table: u64,
    /// The number of prepared transactions.
    pub prepared: usize,
    /// The number of locks in the lock queue, which mirrors the prepared transactions.
    pub queued_locks: usize,
    /// The number of commits that are not forgotten yet.
    pub commits: usize,
    /// The topology version of the fence; `None` if there is no fence.
    pub fence: Option<u64>,
    /// The version of the function libraries; 0 if there never were any.
    pub functions: u64,
}

/// FNV-1a.
fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}

impl Replica {
    /// Summarises the current data.
    pub fn probe(&self) -> Probe {
        let (term, sequence) =
            if self.shard.data.is_loading_snapshot() { (0, None) } else { self.shard.batches.last_applied() };
        let data = self.shard.data.blocking().read();
        Probe {
            term,
            sequence,
            revision: data.revision(),
            clock_ms: data.clock_ms(),
            digest: data.digest(),
            reply_table: checksum(&self.shard.reply_table.lock().encode()),
            transaction_table: checksum(&data.transactions.encode()),
            prepared: data.transactions.prepared().count(),
            queued_locks: self.shard.transactions.lock_queue.lock_count_and_age().0,
            commits: data.transactions.commits().len(),
            fence: data.fence.version(),
            functions: data.functions_version(),
        }
    }

    /// The slots that this replica serves, according to its own log.
    pub fn slots(&self) -> SlotSet {
        match &self.shard.data.blocking().read().fence {
            Fence::All => SlotSet::all(),
            Fence::Slots(fenced) => fenced.slots.clone(),
        }
    }
}
