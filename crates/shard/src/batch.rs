//! A batch: the commands of many connections that become one log entry, and the connections that get their replies.
//! `shard.rs` has a diagram of a batch's life cycle.
//!
//! A connection collects the commands of one socket read in [`Staged`], then adds them to the shard's open batch as one
//! *run*. A read that follows a write of its own connection is *piggybacked*: it is part of the batch but not of the
//! entry. Apply runs it at its position, and only on the node that proposed the entry.
//!
//! In this example, each column is one command:
//!
//! ```text
//! ops        Item    Item      Read     Blocked   Item    Item      where apply finds the command
//! entry      SET a   RPUSH q            BLPOP q   SET b   MULTI     what goes to all replicas
//! reads                        GET a                                what stays on this node
//! runs       connection 1 ------------  -         connection 2      who gets the replies
//! ```
//! The command of a blocked client belongs to no run. The client gets its reply as soon as the command finds an
//! element.

pub(crate) mod outcome;
mod placing;
mod withdrawal;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use resp::{ArgumentRanges, Protocol, Reply};
use slot::Slot;

use crate::blocked::BlockedId;
use crate::entry::{
    self, EntryKind, FEED_FORMAT, FIRST_ENTRY_FORMAT, IMPORT_FORMAT, REQUESTS_FORMAT, SCRIPTS_FORMAT, SEMANTICS_FORMAT,
    SLOT_MIGRATION_FORMAT, TRANSACTIONS_FORMAT, USERS_FORMAT,
};
use crate::feed::FeedChange;
use crate::fence::{self, FencedSlots};
use crate::import::Import;
use crate::inbox::Delivery;
use crate::op::{BATCH_BYTES_MAX, Op, Slots, fits_batch, offset};
use crate::route::Route;
use crate::staged::Staged;
use outcome::Outcome;
pub(crate) use placing::Placed;

/// The commands of one connection in a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub(crate) route: Route,
    pub(crate) protocol: Protocol,
    /// How many of the batch's `ops` are this connection's commands. Any [`Op::Blocked`] between them is not counted.
    pub(crate) ops: u32,
    /// CLIENT NO-TOUCH: the commands do not count as accesses of their keys on this node.
    pub(crate) no_touch: bool,
    /// CLIENT TRACKING: the keys that the commands read are tracked for the client.
    pub(crate) is_tracked: bool,
    /// The client's limit for all replies of the run.
    pub(crate) reply_bytes_max: usize,
}

/// Counts the bytes that proposed evictions will free. This guard is dropped once the evictions are applied, or once it
/// is certain that they never will be.
pub(crate) struct PendingEvictions {
    pending_bytes: Arc<AtomicU64>,
    bytes: u64,
}

impl PendingEvictions {
    pub(crate) fn new(pending_bytes: &Arc<AtomicU64>, bytes: u64) -> Self {
        pending_bytes.fetch_add(bytes, Ordering::Relaxed);
        Self { pending_bytes: Arc::clone(pending_bytes), bytes }
    }
}

