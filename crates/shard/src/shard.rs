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
//! earlier entries are applied, and nothing is sealed while it is evaluated.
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

mod batch_owner;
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
mod modules;
mod observed;
mod open;
mod outcomes;
mod progress;
mod proposing;
mod redirecting;
pub(crate) mod refusals;
pub(crate) mod reply_limit;
mod requests;
mod sealing;
mod slot_migration;
mod summary;
mod transactions;

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use keyspace::Keyspace;
use parking_lot::{Mutex, RwLock};
use resp::Protocol;
use slot::Slot;
use tokio::sync::Notify;

use crate::batch::{Batch, Staged};
use crate::blocked::BlockedCommands;
use crate::changes::ObserverState;
use crate::check::Checks;
use crate::entry::ALL_DATABASES;
use crate::exactly_once::table::ReplyTable;
use crate::feed::backlog::Backlog;
use crate::health::Health;
use crate::inbox::{Delivery, Inbox, Route};
use crate::limits::disk::DiskGauge;
use crate::limits::headroom::Headroom;
use crate::limits::memory::MemoryGauge;
use crate::scripts::Functions;
use crate::shard::key_waiters::KeyWaiters;
use crate::shard::refusals::WriteRefusal;
use crate::slot_migration::held_slots::HeldSlots;
use crate::state::data::Data;
use crate::state::fence::Fence;
use crate::stats::{Stats, Tally};
use crate::transaction::KeySet;
use crate::transaction::history::TransactionHistory;
use crate::transaction::queue::LockQueue;
pub use batch_owner::BatchOwner;
pub use blocked::UnblockOutcome;
pub use disk_space::DiskReservation;
pub(crate) use evaluating::Evaluated;
use evaluating::EvaluatedScript;
pub use fault_timer::STALLED_AFTER_NS;
pub use formats::EntryFormats;
pub(crate) use importing::Failure;
pub use importing::ImportStatus;
pub use memory_limit::MemoryReservation;
use open::PendingBatches;
pub use progress::Stall;
pub(crate) use sealing::{EvaluationKind, SealContext, Sealed};
pub use slot_migration::{ClosingSlots, KeysImport};
pub use summary::{KeyCounts, Summary, Usage};

/// At most this many entries are in flight.
pub(crate) const IN_FLIGHT_MAX: u32 = 4;
/// How long a batch may wait to be proposed before it is refused. The timer runs only during a fault (fault_timer.rs).
pub const HOLD_MAX_NS: u64 = 2_000_000_000;
/// Replaces [`HOLD_MAX_NS`] while the leader is a hidden replica, which needs extra time to transfer its leadership.
pub const AWAIT_MAX_NS: u64 = 2 * HOLD_MAX_NS;
/// How long the outcome of a sealed batch may stay unknown before the batch is uncertain. The timer runs as for
/// [`HOLD_MAX_NS`].
pub(crate) const UNCERTAIN_AFTER_NS: u64 = 5_000_000_000;
/// If a key still exists this long after its expiry time, the leader proposes empty entries until removal has caught
/// up.
const REMOVAL_BEHIND_MS: u64 = 50;

/// Writing this many bytes keeps a disk busy for a second or more. So a write of this size waits until no other large
/// write is in flight, and small writes wait for at most one large write.
pub const LARGE_BYTES: usize = 32 << 20;

/// The maximum size of a command or transaction. An entry must fit into one message between nodes.
pub const COMMAND_BYTES_MAX: usize = 600 << 20;

/// The role of this replica as connections see it, which decides the commands that it accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ServingState {
    /// No leader is known, or this replica was elected and is not ready yet.
    Leaderless = 0,
    /// Another replica leads.
    Following = 1,
    /// This replica leads and has applied the first entry of its term.
    Leading = 2,
    /// The leader is a replica that is hidden from clients. It will transfer its leadership to a visible replica, or
    /// become visible itself.
    Awaiting = 3,
}

/// Builds the redirect error that sends a client to the node that now serves a slot. The arguments are the slot and the
/// client id. Returns `None` if that node is unknown or is this node.
pub(crate) type Redirect = Box<dyn Fn(Slot, u64) -> Option<String> + Send + Sync>;

/// The kinds of data that queries read on all shards.
#[derive(Clone, Copy)]
pub(crate) enum Queried {
    /// Search indexes.
    Indexes,
    /// Time series.
    LabelledValues,
}

