//! CLUSTER and ASKING: executes the action that the Cluster adapter returns.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use adapters::{Action, Answer, ClusterAdapter, FailoverMode, MigrationReply, MigrationRequest, NodeFacts};
use commands::ClusterCommand;
use control::Meet;
use keyspace::{Context, DATABASE_COUNT};
use raft::Clock;
use resp::{ArgumentRanges, Arguments, Reply};
use shard::Replica;
use slot::{Slot, SlotSet};
use topology::{Change, MigrationSide, OperationKind, OperationState, Refusal, ReplicaId};

use crate::not_done::error_line;
use crate::routing::node_facts::{Facts, links};
use crate::service::Service;
use crate::session::context::CommandContext;
use crate::session::rejection::{UNCONFIRMED, UNDECIDED};
use crate::session::routing::Routing;
use crate::session::transaction::Transaction;
use crate::session::{Deferred, Exchange, Next, Session};

/// After slots were assigned, the reply waits at most this long for the shard to serve them.
const SERVED_WITHIN: Duration = Duration::from_secs(1);
/// How long a command waits for an earlier migration of the same slots to end.
const SETTLED_WITHIN: Duration = Duration::from_secs(5);
/// The pause before a topology change is proposed again.
const AGAIN_AFTER: Duration = Duration::from_millis(20);
/// How long a command waits for the read barrier of the topology. An election takes less time.
const READ_BARRIER_WITHIN: Duration = Duration::from_secs(5);

/// A CLUSTER command that has to await something.
pub(crate) enum ClusterWork {
    /// A command that runs after the read barrier of the topology or after a slow command, with its encoded arguments.
    AfterReadBarrier(ClusterCommand, Vec<u8>),
    /// Topology changes to propose atomically, and the reply to send once they are made.
    Propose { changes: Vec<Change>, answer: Answer },
    /// CLUSTER SETSLOT NODE: migrates a slot with its keys.
    GiveSlot { slot: Slot, source: MigrationSide, target: MigrationSide },
    /// CLUSTER SETSLOT STABLE for a slot that the topology may not know as open yet.
    CloseSlot(Slot),
    /// A transaction with CLUSTER commands and none on data.
    Transaction(Box<Transaction>),
    /// CLUSTER NODES while manual migrations are running or were just announced. The reply is deferred, because
    /// resharding tools expect it to show the effect of their SETSLOT.
    Nodes,
    /// CLUSTER SHARDS: asks the leaders for the offsets of their replicas.
    Shards,
    /// CLUSTER MEET.
    Meet(Meet),
    /// CLUSTER FAILOVER: makes this node the leader of its home shard.
    Failover(FailoverMode),
    /// CLUSTER RESET: the node leaves its cluster and becomes a cluster of one; with `hard`, under a new id.
    Reset { hard: bool },
}

impl Session {
    /// Begins a CLUSTER command outside of a transaction.
    pub(crate) fn begin_cluster_command(
        &mut self,
        command: ClusterCommand,
        arguments: Arguments<'_>,
        reply: &mut Reply,
    ) -> Next {
        if !self.needs_topology_barrier(command, arguments)
            && let Ok(next) = self.try_cluster_command(command, arguments, reply)
        {
            return next;
        }
        Next::Deferred(Deferred::Cluster(ClusterWork::AfterReadBarrier(command, arguments.raw().to_vec())))
    }

    /// Whether a command lists or cancels operations. With a stale topology it would report that a running operation
    /// does not exist.
    pub(crate) fn needs_topology_barrier(&self, command: ClusterCommand, arguments: Arguments<'_>) -> bool {
        let is_about_operations = match command {
            ClusterCommand::Operations | ClusterCommand::GetSlotMigrations | ClusterCommand::CancelSlotMigrations => {
                true
            }
            ClusterCommand::Migration => !arguments.get(2).is_some_and(|word| word.eq_ignore_ascii_case(b"import")),
            _ => false,
        };
        is_about_operations && !self.proxy.is_proxy_client() && self.routing.snapshot().adapter.is_some()
    }

