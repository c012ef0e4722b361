//! Operations: work on the cluster that takes longer than a request. They are stored in the topology, so they survive
//! the failure of any node.
//!
//! ```text
//! Running ---> Done ---> Left         the node is gone
//!    |           |
//!    |-----------`-----> Cancelled
//!    `-----------------> Failed
//! ```
//!
//! A *drain* empties a node. Its slots migrate to other masters unless a replica takes them over, and other nodes
//! replace it as a Raft voter. Then the node can leave without affecting clients. Until the node has left or the drain
//! is cancelled, it gets no new replicas.
//!
//! A *job* is a backup or an import. The operation's node runs the job, and records its progress here.
//!
//! [`next_steps`] says what an operation needs next. The leader of the metadata group calls it from time to time and
//! proposes the result, as it does with the replica placement from `plan`.

mod balance;

use std::fmt;

pub use balance::balance;
use slot::SlotSet;

use crate::migration::REASON_BYTES_MAX;
use crate::{
    Change, Group, MigrationId, MigrationPhase, MigrationSide, NewMigration, NodeId, Replica, Shard, ShardId,
    SlotMigration, Standing, Topology,
};

/// The pause before a failed migration of a drain is retried.
const RETRY_AFTER_MS: u64 = 10_000;

/// How long a drain waits for its node's shard to settle the last migration.
const SETTLED_WITHIN_MS: u64 = 60_000;

/// The most slots that a rebalance moves in one migration. A larger migration would show no progress for a long time.
const SLOTS_AT_ONCE: usize = 512;

/// What an operation does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationKind {
    /// Moves all slots and Raft roles off the operation's node.
    Drain,
    /// Drains the operation's node, and then removes it from the cluster.
    Remove,
    /// Drains and removes the operation's node, after another node has taken over its role.
    Replace,
    /// Gives all masters the same number of slots.
    Rebalance,
    /// The operation's node writes a backup.
    Backup,
    /// The operation's node copies the keys of an external server.
    Import,
}

impl OperationKind {
    /// All kinds, in the order of their numbers in encoded changes and snapshots.
    pub(crate) const ALL: [Self; 6] =
        [Self::Drain, Self::Remove, Self::Replace, Self::Rebalance, Self::Backup, Self::Import];

    /// The name of this kind, as clients see it.
    pub const fn name(self) -> &'static str {
        ["drain", "remove", "replace", "rebalance", "backup", "import"][self as usize]
    }

    /// Whether the operation drains its node.
    pub const fn drains(self) -> bool {
        matches!(self, Self::Drain | Self::Remove | Self::Replace)
    }

    /// Whether the operation removes its node from the cluster after the drain.
    pub const fn removes(self) -> bool {
        matches!(self, Self::Remove | Self::Replace)
    }

    /// Whether the operation is a *job*: a backup or an import, which the operation's node runs itself.
    pub const fn is_job(self) -> bool {
        matches!(self, Self::Backup | Self::Import)
    }
}

/// The state of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationState {
    /// The operation is in progress.
    Running,
    /// The operation is done. A drained node can leave.
    Done,
    /// The node has left the cluster.
    Left,
    /// An operator has cancelled the operation, and it has no effect any more.
    Cancelled,
    /// The operation has failed. [`Operation::note`] says why.
    Failed,
}

impl OperationState {
    /// The name of this state, as clients see it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Done | Self::Left => "done",
            Self::Cancelled => "cancelled",
            Self::Failed => "failed",
        }
    }
}

/// A long-running task of the cluster: a drain, a rebalance, a backup or an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The id that clients see.
    pub id: MigrationId,
    /// The kind of operation.
    pub kind: OperationKind,
    /// The node that is drained, or that runs the backup or import. For a rebalance, the node that received the
    /// request.
    pub node: NodeId,
    /// The total amount of work: the value of [`Remaining::work`] when the operation began.
    pub work: u64,
    /// The progress message of a backup or import, or the reason why the operation has failed.
    pub note: String,
    /// The current state.
    pub state: OperationState,
    /// When the operation began, in ms since 1970.
    pub began_ms: u64,
    /// When its state last changed, in ms since 1970.
    pub changed_ms: u64,
}

impl Operation {
    /// Whether the operation has no effect any more. A completed drain is still in effect until its node leaves.
    pub const fn is_over(&self) -> bool {
        match self.state {
            OperationState::Running => false,
            OperationState::Done => !self.kind.drains(),
            _ => true,
        }
    }

