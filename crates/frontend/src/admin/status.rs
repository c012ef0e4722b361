//! The cluster status that the admin API shows: what this node knows, completed by each node's own report.

use std::collections::BTreeMap;
use std::time::Duration;

use admin_api::{Cluster, Node, Operation, Question, Replica, Shard};
use config::Member;
use raft::{Clock, GroupId};
use resp::ErrorLine;
use slot::{SLOT_COUNT, SlotSet};
use topology::{Group, NodeId, OperationKind, ShardId, SlotMigration, Standing, Topology, View};

use super::health::advice_while_empty;
use super::{ANSWER_WITHIN, Answer, CallResult, Unanswered, ask, stuck_replicas};
use crate::error_reply::superseded;
use crate::service::Service;

pub(super) const NOT_READY: &str = "LOADING This node does not know its cluster yet";
const WAITS_FOR_MEMBERS: &str = "LOADING This node does not know its cluster yet: it loads its data, or waits for the other \
    servers. Ask another node. If this one has never had the data, start it with an empty dir. Otherwise, only if all others are lost for good, stop it and run `cairn-admin recover --dir`";
const LOADS_ALONE: &str = "LOADING This server loads its data: wait. Its log shows the progress";
const WAITS_FOR_SPACE: &str =
    "LOADING This node cannot load its data, because it cannot write its cold values to the disk: free space there";
const REMOVED: &str = "ERR This node was removed from its cluster: stop it, and ask another one";
const HELD_POLL_EVERY: Duration = Duration::from_millis(50);

/// Asks all nodes for their reports, and merges them into the cluster status. The history records it.
pub(crate) async fn cluster_status(node: &Service) -> CallResult<Cluster> {
    // Such a server holds the commands of its clients too, and may be superseded in a moment.
    while control::may_have_lost_directory(&node.control) {
        tokio::time::sleep(HELD_POLL_EVERY).await;
    }
    let began_ms = node.clock.wall_ms();
    // A node that is cut off still reports what it knows, and says that it is cut off.
    let barrier =
        async { !node.control.is_cut_off() && control::topology_read_barrier(&node.control, ANSWER_WITHIN).await };
    let forgotten = async { node.control.is_cut_off() && control::is_forgotten(&node.control).await };
    let reports = ask(node, |_| true, &Question::Report, ANSWER_WITHIN);
    let (reports, is_current, is_forgotten) = tokio::join!(reports, barrier, forgotten);
    if is_forgotten {
        return Err(REMOVED.into());
    }
    let mut cluster = match node.control.cluster() {
        Some(known) => {
            let routing_snapshot = node.routing_table.routing_snapshot();
            let (topology, adapter) = known.topology().zip(routing_snapshot.adapter.as_ref()).ok_or(NOT_READY)?;
            Cluster {
                is_cut_off: !is_current,
                metadata: Some(metadata(&topology, &known.meta().map(|meta| meta.status()).unwrap_or_default())),
                missing_members: known.missing_members(),
                has_initial_members: !node.config.current().initial_members.is_empty(),
                ..of_topology(&topology, adapter.view())
            }
        }
        None => of_group(node).ok_or_else(|| match node.control.superseded_by() {
            Some(master) => ErrorLine::new(format!("LOADING {}", superseded(&master))),
            None if node.stats.tiering.is_stuck() => WAITS_FOR_SPACE.into(),
            None if node.control.stands_alone() => LOADS_ALONE.into(),
            None => match control::awaited_survivor(&node.control) {
                Some(survivor) => ErrorLine::new(format!(
                    "LOADING This server is empty, and waits to join {survivor}, which has the data: {}",
                    advice_while_empty(&survivor)
                )),
                None => WAITS_FOR_MEMBERS.into(),
            },
        })?,
    };
    cluster.nodes.sort_by(|one, other| one.address.cmp(&other.address));
    for shown in &mut cluster.nodes {
        shown.answers = reports.contains_key(&shown.id);
        let Some(Ok::<Cluster, _>(report)) = reports.get(&shown.id) else { continue };
        shown.process = report.nodes.first().and_then(|local| local.process.clone());
        cluster
            .operations
            .extend(report.operations.iter().map(|job| Operation { subject: on(&shown.address), ..job.clone() }));
    }
    cluster.shards.iter_mut().chain(&mut cluster.metadata).for_each(|shard| fill_in(shard, &reports));
    mark_stuck_replicas(node, &mut cluster.shards, began_ms).await;
    name_obstacles(&mut cluster);
    cluster.operations.sort_by_key(|operation| operation.began_ms);
    cluster.time_ms = node.clock.wall_ms();
    let local = cluster.node(&node.control.id().to_string());
    cluster.answered_by = local.map_err(|_| REMOVED)?.address.clone();
    cluster.problems = admin_api::problems(&cluster);
    cluster.warnings = admin_api::warnings(&cluster);
    cluster.nodes.iter_mut().flat_map(|shown| &mut shown.process).for_each(|process| process.client_settings.clear());
    node.history.lock().record(began_ms, &cluster);
    Ok(cluster)
}

