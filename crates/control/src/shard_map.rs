//! What the proxy needs to route a command: which shard has a slot, and which node leads that shard. The answers have
//! the same form with and without a cluster, and they may be stale.

use std::collections::BTreeSet;
use std::sync::Arc;

use shard::Replica;
use slot::Slot;
use tokio::sync::watch;
use topology::{Mark, NodeId, ShardId, View};

use crate::control_plane::ControlPlane;
use crate::mode::Mode;
use crate::proxy_only::table::RouteTable;
use crate::proxy_only::upstream::Upstream;

/// The assignment of slots to shards.
#[derive(Clone)]
pub enum ShardMap {
    /// The shards of a cluster.
    Cluster(Arc<View>),
    /// The only shard of servers without a cluster. It has all slots.
    Single(ShardId),
    /// The shards of a cluster, as a proxy-only node knows them.
    Reported(Arc<RouteTable>),
}

impl ShardMap {
    /// The shard that owns a slot; `None` if the slot is unassigned.
    pub fn shard_of(&self, slot: Slot) -> Option<ShardId> {
        match self {
            Self::Cluster(view) => view.route(slot).map(|route| route.shard),
            Self::Single(shard) => Some(*shard),
            Self::Reported(table) => table.shard_of(slot),
        }
    }

    /// The shards that have slots.
    pub fn shards(&self) -> Vec<ShardId> {
        match self {
            Self::Cluster(view) => view.led().map(|led| led.shard).collect(),
            Self::Single(shard) => vec![*shard],
            Self::Reported(table) => table.shards(),
        }
    }
}

impl ControlPlane {
    /// The current assignment of slots to shards; `None` while the node does not know its cluster or its shard.
    pub fn shard_map(&self) -> Option<ShardMap> {
        match &self.mode {
            Mode::Cluster(cluster) => cluster.routes().view().cloned().map(ShardMap::Cluster),
            Mode::SingleShard(shard) => shard.group.get().map(|group| ShardMap::Single(ShardId(group.0))),
            Mode::ProxyOnly(upstream) => match upstream.table()? {
                table if table.is_cluster => Some(ShardMap::Reported(table)),
                table => table.shard_of(Slot::FIRST).map(ShardMap::Single),
            },
        }
    }

    /// All shards, also those without slots.
    pub fn all_shards(&self) -> BTreeSet<ShardId> {
        let mut all = BTreeSet::from_iter(self.shard_map().iter().flat_map(ShardMap::shards));
        if let Some(table) = self.upstream().and_then(Upstream::table) {
            all.extend(table.leaders.keys());
        }
        if let Some(topology) = self.cluster().and_then(|cluster| cluster.topology()) {
            all.extend(topology.shards().keys());
        }
        all
    }

    /// The node that leads a shard, which may be this node. `None` if no leader is known, or if the leader has failed.
    pub fn leader_of(&self, shard: ShardId) -> Option<NodeId> {
        let routes = match &self.mode {
            Mode::Cluster(cluster) => cluster.routes(),
            Mode::SingleShard(shard) => return shard.leader().map(|node| NodeId(node.0)),
            Mode::ProxyOnly(upstream) => return upstream.table()?.leaders.get(&shard).map(|leader| leader.node),
        };
        let (view, me) = routes.view().zip(routes.me())?;
        // Check the local replica BEFORE the view: a new leader knows that it leads before the view does.
        if routes.replica(shard).is_some_and(|replica| replica.leads()) {
            return Some(me);
        }
        let is_alive = |node: &NodeId| view.node(*node).is_some_and(|node| node.mark != Mark::Failed);
        view.leader(shard).map(|leader| leader.node).filter(|node| *node != me && is_alive(node))
    }

    /// This node's replica of a shard, if it has one.
    pub fn replica_of_shard(&self, shard: ShardId) -> Option<Arc<Replica>> {
        match self.cluster() {
            Some(cluster) => cluster.routes().replica(shard).cloned(),
            None => self.single_shard()?.group.get().filter(|group| group.0 == shard.0).map(|_| self.home()),
        }
    }

    /// Whether this is a server on its own: without a cluster, `initial-members`, or peers from `REPLICAOF`.
    pub fn stands_alone(&self) -> bool {
        !self.config.current().has_peers() && !self.is_peered()
    }

    /// Whether this is one of several servers with a single shard, or is set up to become one.
    pub(crate) fn is_replicated_server(&self) -> bool {
        self.single_shard().is_some() && !self.stands_alone()
    }

    /// Whether this node may have to forward commands: it is in a cluster, or shares its shard with other servers.
    pub fn has_peers(&self) -> bool {
        self.cluster().is_some() || self.config.current().initial_members.len() > 1 || self.is_peered()
    }

    /// Whether this cluster node is about to take the users, settings and functions of other nodes.
    pub fn is_joining(&self) -> bool {
        self.cluster().is_some_and(|cluster| !cluster.admission.has_joined())
    }

    /// Whether this node knows that its cluster has forgotten it.
    pub fn is_removed(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.admission.is_removed.load(std::sync::atomic::Ordering::Acquire))
    }

    /// Whether the node's data or a join may still replace its users.
    pub fn has_provisional_users(&self) -> bool {
        !self.is_loaded() || self.cluster().is_some_and(|cluster| !cluster.admission.is_final())
    }

    /// Whether this node's clients use a cluster: the node is in one, or is a proxy-only node for one.
    pub fn serves_cluster(&self) -> bool {
        self.cluster().is_some() || self.upstream().and_then(Upstream::table).is_some_and(|table| table.is_cluster)
    }

    /// Subscribes to changes of [`Self::shard_map`] and [`Self::leader_of`].
    pub fn watch_leaders(&self) -> watch::Receiver<u64> {
        match &self.mode {
            Mode::Cluster(cluster) => cluster.watch_routes(),
            Mode::SingleShard(shard) => shard.watch_leader(),
            Mode::ProxyOnly(upstream) => upstream.watch_table(),
        }
    }
}