    /// Builds the change that gives this operation a new state and note. A long note is truncated.
    pub fn update(&self, state: OperationState, note: &str, at_ms: u64) -> Change {
        let note = note[..note.floor_char_boundary(REASON_BYTES_MAX)].to_owned();
        Change::UpdateOperation { id: self.id, state, node: self.node, note, at_ms }
    }
}

/// The work that an operation still has to do: what a draining node has to hand over, or the slots that a rebalance has
/// to migrate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Remaining {
    /// How many slots have to migrate. A draining node's slots count only if no replica can take them over.
    pub slots: usize,
    /// Whether the node leads a shard with slots.
    pub leads: bool,
    /// The number of Raft groups in which the node is a voter.
    pub votes: usize,
}

impl Remaining {
    const fn is_nothing(self) -> bool {
        self.work() == 0
    }

    /// The remaining work as one number: the sum of the slots, the leadership and the voter roles to hand over.
    pub const fn work(self) -> u64 {
        (self.slots + self.leads as usize + self.votes) as u64
    }
}

/// Describes what an operation waits for.
impl fmt::Display for Remaining {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let waits_for = [
            (self.slots > 0).then(|| format!("slots to move: {}", self.slots)),
            (self.leads && self.slots == 0).then(|| "a replica to become the master".to_owned()),
            (self.votes > 0).then(|| format!("votes to be taken over: {}", self.votes)),
        ];
        f.write_str(&waits_for.into_iter().flatten().collect::<Vec<_>>().join(", "))
    }
}

impl Topology {
    /// Whether an operation is removing or replacing this node.
    pub fn is_being_removed(&self, node: NodeId) -> bool {
        self.drain_of(node).is_some_and(|operation| operation.kind.removes())
    }

    /// Whether a shard stays when one of its home nodes is replaced, so that the new node must join it. A shard
    /// without slots or replicas goes with its only voter.
    pub fn outlives_home_node(&self, shard: ShardId) -> bool {
        self.is_in_use(shard) || self.homes(shard).count() > 1
    }

    /// How many nodes the cluster has once the running removals are done.
    pub fn staying_count(&self) -> usize {
        self.nodes().keys().filter(|node| !self.is_being_removed(**node)).count()
    }

    /// What an operation still has to do.
    pub fn remaining_of(&self, operation: &Operation) -> Remaining {
        match (operation.state, operation.kind) {
            (OperationState::Running, OperationKind::Rebalance) => {
                Remaining { slots: balance(self).iter().map(|(slots, ..)| slots.len()).sum(), ..Remaining::default() }
            }
            (OperationState::Running, kind) if kind.drains() => self.remaining(operation.node),
            _ => Remaining::default(),
        }
    }

    /// Computes the slots and Raft roles that other nodes have to take over before this node can leave.
    pub fn remaining(&self, node: NodeId) -> Remaining {
        let Some((home, shard)) = self.node(node).and_then(|known| Some((known.home, self.shard(known.home)?))) else {
            return Remaining::default();
        };
        let is_in_use = self.is_in_use(home);
        let votes = |replica: &Replica| replica.node == node && Standing::Voter == replica.is.max(replica.wanted);
        let has_vote = |id: ShardId, shard: &Shard| self.is_in_use(id) && shard.replicas.iter().any(votes);
        let shards = self.shards().iter().filter(|(id, shard)| has_vote(**id, shard)).count();
        Remaining {
            slots: if self.has_successor(node, home) { 0 } else { shard.open_slots().len() },
            leads: is_in_use && shard.leader.is_some_and(|leader| leader.node == node),
            votes: shards + usize::from(self.replicas(Group::Meta).iter().any(votes)),
        }
    }

    /// Whether the shard `home` is also the home of another node that is not draining.
    fn has_successor(&self, node: NodeId, home: ShardId) -> bool {
        let stays = |id: &NodeId| *id != node && !self.is_draining(*id);
        self.nodes().iter().any(|(id, known)| known.home == home && stays(id))
    }

    /// Distributes the slots of a draining node, so that all remaining masters have about the same number.
    fn distribute_slots(&self, home: ShardId, slots: &SlotSet) -> Vec<(ShardId, NodeId, SlotSet)> {
        let master = |(&id, shard): (&ShardId, &Shard)| {
            let leader = shard.leader.map(|leader| leader.node).filter(|node| !self.is_draining(*node))?;
            let is_home = id != home && self.node(leader).is_some_and(|known| known.home == id);
            is_home.then_some((shard.slots.len(), id, leader))
        };
        let mut masters: Vec<_> = self.shards().iter().filter_map(master).collect();
        if masters.iter().any(|(held, ..)| *held > 0) {
            masters.retain(|(held, ..)| *held > 0);
        }
        masters.sort_unstable();
        let total = slots.len() + masters.iter().map(|(held, ..)| held).sum::<usize>();
        let (mut left, mut rest) = (slots.iter(), slots.len());
        let mut given = Vec::new();
        for (index, &(held, shard, node)) in masters.iter().enumerate() {
            let share = total.div_ceil(masters.len()).saturating_sub(held);
            let count = if index + 1 == masters.len() { rest } else { share.min(rest) };
            rest -= count;
            if count > 0 {
                given.push((shard, node, left.by_ref().take(count).collect()));
            }
        }
        given
    }
}

