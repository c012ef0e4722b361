//! Apply: runs committed entries on the keyspace, on a thread of its own.
//!
//! The new state depends only on the old state and the entry: not on configuration, not on a clock, not on who leads.
//! An entry that cannot be read stops the process.
//!
//! # Cursors
//!
//! On the node that proposed an entry, its batch is still there and tells who gets the replies. Two cursors then move
//! side by side, `reader` over the items of the entry and `ops` over the batch:
//!
//! ```text
//! reader    | SET a   | BLPOP q    |         | SET b   |      the items of the entry
//! ops       | Item    | Blocked(7) | Read    | Item    |      Read takes its command from batch.reads
//! replies   | run 1   | client     | run 1   | run 2   |
//! ```
//! On all other replicas there is only `reader`, and no reply is written. A third cursor, [`Ahead`], loads the keys of
//! the next items into the processor's cache before they run.

mod ahead;
mod blocked;
mod eviction;
mod feed;
mod import;
mod moves;
mod reclaim;
mod reporting;
mod scripts;
mod users;

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use commands::{Handler, NOT_SERVED, Spec};
use keyspace::{Context, Keyspace};
use parking_lot::RwLockWriteGuard;
use raft::{Clock, CommittedEntry, LogId, SnapshotReader};
use resp::{ArgumentRanges, Arguments, Reply};
use tokio::sync::{mpsc, oneshot};

use crate::batch::{Batch, Op};
use crate::data::{Data, change_fence};
use crate::entry::{
    ALL_DATABASES, CommandHead, EntryError, EntryKind, Header, IMPORT_FORMAT, Item, MOVES_FORMAT, PreconditionRef,
    Reader, SCRIPTS_FORMAT, USERS_FORMAT,
};
use crate::evictor::Evictor;
use crate::fence::Fence;
use crate::inbox::{Delivery, Route};
use crate::publication::Publication;
use crate::scripts::{Caller, FUNCTIONS_CHANGED, Functions};
use crate::settings::ShardSettings;
use crate::shard::{BatchOwner, Shard};
use crate::snapshot::{self, Encoder, FrozenState, OwnerPart};
use crate::state::{LastAccepted, ShardState};
use crate::stats::Ran;
use crate::users::USERS_CHANGED;
use ahead::Ahead;
pub use blocked::BlockingRead;
pub use feed::FeedCopy;
use feed::Telling;
use reclaim::{Garbage, Reclaim};
use reporting::Reporting;

/// After so many commands waiting readers get the lock,
const COMMANDS_PER_TURN: u32 = 64;
/// or after so much time.
const TURN_NS: u64 = 50_000;
/// How many jobs may wait for the apply thread. Raft waits for each of its own, so there are never many.
const JOBS_MAX: usize = 64;
/// How many large values may wait to be freed.
const GARBAGE_MAX: usize = 64;
/// How many due keys are removed before the commands of an entry. The rest follow with the next entries.
const DUE_KEYS_PER_ENTRY: usize = 64;

/// What the apply thread has to do, in order.
enum Job {
    Apply(Vec<CommittedEntry<BatchOwner>>, oneshot::Sender<()>),
    Freeze(oneshot::Sender<FrozenState>),
    Install(u64, Pin<Box<dyn Future<Output = io::Result<ShardState>> + Send>>, oneshot::Sender<io::Result<()>>),
    Sleep(Duration, oneshot::Sender<()>),
    Read(Box<BlockingRead>),
    Copy(oneshot::Sender<Option<FeedCopy>>),
}

/// Called whenever the settings of the shard have changed.
pub type OnSettings = Box<dyn Fn(&ShardSettings) + Send>;

/// The handle of an apply thread.
#[derive(Clone)]
pub struct Machine {
    jobs: mpsc::Sender<Job>,
}

