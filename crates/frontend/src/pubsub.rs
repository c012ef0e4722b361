//! Pub/Sub: the subscribers of this node, and how a message reaches them.
//!
//! 1. PUBLISH calls `PubSub::publish`, which asks the `SubscriberIndex` which I/O threads have subscribers, and how
//!    many.
//! 2. The message goes into the `DeliveryQueue` of each of these threads.
//! 3. Each thread finds the subscribers in its `Registry`, and puts the message into their connections' mailboxes.
//!
//! `PubSub::publish` also sends the message to the other nodes, through `control::Broadcast`. Messages from other nodes
//! arrive at one I/O thread, which passes them on. Keyspace notifications come from apply:
//! `SubscriberIndex::send_events` queues them for the threads with keyspace subscribers, and step 3 follows.
//!
//! Proxy clients see the subscriber counts of all nodes (`ClusterCounts`). In a cluster, their keyspace notifications
//! come from the masters ([`crate::peers`]).
//!
//! A publisher looks its channel up in one of many small tables, each with its own lock, so publishers rarely wait for
//! each other. Each I/O thread then delivers the message to its own subscribers. Messages from one connection to
//! another keep their order.
//!
//! Messages get into a connection's output only between two replies ([`crate::client::mailbox`]).
//!
//! Pub/Sub messages are not written to a log, so a node that misses one does not get it later. SUBSCRIBE is
//! acknowledged only once all publishing nodes forward their messages to this node. A transaction or a script publishes
//! when its entry is applied: apply delivers the messages together with the replies.

mod cluster_counts;
mod count_table;
mod counts;
mod delivery_limit;
mod key_events;
mod queue;
mod subscribers;
mod subscriptions;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use commands::Subscribed;
use control::Broadcast;
use shard::{PubSubMessage, Route};
use slot::Slot;
use tokio::sync::{Notify, oneshot};

use crate::client::registry::{ChangeSource, Client};
pub(crate) use cluster_counts::ClusterCounts;
pub(crate) use count_table::CountTable;
pub(crate) use counts::SubscriberIndex;
use counts::{PatternCache, Receivers};
use delivery_limit::DeliveryLimit;
pub(crate) use key_events::{KeyEvents, may_get_events};
use queue::QueueItem;
use subscribers::{Registry, Subscriber};
pub(crate) use subscriptions::Subscriptions;

/// After this many deliveries the other tasks of the thread get a turn.
const DELIVERIES_PER_TURN: usize = 65_536;
/// A publisher yields to the other connections when this many patterns were compared with channels.
const PATTERNS_PER_TURN: usize = 16_384;
/// A comparison with a longer channel counts several times.
const CHANNEL_BYTES_USUAL: usize = 64;

/// The name of a channel, or a pattern.
type Name = Arc<[u8]>;

/// The Pub/Sub state of one I/O thread: its subscribers, and what it needs to publish. Never leaves the thread.
pub(crate) struct PubSub {
    /// The number of the thread.
    pub(crate) io: u16,
    subscriber_index: Arc<SubscriberIndex>,
    broadcast: Arc<Broadcast>,
    subscribers: RefCell<Registry>,
    patterns: RefCell<PatternCache>,
    receivers: RefCell<Receivers>,
    /// How many patterns were compared with a channel since a publisher last yielded.
    compared_count: Cell<usize>,
    /// Notified when there is a subscriber of a sharded channel.
    has_sharded: Notify,
}

/// The result of publishing a message.
pub(crate) struct PublishOutcome {
    /// How many subscribers of this node get the message.
    pub(crate) receiver_count: usize,
    /// A thread's queue is full, or matching has taken long, so the publisher has to wait before it continues.
    pub(crate) must_wait: bool,
}

impl PubSub {
    /// Creates the state for the I/O thread with this number.
    pub(crate) fn new(io: u16, subscriber_index: Arc<SubscriberIndex>, broadcast: Arc<Broadcast>) -> Rc<Self> {
        Rc::new(Self {
            io,
            subscriber_index,
            broadcast,
            subscribers: RefCell::default(),
            patterns: RefCell::default(),
            receivers: RefCell::default(),
            compared_count: Cell::new(0),
            has_sharded: Notify::new(),
        })
    }

