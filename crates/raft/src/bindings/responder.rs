//! Connects a proposal with its owner: the [`ProposalOwner`] that waits for its outcome.
//!
//! openraft keeps a [`ProposalResponder`] for each proposal. When the entry is committed, the responder puts the
//! proposal's owner into [`Owners`] under the entry's log id. The state machine takes the owner from there when it
//! applies the entry. The entry itself carries no owner id, because after a restart an old entry could contain the same
//! id.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use openraft::errors::{ClientWriteError, ForwardReason};
use openraft::raft::ClientWriteResult;
use openraft::raft::responder::Responder;
use parking_lot::Mutex;

use crate::bindings::types::{RaftLogId, Types, log_id};
use crate::ids::LogId;
use crate::state_machine::{ProposalOwner, Rejection};

/// Any [`ProposalOwner`].
pub(crate) type DynOwner = Box<dyn OwnerObject>;

/// The dyn-compatible form of [`ProposalOwner`].
pub(crate) trait OwnerObject: Any + Send {
    fn committed(&mut self, id: LogId);
    fn rejected(self: Box<Self>, reason: Rejection);
}

impl<O: ProposalOwner> OwnerObject for O {
    fn committed(&mut self, id: LogId) {
        ProposalOwner::committed(self, id);
    }

    fn rejected(self: Box<Self>, reason: Rejection) {
        ProposalOwner::rejected(*self, reason);
    }
}

/// The proposal owners that wait for entries that are committed but not applied yet, in log order.
pub(crate) struct Owners {
    committed: Mutex<VecDeque<(LogId, DynOwner)>>,
    proposals: AtomicUsize,
}

impl Owners {
    pub(crate) fn new() -> Self {
        Self { committed: Mutex::new(VecDeque::new()), proposals: AtomicUsize::new(0) }
    }

    /// The number of proposals that were given to Raft and are not yet committed, rejected or lost.
    pub(crate) fn proposals(&self) -> usize {
        self.proposals.load(Ordering::Relaxed)
    }

    /// Takes the proposal owner that waits for entry `id`. Owners of earlier entries are dropped, which means "outcome
    /// unknown", because those entries will not be applied here.
    pub(crate) fn take(&self, id: LogId) -> Option<DynOwner> {
        let mut committed = self.committed.lock();
        while committed.front().is_some_and(|(front, _)| front.index < id.index) {
            committed.pop_front();
        }
        let found = committed.front().is_some_and(|(front, _)| *front == id);
        if found { committed.pop_front().map(|(_, owner)| owner) } else { None }
    }

    /// Drops all proposal owners, because the group is stopping.
    pub(crate) fn clear(&self) {
        let dropped = std::mem::take(&mut *self.committed.lock());
        // Drop the proposal owners outside the lock, because their `Drop` runs code of another crate.
        drop(dropped);
    }
}

/// Receives the outcome of one proposal from openraft. If openraft drops the responder without a result, the proposal's
/// owner is dropped too, which means "outcome unknown".
pub(crate) struct ProposalResponder {
    owner: Option<DynOwner>,
    owners: Arc<Owners>,
}

impl ProposalResponder {
    pub(crate) fn new(owner: DynOwner, owners: Arc<Owners>) -> Self {
        owners.proposals.fetch_add(1, Ordering::Relaxed);
        Self { owner: Some(owner), owners }
    }
}

impl Drop for ProposalResponder {
    fn drop(&mut self) {
        self.owners.proposals.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<T: Send + 'static> Responder<Types, T> for ProposalResponder {
    fn on_commit(&mut self, id: RaftLogId) {
        if let Some(mut owner) = self.owner.take() {
            let id = log_id(&id);
            owner.committed(id);
            self.owners.committed.lock().push_back((id, owner));
        }
    }

    fn on_complete(mut self, result: T) {
        let Some(owner) = self.owner.take() else { return };
        let Some(Err(error)) = (&result as &dyn Any).downcast_ref::<ClientWriteResult<Types>>() else { return };
        // Only `ForwardToLeader` means that the proposal never entered the log. With `LogEntryDiscarded` and all other
        // errors the outcome is unknown, so the proposal's owner is dropped.
        if let ClientWriteError::ForwardToLeader(forward) = error {
            owner.rejected(match forward.reason {
                ForwardReason::NotLeader => Rejection::NotLeader,
                ForwardReason::LeadershipTransfer | ForwardReason::LeaseExpired => Rejection::NoLease,
            });
        }
    }
}
