//! Plans how the spare nodes of a cluster become new shards and replicas.
//!
//! A node is *spare* if its home shard has no slots and the node is not drained. The plan follows from the status alone,
//! so a second plan continues where the first was interrupted.

use std::cmp::Reverse;

use crate::{Cluster, Node};

/// The steps that give a cluster more shards or more replicas.
#[derive(Debug, Default, PartialEq)]
pub struct Growth<'a> {
    /// The spare nodes that become replicas, in this order, each with a node of its new shard.
    pub replicas: Vec<(&'a Node, &'a Node)>,
    /// Whether a rebalance must follow.
    pub needs_rebalance: bool,
}

impl Cluster {
    /// Plans the growth to `shard_count` shards with `replica_count` replicas each. `None` if the cluster has too few
    /// nodes for that.
    ///
    /// # Errors
    /// If the cluster has more shards, or if a shard has more replicas and so leaves another one with too few.
    pub fn growth(&self, shard_count: usize, replica_count: usize) -> Result<Option<Growth<'_>>, String> {
        let mut homes = self.homes();
        let used_count = homes.iter().filter(|home| self.is_in_use(home[0])).count();
        if used_count > shard_count {
            return Err(format!("The cluster has {used_count} shards already: `cairn-admin remove` shrinks it"));
        }
        if homes.len() < shard_count || homes.iter().map(Vec::len).sum::<usize>() < shard_count * (replica_count + 1) {
            return Ok(None);
        }
        let mut growth = Growth { replicas: Vec::new(), needs_rebalance: used_count < shard_count };
        // Replicas leave a spare shard before their master.
        for node in homes.split_off(shard_count).into_iter().flat_map(|home| home.into_iter().rev()) {
            let in_same_zone = |home: &[&Node]| home.iter().filter(|other| other.zone == node.zone).count();
            let home = homes.iter_mut().min_by_key(|home| (home.len(), in_same_zone(home))).expect("there is a shard");
            growth.replicas.push((node, home[0]));
            home.push(node);
        }
        if let Some(small) = homes.iter().find(|home| home.len() <= replica_count) {
            return Err(format!(
                "Other shards have the replicas that {} needs: `cairn-admin join NODE --replica-of {0}` moves one",
                small[0].address
            ));
        }
        let last = self.operations.iter().rfind(|operation| operation.kind == "rebalance");
        growth.needs_rebalance |= last.is_some_and(|last| last.is_running() || last.state == "failed");
        Ok(Some(growth))
    }

    fn is_in_use(&self, node: &Node) -> bool {
        self.shards.iter().any(|shard| shard.id == node.shard)
    }

    /// The nodes that are not drained, grouped by their home shard, each group with its master first. Shards with slots
    /// come first, and then the larger ones.
    fn homes(&self) -> Vec<Vec<&Node>> {
        let mut nodes: Vec<&Node> = self.nodes.iter().filter(|node| !node.is_draining).collect();
        nodes.sort_by_key(|node| (&node.shard, node.role != "master"));
        let mut homes: Vec<Vec<&Node>> = nodes.chunk_by(|one, other| one.shard == other.shard).map(Vec::from).collect();
        homes.sort_by_key(|home| (!self.is_in_use(home[0]), Reverse(home.len()), &home[0].address));
        homes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Operation, Shard};

    /// Each word is a node: its home shard and its zone. The shards with capital letters have slots.
    fn cluster(words: &str) -> Cluster {
        let mut cluster = Cluster::default();
        for (at, (shard, zone)) in words.split(' ').map(|word| word.split_at(1)).enumerate() {
            let is_first = cluster.nodes.iter().all(|node| node.shard != shard);
            if is_first && shard.chars().all(char::is_uppercase) {
                cluster.shards.push(Shard { id: shard.into(), ..Shard::default() });
            }
            let (address, role) = (at.to_string(), if is_first { "master" } else { "replica" }.into());
            cluster.nodes.push(Node { address, role, shard: shard.into(), zone: zone.into(), ..Node::default() });
        }
        cluster
    }

    fn plan(cluster: &Cluster, shard_count: usize, replica_count: usize) -> String {
        let growth = cluster.growth(shard_count, replica_count).unwrap().expect("enough nodes");
        let pairs = growth.replicas.iter().map(|(node, master)| format!("{}>{}", node.address, master.address));
        pairs.chain(growth.needs_rebalance.then(|| "rebalance".into())).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn spare_nodes_become_shards_and_replicas() {
        assert_eq!(plan(&cluster("A B A B"), 2, 1), "");
        assert_eq!(plan(&cluster("A B A B c d"), 3, 1), "5>4 rebalance");
        assert_eq!(plan(&cluster("A1 B2 c1 d2"), 2, 1), "2>1 3>0");
        assert_eq!(cluster("A B A B c").growth(3, 1), Ok(None));
    }

    #[test]
    fn an_interrupted_growth_continues() {
        assert_eq!(plan(&cluster("A A A b c c"), 2, 2), "3>4 rebalance");
        assert_eq!(plan(&cluster("A b b"), 1, 2), "2>0 1>0");
        let mut cluster = cluster("A B");
        for (state, expected) in [("running", "rebalance"), ("failed", "rebalance"), ("cancelled", ""), ("done", "")] {
            cluster.operations.push(Operation {
                kind: "rebalance".into(),
                state: state.into(),
                ..Operation::default()
            });
            assert_eq!(plan(&cluster, 2, 0), expected);
        }
    }

    #[test]
    fn what_needs_more_than_growth_is_refused() {
        assert!(cluster("A B C").growth(2, 0).unwrap_err().contains("3 shards already"));
        assert!(cluster("A A A B").growth(2, 1).unwrap_err().contains("--replica-of 3"));
    }
}
