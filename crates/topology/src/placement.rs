//! Replica placement: decides which nodes should host replicas of each Raft group, and which replicas should be voters.
//! The leader of the metadata group calls [`plan`] from time to time and proposes the result.
//!
//! Each group picks its voters one after the other, up to its desired odd number. The next voter is always the node
//! that shares its zone, host and address with the fewest of the voters picked so far (see failure_domains.rs). Ties
//! are broken in this order:
//!
//! 1. Home replicas come first: voters that are not lost (see below), and then non-voters on live nodes.
//! 2. Hidden replicas come next, in the same order.
//! 3. Nodes that hold no replica of the group come last. Among them, those with the fewest replicas are preferred.
//!
//! A voter is *lost* if its node has been silent for `cluster-voter-replace-after-ms`, or is draining. Lost voters are
//! picked if there are too few others, because a voter that may come back is better than none. A live node that is
//! only drained comes first among them. A node that is being removed does not come back, so each group gets only as many
//! voters as it will have without that node. A voter stays a candidate until it has really lost its vote, so that it is
//! picked again if its successor falls silent. Otherwise three voters would shrink to one.
//!
//! If all nodes whose home is a shard are draining, the live ones are not lost: they serve the shard's slots until the
//! slots have migrated.
//!
//! A replica that is not picked becomes a learner. The group's leader makes these changes with
//! [`next_step`](crate::next_step), so no voter loses its vote before its successor has caught up. A removal cannot be
//! revoked, so a hidden learner is removed only when the shard has all its voters, and none of them is lost.

use std::collections::{BTreeMap, BTreeSet};

use crate::failure_domains::{Location, Locations, conflict, majorities};
use crate::shard::keeps_majority;
use crate::{Change, Group, NodeId, Phase, Replica, ReplicaId, Shard, ShardId, Standing, Topology};

/// While a cluster is still being formed, replicas are placed only when nothing has changed for this long. The commands
/// that form a cluster arrive in quick succession, and replicas that are placed in between would have to move again. In
/// a complete cluster they are placed at once.
pub const QUIET_MS: u64 = 3000;

/// A node that was heard from within this time is live, and may be given replicas.
pub const LIVE_WITHIN_MS: u64 = 2000;

/// When each node was last heard from.
///
/// For a node that has never answered, the caller gives the time since it began to track the node. A node that is
/// missing here counts as neither live nor dead: it gets no replicas and loses none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Liveness {
    /// How many ms ago each node was last heard from; 0 for the caller's own node.
    pub silent_ms: BTreeMap<NodeId, u64>,
    /// The nodes that lack the memory for a new replica of a shard.
    pub too_small: BTreeSet<(NodeId, ShardId)>,
}

impl Liveness {
    /// Creates a `Liveness` in which all nodes of the topology have just been heard from.
    pub fn all_live(topology: &Topology) -> Self {
        Self { silent_ms: topology.nodes().keys().map(|&node| (node, 0)).collect(), ..Self::default() }
    }

    fn is_live(&self, node: NodeId) -> bool {
        self.silent_ms.get(&node).is_some_and(|&ms| ms <= LIVE_WITHIN_MS)
    }

    fn is_lost(&self, node: NodeId, after_ms: u64) -> bool {
        self.silent_ms.get(&node).is_some_and(|&ms| ms >= after_ms)
    }
}

/// Computes the next replica placement commands, at most one per Raft group. Returns none if nothing is to be done.
/// Also returns none if the topology is not [complete](Topology::is_complete) and `quiet_ms` is below [`QUIET_MS`].
/// `quiet_ms` is the time since [`Topology::shape_version`] rose. `draw` generates new replica ids.
pub fn plan(
    topology: &Topology,
    liveness: &Liveness,
    quiet_ms: u64,
    draw: &mut dyn FnMut() -> ReplicaId,
) -> Vec<Vec<Change>> {
    let is_quiet = quiet_ms >= QUIET_MS || topology.is_complete();
    if !is_quiet || topology.phase() != Phase::Active {
        return Vec::new();
    }
    let mut planner = Planner::new(topology, liveness);
    let mut commands = vec![planner.meta()];
    for (&id, shard) in topology.shards() {
        commands.push(planner.shard(id, shard, draw));
    }
    commands.retain(|changes| !changes.is_empty());
    commands
}

