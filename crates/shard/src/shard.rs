//! One shard's replica on this node, as connections see it: the open batch, the data, and what this replica may do.
//!
//! # The life of a batch
//!
//! ```text
//! open --seal--> sealed --commit--> committed --apply--> applied     the clients get their replies
//!                 |  ^                  |
//!    Raft rejects |  | seal again       | not the next in sequence, so it had no effect
//!                 v  |                  |
//!                 held <----------------'
//! ```
//! - A batch is *refused* if it is held (waiting to be sealed again) for too long, or if another replica leads. It
//!   never had an effect, and its clients get an error that says so.
//! - If leadership is lost after a batch was sealed, the replica learns the outcome from the log of the next leader
//!   (`shard/deposed.rs`).
//! - A batch is *uncertain* if its outcome stays unknown for too long. Its clients get `-UNCERTAIN`, its entry may
//!   still be applied, and it is never sealed again.
//!
//! **When a batch is sealed.** The rule is like Nagle's algorithm without its timer. A batch is sealed when all earlier
//! batches are answered, or when it is large (see open.rs) and fewer than [`IN_FLIGHT_MAX`] entries are in flight. In
//! flight means proposed and not yet committed. A batch that needs evaluation ([`crate::evaluation`]) waits until all
//! earlier entries are applied, and nothing is sealed while it is evaluated. A batch that serves blocked proxy clients
//! is held until they have answered a [`roll_call`]. The open batch also waits for [`crate::limits::flow_control`].
//!
//! **Order.** Every entry carries a sequence number that begins at 0 with each leadership. Apply ignores an entry whose
//! number does not follow that of the last accepted one. So if Raft rejects one entry, the later ones have no effect
//! either. All their batches are held, and sealed again in their old order once the outcome of every entry is known.
//! Batches therefore take effect in the order in which they were first sealed; [`BatchOwner::take`] stops the process
//! if one does not.
//!
//! # Locks
//!
//! One lock protects the open batch, and another the data. The two are never held together, and never across an await.
//! Only apply writes the data. The locks of the blocked commands, the held slots, the backlog, the reply table, the
//! lock queue, the key waiters and each sealed batch are leaf locks: they may be taken under either main lock, and no other lock is taken under them.

mod applied;
mod batch_owner;
mod batches;
mod blocked;
mod counting;
mod data_access;
mod deposed;
mod disk_space;
mod evaluating;
mod fault_timer;
mod formats;
mod importing;
pub(crate) mod key_waiters;
mod memory_limit;
mod observed;
mod open;
mod outcomes;
mod progress;
mod proposing;
pub(crate) mod reply_limit;
mod requests;
mod role;
mod roll_call;
mod sealing;
mod slot_migration;
mod snapshots;
mod summary;
mod transactions;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use keyspace::Keyspace;
use parking_lot::Mutex;
use resp::Protocol;

use crate::batch::Batch;
use crate::blocked::BlockedCommands;
use crate::changes::ObserverState;
use crate::check::Checks;
use crate::exactly_once::table::ReplyTable;
use crate::feed::backlog::Backlog;
use crate::fence::Fence;
use crate::health::Health;
use crate::inbox::Inbox;
use crate::limits::disk::DiskGauge;
use crate::limits::headroom::Headroom;
use crate::limits::memory::MemoryGauge;
use crate::limits::tiering::Residency;
use crate::refusals::WriteRefusal;
use crate::route::Route;
use crate::slot_migration::held_slots::HeldSlots;
use crate::staged::Staged;
use crate::state::data::Data;
use crate::stats::Stats;
use crate::transaction::KeySet;
pub use applied::Applied;
pub use batch_owner::BatchOwner;
pub use batches::Batches;
pub use blocked::{BlockedTable, UnblockOutcome};
pub use counting::ShardStats;
pub use data_access::DataLock;
pub use disk_space::DiskReservation;
pub(crate) use evaluating::Evaluated;
pub use fault_timer::STALLED_AFTER_NS;
pub use formats::EntryFormats;
pub(crate) use importing::Failure;
pub use importing::ImportStatus;
pub use memory_limit::MemoryReservation;
pub use progress::Stall;
pub use role::{Role, ServingState};
pub(crate) use sealing::{EvaluationKind, SealContext, Sealed};
pub use slot_migration::{ClosingSlots, KeysImport};
pub use snapshots::SnapshotStatus;
pub use summary::{KeyCounts, Summary, Usage};
pub use transactions::LocalTransactions;
pub(crate) use transactions::Queried;

/// At most this many entries are in flight, unless `raft-max-inflight-entries` allows more.
pub(crate) const IN_FLIGHT_MAX: u32 = 4;
/// With this many commands a batch does not wait for its I/O thread. Other cores commit it while that thread reads on.
const PIPELINED_COMMANDS_MIN: usize = 256;
/// How long a batch may wait to be proposed before it is refused. The timer runs only during a fault (fault_timer.rs).
pub const HOLD_MAX_NS: u64 = 2_000_000_000;
/// Replaces [`HOLD_MAX_NS`] while the leader is a hidden replica, which needs extra time to transfer its leadership.
pub const AWAIT_MAX_NS: u64 = 2 * HOLD_MAX_NS;
/// How long the outcome of a sealed batch may stay unknown before the batch is uncertain. The timer runs as for
/// [`HOLD_MAX_NS`].
pub(crate) const UNCERTAIN_AFTER_NS: u64 = 5_000_000_000;

