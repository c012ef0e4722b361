//! The proxy's table of the replicas in its zone.

use std::collections::BTreeMap;

use parking_lot::RwLock;
use tokio::sync::Notify;
use topology::{NodeId, ShardId};

/// For each shard, the nodes in this node's zone that can answer reads.
pub struct ZoneReaders {
    local: NodeId,
    pub(super) by_shard: RwLock<BTreeMap<ShardId, Vec<NodeId>>>,
    /// The proxy has looked for a reader since the last round of requests.
    pub(super) wanted: Notify,
}

impl ZoneReaders {
    pub(crate) fn new(local: raft::NodeId) -> Self {
        Self { local: NodeId(local.0), by_shard: RwLock::default(), wanted: Notify::new() }
    }

    /// Chooses a follower for a client's reads, and prefers this node. `None` if the leader is in the zone itself.
    pub fn choose(&self, shard: ShardId, leader: NodeId, client: u64) -> Option<NodeId> {
        self.wanted.notify_one();
        let by_shard = self.by_shard.read();
        let nodes = by_shard.get(&shard).filter(|nodes| !nodes.contains(&leader))?;
        if nodes.contains(&self.local) {
            return Some(self.local);
        }
        nodes.get(usize::try_from(client.checked_rem(nodes.len() as u64)?).ok()?).copied()
    }

    /// Chooses a follower no more, until it names the shard again.
    pub fn suspend(&self, shard: ShardId, follower: NodeId) {
        self.by_shard.write().entry(shard).or_default().retain(|node| *node != follower);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_goes_to_the_nearest_node_that_works() {
        let [local, first, second, far] = [0, 1, 2, 3].map(|number| NodeId([number; 20]));
        let readers = ZoneReaders::new(raft::NodeId(local.0));
        let shard = ShardId(1);
        readers.by_shard.write().insert(shard, vec![first, second, local]);
        let chosen = |leader| [0, 1].map(|client| readers.choose(shard, leader, client));
        assert_eq!((chosen(first), chosen(far)), ([None; 2], [Some(local); 2]));
        readers.suspend(shard, local);
        assert_eq!(chosen(far), [Some(first), Some(second)]);
        readers.suspend(shard, first);
        readers.suspend(shard, second);
        assert_eq!(chosen(far), [None; 2]);
    }
}
