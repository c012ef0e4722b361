//! [`View`]: the topology in the form that the router and the protocol adapters read. It is computed once per topology
//! version.
//!
//! Clients expect each node to have one role. A node that leads shards is shown as a master with the slots of all of
//! them. Every other node is shown as a replica of the leader of its home shard. Hidden replicas are not shown. A view
//! may be outdated: each shard's own log decides which slots are served.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use slot::{SLOT_COUNT, Slot, SlotSet};

use crate::{
    ClusterId, Endpoint, Functions, Leader, NODES_MAX, NodeId, Operation, Remaining, Shard, ShardId, SlotMigration,
    Standing, Topology,
};

/// Information that is newer than the topology: leaders that have announced themselves, and nodes that do not answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overlay {
    leaders: BTreeMap<ShardId, Leader>,
    marks: BTreeMap<NodeId, Mark>,
    /// The nodes at whose address a node of another cluster serves. None is shown as a leader, because clients would
    /// read other data there.
    displaced: BTreeSet<NodeId>,
}

/// The health of a node, as this node sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mark {
    /// The node answers.
    #[default]
    Live,
    /// The local node has not heard from the node recently (PFAIL in Redis Cluster).
    Suspected,
    /// Enough other nodes have not heard from the node either (FAIL in Redis Cluster).
    Failed,
}

/// The role in which clients see a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Clients see the node as a master, because it leads shards. This includes a master without slots.
    Leading,
    /// Clients see the node as a replica of its home shard's leader. Holds that leader's index in [`View::nodes`];
    /// `None` while no leader is known.
    Following(Option<usize>),
}

/// A node as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewNode {
    /// The node's id.
    pub id: NodeId,
    /// The node's addresses and names.
    pub endpoint: Endpoint,
    /// Whether clients see the node as a master or as a replica.
    pub role: Role,
    /// The shard that clients see the node as belonging to. For a master, this is its home shard if it leads that
    /// shard, and otherwise the first shard that it leads. For a replica, it is its master's shard.
    pub shard: ShardId,
    /// For a master, the highest config epoch of the shards that it leads. For a replica, its master's config epoch.
    pub config_epoch: u64,
    /// The slots of the shards that the node leads.
    pub slots: SlotSet,
    /// Whether the node is already a member of its home shard's Raft group. Before that it has no data to serve.
    pub is_member: bool,
    /// The node's health: live, suspected or failed.
    pub mark: Mark,
}

/// The shard and the node that serve a slot.
#[derive(Clone, Copy, Debug)]
pub struct Route<'a> {
    /// The shard that owns the slot.
    pub shard: ShardId,
    /// The term of the shard's newest known leader.
    pub term: u64,
    /// The node that leads the shard; `None` while no leader is known.
    pub node: Option<&'a ViewNode>,
}

/// How many slots are assigned, and how many are in each health state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Slots that are assigned to a shard.
    pub assigned: usize,
    /// Slots whose shard has a leader that answers.
    pub ok: usize,
    /// Slots whose shard has a suspected leader.
    pub suspected: usize,
    /// Slots whose shard has a failed leader, or no known one.
    pub failed: usize,
    /// Slots whose leader answers but has no majority, because too many voters have failed.
    pub undecided: usize,
}

/// The cluster as clients see it: one topology version, combined with the newer leaders and node health from an
/// [`Overlay`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    cluster: ClusterId,
    version: u64,
    current_epoch: u64,
    nodes: Vec<ViewNode>,
    shards: Vec<ShardRoute>,
    /// For each slot, the position of its shard in `shards`, or [`NO_SHARD`].
    slots: Box<[u16]>,
    coverage: Coverage,
    functions: Functions,
    migrations: Vec<Arc<SlotMigration>>,
    operations: Vec<(Arc<Operation>, Remaining)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ShardRoute {
    id: ShardId,
    leader: Option<Leader>,
    /// The leader's position in `nodes`.
    place: Option<usize>,
    /// Whether a majority of the shard's voters is reachable.
    can_decide: bool,
    /// The number of the shard's open slots.
    slot_count: usize,
}

/// A shard with slots, and who leads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardLeader {
    /// The shard.
    pub shard: ShardId,
    /// The term of the shard's newest known leader.
    pub term: u64,
    /// The leader's position in [`View::nodes`].
    pub node: Option<usize>,
    /// Whether a majority of the shard's voters is reachable.
    pub can_decide: bool,
}

const NO_SHARD: u16 = u16::MAX;

impl Overlay {
    /// Records a leader that has announced itself, if its term is higher than that of the known one. Returns whether it
    /// was recorded. New shards are ignored once there are as many as a cluster can have.
    pub fn announce(&mut self, shard: ShardId, term: u64, node: NodeId) -> bool {
        let known = self.leaders.get(&shard);
        let is_news = known.map_or(self.leaders.len() < NODES_MAX, |leader| leader.term < term);
        if is_news {
            self.leaders.insert(shard, Leader { term, node });
        }
        is_news
    }