/// Computes the commands that hand a leaving node's voter roles to other members on live nodes. Returns none if every
/// group keeps its majority without the node, or if there is no replacement. When the groups' leaders have confirmed
/// the changes, the node can be removed from the cluster.
pub fn release(topology: &Topology, liveness: &Liveness, node: NodeId) -> Vec<Vec<Change>> {
    let planner = Planner::new(topology, liveness);
    let groups = topology.shards().keys().copied().map(Group::Shard);
    let mut commands = Vec::new();
    for group in std::iter::once(Group::Meta).chain(groups) {
        let replicas = topology.replicas(group);
        if keeps_majority(replicas, node) {
            continue;
        }
        let is_fit = |replica: &Replica| replica.node != node && liveness.is_live(replica.node);
        let mut others = planner.ranked(replicas, None);
        others.retain(|candidate| candidate.replica.is_some_and(is_fit));
        let voters_now = replicas.iter().filter(|replica| replica.wanted == Standing::Voter).count();
        let voters = best(others, voters_now).iter().filter_map(Candidate::id).collect();
        commands.push(wants(group, replicas, &voters, HiddenCopies::Keep));
    }
    commands.retain(|changes| !changes.is_empty());
    commands
}

/// Computes the changes that make a node a voter of its home shard, so that it can lead. The number of voters stays the
/// same: the node replaces the least suitable voter, or the only one. Returns no changes if the node is already a
/// desired voter, or cannot be one.
///
/// [`plan`] does not undo these changes. The current leader stops being a voter if it shares a failure domain with the
/// node and other voters do not. It then transfers its leadership.
pub fn promote(topology: &Topology, node: NodeId) -> Vec<Change> {
    let found = topology.node(node).and_then(|known| Some((known.home, topology.shard(known.home)?)));
    let Some((id, shard)) = found else { return Vec::new() };
    let learns = |replica: &&Replica| !replica.hidden && replica.wanted == Standing::Learner;
    let Some(replica) = shard.replica_on(node).filter(learns) else { return Vec::new() };
    let liveness = Liveness::default();
    let planner = Planner::new(topology, &liveness);
    let mut voters = planner.ranked(&shard.replicas, shard.leader.map(|leader| leader.node));
    voters.retain(|candidate| candidate.replica.is_some_and(|replica| replica.wanted == Standing::Voter));
    let (total, location) = (voters.len().max(1), planner.locations.of(node));
    let promoted =
        Candidate { rank: Rank::HomeVoter, node, location, replica: Some(replica), is_new: (true, true), load: 0 };
    let mut chosen = vec![promoted];
    spread(&mut chosen, voters, total);
    wants(Group::Shard(id), &shard.replicas, &chosen.iter().filter_map(Candidate::id).collect(), HiddenCopies::Keep)
}

/// How many replicas of shards each node holds.
fn load(topology: &Topology) -> BTreeMap<NodeId, usize> {
    let mut load: BTreeMap<NodeId, usize> = topology.nodes().keys().map(|&node| (node, 0)).collect();
    for replica in topology.shards().values().flat_map(|shard| &shard.replicas) {
        if replica.wanted != Standing::Absent
            && let Some(count) = load.get_mut(&replica.node)
        {
            *count += 1;
        }
    }
    load
}

struct Planner<'a> {
    topology: &'a Topology,
    liveness: &'a Liveness,
    locations: Locations,
    load: BTreeMap<NodeId, usize>,
    /// Whether draining nodes are replaced as voters. This is false for a shard without slots or keys, which stays
    /// where it is.
    respects_drains: bool,
    /// Whether the shard is migrating its slots away, because all its home nodes are draining.
    is_emptying: bool,
}

/// How suitable a node is as a voter; lower is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    HomeVoter,
    Home,
    HiddenVoter,
    Hidden,
    /// The node holds no replica of the group.
    Free,
    /// A voter on a live node that is draining, and stays a member.
    DrainingVoter,
    LostVoter,
    /// A replica on a silent node that is about to gain or to lose its vote. While it is picked, the group keeps its
    /// voters.
    SilentInChange,
}

/// What becomes of the hidden replicas that are not picked as voters.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HiddenCopies {
    Keep,
    Remove,
}

/// A node that could be a voter in a Raft group.
#[derive(Clone, Copy)]
struct Candidate<'r> {
    rank: Rank,
    node: NodeId,
    location: Location,
    /// The node's replica; `None` if it would get a new one.
    replica: Option<&'r Replica>,
    /// The tie-breaker `(is not a voter yet, is not the leader)`. It sorts current voters and the leader first, so that
    /// nothing changes without need.
    is_new: (bool, bool),
    /// How many replicas the node holds; 0 if that does not matter.
    load: usize,
}

impl Candidate<'_> {
    fn id(&self) -> Option<ReplicaId> {
        self.replica.map(|replica| replica.id)
    }

    /// Whether the candidate votes already, and is neither lost nor draining.
    fn is_sound_voter(&self) -> bool {
        self.rank < Rank::DrainingVoter && self.replica.is_some_and(|replica| replica.is == Standing::Voter)
    }
}

