//! Nodes without a cluster: how one shard is bootstrapped, joined with REPLICAOF or recovered, and which of its servers
//! vote.
//!
//! With `initial-members`, the listed nodes bootstrap the group together (`bootstrap.rs`). Without that list, REPLICAOF
//! towards a Cairn server makes a server a member of that server's shard (`join.rs`), and the leader decides who votes
//! (`voter_set.rs`). A Sentinel adds a vote-only member in the same way. Failover priorities are in `failover/`.

pub(crate) mod bootstrap;
pub(crate) mod conflict;
pub(crate) mod initial_members;
pub(crate) mod join;
mod moved_members;
pub(crate) mod newcomers;
mod own_host;
pub(crate) mod second_master;
pub(crate) mod sought;
pub(crate) mod state;
pub(crate) mod superseded;
mod voter_choice;
pub(crate) mod voter_set;
