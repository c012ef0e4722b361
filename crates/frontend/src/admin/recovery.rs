//! The call Recover in a cluster: continues the groups that have lost their majority from their best surviving copies.
//! `control/recovery.rs` describes the mechanism.

use std::time::Duration;

use admin_api::{Cluster, Continuation, Node, NodeRequest, Outcome, Question};
use resp::ErrorLine;
use tokio::time::Instant;
use topology::{Change, Group, NodeId, ReplicaId, ShardId, WITH_RECOVERIES};

use super::status::cluster_status;
use super::{CallResult, changes, request_node, slot_owners};
use crate::service::Service;

/// How long a recovered group may take to get its leader. A survivor that has restarted loads its data in this time.
const LED_WITHIN: Duration = Duration::from_secs(120);
/// How long a leader may take to notice that it has lost its majority.
const STEPS_DOWN_WITHIN: Duration = Duration::from_secs(10);
const POLL_EVERY: Duration = Duration::from_millis(200);

pub(super) const NOTHING_LOST: &str = "ERR Every shard has a majority: there is nothing to recover";

pub(super) async fn recover(node: &Service, cluster: Cluster, request: NodeRequest) -> CallResult {
    let cluster = settle(node, cluster).await?;
    let metadata = cluster.metadata.as_ref().and_then(|group| cluster.continuation(group));
    metadata.iter().try_for_each(Continuation::check_logs).map_err(ErrorLine::err)?;
    let all = metadata.into_iter().chain(lost_shards(&cluster, &request)?);
    let mut steps: Vec<String> = all.map(|group| group.describe(cluster.time_ms)).collect();
    if steps.is_empty() {
        return Err(NOTHING_LOST.into());
    }
    check_versions(&cluster)?;
    let (mut question, mut moves) = (Question::RecoverMetadata, Vec::new());
    if let Some(metadata) = metadata {
        (question, moves) =
            slot_owners::plan(node, &cluster, survivor_of(&cluster, metadata)?, request.allow_empty).await?;
        steps.splice(1..1, moves.clone());
    }
    if !request.dry_run && !request.force {
        return Err(ErrorLine::err(format!("This would {}. Confirm that with --force", steps.join("; and "))));
    }
    match metadata {
        _ if request.dry_run => (),
        None => steps = recover_shards(node, &cluster, &request).await?,
        Some(metadata) => {
            // Plan the shards again, because the recovered topology may be newer than this node's was.
            let now = settle(node, recover_metadata(node, survivor_of(&cluster, metadata)?, &question).await?).await?;
            let in_part = |why: ErrorLine| why.reworded(|why| format!("{why}. The metadata group is recovered"));
            steps.truncate(1 + moves.len());
            steps.extend(recover_shards(node, &now, &request).await.map_err(in_part)?);
        }
    }
    if !request.dry_run && request.node.is_empty() {
        let now = settle(node, cluster_status(node).await?).await?;
        if let Some(left) = now.shards.iter().find(|shard| now.continuation(shard).is_some()) {
            let (name, done) = (left.name(), steps.join("; and "));
            return Err(ErrorLine::err(format!("{name} has no majority: run the command again. It did this: {done}")));
        }
    }
    Ok(Outcome { steps, ..Outcome::default() })
}

/// Waits until the leaders that have just lost their majority have noticed that. A leader that stays has voters that
/// this node does not know or reach.
async fn settle(node: &Service, mut cluster: Cluster) -> CallResult<Cluster> {
    let end = Instant::now() + STEPS_DOWN_WITHIN;
    let has_stale_leader =
        |now: &Cluster| now.groups().any(|group| !group.leader.is_empty() && now.has_lost_majority(group));
    while has_stale_leader(&cluster) && Instant::now() < end {
        tokio::time::sleep(POLL_EVERY).await;
        cluster = cluster_status(node).await?;
    }
    Ok(cluster)
}

fn survivor_of<'a>(cluster: &'a Cluster, metadata: Continuation<'_>) -> CallResult<&'a Node> {
    let copy = metadata.copy.ok_or("ERR No node that answers has a copy of the metadata group")?;
    cluster.node(&copy.node).map_err(ErrorLine::err)
}