    /// Waits until this session's view has every acknowledged topology change. Returns false after a timeout.
    pub(crate) async fn pass_topology_barrier(&mut self) -> bool {
        let has_passed = control::topology_read_barrier(&self.node.control, READ_BARRIER_WITHIN).await;
        self.renew_routes();
        has_passed
    }

    async fn run_after_barrier(&mut self, command: ClusterCommand, raw: &[u8], exchange: &mut Exchange) {
        let mut ranges = ArgumentRanges::default();
        let arguments = resp::parse_stored(raw, &mut ranges).expect("the command was decoded before");
        if self.needs_topology_barrier(command, arguments) && !self.pass_topology_barrier().await {
            return exchange.reply.error(UNCONFIRMED);
        }
        let next = self.cluster_command(command, arguments, &mut exchange.reply).await;
        if let Next::Deferred(Deferred::Cluster(work)) = next {
            Box::pin(self.finish_cluster(work, exchange)).await;
        }
    }

    /// Runs a CLUSTER command. One that reads keys waits for slow commands.
    pub(crate) async fn cluster_command(
        &mut self,
        command: ClusterCommand,
        arguments: Arguments<'_>,
        reply: &mut Reply,
    ) -> Next {
        loop {
            match self.try_cluster_command(command, arguments, reply) {
                Ok(next) => return next,
                Err(busy) => drop(busy.shard.data.read().await),
            }
            self.renew_routes();
        }
    }

    /// Runs a CLUSTER command, or returns the replica whose data it has to wait for.
    fn try_cluster_command(
        &mut self,
        command: ClusterCommand,
        arguments: Arguments<'_>,
        reply: &mut Reply,
    ) -> Result<Next, Arc<Replica>> {
        use ClusterCommand::{CountKeysInSlot, GetKeysInSlot, SetSlot, SlotStats};
        let reads_keys = matches!(command, CountKeysInSlot | GetKeysInSlot | SetSlot | SlotStats);
        let replicas = if reads_keys { self.node.control.served() } else { Vec::new() };
        // While these locks are held, the command's `read_recursive` does not block.
        let locks = replicas.iter().map(|replica| replica.shard.data.try_read().ok_or_else(|| Arc::clone(replica)));
        let _locks = locks.collect::<Result<Vec<_>, _>>()?;
        Ok(self.run_on_view(command, arguments, reply))
    }

    /// Runs a CLUSTER command on the view that this session has.
    fn run_on_view(&mut self, command: ClusterCommand, arguments: Arguments<'_>, reply: &mut Reply) -> Next {
        if self.node.control.cluster().is_none() || self.proxy.is_proxy_client() {
            adapters::disabled(command, arguments, reply);
            return Next::Command;
        }
        let routes = Arc::clone(self.routing.snapshot());
        let Some(adapter) = &routes.adapter else {
            return match adapters::unready(command, arguments, reply) {
                Action::Reset { hard } => Next::Deferred(Deferred::Cluster(ClusterWork::Reset { hard })),
                _ => Next::Command,
            };
        };
        if command == ClusterCommand::Shards {
            return Next::Deferred(Deferred::Cluster(ClusterWork::Shards));
        }
        if command == ClusterCommand::Nodes && (adapter.awaits_slots() || control::has_open_slots(&self.node.control)) {
            return Next::Deferred(Deferred::Cluster(ClusterWork::Nodes));
        }
        let action = adapter.run(command, arguments, self.client.transport, &Facts::of(&self.node.control), reply);
        let propose = |changes, answer| ClusterWork::Propose { changes, answer };
        let work = match action {
            Action::Propose { changes, answer } => propose(changes, answer),
            Action::SlotMigration(request) if let Some(slot) = closed_local_slot(&self.node, &request) => {
                ClusterWork::CloseSlot(slot)
            }
            Action::SlotMigration(request) if !opens_or_closes(&self.node, &request) => {
                let (changes, answer) = migration_changes(&self.node, &request);
                propose(changes, answer)
            }
            Action::GiveSlot { slot, source, target, only_without_keys } => {
                if only_without_keys && !may_hand_off(&self.node, &self.routing, slot, target) {
                    reply.error(format!(
                        "ERR Can't assign hashslot {slot} to a different node while I still hold keys for this hash slot."
                    ));
                    return Next::Command;
                }
                ClusterWork::GiveSlot { slot, source, target }
            }
            Action::Replicate { shard } => {
                let replica = ReplicaId(self.node.control.random.next_u64());
                propose(vec![Change::Replicate { node: adapter.settings().myself, shard, replica }], Answer::Ok)
            }
            Action::Drain { node, force } => {
                let (id, at_ms) = (control::new_migration_id(&self.node.control), self.node.clock.wall_ms());
                propose(vec![Change::BeginOperation { id, kind: OperationKind::Drain, node, force, at_ms }], Answer::Ok)
            }
            Action::CancelOperation(known) => {
                propose(vec![known.update(OperationState::Cancelled, "", self.node.clock.wall_ms())], Answer::Ok)
            }
            Action::Asking => {
                self.routing.set_asking();
                reply.ok();
                return Next::Command;
            }
            Action::Meet { ip, peer_port, .. } => ClusterWork::Meet(Meet::at(&ip, peer_port)),
            Action::Failover(mode @ (FailoverMode::Transfer | FailoverMode::Force)) => ClusterWork::Failover(mode),
            Action::Reset { hard } => ClusterWork::Reset { hard },
            at_once => {
                answer_at_once(&self.node, &self.context, &self.routing, at_once, adapter, reply);
                return Next::Command;
            }
        };
        Next::Deferred(Deferred::Cluster(work))
    }