    /// The announcements that the view shows instead of the topology's leaders, as an overlay of their own.
    #[must_use]
    pub fn unconfirmed(&self, topology: &Topology) -> Self {
        let mut leaders = self.leaders.clone();
        leaders.retain(|shard, announced| {
            let recorded = topology.shard(*shard).and_then(|shard| shard.leader);
            recorded.is_none_or(|recorded| recorded.term <= announced.term && recorded != *announced)
        });
        Self { leaders, ..Self::default() }
    }

    /// Drops the announcements that `these` has too. Returns whether there were any.
    pub fn drop_leaders(&mut self, these: &Self) -> bool {
        let before = self.leaders.len();
        self.leaders.retain(|shard, leader| these.leaders.get(shard) != Some(leader));
        self.leaders.len() < before
    }

    /// Records a node's health. Returns whether it has changed.
    pub fn mark(&mut self, node: NodeId, mark: Mark) -> bool {
        let before = if mark == Mark::Live { self.marks.remove(&node) } else { self.marks.insert(node, mark) };
        before.unwrap_or_default() != mark
    }

    /// The recorded health of a node; `Live` by default.
    pub fn mark_of(&self, node: NodeId) -> Mark {
        self.marks.get(&node).copied().unwrap_or_default()
    }

    /// Records whether a node of another cluster serves at this node's address. Returns whether that has changed.
    pub fn displace(&mut self, node: NodeId, is_displaced: bool) -> bool {
        if is_displaced { self.displaced.insert(node) } else { self.displaced.remove(&node) }
    }

    /// The nodes at whose address a node of another cluster serves.
    pub fn displaced(&self) -> impl Iterator<Item = NodeId> {
        self.displaced.iter().copied()
    }

    /// Removes the shards and nodes that are no longer in the topology. An announced leader is kept even if the
    /// topology has caught up with it. That is harmless, because the view uses whichever leader has the higher term.
    pub fn prune(&mut self, topology: &Topology) {
        self.leaders.retain(|shard, _| topology.shard(*shard).is_some());
        self.marks.retain(|node, _| topology.node(*node).is_some());
        self.displaced.retain(|node| topology.node(*node).is_some());
    }
}

impl View {
    /// Computes the view of a topology.
    pub fn new(topology: &Topology, overlay: &Overlay) -> Self {
        let mut nodes: Vec<ViewNode> = topology.nodes().keys().map(|&id| plain(id, topology, overlay)).collect();
        let mut shards = Vec::new();
        let mut slots = vec![NO_SHARD; usize::from(SLOT_COUNT)].into_boxed_slice();
        for (&id, shard) in topology.shards() {
            // If the newest leader is on a node that the topology does not list, show no leader: the previous leader no
            // longer leads either.
            let announced = overlay.leaders.get(&id).copied();
            let leader = shard.leader.into_iter().chain(announced).max_by_key(|leader| leader.term);
            let shown = leader.filter(|leader| !overlay.displaced.contains(&leader.node));
            let place = shown.and_then(|leader| index_of(&nodes, leader.node));
            let open = shard.open_slots();
            let shard_index = u16::try_from(shards.len()).expect("there are no more shards than nodes");
            open.ranges().for_each(|range| slots[range.first().index()..=range.last().index()].fill(shard_index));
            if let Some(place) = place {
                let node = &mut nodes[place];
                // If a node leads other shards but not its home shard, show it in the first shard that it leads. Its
                // home shard is shown with another leader.
                if node.role != Role::Leading || topology.node(node.id).is_some_and(|known| known.home == id) {
                    node.shard = id;
                }
                node.role = Role::Leading;
                node.config_epoch = node.config_epoch.max(shard.config_epoch);
                node.slots.union_with(&open);
            }
            let can_decide = can_decide(shard, overlay);
            shards.push(ShardRoute { id, leader, place, can_decide, slot_count: open.len() });
        }
        follow(&mut nodes, &shards);
        let coverage = coverage(&nodes, &shards);
        let (cluster, version, functions) = (topology.cluster(), topology.version(), topology.functions().clone());
        let migrations = topology.past_migrations().iter().chain(topology.migrations()).cloned().collect();
        let operations =
            topology.operations().iter().map(|known| (Arc::clone(known), topology.remaining_of(known))).collect();
        let current_epoch = topology.current_epoch();
        Self { cluster, version, current_epoch, nodes, shards, slots, coverage, functions, migrations, operations }
    }

    /// The id of the cluster.
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The version of the underlying topology.
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Redis Cluster's current epoch.
    pub const fn current_epoch(&self) -> u64 {
        self.current_epoch
    }

    /// The function libraries of the cluster.
    pub const fn functions(&self) -> &Functions {
        &self.functions
    }

    /// The slot migrations: first the recently finished ones, then all others in the order in which they began.
    pub fn migrations(&self) -> &[Arc<SlotMigration>] {
        &self.migrations
    }

    /// The operations, each with its remaining work.
    pub fn operations(&self) -> &[(Arc<Operation>, Remaining)] {
        &self.operations
    }

    /// All nodes, sorted by id.
    pub fn nodes(&self) -> &[ViewNode] {
        &self.nodes
    }

    /// The node with this id.
    pub fn node(&self, id: NodeId) -> Option<&ViewNode> {
        self.place(id).map(|place| &self.nodes[place])
    }

