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
//! - A batch is *refused* if it is held for too long or another replica leads: it never had an effect, and its clients
//!   get an error that says so.
//! - It is *uncertain* if leadership is lost after it was sealed, or if nothing is heard of it for too long: its
//!   clients get `-UNCERTAIN`, its entry may still be applied, and it is never sealed again.
//!
//! **When a batch is sealed** (as Nagle's algorithm, without its timer): when all earlier ones are answered, or when it is
//! large and fewer than [`IN_FLIGHT_MAX`] entries are in flight, which means proposed and not yet committed. open.rs says what is large.
//!
//! **Order.** Every entry carries a sequence number that begins at 0 with each leadership. Apply ignores an entry whose
//! number does not follow that of the last accepted one. So if Raft rejects one entry, those behind it have no effect
//! either. All their batches are held, and sealed again in their old order once the outcome of every entry is known.
//! Batches therefore take effect in the order in which they were first sealed; [`BatchOwner::take`] stops the process
//! if one does not.
//!
//! # Locks
//!
//! There is one for the open batch and one for the data. They are never held together, and never across an await. Only
//! apply writes the data. Those for the blocked commands, for held slots, for the backlog and for each sealed batch may be taken while one of
//! the two is held, and no other is taken under them.

mod batch_owner;
mod blocked;
mod disk_space;
mod fault_timer;
mod formats;
mod importing;
mod memory_limit;
mod moves;
mod observed;
mod open;
mod proposing;
mod redirecting;

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use keyspace::Keyspace;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use resp::Protocol;
use slot::Slot;
use tokio::sync::Notify;

use crate::backlog::Backlog;
use crate::batch::{Batch, Staged};
use crate::blocked::BlockedCommands;
use crate::changes::Observed;
use crate::data::Data;
use crate::disk::{self, DiskGauge};
use crate::entry::{ALL_DATABASES, EVICTION_SEED};
use crate::fence::{Fence, FencedSlots};
use crate::held::HeldSlots;
use crate::inbox::{Delivery, Inbox, Route};
use crate::memory::MemoryGauge;
use crate::refusals::{NOREPLICAS, READONLY, STALLED, UNCERTAIN};
use crate::stats::{Stats, Tally};
pub use batch_owner::BatchOwner;
pub use blocked::UnblockOutcome;
pub use disk_space::Expected;
pub use fault_timer::STALLED_AFTER_NS;
pub use formats::EntryFormats;
pub use importing::Imported;
pub use memory_limit::Reserved;
pub use moves::{Closing, KeysImport};
use open::Open;

/// At most this many entries are in flight.
pub(crate) const IN_FLIGHT_MAX: u32 = 4;
/// How long a batch is held before it is refused. Only time in which something is wrong counts (fault_timer.rs).
pub const HOLD_MAX_NS: u64 = 2_000_000_000;
/// The same while the leader is a replica that clients are not shown: it needs longer to transfer its leadership.
pub const AWAIT_MAX_NS: u64 = 2 * HOLD_MAX_NS;
/// How long nothing may be heard of a sealed batch before it is uncertain. Time counts as for [`HOLD_MAX_NS`].
pub(crate) const UNCERTAIN_AFTER_NS: u64 = 5_000_000_000;
/// Added to these times for each MiB in flight, because a slow disk or network needs it.
const TIMEOUT_PER_MIB_NS: u64 = 100_000_000;
/// Added to [`STALLED_AFTER_NS`] for each MiB in flight.
const STALLED_PER_MIB_NS: u64 = 1_000_000_000;

/// If a key is still there so long after its deadline, entries without commands follow until the others are gone.
const REMOVAL_BEHIND_MS: u64 = 50;

/// Writing so many bytes keeps a disk busy for a second or more. So a run of this size waits until no other one is in
/// flight: small writes then wait behind one of them at most.
pub const LARGE_BYTES: usize = 32 << 20;