impl Machine {
    /// A machine and the work of its two threads: the first applies entries, the second encodes snapshots and frees
    /// large values.
    pub(crate) fn new<C: Clock>(
        shard: Arc<Shard>,
        clock: C,
        on_settings: OnSettings,
    ) -> (Self, impl Future<Output = ()>, impl Future<Output = ()>) {
        let (jobs, mut queue) = mpsc::channel(JOBS_MAX);
        let (garbage, mut garbage_queue) = mpsc::channel(GARBAGE_MAX);
        let freed_for = Arc::clone(&shard);
        let freeing = async move {
            while let Some(Garbage { what, objects }) = garbage_queue.recv().await {
                drop(what);
                freed_for.freeing.fetch_sub(objects, Ordering::Relaxed);
                freed_for.freed.fetch_add(objects, Ordering::Relaxed);
            }
        };
        let (encoder, encoding) = snapshot::encoder();
        let reclaiming = async move {
            tokio::join!(freeing, encoding);
        };
        let work = async move {
            let reclaim = Reclaim { queue: garbage, shard: Arc::clone(&shard) };
            let mut apply = Apply::new(shard, clock, on_settings, reclaim, encoder);
            while let Some(job) = queue.recv().await {
                apply.run(job).await;
            }
        };
        (Self { jobs }, work, reclaiming)
    }

    /// Stops the apply thread of this node for this time (DEBUG SLEEP).
    pub async fn sleep(&self, time: Duration) {
        let (done, woken) = oneshot::channel();
        if self.jobs.send(Job::Sleep(time, done)).await.is_ok() {
            // The thread ends only with the node.
            let _ = woken.await;
        }
    }

    /// Runs a command that only reads, and blocks its client if it finds nothing. The reply comes through the inbox.
    pub async fn read_or_block(&self, read: BlockingRead) {
        // Without its apply thread the node is stopping, and its connections with it.
        drop(self.jobs.send(Job::Read(Box::new(read))).await);
    }

    async fn ask<T>(&self, job: Job, answer: oneshot::Receiver<T>) -> Option<T> {
        self.jobs.send(job).await.ok()?;
        answer.await.ok()
    }
}

impl raft::Machine for Machine {
    type Owner = BatchOwner;
    type Frozen = FrozenState;

    async fn apply(&mut self, entries: Vec<CommittedEntry<BatchOwner>>) {
        let (done, applied) = oneshot::channel();
        // Without its apply thread the node is stopping. The owners are dropped, and answer their clients.
        self.ask(Job::Apply(entries, done), applied).await;
    }

    async fn freeze(&mut self) -> FrozenState {
        let (done, frozen) = oneshot::channel();
        match self.ask(Job::Freeze(done), frozen).await {
            Some(frozen) => frozen,
            None => std::future::pending().await,
        }
    }

    async fn install<R: SnapshotReader>(&mut self, last: LogId, chunks: R) -> io::Result<()> {
        let (done, installed) = oneshot::channel();
        let decoding = Box::pin(snapshot::decode(chunks));
        let stopped = || Err(io::Error::other("the node is stopping"));
        self.ask(Job::Install(last.index, decoding, done), installed).await.unwrap_or_else(stopped)
    }
}

struct Apply<C> {
    shard: Arc<Shard>,
    clock: C,
    last_accepted: LastAccepted,
    applied_index: u64,
    settings: ShardSettings,
    on_settings: OnSettings,
    reclaim: Reclaim,
    evictor: Evictor,
    encoder: Encoder,
    ranges: ArgumentRanges,
    read_ranges: ArgumentRanges,
    deliveries: Vec<Delivery>,
}

impl<C: Clock> Apply<C> {
    fn new(shard: Arc<Shard>, clock: C, on_settings: OnSettings, reclaim: Reclaim, encoder: Encoder) -> Self {
        let deliveries = (0..shard.io_threads()).map(|_| Delivery::default()).collect();
        let (ranges, read_ranges) = (ArgumentRanges::default(), ArgumentRanges::default());
        let (last_accepted, settings) = (LastAccepted::default(), ShardSettings::default());
        Self {
            shard,
            clock,
            last_accepted,
            applied_index: 0,
            settings,
            on_settings,
            reclaim,
            evictor: Evictor::new(),
            encoder,
            ranges,
            read_ranges,
            deliveries,
        }
    }