impl<'a> Planner<'a> {
    fn new(topology: &'a Topology, liveness: &'a Liveness) -> Self {
        let (locations, load) = (Locations::new(topology), load(topology));
        Self { topology, liveness, locations, load, respects_drains: true, is_emptying: false }
    }

    /// Ranks a replica as a possible voter. Returns `None` if it is not suitable.
    fn rank(&self, replica: &Replica) -> Option<Rank> {
        if replica.wanted == Standing::Absent {
            return None;
        }
        let is_live = self.liveness.is_live(replica.node);
        let must_serve = self.is_emptying && !replica.hidden && is_live;
        let is_draining = self.respects_drains && self.topology.is_draining(replica.node) && !must_serve;
        let is_lost = is_draining || self.liveness.is_lost(replica.node, self.topology.voter_replace_after_ms());
        let (is_voter, is_wanted) = (replica.is == Standing::Voter, replica.wanted == Standing::Voter);
        // On a silent node, only a voter that is meant to stay keeps its rank.
        if !is_lost && (is_live || is_voter && is_wanted) {
            return Some(match (replica.hidden, is_wanted) {
                (false, true) => Rank::HomeVoter,
                (false, false) => Rank::Home,
                (true, true) => Rank::HiddenVoter,
                (true, false) => Rank::Hidden,
            });
        }
        let stays = is_live && !self.topology.is_being_removed(replica.node);
        match is_voter {
            true if stays => Some(Rank::DrainingVoter),
            true if is_wanted || is_live => Some(Rank::LostVoter),
            true => Some(Rank::SilentInChange),
            false => (is_wanted && !is_draining).then_some(Rank::SilentInChange),
        }
    }

    /// Returns the replicas that are suitable as voters, each with its rank.
    fn ranked<'r>(&self, replicas: &'r [Replica], leader: Option<NodeId>) -> Vec<Candidate<'r>> {
        let candidate = |replica: &'r Replica| {
            let is_new = (replica.is != Standing::Voter, Some(replica.node) != leader);
            let (rank, location) = (self.rank(replica)?, self.locations.of(replica.node));
            Some(Candidate { rank, node: replica.node, location, replica: Some(replica), is_new, load: 0 })
        };
        replicas.iter().filter_map(candidate).collect()
    }

    /// Returns the live nodes that have no replica of a shard and could get one, hidden from clients.
    fn free(&self, id: ShardId, shard: &Shard) -> Vec<Candidate<'static>> {
        let is_fit = |node: &NodeId| self.liveness.is_live(*node) && !self.topology.is_draining(*node);
        let has_memory = |node: &NodeId| !self.liveness.too_small.contains(&(*node, id));
        let is_free = |node: &NodeId| is_fit(node) && has_memory(node) && shard.replica_on(*node).is_none();
        let candidate = |node: NodeId| {
            let (location, load) = (self.locations.of(node), self.load.get(&node).copied().unwrap_or_default());
            Candidate { rank: Rank::Free, node, location, replica: None, is_new: (true, true), load }
        };
        self.topology.nodes().keys().copied().filter(is_free).map(candidate).collect()
    }

    /// Whether a draining voter would be needed if a silent voter does not come back. The group then stays as it is,
    /// because a draining node gets no vote again.
    fn may_need_draining_voter(&self, candidates: &[Candidate<'_>], wanted: usize) -> bool {
        let fit = || candidates.iter().filter(|candidate| candidate.rank < Rank::DrainingVoter);
        let live_count = fit().filter(|candidate| self.liveness.is_live(candidate.node)).count();
        live_count < odd(wanted).min(fit().count())
            && candidates.iter().any(|candidate| candidate.rank == Rank::DrainingVoter)
    }

    fn meta(&self) -> Vec<Change> {
        // A draining node must not be needed as the fifth voter, or its drain would never end.
        let undrained_count = self.topology.nodes().keys().filter(|node| !self.topology.is_draining(**node)).count();
        let wanted = match (self.topology.staying_count(), undrained_count) {
            (0..3, _) => 1,
            (_, 0..5) => 3,
            _ => 5,
        };
        let mut candidates = self.ranked(self.topology.meta(), None);
        // A replica that has lost entries asks to become a learner, and is silent until it is one. Do not pick it again.
        // Unlike a voter that this planner has demoted, it has no successor.
        let is_successor = |replica: &Replica| replica.wanted == Standing::Voter && replica.is != Standing::Voter;
        if !self.topology.meta().iter().any(is_successor) {
            candidates.retain(|candidate| candidate.rank != Rank::SilentInChange);
        }
        if self.may_need_draining_voter(&candidates, wanted.min(3)) {
            return Vec::new();
        }
        let mut chosen = best(candidates, wanted);
        let locations: Vec<Location> = chosen.iter().map(|candidate| candidate.location).collect();
        // Three voters in three zones are better than five voters with three in the same zone.
        if locations.len() == 5 && majorities(&locations[..3]) < majorities(&locations) {
            chosen.truncate(3);
        }
        let voters = chosen.iter().filter_map(Candidate::id).collect();
        wants(Group::Meta, self.topology.meta(), &voters, HiddenCopies::Keep)
    }

    fn shard(&mut self, id: ShardId, shard: &Shard, draw: &mut dyn FnMut() -> ReplicaId) -> Vec<Change> {
        self.respects_drains = self.topology.is_in_use(id);
        let has_slots = !shard.slots.is_empty() || !shard.closing.is_empty();
        self.is_emptying = has_slots && self.topology.homes(id).all(|home| self.topology.is_draining(home));
        let factor = usize::from(self.topology.replication_factor());
        let wanted = if self.respects_drains { factor.min(self.topology.staying_count()) } else { 1 };
        let mut candidates = self.ranked(&shard.replicas, shard.leader.map(|leader| leader.node));
        candidates.extend(self.free(id, shard));
        if self.may_need_draining_voter(&candidates, wanted) {
            return Vec::new();
        }
        let chosen = best(candidates, wanted);
        let is_whole = chosen.len() == odd(wanted) && chosen.iter().all(Candidate::is_sound_voter);
        let hidden = if is_whole { HiddenCopies::Remove } else { HiddenCopies::Keep };
        let mut voters: BTreeSet<ReplicaId> = chosen.iter().filter_map(Candidate::id).collect();
        let mut changes = Vec::new();
        for Candidate { node, .. } in chosen.into_iter().filter(|candidate| candidate.replica.is_none()) {
            let replica = draw();
            *self.load.entry(node).or_default() += 1;
            changes.push(Change::Place { shard: id, node, replica, hidden: true, wanted: Standing::Voter });
            voters.insert(replica);
        }
        changes.extend(wants(Group::Shard(id), &shard.replicas, &voters, hidden));
        changes
    }
}

