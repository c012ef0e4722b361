//! Seals the next batch into a log entry. The module documentation of shard.rs says when, and in which order.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;
use raft::ReplicaId;

use super::open::PendingBatches;
use super::{BatchOwner, Batches, ChangeOutputs, OutstandingBatch, ServingState, Shard};
use crate::batch::{Batch, Placed};
use crate::entry::{CORRECTIONS_FORMAT, EFFECTS_FORMAT, EVICTION_SEED, SEMANTICS_FORMAT, TRANSACTIONS_FORMAT};
use crate::limits::flow_control::WriteQuota;
use crate::scripts::ScriptInputs;

/// A sealed batch, ready to be proposed.
pub(crate) struct Sealed {
    pub(crate) payload: Bytes,
    pub(crate) owner: BatchOwner,
    pub(crate) term: u64,
    /// If set, the payload must not be proposed. [`Shard::end_evaluation`] returns what is proposed instead.
    pub(crate) evaluation: Option<EvaluationKind>,
}

/// What the leader makes of a batch before it proposes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EvaluationKind {
    /// It logs the effects of the commands.
    Effects,
    /// It logs the commands that have passed, because the group cannot write effects.
    DryRun,
    /// It adds the manifests to the function libraries.
    Manifests,
}

/// The term, clock readings and random seed with which the sealer seals an entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SealContext {
    pub(crate) term: u64,
    pub(crate) now_ns: u64,
    pub(crate) wall_ms: u64,
    /// The wall clock in microseconds. It is clamped to the entry's millisecond.
    pub(crate) wall_us: u64,
    pub(crate) seed: u64,
    /// If no entry is in flight, seal one even without commands, to advance the shard's clock.
    pub(crate) tick: bool,
    /// Seal an entry even without commands, because many keys have expired and each entry removes some of them.
    pub(crate) is_expiry_behind: bool,
}

impl Shard {
    /// Seals the next batch if one is ready.
    pub(crate) fn seal(self: &Arc<Self>, mut context: SealContext) -> Option<Sealed> {
        if self.role.serving_state() != ServingState::Leading || self.is_past_deadline(context.now_ns) {
            return None;
        }
        let mut open = self.batches.open.lock();
        if open.leadership != context.term {
            if open.unanswered > 0 {
                return None;
            }
            open.leadership = context.term;
            open.next_sequence = 0;
            open.undecided = 0;
            open.subscribers_version = None;
        }
        if self.transactions.lock_queue.is_all_reserved() {
            // The clock stands still: see `Shard::stop_clock`.
            (context.wall_ms, context.is_expiry_behind) =
                (open.last_now_ms, self.applied.is_removal_behind(open.last_now_ms));
        }
        let mut batch = self.take_batch(&mut open, context)?;
        if open.undecided == 0 {
            // The outcome of every entry is known, so the next number follows that of the last applied entry.
            let (term, last) = open.applied;
            let next = if term == context.term { last.map_or(0, |last| last + 1) } else { 0 };
            if std::mem::replace(&mut open.next_sequence, next) != next {
                // An entry was not applied, and it may have carried changes of the subscriber counts.
                open.subscribers_version = None;
            }
        }
        open.last_now_ms = open.last_now_ms.max(context.wall_ms);
        batch.databases = self.batches.open_databases.load(Ordering::Relaxed);
        batch.allows_v2 = self.formats.allows(SEMANTICS_FORMAT);
        batch.allows_corrections = self.formats.allows(CORRECTIONS_FORMAT);
        batch.allows_transactions = self.role.in_cluster && self.formats.allows(TRANSACTIONS_FORMAT);
        let seed = if batch.evicts() { EVICTION_SEED } else { context.seed };
        let evaluation = self.evaluation_of(&batch);
        let needs_trailer = batch.needs_trailer() && evaluation != Some(EvaluationKind::Effects);
        let trailer = needs_trailer.then(|| self.changes.script_inputs(&mut open, context.wall_us));
        let payload = batch.seal(open.last_now_ms, seed, open.next_sequence, trailer.as_deref());
        if batch.first_sealed_ns == 0 {
            batch.first_sealed_ns = context.now_ns;
        }
        if batch.ordinal.is_none() {
            open.sealed += 1;
            batch.ordinal = Some(open.sealed);
        }
        open.count_entry();
        open.flow.spend(if evaluation.is_some() { 0 } else { payload.len() });
        open.unanswered += 1;
        open.is_evaluating = evaluation.is_some();
        let commands = batch.commands() as u64;
        let ticket = Arc::new(OutstandingBatch {
            bytes: payload.len().into(),
            batch: Mutex::new(Some(batch)),
            sealed_ns: context.now_ns,
            term: context.term,
        });
        open.tickets.push_back(Arc::clone(&ticket));
        drop(open);
        self.batches.capacity_freed.notify_waiters();
        self.limits.disk.record_batch(if evaluation.is_some() { 0 } else { payload.len() });
        self.stats.entries.fetch_add(1, Ordering::Relaxed);
        self.stats.commands.fetch_add(commands, Ordering::Relaxed);
        let owner = BatchOwner::new(Arc::clone(self), ticket);
        Some(Sealed { payload, owner, term: context.term, evaluation })
    }

