//! Replication inside a shard, and between Cairn and stock servers in both directions.

mod catch_up;
mod change_feed;
mod hash_field_ttls;
mod leader_zone;
mod linearizable_reads;
mod members;
mod moved_pair;
pub(crate) mod replica_reads;
pub(crate) mod replicaof;
mod replicaof_errors;
mod shard;
mod wait;
