//! The numbers that INFO, COMMANDLOG and LATENCY show.
//!
//! Counting takes no lock. A connection adds up its numbers once per socket read, and each thread has its own
//! per-command statistics ([`Tally`]). Only commands that fail or enter a command log cost more. Each I/O thread has
//! its own counters, because a shared counter would bounce between CPU cores. That would cost more than all other
//! counting for a small command.

mod command_log;
mod errors;
mod histogram;
mod hot_keys;
mod inexact_keys;
mod latency;
mod tally;
mod vm_memory;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use acl::{Reason, User};
use commands::{Flags, RowNumber, Spec};
use parking_lot::Mutex;
use resp::{Arguments, Reply};
use tokio::sync::oneshot;

use crate::blocked::CheckBlocked;
use crate::limits::node_memory::NodeMemory;

pub use command_log::CommandLog;
pub(crate) use command_log::TruncationLimits;
use errors::ErrorCounts;
pub use histogram::{Distribution, Histogram};
pub(crate) use hot_keys::HotKeys;
pub use hot_keys::{CrossShardKeys, HotKeysOptions, HotKeysReport};
pub(crate) use latency::Latency;
pub use tally::{Tally, Totals};
pub(crate) use vm_memory::record_vm_bytes;
pub use vm_memory::vm_bytes;

/// How many I/O threads have counters of their own. Further threads share them.
const IO_COUNTER_SETS: usize = 16;

/// The statistics since the start, or since CONFIG RESETSTAT.
#[derive(Default)]
pub struct Stats {
    names: StatsHooks,
    info: std::sync::OnceLock<Box<InfoHook>>,
    counts: [IoCounters; IO_COUNTER_SETS],
    /// Errors that clients got as replies.
    pub error_count: AtomicU64,
    errors: Mutex<ErrorCounts>,
    /// The keys that replication with Redis may not have copied exactly.
    pub inexact_keys: inexact_keys::InexactKeys,
    tallies: Mutex<Vec<Arc<Tally>>>,
    /// The per-command totals at the last CONFIG RESETSTAT, which are subtracted from the current ones. The counters
    /// cannot simply be set to 0, because only their own threads may write them.
    forgotten: Mutex<Vec<Totals>>,
    /// The slow log. It measures commands in microseconds.
    pub slow: CommandLog,
    /// The log of large requests. It measures commands in bytes.
    pub large_requests: CommandLog,
    /// The log of large replies. It measures commands in bytes.
    pub large_replies: CommandLog,
    /// The keys that use the most CPU time or traffic.
    pub hot_keys: HotKeys,
    /// How much of each command the three command logs store.
    pub shortening: TruncationLimits,
    /// `latency-tracking`: whether the durations of commands are recorded in histograms.
    tracks_latency: Arc<AtomicBool>,
    /// The samples of LATENCY.
    pub latency: Latency,
    /// The time from the proposal of an entry to its commit, on the leaders of this node.
    pub commit_latency: Histogram,
    /// The time that the syncs of the log take.
    pub sync_latency: Histogram,
    /// How often a replica on this node has seen a new leader of its shard.
    pub leader_changes: AtomicU64,
    /// The time up to which the last complete backup reaches, in ms since 1970; 0 if none was reported.
    pub backup_ms: AtomicU64,
    /// When the ACL users have last changed on this node, in ms since 1970; 0 if they have not since its start.
    pub users_changed_ms: AtomicU64,
    /// When this server has discarded its own data to join another one, in ms since 1970; 0 if it never has.
    pub discarded_ms: AtomicU64,
    /// The memory that the node may still allocate.
    pub memory: Arc<NodeMemory>,
    /// `maxmemory-resident`, and the store of cold values.
    pub tiering: Arc<crate::Tiering>,
    rates: Mutex<Rates>,
}

