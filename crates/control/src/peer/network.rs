//! The node's side of its peer connections: the transport that sends requests, and the handlers for incoming requests
//! that are meant for the frontend.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use raft::NodeId;

use crate::peer::addresses::PeerTransport;
use crate::proxy_only::downstream::Downstream;
use crate::pubsub::broadcast::Broadcast;
use crate::upgrade::formats::FormatAgreement;

/// The future of an encoded answer to a peer's request.
pub type PendingAnswer = Pin<Box<dyn Future<Output = Bytes> + Send>>;

/// Runs the commands that nodes forward to this node for their proxy clients.
pub trait Backend: Send + Sync {
    /// Handles a forwarded request. Calls come in the order in which the requests arrived. `from` is the sending node,
    /// which may be this node.
    fn answer(self: Arc<Self>, from: NodeId, request: Bytes) -> PendingAnswer;
    /// Answers a request of the admin API. `None` while the node starts, or has too many such requests.
    fn answer_admin_request(&self, question: Bytes) -> Option<PendingAnswer>;
}

/// What a node needs to exchange requests with other nodes.
pub(crate) struct Network {
    transport: OnceLock<PeerTransport>,
    /// Sends and receives Pub/Sub messages.
    pub(crate) broadcast: Arc<Broadcast>,
    /// Receives the commands of proxy clients, and the requests of the admin API.
    pub(crate) backend: Arc<dyn Backend>,
    /// The proxy-only nodes that poll this node.
    pub(crate) downstream: Downstream,
    /// The format versions that this node and the other nodes can read.
    pub(crate) formats: FormatAgreement,
}

impl Network {
    pub(crate) const fn new(
        broadcast: Arc<Broadcast>,
        backend: Arc<dyn Backend>,
        downstream: Downstream,
        formats: FormatAgreement,
    ) -> Self {
        Self { transport: OnceLock::new(), broadcast, backend, downstream, formats }
    }

    /// The transport to other nodes, once the node runs.
    pub(crate) fn transport(&self) -> Option<&PeerTransport> {
        self.transport.get()
    }

    pub(crate) fn set_transport(&self, transport: PeerTransport) {
        assert!(self.transport.set(transport).is_ok(), "a node has one transport");
    }
}