/// Writing this many bytes keeps a disk busy for a second or more. So a write of this size waits until no other large
/// write is in flight, and small writes wait for at most one large write.
pub const LARGE_BYTES: usize = 32 << 20;

/// The maximum size of a command or transaction. An entry must fit into one message between nodes.
pub const COMMAND_BYTES_MAX: usize = 600 << 20;

/// The state of a replica that client connections, the sealer task and the apply thread share.
pub struct Shard {
    /// Whether it serves clients.
    pub role: Role,
    /// The writes that have no replies yet.
    pub batches: Batches,
    /// The data, and the slots that the shard serves. Only apply writes it.
    pub data: DataLock,
    /// What other threads may know of the data without its lock.
    pub applied: Applied,
    /// The commands that wait for keys.
    pub blocked: BlockedTable,
    /// The replies to the last requests of proxies. It is replicated state, but has its own lock, so that the Raft
    /// thread can read it while a slow command holds the data.
    pub(crate) reply_table: Mutex<ReplyTable>,
    /// The transactions across shards.
    pub transactions: LocalTransactions,
    /// The slots on which commands wait during a slot migration.
    pub held_slots: HeldSlots,
    /// The room for more data.
    pub limits: Limits,
    /// Who is told of changes.
    pub changes: ChangeOutputs,
    /// The entry format versions that this replica can read and that its Raft group may write.
    pub formats: EntryFormats,
    pub(crate) health: Health,
    /// The comparisons of this replica with the others.
    pub checks: Arc<Checks>,
    /// The progress of snapshots.
    pub snapshots: SnapshotStatus,
    /// The counters for INFO.
    pub stats: ShardStats,
}

/// The three limits that a write has to pass.
pub struct Limits {
    /// The free disk space, as this shard sees it.
    pub disk: DiskGauge,
    /// The shard's memory usage, and `maxmemory`.
    pub memory: MemoryGauge,
    /// The memory that the operating system still allows the shard's voters.
    pub headroom: Headroom,
    /// The shard's part of `maxmemory-resident`.
    pub residency: Residency,
    pub(crate) longest_element: reply_limit::LongestElement,
}

/// Where apply sends the changes of the data.
#[derive(Default)]
pub struct ChangeOutputs {
    /// The replication backlog: the recent bytes of the change feed, which consumers can still read.
    pub backlog: Arc<Backlog>,
    /// The observer for this node's clients, and the change streams for those of other nodes.
    pub(crate) observed: ObserverState,
}

/// Stores a sealed batch until its clients get their replies, or until it is held to be proposed again.
struct OutstandingBatch {
    /// The length of the batch's entries.
    bytes: AtomicUsize,
    batch: Mutex<Option<Batch>>,
    sealed_ns: u64,
    /// The term in which the batch was sealed.
    term: u64,
}

impl OutstandingBatch {
    /// Whether the entry's [`BatchOwner`] was dropped. Call it on the reference in the list of tickets.
    fn is_orphan(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) == 1
    }

    /// Whether Raft still has the entry's [`BatchOwner`], or clients still wait for the batch.
    fn is_pending(self: &Arc<Self>) -> bool {
        !self.is_orphan() || self.batch.lock().is_some()
    }
}

/// The result of adding a connection's staged commands to the open batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddOutcome {
    /// The commands are in the open batch. Their replies come through the I/O thread's inbox.
    Accepted,
    /// The open batch is full, or commands on one of the slots must wait for a slot migration. Wait for
    /// [`Batches::capacity_freed`] and try again.
    Full,
    /// A transaction across shards holds one of these keys. Wait in [`LocalTransactions::lock_queue`] and try again.
    Locked(KeySet),
    /// The commands will not be executed. Holds the error reply.
    Refused(WriteRefusal),
}

impl Shard {
    pub(crate) fn new(keyspace: Keyspace, fence: Fence, inboxes: Arc<[Inbox]>, stats: Arc<Stats>) -> Self {
        Self {
            role: Role::new(fence != Fence::All),
            batches: Batches::new(inboxes),
            data: DataLock::new(Data::new(keyspace, fence.clone())),
            applied: Applied::new(fence),
            blocked: BlockedTable::new(BlockedCommands::new(stats.check_blocked())),
            reply_table: Mutex::default(),
            transactions: LocalTransactions::default(),
            held_slots: HeldSlots::default(),
            limits: Limits {
                disk: DiskGauge::default(),
                memory: MemoryGauge::default(),
                headroom: Headroom::new(Arc::clone(&stats.memory)),
                residency: Residency::new(Arc::clone(&stats.tiering)),
                longest_element: reply_limit::LongestElement::default(),
            },
            changes: ChangeOutputs::default(),
            formats: EntryFormats::default(),
            health: Health::default(),
            checks: Arc::default(),
            snapshots: SnapshotStatus::default(),
            stats: ShardStats::new(stats),
        }
    }