    async fn run(&mut self, job: Job) {
        match job {
            Job::Apply(entries, done) => {
                self.apply(entries);
                let _ = done.send(());
            }
            Job::Freeze(done) => {
                let (keyspace, fence, scripts, moves, import, feed) = {
                    let data = self.shard.data.read();
                    self.shard.frozen_revision.store(data.revision(), Ordering::Relaxed);
                    let Data { fence, scripts, moves, import, feed, .. } = &*data;
                    (data.freeze_all(), fence.clone(), scripts.clone(), moves.clone(), import.clone(), feed.clone())
                };
                let saving = Arc::clone(&self.shard.saving);
                let rest = OwnerPart {
                    settings: &self.settings,
                    last_accepted: self.last_accepted,
                    fence: &fence,
                    scripts: &scripts,
                    import: import.as_ref(),
                    feed: feed.as_ref(),
                    moves: &moves,
                };
                let begun = self.encoder.begin(keyspace, &rest, saving).await;
                let _ = done.send(begun);
            }
            Job::Install(last, decoding, done) => {
                let installed = decoding.await.map(|state| self.replace(last, state));
                let _ = done.send(installed);
            }
            Job::Sleep(time, done) => {
                tokio::time::sleep(time).await;
                let _ = done.send(());
            }
            Job::Read(read) => self.read_or_block(*read),
            Job::Copy(done) => drop(done.send(FeedCopy::take(&self.shard))),
        }
    }

    fn replace(&mut self, last: u64, mut state: ShardState) {
        self.applied_index = last;
        self.last_accepted = state.last_accepted;
        self.settings = state.settings;
        (self.on_settings)(&self.settings);
        state.keyspace.set_accesses(self.settings.accesses());
        for revision in [&self.shard.frozen_revision, &self.shard.saved_revision] {
            revision.store(state.keyspace.revision(), Ordering::Relaxed);
        }
        for (has_any, format) in [
            (!state.scripts.is_new(), SCRIPTS_FORMAT),
            (!state.moves.is_new(), MOVES_FORMAT),
            (state.import.is_some() || state.feed.is_some(), IMPORT_FORMAT),
            (self.settings.users.version > 0 || !state.scripts.callers.is_empty(), USERS_FORMAT),
        ] {
            if has_any {
                self.shard.formats.note(format).expect("what was read can be read");
            }
        }
        self.shard.held_slots.follow(&state.moves);
        let ShardState { keyspace, fence, scripts, moves, import, feed, .. } = state;
        self.shard.backlog.restart(feed.as_ref());
        let data = Data { keyspace, fence, scripts, moves, import, feed };
        let old = std::mem::replace(&mut *self.shard.data.write(), data);
        self.shard.renew_interest();
        self.shard.report_all_changed();
        self.publish();
        self.reclaim.free(0, old.keyspace);
        if self.shard.has_blocked() {
            let (shard, clock, reclaim) = (Arc::clone(&self.shard), self.clock.clone(), self.reclaim.clone());
            let mut turn = Turn::new(&shard, &clock, &reclaim);
            turn.touch_all();
            shard.redirect_fenced_out(&turn.data);
            shard.deliver_each(std::mem::take(&mut turn.answers));
        }
    }

    fn apply(&mut self, entries: Vec<CommittedEntry<BatchOwner>>) {
        let mut owners = Vec::with_capacity(entries.len());
        let shard = Arc::clone(&self.shard);
        let clock = self.clock.clone();
        let reclaim = self.reclaim.clone();
        let mut turn = Turn::new(&shard, &clock, &reclaim);
        for entry in entries {
            owners.extend(self.apply_entry(entry, &mut turn));
        }
        let answers = std::mem::take(&mut turn.answers);
        let due = if turn.ready.is_empty() { Vec::new() } else { shard.ready(&turn.ready, &turn.data) };
        let report = turn.reporting.finish();
        turn.finish_feed(self.applied_index);
        drop(turn);
        // BEFORE anybody learns that the entries are applied.
        let gate = shard.report(report);
        // AFTER the data is unlocked: this locks the open batch.
        shard.make_due(due);
        self.publish();
        for (route, reply) in answers {
            self.deliveries[usize::from(route.io)].add(route, &reply);
        }
        let index = self.applied_index;
        let deliveries = self.deliveries.iter_mut().map(|delivery| Delivery {
            index,
            gate: gate.clone(),
            ..std::mem::take(delivery)
        });
        shard.deliver(deliveries);
        owners.into_iter().for_each(BatchOwner::finish);
        self.evictor.choose(&self.shard, &self.settings, &self.clock);
    }

