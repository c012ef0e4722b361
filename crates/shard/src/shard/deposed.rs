//! Finds out what became of the sealed batches of a replica that has lost its leadership.
//!
//! The next leader's log either has such a batch's entry or not, and the replica applies that log as a follower:
//!
//! - If the entry comes, apply runs it with the batch, so the clients get their real replies. Raft may have dropped the
//!   entry's [`BatchOwner`] by then, which makes the batch an *orphan*. Apply recognises an orphan by its entry.
//! - If an entry of a later term comes first, the batch's entry is never committed, because the terms in a log only
//!   rise. The batch is then treated like one that Raft has rejected: its clients are redirected.
//! - If the replica installs a snapshot, or reaches no leader in time, the clients get `-UNCERTAIN`.

use std::sync::Arc;

use raft::CommittedEntry;

use super::{BatchOwner, Batches, OutstandingBatch, ServingState, Shard, WriteRefusal};

impl Shard {
    /// Gives an owner to each entry that belongs to an orphan. Called before the entries are applied.
    pub(crate) fn adopt_orphans(self: &Arc<Self>, entries: &mut [CommittedEntry<BatchOwner>]) {
        if entries.iter().all(|entry| entry.owner.is_some()) {
            return;
        }
        let open = self.batches.open.lock();
        for entry in entries.iter_mut().filter(|entry| entry.owner.is_none()) {
            let Some(payload) = &entry.payload else { continue };
            let is_its_batch = |ticket: &&Arc<OutstandingBatch>| {
                ticket.term == entry.id.term
                    && ticket.batch.lock().as_ref().is_some_and(|batch| batch.is_sealed_as(payload))
            };
            let ticket = open.tickets.iter().find(is_its_batch);
            entry.owner = ticket.map(|ticket| BatchOwner::adopting(Arc::clone(self), Arc::clone(ticket)));
        }
    }

    /// Settles the batches that were sealed before `term` and have not been applied. Called when an entry of that term
    /// has been applied.
    pub(crate) fn settle_earlier_terms(&self, term: u64) {
        let lost = self.batches.tickets_where(|ticket| ticket.term < term);
        lost.iter().for_each(|ticket| self.batches.hold_again(ticket));
        if !lost.is_empty() && self.role.serving_state() == ServingState::Following {
            self.refuse_unproposed(WriteRefusal::ReadOnly);
        }
        // A blocked command may have come back from its entry without an element.
        self.dismiss_blocked_unless_leading();
    }

    /// Answers the orphans with `-UNCERTAIN`. Called when the replica closes.
    pub(super) fn abandon_orphans(&self) {
        self.batches.tickets_where(OutstandingBatch::is_orphan).iter().for_each(|ticket| self.uncertain(ticket));
    }
}

impl Batches {
    fn tickets_where(&self, is_meant: impl Fn(&Arc<OutstandingBatch>) -> bool) -> Vec<Arc<OutstandingBatch>> {
        self.open.lock().tickets.iter().filter(|ticket| is_meant(ticket)).cloned().collect()
    }
}
