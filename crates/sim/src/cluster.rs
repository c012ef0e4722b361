//! Simulates a cluster: six nodes, three shards, the metadata group, and a seventh node that joins and leaves.
//!
//! - `operator` forms and changes the cluster with commands, as redis-cli does, until the nodes show the result.
//! - `cluster_client` is a client that knows which node serves which slot, and follows redirections.
//! - `invariants` checks what must be true of all nodes at every moment, and at the end.
//! - `run` goes through the phases of a run.

mod cluster_client;
mod fresh_reads;
mod invariants;
mod migrations;
mod operator;
mod plan;
mod proxied;
mod run;
#[cfg(test)]
mod tests;
mod transactions;

use slot::Slot;

pub(crate) use plan::Plan;
pub(crate) use run::Run;

/// The number of hosts: the six that form the cluster, and the [`SPARE`].
const HOSTS: usize = 7;
/// How many hosts form the cluster: first a master for each shard, then a replica for each.
const MEMBERS: usize = 6;
const SHARDS: usize = 3;
/// The index of the spare host, which joins the cluster later and leaves it again.
const SPARE: usize = 6;

/// A voter that was silent for this many ms is replaced. The time is short, because simulation runs are short.
const VOTER_REPLACE_AFTER_MS: u64 = 4000;

/// Hash tags whose slots never migrate: two tags for each shard.
const STEADY: [&str; 6] = ["t0", "t1", "t2", "t3", "t4", "t5"];
/// Hash tags whose slots the operator migrates.
const MIGRATING: [&str; 2] = ["w0", "w1"];

/// Returns a slot of this shard that never migrates.
fn steady_slot(shard: usize) -> Slot {
    Slot::of_key(STEADY[SHARDS - 1 - shard].as_bytes())
}