    /// Applies one entry. Returns its owner, which must be finished when the effects are visible.
    fn apply_entry(&mut self, entry: CommittedEntry<BatchOwner>, turn: &mut Turn<'_, C>) -> Option<BatchOwner> {
        self.applied_index = entry.id.index;
        let payload = entry.payload?;
        let opened = Reader::open(&payload, &mut self.ranges);
        let (header, mut reader) = opened.unwrap_or_else(|why| panic!("entry {}: {why}", entry.id));
        turn.shard.formats.note(header.version).unwrap_or_else(|why| panic!("entry {}: {why}", entry.id));
        let mut owner = entry.owner;
        if !self.last_accepted.accept(entry.id.term, header.sequence) {
            return owner;
        }
        // While data is imported, only its source removes keys.
        let due_max = if turn.data.import.is_some() { 0 } else { DUE_KEYS_PER_ENTRY };
        turn.data.remove_due(header.now_ms, due_max);
        let batch = owner.as_mut().and_then(BatchOwner::take);
        turn.handle_effects();
        turn.begin_feed_entry();
        turn.serve_blocked_reads();
        let mut position = EntryPosition { header, number: 0, is_import: false };
        turn.ahead.begin(header.items);
        turn.databases = header.databases;
        let result = match (header.kind, &batch) {
            (EntryKind::Settings, _) => {
                let applied = settings(&mut self.settings, &mut turn.data, &mut reader, header);
                (self.on_settings)(&self.settings);
                batch.iter().for_each(|batch| acknowledge(batch, &mut self.deliveries, Ok(())));
                applied
            }
            (EntryKind::Fence, _) => {
                let applied = move_fence(&mut turn.data, &mut reader, header);
                turn.shard.redirect_fenced_out(&turn.data);
                turn.renew_interest();
                // What a client has read of a slot that has left may be changed elsewhere.
                turn.reporting.all_changed();
                applied
            }
            (EntryKind::Moves, _) => moves::step(turn, &mut reader, header),
            (EntryKind::Feed, _) => feed::go_on(turn, &mut reader),
            (EntryKind::Functions, _) => functions(&mut turn.data, &mut reader).map(|is_news| {
                turn.tell_functions(is_news);
                let result = if is_news { Ok(()) } else { Err(FUNCTIONS_CHANGED) };
                batch.iter().for_each(|batch| acknowledge(batch, &mut self.deliveries, result));
            }),
            (EntryKind::Users, _) => users::replace_users(&mut self.settings, &mut reader).map(|is_news| {
                if is_news {
                    (self.on_settings)(&self.settings);
                }
                let result = if is_news { Ok(()) } else { Err(USERS_CHANGED) };
                batch.iter().for_each(|batch| acknowledge(batch, &mut self.deliveries, result));
            }),
            (EntryKind::Import, own) => import::import(turn, &mut reader, &mut position, own.is_some()),
            (EntryKind::Commands, own) if header.is_eviction() => {
                eviction::evict(turn, &mut reader, &mut position, own.is_some())
            }
            (EntryKind::Commands, None) => silently(turn, &mut reader, &mut position),
            (EntryKind::Commands, Some(batch)) => {
                answering(turn, &mut reader, &mut position, batch, &mut self.read_ranges, &mut self.deliveries)
            }
        };
        result.unwrap_or_else(|why| panic!("entry {}: {why}", entry.id));
        owner
    }

