//! A sealed batch while it is evaluated ([`crate::evaluation`]), and the slow script that others can see meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use raft::{ProposalOwner, Rejection};

use super::{BatchOwner, Batches, OutstandingBatch, Sealed, ServingState, Shard, WriteRefusal};
use crate::batch::Batch;
use crate::batch::outcome::Outcome;
use crate::inbox::Delivery;
use crate::refusals::BUSY;
use crate::scripts::running::RunningScript;
use crate::staged::Staged;

/// How long a script may delay a transaction that has locked keys on other shards.
const STEP_WAIT_MAX_NS: u64 = 5_000_000_000;

/// The slow script that a leader evaluates.
#[derive(Default)]
pub(super) struct EvaluatedScript {
    /// Spares every write the lock.
    is_any: AtomicBool,
    /// The script has run for [`STEP_WAIT_MAX_NS`].
    is_overdue: AtomicBool,
    script: Mutex<Option<Arc<RunningScript>>>,
}

/// The result of evaluating a batch.
#[derive(Default)]
pub(crate) struct Evaluated {
    /// The entries that go before `entry`, with the first parts of its effects.
    pub(crate) parts: Vec<Bytes>,
    pub(crate) entry: Bytes,
    pub(crate) outcomes: Vec<Outcome>,
    /// How much data the effects remove. Only apply frees that memory.
    pub(crate) removed_bytes: u64,
}

impl Shard {
    /// Whether this replica still wants to propose what it evaluates.
    pub(crate) fn awaits_evaluation(&self) -> bool {
        self.role.serving_state() == ServingState::Leading && !self.role.is_closing()
    }

    /// Returns the proposals that replace an evaluated batch. Without a result the batch has had no effect, and is
    /// treated like one that Raft has rejected.
    pub(crate) fn end_evaluation(self: &Arc<Self>, sealed: Sealed, result: Option<Evaluated>) -> Vec<Sealed> {
        let Sealed { mut owner, term, .. } = sealed;
        self.batches.open.lock().is_evaluating = false;
        let entries = result.and_then(|Evaluated { parts, entry, outcomes, .. }| {
            // The batch is gone if its clients have timed out.
            owner.with_batch(|batch| batch.set_evaluated(entry.clone(), outcomes))?;
            Some((parts, entry))
        });
        let Some((parts, entry)) = entries else {
            owner.rejected(if self.role.is_closing() { Rejection::Stopping } else { Rejection::NotLeader });
            if self.role.serving_state() == ServingState::Following {
                self.refuse_unproposed(WriteRefusal::ReadOnly);
            }
            return Vec::new();
        };
        let bytes = entry.len() + parts.iter().map(Bytes::len).sum::<usize>();
        owner.restart(bytes);
        self.batches.open.lock().flow.spend(bytes);
        self.limits.disk.record_batch(bytes);
        let mut proposals: Vec<_> = parts.into_iter().map(|part| self.seal_part(part, term)).collect();
        proposals.push(Sealed { payload: entry, owner, term, evaluation: None });
        proposals
    }

    /// Counts an entry with a part of a batch's effects. No client waits for it.
    fn seal_part(self: &Arc<Self>, payload: Bytes, term: u64) -> Sealed {
        self.batches.open.lock().count_entry();
        let ticket = OutstandingBatch { bytes: AtomicUsize::new(0), batch: Mutex::new(None), sealed_ns: 0, term };
        Sealed { payload, owner: BatchOwner::new(Arc::clone(self), Arc::new(ticket)), term, evaluation: None }
    }
}

impl Batches {
    /// The slow script that this leader evaluates. Writes wait for it, and reads do not.
    pub fn evaluated_script(&self) -> Option<Arc<RunningScript>> {
        let EvaluatedScript { is_any, script, .. } = &self.evaluated_script;
        is_any.load(Ordering::Relaxed).then(|| script.lock().clone())?
    }

    pub(crate) fn set_evaluated_script(&self, script: Option<Arc<RunningScript>>) {
        self.evaluated_script.is_any.store(script.is_some(), Ordering::Relaxed);
        *self.evaluated_script.script.lock() = script;
        self.evaluated_script.is_overdue.store(false, Ordering::Relaxed);
    }

    /// Refuses the steps of transactions that wait for an overdue script. The sealer calls this periodically.
    pub(crate) fn maybe_withdraw_steps(&self, now_ns: u64) {
        // While this lock is held, the script cannot end, so the sealed batch is not proposed.
        let script = self.evaluated_script.script.lock();
        if script.as_ref().is_none_or(|script| now_ns < script.since_ns + STEP_WAIT_MAX_NS)
            || self.evaluated_script.is_overdue.swap(true, Ordering::Relaxed)
        {
            return;
        }
        let mut open = self.open.lock();
        let mut routes = open.batch.withdraw_steps();
        routes.extend(open.held.iter_mut().flat_map(Batch::withdraw_steps));
        // All earlier batches have their replies before an evaluation begins.
        if let Some(ticket) = open.tickets.back().filter(|_| open.is_evaluating) {
            routes.extend(ticket.batch.lock().iter_mut().flat_map(Batch::withdraw_steps));
        }
        drop((open, script));
        for route in routes {
            let bytes = format!("-{BUSY}\r\n").into_bytes();
            let delivery = Delivery { parts: vec![(route, bytes.len())], bytes, ..Delivery::default() };
            self.inboxes[usize::from(route.io)].deliver(delivery);
        }
        self.capacity_freed.notify_waiters();
    }

    /// Whether a step comes after [`Self::maybe_withdraw_steps`] has refused the others. Hold the lock of the open batch.
    pub(super) fn is_too_busy_for(&self, staged: &Staged) -> bool {
        self.evaluated_script.is_overdue.load(Ordering::Relaxed) && staged.is_withdrawable()
    }
}
