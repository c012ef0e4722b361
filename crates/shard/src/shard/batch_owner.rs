//! [`BatchOwner`], which receives the outcome of a sealed batch from Raft and from apply.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft::{LogId, ProposalOwner, Rejection};
use tokio::time::Instant;

use super::{OutstandingBatch, Shard, WriteRefusal};
use crate::batch::Batch;

/// The handle of a sealed batch, which accompanies the batch's entry through Raft to apply. If it is dropped before
/// apply, the batch is an *orphan*: see `deposed.rs`.
pub struct BatchOwner {
    shard: Arc<Shard>,
    ticket: Arc<OutstandingBatch>,
    /// The handle was created for an orphan, whose first handle has already counted the entry as decided.
    is_adopted: bool,
    /// When the entry was proposed; `None` once it is no longer in flight.
    in_flight_since: Option<Instant>,
    /// Apply has taken the batch.
    is_taken: bool,
}

impl BatchOwner {
    /// Creates the handle for a batch that is about to be proposed.
    pub(super) fn new(shard: Arc<Shard>, ticket: Arc<OutstandingBatch>) -> Self {
        Self { shard, ticket, is_adopted: false, in_flight_since: Some(Instant::now()), is_taken: false }
    }

    /// Creates a handle for a batch whose entry was committed without its first handle.
    pub(super) fn adopting(shard: Arc<Shard>, ticket: Arc<OutstandingBatch>) -> Self {
        Self { shard, ticket, is_adopted: true, in_flight_since: None, is_taken: false }
    }

    /// Takes the batch, so that apply can run it and reply to its clients. Returns `None` if the clients already got an
    /// error. The caller must call [`Self::finish`] afterwards.
    ///
    /// # Panics
    /// If this batch, or one that was first sealed after it, has already taken effect. That would mean that commands
    /// run twice or in the wrong order.
    pub(crate) fn take(&mut self) -> Option<Batch> {
        let batch = self.ticket.batch.lock().take()?;
        self.is_taken = true;
        let ordinal = batch.ordinal.expect("a batch in an entry was sealed");
        self.shard.batches.record_effect(ordinal);
        Some(batch)
    }

    /// Calls `visit` with the batch, unless its clients already got an error.
    pub(crate) fn with_batch<T>(&self, visit: impl FnOnce(&mut Batch) -> T) -> Option<T> {
        self.ticket.batch.lock().as_mut().map(visit)
    }

    /// Records that the batch is proposed now, after its evaluation, in entries of this length.
    pub(super) fn restart(&mut self, bytes: usize) {
        self.ticket.bytes.store(bytes, Ordering::Relaxed);
        self.in_flight_since = Some(Instant::now());
    }

    /// Completes the batch. Call it when the effects of the entry are visible. If apply did not take the batch, its
    /// entry was out of sequence and had no effect, so the batch is held to be proposed again.
    pub(crate) fn finish(self) {
        if self.is_taken {
            self.shard.batches.count_answered();
        } else {
            self.shard.batches.hold_again(&self.ticket);
        }
    }

    fn land(&mut self) {
        if self.in_flight_since.take().is_some() {
            self.shard.batches.landed();
        }
    }
}

impl ProposalOwner for BatchOwner {
    fn committed(&mut self, _: LogId) {
        if let Some(since) = self.in_flight_since {
            self.shard.stats.node.commit_latency.record(since.elapsed(), 1);
        }
        self.land();
    }

    fn rejected(mut self, reason: Rejection) {
        self.shard.batches.open.lock().is_rejected = true;
        match reason {
            Rejection::NotLeader | Rejection::NoLease => self.shard.batches.hold_again(&self.ticket),
            Rejection::Stopping => {
                let why = self.shard.refusal().unwrap_or(WriteRefusal::NoReplicas);
                self.shard.batches.answer(&self.ticket, |batch| self.shard.refuse(batch, why));
            }
        }
        self.land();
    }
}

impl Drop for BatchOwner {
    fn drop(&mut self) {
        self.land();
        if self.shard.role.is_closing() {
            self.shard.uncertain(&self.ticket);
        }
        if !self.is_adopted {
            self.shard.batches.count_decided(self.ticket.term);
        }
    }
}
