//! Recovery: a group that has lost its majority for good continues from one copy.
//!
//! A recovery begins a new *generation* of the group. The chosen node holds the only voter, and every replica gets a new
//! id. Raft addresses messages by replica id, so a replica of an earlier generation cannot reach the new ones.
//!
//! The Raft terms of a generation begin at [`first_term`]. So its leaders outrank all earlier ones, and the term of a
//! leader or of a log tells its generation.

use super::Topology;
use super::apply::Applied;
use crate::{Group, NodeId, Outcome, Refusal, Replica, ReplicaId, Standing};

/// More elections than a group ever holds.
const TERMS_PER_GENERATION: u64 = 1_000_000_000;

/// Keeps the terms far from an overflow.
const GENERATION_MAX: u64 = 1_000_000;

/// A recovered metadata group may have lost its last changes, whose version numbers shards have already seen. So its
/// versions skip more numbers than it can have lost.
const VERSION_GAP: u64 = 1_000_000_000;

/// The last recovery of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The generation that it began. The first recovery begins generation 1.
    pub generation: u64,
    /// The topology version that it made. Replicas that were placed before belong to an earlier generation.
    pub version: u64,
}

/// The lowest Raft term of a generation.
pub const fn first_term(generation: u64) -> u64 {
    generation.saturating_mul(TERMS_PER_GENERATION)
}

/// The generation to which a Raft term belongs.
pub const fn generation_of(term: u64) -> u64 {
    term / TERMS_PER_GENERATION
}

impl Topology {
    /// The last recovery of each group that was ever recovered.
    pub fn recoveries(&self) -> impl Iterator<Item = (Group, Recovery)> {
        self.recoveries.iter().map(|(group, recovery)| (*group, *recovery))
    }

    /// The current generation of a group; 0 if it was never recovered.
    pub fn generation(&self, group: Group) -> u64 {
        self.recoveries.get(&group).map_or(0, |recovery| recovery.generation)
    }

    /// Whether the metadata group was ever recovered. Only then can the cluster have two histories.
    pub fn is_recovered(&self) -> bool {
        self.generation(Group::Meta) > 0
    }

    /// The only voter of a recovered group, until the group confirms its first membership. The node of this voter
    /// continues from the copy that it has.
    pub fn recovering_voter(&self, group: Group) -> Option<&Replica> {
        let confirmed_at = match group {
            Group::Meta => self.meta_confirmed_at,
            Group::Shard(shard) => self.shards.get(&shard)?.confirmed_at,
        };
        let is_recovering = confirmed_at == 0 && self.recoveries.contains_key(&group);
        self.replicas(group).iter().find(|replica| is_recovering && replica.is == Standing::Voter)
    }

    pub(super) fn recover(&mut self, group: Group, generation: u64, node: NodeId, voter: ReplicaId) -> Applied {
        self.nodes.get(&node).ok_or(Refusal::UnknownNode(node))?;
        self.group_mut(group)?;
        if generation <= self.generation(group) {
            return Err(Refusal::AlreadyRecovered);
        }
        if generation > GENERATION_MAX {
            return Err(Refusal::OutOfRange);
        }
        let next = self.next_generation(group, node, voter);
        if next.iter().any(|replica| self.is_used(replica.id)) {
            return Err(Refusal::IdTaken);
        }
        let (replicas, confirmed_at) = self.group_mut(group)?;
        (*replicas, *confirmed_at) = (next, 0);
        if group == Group::Meta {
            self.skip_lost_versions();
        }
        let version = self.changed();
        // The logs of these shards may have another fence than the topology, so their leaders must propose it again.
        for (_, shard) in self.shards.iter_mut().filter(|(id, _)| group.shard().is_none_or(|only| only == **id)) {
            shard.slots_version = version;
        }
        self.recoveries.retain(|group, _| group.shard().is_none_or(|shard| self.shards.contains_key(&shard)));
        self.recoveries.insert(group, Recovery { generation, version });
        Ok(Outcome::Changed)
    }

    /// The replicas of a recovered group: the voter, and a learner on each other node that must have a replica. The ids
    /// of the learners follow that of the voter.
    fn next_generation(&self, group: Group, node: NodeId, voter: ReplicaId) -> Vec<Replica> {
        let is_home = |id: &NodeId| group.shard().is_none_or(|shard| self.nodes[id].home == shard);
        let learner = |(other, offset): (&NodeId, u64)| Replica {
            id: ReplicaId(voter.0.wrapping_add(offset)),
            node: *other,
            hidden: false,
            is: Standing::Absent,
            wanted: Standing::Learner,
        };
        let others = self.nodes.keys().filter(|other| **other != node && is_home(other));
        let mut replicas: Vec<Replica> = others.zip(1..).map(learner).collect();
        let (is, wanted) = (Standing::Voter, Standing::Voter);
        replicas.push(Replica { id: voter, node, hidden: !is_home(&node), is, wanted });
        replicas.sort_by_key(|replica| replica.id);
        replicas
    }

    fn skip_lost_versions(&mut self) {
        self.version += VERSION_GAP;
        for version in [&mut self.functions.version, &mut self.users.version] {
            if *version > 0 {
                *version = version.saturating_add(VERSION_GAP);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Change;
    use crate::fixture::World;

    /// Six nodes, one of their shards, and the hidden voter of that shard.
    fn cluster_with_hidden_voter() -> (World, Group, NodeId) {
        let mut cluster = World::create(6, 1);
        cluster.converge();
        let group = cluster.topology.shards().keys().map(|id| Group::Shard(*id)).next().unwrap();
        let hidden = cluster.topology.replicas(group).iter().find(|replica| replica.hidden).unwrap().node;
        (cluster, group, hidden)
    }

    #[test]
    fn a_recovery_leaves_one_voter_and_no_former_id() {
        for is_meta in [false, true] {
            let (World { topology: before, .. }, shard, node) = cluster_with_hidden_voter();
            let (group, mut after) = (if is_meta { Group::Meta } else { shard }, before.clone());
            let recover = Change::Recover { group, generation: 1, node, replica: ReplicaId(1 << 40) };
            assert_eq!(after.apply(&recover), Ok(Outcome::Changed));
            assert_eq!(after.apply(&recover), Err(Refusal::AlreadyRecovered));
            assert_eq!(after.recovering_voter(group).map(|voter| (voter.node, voter.hidden)), Some((node, !is_meta)));
            assert_eq!(after.replicas(group).len(), if is_meta { 6 } else { 3 });
            assert!(after.replicas(group).iter().all(|replica| !before.is_used(replica.id)));
            assert_eq!(after.version() - before.version() > VERSION_GAP, is_meta);
            assert_eq!((after.format(), Topology::decode(&after.encode())), (4, Ok(after)));
        }
    }

    #[test]
    fn only_the_new_generation_confirms_a_membership() {
        let (World { mut topology, .. }, group, node) = cluster_with_hidden_voter();
        let former: Vec<ReplicaId> = topology.replicas(group).iter().map(|replica| replica.id).collect();
        let replica = ReplicaId(1 << 40);
        topology.apply(&Change::Recover { group, generation: 1, node, replica }).unwrap();
        let confirm = |at, voters| Change::MembershipDone { group, at, voters, learners: Vec::new() };
        assert_eq!(topology.apply(&confirm(1 << 30, former)), Ok(Outcome::Unchanged));
        assert_eq!(topology.apply(&confirm(1, vec![replica])), Ok(Outcome::Changed));
        assert_eq!(topology.recovering_voter(group), None);
    }
}
