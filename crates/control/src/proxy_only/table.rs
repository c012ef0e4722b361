//! The route table: the part of the topology that a proxy-only node needs. It has its own encoding, so a proxy does not
//! depend on the format of the topology.
//!
//! ```text
//! u64 version | u8 1 in a cluster, else 0
//! u16 count | ranges:  u16 first slot | u16 last slot | shard
//! u16 count | leaders: shard | u64 term | node
//! u16 count | members: node | text peer address
//! ```

use std::collections::{BTreeMap, BTreeSet};

use raft::{GroupId, PeerAddress};
use slot::Slot;
use topology::{Leader, NodeId, ShardId};

use crate::peer::messages::{Reader, Writer};

/// Which shard has each slot, which node leads each shard, and where the nodes are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteTable {
    /// Orders the slots and members of two tables: the version of the topology or, without a cluster, the log index of
    /// the shard's membership.
    pub(crate) version: u64,
    /// False for the only shard of servers without a cluster.
    pub(crate) is_cluster: bool,
    /// The assigned slots, in ascending order.
    pub(crate) ranges: Vec<SlotRange>,
    /// The newest known leader of each shard that has had one.
    pub(crate) leaders: BTreeMap<ShardId, Leader>,
    /// The nodes that serve clients.
    pub(crate) members: Vec<PeerAddress>,
}

/// Consecutive slots of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SlotRange {
    first: Slot,
    last: Slot,
    shard: ShardId,
}

/// Collects the owners of all slots into ranges.
pub(crate) fn ranges_of(owner: impl Fn(Slot) -> Option<ShardId>) -> Vec<SlotRange> {
    let mut ranges: Vec<SlotRange> = Vec::new();
    for (slot, shard) in Slot::all().filter_map(|slot| Some((slot, owner(slot)?))) {
        match ranges.last_mut() {
            Some(range) if range.shard == shard && range.last.number() + 1 == slot.number() => range.last = slot,
            _ => ranges.push(SlotRange { first: slot, last: slot, shard }),
        }
    }
    ranges
}

impl RouteTable {
    /// The shard that owns a slot; `None` if the slot is unassigned.
    pub(crate) fn shard_of(&self, slot: Slot) -> Option<ShardId> {
        let range = self.ranges.get(self.ranges.partition_point(|range| range.last.number() < slot.number()))?;
        (range.first.number() <= slot.number()).then_some(range.shard)
    }

    /// The shards that have slots, in the order of their ids.
    pub(crate) fn shards(&self) -> Vec<ShardId> {
        self.ranges.iter().map(|range| range.shard).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Whether the cluster has been formed. Before that each node is a cluster of its own, perhaps with a share of the
    /// slots, and a proxy would stay with a cluster that is about to disappear.
    pub(crate) fn is_formed(&self) -> bool {
        let has_all_slots = || Slot::all().all(|slot| self.shard_of(slot).is_some());
        !self.ranges.is_empty() && (self.members.len() > 1 || has_all_slots())
    }

    /// Whether a node leads any shard.
    pub(crate) fn is_leader(&self, node: raft::NodeId) -> bool {
        self.leaders.values().any(|leader| leader.node.0 == node.0)
    }

    /// Combines the tables of several members: the slots and members of the newest table, and for each shard the leader
    /// with the highest term. `None` without a table.
    pub(crate) fn merge<'a>(tables: impl Iterator<Item = &'a Self> + Clone) -> Option<Self> {
        let mut merged = tables.clone().max_by_key(|table| table.version)?.clone();
        for (shard, leader) in tables.flat_map(|table| &table.leaders) {
            let known = merged.leaders.entry(*shard).or_insert(*leader);
            if leader.term > known.term {
                *known = *leader;
            }
        }
        Some(merged)
    }

    pub(crate) fn write(&self, out: &mut Writer) {
        let count = |length: usize| u16::try_from(length).expect("slots, shards and nodes number at most 16384");
        out.u64(self.version);
        out.u8(u8::from(self.is_cluster));
        out.u16(count(self.ranges.len()));
        for range in &self.ranges {
            out.u16(range.first.number());
            out.u16(range.last.number());
            out.group(GroupId(range.shard.0));
        }
        out.u16(count(self.leaders.len()));
        for (shard, leader) in &self.leaders {
            out.group(GroupId(shard.0));
            out.u64(leader.term);
            out.bytes(&leader.node.0);
        }
        out.u16(count(self.members.len()));
        for member in &self.members {
            out.bytes(&member.node.0);
            out.text(&member.address);
        }
    }

    pub(crate) fn read(read: &mut Reader<'_>) -> Option<Self> {
        let shard = |read: &mut Reader<'_>| read.group().map(|group| ShardId(group.0));
        let (version, is_cluster) = (read.u64()?, read.flag()?);
        let ranges = read.list(|read| {
            Some(SlotRange { first: Slot::new(read.u16()?)?, last: Slot::new(read.u16()?)?, shard: shard(read)? })
        })?;
        let leaders =
            read.list(|read| Some((shard(read)?, Leader { term: read.u64()?, node: NodeId(read.array()?) })))?;
        let members =
            read.list(|read| Some(PeerAddress { node: raft::NodeId(read.array()?), address: read.text()? }))?;
        Some(Self { version, is_cluster, ranges, leaders, members })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A table with the members 1 to 4, in which shard 1 has the slots below `split` and shard 2 those above it. Node
    /// `leader` leads shard 1 in this term.
    pub(crate) fn table(version: u64, split: u16, term: u64, leader: u8) -> RouteTable {
        let owner = |slot: Slot| (slot.number() != split).then(|| ShardId(1 + u128::from(slot.number() > split)));
        let member = |number| PeerAddress { node: raft::NodeId([number; 20]), address: format!("node-{number}:1") };
        RouteTable {
            version,
            is_cluster: true,
            ranges: ranges_of(owner),
            leaders: BTreeMap::from([(ShardId(1), Leader { term, node: NodeId([leader; 20]) })]),
            members: (1..=4).map(member).collect(),
        }
    }

    #[test]
    fn ranges_give_each_slot_its_owner() {
        let table = table(1, 100, 1, 1);
        let owners = [0, 99, 100, 101, 16_383].map(|slot| table.shard_of(Slot::new(slot).unwrap()).map(|id| id.0));
        assert_eq!(owners, [Some(1), Some(1), None, Some(2), Some(2)]);
        assert_eq!((table.ranges.len(), table.shards()), (2, vec![ShardId(1), ShardId(2)]));
    }

    #[test]
    fn a_lone_node_needs_all_slots_to_count_as_a_cluster() {
        let mut table = table(1, 100, 1, 1);
        assert!(table.is_formed() && !RouteTable { ranges: Vec::new(), ..table.clone() }.is_formed());
        table.members.truncate(1);
        assert!(!table.is_formed() && RouteTable { ranges: ranges_of(|_| Some(ShardId(1))), ..table }.is_formed());
    }

    #[test]
    fn the_newest_slots_and_the_newest_leader_may_come_from_different_members() {
        let tables = [table(8, 100, 5, 3), table(9, 200, 4, 2)];
        assert_eq!(RouteTable::merge(tables.iter()), Some(table(9, 200, 5, 3)));
        assert_eq!(RouteTable::merge(tables.iter().rev()), Some(table(9, 200, 5, 3)));
    }
}