/// How long to wait for the lock of the data before looking whether a slow script holds it.
const GLANCE: Duration = Duration::from_millis(2);

/// The largest command or transaction. An entry must fit into one message between nodes.
pub const COMMAND_BYTES_MAX: usize = 600 << 20;

/// What this replica can do for connections at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Standing {
    /// No leader is known, or this replica was elected and is not ready yet.
    Leaderless = 0,
    /// Another replica leads.
    Following = 1,
    /// This replica leads and has applied the first entry of its term.
    Leading = 2,
    /// The leader is a replica that clients are not shown. It will transfer its leadership to a visible one, or become
    /// visible itself.
    Awaiting = 3,
}

/// Returns the error that redirects this client to the node which serves a slot now; `None` if that is unknown or is
/// this node.
pub(crate) type Redirect = Box<dyn Fn(Slot, u64) -> Option<String> + Send + Sync>;

/// The part of a replica that connections, the sealer and apply share.
pub struct Shard {
    /// Whether the shard belongs to a cluster.
    in_cluster: bool,
    /// In a cluster: finds out where clients are redirected when another replica leads.
    redirect: OnceLock<Redirect>,
    open: Mutex<Open>,
    /// The data, and the slots that the shard serves. Apply writes it, everybody reads it.
    pub data: RwLock<Data>,
    /// What readers of the change feed can still get.
    pub backlog: Arc<Backlog>,
    blocked: Mutex<BlockedCommands>,
    /// How many commands are blocked. If it is 0, nobody needs the lock above.
    blocked_count: AtomicUsize,
    standing: AtomicU8,
    /// This replica led and has not caught up with the new leader yet, so a read here could return older data than an
    /// earlier read here did.
    may_be_behind: AtomicBool,
    applied_index: AtomicU64,
    pub(crate) stats: Arc<Stats>,
    /// Counts the commands that apply runs, on one thread at a time.
    pub(crate) tally: Arc<Tally>,
    /// Notified whenever the applied index rises.
    pub advanced: Notify,
    /// Wakes the sealer.
    pub(crate) due: Notify,
    /// Wakes connections that found the open batch full.
    pub room: Notify,
    inboxes: Arc<[Inbox]>,
    /// The ordinal of the last batch that took effect.
    took_effect: AtomicU64,
    /// The earliest deadline of any key; `u64::MAX` if there is none. Like the next two, a copy of what is in the data.
    pub(crate) next_deadline_ms: AtomicU64,
    /// The bytes of all keys and values.
    pub data_bytes: AtomicU64,
    /// Whether entries remove due keys. If not, reads that find one do.
    pub expires_actively: AtomicBool,
    /// How many databases clients may use, and so their scripts.
    pub open_databases: AtomicU8,
    /// Set once. From then on no command is accepted; those in flight still get their replies.
    closing: AtomicBool,
    /// When the script began that has been running for a while as part of an entry, by the monotonic clock; 0 if there is
    /// none. It holds the lock of the data until it ends.
    pub(crate) slow_script_since_ns: Arc<AtomicU64>,
    /// Copies of what is in the data: the revision, the time of the log, and whether any slot is served.
    pub revision: AtomicU64,
    pub(crate) clock_ms: AtomicU64,
    /// Whether any slot is served.
    pub serves_any: AtomicBool,
    /// What is known of data that comes from elsewhere.
    pub imported: Imported,
    /// What the shard knows about free space on the disk.
    pub disk: DiskGauge,
    /// What the shard knows about its memory limit.
    pub memory: MemoryGauge,
    /// The slots that are changing hands.
    pub held_slots: HeldSlots,
    /// The formats of the group's entries.
    pub formats: EntryFormats,
    /// How often something was popped for a blocked client that had gone before its command was applied.
    pub popped_for_nobody: AtomicU64,
    /// Entries that were sealed here.
    pub entries: AtomicU64,
    /// Commands in these entries.
    pub commands: AtomicU64,
    /// Due keys that apply has removed.
    pub expired: AtomicU64,
    /// Due fields of hashes that apply has removed.
    pub expired_fields: AtomicU64,
    /// Values, and keys of emptied databases, that another thread is freeing or will free.
    pub freeing: AtomicU64,
    /// Those that were freed.
    pub freed: AtomicU64,
    /// The keyspace's revision when it was last frozen for a snapshot or read from one.
    pub(crate) frozen_revision: AtomicU64,
    /// The revision in the newest complete snapshot.
    pub saved_revision: AtomicU64,
    /// Each frozen state holds a clone until it is written, so the count tells whether a snapshot is being saved.
    pub saving: Arc<()>,
    /// Who is told about changes.
    pub(crate) observed: Observed,
}