/// The callbacks through which the statistics look up clients, ACL permissions and secret directives.
pub struct StatsHooks {
    /// Returns the address and the name of a client, by its id; empty if the client has disconnected.
    pub client: Box<dyn Fn(u64) -> (String, String) + Send + Sync>,
    /// Whether the value of a directive must not be shown.
    pub is_secret: fn(&[u8]) -> bool,
    /// Called when the ACL denies a command in a client's script. Gets the client's id.
    pub denied: Box<ScriptDeniedHook>,
    /// Begins to audit a script of this client; `None` while the audit log is off.
    pub audit_script: Box<dyn Fn(u64) -> Option<Box<dyn ScriptAudit>> + Send + Sync>,
    /// Checks that a blocked client is connected, and still has the permission for its command.
    pub check_blocked: Option<Arc<CheckBlocked>>,
    /// Asks the proxy of a backend connection whether its client is still connected. Otherwise the sender is dropped.
    pub ask_presence: Box<dyn Fn(u64, oneshot::Sender<()>) + Send + Sync>,
}

/// Collects the audit lines of one run of a script. A run that is repeated or undone is dropped without any line.
pub trait ScriptAudit {
    /// Records a command that the script is about to run.
    fn record_call(&mut self, spec: &Spec, arguments: Arguments<'_>);
    /// Records a command that the user may not run.
    fn record_refusal(&mut self, spec: &Spec, arguments: Arguments<'_>);
    /// Writes the lines.
    fn write(self: Box<Self>);
}

/// Runs INFO with these arguments.
type InfoHook = dyn Fn(Arguments<'_>, &mut Reply) + Send + Sync;

/// The callback for a command that the ACL denies in a script: see [`StatsHooks::denied`].
pub type ScriptDeniedHook = dyn Fn(u64, &User, Reason, &[u8]) + Send + Sync;

impl Default for StatsHooks {
    /// Returns hooks that know no client names and treat no directive as secret.
    fn default() -> Self {
        Self {
            client: Box::new(|_| <(String, String)>::default()),
            is_secret: |_| false,
            denied: Box::new(|_, _, _, _| ()),
            audit_script: Box::new(|_| None),
            check_blocked: None,
            ask_presence: Box::new(|_, present| present.send(()).unwrap_or_default()),
        }
    }
}

/// The counters of one I/O thread. They are aligned to two cache lines, because some processors fetch lines in pairs.
#[derive(Default)]
#[repr(align(128))]
pub struct IoCounters {
    /// Commands that have run.
    pub commands: AtomicU64,
    /// Bytes received from clients.
    pub bytes_in: AtomicU64,
    /// Bytes sent to clients.
    pub bytes_out: AtomicU64,
    /// Socket reads.
    pub reads: AtomicU64,
    /// Socket writes.
    pub writes: AtomicU64,
    /// Keys that reads have found.
    pub hits: AtomicU64,
    /// Keys that reads have not found.
    pub misses: AtomicU64,
    /// The time from the arrival of a command to its reply.
    pub latency: Histogram,
}

/// A command that has run.
pub struct ExecutedCommand<'a> {
    /// The position of the command's row in the command table.
    pub position: RowNumber,
    /// The command's row.
    pub spec: &'a Spec,
    /// The command's arguments.
    pub arguments: Arguments<'a>,
    /// How long the command ran, if it was timed.
    pub nanoseconds: Option<u64>,
    /// The command's reply.
    pub reply: &'a [u8],
    /// The id of the client that sent the command.
    pub client: u64,
}

impl ExecutedCommand<'_> {
    fn request_bytes(&self) -> u64 {
        self.arguments.raw().len() as u64
    }

    fn reply_bytes(&self) -> u64 {
        self.reply.len() as u64
    }
}

/// The rates per second between two calls of [`Stats::rates`].
#[derive(Clone, Copy, Default)]
pub struct Rates {
    since_ms: u64,
    sums: [u64; 3],
    /// Commands, bytes received and bytes sent, each per second.
    pub per_second: [f64; 3],
}

impl Stats {
    /// Creates statistics with all counters at 0.
    pub fn new(names: StatsHooks) -> Self {
        Self { names, ..Self::default() }
    }

    /// Sets how scripts run INFO. Only the first call has an effect.
    pub fn set_info(&self, info: Box<InfoHook>) {
        self.info.get_or_init(|| info);
    }

    /// Runs INFO for a script.
    pub(crate) fn write_info(&self, arguments: Arguments<'_>, reply: &mut Reply) {
        match self.info.get() {
            Some(info) => info(arguments, reply),
            None => reply.error("ERR INFO is not available before the node has started"),
        }
    }