    /// Finishes a CLUSTER command that has to await something.
    pub(crate) async fn finish_cluster(&mut self, work: ClusterWork, exchange: &mut Exchange) {
        match work {
            ClusterWork::AfterReadBarrier(command, raw) => self.run_after_barrier(command, &raw, exchange).await,
            ClusterWork::Propose { changes, answer } => {
                if let Err(why) = control::check_migrations(&self.node.control, &changes).await {
                    return exchange.reply.error(error_line(why));
                }
                let gives = changes.iter().any(|change| matches!(change, Change::AddSlots { .. }));
                let is_shown = |change: &Change| {
                    use Change::{BeginMigration, BeginOperation, EndMigration, UpdateOperation};
                    matches!(
                        change,
                        BeginMigration(_) | EndMigration { .. } | BeginOperation { .. } | UpdateOperation { .. }
                    )
                };
                let moves = changes.iter().any(is_shown);
                match propose_changes(&self.node, changes).await {
                    Ok(decision) => {
                        if (moves || gives) && decision.is_ok() {
                            control::until_routes_are_current(&self.node.control).await;
                        }
                        if gives && decision.is_ok() {
                            wait_until_served(&self.node).await;
                        }
                        answer.write(decision.as_deref().map_err(|refusal| *refusal), &mut exchange.reply);
                    }
                    Err(_) => exchange.reply.error(UNDECIDED),
                }
            }
            ClusterWork::GiveSlot { slot, source, target } => {
                match control::hand_off_slot(&self.node.control, slot, source, target).await {
                    Ok(()) => exchange.reply.ok(),
                    Err(why) => exchange.reply.error(error_line(why)),
                }
            }
            ClusterWork::CloseSlot(slot) => match control::close_in_topology(&self.node.control, slot).await {
                Ok(()) => exchange.reply.ok(),
                Err(_) => exchange.reply.error(UNDECIDED),
            },
            ClusterWork::Transaction(transaction) => self.run_cluster_transaction(&transaction, exchange).await,
            ClusterWork::Nodes => {
                control::announce_open_slots(&self.node.control).await;
                // Read the unannounced slots BEFORE the view: a slot leaves that list only once the topology has it, so
                // no slot is missed.
                let unannounced = control::unannounced_slots(&self.node.control);
                control::until_arrived(&self.node.control).await;
                self.renew_routes();
                if let Some(adapter) = &self.routing.snapshot().adapter {
                    adapter.nodes_with_open(self.client.transport, &unannounced, &mut exchange.reply);
                }
            }
            ClusterWork::Shards => {
                let offsets = control::home_offsets(&self.node.control).await;
                write_shards(&self.routing, &Facts::with_offsets(&self.node.control, offsets), &mut exchange.reply);
            }
            ClusterWork::Meet(meet) => check_and_meet(&self.node, meet, &mut exchange.reply).await,
            ClusterWork::Failover(mode) => {
                match control::request_leadership(&self.node.control, mode == FailoverMode::Force).await {
                    Ok(()) => exchange.reply.ok(),
                    Err(why) => exchange.reply.error(error_line(why)),
                }
            }
            ClusterWork::Reset { hard } => match control::reset(&self.node.control, hard).await {
                Ok(()) => exchange.reply.ok(),
                Err(why) => exchange.reply.error(error_line(why)),
            },
        }
    }
}