/// Asks the nodes with replicas that may be stuck for a second report.
async fn mark_stuck_replicas(node: &Service, shards: &mut [Shard], now_ms: u64) {
    let replicas = shards.iter().flat_map(|shard| &shard.replicas);
    let suspects = replicas.filter(|replica| stuck_replicas::is_suspect(replica, now_ms));
    let suspects: Vec<String> = suspects.map(|replica| replica.node.clone()).collect();
    if suspects.is_empty() {
        return;
    }
    tokio::time::sleep(stuck_replicas::SECOND_LOOK_AFTER).await;
    let reports = ask(node, |id| suspects.contains(&id.to_string()), &Question::Report, ANSWER_WITHIN).await;
    for shard in shards {
        let mut later = shard.clone();
        later.replicas.retain(|replica| matches!(reports.get(&replica.node), Some(Ok(_))));
        fill_in(&mut later, &reports);
        stuck_replicas::mark(shard, &later, now_ms);
    }
}

/// Adds to the note of each running operation why it makes no progress, if a group without a majority is the reason.
fn name_obstacles(cluster: &mut Cluster) {
    let lost: Vec<String> =
        cluster.groups().filter_map(|group| Some(cluster.continuation(group)?.group.name())).collect();
    for operation in cluster.operations.iter_mut().filter(|operation| operation.is_running() && !lost.is_empty()) {
        let obstacle = format!("waits for a majority of {}", lost.join(" and "));
        operation.note = if operation.note.is_empty() { obstacle } else { format!("{}; {obstacle}", operation.note) };
    }
}

/// Formats the subject of a job for the status: "on" and the address of the job's node.
fn on(address: &str) -> String {
    format!("on {address}")
}

/// Adds what the nodes report about their replicas of a shard.
fn fill_in(shard: &mut Shard, reports: &BTreeMap<String, Answer<Cluster>>) {
    shard.replicas.sort_by(|one, other| one.address.cmp(&other.address));
    let mut newest = 0;
    for replica in &mut shard.replicas {
        let report = reports.get(&replica.node);
        // A node whose version is too old sends no report, so only its reachability is known.
        replica.is_in_touch = matches!(report, Some(Err(Unanswered::TooOld)));
        let Some(Ok(report)) = report else { continue };
        let Some(said) = report.shards.iter().find(|said| said.id == shard.id) else { continue };
        let Some(local) = said.replicas.first() else { continue };
        let Replica { node, address, votes, is_hidden, .. } = std::mem::take(replica);
        // The voter that this node knows may be a former replica on that node, which a fresh one is replacing.
        let is_impaired = local.is_impaired || votes && local.lacks_vote;
        *replica = Replica { node, address, votes, is_hidden, is_impaired, ..local.clone() };
        if local.applied_index >= newest {
            (newest, shard.keys) = (local.applied_index, said.keys);
        }
    }
    for replica in shard.replicas.iter_mut().filter(|replica| matches!(reports.get(&replica.node), Some(Ok(_)))) {
        // A replica that its node has removed since an earlier report keeps the index of that report.
        replica.lag_entries = newest.saturating_sub(replica.applied_index);
    }
    if !shard.replicas.iter().any(|replica| replica.address == shard.leader && replica.is_in_touch) {
        shard.leader.clear();
    }
    // A follower that hears its leader does not know whether its answers arrive.
    let leader = shard.replicas.iter().find(|replica| replica.address == shard.leader);
    let silent = leader.map(|leader| leader.silent_nodes.clone()).unwrap_or_default();
    shard.replicas.iter_mut().for_each(|replica| replica.is_in_touch &= !silent.contains(&replica.node));
}

