//! Which slots are served, as far as this node can tell without asking the others.

use topology::{Mark, NodeId, Shard, ShardId, Standing};

use super::Cluster;

impl Cluster {
    /// Whether the leader of the metadata group has reported a failed node.
    pub(crate) fn has_failed_nodes(&self) -> bool {
        self.routes().view().is_some_and(|view| view.nodes().iter().any(|node| node.mark == Mark::Failed))
    }

    /// How many slots have an owner, and how many of these belong to a shard without a leader or without a majority.
    /// `None` until the topology is known.
    pub fn assigned_and_unavailable_slots(&self) -> Option<(usize, usize)> {
        let (topology, routes) = (self.topology()?, self.routes());
        let view = routes.view()?;
        let is_up = |node: NodeId| {
            let is_linked = node == self.me() || routes.links().get(&node) == Some(&true);
            is_linked && view.node(node).is_some_and(|node| node.mark != Mark::Failed)
        };
        let is_available = |id: ShardId, shard: &Shard| {
            let voters = || shard.replicas.iter().filter(|replica| replica.is == Standing::Voter);
            let has_majority = 2 * voters().filter(|voter| is_up(voter.node)).count() > voters().count();
            // A member of the shard knows more than the connections tell.
            let is_member = shard.replica_on(self.me()).is_some_and(|replica| replica.is != Standing::Absent);
            match routes.replica(id).filter(|_| is_member) {
                Some(local) if local.leads() => local.is_in_touch(),
                Some(local) => local.is_in_touch() && has_majority,
                None => has_majority && view.leader(id).is_some_and(|leader| is_up(leader.node)),
            }
        };
        let shards = || topology.shards().iter();
        let unavailable = shards().filter(|(id, shard)| !is_available(**id, shard)).map(|(_, shard)| shard.slots.len());
        Some((shards().map(|(_, shard)| shard.slots.len()).sum(), unavailable.sum()))
    }
}