/// A sealed batch, until it is answered or held.
struct Ticket {
    /// The length of its entry.
    bytes: usize,
    batch: Mutex<Option<Batch>>,
    sealed_ns: u64,
}

/// What happened to a staged run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Added {
    /// It is in the open batch. Its replies come through the inbox.
    Accepted,
    /// The open batch is full, or a slot is changing hands: wait for [`Shard::room`] and try again.
    Full,
    /// It will not run; the text says why.
    Refused(&'static str),
}

/// A sealed batch, ready to be proposed.
pub(crate) struct Sealed {
    pub(crate) payload: Bytes,
    pub(crate) owner: BatchOwner,
    pub(crate) term: u64,
}

/// The context that the sealer gives to an entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SealContext {
    pub(crate) term: u64,
    pub(crate) now_ns: u64,
    pub(crate) wall_ms: u64,
    pub(crate) seed: u64,
    /// Seal an entry even without commands, if none is in flight: a tick, which moves the shard's clock.
    pub(crate) tick: bool,
    /// Seal an entry even without commands, because each one removes some of the many keys that are due.
    pub(crate) hurries: bool,
}

impl Shard {
    pub(crate) fn new(keyspace: Keyspace, fence: Fence, inboxes: Arc<[Inbox]>, stats: Arc<Stats>) -> Self {
        let in_cluster = fence != Fence::All;
        Self {
            in_cluster,
            redirect: OnceLock::new(),
            tally: stats.tally(),
            stats,
            open: Mutex::default(),
            data: RwLock::new(Data::new(keyspace, fence)),
            backlog: Arc::default(),
            imported: Imported::default(),
            blocked: Mutex::default(),
            blocked_count: AtomicUsize::new(0),
            popped_for_nobody: AtomicU64::new(0),
            standing: AtomicU8::new(Standing::Leaderless as u8),
            may_be_behind: AtomicBool::new(false),
            applied_index: AtomicU64::new(0),
            advanced: Notify::new(),
            due: Notify::new(),
            room: Notify::new(),
            inboxes,
            took_effect: AtomicU64::new(0),
            next_deadline_ms: AtomicU64::new(u64::MAX),
            data_bytes: AtomicU64::new(0),
            expires_actively: AtomicBool::new(true),
            open_databases: AtomicU8::new(ALL_DATABASES),
            closing: AtomicBool::new(false),
            slow_script_since_ns: Arc::default(),
            revision: AtomicU64::new(0),
            clock_ms: AtomicU64::new(0),
            serves_any: AtomicBool::new(!in_cluster),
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
            observed: Observed::default(),
        }
    }

    /// What this replica can do for connections at the moment.
    pub fn standing(&self) -> Standing {
        match self.standing.load(Ordering::Acquire) {
            0 => Standing::Leaderless,
            1 => Standing::Following,
            2 => Standing::Leading,
            _ => Standing::Awaiting,
        }
    }

