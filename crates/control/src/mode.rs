//! What kind of node a process is. The configuration decides that once, at the start.

use std::sync::Arc;

use crate::cluster::Cluster;
use crate::proxy_only::upstream::Upstream;
use crate::single_shard::state::SingleShard;

/// The kind of a node, with the state that only this kind has.
pub(crate) enum Mode {
    /// A node of a cluster.
    Cluster(Box<Cluster>),
    /// A server with one shard: alone, with `initial-members`, or with the peers that `REPLICAOF` has brought.
    SingleShard(Box<SingleShard>),
    /// A proxy-only node. Its own replica stays empty, and is never opened.
    ProxyOnly(Arc<Upstream>),
}
