//! The routes: which node serves each slot, and which replicas are on this node. Routes are never modified, only
//! replaced as a whole.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Member;
use shard::Replica;
use slot::Slot;
use topology::{NodeId, ShardId, Topology, View};

use crate::peer::announced::AllAnnounced;

/// An immutable snapshot of the cluster view and the local replicas. It has no view until the topology is known.
#[derive(Default)]
pub struct Routes {
    /// The cluster as this node sees it, and this node's id when the routes were built.
    seen: Option<(Arc<View>, NodeId)>,
    replicas: BTreeMap<ShardId, Arc<Replica>>,
    home: Option<ShardId>,
    /// Whether each node has a connection to this one.
    links: BTreeMap<NodeId, bool>,
    /// The addresses that the nodes announce to the clients of their listeners.
    announced: AllAnnounced,
}

impl Routes {
    pub(crate) fn new(
        view: View,
        me: NodeId,
        topology: &Topology,
        replicas: BTreeMap<ShardId, Arc<Replica>>,
        links: BTreeMap<NodeId, bool>,
        announced: AllAnnounced,
    ) -> Self {
        let home = topology.node(me).map(|node| node.home);
        Self { seen: Some((Arc::new(view), me)), replicas, home, links, announced }
    }

    /// The address at which clients of the named listener reach `node`; `None` if the node has no such listener.
    pub fn announced(&self, node: NodeId, listener: &str) -> Option<&Member> {
        self.announced.get(&node)?.get(listener)
    }

    /// Whether the announced addresses of at least one other node are known, or there is no other node.
    pub fn knows_listeners(&self) -> bool {
        let Some((view, me)) = &self.seen else { return false };
        view.nodes().len() == 1 || self.announced.keys().any(|node| node != me && view.node(*node).is_some())
    }

    /// The cluster as this node sees it.
    pub fn view(&self) -> Option<&Arc<View>> {
        self.seen.as_ref().map(|(view, _)| view)
    }

    /// The id that this node had when these routes were made.
    pub fn me(&self) -> Option<NodeId> {
        self.seen.as_ref().map(|(_, me)| *me)
    }

    /// Whether each node has a connection to this one.
    pub fn links(&self) -> &BTreeMap<NodeId, bool> {
        &self.links
    }

    /// This node's replica of a shard.
    pub fn replica(&self, shard: ShardId) -> Option<&Arc<Replica>> {
        self.replicas.get(&shard)
    }

    /// All replicas on this node.
    pub fn replicas(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.replicas.values()
    }

    /// This node's home shard: the shard under which clients see the node.
    pub fn home(&self) -> Option<ShardId> {
        self.home
    }

    /// Returns the replicas whose data clients see on this node. These are the replicas of all shards for which the
    /// routes name this node as the leader. If there are none, it is the replica of the home shard.
    pub fn served(&self) -> Vec<Arc<Replica>> {
        let Some((view, me)) = &self.seen else { return Vec::new() };
        let is_shown = |shard: ShardId| view.leader(shard).is_some_and(|leader| leader.node == *me);
        let led = self.replicas.iter().filter(|(shard, replica)| replica.leads() && is_shown(**shard));
        let mut served: Vec<_> = led.map(|(_, replica)| Arc::clone(replica)).collect();
        // Hide an empty home shard if the node serves other shards.
        if served.len() > 1 {
            served.retain(|replica| replica.shard.applied.serves_any());
        }
        if served.is_empty() {
            served.extend(self.home.and_then(|home| self.replicas.get(&home)).cloned());
        }
        served
    }

    /// Whether this node still holds this replica.
    pub fn holds(&self, replica: &Arc<Replica>) -> bool {
        self.replicas.values().any(|held| Arc::ptr_eq(held, replica))
    }

    /// Whether two slots belong to the same shard.
    pub fn are_in_same_shard(&self, one: Slot, other: Slot) -> bool {
        let shard = |slot| Some(self.view()?.route(slot)?.shard);
        one == other || shard(one).is_some_and(|of| shard(other) == Some(of))
    }
}
