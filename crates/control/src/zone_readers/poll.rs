//! Asks the nodes for their zones and their readable shards, and answers that request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft::{GroupId, PeerAddress};
use shard::Replica;
use tokio::time::{Instant, sleep, timeout};
use topology::{NodeId, ShardId};

use crate::control_plane::ControlPlane;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Request};
use crate::peer::network::PendingAnswer;
use crate::peer::queries::ask_read_point;
use crate::peer::request::{ANSWER_WITHIN, ask_each};

/// The pause between two rounds of requests.
const ASK_EVERY: Duration = Duration::from_secs(2);
/// How often the nodes of other zones are asked, in case their zone has changed.
const ASK_ALL_EVERY: Duration = Duration::from_secs(60);
/// A follower that needs longer for a read point gets no reads.
const READ_POINT_WITHIN: Duration = Duration::from_millis(500);

/// Keeps the readers up to date while the proxy uses them.
pub(crate) async fn watch(node: Arc<ControlPlane>, transport: PeerTransport) {
    let mut zones: BTreeMap<raft::NodeId, String> = BTreeMap::new();
    let mut asked_all_at = Instant::now();
    loop {
        node.zone_readers.wanted.notified().await;
        if asked_all_at.elapsed() >= ASK_ALL_EVERY {
            asked_all_at = Instant::now();
            zones.clear();
        }
        let own_zone = node.config.current().availability_zone.clone();
        let mut asked = members(&node);
        asked.retain(|other| zones.get(&other.node).is_none_or(|zone| *zone == own_zone));
        let (answers, own) =
            tokio::join!(ask_each(&transport, &asked, &Request::ReadableShards, ANSWER_WITHIN), readable_shards(&node));
        let mut by_shard = BTreeMap::<ShardId, Vec<NodeId>>::new();
        for (from, answer) in asked.iter().map(|other| other.node).zip(answers).chain([(node.id(), Some(own))]) {
            let Some(Answer::ReadableShards { zone, groups }) = answer else { continue };
            for group in groups.iter().filter(|_| zone == own_zone) {
                by_shard.entry(ShardId(group.0)).or_default().push(NodeId(from.0));
            }
            zones.insert(from, zone);
        }
        *node.zone_readers.by_shard.write() = by_shard;
        sleep(ASK_EVERY).await;
    }
}

fn members(node: &ControlPlane) -> Vec<PeerAddress> {
    match node.upstream() {
        Some(upstream) => upstream.table().map(|table| table.members.clone()).unwrap_or_default(),
        None => node.other_nodes(),
    }
}

/// This node's answer to [`Request::ReadableShards`].
pub(crate) fn answer(node: Arc<ControlPlane>) -> PendingAnswer {
    Box::pin(async move { readable_shards(&node).await.encode() })
}

async fn readable_shards(node: &ControlPlane) -> Answer {
    let mut groups = BTreeSet::new();
    let deadline = Instant::now() + READ_POINT_WITHIN;
    for replica in node.replicas() {
        groups.extend(timeout(deadline - Instant::now(), readable_group(node, &replica)).await.ok().flatten());
    }
    Answer::ReadableShards { zone: node.config.current().availability_zone.clone(), groups: Vec::from_iter(groups) }
}

/// The group of a replica that leads, or that follows closely.
async fn readable_group(node: &ControlPlane, replica: &Replica) -> Option<GroupId> {
    let group = replica.group().filter(|group| !group.me().is_vote_only)?;
    if replica.leads() {
        return Some(group.id());
    }
    if replica.shard.checks.is_suspect() || replica.shard.follows_source() {
        return None;
    }
    let ask = async |leader: &_, group: &_| ask_read_point(node, leader, group, false).await;
    replica.reach_read_point(false, ask).await.map(|_| group.id())
}
