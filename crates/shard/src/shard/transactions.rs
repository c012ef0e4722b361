//! What a backend asks of the shard for transactions across shards. [`crate::transaction`] has the rules.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use commands::Spec;
use parking_lot::Mutex;

use super::{Batches, Shard};
use crate::staged::Staged;
use crate::transaction::KeySet;
use crate::transaction::codec::Field;
use crate::transaction::history::TransactionHistory;
use crate::transaction::queue::LockQueue;
use crate::transaction::step::LogStep;

/// How long a reservation waits for the writes that were accepted before it.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(250);

/// The kinds of data that queries read on all shards.
#[derive(Clone, Copy)]
pub(crate) enum Queried {
    /// Search indexes.
    Indexes,
    /// Time series.
    LabelledValues,
}

/// What a replica knows of transactions across shards, besides their replicated locks.
#[derive(Default)]
pub struct LocalTransactions {
    /// Who holds or waits for their keys.
    pub lock_queue: Arc<LockQueue>,
    /// Set only in the replay of a backup: the steps that have taken effect.
    pub(crate) history: OnceLock<Mutex<TransactionHistory>>,
    /// When one has last changed each [`Queried`], by the monotonic clock; 0 if none has.
    changed_ns: [AtomicU64; 2],
}

impl LocalTransactions {
    /// How long ago a transaction across shards has last changed, on this replica, the kind of data that a query reads.
    pub fn age(&self, query: &Spec, now_ns: u64) -> Option<Duration> {
        let queried = if query.reads_index() { Queried::Indexes } else { Queried::LabelledValues };
        let at_ns = self.changed_ns[queried as usize].load(Ordering::Relaxed);
        (at_ns > 0).then(|| Duration::from_nanos(now_ns.saturating_sub(at_ns)))
    }

    /// Call it before a query can see the change.
    pub(crate) fn record_change(&self, changed: Queried, now_ns: u64) {
        self.changed_ns[changed as usize].store(now_ns.max(1), Ordering::Relaxed);
    }
}

impl Shard {
    /// Waits until the writes that were accepted so far are applied. A new reservation calls this, because those writes
    /// would invalidate its keys. After a timeout it gives up, and validation decides.
    pub async fn drain_writes(&self) {
        let last = {
            let open = self.batches.open.lock();
            let held_count = open.held.iter().filter(|batch| batch.is_fresh()).count();
            open.sealed + held_count as u64 + u64::from(!open.batch.is_empty())
        };
        let drained = async {
            loop {
                let advanced = self.applied.advanced();
                if self.batches.open.lock().applied_ordinal >= last || self.is_idle() {
                    return;
                }
                advanced.await;
            }
        };
        drop(tokio::time::timeout(DRAIN_TIMEOUT, drained).await);
    }

    /// Returns the time at which the log clock stands while a reservation holds all keys. No key expires meanwhile, so
    /// the keyspace stays as the transaction has read it. Call this when the reservation is granted.
    pub fn stop_clock(&self, wall_ms: u64) -> u64 {
        let before_expiry_ms = self.applied.next_expiry_ms().saturating_sub(1);
        self.batches.raise_clock(wall_ms.min(before_expiry_ms));
        self.batches.open.lock().last_now_ms
    }

    /// The keys of staged commands, if a lock or a reservation holds one of them.
    #[inline]
    pub(super) fn held_keys(&self, staged: &Staged) -> Option<KeySet> {
        let is_held = self.transactions.lock_queue.is_any()
            && self
                .transactions
                .lock_queue
                .holds_any(|mut visit| staged.visit_keys(&self.applied.modules().1, &mut visit));
        is_held.then(|| {
            let mut keys = KeySet::default();
            staged.visit_keys(&self.applied.modules().1, &mut |key| keys.insert(key));
            keys
        })
    }
}

impl Batches {
    /// Stages a step, and ensures that the time of its entry is not before `after_ms`.
    pub fn stage_step(&self, step: &LogStep, after_ms: u64, staged: &mut Staged) {
        let of_part = match step {
            LogStep::Prepare { part, .. } | LogStep::Commit { part, .. } => {
                staged.depends_on_semantics |= part.semantics == keyspace::Semantics::V3;
                part.time_ms
            }
            LogStep::Finish { .. } | LogStep::Forget(_) | LogStep::CacheScript(_) => 0,
        };
        self.raise_clock(after_ms.max(of_part));
        staged.step(&step.encode());
    }
}
