//! Apply: runs committed entries on the keyspace, on a thread of its own. Entries of cheap commands run on the thread
//! that commits them instead ([`inline`]).
//!
//! The new state depends only on the old state and the entry: not on configuration, not on a clock, not on who leads.
//! An entry that cannot be read stops the process.

mod answers;
mod apply;
mod blocked;
mod check;
mod compat;
mod conflicts;
mod corrections;
mod effects;
mod eviction;
mod feed;
mod import;
mod indexing;
mod inline;
mod item_hooks;
mod items;
mod load_ahead;
mod prefetch;
mod reclaim;
mod reporting;
mod requests;
mod rules;
mod slot_migration;
pub(crate) mod spiller;
mod transactions;
mod turn;
mod users;

use std::collections::BTreeSet;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use raft::{Clock, CommittedEntry, DynClock, LogId, SnapshotReader};
use tokio::sync::{mpsc, oneshot};

use crate::check::digest::{DigestSender, Digester};
use crate::crash_marker::{CrashMarker, SAVE_EVERY};
use crate::entry::EntryError;
use crate::entry::item_id::ItemId;
use crate::shard::{BatchOwner, Evaluated, Sealed, Shard};
use crate::snapshot::{self, FrozenState};
use crate::state::ShardState;
use crate::state::settings::ShardSettings;
use apply::Apply;
pub use blocked::BlockingRead;
pub use check::{LocalWrite, entry_check};
pub use feed::FeedCopy;
use inline::IdleApply;
use item_hooks::ItemHooks;
pub use load_ahead::ColdKeys;
use reclaim::{Garbage, Reclaim};
use spiller::Spiller;
use turn::{EntryPosition, Turn};

/// How many jobs may wait for the apply thread. Raft waits for each job that it submits, so there are never many.
const JOBS_MAX: usize = 64;
/// How many large values may wait to be freed.
const GARBAGE_MAX: usize = 64;

/// A task for the apply thread, which runs them in order.
enum Job {
    Apply(Vec<CommittedEntry<BatchOwner>>, oneshot::Sender<()>),
    Evaluate(Sealed, oneshot::Sender<(Sealed, Option<Evaluated>)>),
    Freeze(oneshot::Sender<FrozenState>),
    Install(u64, Pin<Box<dyn Future<Output = io::Result<ShardState>> + Send>>, oneshot::Sender<io::Result<()>>),
    Digest(DigestSender),
    Sleep(Duration, oneshot::Sender<()>),
    WriteLocally(LocalWrite, oneshot::Sender<()>),
    Read(Box<BlockingRead>),
    Copy(oneshot::Sender<Option<FeedCopy>>),
}

/// Called whenever the settings of the shard have changed, with the time of the entry or snapshot.
pub type OnSettings = Box<dyn Fn(&ShardSettings, u64) + Send>;

/// The state machine of a shard: the handle of its apply thread.
#[derive(Clone)]
pub struct StateMachine {
    jobs: mpsc::Sender<Job>,
    /// The state of apply, which lives as long as the apply thread.
    inline: Weak<IdleApply>,
    has_pending_parts: Arc<AtomicBool>,
    hooks: Arc<ItemHooks>,
    shard: Weak<Shard>,
}

impl StateMachine {
    /// Creates a state machine, and the futures for its two threads. The first applies entries; the second encodes
    /// snapshots, computes digests and frees large values.
    pub(crate) fn new(
        shard: Arc<Shard>,
        clock: DynClock,
        on_settings: OnSettings,
    ) -> (Self, impl Future<Output = ()>, impl Future<Output = ()>) {
        let (jobs, mut queue) = mpsc::channel(JOBS_MAX);
        let (garbage, mut garbage_queue) = mpsc::channel(GARBAGE_MAX);
        let has_pending_parts = Arc::clone(&shard.applied.has_pending_parts);
        let freed_for = Arc::clone(&shard);
        let freeing = async move {
            while let Some(Garbage { what, objects }) = garbage_queue.recv().await {
                drop(what);
                freed_for.stats.freeing.fetch_sub(objects, Ordering::Relaxed);
                freed_for.stats.freed.fetch_add(objects, Ordering::Relaxed);
            }
        };
        let (encoder, encoding) = snapshot::encoder(Arc::clone(&shard.stats.node.memory));
        let (digester, digesting) = Digester::new(Arc::clone(&shard.checks), Arc::clone(&shard.stats.node.memory));
        let reclaiming = async move {
            tokio::join!(freeing, encoding, digesting);
        };
        let indexed = Arc::clone(&shard);
        let work_clock = clock.clone();
        let reclaim = Reclaim { queue: garbage, shard: Arc::clone(&shard), pending_bytes: Arc::default() };
        let apply = Box::new(Apply::new(shard, clock, on_settings, reclaim, encoder, digester));
        let hooks = Arc::clone(&apply.hooks);
        let idle = Arc::new(IdleApply(Mutex::new(Some(apply))));
        let inline = Arc::downgrade(&idle);
        let shard = Arc::downgrade(&indexed);
        let work = async move {
            let mut indexer = indexing::Indexer::default();
            let mut spiller = Spiller::default();
            // The first job may already exceed the limit.
            spiller.begin(&indexed);
            loop {
                let job = tokio::select! {
                    biased;
                    job = indexer.until_next_job(&indexed, &work_clock, &mut queue) => match job {
                        None => return,
                        job => job,
                    },
                    () = spiller.due(&indexed.limits.residency) => None,
                };
                let mut apply = idle.0.lock().take().expect("only this loop takes the state");
                // The time for a snapshot depends on its size, and is no stall.
                if !matches!(job, Some(Job::Install(..) | Job::Freeze(..))) {
                    indexed.begin_work(work_clock.monotonic_ns());
                }
                if let Some(job) = job {
                    apply.run(job).await;
                }
                spiller.run(&indexed, || work_clock.wall_ms());
                *idle.0.lock() = Some(apply);
                indexed.end_work();
            }
        };
        (Self { jobs, inline, has_pending_parts, hooks, shard }, work, reclaiming)
    }