/// Computes the commands that the running operations need next. `draw` generates new migration ids.
pub fn next_steps(topology: &Topology, now_ms: u64, draw: &mut dyn FnMut() -> MigrationId) -> Vec<Vec<Change>> {
    let mut commands = Vec::new();
    for operation in topology.operations().iter().filter(|known| known.state == OperationState::Running) {
        let migrations = match (ending(topology, operation, now_ms), operation.kind) {
            (Some(end), _) => {
                commands.push(vec![end]);
                continue;
            }
            (None, OperationKind::Rebalance) if topology.migrations().is_empty() => {
                // Migrate the highest slots first, so that the slots of the source and the target stay contiguous.
                let last = |slots: SlotSet| slots.iter().skip(slots.len().saturating_sub(SLOTS_AT_ONCE)).collect();
                balance(topology).into_iter().map(|(slots, source, target)| (last(slots), source, target)).collect()
            }
            (None, kind) if kind.drains() => migrations_of_drain(topology, operation.node, now_ms).unwrap_or_default(),
            _ => continue,
        };
        for (slots, source, target) in migrations {
            let new = NewMigration { id: draw(), slots, source, target, manual: false, at_ms: now_ms };
            commands.push(vec![Change::BeginMigration(Box::new(new))]);
        }
    }
    commands
}

/// The change that ends a running operation, if the operation is done or has failed.
fn ending(topology: &Topology, operation: &Operation, now_ms: u64) -> Option<Change> {
    let is_done = topology.remaining_of(operation).is_nothing() && !awaits_source(topology, operation, now_ms);
    match operation.kind {
        OperationKind::Drain | OperationKind::Rebalance if is_done => {
            Some(operation.update(OperationState::Done, "", now_ms))
        }
        OperationKind::Remove | OperationKind::Replace if is_done => Some(Change::Forget { node: operation.node }),
        OperationKind::Rebalance => {
            let mut own = topology.past_migrations().iter().filter(|known| known.began_ms >= operation.began_ms);
            let failed = own.find(|known| !known.reason.is_empty())?;
            Some(operation.update(OperationState::Failed, &failed.reason, now_ms))
        }
        _ => None,
    }
}

/// Whether a drain has to wait until its node's shard has settled a recent migration. The shard does that once it
/// stores no more replies, which proxies could not recover from a dissolved shard.
fn awaits_source(topology: &Topology, operation: &Operation, now_ms: u64) -> bool {
    let Some(home) = topology.node(operation.node).map(|node| node.home) else { return false };
    let is_recent = |known: &SlotMigration| now_ms < known.changed_ms.saturating_add(SETTLED_WITHIN_MS);
    let is_awaited =
        |known: &SlotMigration| known.source.shard == home && known.is_unsettled_at(home) && is_recent(known);
    operation.kind.drains() && topology.migrations_of(home).any(|known| is_awaited(known))
}

/// The migrations that a drain can begin now.
fn migrations_of_drain(
    topology: &Topology,
    node: NodeId,
    now_ms: u64,
) -> Option<Vec<(SlotSet, MigrationSide, MigrationSide)>> {
    let home = topology.node(node)?.home;
    let has_failed = |known: &SlotMigration| {
        let is_undone = matches!(known.phase, MigrationPhase::Undone { .. });
        is_undone && known.source.shard == home && now_ms < known.changed_ms.saturating_add(RETRY_AFTER_MS)
    };
    if topology.has_successor(node, home) || topology.past_migrations().iter().any(|known| has_failed(known)) {
        return None;
    }
    let mut slots = topology.shard(home)?.open_slots();
    topology.migrations_of(home).for_each(|known| slots.subtract(&known.slots));
    let source = MigrationSide { shard: home, node };
    Some(
        topology
            .distribute_slots(home, &slots)
            .into_iter()
            .map(|(shard, node, slots)| (slots, source, MigrationSide { shard, node }))
            .collect(),
    )
}

#[cfg(test)]
mod tests;