    /// Publishes what others read without the lock. Called when the effects are visible, before any client gets a
    /// reply.
    fn publish(&self) {
        let (deadline, expires, bytes) = {
            let data = self.shard.data.read();
            self.shard.revision.store(data.revision(), Ordering::Relaxed);
            self.shard.clock_ms.store(data.clock_ms(), Ordering::Relaxed);
            self.shard.serves_any.store(data.serves_any(), Ordering::Relaxed);
            self.shard.imported.is_incomplete.store(data.is_incomplete(), Ordering::Relaxed);
            self.shard.imported.is_importing.store(data.import.is_some(), Ordering::Relaxed);
            let deadline = data.next_deadline_ms().filter(|_| data.import.is_none());
            (deadline, data.expires_actively(), data.allocated_bytes())
        };
        self.shard.data_bytes.store(bytes as u64, Ordering::Relaxed);
        self.evictor.note(&self.shard, &self.settings, &self.clock);
        self.shard.expires_actively.store(expires, Ordering::Relaxed);
        self.shard.next_deadline_ms.store(deadline.unwrap_or(u64::MAX), Ordering::Relaxed);
        self.shard.applied(self.applied_index, self.last_accepted.term, self.last_accepted.sequence);
    }
}

/// The data while apply has its lock. Between commands, waiting readers get the lock now and then.
struct Turn<'a, C> {
    shard: &'a Shard,
    data: RwLockWriteGuard<'a, Data>,
    clock: &'a C,
    reclaim: &'a Reclaim,
    commands: u32,
    since_ns: u64,
    /// The client of the running command, if it gets a reply.
    client: Option<u64>,
    /// The running command does not count as an access of its keys.
    no_touch: bool,
    /// The running command may block its client. It is not counted in statistics if it finds nothing.
    may_block: bool,
    /// Keys that somebody waits for and that the running item has changed.
    touched: Vec<(u8, Box<[u8]>)>,
    /// Keys that somebody waits for and that earlier items have changed. At the end, commands that wait to pop
    /// something there are launched.
    ready: Vec<(u8, Box<[u8]>)>,
    /// Replies to clients that were blocked.
    answers: Vec<(Route, Vec<u8>)>,
    /// What scripts of the running commands' client have published.
    published: Vec<Publication>,
    /// How many databases scripts of this entry may use.
    databases: u8,
    /// The client of the running command tracks what it reads.
    is_tracked: bool,
    /// The restricted user who runs the script.
    caller: Option<Caller>,
    reporting: Reporting,
    telling: Telling,
    ahead: Ahead,
}

impl<'a, C: Clock> Turn<'a, C> {
    fn new(shard: &'a Shard, clock: &'a C, reclaim: &'a Reclaim) -> Self {
        let (data, since_ns) = (shard.data.write(), clock.monotonic_ns());
        let mut turn = Self {
            shard,
            data,
            clock,
            reclaim,
            commands: 0,
            since_ns,
            client: None,
            no_touch: false,
            may_block: false,
            touched: Vec::new(),
            ready: Vec::new(),
            answers: Vec::new(),
            published: Vec::new(),
            databases: ALL_DATABASES,
            is_tracked: false,
            caller: None,
            reporting: Reporting::default(),
            telling: Telling::default(),
            ahead: Ahead::default(),
        };
        turn.renew_interest();
        turn
    }

    /// The context of the next command of an entry.
    fn context(&self, position: &mut EntryPosition, database: u8) -> Context {
        let mut context = position.context(&self.data, database);
        context.no_touch = self.no_touch;
        context
    }

    /// Counts what expired, notes which keys have changed, and has old values freed.
    fn handle_effects(&mut self) {
        let mut effects = self.data.keyspace.take_effects();
        if effects.expired_count > 0 {
            self.shard.expired.fetch_add(effects.expired_count as u64, Ordering::Relaxed);
        }
        if effects.expired_fields_count > 0 {
            self.shard.expired_fields.fetch_add(effects.expired_fields_count as u64, Ordering::Relaxed);
        }
        self.note_for_feed(&effects);
        self.reporting.take(&mut effects, self.client);
        if effects.changed {
            self.note_touched(&mut effects);
        }
        if !effects.discarded.is_empty() || !effects.flushed.is_empty() {
            let flushed: usize = effects.flushed.iter().map(|database| database.key_count()).sum();
            self.reclaim.free(effects.discarded.len() + flushed, (effects.discarded, effects.flushed));
        }
    }