/// Writes the reply to an `Action` of the Cluster adapter that needs no waiting.
fn answer_at_once(
    node: &Service,
    context: &CommandContext,
    routing: &Routing,
    action: Action,
    adapter: &ClusterAdapter,
    reply: &mut Reply,
) {
    match action {
        Action::SlotMigration(_) | Action::SaveConfig => reply.ok(),
        Action::Failover(_) => reply.error(
            "ERR CLUSTER FAILOVER TAKEOVER would need no majority, which a Raft group always needs: use FORCE, or \
             wait for the majority",
        ),
        Action::CountKeysInSlot(slot) if adapter.has_given(slot) => reply.count(0),
        Action::KeysInSlot(slot, _) if adapter.has_given(slot) => reply.array(0),
        Action::CountKeysInSlot(slot) => {
            reply.count(slot_key_count(node, routing, slot, context.database()..context.database() + 1))
        }
        Action::KeysInSlot(slot, count) => slot_keys(node, context, routing, slot, count, reply),
        Action::SlotStats(request) => {
            request.write(|slot| slot_key_count(node, routing, slot, 0..DATABASE_COUNT) as u64, reply)
        }
        Action::Links => adapters::write_links(&links(&node.control), reply),
        // The adapter has already written the reply.
        _ => (),
    }
}

/// Whether SETSLOT NODE may hand off a local slot whose migration the topology does not know. It may if the slot
/// has no keys, or was just opened for this target.
fn may_hand_off(node: &Service, routing: &Routing, slot: Slot, target: MigrationSide) -> bool {
    slot_key_count(node, routing, slot, 0..DATABASE_COUNT) == 0
        || control::open_slot_sides(&node.control, slot).is_some_and(|(_, opened)| opened == target)
}

/// Returns the slot that `request` closes (SETSLOT STABLE), if that slot is open on this node.
fn closed_local_slot(node: &Service, request: &MigrationRequest) -> Option<Slot> {
    request.close.filter(|slot| control::open_slot_sides(&node.control, *slot).is_some())
}

/// Marks a slot as open (MIGRATING, IMPORTING) or stable on this node only. Returns whether that completes the request,
/// so that the topology need not change now.
fn opens_or_closes(node: &Service, request: &MigrationRequest) -> bool {
    let control = &node.control;
    if let Some(slot) = request.close {
        control::close_open_slot(control, slot);
    }
    let open = |(slots, source, target): &(SlotSet, MigrationSide, MigrationSide)| {
        slots.iter().all(|slot| control::open_slot(control, slot, *source, *target))
    };
    let is_done =
        request.undo.is_empty() && (request.close.is_some() || request.manual && request.begin.iter().all(open));
    request.migrating.into_iter().for_each(|slot| control::record_migrating(control, slot));
    is_done
}

/// Translates `request` into the topology changes that begin or cancel its migrations. Also returns the kind of reply
/// to send.
fn migration_changes(node: &Service, request: &MigrationRequest) -> (Vec<Change>, Answer) {
    let control = &node.control;
    let changes = request.changes(node.clock.wall_ms(), || control::new_migration_id(control));
    let first = changes.iter().find_map(|change| match change {
        Change::BeginMigration(new) => Some(new.id),
        _ => None,
    });
    let answer = match (request.answer, first) {
        (MigrationReply::Id, Some(id)) => Answer::SlotMigration(id),
        (MigrationReply::Count, _) => Answer::Count(request.undo.len()),
        _ => Answer::Ok,
    };
    (changes, answer)
}