/// Picks an odd number of voters from the candidates, at most `wanted`.
fn best(mut candidates: Vec<Candidate<'_>>, wanted: usize) -> Vec<Candidate<'_>> {
    let mut chosen = Vec::with_capacity(wanted);
    for worst in [Rank::Free, Rank::DrainingVoter, Rank::LostVoter] {
        spread(&mut chosen, candidates.extract_if(.., |candidate| candidate.rank <= worst).collect(), wanted);
    }
    // Only `SilentInChange` is left. The group waits for such a replica only to avoid having a single voter.
    spread(&mut chosen, candidates, wanted.min(3));
    chosen.truncate(odd(chosen.len()));
    chosen
}

/// Moves candidates from `from` to `chosen` until there are `total`. Each shares as few failure domains with the
/// earlier ones as possible.
fn spread<'r>(chosen: &mut Vec<Candidate<'r>>, mut from: Vec<Candidate<'r>>, total: usize) {
    let mut locations: Vec<Location> = chosen.iter().map(|candidate| candidate.location).collect();
    while chosen.len() < total {
        let first = chosen.first().map(|candidate| candidate.node);
        let order = |(_, one): &(usize, &Candidate<'_>)| {
            // Break ties by preferring the next node id after the first chosen voter, so that consecutive shards do not
            // all choose the same node.
            let is_before = first.is_some_and(|first| one.node < first);
            (conflict(one.location, &locations), one.rank, one.is_new, one.load, one.id(), is_before, one.node)
        };
        let Some((next, _)) = from.iter().enumerate().min_by_key(order) else { return };
        let next = from.swap_remove(next);
        locations.push(next.location);
        chosen.push(next);
    }
}

/// The largest odd number that is not above `count`; 0 for 0.
const fn odd(count: usize) -> usize {
    if count.is_multiple_of(2) { count.saturating_sub(1) } else { count }
}

/// Builds the changes that make exactly the replicas in `voters` the desired voters of the group.
fn wants(group: Group, replicas: &[Replica], voters: &BTreeSet<ReplicaId>, hidden: HiddenCopies) -> Vec<Change> {
    // Without any suitable voter nothing is changed.
    if voters.is_empty() {
        return Vec::new();
    }
    let mut changes = Vec::new();
    for replica in replicas.iter().filter(|replica| replica.wanted != Standing::Absent) {
        let wanted = match replica {
            _ if voters.contains(&replica.id) => Standing::Voter,
            _ if replica.hidden && (hidden == HiddenCopies::Remove || replica.is == Standing::Absent) => {
                Standing::Absent
            }
            _ => Standing::Learner,
        };
        if wanted != replica.wanted {
            changes.push(Change::Want { group, replica: replica.id, wanted });
        }
    }
    changes
}

#[cfg(test)]
mod interruptions;
#[cfg(test)]
mod tests;