    /// Runs a command, and counts it in statistics if a client gets the reply.
    fn count(
        &mut self,
        spec: &Spec,
        arguments: Arguments<'_>,
        context: &Context,
        reply: &mut Reply,
        run: impl FnOnce(&mut Self, &mut Reply),
    ) {
        let Some(client) = self.client else { return run(self, reply) };
        let (stats, tally, clock) = (&self.shard.stats, &self.shard.tally, self.clock);
        let (place, mark) = (commands::place_of(spec), reply.mark());
        let start_ns = stats.times(tally, place).then(|| clock.monotonic_ns());
        run(self, reply);
        if self.may_block && commands::is_null(reply.since(mark)) {
            return;
        }
        let nanoseconds = start_ns.map(|start| clock.monotonic_ns().saturating_sub(start));
        let ran = Ran { place, spec, arguments, nanoseconds, reply: reply.since(mark), client };
        stats.ran(tally, &ran, || clock.wall_ms());
        if matches!(spec.handler, Handler::Read(_)) {
            stats.of_apply().hits.fetch_add(context.hits.get().into(), Ordering::Relaxed);
            stats.of_apply().misses.fetch_add(context.misses.get().into(), Ordering::Relaxed);
        }
    }

    /// The error for a command on a slot that is not served: where it is served now, if that is known.
    fn not_served(&self, spec: &Spec, arguments: Arguments<'_>) -> String {
        let slot = self.client.and_then(|client| Some((commands::slot_of(spec, arguments).ok()??, client)));
        let moved = slot.and_then(|(slot, client)| self.shard.elsewhere(slot, client));
        moved.unwrap_or_else(|| NOT_SERVED.to_owned())
    }

    /// Called between commands.
    fn let_readers_in(&mut self) {
        self.end_feed_item();
        self.commands += 1;
        // Reading the clock costs as much as a small command, so do it every fourth time.
        let time_is_up = self.commands.is_multiple_of(4) && self.clock.monotonic_ns() - self.since_ns >= TURN_NS;
        if self.commands >= COMMANDS_PER_TURN || time_is_up {
            // With the standard library's lock, readers waited for up to 139 ms. This hands the lock to them, and is
            // cheap if there are none.
            RwLockWriteGuard::bump(&mut self.data);
            self.renew_interest();
            self.commands = 0;
            self.since_ns = self.clock.monotonic_ns();
        }
    }
}

/// The position of a command in its entry, from which its context is made.
struct EntryPosition {
    header: Header,
    number: u64,
    /// Its commands ignore deadlines: where they come from, the keys were there.
    is_import: bool,
}

impl EntryPosition {
    fn context(&mut self, keyspace: &Keyspace, database: u8) -> Context {
        self.number += 1;
        // Every command of an entry needs a seed of its own. The generator mixes it well.
        let seed = self.header.seed ^ self.number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let now_ms = if self.is_import { 0 } else { keyspace.clock_ms() };
        Context::of_read(usize::from(database), now_ms, keyspace.clock_ms(), seed)
    }
}

type Applied = Result<(), EntryError>;

fn silently<C: Clock>(turn: &mut Turn<'_, C>, reader: &mut Reader<'_>, position: &mut EntryPosition) -> Applied {
    let mut reply = turn.unread_reply();
    for _ in 0..position.header.items {
        run_item(turn, reader, position, &mut reply)?;
        reply.clear();
    }
    Ok(())
}