/// The shards to recover: all without a majority, or the one that the request names.
fn lost_shards<'a>(cluster: &'a Cluster, request: &NodeRequest) -> CallResult<Vec<Continuation<'a>>> {
    let shards = match &*request.node {
        "" => &cluster.shards,
        name => std::slice::from_ref(cluster.shard(name).map_err(ErrorLine::err)?),
    };
    let lost: Vec<_> = shards.iter().filter_map(|shard| cluster.continuation(shard)).collect();
    lost.iter().try_for_each(Continuation::check_logs).map_err(ErrorLine::err)?;
    match lost.iter().find(|shard| shard.copy.is_none()) {
        Some(empty) if !request.allow_empty => Err(ErrorLine::err(format!(
            "No node that answers has a copy of {}, with the slots {}. Start {}; or let the shard restart without keys with \
             --allow-empty, and restore a backup; or name another shard to recover",
            empty.group.name(),
            empty.slots(),
            cluster.silent_voters(empty.group).join(" or ")
        ))),
        _ => Ok(lost),
    }
}

/// Refuses if a node that answers would not understand the recovery.
fn check_versions(cluster: &Cluster) -> CallResult<()> {
    let is_old =
        |node: &&Node| node.process.as_ref().is_none_or(|process| process.topology_format < WITH_RECOVERIES.into());
    let old = cluster.nodes.iter().filter(|node| node.answers).find(is_old);
    old.map_or(Ok(()), |old| Err(ErrorLine::err(format!("{} is too old for a recovery: upgrade it", old.address))))
}

/// Returns the status once this node has the recovered topology.
async fn recover_metadata(node: &Service, survivor: &Node, question: &Question) -> CallResult<Cluster> {
    let generation: u64 = request_node(node, survivor, question).await?;
    let is_recovered = || changes::topology(node).is_ok_and(|known| known.generation(Group::Meta) >= generation);
    // A node that is still on the former group could not take part in a shard's recovery.
    let has_all = |now: &Cluster| {
        let mut replicas = now.metadata.iter().flat_map(|group| &group.replicas);
        replicas.all(|replica| replica.is_in_touch || !now.answers(&replica.node))
    };
    until(node, "the metadata group", |now| is_recovered() && !now.is_cut_off && has_all(now)).await
}

/// Returns the description of each recovered shard, once all of them have a leader.
async fn recover_shards(node: &Service, cluster: &Cluster, request: &NodeRequest) -> CallResult<Vec<String>> {
    changes::refuse_stale(cluster)?;
    let (lost, known) = (lost_shards(cluster, request)?, changes::topology(node)?);
    let change = |shard: &Continuation<'_>| {
        let id = u128::from_str_radix(&shard.group.id, 16).expect("it was written from an id");
        let (group, replica) = (Group::Shard(ShardId(id)), ReplicaId(node.control.random.next_u64()));
        let host = NodeId::parse(host_of(cluster, shard).as_bytes()).expect("it was written from an id");
        Change::Recover { group, generation: known.generation(group) + 1, node: host, replica }
    };
    changes::change(node, lost.iter().map(change).collect(), false).await?;
    let is_led = |now: &Cluster, id: &str| now.shard(id).is_ok_and(|shard| !shard.leader.is_empty());
    until(node, "a shard", |now| lost.iter().all(|shard| is_led(now, &shard.group.id))).await?;
    Ok(lost.iter().map(|shard| shard.describe(cluster.time_ms)).collect())
}

/// The id of the node that continues a shard. An empty shard restarts on the node with the fewest replicas, unless one
/// of its own nodes answers.
fn host_of<'a>(cluster: &'a Cluster, shard: &Continuation<'a>) -> &'a str {
    let load =
        |node: &Node| cluster.shards.iter().flat_map(|shard| &shard.replicas).filter(|of| of.node == node.id).count();
    let candidates = cluster.nodes.iter().filter(|node| node.answers);
    let free = candidates.min_by_key(|node| (node.is_draining, node.shard != shard.group.id, load(node)));
    shard.copy.map(|copy| &copy.node).or_else(|| free.map(|node| &node.id)).expect("this node answers")
}

/// Polls the status until `holds` accepts it. `what` names the group that is awaited.
async fn until(node: &Service, what: &str, holds: impl Fn(&Cluster) -> bool) -> CallResult<Cluster> {
    let end = Instant::now() + LED_WITHIN;
    while Instant::now() < end {
        if let Some(now) = cluster_status(node).await.ok().filter(&holds) {
            return Ok(now);
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
    Err(ErrorLine::new(format!(
        "UNCERTAIN The recovery has begun, but {what} does not work yet: see `cairn-admin status`"
    )))
}