impl Drop for PendingEvictions {
    fn drop(&mut self) {
        self.pending_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The lengths of a batch's vectors.
#[derive(Clone, Copy, Default)]
struct BatchSize {
    payload: usize,
    ops: usize,
    runs: usize,
}

/// The commands of many connections that become one log entry. A batch is open (it accepts commands) or sealed (it is
/// encoded as an entry).
#[derive(Default)]
pub(crate) struct Batch {
    payload: Vec<u8>,
    /// The entry, kept so that the batch can be sealed again if Raft rejects it.
    sealed: Option<Bytes>,
    /// The entry that evaluation has made of `sealed`, and the outcomes of its evaluated items.
    evaluated: Option<(Bytes, Vec<Outcome>)>,
    /// How many runs, from the first on, must be evaluated.
    evaluated_run_count: usize,
    /// The size of the batch's end, from the first run on that cannot be evaluated.
    unevaluable: Option<BatchSize>,
    items: u32,
    kind: EntryKind,
    has_scripts: bool,
    has_users: bool,
    depends_on_semantics: bool,
    /// All items are plain writes, so none serves a blocked client.
    is_plain: bool,
    has_requests: bool,
    has_steps: bool,
    /// Whether the scripts of proxies may run across shards. Set when the batch is sealed.
    pub(crate) allows_transactions: bool,
    /// Whether the Raft group may write entries in [`SEMANTICS_FORMAT`]. Set when the batch is sealed.
    pub(crate) allows_v2: bool,
    /// The same for [`entry::CORRECTIONS_FORMAT`].
    pub(crate) allows_corrections: bool,
    /// The batch holds a [`FeedChange::Fork`].
    forks_feed: bool,
    /// How many databases the batch's scripts may use. Set at sealing.
    pub(crate) databases: u8,
    /// The commands belong to no run, so apply runs them as on a follower.
    pub(crate) has_no_clients: bool,
    pub(crate) runs: Vec<Run>,
    pub(crate) ops: Vec<Op>,
    pub(crate) reads: Vec<u8>,
    /// When the batch was first sealed, by the monotonic clock. For an unsealed batch, this is when the timeout check
    /// first saw it. The batch's wait to be proposed is timed from this moment.
    pub(crate) first_sealed_ns: u64,
    /// The batch's serial number, assigned when it is first sealed; `None` until then. Batches take effect in this
    /// order.
    pub(crate) ordinal: Option<u64>,
    /// Set if the batch contains only evictions. No client waits for them, so they are not proposed again if Raft
    /// rejects them.
    evicting: Option<PendingEvictions>,
    /// The blocked commands of proxy clients that have had a roll call for this batch.
    called: BTreeSet<BlockedId>,
}

impl Batch {
    /// Builds a batch that changes settings of the shard. No client gets a reply.
    pub(crate) fn of_settings(pairs: &[(&'static str, String)], now_ns: u64) -> Self {
        let mut staged = Staged::default();
        staged.settings(pairs);
        let (items, ops) = (staged.item_count, staged.ops);
        Self {
            payload: staged.items,
            items,
            ops,
            kind: EntryKind::Settings,
            first_sealed_ns: now_ns,
            ..Self::default()
        }
    }

    /// Builds a batch that replaces all function libraries. No client gets a reply.
    pub(crate) fn of_functions(version: u64, payload: &[u8], now_ns: u64) -> Self {
        let mut staged = Staged::default();
        staged.functions(version, payload);
        Self::of_staged(staged, now_ns)
    }

    /// Builds the batch for one entry of an import. The entry holds the import's new state, followed by the imported
    /// commands. No client gets a reply.
    pub(crate) fn of_import(import: &Import, commands: Vec<u8>, items: u32, now_ns: u64) -> Self {
        let (mut head, mut payload) = (Vec::new(), commands);
        entry::begin(&mut head);
        resp::write_command(&mut head, import.to_words());
        payload.splice(0..0, head);
        let (ops, kind) = (vec![Op::Item], EntryKind::Import);
        Self { payload, items, ops, kind, first_sealed_ns: now_ns, ..Self::default() }
    }

    /// Builds a batch that replaces all ACL users. No client gets a reply.
    pub(crate) fn of_users(version: u64, payload: &[u8], now_ns: u64) -> Self {
        let mut staged = Staged::default();
        staged.users(version, payload);
        Self::of_staged(staged, now_ns)
    }

    /// Builds a batch of commands that no connection has staged.
    pub(crate) fn without_clients(staged: Staged, now_ns: u64) -> Self {
        Self {
            has_no_clients: true,
            depends_on_semantics: staged.depends_on_semantics,
            ..Self::of_staged(staged, now_ns)
        }
    }

    fn of_staged(staged: Staged, now_ns: u64) -> Self {
        let Staged { items, item_count, ops, kind, has_scripts, has_users, .. } = staged;
        let (payload, items, first_sealed_ns) = (items, item_count, now_ns);
        Self { payload, items, ops, kind, has_scripts, has_users, first_sealed_ns, ..Self::default() }
    }

    /// Builds a batch that deletes evicted keys. `payload` has space for the entry header, followed by the encoded
    /// deletions.
    pub(crate) fn of_evictions(payload: Vec<u8>, items: u32, evicting: PendingEvictions) -> Self {
        Self { payload, items, evicting: Some(evicting), ..Self::default() }
    }

    /// Whether the batch contains evictions.
    pub(crate) fn evicts(&self) -> bool {
        self.evicting.is_some()
    }

    /// Builds a batch that changes the fence (the slots that the shard serves). No client gets a reply.
    pub(crate) fn of_fence(fence: &FencedSlots, now_ns: u64) -> Self {
        Self::of_words(&fence.to_words(), now_ns)
    }

    /// Builds a batch that sets the hash function key of the shard's hash tables. No client gets a reply.
    pub(crate) fn of_hash_key(key: [u64; 2], now_ns: u64) -> Self {
        Self::of_words(&fence::hash_key_words(key), now_ns)
    }

    /// Builds a batch that records that the change feed has a consumer. No client gets a reply.
    pub(crate) fn of_feed(change: FeedChange, id: &str, idle_timeout_ms: u64, now_ns: u64) -> Self {
        let (words, forks_feed) = (change.to_words(id, idle_timeout_ms), matches!(change, FeedChange::Fork(_)));
        Self { kind: EntryKind::Feed, forks_feed, ..Self::of_step(&[], &words, 0, now_ns) }
    }

    /// Builds a batch that begins or ends a check. No client gets a reply.
    pub(crate) fn of_check(words: &[String], now_ns: u64) -> Self {
        Self { kind: EntryKind::Check, ..Self::of_step(&[], words, 0, now_ns) }
    }

    fn of_words(words: &[String], now_ns: u64) -> Self {
        Self { kind: EntryKind::Fence, ..Self::of_step(&[], words, 0, now_ns) }
    }

    /// Builds a batch with one step of a slot migration. The entry holds `words` as a RESP array, followed by the
    /// `count` RESP arrays in `arrays`. No client gets a reply.
    pub(crate) fn of_step(arrays: &[u8], words: &[String], count: u32, now_ns: u64) -> Self {
        let mut payload = Vec::new();
        entry::begin(&mut payload);
        resp::write_command(&mut payload, words.iter().map(String::as_bytes));
        payload.extend_from_slice(arrays);
        Self {
            payload,
            items: count + 1,
            ops: vec![Op::Item],
            kind: EntryKind::SlotMigrations,
            first_sealed_ns: now_ns,
            ..Self::default()
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    pub(crate) fn commands(&self) -> usize {
        self.ops.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.payload.len() + self.reads.len()
    }

    /// Whether the staged commands may join this batch.
    pub(crate) fn has_capacity(&self, staged: &Staged) -> bool {
        self.is_empty()
            || self.kind == EntryKind::Commands
                && staged.kind == EntryKind::Commands
                && fits_batch(self.ops.len() + staged.ops.len(), self.bytes() + staged.items.len() + staged.reads.len())
    }

    /// Moves a connection's staged commands into the batch, which leaves `staged` empty.
    pub(crate) fn add(&mut self, staged: &mut Staged, route: Route, protocol: Protocol) {
        assert!(!staged.is_empty(), "a run answers at least one command");
        let added = BatchSize {
            payload: staged.items.len().saturating_sub(entry::HEADER_BYTES),
            ops: staged.ops.len(),
            runs: 1,
        };
        if self.payload.is_empty() && staged.items.len() > BATCH_BYTES_MAX {
            // Take over the large buffer. Copying it would keep the sealer task waiting for the batch's lock.
            self.payload = std::mem::take(&mut staged.items);
        } else {
            if self.payload.is_empty() {
                entry::begin(&mut self.payload);
            }
            self.payload.extend_from_slice(staged.items.get(entry::HEADER_BYTES..).unwrap_or_default());
        }
        self.is_plain = (self.is_plain || self.items == 0) && staged.plain_count == staged.item_count;
        self.items += staged.item_count;
        if staged.kind != EntryKind::Commands {
            self.kind = staged.kind;
        }
        self.has_scripts |= staged.has_scripts;
        self.has_users |= staged.has_users;
        self.depends_on_semantics |= staged.depends_on_semantics;
        self.has_requests |= staged.has_requests;
        self.has_steps |= staged.has_steps;
        let base = offset(self.reads.len());
        self.reads.extend_from_slice(&staged.reads);
        self.ops.extend(staged.ops.iter().map(|op| match *op {
            Op::Read { database, start, end } => Op::Read { database, start: base + start, end: base + end },
            other => other,
        }));
        let (no_touch, is_tracked) = (staged.no_touch, staged.is_tracked);
        let reply_bytes_max = staged.reply_bytes_max.unwrap_or(usize::MAX);
        self.runs.push(Run { route, protocol, ops: offset(staged.ops.len()), no_touch, is_tracked, reply_bytes_max });
        self.place_run(added, staged);
        staged.clear();
    }

    /// Evaluation covers a prefix of the batch, and knows neither steps of transactions nor the closing of requests. So
    /// the run that was just added overtakes these if it needs evaluation. It is concurrent with the runs that it passes.
    fn place_run(&mut self, added: BatchSize, staged: &Staged) {
        fn move_ahead<T>(all: &mut [T], added: usize, passed: usize) {
            let start = all.len() - added - passed;
            all[start..].rotate_left(passed);
        }
        let is_unevaluable = staged.has_steps || staged.has_closes;
        if staged.needs_evaluation && staged.kind == EntryKind::Commands && !is_unevaluable {
            let passed = self.unevaluable.unwrap_or_default();
            move_ahead(&mut self.payload, added.payload, passed.payload);
            move_ahead(&mut self.ops, added.ops, passed.ops);
            move_ahead(&mut self.runs, added.runs, passed.runs);
            self.evaluated_run_count = self.runs.len() - passed.runs;
        } else if is_unevaluable || self.unevaluable.is_some() {
            debug_assert!(!staged.has_scripts, "a step is a run of its own");
            let end = self.unevaluable.get_or_insert_default();
            *end = BatchSize { payload: end.payload + added.payload, ops: end.ops + added.ops, runs: end.runs + 1 };
        }
    }

    pub(crate) fn replaces_functions(&self) -> bool {
        self.kind == EntryKind::Functions
    }

    pub(crate) const fn needs_evaluation(&self) -> bool {
        self.evaluated_run_count > 0
    }

    /// The runs up to the last one with a script, or with a write of unknown growth.
    pub(crate) fn runs_to_evaluate(&self) -> &[Run] {
        &self.runs[..self.evaluated_run_count]
    }

    pub(crate) fn set_evaluated(&mut self, entry: Bytes, outcomes: Vec<Outcome>) {
        self.evaluated = Some((entry, outcomes));
    }

    pub(crate) fn take_outcomes(&mut self) -> Vec<Outcome> {
        self.evaluated.take().map(|(_, outcomes)| outcomes).unwrap_or_default()
    }

    /// Whether apply has work for this batch that its entry does not show: reads, or long replies of evaluation.
    pub(crate) fn has_unlogged_work(&self) -> bool {
        !self.reads.is_empty() || self.evaluated.iter().flat_map(|(_, outcomes)| outcomes).any(Outcome::is_large)
    }

    /// Whether the entry needs a trailer with the inputs of its scripts (the time and the subscriber counts).
    pub(crate) fn needs_trailer(&self) -> bool {
        self.kind == EntryKind::Commands && self.has_scripts && self.allows_v2
    }

    /// Encodes the batch as a log entry by writing its header and trailer. A batch that was sealed before gets a new
    /// header and trailer.
    pub(crate) fn seal(&mut self, now_ms: u64, seed: u64, sequence: u64, trailer: Option<&[u8]>) -> Bytes {
        self.evaluated = None;
        let mut payload = match self.sealed.take() {
            Some(entry) => entry::split_trailer(&entry).expect("this batch has written it").0.to_vec(),
            None => std::mem::take(&mut self.payload),
        };
        if payload.is_empty() {
            entry::begin(&mut payload);
        }
        let (version, kind, items) = (self.format(), self.kind, self.items);
        let databases = if self.has_scripts { self.databases } else { entry::ALL_DATABASES };
        let header = entry::Header { version, kind, now_ms, seed, sequence, items, databases };
        entry::seal(&mut payload, header);
        if let Some(trailer) = trailer {
            entry::put_trailer(&mut payload, &[trailer]);
        }
        let entry = Bytes::from(payload);
        self.sealed = Some(entry.clone());
        entry
    }

    /// The oldest entry format that can express everything in this batch.
    pub(crate) const fn format(&self) -> u8 {
        match self.kind {
            EntryKind::Commands if self.depends_on_semantics && self.allows_corrections && !self.has_scripts => {
                entry::CORRECTIONS_FORMAT
            }
            EntryKind::Import if self.allows_corrections && !self.has_scripts => entry::CORRECTIONS_FORMAT,
            _ if self.has_steps || self.has_requests && self.has_scripts && self.allows_transactions => {
                TRANSACTIONS_FORMAT
            }
            _ if self.has_requests => REQUESTS_FORMAT,
            EntryKind::Import | EntryKind::SlotMigrations | EntryKind::Functions if self.allows_v2 => SEMANTICS_FORMAT,
            EntryKind::Commands if self.depends_on_semantics && self.allows_v2 => SEMANTICS_FORMAT,
            EntryKind::Import => IMPORT_FORMAT,
            EntryKind::SlotMigrations => SLOT_MIGRATION_FORMAT,
            EntryKind::Feed if self.forks_feed => entry::FEED_FORK_FORMAT,
            EntryKind::Feed => FEED_FORMAT,
            EntryKind::Check => entry::CHECK_FORMAT,
            _ if self.has_users => USERS_FORMAT,
            _ if self.has_scripts => SCRIPTS_FORMAT,
            _ => FIRST_ENTRY_FORMAT,
        }
    }

    /// Creates the staging area for commands of this batch that apply returns to their connection.
    pub(crate) fn staging_for(&self, run: &Run) -> Staged {
        let mut staged = Staged::default();
        (staged.has_scripts, staged.has_users, staged.depends_on_semantics) =
            (self.has_scripts, self.has_users, self.depends_on_semantics);
        staged.is_tracked = run.is_tracked;
        staged.reply_bytes_max = Some(run.reply_bytes_max);
        staged.needs_evaluation = self.needs_evaluation();
        staged
    }

    /// The blocked commands in this batch.
    pub(crate) fn blocked(&self) -> impl Iterator<Item = BlockedId> {
        self.ops.iter().filter_map(|op| if let Op::Blocked(id) = op { Some(*id) } else { None })
    }

    /// Whether the batch was last sealed into this entry.
    pub(crate) fn is_sealed_as(&self, entry: &Bytes) -> bool {
        self.evaluated.as_ref().map(|(evaluated, _)| evaluated).or(self.sealed.as_ref()) == Some(entry)
    }

    /// Whether the batch was never sealed.
    pub(crate) fn is_fresh(&self) -> bool {
        self.ordinal.is_none() && self.sealed.is_none()
    }

    /// Builds the error replies to all connections in the batch, as one delivery per I/O thread. `fail` writes each
    /// error, given the command's slot and connection, because the error may be a redirect.
    pub(crate) fn failed(&self, io_threads: usize, fail: impl Fn(Option<Slot>, Route, &mut Reply)) -> Vec<Delivery> {
        let mut deliveries: Vec<Delivery> = (0..io_threads).map(|_| Delivery::default()).collect();
        let payload = self.sealed.as_deref().unwrap_or(&self.payload);
        let items = payload.get(entry::HEADER_BYTES..).filter(|_| self.kind == EntryKind::Commands).unwrap_or_default();
        let (mut slots, mut ranges) = (Slots::new(items, &self.reads), ArgumentRanges::default());
        let mut ops = self.ops.iter();
        for run in &self.runs {
            let delivery = &mut deliveries[usize::from(run.route.io)];
            let mut reply = Reply::over(std::mem::take(&mut delivery.bytes), run.protocol);
            let mut left = run.ops;
            while left > 0
                && let Some(op) = ops.next()
            {
                let slot = slots.of(*op, &mut ranges);
                if !matches!(op, Op::Blocked(_)) {
                    fail(slot, run.route, &mut reply);
                    left -= 1;
                }
            }
            delivery.bytes = reply.into_bytes();
            delivery.parts.push((run.route, delivery.bytes.len()));
        }
        deliveries
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUTE: Route = Route { io: 0, place: 0, generation: 0, client: 0, is_backend: false };

    fn staged() -> Staged {
        let command = |words: &[&str]| {
            let mut raw = Vec::new();
            resp::write_command(&mut raw, words);
            raw
        };
        let mut staged = Staged::default();
        staged.write(0, &command(&["INCR", "foo"]));
        staged.read(0, &command(&["GET", "hello"]));
        staged.transaction(&[], 2);
        staged.transaction_command(0, &command(&["DBSIZE"]));
        staged.transaction_command(0, &command(&["DEL", "{hello}1"]));
        staged.write(0, &command(&["FLUSHALL"]));
        staged
    }

    #[test]
    fn an_evaluated_batch_is_known_by_the_entry_of_its_effects() {
        let mut batch = Batch::of_staged(staged(), 0);
        let [commands, effects] = [&b"commands"[..], b"effects"].map(Bytes::from_static);
        batch.sealed = Some(commands.clone());
        assert!(batch.is_sealed_as(&commands));
        batch.set_evaluated(effects.clone(), Vec::new());
        assert!(batch.is_sealed_as(&effects) && !batch.is_sealed_as(&commands));
    }

    fn told(slot: Option<Slot>) -> String {
        slot.map_or_else(|| "DOWN".to_owned(), |slot| format!("MOVED {slot} there"))
    }

    const TOLD: &str = "-MOVED 12182 there\r\n-MOVED 866 there\r\n-MOVED 866 there\r\n-DOWN\r\n";

    #[test]
    fn what_was_staged_is_told_by_its_slots() {
        let mut reply = Reply::new(Protocol::Resp2);
        let mut staged = staged();
        staged.fail(|slot| reply.error(told(slot)));
        assert_eq!(String::from_utf8(reply.into_bytes()).unwrap(), TOLD);
        assert!(staged.is_empty());
    }

    #[test]
    fn a_batch_is_told_by_its_slots_whether_it_was_sealed_or_not() {
        let mut batch = Batch::default();
        batch.add(&mut staged(), ROUTE, Protocol::Resp2);
        batch.add(&mut staged(), ROUTE, Protocol::Resp2);
        for sealed in [false, true] {
            if sealed {
                batch.seal(1, 2, 3, None);
            }
            let deliveries = batch.failed(1, |slot, _, reply| reply.error(told(slot)));
            assert_eq!(String::from_utf8_lossy(&deliveries[0].bytes), TOLD.repeat(2));
            let ends: Vec<usize> = deliveries[0].parts.iter().map(|(_, end)| *end).collect();
            assert_eq!(ends, [TOLD.len(), 2 * TOLD.len()]);
        }
    }
}