/// The state of a replica that client connections, the sealer task and the apply thread share.
pub struct Shard {
    /// Whether the shard belongs to a cluster.
    in_cluster: bool,
    /// In a cluster: builds the redirects for clients when another replica leads.
    redirect: OnceLock<Redirect>,
    open: Mutex<PendingBatches>,
    /// The data, and the slots that the shard serves. Only apply writes it, and only apply may block on the lock: other
    /// threads use [`Self::read_data`].
    pub data: RwLock<Data>,
    lock_waiters: data_access::LockWaiters,
    /// A leaf lock, as are the next two.
    summary: Mutex<Summary>,
    pub(crate) progress: progress::Progress,
    /// A copy of the functions in `data`. Reading it never waits for a slow command.
    functions: RwLock<Functions>,
    /// The replication backlog: the recent bytes of the change feed, which consumers can still read.
    pub backlog: Arc<Backlog>,
    /// The replies to the last requests of proxies. It is replicated state, but has its own lock, so that the Raft
    /// thread can read it while a slow command holds the data.
    pub(crate) reply_table: Mutex<ReplyTable>,
    /// Who holds or waits for the keys of transactions across shards.
    pub lock_queue: Arc<LockQueue>,
    /// Set only in the replay of a backup: the steps of transactions that have taken effect.
    pub(crate) transaction_history: OnceLock<Mutex<TransactionHistory>>,
    /// The blocking commands that also wait on other shards.
    pub(crate) key_waiters: KeyWaiters,
    /// A blocked command was not retried, because one of its keys was locked.
    pub(crate) has_skipped_blocked: AtomicBool,
    blocked: Mutex<BlockedCommands>,
    /// How many commands are blocked. While it is 0, threads skip the lock of the blocked commands.
    blocked_count: AtomicUsize,
    serving_state: AtomicU8,
    /// This replica led and has not caught up with the new leader yet, so a read here could return older data than an
    /// earlier read here did.
    may_be_behind: AtomicBool,
    applied_index: AtomicU64,
    pub(crate) stats: Arc<Stats>,
    /// The statistics of the commands that apply runs. Only one thread at a time writes them.
    pub(crate) tally: Arc<Tally>,
    /// Notified whenever the applied index rises.
    pub advanced: Notify,
    /// Wakes the sealer.
    pub(crate) due: Notify,
    /// Set by [`Self::propose_tick`] until the sealer has seen it.
    pub(crate) wants_tick: AtomicBool,
    /// Wakes connections that found the open batch full.
    pub capacity_freed: Notify,
    inboxes: Arc<[Inbox]>,
    /// The `ordinal` (serial number) of the last batch that took effect.
    took_effect: AtomicU64,
    /// The earliest expiry time of any key; `u64::MAX` if there is none. This field and the next two are copies of
    /// values in the data.
    pub(crate) next_expiry_ms: AtomicU64,
    /// The bytes of all keys and values.
    pub data_bytes: AtomicU64,
    /// Whether entries remove expired keys (active expiry). If not, the read that finds an expired key removes it.
    pub expires_actively: AtomicBool,
    /// How many databases clients and their scripts may use.
    pub open_databases: AtomicU8,
    /// Set once, at shutdown. No new command is accepted afterwards, but commands in flight still get their replies.
    closing: AtomicBool,
    /// The start time of the slow script that apply is running, by the monotonic clock; 0 if there is none. The script
    /// holds the data lock until it ends.
    pub(crate) slow_script_since_ns: Arc<AtomicU64>,
    evaluated_script: EvaluatedScript,
    /// Apply holds parts of a batch's effects, and waits for the batch's last entry.
    pub(crate) has_pending_parts: Arc<AtomicBool>,
    /// When a transaction across shards has last changed each [`Queried`], by the monotonic clock; 0 if none has.
    queried_transaction_ns: [AtomicU64; 2],
    /// Copies of the keyspace's revision and of the log's clock, readable without the data lock.
    pub revision: AtomicU64,
    pub(crate) clock_ms: AtomicU64,
    /// Whether any slot is served.
    pub serves_any: AtomicBool,
    /// Whether the change feed is on.
    pub(crate) has_feed: AtomicBool,
    /// The status of an import into this shard.
    pub imported: ImportStatus,
    pub(crate) health: Health,
    /// The comparisons of this replica with the others.
    pub checks: Arc<Checks>,
    /// The free disk space, as this shard sees it.
    pub disk: DiskGauge,
    /// The shard's memory usage and limit.
    pub memory: MemoryGauge,
    /// The memory that the operating system still allows the shard's voters.
    pub headroom: Headroom,
    /// The slots on which commands wait during a slot migration.
    pub held_slots: HeldSlots,
    /// The entry format versions that this replica can read and that its Raft group may write.
    pub formats: EntryFormats,
    /// How often an element was popped for a blocked client that had disconnected before its command was applied.
    pub popped_for_nobody: AtomicU64,
    /// How many entries this replica has sealed.
    pub entries: AtomicU64,
    /// How many commands were in the entries that this replica has sealed.
    pub commands: AtomicU64,
    /// Expired keys that apply has removed.
    pub expired: AtomicU64,
    /// Expired hash fields that apply has removed.
    pub expired_fields: AtomicU64,
    /// How many objects wait to be freed by the background thread: large values, and the keys of flushed databases.
    pub freeing: AtomicU64,
    /// How many values and keys the background thread has freed.
    pub freed: AtomicU64,
    /// The keyspace's revision when a snapshot was last begun or loaded.
    pub(crate) frozen_revision: AtomicU64,
    /// The revision in the newest complete snapshot.
    pub saved_revision: AtomicU64,
    /// Each snapshot in progress holds a clone, so the reference count tells whether a snapshot is being saved.
    pub saving: Arc<()>,
    /// The observer that changes are reported to.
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
    /// [`Shard::capacity_freed`] and try again.
    Full,
    /// A transaction across shards holds one of these keys. Wait in [`Shard::lock_queue`] and try again.
    Locked(KeySet),
    /// The commands will not be executed. Holds the error reply.
    Refused(WriteRefusal),
}

