//! Pub/Sub on a proxy-only node.
//!
//! - While the node has subscribers, it fetches from every member the messages that were published there (`feed.rs`).
//!   So the failure of one member does not interrupt the messages of the others.
//! - The node sends the messages of its own clients to one member, its **relay**. The relay publishes them like those
//!   of its own clients, and leaves them out when this node fetches.
//!
//! As between members, a message arrives at most once, and only a flush waits for other nodes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use platform::tasks;
use raft::{Class, GroupId, NodeId, PeerAddress, Transport, TransportError};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::peer::addresses::PeerTransport;
use crate::peer::request::ANSWER_WITHIN;
use crate::proxy_only::messages::{Fetched, POLL_WAIT, PubSubRequest, RELAYED};
use crate::proxy_only::table::RouteTable;
use crate::proxy_only::upstream::Upstream;
use crate::pubsub::broadcast::Broadcast;
use crate::pubsub::flush::FLUSH_WITHIN;
use crate::pubsub::packed::{BATCH_BYTES, PackedMessages};

/// How long a batch of messages may take to arrive.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long messages wait for a member that accepts them. Then they are dropped.
const RELAY_WITHIN: Duration = Duration::from_secs(10);
/// How long the next subscriber may have to wait for a member that does not answer.
const LEAVE_WITHIN: Duration = Duration::from_millis(100);
/// The pause after a request that has failed.
const AGAIN_AFTER: Duration = Duration::from_millis(50);

/// The tasks that fetch messages, one for each member.
pub(super) struct Fetchers {
    broadcast: Arc<Broadcast>,
    transport: PeerTransport,
    tasks: BTreeMap<NodeId, JoinHandle<()>>,
}

impl Fetchers {
    pub(super) const fn new(broadcast: Arc<Broadcast>, transport: PeerTransport) -> Self {
        Self { broadcast, transport, tasks: BTreeMap::new() }
    }

    /// Starts tasks for new members, and ends those of members that have left.
    pub(super) fn follow(&mut self, cluster: GroupId, members: &[PeerAddress]) {
        let has_left = |node: &NodeId, _: &mut _| members.iter().all(|member| member.node != *node);
        self.tasks.extract_if(.., has_left).for_each(|(_, task)| task.abort());
        for member in members {
            self.tasks.entry(member.node).or_insert_with(|| {
                self.broadcast.interest.expect(member.node);
                let (broadcast, transport) = (Arc::clone(&self.broadcast), self.transport.clone());
                tasks::spawn(Fetcher { broadcast, transport, cluster, from: member.clone() }.run())
            });
        }
    }
}

/// Fetches the messages of one member.
struct Fetcher {
    broadcast: Arc<Broadcast>,
    transport: PeerTransport,
    cluster: GroupId,
    from: PeerAddress,
}

impl Fetcher {
    /// Fetches whenever this node has subscribers. A member cannot ask a proxy whether it wants messages, so this task
    /// asks in the member's place. SUBSCRIBE thus waits until each member that answers buffers its messages.
    async fn run(self) {
        let interest = &self.broadcast.interest;
        loop {
            while !interest.answer(self.from.node, false).await {}
            let position = self.fetch(None, ANSWER_WITHIN).await.map(|fetched| fetched.position);
            tokio::select! {
                () = async { while interest.answer(self.from.node, true).await {} } => (),
                () = self.deliver_from(position) => (),
            }
            // Otherwise the member's flushes would wait for this node.
            let leave = PubSubRequest::Leave.encode(self.cluster);
            drop(self.transport.request(&self.from, Class::Publish, leave.into(), LEAVE_WITHIN).await);
        }
    }

