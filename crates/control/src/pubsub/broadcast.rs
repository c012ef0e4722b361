//! The state of Pub/Sub between nodes, and how a node receives the messages of other nodes. `streams.rs` sends them.
//!
//! ```text
//! request                                        answer
//! u8 0 | packed messages                         empty, once the messages are delivered
//! u8 1 | u8 1 if the sender sends all, else 0    u8 1 if the receiver wants all messages, else 0
//! u8 4 | request of the frontend                 the frontend's answer (message format 5)
//! ```
//! A node answers a request that it does not know with an empty answer.

use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use raft::NodeId;

use crate::pubsub::interest::SubscriberInterest;
use crate::pubsub::outbox::Outboxes;
use crate::pubsub::packed::PackedMessages;

pub(super) const MESSAGES: u8 = 0;
pub(super) const INTEREST_POLL: u8 = 1;
pub(crate) const FOR_FRONTEND: u8 = 4;

/// A future that is ready when the subscribers have capacity for more messages.
pub type PendingDelivery = Pin<Box<dyn Future<Output = ()> + Send>>;

/// This node's subscribers, as other nodes reach them.
pub trait Subscribers: Send + Sync {
    /// Delivers the messages that another node has published. Messages from one node keep their order. The future is
    /// ready when there is capacity for more.
    fn deliver_from_peer(self: Arc<Self>, from: NodeId, messages: PackedMessages) -> PendingDelivery;
    /// Answers a request about subscriber counts or change streams. The frontend defines its content. `from` may be this
    /// node.
    fn answer(self: Arc<Self>, from: NodeId, request: Bytes) -> Pin<Box<dyn Future<Output = Bytes> + Send>>;
    /// Whether another node has reported subscribers of this sharded channel.
    fn has_sharded_on(&self, node: NodeId, channel: &[u8]) -> bool;
}

/// The state of Pub/Sub between nodes.
pub struct Broadcast {
    /// The messages that were published here and wait to be sent.
    pub outboxes: Outboxes,
    /// Whether this node has subscribers.
    pub interest: SubscriberInterest,
    pub(crate) subscribers: Arc<dyn Subscribers>,
}

impl Broadcast {
    pub(crate) fn new(io_threads: usize, subscribers: Arc<dyn Subscribers>) -> Arc<Self> {
        Arc::new(Self { outboxes: Outboxes::new(io_threads), interest: SubscriberInterest::default(), subscribers })
    }

    /// Passes messages from another node to this node's subscribers; see [`Subscribers::deliver_from_peer`].
    pub(crate) fn deliver(&self, from: NodeId, messages: PackedMessages) -> PendingDelivery {
        Arc::clone(&self.subscribers).deliver_from_peer(from, messages)
    }
}

/// Answers a request of `Class::Publish`. The steps that must happen in arrival order are done before this returns the
/// future.
pub(crate) fn serve(
    broadcast: &Arc<Broadcast>,
    from: NodeId,
    request: &Bytes,
) -> Pin<Box<dyn Future<Output = Bytes> + Send>> {
    match request[..] {
        [MESSAGES, ..] => {
            let passing = broadcast.deliver(from, PackedMessages(request.slice(1..)));
            Box::pin(async move {
                passing.await;
                Bytes::new()
            })
        }
        [INTEREST_POLL, sends_all] => {
            let broadcast = Arc::clone(broadcast);
            Box::pin(async move { Bytes::from(vec![u8::from(broadcast.interest.answer(from, sends_all == 1).await)]) })
        }
        [FOR_FRONTEND, ..] => Arc::clone(&broadcast.subscribers).answer(from, request.slice(1..)),
        _ => Box::pin(ready(Bytes::new())),
    }
}
