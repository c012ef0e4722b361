//! Handles the batches that are not applied. Such a batch is held to be proposed again, refused with an error, or
//! answered with `-UNCERTAIN`. Also counts the sealed batches whose outcome is not known yet.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use resp::Reply;

use super::{AWAIT_MAX_NS, Batches, HOLD_MAX_NS, OutstandingBatch, ServingState, Shard, UNCERTAIN_AFTER_NS};
use crate::batch::Batch;
use crate::refusals::WriteRefusal;

/// The timeouts of a batch grow by this for each MiB in flight, to allow for a slow disk or network.
pub(super) const TIMEOUT_PER_MIB_NS: u64 = 100_000_000;
/// Added to [`super::STALLED_AFTER_NS`] for each MiB in flight.
const STALLED_PER_MIB_NS: u64 = 1_000_000_000;

impl Shard {
    /// Sends errors to the clients of batches that have waited too long. The sealer calls this periodically.
    /// `may_commit` means that this replica leads and holds its lease.
    pub(crate) fn give_up_overdue(&self, now_ns: u64, may_commit: bool) {
        let mut overdue = Vec::new();
        let mut refused = Vec::new();
        {
            let open = &mut *self.batches.open.lock();
            open.tickets.retain(|ticket| ticket.is_pending());
            // Large entries need more time, and so do the entries after them.
            let in_flight_mib =
                open.tickets.iter().map(|ticket| ticket.bytes.load(Ordering::Relaxed)).sum::<usize>() as u64 >> 20;
            let is_log_idle = open.in_flight == 0 || open.is_evaluating;
            open.fault_timer.record(now_ns, may_commit, is_log_idle, in_flight_mib * STALLED_PER_MIB_NS);
            let too_old = |since_ns: u64, limit_ns: u64| open.fault_timer.is_over(now_ns, since_ns, limit_ns);
            let longer_ns = in_flight_mib * TIMEOUT_PER_MIB_NS;
            let hold_max_ns =
                if self.role.serving_state() == ServingState::Awaiting { AWAIT_MAX_NS } else { HOLD_MAX_NS };
            let (uncertain_after_ns, hold_max_ns) = (UNCERTAIN_AFTER_NS + longer_ns, hold_max_ns + longer_ns);
            // The fault timer stands still on a working leader, where an orphan would otherwise wait forever.
            let is_overdue = |ticket: &&Arc<OutstandingBatch>| match may_commit && ticket.is_orphan() {
                true => now_ns.saturating_sub(ticket.sealed_ns) > uncertain_after_ns,
                false => too_old(ticket.sealed_ns, uncertain_after_ns),
            };
            overdue.extend(open.tickets.iter().filter(is_overdue).cloned());
            while open.held.front().is_some_and(|batch| too_old(batch.first_sealed_ns, hold_max_ns)) {
                refused.extend(open.held.pop_front());
            }
            // The open batch was never proposed: there is no leader, or this leader commits nothing because it has lost
            // its majority. The batch's timeout starts at the first check that sees it.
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
        let why = self.refusal().unwrap_or(if may_commit { WriteRefusal::Stalled } else { WriteRefusal::NoReplicas });
        for batch in refused {
            self.refuse(&batch, why);
        }
        self.redirect_or_fail_blocked(now_ns);
    }

    /// Answers all sealed batches with `-UNCERTAIN`, because this replica will not see their entries.
    pub(crate) fn abandon(&self) {
        let tickets: Vec<_> = self.batches.open.lock().tickets.drain(..).collect();
        for ticket in tickets {
            self.uncertain(&ticket);
        }
    }

    pub(super) fn refuse_unproposed(&self, why: WriteRefusal) {
        let (open, held) = {
            let mut open = self.batches.open.lock();
            (std::mem::take(&mut open.batch), std::mem::take(&mut open.held))
        };
        for batch in held.iter().chain([&open]) {
            self.refuse(batch, why);
        }
    }

    pub(super) fn uncertain(&self, ticket: &OutstandingBatch) {
        self.batches.answer(ticket, |batch| {
            self.lose_blocked(batch);
            self.batches
                .deliver(batch.failed(self.batches.io_threads(), |_, route, reply| route.write_uncertain(reply)));
        });
    }

    /// Sends the error `why` to the clients of a batch that certainly had no effect.
    pub(super) fn refuse(&self, batch: &Batch, why: WriteRefusal) {
        self.put_back_blocked(batch);
        let refuse = |slot, route, reply: &mut Reply| self.role.write_not_applied(why, slot, route, reply);
        self.batches.deliver(batch.failed(self.batches.io_threads(), refuse));
    }
}

impl Batches {
    /// Whether a connection that found the open batch full should wait longer.
    pub fn may_free_capacity(&self, now_ns: u64) -> bool {
        !self.open.lock().fault_timer.is_over(now_ns, 0, HOLD_MAX_NS)
    }

    /// Takes a sealed batch and calls `answer` to reply to its clients. Does nothing if the batch was already answered,
    /// or is held to be proposed again.
    pub(super) fn answer(&self, ticket: &OutstandingBatch, answer: impl FnOnce(&Batch)) {
        let Some(batch) = ticket.batch.lock().take() else { return };
        answer(&batch);
        self.count_answered();
    }

    /// Records that a sealed batch is no longer outstanding: it has its replies, or is held to be proposed again.
    pub(super) fn count_answered(&self) {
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

    pub(super) fn landed(&self) {
        let mut open = self.open.lock();
        open.in_flight -= 1;
        open.fault_timer.record_progress();
        let due = open.is_due();
        drop(open);
        if due {
            self.due.notify_one();
        }
    }

    /// Records that an entry's outcome is decided: it was rejected, applied or lost.
    pub(super) fn count_decided(&self, term: u64) {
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

    /// Holds a sealed batch whose entry certainly has no effect, so that it is proposed again or refused.
    pub(super) fn hold_again(&self, ticket: &OutstandingBatch) {
        let Some(batch) = ticket.batch.lock().take() else { return };
        // An empty batch only advances the shard's clock. No client waits for it, so it is not proposed again.
        if !batch.is_empty() {
            self.hold(batch);
        }
        self.count_answered();
    }

    pub(super) fn hold(&self, batch: Batch) {
        let mut open = self.open.lock();
        // Keep `held` in the order in which the batches were first sealed. Batches come back in that order, except
        // those that apply found out of sequence. Batches that were never sealed come last.
        let position = |batch: &Batch| batch.ordinal.unwrap_or(u64::MAX);
        let at = open.held.partition_point(|held| position(held) <= position(&batch));
        open.held.insert(at, batch);
    }
}