    /// The position of a node in [`View::nodes`].
    pub fn place(&self, id: NodeId) -> Option<usize> {
        index_of(&self.nodes, id)
    }

    /// Finds the shard and the node that serve a slot; `None` if the slot is unassigned.
    pub fn route(&self, slot: Slot) -> Option<Route<'_>> {
        let shard = self.shards.get(usize::from(self.slots[slot.index()]))?;
        let term = shard.leader.map_or(0, |leader| leader.term);
        Some(Route { shard: shard.id, term, node: shard.place.map(|place| &self.nodes[place]) })
    }

    /// The newest known leader of a shard.
    pub fn leader(&self, shard: ShardId) -> Option<Leader> {
        let place = self.shards.binary_search_by_key(&shard, |shard| shard.id).ok()?;
        self.shards[place].leader
    }

    /// The nodes that are shown as replicas of the node at index `place` in [`View::nodes`], sorted by id.
    pub fn followers(&self, place: usize) -> impl Iterator<Item = &ViewNode> + '_ {
        self.nodes.iter().filter(move |node| node.role == Role::Following(Some(place)))
    }

    /// The nodes that are shown as masters, each with its index in [`View::nodes`], sorted by id.
    pub fn leading(&self) -> impl Iterator<Item = (usize, &ViewNode)> + '_ {
        self.nodes.iter().enumerate().filter(|(_, node)| node.role == Role::Leading)
    }

    /// The shards that have slots, each with its leader, sorted by id.
    pub fn led(&self) -> impl Iterator<Item = ShardLeader> + '_ {
        self.shards.iter().filter(|shard| shard.slot_count > 0).map(|shard| ShardLeader {
            shard: shard.id,
            term: shard.leader.map_or(0, |leader| leader.term),
            node: shard.place,
            can_decide: shard.can_decide,
        })
    }

    /// How many slots are assigned, and how many are in each health state.
    pub const fn coverage(&self) -> Coverage {
        self.coverage
    }

    /// Returns a copy of the view with other node endpoints. `endpoint` gives each node's new endpoint, or `None` to
    /// keep the current one.
    #[must_use]
    pub fn with_endpoints(&self, endpoint: impl Fn(&ViewNode) -> Option<Endpoint>) -> Self {
        let mut view = self.clone();
        for node in &mut view.nodes {
            if let Some(endpoint) = endpoint(node) {
                node.endpoint = endpoint;
            }
        }
        view
    }
}

impl ViewNode {
    /// Whether clients see the node as a master.
    pub fn leads(&self) -> bool {
        self.role == Role::Leading
    }
}

fn index_of(nodes: &[ViewNode], id: NodeId) -> Option<usize> {
    nodes.binary_search_by_key(&id, |node| node.id).ok()
}

/// Builds the initial `ViewNode` for a node. The caller fills in its role and slots afterwards.
fn plain(id: NodeId, topology: &Topology, overlay: &Overlay) -> ViewNode {
    let node = &topology.nodes()[&id];
    let replica = topology.shard(node.home).and_then(|shard| shard.replica_on(id));
    ViewNode {
        id,
        endpoint: node.endpoint.clone(),
        role: Role::Following(None),
        shard: node.home,
        config_epoch: 0,
        slots: SlotSet::new(),
        is_member: replica.is_some_and(|replica| replica.is != Standing::Absent),
        mark: overlay.marks.get(&id).copied().unwrap_or_default(),
    }
}

fn can_decide(shard: &Shard, overlay: &Overlay) -> bool {
    let voters = || shard.replicas.iter().filter(|replica| replica.is == Standing::Voter);
    let failed = voters().filter(|voter| overlay.mark_of(voter.node) == Mark::Failed).count();
    failed == 0 || failed * 2 < voters().count()
}

/// Makes every node that does not lead a follower of its home shard's leader.
fn follow(nodes: &mut [ViewNode], shards: &[ShardRoute]) {
    for at in 0..nodes.len() {
        if nodes[at].role == Role::Leading {
            continue;
        }
        let home = shards.binary_search_by_key(&nodes[at].shard, |shard| shard.id).ok();
        let Some(place) = home.and_then(|home| shards[home].place) else { continue };
        let (epoch, shard) = (nodes[place].config_epoch, nodes[place].shard);
        let node = &mut nodes[at];
        (node.role, node.config_epoch, node.shard) = (Role::Following(Some(place)), epoch, shard);
    }
}

fn coverage(nodes: &[ViewNode], shards: &[ShardRoute]) -> Coverage {
    let mut coverage = Coverage::default();
    for shard in shards {
        coverage.assigned += shard.slot_count;
        match shard.place.map(|place| nodes[place].mark) {
            Some(Mark::Live) if !shard.can_decide => coverage.undecided += shard.slot_count,
            Some(Mark::Live) => coverage.ok += shard.slot_count,
            Some(Mark::Suspected) => coverage.suspected += shard.slot_count,
            Some(Mark::Failed) | None => coverage.failed += shard.slot_count,
        }
    }
    coverage
}

#[cfg(test)]
mod tests;