fn answering<C: Clock>(
    turn: &mut Turn<'_, C>,
    reader: &mut Reader<'_>,
    position: &mut EntryPosition,
    batch: &Batch,
    read_ranges: &mut ArgumentRanges,
    deliveries: &mut [Delivery],
) -> Applied {
    let mut ops = batch.ops.iter().peekable();
    run_launched(turn, reader, position, &mut ops)?;
    for run in &batch.runs {
        let delivery = &mut deliveries[usize::from(run.route.io)];
        let mut reply = Reply::over(std::mem::take(&mut delivery.bytes), run.protocol);
        (turn.client, turn.no_touch, turn.is_tracked) = (Some(run.route.client), run.no_touch, run.is_tracked);
        let mut is_blocked = false;
        for _ in 0..run.ops {
            match *ops.next().expect("a run has as many ops as it says") {
                Op::Item => run_item(turn, reader, position, &mut reply)?,
                Op::MayBlock => is_blocked = turn.run_or_block(reader, position, run, &mut reply)?,
                Op::Blocked(_) => unreachable!("they are taken with the op in front of them"),
                Op::Read { database, start, end } => {
                    let raw = &batch.reads[start as usize..end as usize];
                    ride(turn, read_ranges, raw, database, position.header.seed, &mut reply);
                }
            }
            run_launched(turn, reader, position, &mut ops)?;
        }
        delivery.bytes = reply.into_bytes();
        delivery.published.append(&mut turn.published);
        if is_blocked {
            delivery.blocked.push(run.route);
        } else {
            delivery.parts.push((run.route, delivery.bytes.len()));
        }
    }
    (turn.client, turn.no_touch, turn.is_tracked) = (None, false, false);
    Ok(())
}

/// Runs the commands of blocked clients that come next.
fn run_launched<'o, C: Clock>(
    turn: &mut Turn<'_, C>,
    reader: &mut Reader<'_>,
    position: &mut EntryPosition,
    ops: &mut std::iter::Peekable<impl Iterator<Item = &'o Op>>,
) -> Applied {
    while let Some(Op::Blocked(number)) = ops.next_if(|op| matches!(op, Op::Blocked(_))) {
        turn.run_blocked(*number, reader, position)?;
    }
    Ok(())
}

fn run_item<C: Clock>(
    turn: &mut Turn<'_, C>,
    reader: &mut Reader<'_>,
    position: &mut EntryPosition,
    reply: &mut Reply,
) -> Applied {
    turn.ahead.maybe_fetch(reader, &turn.data);
    match reader.item()? {
        Item::Command => {
            let (head, arguments) = reader.command()?;
            let context = turn.context(position, head.database);
            run_command(turn, head, arguments, &context, reply);
        }
        Item::Transaction { preconditions, commands } => {
            let served = turn.data.fence == Fence::All
                || admits_all(&turn.data.fence, reader.fork(&mut ArgumentRanges::default()), commands)?;
            let holds = served && preconditions.iter().all(|condition| holds(&turn.data, condition));
            if holds {
                reply.array(commands as usize);
            } else if served {
                reply.null_array();
            } else {
                reply.error(NOT_SERVED);
            }
            for _ in 0..commands {
                let (head, arguments) = reader.command()?;
                let context = turn.context(position, head.database);
                if holds {
                    run_command(turn, head, arguments, &context, reply);
                }
            }
        }
    }
    if !turn.touched.is_empty() {
        turn.serve_blocked_reads();
    }
    // The commands of an import may be a transaction of the source.
    if !position.is_import {
        turn.let_readers_in();
    }
    Ok(())
}

