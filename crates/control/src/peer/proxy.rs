//! Forwards the commands of proxy clients to the nodes that lead their shards, as messages of `Class::Commands`. Also
//! carries the requests of the admin API. The frontend defines the content of these messages.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::{Class, NodeId, PeerAddress, Transport, TransportError};

use crate::cluster::Meet;
use crate::control_plane::ControlPlane;
use crate::peer::addresses::any_node_at;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ask, ask_each};

/// Sends a request of the admin API to the selected nodes, which may include this one. Returns the answers that
/// arrive in time. The answer of a node that does not know such requests is empty. A starting node has none.
pub async fn send_admin_request(
    node: &ControlPlane,
    is_selected: impl Fn(NodeId) -> bool,
    question: Bytes,
    timeout: Duration,
) -> Vec<(NodeId, Bytes)> {
    let local = is_selected(node.id()).then(|| node.network.backend.answer_admin_request(question.clone()));
    let local = local.flatten().map(|answering| tokio::time::timeout(timeout, answering));
    let mut others = node.other_nodes();
    others.retain(|other| is_selected(other.node));
    let answers = match node.transport() {
        Some(transport) => ask_each(transport, &others, &Request::Admin(question), timeout).await,
        None => Vec::new(),
    };
    let content = |answer| match answer {
        Answer::Admin(bytes) => Some(bytes),
        Answer::NotNow => None,
        _ => Some(Bytes::new()),
    };
    let mut all: Vec<_> =
        others.iter().zip(answers).filter_map(|(to, answer)| Some((to.node, content(answer?)?))).collect();
    if let Some(local) = local {
        all.extend(local.await.ok().map(|answer| (node.id(), answer)));
    }
    all
}

/// Asks the node at the address in `meet` for its id and the number of nodes in its cluster. `None` if no cluster
/// node answers there.
pub async fn inspect_node(control: &ControlPlane, meet: &Meet) -> Option<(topology::NodeId, u64)> {
    match ask(control.transport()?, &any_node_at(&meet.address), &Request::Hello).await? {
        Answer::Cluster { node, nodes, .. } => Some((topology::NodeId(node.0), nodes)),
        _ => None,
    }
}

/// Sends a request to the `Backend` of a node, which may be this one. The request is sent when this returns, even
/// if the caller does not await the answer.
pub fn send_to_backend(
    control: &ControlPlane,
    to: topology::NodeId,
    request: Bytes,
    timeout: Duration,
) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send>> {
    let to = NodeId(to.0);
    if to == control.id() {
        let answering = Arc::clone(&control.network.backend).answer(to, request);
        return Box::pin(async move { Ok(answering.await) });
    }
    let address = control.transport().and_then(|links| Some((links, links.addresses().newest(to)?)));
    let Some((links, address)) = address else {
        return Box::pin(std::future::ready(Err(TransportError::Unreachable("its address is not known".to_owned()))));
    };
    Box::pin(links.request(&PeerAddress { node: to, address }, Class::Commands, request.into(), timeout))
}