    /// Passes the member's messages to the subscribers, forever. A fetch whose answer is lost is repeated.
    async fn deliver_from(&self, mut position: Option<u64>) {
        loop {
            let Some(fetched) = self.fetch(position, POLL_WAIT + DELIVERY_TIMEOUT).await else {
                sleep(AGAIN_AFTER).await;
                continue;
            };
            position = Some(fetched.position);
            if fetched.messages.bytes() > 0 {
                self.broadcast.deliver(self.from.node, fetched.messages).await;
            }
        }
    }

    async fn fetch(&self, position: Option<u64>, timeout: Duration) -> Option<Fetched> {
        let request = PubSubRequest::Fetch(position).encode(self.cluster);
        Fetched::decode(self.transport.request(&self.from, Class::Publish, request.into(), timeout).await.ok()?)
    }
}

/// Sends the messages of this node's clients to a relay, as long as the node runs. `turn` picks the first relay.
pub(super) async fn relay(broadcast: Arc<Broadcast>, upstream: Arc<Upstream>, transport: PeerTransport, turn: u16) {
    let mut relay = Relay { upstream, transport, turn: turn.into(), current: None };
    loop {
        broadcast.outboxes.filled().await;
        let (published, flush) = broadcast.outboxes.take();
        let mut queue: VecDeque<_> = published.into_iter().map(|outgoing| outgoing.message).collect();
        while !queue.is_empty() {
            let mut batch = Vec::new();
            while batch.len() < BATCH_BYTES
                && let Some(message) = queue.pop_front()
            {
                PackedMessages::put(&message, &mut batch);
            }
            if !relay.send(PackedMessages(batch.into())).await {
                tracing::warn!("no member of the cluster accepts Pub/Sub messages: other nodes miss some");
                queue.clear();
            }
        }
        if flush.is_some() {
            relay.flush().await;
        }
    }
}

struct Relay {
    upstream: Arc<Upstream>,
    transport: PeerTransport,
    turn: usize,
    /// The member that has accepted the last batch. Staying with it keeps the messages in order.
    current: Option<NodeId>,
}

impl Relay {
    /// Sends a batch to the first member that accepts it. Returns false if none does in time.
    async fn send(&mut self, batch: PackedMessages) -> bool {
        let Some(cluster) = self.upstream.cluster() else { return false };
        let (request, until) = (PubSubRequest::Relay(batch).encode(cluster), Instant::now() + RELAY_WITHIN);
        while let Some(table) = self.upstream.table().filter(|_| Instant::now() < until) {
            for to in self.candidates(&table) {
                match self.transport.request(to, Class::Publish, request.clone().into(), DELIVERY_TIMEOUT).await {
                    Ok(answer) if answer == RELAYED => {
                        self.current = Some(to.node);
                        return true;
                    }
                    // The member may have published the batch, so it must not be sent again.
                    Err(TransportError::Lost) => {
                        tracing::warn!(node = %to.node, "the node has not confirmed Pub/Sub messages, which may be lost");
                        (self.current, self.turn) = (None, self.turn + 1);
                        return true;
                    }
                    Ok(_) | Err(TransportError::Unreachable(_)) => (),
                }
            }
            sleep(AGAIN_AFTER).await;
        }
        false
    }

    /// Waits until the current relay has passed its messages on.
    async fn flush(&self) {
        let Some((cluster, table)) = self.upstream.cluster().zip(self.upstream.table()) else { return };
        if let Some(to) = table.members.iter().find(|member| Some(member.node) == self.current) {
            let request = PubSubRequest::Flush.encode(cluster);
            drop(self.transport.request(to, Class::Publish, request.into(), FLUSH_WITHIN).await);
        }
    }

    /// The members in the order in which they are tried. Leaders come first, because a member that is cut off from the
    /// others does not stay a leader.
    fn candidates<'a>(&self, table: &'a RouteTable) -> Vec<&'a PeerAddress> {
        let mut members: Vec<_> = table.members.iter().collect();
        members.rotate_left(self.turn % table.members.len().max(1));
        members.sort_by_key(|member| (!table.is_leader(member.node), Some(member.node) != self.current));
        members
    }
}