    /// Reports that the ACL denied a command in a script of this client.
    pub(crate) fn denied(&self, client: u64, user: &User, reason: Reason, object: &[u8]) {
        (self.names.denied)(client, user, reason, object);
    }

    pub(crate) fn audit_script(&self, client: u64) -> Option<Box<dyn ScriptAudit>> {
        (self.names.audit_script)(client)
    }

    /// The address of a client; empty if it has disconnected.
    pub(crate) fn client_address(&self, client: u64) -> String {
        (self.names.client)(client).0
    }

    /// Returns the check for blocked commands: see [`StatsHooks::check_blocked`].
    pub(crate) fn check_blocked(&self) -> Option<Arc<CheckBlocked>> {
        self.names.check_blocked.clone()
    }

    /// Asks whether a proxy client is still connected: see [`StatsHooks::ask_presence`].
    pub(crate) fn ask_presence(&self, client: u64) -> oneshot::Receiver<()> {
        let (present, answer) = oneshot::channel();
        (self.names.ask_presence)(client, present);
        answer
    }

    /// The counters of the I/O thread with this number.
    pub fn of(&self, io: u16) -> &IoCounters {
        &self.counts[usize::from(io) % IO_COUNTER_SETS]
    }

    /// The counters of the apply thread.
    pub(crate) fn of_apply(&self) -> &IoCounters {
        &self.counts[IO_COUNTER_SETS - 1]
    }

    /// Commands that have run.
    pub fn commands(&self) -> u64 {
        self.sum(|counts| &counts.commands)
    }

    /// Bytes received from clients.
    pub fn bytes_in(&self) -> u64 {
        self.sum(|counts| &counts.bytes_in)
    }

    /// Bytes sent to clients.
    pub fn bytes_out(&self) -> u64 {
        self.sum(|counts| &counts.bytes_out)
    }

    /// Socket reads.
    pub fn reads(&self) -> u64 {
        self.sum(|counts| &counts.reads)
    }

    /// Socket writes.
    pub fn writes(&self) -> u64 {
        self.sum(|counts| &counts.writes)
    }

    /// Keys that reads have found.
    pub fn hits(&self) -> u64 {
        self.sum(|counts| &counts.hits)
    }

    /// Keys that reads have not found.
    pub fn misses(&self) -> u64 {
        self.sum(|counts| &counts.misses)
    }

    /// The time from the arrival of a command to its reply.
    pub fn client_latency(&self) -> Distribution {
        Distribution::of(self.counts.iter().map(|counts| &counts.latency))
    }

    fn sum(&self, counter: impl Fn(&IoCounters) -> &AtomicU64) -> u64 {
        self.counts.iter().map(|counts| counter(counts).load(Ordering::Relaxed)).sum()
    }

    /// Creates and registers the per-command statistics of one thread.
    pub fn tally(&self) -> Arc<Tally> {
        let tally = Arc::new(Tally::new(Arc::clone(&self.tracks_latency)));
        self.tallies.lock().push(Arc::clone(&tally));
        tally
    }

    /// Sets `latency-tracking`.
    pub fn set_latency_tracking(&self, is_wanted: bool) {
        self.tracks_latency.store(is_wanted, Ordering::Relaxed);
    }

    /// Whether the next call of a command is to be timed.
    pub fn times(&self, tally: &Tally, position: RowNumber) -> bool {
        tally.times(position, &self.slow) || self.hot_keys.is_active()
    }

    /// Counts a command that has run. `now_ms` is called only if a log, LATENCY or HOTKEYS records the command.
    pub fn ran(&self, tally: &Tally, ran: &ExecutedCommand<'_>, now_ms: impl Fn() -> u64) {
        if self.hot_keys.is_active() {
            self.hot_keys.ran(ran, now_ms());
        }
        self.count(tally, ran, now_ms);
    }