    /// Sends a message to all subscribers of its channel, on this node and on others.
    pub(crate) fn publish(&self, channel: &[u8], message: &[u8], is_sharded: bool) -> PublishOutcome {
        let is_wanted_elsewhere = self.broadcast.outboxes.is_wanted();
        let matching = self.find_receivers(channel, is_sharded);
        let receiver_count = self.receivers.borrow().count;
        let must_yield = self.end_turn_if_due();
        if receiver_count == 0 && !is_wanted_elsewhere {
            return PublishOutcome { receiver_count, must_wait: must_yield };
        }
        let pubsub_message = Arc::new(PubSubMessage::new(channel, message, is_sharded));
        let must_wait = self.enqueue(&pubsub_message, &matching) || must_yield;
        if is_wanted_elsewhere {
            self.broadcast.outboxes.send(self.io, pubsub_message);
        }
        PublishOutcome { receiver_count, must_wait }
    }

    /// Whether so many patterns were compared that the caller must yield. If so, the count begins anew.
    fn end_turn_if_due(&self) -> bool {
        let is_due = self.compared_count.get() >= PATTERNS_PER_TURN;
        if is_due {
            self.compared_count.set(0);
        }
        is_due
    }

    /// Fills `self.receivers` with the I/O threads that have subscribers of `channel`. Returns the patterns that match
    /// the channel.
    fn find_receivers(&self, channel: &[u8], is_sharded: bool) -> Vec<Name> {
        let mut receivers = self.receivers.borrow_mut();
        receivers.clear();
        if is_sharded {
            self.subscriber_index.find(Subscribed::ShardedChannel, channel, &mut receivers);
            return Vec::new();
        }
        self.subscriber_index.find(Subscribed::Channel, channel, &mut receivers);
        let mut patterns = self.patterns.borrow_mut();
        self.subscriber_index.renew(&mut patterns);
        self.compared_count.set(self.compared_count.get() + patterns.len() * (1 + channel.len() / CHANNEL_BYTES_USUAL));
        patterns.matching(channel, &mut receivers)
    }

    /// Queues a message for the threads that `find_receivers` has found. Returns whether one of their queues is full.
    fn enqueue(&self, pubsub_message: &Arc<PubSubMessage>, patterns: &[Name]) -> bool {
        let mut must_wait = false;
        for &io in &self.receivers.borrow().threads {
            let (pubsub_message, patterns) = (Arc::clone(pubsub_message), patterns.to_vec());
            must_wait |= self.subscriber_index.queues[usize::from(io)]
                .add(QueueItem::PubSubMessage { pubsub_message, patterns });
        }
        must_wait
    }

