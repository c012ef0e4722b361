//! The queue of Pub/Sub messages and keyspace notifications that an I/O thread has not delivered to its clients yet.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use control::PackedMessages;
use parking_lot::Mutex;
use shard::{PubSubMessage, Route};
use tokio::sync::{Notify, oneshot};

use super::Name;
use super::key_events::KeyEvents;
use crate::client::registry::ChangeSource;

/// Above this many queued bytes, publishers wait until the thread has caught up.
const BYTES_MAX: usize = 256 * 1024;
/// Above this many queued bytes, keyspace notifications are dropped: a write never waits for a subscriber.
const EVENTS_BYTES_MAX: usize = 32 << 20;

/// An item in the delivery queue of an I/O thread.
pub(super) enum QueueItem {
    /// A message for this thread's subscribers of its channel, and for those of the matching `patterns`.
    PubSubMessage { pubsub_message: Arc<PubSubMessage>, patterns: Vec<Name> },
    /// Messages from another node, which no subscriber has got yet. The sender is dropped once the messages are queued
    /// for the subscribers' threads.
    FromNode(PackedMessages, oneshot::Sender<()>),
    /// Messages from the source of `REPLICAOF`, which no subscriber and no other node has got yet.
    FromSource(Vec<PubSubMessage>),
    /// Keyspace notifications for subscribers of this thread.
    Events(Arc<KeyEvents>),
    /// Wake this connection: its client has invalidation messages.
    Wake(Route),
    /// The sender is dropped once all earlier items are delivered.
    Barrier(oneshot::Sender<()>),
}

impl QueueItem {
    pub(super) fn weight(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::PubSubMessage { pubsub_message, .. } => pubsub_message.bytes(),
                Self::FromNode(messages, _) => messages.bytes(),
                Self::FromSource(messages) => {
                    messages.iter().map(|pubsub_message| size_of::<PubSubMessage>() + pubsub_message.bytes()).sum()
                }
                Self::Events(events) => events.bytes(),
                Self::Wake(_) | Self::Barrier(_) => 0,
            }
    }
}

/// The delivery queue of one I/O thread. Any thread can add to it.
#[derive(Default)]
pub(super) struct DeliveryQueue {
    queue: Mutex<Vec<QueueItem>>,
    /// The bytes of all items that are queued or being delivered.
    bytes: AtomicUsize,
    arrived: Notify,
    finished: Notify,
    /// How many subscriptions of this thread may match keyspace notifications, for each [`ChangeSource`].
    pub(super) event_subscribers: [AtomicUsize; 2],
    /// Keyspace notifications of this source were dropped, so their subscribers must be disconnected.
    are_events_lost: [AtomicBool; 2],
}

impl DeliveryQueue {
    /// Adds an item. Returns whether the queue is over `BYTES_MAX`.
    pub(super) fn add(&self, item: QueueItem) -> bool {
        let weight = item.weight();
        let bytes = self.bytes.fetch_add(weight, Ordering::Relaxed) + weight;
        let mut queue = self.queue.lock();
        queue.push(item);
        let is_first = queue.len() == 1;
        drop(queue);
        if is_first {
            self.arrived.notify_one();
        }
        bytes > BYTES_MAX
    }

    /// Whether all items are delivered.
    pub(super) fn is_empty(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) == 0
    }

    /// Adds keyspace notifications, or drops them if the queue is over `EVENTS_BYTES_MAX`.
    pub(super) fn add_events(&self, events: &Arc<KeyEvents>) {
        if self.bytes.load(Ordering::Relaxed) > EVENTS_BYTES_MAX {
            self.lose_events(events.source());
        } else {
            self.add(QueueItem::Events(Arc::clone(events)));
        }
    }

    /// Records that keyspace notifications were dropped.
    pub(super) fn lose_events(&self, source: ChangeSource) {
        self.are_events_lost[source as usize].store(true, Ordering::Relaxed);
        self.arrived.notify_one();
    }

    /// Whether keyspace notifications were dropped since the last call.
    pub(super) fn has_lost_events(&self, source: ChangeSource) -> bool {
        let are_lost = &self.are_events_lost[source as usize];
        are_lost.load(Ordering::Relaxed) && are_lost.swap(false, Ordering::Relaxed)
    }

    /// Waits until there are items, and takes all of them.
    pub(super) async fn take(&self, taken: &mut Vec<QueueItem>) {
        self.arrived.notified().await;
        std::mem::swap(&mut *self.queue.lock(), taken);
    }

    /// Records that an item of this size was delivered.
    pub(super) fn finish(&self, weight: usize) {
        let before = self.bytes.fetch_sub(weight, Ordering::Relaxed);
        if before > BYTES_MAX && before - weight <= BYTES_MAX {
            self.finished.notify_waiters();
        }
    }

    /// Waits until the queue holds at most `BYTES_MAX`.
    pub(super) async fn wait_for_capacity(&self) {
        loop {
            let mut finished = pin!(self.finished.notified());
            finished.as_mut().enable();
            if self.bytes.load(Ordering::Relaxed) <= BYTES_MAX {
                return;
            }
            finished.await;
        }
    }
}
