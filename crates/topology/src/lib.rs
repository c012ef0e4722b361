//! The topology of a cluster: its nodes, its shards, the owner of each slot, and the replicas that each node should
//! hold. It is the state machine of the metadata group.
//!
//! The topology is pure: [`Topology::apply`] depends only on the state and a [`Change`], so every node gets the same
//! result. A refused change leaves the state unchanged. The topology has no clock and no socket, and does not know
//! which nodes are alive. Two more functions decide what to do next. The leader of the metadata group calls [`plan`],
//! which returns changes. The leader of each group calls [`next_step`], which returns the next change of its Raft
//! membership. The router and the protocol adapters read a [`View`].
//!
//! ```text
//! adapters, admin, plan --Change--> metadata log --> Topology::apply (every node)
//!                                                        |          \
//!                              next_step, Shard::fence <-+           +-> View::new(topology, overlay) -> router, adapters
//!                              (the leader of each group)
//! ```
//!
//! # Slots and fences
//!
//! Only the shard's own log decides which slots the shard serves. The shard's leader writes the topology's decision
//! into that log as an entry, the [`Fence`]. A fence holds the slots that the shard may serve, and the topology version
//! at which they last changed. *A shard ignores a fence unless its version is higher than that of the current one.*
//!
//! When slots are taken from a shard, they are first [`Closing`]. When the shard's log has applied a fence with a
//! version >= [`Closing::number`], its leader proposes [`Change::SlotsClosed`]. Only then can another shard get the
//! slots. So no two shards ever accept commands for one slot, even if an old leader still has an old topology: the
//! fence that closed the slot is newer, and the shard ignores the old one.
//!
//! A [`SlotMigration`] transfers a slot with its keys from one shard to another: the source's log closes the slot
//! before the topology gives it to the target, and both logs learn the outcome with the next fence.
//!
//! # Invariants
//!
//! - A slot has at most one owning shard. While a shard has keys in a slot, only a migration can give the slot to
//!   another shard.
//! - Every node has a home shard and holds a visible replica of it. Every shard is the home of at least one node.
//! - No two replicas of a group are on one node, and no two replicas anywhere have the same id.
//! - The config epoch of a shard rises with every change of its leader. It is never derived from a term.
//! - The version of the [`Functions`] rises with every change to them. After a join, it is higher than the version that
//!   the joining shard had.
//! - Every size is bounded: at most [`NODES_MAX`] nodes and as many shards, [`Endpoint::TEXT_BYTES_MAX`] bytes per
//!   string, [`FUNCTIONS_BYTES_MAX`] bytes of functions, and [`USERS_BYTES_MAX`] bytes of users.
#![warn(clippy::cast_possible_truncation)]

mod change;
mod codec;
mod failure_domains;
#[cfg(test)]
mod fixture;
mod ids;
mod member;
mod membership;
mod migration;
mod operations;
mod placement;
mod refusal;
mod shard;
mod topology;
mod view;

pub use change::{Change, DecodeError, Joiner, Outcome, Setting, batch_format, decode_batch, encode_batch};
pub use codec::{FIRST_FORMAT, NEWEST_FORMAT, WITH_RECOVERIES};
pub use failure_domains::{Risk, pair};
pub use ids::{ClusterId, Group, NodeId, ReplicaId, ShardId};
pub use member::{Endpoint, Node, Replica, Standing};
pub use membership::{MemberStep, Members, VoterCount, next_step};
pub use migration::{MigrationId, MigrationPhase, MigrationResult, MigrationSide, NewMigration, SlotMigration};
pub use operations::{Operation, OperationKind, OperationState, Remaining, balance, next_steps};
pub use placement::{LIVE_WITHIN_MS, Liveness, QUIET_MS, plan, promote, release};
pub use refusal::Refusal;
pub use shard::{Closing, Fence, Leader, Shard};
pub use topology::{
    FUNCTIONS_BYTES_MAX, Functions, InitialNode, LoggedSlots, Meeting, MissedMoves, NODES_MAX, Phase, Recovery,
    Topology, USERS_BYTES_MAX, Users, first_term, generation_of,
};
pub use view::{Coverage, Mark, Overlay, Role, Route, ShardLeader, View, ViewNode};