/// The client address of a node, or the beginning of its id if the node has left.
pub(super) fn address(topology: &Topology, id: NodeId) -> String {
    match topology.node(id) {
        Some(known) => Member { host: known.endpoint.ip.clone(), port: known.endpoint.client_port() }.to_string(),
        None => admin_api::short_id(&id.to_string()).to_owned(),
    }
}

fn of_topology(topology: &Topology, view: &View) -> Cluster {
    let node = |shown: &topology::ViewNode| Node {
        id: shown.id.to_string(),
        address: address(topology, shown.id),
        name: shown.endpoint.nodename.clone(),
        zone: shown.endpoint.availability_zone.clone(),
        role: if shown.leads() { "master" } else { "replica" }.to_owned(),
        shard: GroupId(shown.shard.0).to_string(),
        is_draining: topology.is_draining(shown.id),
        ..Node::default()
    };
    let mut used: Vec<_> = topology.shards().iter().filter(|(id, _)| topology.is_in_use(**id)).collect();
    used.sort_by_key(|(_, shard)| shard.slots.iter().next());
    let shards: Vec<Shard> = used.into_iter().map(|(id, known)| shard(topology, view, *id, known)).collect();
    let migrations = topology.past_migrations().iter().chain(topology.migrations()).filter(|known| !known.is_pending());
    let operations = topology.operations().iter().map(|known| operation(topology, known));
    // A node that is only drained keeps its votes until others can take them.
    let staying = topology.staying_count();
    // Round down to an odd number, because a group has an odd number of voters.
    let possible = u32::try_from(staying.saturating_sub(1) | 1).unwrap_or(u32::MAX);
    Cluster {
        mode: "cluster".to_owned(),
        nodes: view.nodes().iter().map(node).collect(),
        unassigned_slots: u32::from(SLOT_COUNT) - shards.iter().map(|shard| shard.slot_count).sum::<u32>(),
        shards,
        operations: operations.chain(migrations.map(|known| migration_operation(topology, known))).collect(),
        wanted_voters: possible.min(topology.replication_factor().into()),
        ..Cluster::default()
    }
}

fn replicas(topology: &Topology, known: &[topology::Replica]) -> Vec<Replica> {
    let replica = |replica: &topology::Replica| Replica {
        node: replica.node.to_string(),
        address: address(topology, replica.node),
        votes: replica.is == Standing::Voter,
        is_hidden: replica.hidden,
        ..Replica::default()
    };
    known.iter().map(replica).collect()
}

fn metadata(topology: &Topology, status: &raft::Status) -> Shard {
    Shard {
        id: GroupId(topology.cluster().0).to_string(),
        leader: status.leader.as_ref().map(|leader| address(topology, NodeId(leader.node.0))).unwrap_or_default(),
        term: status.term,
        replicas: replicas(topology, topology.meta()),
        is_metadata: true,
        recoveries: topology.generation(Group::Meta),
        ..Shard::default()
    }
}

fn shard(topology: &Topology, view: &View, id: ShardId, known: &topology::Shard) -> Shard {
    Shard {
        id: GroupId(id.0).to_string(),
        slots: known.slots.to_string(),
        slot_count: u32::try_from(known.slots.len()).expect("slots are few"),
        leader: view.leader(id).map(|leader| address(topology, leader.node)).unwrap_or_default(),
        term: view.leader(id).map_or(0, |leader| leader.term),
        replicas: replicas(topology, &known.replicas),
        recoveries: topology.generation(Group::Shard(id)),
        ..Shard::default()
    }
}

