//! Sends the Pub/Sub messages of this node's clients to the other nodes.
//!
//! 1. PUBLISH puts a message into the outbox of its I/O thread.
//! 2. `run` moves the message from the outbox to the streams. There is one stream for each other node. Proxy-only
//!    nodes fetch their messages instead (proxy_only/feed.rs).
//! 3. Each stream sends one batch at a time (`send`). Messages that are published meanwhile go into the next batch.
//!    Batches travel as `Class::Publish`, separate from all Raft traffic.
//! 4. On the other node, `broadcast::serve` passes the messages to the I/O threads, which have the subscribers.
//!
//! Each stream also asks its node whether that node wants messages at all (`ask`); see interest.rs.
//!
//! A stream starts with the first message, and ends after an idle period. A new stream sends all messages, and so does
//! a stream whose connection has broken. Messages that cannot be sent are lost, as in Redis. Only a flush waits
//! for another node. A node of version 0.1.0 does not know `Class::Publish` and gets no messages.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use platform::tasks;
use raft::{Class, NodeId, PeerAddress, Status, Transport};
use shard::{PubSubMessage, Replica};
use slot::Slot;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::peer::addresses::PeerTransport;
use crate::pubsub::broadcast::{Broadcast, INTEREST_POLL, MESSAGES};
use crate::pubsub::flush::{Flush, PendingFlushes};
use crate::pubsub::interest::ANSWERED_WITHIN;
use crate::pubsub::outbox::{Outboxes, Outgoing};
use crate::pubsub::packed::{BATCH_BYTES, PackedMessages};

/// The first version of the peer message format that has Pub/Sub requests.
pub(crate) const PUBLISH_FORMAT: u8 = 2;

/// The most bytes that may be queued for a node. Beyond that, the whole queue is dropped.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// How long the other node may take to deliver a batch.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a request that has failed.
const AGAIN_AFTER: Duration = Duration::from_millis(50);
/// A stream ends after this time without a message.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// Outside of a cluster: how often to check whether a member has been upgraded and accepts Pub/Sub messages.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// The stream of Pub/Sub messages to one other node.
struct Stream {
    to: PeerAddress,
    /// Whether messages are sent to the other node. False if that node has no subscribers.
    sends_all: Cell<bool>,
    queue: RefCell<VecDeque<Arc<PubSubMessage>>>,
    queue_bytes: Cell<usize>,
    /// How many messages were ever queued.
    added_count: Cell<u64>,
    flushes: RefCell<PendingFlushes>,
    /// The last batch has not arrived.
    is_failing: Cell<bool>,
    filled: tokio::sync::Notify,
    last_used: Cell<Instant>,
    has_ended: Cell<bool>,
}

/// A stream and its task. Dropping this aborts the task.
struct StreamTask {
    stream: Rc<Stream>,
    task: JoinHandle<()>,
}

impl Drop for StreamTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Outside of a cluster: watches the members of the only group. A standalone server gains members when another server
/// follows it with `REPLICAOF`.
struct Members {
    status: watch::Receiver<Status>,
    /// The term and the log index of the membership that was seen last.
    seen: (u64, u64),
}

impl Members {
    fn of(home: &Replica) -> Self {
        Self { status: home.watch_status(), seen: (0, 0) }
    }

    /// Waits until the set of nodes that accept Pub/Sub messages may have changed.
    async fn changed(&mut self) {
        let Self { status, seen } = self;
        let has_others = {
            let status = status.borrow();
            status.voters.len() + status.learners.len() > 1
        };
        let is_new = |status: &Status| std::mem::replace(seen, (status.term, status.membership_index)) != *seen;
        tokio::select! {
            biased;
            // The node's replica owns the sender, so this does not fail.
            _ = status.wait_for(is_new) => (),
            () = sleep(POLL_EVERY), if has_others => (),
        }
    }
}

/// Sends published messages to the other nodes, as long as the node runs.
pub(crate) async fn run(node: Arc<ControlPlane>, transport: PeerTransport) {
    let outboxes = &node.network.broadcast.outboxes;
    let mut streams = BTreeMap::<NodeId, StreamTask>::new();
    let mut route_changes = node.cluster().map(Cluster::watch_routes);
    let mut members = Members::of(&node.home());
    loop {
        if streams.is_empty() && outboxes.is_wanted_by_members() {
            outboxes.filled().await;
        } else {
            let other_nodes = async {
                match &mut route_changes {
                    Some(route_changes) => drop(route_changes.changed().await),
                    None => members.changed().await,
                }
            };
            tokio::select! {
                () = outboxes.filled() => (),
                () = other_nodes => (),
            }
        }
        streams.retain(|_, owned| !owned.stream.has_ended.get());
        let (published, flush) = outboxes.take();
        node.network.downstream.publish(&published, flush.as_ref());
        if published.is_empty() && streams.is_empty() {
            // The next message opens new streams.
            outboxes.set_wanted(true);
            continue;
        }
        follow_nodes(&node, &transport, &mut streams);
        for Outgoing { message, .. } in &published {
            let shard = message.is_sharded.then(|| Slot::of_key(message.channel()));
            for owned in streams.values() {
                owned.stream.last_used.set(Instant::now());
                let to = owned.stream.to.node;
                // Proxy clients subscribe to sharded channels on any node.
                let is_heard =
                    |slot| shows(&node, to, slot) || node.broadcast().subscribers.has_sharded_on(to, message.channel());
                if owned.stream.sends_all.get() && shard.is_none_or(is_heard) {
                    owned.stream.add(message);
                }
            }
        }
        if let Some(flush) = flush {
            streams.values().for_each(|owned| owned.stream.hold(&flush));
        }
        outboxes.set_wanted(streams.values().any(|owned| owned.stream.sends_all.get()));
    }
}