impl Shard {
    pub(crate) fn new(keyspace: Keyspace, fence: Fence, inboxes: Arc<[Inbox]>, stats: Arc<Stats>) -> Self {
        let in_cluster = fence != Fence::All;
        Self {
            in_cluster,
            redirect: OnceLock::new(),
            tally: stats.tally(),
            headroom: Headroom::new(Arc::clone(&stats.memory)),
            blocked: Mutex::new(BlockedCommands::new(stats.check_blocked())),
            stats,
            open: Mutex::default(),
            summary: Mutex::new(Summary::empty(fence.clone())),
            data: RwLock::new(Data::new(keyspace, fence)),
            lock_waiters: data_access::LockWaiters::default(),
            progress: progress::Progress::default(),
            functions: RwLock::default(),
            backlog: Arc::default(),
            reply_table: Mutex::default(),
            lock_queue: Arc::default(),
            transaction_history: OnceLock::new(),
            key_waiters: KeyWaiters::default(),
            has_skipped_blocked: AtomicBool::new(false),
            imported: ImportStatus::default(),
            blocked_count: AtomicUsize::new(0),
            popped_for_nobody: AtomicU64::new(0),
            serving_state: AtomicU8::new(ServingState::Leaderless as u8),
            may_be_behind: AtomicBool::new(false),
            applied_index: AtomicU64::new(0),
            advanced: Notify::new(),
            due: Notify::new(),
            wants_tick: AtomicBool::new(false),
            capacity_freed: Notify::new(),
            inboxes,
            took_effect: AtomicU64::new(0),
            next_expiry_ms: AtomicU64::new(u64::MAX),
            data_bytes: AtomicU64::new(0),
            expires_actively: AtomicBool::new(true),
            open_databases: AtomicU8::new(ALL_DATABASES),
            closing: AtomicBool::new(false),
            slow_script_since_ns: Arc::default(),
            evaluated_script: EvaluatedScript::default(),
            has_pending_parts: Arc::default(),
            queried_transaction_ns: Default::default(),
            revision: AtomicU64::new(0),
            clock_ms: AtomicU64::new(0),
            serves_any: AtomicBool::new(!in_cluster),
            has_feed: AtomicBool::new(false),
            health: Health::default(),
            checks: Arc::default(),
            disk: DiskGauge::default(),
            memory: MemoryGauge::default(),
            held_slots: HeldSlots::default(),
            formats: EntryFormats::default(),
            entries: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            expired: AtomicU64::new(0),
            expired_fields: AtomicU64::new(0),
            freeing: AtomicU64::new(0),
            freed: AtomicU64::new(0),
            frozen_revision: AtomicU64::new(0),
            saved_revision: AtomicU64::new(0),
            saving: Arc::default(),
            observed: ObserverState::default(),
        }
    }