    /// Delivers the items of this thread's queue to its subscribers, forever. `bytes_max` returns the limit of one
    /// subscriber's pending output. `wake` wakes a connection.
    pub(crate) async fn distribute(
        self: Rc<Self>,
        memory: Arc<shard::NodeMemory>,
        bytes_max: impl Fn() -> usize,
        wake: impl Fn(Route),
    ) {
        let queue = &self.subscriber_index.queues[usize::from(self.io)];
        let (mut taken, mut delivery_count) = (Vec::new(), 0);
        let mut limit = DeliveryLimit::new(memory);
        loop {
            queue.take(&mut taken).await;
            limit.bytes_max = bytes_max();
            for source in [ChangeSource::Replicas, ChangeSource::Masters] {
                if queue.has_lost_events(source) {
                    self.subscribers.borrow().close_event_subscribers(source);
                }
            }
            for item in taken.drain(..) {
                let weight = item.weight();
                match item {
                    QueueItem::PubSubMessage { pubsub_message, patterns } => {
                        delivery_count += self.subscribers.borrow().deliver(&pubsub_message, &patterns, &limit);
                    }
                    QueueItem::FromNode(messages, done) => {
                        for pubsub_message in messages {
                            let patterns = self.find_receivers(pubsub_message.channel(), pubsub_message.is_sharded);
                            self.enqueue(&Arc::new(pubsub_message), &patterns);
                            if self.end_turn_if_due() {
                                tokio::task::yield_now().await;
                            }
                            delivery_count += 1;
                        }
                        drop(done);
                    }
                    QueueItem::FromSource(messages) => {
                        delivery_count += messages.len();
                        for pubsub_message in messages {
                            self.publish(pubsub_message.channel(), pubsub_message.message(), pubsub_message.is_sharded);
                        }
                    }
                    QueueItem::Events(events) => {
                        delivery_count += self.subscribers.borrow().deliver_events(&events, &limit);
                    }
                    QueueItem::Wake(route) => wake(route),
                    QueueItem::Barrier(done) => drop(done),
                }
                queue.finish(weight);
                if delivery_count >= DELIVERIES_PER_TURN {
                    delivery_count = 0;
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    /// Waits until this thread's subscribers have the messages that were queued for them so far.
    pub(crate) async fn until_delivered(&self) {
        let (done, delivered) = oneshot::channel();
        self.subscriber_index.queues[usize::from(self.io)].add(QueueItem::Barrier(done));
        drop(delivered.await);
    }

    /// Adds a subscription. Returns false if the client has it already.
    fn subscribe(&self, subscriber: &Rc<Subscriber>, to: Subscribed, name: &[u8]) -> bool {
        if subscriber.has(to, name) {
            return false;
        }
        let name = self.subscribers.borrow_mut().add(to, name, subscriber);
        self.subscriber_index.add(to, &name, self.io, subscriber.source.get());
        if subscriber.add(to, name) == 1 {
            self.broadcast.interest.begin();
        }
        if to == Subscribed::ShardedChannel {
            self.has_sharded.notify_one();
        }
        true
    }

    /// Removes a subscription, if the client has it.
    fn unsubscribe(&self, subscriber: &Rc<Subscriber>, from: Subscribed, name: &[u8]) {
        if let Some(left_count) = subscriber.remove(from, name) {
            self.subscribers.borrow_mut().remove(from, name, subscriber);
            self.subscriber_index.remove(from, name, self.io, subscriber.source.get());
            if left_count == 0 {
                self.broadcast.interest.end();
            }
        }
    }

    /// Waits until this thread has a subscriber of a sharded channel.
    pub(crate) async fn until_sharded(&self) {
        while !self.has_sharded() {
            self.has_sharded.notified().await;
        }
    }

    pub(crate) fn has_sharded(&self) -> bool {
        self.subscribers.borrow().has_any(Subscribed::ShardedChannel)
    }

    /// Marks clients as killed if they have a subscription that their user may no longer have.
    pub(crate) fn kill_forbidden(&self, may_subscribe: impl Fn(&Client, Subscribed, &[u8]) -> bool) {
        self.subscribers.borrow().each(|to, name, subscriber| {
            let client = subscriber.mailbox.client();
            if !client.is_killed() && !may_subscribe(client, to, name) {
                client.killed.store(true, Ordering::Relaxed);
            }
        });
    }

    /// Ends the subscriptions to sharded channels whose slots are not served here any more, and tells the clients.
    /// Proxy clients keep their subscriptions.
    pub(crate) fn follow_slots(&self, is_served: impl Fn(Slot) -> bool) {
        let names = self.subscribers.borrow().names(Subscribed::ShardedChannel);
        for name in names.iter().filter(|name| !is_served(Slot::of_key(name))) {
            let all = self.subscribers.borrow().of(Subscribed::ShardedChannel, name);
            for subscriber in all.into_iter().filter(|subscriber| subscriber.source.get() == ChangeSource::Replicas) {
                self.unsubscribe(&subscriber, Subscribed::ShardedChannel, name);
                subscriber.send_sunsubscribe(name);
            }
        }
    }
}