    /// Takes the next batch if one is ready, with the blocked commands that it may serve.
    fn take_batch(&self, open: &mut PendingBatches, context: SealContext) -> Option<Batch> {
        let mut batch = open.next_batch(context)?;
        if batch.is_fresh() && !batch.evicts() && !batch.has_no_clients {
            let due = std::mem::take(&mut open.due_blocked);
            if self.blocked.is_any() {
                let Placed { due, roll } = self.place_blocked(&mut batch, due, context.wall_ms);
                open.due_blocked = due;
                if !roll.is_empty() {
                    open.hold_for_roll_call(batch, roll);
                    return None;
                }
            }
        }
        if batch.is_empty() && !batch.evicts() && !batch.had_roll_call() && !context.tick && !context.is_expiry_behind {
            // The batch had only blocked commands, and their clients have disconnected. After a roll call it is sealed
            // all the same, in place of any tick that was asked for meanwhile.
            return None;
        }
        Some(batch)
    }

    fn evaluation_of(&self, batch: &Batch) -> Option<EvaluationKind> {
        match self.formats.allows(EFFECTS_FORMAT) {
            true if batch.replaces_functions() => Some(EvaluationKind::Manifests),
            true => batch.needs_evaluation().then_some(EvaluationKind::Effects),
            false => batch.needs_evaluation().then_some(EvaluationKind::DryRun),
        }
    }

    /// Sets a monotonic time from which on a leader's reads and writes wait for the next call. The caller keeps moving
    /// it, so that a process that was stopped serves nothing before the caller has run again.
    pub fn serve_until(&self, deadline_ns: Option<u64>) {
        if self.health.deadline_ns.swap(deadline_ns.unwrap_or(0), Ordering::Relaxed) != 0 {
            self.batches.due.notify_one();
        }
    }

    /// Whether the time of [`Self::serve_until`] has come.
    #[inline]
    pub fn is_past_deadline(&self, now_ns: u64) -> bool {
        (1..=now_ns).contains(&self.health.deadline_ns.load(Ordering::Relaxed))
    }
}

impl ChangeOutputs {
    /// Builds the trailer of the next entry with scripts: the time and the subscriber counts that the scripts will see.
    fn script_inputs(&self, open: &mut PendingBatches, wall_us: u64) -> Vec<u8> {
        let first_us = open.last_now_ms.saturating_mul(1000);
        let time_us = wall_us.clamp(first_us, first_us.saturating_add(999));
        let subscribers = self.observed.subscribers.get().cloned().unwrap_or_default();
        let (trailer, version) = ScriptInputs::trailer(time_us, &subscribers, open.subscribers_version);
        open.subscribers_version = version;
        trailer
    }
}

impl Batches {
    /// Ensures that new entries get a timestamp of at least `log_clock_ms`.
    pub(crate) fn raise_clock(&self, log_clock_ms: u64) {
        let mut open = self.open.lock();
        open.last_now_ms = open.last_now_ms.max(log_clock_ms);
    }

    /// Records whether this replica is the only voter.
    pub(crate) fn set_alone(&self, is_alone: bool) {
        self.open.lock().is_alone = is_alone;
    }

    /// Applies `raft-max-inflight-entries`.
    pub(crate) fn set_in_flight_max(&self, count: u32) {
        self.open.lock().extra_in_flight = count.saturating_sub(super::IN_FLIGHT_MAX);
    }

    /// Lets rejected batches be sealed again. Called on the sealer's timer, so that a leader without a majority retries
    /// periodically instead of continuously.
    pub(crate) fn retry(&self) {
        self.open.lock().is_rejected = false;
    }

    /// Records how much a follower lets this leader write. Returns whether the follower begins to limit the writes.
    pub fn record_quota(&self, follower: ReplicaId, quota: WriteQuota, now_ns: u64) -> bool {
        let mut open = self.open.lock();
        let was_limited = open.flow.is_limited();
        open.flow.grant(follower, quota, now_ns);
        if was_limited {
            self.due.notify_one();
        }
        !was_limited && open.flow.is_limited()
    }

    /// Whether a follower limits the writes of this leader.
    pub fn is_flow_controlled(&self) -> bool {
        self.open.lock().flow.is_limited()
    }

    /// Ends the limits of followers that no longer answer.
    pub(crate) fn expire_quotas(&self, now_ns: u64) {
        self.open.lock().flow.expire(now_ns);
    }

    /// Pauses or resumes sealing, for a leader transfer or a shutdown.
    pub fn pause(&self, paused: bool) {
        self.open.lock().paused = paused;
        self.due.notify_one();
    }
}
