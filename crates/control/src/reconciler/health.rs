//! On the leader of the metadata group: detects failed nodes, and decides when to report them to the other nodes.
//!
//! A node is silent as long as it answers no heartbeats of the metadata group. Time in which this process did not run
//! (it was paused, or got no CPU) does not count.

use std::collections::BTreeMap;
use std::time::Duration;

use topology::{Liveness, NodeId, Topology};

/// The metadata group is checked about once a second. A gap longer than this means that this process was paused.
const PAUSED_AFTER: Duration = Duration::from_secs(2);

/// What a leader knows about the other nodes since it began to lead.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// When this leader first saw each node in the topology.
    known_since_ns: BTreeMap<NodeId, u64>,
    /// When the process last resumed after a pause.
    awake_since_ns: u64,
    /// The failed nodes in the last report, and since when that set has been unchanged.
    announced: Option<(Vec<NodeId>, u64)>,
}

impl Health {
    /// Records that the last wait took `time`. A long wait means that the process was paused.
    pub(super) fn slept(&mut self, time: Duration, now_ns: u64) {
        if time > PAUSED_AFTER {
            self.awake_since_ns = now_ns;
        }
    }

    /// Records which nodes belong to the cluster.
    pub(super) fn know(&mut self, topology: &Topology, now_ns: u64) {
        self.known_since_ns.retain(|node, _| topology.node(*node).is_some());
        for node in topology.nodes().keys() {
            self.known_since_ns.entry(*node).or_insert(now_ns);
        }
    }

    /// Computes how long each node has been silent. `heard_ms` says how many ms ago each replica of the metadata group
    /// last answered.
    pub(super) fn liveness(
        &self,
        topology: &Topology,
        heard_ms: &BTreeMap<raft::ReplicaId, u64>,
        me: NodeId,
        now_ns: u64,
    ) -> Liveness {
        let since_ms = |then_ns: u64| now_ns.saturating_sub(then_ns) / 1_000_000;
        let mut liveness = Liveness::default();
        for replica in topology.meta() {
            // A node that has never answered counts as silent since this leader first saw it.
            let known_ms = self.known_since_ns.get(&replica.node).map_or(0, |since| since_ms(*since));
            let silent_ms = match heard_ms.get(&raft::ReplicaId(replica.id.0)) {
                _ if replica.node == me => 0,
                heard => heard.copied().unwrap_or(known_ms).min(since_ms(self.awake_since_ns)),
            };
            liveness.silent_ms.insert(replica.node, silent_ms);
        }
        liveness
    }

    /// Returns the failed nodes, which have been silent for at least `after_ms`, if a report is due. A report is always
    /// due while any node has failed. After the set changes, reports continue for twice `after_ms`, so a node that
    /// misses all of them counts as failed itself. A new leader always reports, because the previous leader's report
    /// may be outdated.
    pub(super) fn due_report(&mut self, liveness: &Liveness, after_ms: u64, now_ns: u64) -> Option<Vec<NodeId>> {
        let silent = liveness.silent_ms.iter().filter(|(_, ms)| **ms >= after_ms);
        let failed: Vec<NodeId> = silent.map(|(node, _)| *node).collect();
        let since_ns = match &self.announced {
            Some((announced, since_ns)) if *announced == failed => *since_ns,
            _ => now_ns,
        };
        self.announced = Some((failed.clone(), since_ns));
        let is_old = now_ns.saturating_sub(since_ns) / 1_000_000 > after_ms.saturating_mul(2);
        (!failed.is_empty() || !is_old).then_some(failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn silence(nodes: &[(u8, u64)]) -> Liveness {
        let silent_ms = nodes.iter().map(|&(node, ms)| (NodeId([node; 20]), ms)).collect();
        Liveness { silent_ms, ..Liveness::default() }
    }

    #[test]
    fn a_new_leader_says_that_nobody_is_silent_and_says_it_again_until_everybody_must_have_heard_it() {
        let mut health = Health::default();
        let all_live = silence(&[(1, 0), (2, 100)]);
        assert_eq!(health.due_report(&all_live, 1000, 0), Some(vec![]));
        assert_eq!(health.due_report(&all_live, 1000, 2000 * MS), Some(vec![]));
        assert_eq!(health.due_report(&all_live, 1000, 2001 * MS), None);
    }

    #[test]
    fn silence_is_told_for_as_long_as_it_lasts_and_its_end_too() {
        let mut health = Health::default();
        let (silent, all_live) = (silence(&[(1, 0), (2, 1000)]), silence(&[(1, 0), (2, 10)]));
        for at in [0, 5000, 60_000] {
            assert_eq!(health.due_report(&silent, 1000, at * MS), Some(vec![NodeId([2; 20])]));
        }
        assert_eq!(health.due_report(&all_live, 1000, 61_000 * MS), Some(vec![]));
        assert_eq!(health.due_report(&all_live, 1000, 64_000 * MS), None);
    }

    #[test]
    fn a_process_that_stood_still_holds_nobody_for_silent() {
        let topology = topology();
        let other = topology.meta()[0];
        let heard = BTreeMap::from([(raft::ReplicaId(other.id.0), 3000)]);
        let mut health = Health::default();
        health.know(&topology, 0);
        let silent_ms =
            |health: &Health, at| health.liveness(&topology, &heard, NodeId([9; 20]), at).silent_ms[&other.node];
        assert_eq!(silent_ms(&health, 5000 * MS), 3000);
        health.slept(Duration::from_millis(2900), 5000 * MS);
        assert_eq!(silent_ms(&health, 5000 * MS), 0);
        assert_eq!(silent_ms(&health, 5500 * MS), 500);
    }

    fn topology() -> Topology {
        Topology::single(topology::InitialNode {
            cluster: topology::ClusterId(1),
            node: NodeId([1; 20]),
            endpoint: topology::Endpoint::default(),
            meta_replica: topology::ReplicaId(2),
            shard: topology::ShardId(3),
            replica: topology::ReplicaId(4),
        })
    }
}