/// Proposes changes of the topology. Retries for a while if an earlier migration of a slot has not ended yet.
async fn propose_changes(node: &Service, changes: Vec<Change>) -> Result<control::Decision, control::Undecided> {
    let until = tokio::time::Instant::now() + SETTLED_WITHIN;
    loop {
        let decision = control::change_topology(&node.control, changes.clone()).await;
        if !matches!(decision, Ok(Err(Refusal::SlotMigrating(_)))) || tokio::time::Instant::now() >= until {
            return decision;
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

/// Runs CLUSTER MEET. OK only means that the handshake has begun. An error means that it cannot succeed.
async fn check_and_meet(node: &Service, meet: Meet, reply: &mut Reply) {
    if let Some(why) = control::forbids_meeting(&node.control, &meet).await {
        return reply.error(format!("ERR {why}"));
    }
    begin_meeting(node, meet, reply);
}

pub(crate) fn begin_meeting(node: &Service, meet: Meet, reply: &mut Reply) {
    match node.control.cluster().map(|cluster| cluster.meet(meet)) {
        Some(true) => reply.ok(),
        _ => reply.error("ERR Too many nodes are being met: ask again"),
    }
}

pub(crate) fn write_shards(routing: &Routing, facts: &dyn NodeFacts, reply: &mut Reply) {
    if let Some(adapter) = &routing.snapshot().adapter {
        adapter.shards(facts, reply);
    }
}

/// Returns this node's replica of the shard that owns `slot`. Falls back to the home replica if the node serves no such
/// replica to clients.
fn replica_of_slot(node: &Service, routing: &Routing, slot: Slot) -> Arc<Replica> {
    let routes = routing.snapshot();
    let shard = routes.adapter.as_ref().and_then(|adapter| Some(adapter.view().route(slot)?.shard));
    let found = shard.and_then(|shard| routes.replica(shard));
    let shown = found.filter(|found| routes.served().iter().any(|served| Arc::ptr_eq(served, found)));
    shown.cloned().unwrap_or_else(|| node.control.home())
}

/// How many keys a slot has in these databases.
fn slot_key_count(node: &Service, routing: &Routing, slot: Slot, databases: Range<usize>) -> usize {
    let replica = replica_of_slot(node, routing, slot);
    let data = replica.shard.data.blocking().read_recursive();
    let in_one = |database| data.slot_key_count(&Context::of_read(database, data.clock_ms(), 0, 0), slot);
    databases.map(in_one).sum()
}

fn slot_keys(
    node: &Service,
    command_context: &CommandContext,
    routing: &Routing,
    slot: Slot,
    count: usize,
    reply: &mut Reply,
) {
    let replica = replica_of_slot(node, routing, slot);
    let data = replica.shard.data.blocking().read_recursive();
    let context = Context::of_read(command_context.database(), data.clock_ms(), 0, 0);
    let keys: Vec<&[u8]> = data.slot_keys(&context, slot).take(count).collect();
    reply.array(keys.len());
    keys.into_iter().for_each(|key| reply.bulk(key));
}

/// Waits until the home shard's fence has the slots that were assigned: only then are they served.
async fn wait_until_served(node: &Service) {
    let Some(topology) = node.control.cluster().and_then(|cluster| cluster.topology()) else { return };
    let home = node.control.home();
    let me = node.control.cluster().map(|cluster| cluster.me());
    let assigned = me.and_then(|me| topology.shard(topology.node(me)?.home)).map_or(0, |shard| shard.fence().version);
    let served = home.shard.until(|data| data.fence.version().is_none_or(|version| version >= assigned));
    // The reply is OK even if that takes longer: the slots are assigned.
    drop(tokio::time::timeout(SERVED_WITHIN, served).await);
}