/// Opens streams to nodes that are new, and ends those to nodes that have left.
fn follow_nodes(node: &Arc<ControlPlane>, transport: &PeerTransport, streams: &mut BTreeMap<NodeId, StreamTask>) {
    let mut others = node.other_nodes();
    others.retain(|other| node.network.formats.may_read_messages(other.node, PUBLISH_FORMAT));
    streams.retain(|node, _| others.iter().any(|other| other.node == *node));
    for to in others {
        streams.entry(to.node).or_insert_with(|| {
            let stream = Rc::new(Stream {
                to,
                sends_all: Cell::new(true),
                queue: RefCell::default(),
                queue_bytes: Cell::default(),
                added_count: Cell::new(0),
                flushes: RefCell::default(),
                is_failing: Cell::new(false),
                filled: tokio::sync::Notify::new(),
                last_used: Cell::new(Instant::now()),
                has_ended: Cell::new(false),
            });
            let task = tasks::spawn(drive(Rc::clone(&stream), transport.clone(), Arc::clone(&node.network.broadcast)));
            StreamTask { stream, task }
        });
    }
}

/// Whether clients see the node `other` as a member of the shard that owns `slot`. They do if the shard is that node's
/// home, or if that node leads the shard.
fn shows(node: &ControlPlane, other: NodeId, slot: Slot) -> bool {
    let Some(cluster) = node.cluster() else { return true };
    let (other, routes) = (topology::NodeId(other.0), cluster.routes());
    let Some(route) = routes.view().and_then(|view| view.route(slot)) else { return false };
    let is_home = |topology: Arc<topology::Topology>| topology.node(other).is_some_and(|node| node.home == route.shard);
    route.node.is_some_and(|leader| leader.id == other) || cluster.topology().is_some_and(is_home)
}

async fn drive(stream: Rc<Stream>, transport: PeerTransport, broadcast: Arc<Broadcast>) {
    tokio::select! {
        () = stream.ask(&transport, &broadcast.outboxes) => (),
        () = stream.send(&transport) => (),
    }
    stream.has_ended.set(true);
    broadcast.outboxes.wake();
}

impl Stream {
    fn add(&self, message: &Arc<PubSubMessage>) {
        if self.queue_bytes.get() > QUEUE_BYTES_MAX {
            let lost_count = self.queue.borrow().len();
            tracing::warn!(node = %self.to.node, lost_count, "the node receives Pub/Sub messages too slowly, and misses some");
            self.clear();
        }
        self.queue_bytes.update(|bytes| bytes + message.bytes());
        self.queue.borrow_mut().push_back(Arc::clone(message));
        self.added_count.update(|count| count + 1);
        self.filled.notify_one();
    }

    /// Keeps a flush waiting until the node has the messages so far.
    fn hold(&self, flush: &Flush) {
        if !self.is_failing.get() {
            self.flushes.borrow_mut().add(flush, self.added_count.get(), Instant::now());
        }
    }

    fn clear(&self) {
        self.queue.borrow_mut().clear();
        self.queue_bytes.set(0);
    }

    /// Takes the next batch of messages from the queue and encodes it as a request. `None` if the queue is empty.
    fn pack(&self) -> Option<Bytes> {
        let (mut queue, mut pack) = (self.queue.borrow_mut(), vec![MESSAGES]);
        while pack.len() < BATCH_BYTES
            && let Some(message) = queue.pop_front()
        {
            PackedMessages::put(&message, &mut pack);
            self.queue_bytes.update(|bytes| bytes - message.bytes());
        }
        (pack.len() > 1).then(|| pack.into())
    }

    /// Sends the queued messages, forever.
    async fn send(&self, transport: &PeerTransport) {
        loop {
            let Some(pack) = self.pack() else {
                self.filled.notified().await;
                continue;
            };
            let answer = transport.request(&self.to, Class::Publish, pack.into(), DELIVERY_TIMEOUT).await;
            self.is_failing.set(answer.is_err());
            if answer.is_err() {
                // Without a connection, the queued messages are lost.
                self.clear();
            }
            self.flushes.borrow_mut().confirm(self.added_count.get() - self.queue.borrow().len() as u64);
            if answer.is_err() {
                sleep(AGAIN_AFTER).await;
            }
        }
    }

    /// Long-polls the other node, asking whether it wants messages, until the stream has been idle for `IDLE_MAX`.
    async fn ask(&self, transport: &PeerTransport, outboxes: &Outboxes) {
        while self.last_used.get().elapsed() < IDLE_MAX {
            let question = Bytes::from(vec![INTEREST_POLL, u8::from(self.sends_all.get())]);
            let answer = transport.request(&self.to, Class::Publish, question.into(), 2 * ANSWERED_WITHIN).await;
            let said = answer.ok().and_then(|answer| answer.first().copied());
            // After a failed poll, send all messages on the new connection until the other node declines them.
            let sends_all = said != Some(0);
            self.sends_all.set(sends_all);
            if sends_all {
                // Set this BEFORE the next poll, which tells the other node that all messages are sent to it.
                outboxes.set_wanted(true);
            } else {
                outboxes.wake();
            }
            if said.is_none() {
                sleep(AGAIN_AFTER).await;
            }
        }
    }
}
