//! The interface to the state machine, which the crates above implement.

use std::future::Future;
use std::io;
use std::task::{Context, Poll};

use bytes::Bytes;

use crate::ids::LogId;

/// The owner of one proposal: the object on the proposing node that waits for the outcome. If it is dropped before one
/// of its methods is called, the outcome is unknown.
pub trait ProposalOwner: Send + 'static {
    /// Called when the proposal is committed under this log id, before it reaches [`StateMachine::apply`]. Called on
    /// the raft thread, in log order. Must not block.
    fn committed(&mut self, id: LogId);
    /// Called when Raft rejects the proposal without appending it, so that it never takes effect.
    fn rejected(self, reason: Rejection);
}

/// Why Raft rejected a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// This replica is not the leader, or leads in a different term than the proposal specified.
    NotLeader,
    /// This replica leads but has not heard from a majority for the length of a lease. A later proposal may succeed.
    NoLease,
    /// The group is stopping.
    Stopping,
}

/// A committed entry for the state machine.
pub struct CommittedEntry<O> {
    /// The log id.
    pub id: LogId,
    /// The proposed payload; `None` for Raft's internal entries (blank, membership).
    pub payload: Option<Bytes>,
    /// The [`ProposalOwner`] that waits for this entry, if the entry was proposed on this node and the owner still
    /// waits.
    pub owner: Option<O>,
}

/// The state machine that a group replicates.
pub trait StateMachine: Send + 'static {
    /// The type that waits for the outcome of a proposal.
    type Owner: ProposalOwner;
    /// An immutable view of the state at one log id. It is written to a snapshot while the state machine continues.
    type Frozen: Frozen;

    /// Applies committed entries in log order, each once. Returns when readers can see their effects.
    fn apply(&mut self, entries: Vec<CommittedEntry<Self::Owner>>) -> impl Future<Output = ()> + Send;

    /// Whether the state as of the last applied entry may become a snapshot. The answer may change only in
    /// [`Self::apply`] and [`Self::install`]. A snapshot that is due meanwhile is frozen after the first entry that
    /// makes it true. Called on the raft thread. Must not block.
    fn can_freeze(&self) -> bool {
        true
    }

    /// Freezes the state as of the last applied entry, for a snapshot. Must be fast, so the state has to be
    /// copy-on-write.
    fn freeze(&mut self) -> impl Future<Output = Self::Frozen> + Send;

    /// Replaces the whole state by a snapshot, which arrives in chunks. After an error the state must not be read, and
    /// the node stops with the text of the error.
    fn install<R: crate::log_store::SnapshotReader>(
        &mut self,
        last: LogId,
        chunks: R,
    ) -> impl Future<Output = io::Result<()>> + Send;
}

/// A frozen state that can be encoded as a snapshot, chunk by chunk.
pub trait Frozen: Send + 'static {
    /// Polls for the next chunk, of at most 1 MiB; `None` at the end. Called on the raft thread, which must not miss
    /// its heartbeats, so long encoding work must run on another thread. An error aborts the snapshot.
    fn poll_chunk(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Option<Bytes>>>;
}