fn operation(topology: &Topology, known: &topology::Operation) -> Operation {
    let remaining = topology.remaining_of(known);
    let has_stopped = matches!(known.state.name(), "failed" | "cancelled");
    Operation {
        id: known.id.to_string(),
        kind: known.kind.name().to_owned(),
        subject: match known.kind {
            OperationKind::Rebalance => String::new(),
            kind if kind.is_job() => on(&address(topology, known.node)),
            _ => address(topology, known.node),
        },
        state: known.state.name().to_owned(),
        note: if known.note.is_empty() { remaining.to_string() } else { known.note.clone() },
        done: if has_stopped { 0 } else { known.work.saturating_sub(remaining.work()) },
        total: if has_stopped { 0 } else { known.work },
        began_ms: known.began_ms,
    }
}

fn migration_operation(topology: &Topology, known: &SlotMigration) -> Operation {
    Operation {
        id: known.id.to_string(),
        kind: "move".to_owned(),
        subject: format!("{} to {}", known.slots, address(topology, known.target.node)),
        state: known.state_name().to_owned(),
        note: known.reason.clone(),
        began_ms: known.began_ms,
        ..Operation::default()
    }
}

/// Builds the status of a server without a cluster from the members of its only Raft group.
fn of_group(node: &Service) -> Option<Cluster> {
    let (control, home) = (&node.control, node.control.home());
    let (id, status) = (home.group()?.id().to_string(), home.status());
    let mut shard = Shard {
        id: id.clone(),
        slots: SlotSet::all().to_string(),
        slot_count: SLOT_COUNT.into(),
        term: status.term,
        ..Shard::default()
    };
    let mut nodes = BTreeMap::new();
    for member in status.learners.values().chain(status.voters.values()) {
        let is_hidden = member.is_vote_only;
        let address = if is_hidden { member.peer_address.clone() } else { control.client_address(member) };
        let leads = status.leader.as_ref().is_some_and(|leader| leader.replica == member.replica);
        if leads {
            shard.leader.clone_from(&address);
        }
        let role = match (is_hidden, leads) {
            (true, _) => "voter",
            (false, true) => "master",
            (false, false) => "replica",
        };
        let (node, votes) = (member.node.to_string(), status.voters.contains_key(&member.replica));
        shard.replicas.push(Replica {
            node: node.clone(),
            address: address.clone(),
            votes,
            is_hidden,
            ..Replica::default()
        });
        nodes.insert(
            member.node,
            Node { id: node, address, role: role.to_owned(), shard: id.clone(), ..Node::default() },
        );
    }
    nodes.contains_key(&control.id()).then(|| Cluster {
        mode: if nodes.len() > 1 { "replicated" } else { "standalone" }.to_owned(),
        nodes: nodes.into_values().collect(),
        shards: vec![shard],
        wanted_voters: u32::try_from(status.voters.len()).expect("voters are few"),
        ..Cluster::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_may_be_gone_at_the_second_report() {
        let replica = Replica { node: "a".to_owned(), applied_index: 7, ..Replica::default() };
        let mut shard = Shard { replicas: vec![replica], ..Shard::default() };
        fill_in(&mut shard, &[("a".to_owned(), Ok(Cluster::default()))].into());
        assert!(!shard.replicas[0].is_up_to_date());
    }

    #[test]
    fn only_an_old_version_counts_as_reachable_without_a_report() {
        let is_in_touch = |why| {
            let replicas = vec![Replica { node: "a".to_owned(), ..Replica::default() }];
            let mut shard = Shard { replicas, ..Shard::default() };
            fill_in(&mut shard, &BTreeMap::from([("a".to_owned(), Err(why))]));
            shard.replicas[0].is_in_touch
        };
        assert!(is_in_touch(Unanswered::TooOld));
        assert!(!is_in_touch(Unanswered::Failed("ERR the node has too many pending admin requests".into())));
    }
}
