//! The interface to Raft: one [`Group`] replicates one state machine on the nodes that hold its replicas.
//!
//! Only this crate depends on openraft. The crates above it see proposals, committed entries, and the [`ProposalOwner`]
//! that waits for each proposal. The interfaces below it carry bytes: a [`LogStore`] stores them, a [`Transport`] sends
//! them.
//!
//! ```text
//!        propose         committed, rejected               apply, freeze, install
//! shard ---------> Group -------------------> ProposalOwner -----------------------> StateMachine
//!                    |
//!        openraft (types, entry, responder, state, runtime)
//!      log |                    | network              ^ serve
//!       LogStore            Transport  ~~~ peers ~~~ PeerService
//! ```
//!
//! [`Lease`] documents what reads can rely on. [`Group::propose`] documents what the owner of a proposal learns.

mod bindings;
mod clock;
mod compat;
mod config;
pub mod conformance;
mod erased;
mod group;
mod ids;
pub mod inline;
mod lease;
mod log_store;
mod member;
pub mod memory;
mod protocol;
mod rebuild;
mod state_machine;
mod status;
mod stored;
mod transport;

pub use bindings::log::COMMITTED_ENTRIES_LOST;
pub use clock::Clock;
pub use config::GroupConfig;
pub use erased::{DynClock, DynLogStore, DynTransport};
pub use group::progress::SnapshotAttempts;
pub use group::reads::ReadError;
pub use group::{Group, GroupError, StoredSnapshot};
pub use ids::{GroupId, LogId, NodeId, ReplicaId};
pub use lease::Lease;
pub use log_store::{
    Damage, DiskFault, Done, Durability, GroupLog, IndexVerdict, LogChange, LogStore, OnIndexVerdict, SnapshotMeta,
    SnapshotReader, SnapshotWriter, StoredEntry,
};
pub use member::Member;
pub use protocol::message::{gone, group_of};
pub use rebuild::{RebuiltLog, force_sole_voter, skip_to_term, withdraw};
pub use state_machine::{CommittedEntry, Frozen, ProposalOwner, Rejection, StateMachine};
pub use status::{Role, Status};
pub use stored::StoredMembers;
pub use transport::{Class, PeerAddress, PeerLink, PeerService, Pieces, Traffic, Transport, TransportError};

#[cfg(test)]
mod tests;