    /// The current role of this replica, as connections see it.
    pub fn serving_state(&self) -> ServingState {
        match self.serving_state.load(Ordering::Acquire) {
            0 => ServingState::Leaderless,
            1 => ServingState::Following,
            2 => ServingState::Leading,
            _ => ServingState::Awaiting,
        }
    }

    /// Why this replica does not accept writes now; `None` if it does.
    pub fn refusal(&self) -> Option<WriteRefusal> {
        match self.serving_state() {
            // Report a full disk if that is the only problem: the log of this leader, or of a single node, waits for
            // free space.
            ServingState::Leading | ServingState::Leaderless if self.disk.is_full() => Some(WriteRefusal::DiskFull),
            ServingState::Leading if self.disk.is_directory_moved() => Some(WriteRefusal::DirectoryMoved),
            ServingState::Leading if self.follows_source() => Some(WriteRefusal::ReadOnly),
            ServingState::Leading => None,
            ServingState::Following => Some(WriteRefusal::ReadOnly),
            ServingState::Leaderless | ServingState::Awaiting => Some(WriteRefusal::NoReplicas),
        }
    }

    /// Whether commands wait until the next leader is known, instead of being refused. A cluster's clients are then
    /// redirected to that leader.
    fn holds_for_next_leader(&self) -> bool {
        self.in_cluster && matches!(self.serving_state(), ServingState::Leaderless | ServingState::Awaiting)
    }

    /// Adds a connection's staged commands to the open batch.
    pub fn add(&self, staged: &mut Staged, route: Route, protocol: Protocol) -> AddOutcome {
        let mut open = self.open.lock();
        // Check under the lock, so that a change of the serving state also sees the commands that were added just
        // before. Reads and settings are exempt on a leader, because they still need an entry while the shard
        // replicates from an external server.
        let is_exempt = self.serving_state() == ServingState::Leading && !staged.changes_data() && !self.disk.is_full();
        let refusal = self.refusal().filter(|_| !is_exempt && !self.holds_for_next_leader());
        if let Some(why) = refusal.or_else(|| self.is_closing().then_some(WriteRefusal::NoReplicas)) {
            return AddOutcome::Refused(why);
        }
        if !self.disk.fits_log(staged.item_bytes()) {
            return AddOutcome::Refused(WriteRefusal::TooLongForDisk);
        }
        let is_held = || self.held_slots.is_any() && staged.is_about(|slot| self.held_slots.holds(slot));
        if !open.batch.has_capacity(staged) || is_held() {
            return AddOutcome::Full;
        }
        if let Some(keys) = self.held_keys(staged) {
            return AddOutcome::Locked(keys);
        }
        // While nothing is in flight, the sealer rarely wakes up by itself. So wake it for the first command of a
        // batch, even while sealing is paused, because it must be able to time the command out.
        let is_news = open.batch.is_empty() && open.unanswered == 0;
        open.batch.add(staged, route, protocol);
        let due = open.is_due() || is_news;
        drop(open);
        if due {
            self.due.notify_one();
        }
        AddOutcome::Accepted
    }

    /// The start time of the slow script that apply is running; `None` if there is none. No other thread can read the
    /// data until the script ends.
    pub fn slow_script_since_ns(&self) -> Option<u64> {
        Some(self.slow_script_since_ns.load(Ordering::Relaxed)).filter(|since_ns| *since_ns > 0)
    }

    /// Changes the serving state. If leadership ends, sealed batches wait for their outcome. Batches that still wait to
    /// be proposed are refused only once another replica leads, because this replica may lead again.
    pub(crate) fn set_serving_state(&self, serving_state: ServingState) {
        if self.serving_state() == ServingState::Leading && serving_state != ServingState::Leading {
            // Set the flag BEFORE the serving state changes, so that every client that finds this replica a follower
            // also sees the flag.
            self.may_be_behind.store(true, Ordering::Release);
        }
        if serving_state == ServingState::Leading {
            self.resume_blocked();
        }
        let before = self.serving_state.swap(serving_state as u8, Ordering::AcqRel);
        if serving_state == ServingState::Leading {
            self.may_be_behind.store(false, Ordering::Release);
        }
        if before == ServingState::Leading as u8 && serving_state != ServingState::Leading {
            self.suspend_blocked();
            self.report_all_changed();
            let mut open = self.open.lock();
            open.evictions = None;
            open.steps.clear();
        }
        if serving_state == ServingState::Following {
            self.refuse_unproposed(WriteRefusal::ReadOnly);
        }
        self.redirect_blocked();
        self.retry();
        self.due.notify_one();
        self.capacity_freed.notify_waiters();
    }