    /// Sets the marker that follows apply. Call it once, before the first entry.
    pub fn set_crash_marker(&self, marker: Box<dyn CrashMarker>) {
        assert!(self.hooks.marker.set(marker).is_ok(), "a replica opens its group once");
    }

    /// For tests: spills all values after each item of the log. Call it once, before the first entry.
    pub fn spill_all_to(&self, store: Arc<dyn keyspace::SpillStore>) {
        assert!(self.hooks.spills_all_to.set(rdb::spill_to(store)).is_ok(), "a replica has one store");
    }

    /// Makes these items fail. Call it once, before the first entry.
    pub(crate) fn skip(&self, items: BTreeSet<ItemId>) {
        assert!(self.hooks.skipped.set(items).is_ok(), "a replay has one list of skips");
    }

    /// Returns `None` if the apply thread has ended.
    async fn apply_on_thread(&self, entries: Vec<CommittedEntry<BatchOwner>>) -> Option<()> {
        let (done, applied) = oneshot::channel();
        let mut applying = pin!(self.ask(Job::Apply(entries, done), applied));
        let Some(marker) = self.hooks.marker.get() else { return applying.await };
        loop {
            match tokio::time::timeout(SAVE_EVERY, &mut applying).await {
                Ok(applied) => return applied,
                Err(_) => marker.save(),
            }
        }
    }

    /// Blocks the apply thread for the given time (DEBUG SLEEP).
    pub async fn sleep(&self, time: Duration) {
        let (done, woken) = oneshot::channel();
        if self.jobs.send(Job::Sleep(time, done)).await.is_ok() {
            // The apply thread exits only when the node stops.
            let _ = woken.await;
        }
    }

    /// Runs a command that only reads, and blocks its client if it finds nothing. The reply comes through the inbox.
    pub async fn read_or_block(&self, read: BlockingRead) {
        // If the apply thread is gone, the node and its connections are stopping.
        drop(self.jobs.send(Job::Read(Box::new(read))).await);
    }

    /// Evaluates a sealed batch on the apply thread. The result goes to [`Shard::end_evaluation`].
    pub(crate) async fn evaluate(self, sealed: Sealed) -> (Sealed, Option<Evaluated>) {
        let (done, evaluated) = oneshot::channel();
        match self.ask(Job::Evaluate(sealed, done), evaluated).await {
            Some(evaluated) => evaluated,
            // The node is stopping.
            None => std::future::pending().await,
        }
    }

    async fn ask<T>(&self, job: Job, answer: oneshot::Receiver<T>) -> Option<T> {
        self.jobs.send(job).await.ok()?;
        answer.await.ok()
    }
}

impl raft::StateMachine for StateMachine {
    type Owner = BatchOwner;
    type Frozen = FrozenState;

    async fn apply(&mut self, entries: Vec<CommittedEntry<BatchOwner>>) {
        let last_index = entries.last().map_or(0, |entry| entry.id.index);
        // If the apply thread is gone, the node is stopping. Each entry's `BatchOwner` is then dropped, which sends its
        // clients an error.
        let Some(tried) = self.inline.upgrade().map(|inline| inline.try_apply(entries)) else { return };
        let applied = match tried {
            Ok(()) => Some(()),
            Err(entries) => self.apply_on_thread(entries).await,
        };
        if let Some(marker) = applied.and_then(|()| self.hooks.marker.get()) {
            marker.finish(last_index);
        }
    }

    fn can_freeze(&self) -> bool {
        !self.has_pending_parts.load(Ordering::Relaxed)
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
        let (shard, mut spiller) = (self.shard.upgrade(), Spiller::default());
        let decoding = Box::pin(snapshot::decode(chunks, move |reader| {
            if let Some(shard) = &shard {
                shard.limits.longest_element.record(reader.longest_element_bytes());
                spiller.run_while_loading(shard, reader);
            }
        }));
        let stopped = || Err(io::Error::other("the node is stopping"));
        self.ask(Job::Install(last.index, decoding, done), installed).await.unwrap_or_else(stopped)
    }
}

type Applied = Result<(), EntryError>;