    /// Why this replica does not accept writes now; `None` if it does.
    pub fn refusal(&self) -> Option<WriteRefusal> {
        match self.role.serving_state() {
            // Report a full disk if that is the only problem: the log of this leader, or of a single node, waits for
            // free space.
            ServingState::Leading | ServingState::Leaderless if self.limits.disk.is_full() => {
                Some(WriteRefusal::DiskFull)
            }
            ServingState::Leading if self.limits.disk.is_directory_moved() => Some(WriteRefusal::DirectoryMoved),
            ServingState::Leading if self.follows_source() => Some(WriteRefusal::ReadOnly),
            ServingState::Leading => None,
            ServingState::Following => Some(WriteRefusal::ReadOnly),
            ServingState::Leaderless | ServingState::Awaiting => Some(WriteRefusal::NoReplicas),
        }
    }

    /// Adds a connection's staged commands to the open batch.
    pub fn add(&self, staged: &mut Staged, route: Route, protocol: Protocol) -> AddOutcome {
        let outcome = self.add_quietly(staged, route, protocol);
        self.batches.maybe_wake_sealer();
        outcome
    }

    /// Like [`Self::add`], for a caller that calls [`Batches::maybe_wake_sealer`] once it has added all that it has.
    pub fn add_quietly(&self, staged: &mut Staged, route: Route, protocol: Protocol) -> AddOutcome {
        let mut open = self.batches.open.lock();
        // Check under the lock, so that a change of the serving state also sees the commands that were added just
        // before. Reads and settings are exempt on a leader, because they still need an entry while the shard
        // replicates from an external server.
        let is_exempt =
            self.role.serving_state() == ServingState::Leading && !staged.changes_data() && !self.limits.disk.is_full();
        let refusal = self.refusal().filter(|_| !is_exempt && !self.role.holds_for_next_leader());
        if let Some(why) = refusal.or_else(|| self.role.is_closing().then_some(WriteRefusal::NoReplicas)) {
            return AddOutcome::Refused(why);
        }
        if !self.limits.disk.fits_log(staged.item_bytes()) {
            return AddOutcome::Refused(WriteRefusal::TooLongForDisk);
        }
        if self.batches.is_too_busy_for(staged) {
            return AddOutcome::Refused(WriteRefusal::Busy);
        }
        let is_held = || self.held_slots.is_any() && staged.is_about(|slot| self.held_slots.holds(slot));
        if !open.batch.has_capacity(staged) || is_held() {
            return AddOutcome::Full;
        }
        if let Some(keys) = self.held_keys(staged) {
            return AddOutcome::Locked(keys);
        }
        open.batch.add(staged, route, protocol);
        if open.batch.commands() >= PIPELINED_COMMANDS_MIN && open.is_due() {
            drop(open);
            self.batches.due.notify_one();
        }
        AddOutcome::Accepted
    }

    /// Changes the serving state. If leadership ends, sealed batches wait for their outcome. Batches that still wait to
    /// be proposed are refused only once another replica leads, because this replica may lead again.
    pub(crate) fn set_serving_state(&self, serving_state: ServingState) {
        if serving_state == ServingState::Leading {
            self.resume_blocked();
        }
        if self.role.change(serving_state) {
            self.suspend_blocked();
            self.changes.report_all_changed();
            let mut open = self.batches.open.lock();
            open.evictions = None;
            open.steps.clear();
        }
        if serving_state == ServingState::Following {
            self.refuse_unproposed(WriteRefusal::ReadOnly);
        }
        self.redirect_blocked();
        self.batches.retry();
        self.batches.due.notify_one();
        self.batches.capacity_freed.notify_waiters();
    }

    /// Records the applied log index, and the term and sequence number of the last entry that apply accepted as in
    /// sequence. Apply calls this when the effects of the entries are visible.
    pub(crate) fn record_applied(&self, index: u64, term: u64, sequence: Option<u64>) {
        self.batches.record_applied(term, sequence);
        self.applied.advance(index);
        if self.role.serving_state() == ServingState::Leading && self.applied.is_removal_behind(self.applied.clock_ms())
        {
            self.batches.due.notify_one();
        }
    }

    /// Stops accepting commands, and sends blocked clients an error.
    pub fn close(&self) {
        self.role.close();
        self.close_blocked(false);
        self.abandon_orphans();
    }

    /// Like [`Self::close`], for a node that is stopping. As in Redis, blocked clients get no reply; their connections
    /// close.
    pub fn close_with_node(&self) {
        self.role.close();
        self.close_blocked(true);
        self.abandon_orphans();
    }

    /// Whether the sealer has nothing to do: no batch waits to be proposed or answered, and no blocked client waits for
    /// a redirect.
    pub fn is_idle(&self) -> bool {
        if self.has_blocked_awaiting_redirect() {
            return false;
        }
        let open = self.batches.open.lock();
        open.batch.is_empty() && open.due_blocked.is_empty() && open.held.is_empty() && open.unanswered == 0
    }
}

#[cfg(test)]
mod tests;
