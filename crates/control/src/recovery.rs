//! Recovers a group that has lost its majority for good, at an operator's request. One surviving copy continues as the
//! only voter of a new *generation* of the group (see [`topology::Recovery`]), and gets new voters as usual.
//!
//! - A shard's recovery is a topology change. The chosen node then forces its log (`reconciler/recover_shard.rs`).
//! - The metadata group cannot commit that change. So the chosen node first forces its log, and then proposes the change
//!   as the new leader (`reconciler/recover_meta.rs`).
//! - A replica of an earlier generation is *superseded*. Its node learns that from the topology, or by asking the other
//!   nodes, and closes it (`reconciler/superseded.rs`).
//!
//! Lost nodes that return together, and reach no other node, cannot learn of the recovery. If they continue on their own,
//! the cluster may have two histories ([`forks`]). If one history gives way, the replicas that it had superseded are
//! *reinstated* ([`marks`]). If each history has removed the other's nodes, both continue and report the split
//! (`reconciler/other_history.rs`).

pub(crate) mod forks;
pub(crate) mod marks;
pub(crate) mod removed_nodes;
pub(crate) mod requests;
pub(crate) mod state;