/// Whether the shard serves the slots of all these commands. A transaction runs as a whole or not at all.
fn admits_all(fence: &Fence, mut reader: Reader<'_>, commands: u32) -> Result<bool, EntryError> {
    for _ in 0..commands {
        let (_, arguments) = reader.command()?;
        if commands::resolve(arguments).is_ok_and(|spec| !fence.admits(spec, arguments)) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn holds(keyspace: &Keyspace, condition: &PreconditionRef<'_>) -> bool {
    let context = Context::of_entry(usize::from(condition.database), keyspace.clock_ms(), 0);
    keyspace.is_unchanged(&context, condition.key, condition.mark)
}

/// Runs one command of an entry. In a transaction it may be a read.
fn run_command<C: Clock>(
    turn: &mut Turn<'_, C>,
    head: CommandHead,
    arguments: Arguments<'_>,
    context: &Context,
    reply: &mut Reply,
) {
    if head.has_rules {
        return users::run_with_rules(turn, head, arguments, context, reply);
    }
    match commands::resolve(arguments) {
        Ok(spec) if !turn.data.fence.admits(spec, arguments) => return reply.error(turn.not_served(spec, arguments)),
        Ok(spec) if let Handler::Script(command) = spec.handler => {
            turn.count(spec, arguments, context, reply, |turn, reply| {
                turn.script_command(command, head, arguments, context, reply);
            });
        }
        Ok(spec) => {
            turn.count(spec, arguments, context, reply, |turn, reply| {
                turn.run_write(spec, arguments, context, reply);
            });
            turn.handle_effects();
            return turn.note_uses(spec, arguments, context);
        }
        // It was resolved by the same table before it was sealed.
        Err(error) => reply.error(error.to_string()),
    }
    turn.handle_effects();
}

fn ride<C: Clock>(
    turn: &mut Turn<'_, C>,
    ranges: &mut ArgumentRanges,
    raw: &[u8],
    database: u8,
    seed: u64,
    reply: &mut Reply,
) {
    let arguments = resp::parse_stored(raw, ranges).expect("a riding read was a command that decoded");
    let mut context = Context::of_entry(usize::from(database), turn.data.clock_ms(), seed);
    context.no_touch = turn.no_touch;
    let spec = commands::resolve(arguments).expect("a riding read was resolved before");
    if !turn.data.fence.admits(spec, arguments) {
        return reply.error(turn.not_served(spec, arguments));
    }
    turn.count(spec, arguments, &context, reply, |turn, reply| {
        commands::run_read(spec, &turn.data, arguments, &context, reply);
        turn.note_uses(spec, arguments, &context);
    });
}

/// Applies an entry with settings of the shard.
fn settings(known: &mut ShardSettings, keyspace: &mut Keyspace, reader: &mut Reader<'_>, header: Header) -> Applied {
    for _ in 0..header.items {
        let pair = reader.array()?;
        let text = |place| pair.get(place).and_then(|bytes| std::str::from_utf8(bytes).ok());
        let (Some(name), Some(value)) = (text(0), text(1)) else {
            return Err(EntryError::Malformed("a setting without a value"));
        };
        let unknown = EntryError::Malformed("a setting that this version does not know");
        known.take_pairs([(name, value)]).ok_or(unknown)?;
    }
    keyspace.set_settings(known.to_keyspace(keyspace.settings().hash_key));
    keyspace.set_accesses(known.accesses());
    Ok(())
}

/// Applies an entry that changes the fence or sets the key of the hash tables.
fn move_fence(data: &mut Data, reader: &mut Reader<'_>, header: Header) -> Applied {
    for _ in 0..header.items {
        if !change_fence(data, reader.array()?) {
            return Err(EntryError::Malformed("a change of the fence that this version does not know"));
        }
    }
    Ok(())
}

/// Applies an entry with all libraries of functions. Returns whether the shard has them now.
fn functions(data: &mut Data, reader: &mut Reader<'_>) -> Result<bool, EntryError> {
    let words = reader.array()?;
    let version = std::str::from_utf8(words.name()).ok().and_then(|text| text.parse().ok());
    let (Some(version), Some(payload)) = (version, words.get(1)) else {
        return Err(EntryError::Malformed("functions without a version"));
    };
    if version <= data.functions_version() {
        return Ok(false);
    }
    let loaded = Functions::load(version, Bytes::copy_from_slice(payload));
    data.scripts.functions = loaded.map_err(|_| EntryError::Malformed("functions that do not load"))?;
    Ok(true)
}

/// Replies to the clients that have changed settings, functions or users.
fn acknowledge(batch: &Batch, deliveries: &mut [Delivery], result: Result<(), &'static str>) {
    for run in &batch.runs {
        let delivery = &mut deliveries[usize::from(run.route.io)];
        let mut reply = Reply::over(std::mem::take(&mut delivery.bytes), run.protocol);
        match result {
            Ok(()) => reply.ok(),
            Err(why) => reply.error(why),
        }
        delivery.bytes = reply.into_bytes();
        delivery.parts.push((run.route, delivery.bytes.len()));
    }
}
