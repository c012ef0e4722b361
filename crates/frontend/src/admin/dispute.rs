//! Keeps the data of a master from spreading while all of its replicas differ from it.

use admin_api::{Cluster, Node, Shard};
use resp::ErrorLine;

use super::CallResult;

/// Whether all of a shard's replicas differ from its master.
pub(super) fn is_disputed(shard: &Shard) -> bool {
    let mut followers = shard.replicas.iter().filter(|copy| copy.address != shard.leader && copy.has_copy).peekable();
    !shard.leader.is_empty() && followers.peek().is_some() && followers.all(|copy| copy.differs)
}

/// Refuses a change that would copy the data of a master from which all replicas differ.
pub(super) fn refuse_dispute(cluster: &Cluster) -> CallResult<()> {
    cluster.shards.iter().find(|shard| is_disputed(shard)).map_or(Ok(()), |shard| {
        Err(ErrorLine::err(format!(
            "No data is copied while all replicas of {} differ from its master: `cairn-admin status` says what to do",
            shard.name()
        )))
    })
}

/// A shard of which `node` has a hidden replica that differs from its master, and is not fenced.
pub(super) fn hidden_dissent<'a>(cluster: &'a Cluster, node: &Node) -> Option<&'a Shard> {
    let dissents = |copy: &admin_api::Replica| copy.node == node.id && copy.differs && !copy.is_impaired;
    let mut others = cluster.shards.iter().filter(|shard| cluster.mode == "cluster" && shard.id != node.shard);
    others.find(|shard| shard.replicas.iter().any(dissents))
}
