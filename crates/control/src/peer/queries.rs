//! The requests that this node sends to other nodes on behalf of a waiting client.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::{Class, GroupId, Member, Transport};
use topology::NodeId;

use crate::control_plane::ControlPlane;
use crate::peer::addresses::peer;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask;

/// How long the leader of a shard may take to return its offsets. A client waits for this.
const OFFSETS_WITHIN: Duration = Duration::from_millis(200);

/// Asks a group's leader for a read index: the index that this node must apply to see all writes acknowledged so
/// far.
pub async fn ask_read_index(node: &ControlPlane, leader: &Member, group: GroupId) -> Option<u64> {
    match ask(node.transport()?, &leader.address(), &Request::ReadIndex(group)).await? {
        Answer::Index(index) => Some(index),
        _ => None,
    }
}

/// Asks a group's leader for a read point for this node's replica.
pub async fn ask_read_point(
    node: &ControlPlane,
    leader: &Member,
    group: &raft::Group,
    advances_clock: bool,
) -> Option<shard::ReadPoint> {
    let request = Request::ReadPoint { group: group.id(), replica: group.me().replica, advances_clock };
    match ask(node.transport()?, &leader.address(), &request).await? {
        Answer::ReadPoint(point) => Some(point),
        _ => None,
    }
}

/// Asks a member to sync the group's log to disk up to this index. Returns the index that is on the member's disk.
pub async fn request_log_sync(node: &ControlPlane, member: &Member, group: GroupId, index: u64) -> Option<u64> {
    match ask(node.transport()?, &member.address(), &Request::Store { group, index }).await? {
        Answer::Index(stored) => Some(stored),
        _ => None,
    }
}

/// Collects the log index of each node's home replica from the leaders of the shards; see `Answer::Offsets`.
pub async fn home_offsets(node: &ControlPlane) -> BTreeMap<NodeId, u64> {
    let mut offsets = BTreeMap::new();
    let (Some(cluster), Some(transport)) = (node.cluster(), node.transport()) else { return offsets };
    let (Some(topology), routes) = (cluster.topology(), cluster.routes()) else { return offsets };
    let (mut found, mut asked) = (Vec::new(), Vec::new());
    for &shard in topology.shards().keys() {
        if let Some(replica) = routes.replica(shard).filter(|replica| replica.leads()) {
            found.push((shard, replica.offsets()));
        } else if let Some(leader) = routes.view().and_then(|view| view.leader(shard))
            && let Some(known) = topology.node(leader.node)
        {
            let request = Request::Offsets(GroupId(shard.0)).encode();
            let to = peer(leader.node, &known.endpoint);
            // `request` sends at once, without being awaited, so all requests run concurrently.
            asked.push((shard, transport.request(&to, Class::Control, request.into(), OFFSETS_WITHIN)));
        }
    }
    for (shard, answer) in asked {
        if let Some(Answer::Offsets(theirs)) = answer.await.ok().as_deref().and_then(Answer::decode) {
            found.push((shard, theirs));
        }
    }
    for (shard, found) in found {
        // Clients see only the home replica of a node.
        let is_home = |id: &NodeId| topology.node(*id).is_some_and(|known| known.home == shard);
        let found = found.into_iter().map(|(id, index)| (NodeId(id.0), index));
        offsets.extend(found.filter(|(id, _)| is_home(id)));
    }
    offsets
}
