//! `proxy-reads own-zone`: finds the replicas in this node's availability zone that can answer linearizable reads.
//!
//! While its clients read, a proxy asks the nodes for their zones and their readable shards. A follower names a shard
//! only if it has just reached a read point. The result is a hint: each read gets a read point of its own.

pub(crate) mod poll;
pub(crate) mod table;