    /// Records the applied log index, and the term and sequence number of the last entry that apply accepted as in
    /// sequence. Apply calls this when the effects of the entries are visible.
    pub(crate) fn applied(&self, index: u64, term: u64, sequence: Option<u64>) {
        let mut open = self.open.lock();
        (open.applied, open.applied_ordinal) = ((term, sequence), self.took_effect.load(Ordering::Relaxed));
        drop(open);
        self.applied_index.store(index, Ordering::Release);
        self.advanced.notify_waiters();
        if self.serving_state() == ServingState::Leading
            && self.is_removal_behind(self.clock_ms.load(Ordering::Relaxed))
        {
            self.due.notify_one();
        }
    }

    /// Whether active expiry is lagging: a key that expired a while ago still exists. The entries of ordinary writes
    /// then do not remove expired keys fast enough.
    pub(crate) fn is_removal_behind(&self, now_ms: u64) -> bool {
        self.next_expiry_ms.load(Ordering::Relaxed).saturating_add(REMOVAL_BEHIND_MS) <= now_ms
    }

    /// The index of the last entry whose effects readers see.
    pub fn applied_index(&self) -> u64 {
        self.applied_index.load(Ordering::Acquire)
    }

    /// Whether a read here could return older data than this replica returned while it led.
    pub fn may_read_older_data(&self) -> bool {
        self.may_be_behind.load(Ordering::Acquire)
    }

    /// Called when this replica has applied the read index that it last got from the new leader.
    pub(crate) fn caught_up_with_leader(&self) {
        self.may_be_behind.store(false, Ordering::Release);
    }

    /// Waits until the entry at `index` is applied.
    pub(crate) async fn applied_up_to(&self, index: u64) {
        loop {
            let advanced = self.advanced.notified();
            tokio::pin!(advanced);
            advanced.as_mut().enable();
            if self.applied_index() >= index {
                return;
            }
            advanced.await;
        }
    }

    /// The term and the sequence number of the last entry that apply accepted as in sequence.
    pub(crate) fn last_applied(&self) -> (u64, Option<u64>) {
        self.open.lock().applied
    }

    /// Whether a large entry is in flight.
    pub(crate) fn has_large_in_flight(&self) -> bool {
        self.open.lock().tickets.iter().any(|ticket| ticket.bytes.load(Ordering::Relaxed) >= LARGE_BYTES)
    }

    /// Whether no sealed batch is outstanding: each has its replies, or is held to be proposed again. Once true, this
    /// stays true while the shard is paused.
    pub(crate) fn is_all_answered(&self) -> bool {
        self.open.lock().unanswered == 0
    }

    /// Stops accepting commands, and sends blocked clients an error.
    pub fn close(&self) {
        self.closing.store(true, Ordering::Release);
        self.close_blocked(false);
        self.abandon_orphans();
    }

    /// Like [`Self::close`], for a node that is stopping. As in Redis, blocked clients get no reply; their connections
    /// close.
    pub fn close_with_node(&self) {
        self.closing.store(true, Ordering::Release);
        self.close_blocked(true);
        self.abandon_orphans();
    }

    fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// Whether the sealer has nothing to do: no batch waits to be proposed or answered, and no blocked client waits for
    /// a redirect.
    pub fn is_idle(&self) -> bool {
        if self.has_blocked_awaiting_redirect() {
            return false;
        }
        let open = self.open.lock();
        open.batch.is_empty() && open.due_blocked.is_empty() && open.held.is_empty() && open.unanswered == 0
    }

    pub(crate) fn deliver(&self, deliveries: impl IntoIterator<Item = Delivery>) {
        for (inbox, delivery) in self.inboxes.iter().zip(deliveries) {
            if !delivery.is_empty() {
                inbox.deliver(delivery);
            }
        }
    }

    pub(crate) fn io_threads(&self) -> usize {
        self.inboxes.len()
    }
}

#[cfg(test)]
mod tests;