    /// Like [`Self::ran`], without HOTKEYS. The shards sample the writes of a transaction when they apply them.
    #[inline]
    pub fn count(&self, tally: &Tally, ran: &ExecutedCommand<'_>, now_ms: impl Fn() -> u64) {
        let failed = ran.reply.first() == Some(&b'-');
        tally.called(ran.position, ran.nanoseconds, failed);
        if failed {
            self.error(ran.reply);
        }
        let is_slow = |time: u64| self.slow.wants(time / 1000) || self.latency.wants(time);
        if ran.nanoseconds.is_some_and(is_slow)
            || self.large_requests.wants(ran.request_bytes())
            || self.large_replies.wants(ran.reply_bytes())
        {
            self.record(ran, now_ms() / 1000);
        }
    }

    /// Adds a command to each command log whose threshold it reaches, and to the latency monitor. `time` is in seconds
    /// since 1970.
    #[cold]
    fn record(&self, ran: &ExecutedCommand<'_>, time: u64) {
        if let Some(nanoseconds) = ran.nanoseconds.filter(|&nanoseconds| self.latency.wants(nanoseconds)) {
            let event = if ran.spec.flags.contains(Flags::FAST) { "fast-command" } else { "command" };
            self.latency.add(event, time, nanoseconds);
        }
        if ran.spec.flags.contains(Flags::SKIP_SLOWLOG) {
            return;
        }
        for (log, amount) in [
            (&self.slow, ran.nanoseconds.map(|nanoseconds| nanoseconds / 1000)),
            (&self.large_requests, Some(ran.request_bytes())),
            (&self.large_replies, Some(ran.reply_bytes())),
        ] {
            if let Some(amount) = amount.filter(|&amount| log.wants(amount)) {
                log.add(time, amount, ran, &self.names, &self.shortening);
            }
        }
    }

    /// Counts an error that a client got. `reply` is the encoded error.
    pub fn error(&self, reply: &[u8]) {
        self.error_count.fetch_add(1, Ordering::Relaxed);
        self.errors.lock().add(reply);
    }

    /// How often each error code was sent.
    pub fn errors(&self) -> BTreeMap<String, u64> {
        self.errors.lock().0.clone()
    }

    /// The per-command statistics, summed over all threads and indexed like the command table.
    pub fn totals(&self) -> Vec<Totals> {
        // Lock first. A reset after the counters were read would make `forgotten` greater than the totals.
        let forgotten = self.forgotten.lock();
        let mut totals = self.all_time();
        for (total, forgotten) in totals.iter_mut().zip(forgotten.iter()) {
            total.subtract(forgotten);
        }
        totals
    }

    fn all_time(&self) -> Vec<Totals> {
        let mut totals: Vec<Totals> = commands::counted_rows().map(|_| Totals::default()).collect();
        for tally in self.tallies.lock().iter() {
            tally.add_to(&mut totals);
        }
        totals
    }

    /// The current rates. They are recomputed if they are at least half a second old.
    pub fn rates(&self, now_ms: u64) -> Rates {
        let mut rates = self.rates.lock();
        let passed_ms = now_ms.saturating_sub(rates.since_ms);
        if passed_ms >= 500 {
            let sums = [self.commands(), self.bytes_in(), self.bytes_out()];
            #[expect(clippy::cast_precision_loss, reason = "shown with two decimals")]
            let rate = |position: usize| {
                sums[position].saturating_sub(rates.sums[position]) as f64 * 1000.0 / passed_ms as f64
            };
            // The first call has no earlier sample to compare with.
            let per_second = if rates.since_ms == 0 { [0.0; 3] } else { [rate(0), rate(1), rate(2)] };
            *rates = Rates { since_ms: now_ms, sums, per_second };
        }
        *rates
    }

    /// Resets all statistics, for CONFIG RESETSTAT.
    pub fn reset(&self) {
        for counts in &self.counts {
            let IoCounters { commands, bytes_in, bytes_out, reads, writes, hits, misses, latency: _ } = counts;
            for counter in [commands, bytes_in, bytes_out, reads, writes, hits, misses] {
                counter.store(0, Ordering::Relaxed);
            }
        }
        self.error_count.store(0, Ordering::Relaxed);
        self.errors.lock().0.clear();
        *self.rates.lock() = Rates::default();
        *self.forgotten.lock() = self.all_time();
    }
}