    /// Why this replica does not accept writes now; `None` if it does.
    pub fn refusal(&self) -> Option<&'static str> {
        match self.standing() {
            // The log of this leader, or of a lone node, waits for free space. Nothing else is wrong.
            Standing::Leading | Standing::Leaderless if self.disk.is_full() => Some(disk::FULL),
            Standing::Leading if self.follows_source() => Some(READONLY),
            Standing::Leading => None,
            Standing::Following => Some(READONLY),
            Standing::Leaderless | Standing::Awaiting => Some(NOREPLICAS),
        }
    }

    /// Whether commands are kept until the next leader is known. A cluster's clients are then redirected to it.
    fn holds_for_next_leader(&self) -> bool {
        self.in_cluster && matches!(self.standing(), Standing::Leaderless | Standing::Awaiting)
    }

    /// Adds a run to the open batch.
    pub fn add(&self, staged: &mut Staged, route: Route, protocol: Protocol) -> Added {
        let mut open = self.open.lock();
        // Under the lock, so that whoever changes the standing also finds the commands that were added just before.
        // While the data follows another server, reads and settings still need an entry.
        let is_exempt = self.standing() == Standing::Leading && !staged.changes_data() && !self.disk.is_full();
        let refusal = self.refusal().filter(|_| !is_exempt && !self.holds_for_next_leader());
        if let Some(why) = refusal.or_else(|| self.is_closing().then_some(NOREPLICAS)) {
            return Added::Refused(why);
        }
        if !self.disk.fits_log(staged.item_bytes()) {
            return Added::Refused(disk::TOO_LONG);
        }
        let is_held = || self.held_slots.is_any() && staged.is_about(|slot| self.held_slots.holds(slot));
        if !open.batch.has_room(staged) || is_held() {
            return Added::Full;
        }
        // While nothing is in flight, the sealer rarely wakes up by itself. It must know that a command waits, even
        // while it is paused, because the command may become overdue.
        let is_news = open.batch.is_empty() && open.unanswered == 0;
        open.batch.add(staged, route, protocol);
        let due = open.is_due() || is_news;
        drop(open);
        if due {
            self.due.notify_one();
        }
        Added::Accepted
    }

    /// Proposes settings of the shard. They come before everything in the open batch, and nobody gets a reply.
    pub fn propose_settings(&self, pairs: &[(&'static str, String)], now_ns: u64) {
        self.hold(Batch::of_settings(pairs, now_ns));
        self.due.notify_one();
    }

    /// Proposes the key of the shard's hash tables, in the same way. It has an effect only on a shard that never had
    /// data.
    pub fn propose_hash_key(&self, key: [u64; 2], now_ns: u64) {
        self.hold(Batch::of_hash_key(key, now_ns));
        self.due.notify_one();
    }

    /// Proposes a change of the fence, in the same way.
    pub fn propose_fence(&self, fence: &FencedSlots, now_ns: u64) {
        self.hold(Batch::of_fence(fence, now_ns));
        self.due.notify_one();
    }

    /// When the script began that has been running for a while as part of an entry; `None` if there is none. Until it ends
    /// nobody else can read the data.
    pub fn slow_script_since_ns(&self) -> Option<u64> {
        Some(self.slow_script_since_ns.load(Ordering::Relaxed)).filter(|since_ns| *since_ns > 0)
    }

    /// The data for reading; `None` while a slow script holds it.
    pub fn glance(&self) -> Option<RwLockReadGuard<'_, Data>> {
        loop {
            if let Some(data) = self.data.try_read() {
                return Some(data);
            }
            if self.slow_script_since_ns().is_some() {
                return None;
            }
            // Whoever changes the data at the moment is quick, or becomes a slow script.
            if let Some(data) = self.data.try_read_for(GLANCE) {
                return Some(data);
            }
        }
    }

    /// Seals the next batch if one is due.
    pub(crate) fn seal(self: &Arc<Self>, context: SealContext) -> Option<Sealed> {
        if self.standing() != Standing::Leading {
            return None;
        }
        let mut open = self.open.lock();
        if open.leadership != context.term {
            if open.unanswered > 0 {
                return None;
            }
            open.leadership = context.term;
            open.next_sequence = 0;
            open.undecided = 0;
        }
        let mut batch = open.next_batch(context)?;
        if batch.is_fresh() && !batch.evicts() {
            let due = std::mem::take(&mut open.due_blocked);
            if self.has_blocked() {
                open.due_blocked = self.with_blocked(|blocked| batch.place(blocked, due));
            }
        }
        if batch.is_empty() && !batch.evicts() && !context.tick && !context.hurries {
            // Only blocked commands were due, and their clients have gone.
            return None;
        }
        if open.undecided == 0 {
            // The outcome of every entry is known, so the next number follows that of the last applied entry.
            let (term, last) = open.applied;
            open.next_sequence = if term == context.term { last.map_or(0, |last| last + 1) } else { 0 };
        }
        open.last_now_ms = open.last_now_ms.max(context.wall_ms);
        batch.databases = self.open_databases.load(Ordering::Relaxed);
        let seed = if batch.evicts() { EVICTION_SEED } else { context.seed };
        let payload = batch.seal(open.last_now_ms, seed, open.next_sequence);
        if batch.first_sealed_ns == 0 {
            batch.first_sealed_ns = context.now_ns;
        }
        if batch.ordinal.is_none() {
            open.sealed += 1;
            batch.ordinal = Some(open.sealed);
        }
        open.next_sequence += 1;
        open.in_flight += 1;
        open.unanswered += 1;
        open.undecided += 1;
        let commands = batch.commands() as u64;
        let ticket =
            Arc::new(Ticket { bytes: payload.len(), batch: Mutex::new(Some(batch)), sealed_ns: context.now_ns });
        open.tickets.push_back(Arc::clone(&ticket));
        drop(open);
        self.room.notify_waiters();
        self.disk.note_batch(payload.len());
        self.entries.fetch_add(1, Ordering::Relaxed);
        self.commands.fetch_add(commands, Ordering::Relaxed);
        let owner = BatchOwner::new(Arc::clone(self), ticket, context.term);
        Some(Sealed { payload, owner, term: context.term })
    }

    /// Moves the clock of entries forward to the clock in the data. Called when leadership begins.
    pub(crate) fn raise_clock(&self, log_clock_ms: u64) {
        let mut open = self.open.lock();
        open.last_now_ms = open.last_now_ms.max(log_clock_ms);
    }

    /// Notes whether this replica is the only voter.
    pub(crate) fn set_alone(&self, is_alone: bool) {
        self.open.lock().is_alone = is_alone;
    }

    /// Changes the standing. If leadership ends, all sealed batches become uncertain. The open and the held batches are
    /// refused once another replica leads; until then they are kept, because this replica may lead again.
    pub(crate) fn set_standing(&self, standing: Standing) {
        if self.standing() == Standing::Leading && standing != Standing::Leading {
            // BEFORE the standing changes: whoever reads as a follower's client must see it.
            self.may_be_behind.store(true, Ordering::Release);
        }
        if standing == Standing::Leading {
            self.resume_blocked();
        }
        let before = self.standing.swap(standing as u8, Ordering::AcqRel);
        if standing == Standing::Leading {
            self.may_be_behind.store(false, Ordering::Release);
        }
        if before == Standing::Leading as u8 && standing != Standing::Leading {
            self.suspend_blocked();
            self.abandon();
            self.report_all_changed();
            let mut open = self.open.lock();
            open.evictions = None;
            open.steps.clear();
        }
        if standing == Standing::Following {
            self.refuse_unproposed(READONLY);
        }
        self.redirect_kept();
        self.retry();
        self.due.notify_one();
        self.room.notify_waiters();
    }

    /// Lets rejected batches be sealed again. Called with every tick, so that a leader without a majority asks Raft now
    /// and then instead of all the time.
    pub(crate) fn retry(&self) {
        self.open.lock().is_rejected = false;
    }

    /// Answers what has waited too long. The sealer calls it with every tick. `may_commit`: this replica leads and
    /// holds its lease.
    pub(crate) fn give_up_overdue(&self, now_ns: u64, may_commit: bool) {
        let mut overdue = Vec::new();
        let mut refused = Vec::new();
        {
            let open = &mut *self.open.lock();
            open.tickets.retain(|ticket| Arc::strong_count(ticket) > 1);
            // Large entries need time, and so do those behind them.
            let in_flight_mib = open.tickets.iter().map(|ticket| ticket.bytes).sum::<usize>() as u64 >> 20;
            open.fault_timer.note(now_ns, may_commit, open.in_flight == 0, in_flight_mib * STALLED_PER_MIB_NS);
            let too_old = |since_ns: u64, limit_ns: u64| open.fault_timer.is_over(now_ns, since_ns, limit_ns);
            let longer_ns = in_flight_mib * TIMEOUT_PER_MIB_NS;
            let hold_max_ns = if self.standing() == Standing::Awaiting { AWAIT_MAX_NS } else { HOLD_MAX_NS };
            let (uncertain_after_ns, hold_max_ns) = (UNCERTAIN_AFTER_NS + longer_ns, hold_max_ns + longer_ns);
            overdue.extend(open.tickets.iter().filter(|t| too_old(t.sealed_ns, uncertain_after_ns)).cloned());
            while open.held.front().is_some_and(|batch| too_old(batch.first_sealed_ns, hold_max_ns)) {
                refused.extend(open.held.pop_front());
            }
            // The open batch was never proposed: nobody leads, or this leader commits nothing because it has lost its
            // majority. Its age counts from now on.
            if !open.batch.is_empty() {
                if open.batch.first_sealed_ns == 0 {
                    open.batch.first_sealed_ns = now_ns;
                } else if too_old(open.batch.first_sealed_ns, hold_max_ns) {
                    refused.push(std::mem::take(&mut open.batch));
                }
            }
        }
        for ticket in overdue {
            self.uncertain(&ticket);
        }
        let why = self.refusal().unwrap_or(if may_commit { STALLED } else { NOREPLICAS });
        for batch in refused {
            self.refuse(&batch, why);
        }
        self.give_up_kept(now_ns);
    }

    /// Whether a connection that found the open batch full should wait longer.
    pub fn may_make_room(&self, now_ns: u64) -> bool {
        !self.open.lock().fault_timer.is_over(now_ns, 0, HOLD_MAX_NS)
    }

    /// Called by apply when the effects of entries are visible: notes the last entry, and the last accepted one.
    pub(crate) fn applied(&self, index: u64, term: u64, sequence: Option<u64>) {
        self.open.lock().applied = (term, sequence);
        self.applied_index.store(index, Ordering::Release);
        self.advanced.notify_waiters();
        if self.standing() == Standing::Leading && self.is_removal_behind(self.clock_ms.load(Ordering::Relaxed)) {
            self.due.notify_one();
        }
    }

    /// Whether a key is still there that was due a while ago: the entries of writes do not remove enough of them.
    pub(crate) fn is_removal_behind(&self, now_ms: u64) -> bool {
        self.next_deadline_ms.load(Ordering::Relaxed).saturating_add(REMOVAL_BEHIND_MS) <= now_ms
    }

    /// The index of the last entry whose effects readers see.
    pub fn applied_index(&self) -> u64 {
        self.applied_index.load(Ordering::Acquire)
    }

    /// Whether a read here could return older data than this replica returned while it led.
    pub fn may_read_older_data(&self) -> bool {
        self.may_be_behind.load(Ordering::Acquire)
    }

    /// Called when this replica has applied everything that was acknowledged before it last asked the new leader.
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

    /// The term and the sequence number of the last accepted entry.
    pub(crate) fn last_applied(&self) -> (u64, Option<u64>) {
        self.open.lock().applied
    }

    /// Stops sealing, for a leader transfer or a stop, or continues.
    pub fn pause(&self, paused: bool) {
        self.open.lock().paused = paused;
        self.due.notify_one();
    }

    /// Whether something large is in flight.
    pub(crate) fn carries_large(&self) -> bool {
        self.open.lock().tickets.iter().any(|ticket| ticket.bytes >= LARGE_BYTES)
    }

    /// Whether every sealed batch is answered or held. While the shard is paused, this stays true.
    pub(crate) fn is_all_answered(&self) -> bool {
        self.open.lock().unanswered == 0
    }

    /// Accepts no more commands, and tells blocked clients so.
    pub fn close(&self) {
        self.closing.store(true, Ordering::Release);
        self.close_blocked(false);
    }

    /// The same because the node stops. As in Redis, blocked clients get no reply; their connections close.
    pub fn close_with_node(&self) {
        self.closing.store(true, Ordering::Release);
        self.close_blocked(true);
    }

    fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// Whether no batch is open, held or unanswered, and no blocked client waits to be redirected.
    pub fn is_idle(&self) -> bool {
        if self.keeps_blocked() {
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

    fn abandon(&self) {
        let tickets: Vec<_> = self.open.lock().tickets.drain(..).collect();
        for ticket in tickets {
            self.uncertain(&ticket);
        }
    }

    fn refuse_unproposed(&self, why: &'static str) {
        let (open, held) = {
            let mut open = self.open.lock();
            (std::mem::take(&mut open.batch), std::mem::take(&mut open.held))
        };
        for batch in held.iter().chain([&open]) {
            self.refuse(batch, why);
        }
    }

    fn uncertain(&self, ticket: &Ticket) {
        self.answer(ticket, |batch| {
            self.lose_blocked(batch);
            self.deliver(batch.failed(self.io_threads(), |_, _| UNCERTAIN.to_owned()));
        });
    }

    /// Answers a sealed batch, unless it was answered or held before.
    fn answer(&self, ticket: &Ticket, answer: impl FnOnce(&Batch)) {
        let Some(batch) = ticket.batch.lock().take() else { return };
        answer(&batch);
        self.count_answered();
    }

    /// Answers a batch that certainly had no effect.
    fn refuse(&self, batch: &Batch, why: &'static str) {
        self.put_back_blocked(batch);
        self.deliver(batch.failed(self.io_threads(), |slot, client| self.not_applied_error(why, slot, client)));
    }

    /// Counts a sealed batch that was answered or held.
    fn count_answered(&self) {
        let mut open = self.open.lock();
        open.unanswered -= 1;
        while open.tickets.front().is_some_and(|ticket| ticket.batch.lock().is_none()) {
            open.tickets.pop_front();
        }
        let due = open.is_due();
        drop(open);
        if due {
            self.due.notify_one();
        }
    }

    fn landed(&self) {
        let mut open = self.open.lock();
        open.in_flight -= 1;
        open.fault_timer.moved();
        let due = open.is_due();
        drop(open);
        if due {
            self.due.notify_one();
        }
    }

    /// Counts an entry that was rejected, applied or lost.
    fn count_decided(&self, term: u64) {
        let mut open = self.open.lock();
        if open.leadership == term {
            open.undecided -= 1;
        }
        let due = open.is_due();
        drop(open);
        if due {
            self.due.notify_one();
        }
    }

    fn hold(&self, batch: Batch) {
        let mut open = self.open.lock();
        // Batches come back in the order of their proposals, except those that apply found out of sequence. So sort by
        // the order of first sealing. Batches that were never sealed come last.
        let place = |batch: &Batch| batch.ordinal.unwrap_or(u64::MAX);
        let at = open.held.partition_point(|held| place(held) <= place(&batch));
        open.held.insert(at, batch);
    }
}

#[cfg(test)]
mod tests;
