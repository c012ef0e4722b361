//! Carries the frontend's requests about subscriber counts and change streams to the members, as `Class::Publish`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::{Class, NodeId, PeerAddress, Transport};

use crate::control_plane::ControlPlane;
use crate::proxy_only::messages::PubSubRequest;
use crate::pubsub::broadcast::FOR_FRONTEND;

/// The answer of a member that cannot serve a request now. It differs from the empty answer of earlier releases.
pub const DECLINED: &[u8] = &[0];

/// The members of the cluster or, without a cluster, of the only shard. This node is left out.
pub fn other_members(node: &ControlPlane) -> Vec<NodeId> {
    match node.upstream() {
        Some(upstream) => upstream.table().iter().flat_map(|table| &table.members).map(|to| to.node).collect(),
        None => node.other_nodes().iter().map(|to| to.node).collect(),
    }
}

/// Sends a request to the `Subscribers` of a member, which may be this node. Returns `None` if no answer comes in
/// time. The answer is empty if the member does not read message format 5.
pub async fn ask_subscribers(control: &ControlPlane, to: NodeId, request: Bytes, timeout: Duration) -> Option<Bytes> {
    if to == control.id() {
        return Some(Arc::clone(&control.broadcast().subscribers).answer(to, request).await);
    }
    let request = match control.upstream() {
        Some(upstream) => PubSubRequest::ForFrontend(request).encode(upstream.cluster()?),
        None => [&[FOR_FRONTEND], &request[..]].concat().into(),
    };
    let transport = control.transport()?;
    let to = PeerAddress { node: to, address: transport.addresses().newest(to)? };
    transport.request(&to, Class::Publish, request.into(), timeout).await.ok()
}
