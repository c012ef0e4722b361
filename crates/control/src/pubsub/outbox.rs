//! Carries the Pub/Sub messages for other nodes from the I/O threads to the raft thread, which sends them
//! (streams.rs).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use raft::NodeId;
use shard::PubSubMessage;
use tokio::sync::{Notify, oneshot};

use crate::pubsub::flush::{FLUSH_WITHIN, Flush};

/// The most bytes that may wait in the outbox of one I/O thread. Further messages are dropped.
const BYTES_MAX: usize = 64 << 20;

/// The outboxes for Pub/Sub messages to other nodes. Each I/O thread has its own, so the threads do not wait for each
/// other. Messages are numbered across all outboxes: a message that is published after the reply to another one gets a
/// higher number.
pub struct Outboxes {
    all: Box<[Mutex<Outbox>]>,
    next_number: AtomicU64,
    /// The flushes that have begun since the messages were last taken.
    flushes: Mutex<Vec<oneshot::Sender<()>>>,
    filled: Notify,
    /// Whether another node may want Pub/Sub messages. True until the other nodes have been asked.
    is_wanted: AtomicBool,
    /// Whether proxy-only nodes fetch Pub/Sub messages from this node.
    has_proxies: AtomicBool,
    got_proxies: Notify,
}

/// A message on its way to other nodes.
#[derive(Clone)]
pub(crate) struct Outgoing {
    pub(crate) message: Arc<PubSubMessage>,
    /// The proxy-only node on which the message was published; `None` if it was published here.
    pub(crate) origin: Option<NodeId>,
}

#[derive(Default)]
struct Outbox {
    messages: Vec<(u64, Outgoing)>,
    bytes: usize,
    lost_count: usize,
}

impl Outboxes {
    pub(crate) fn new(io_threads: usize) -> Self {
        let all = (0..io_threads).map(|_| Mutex::default()).collect();
        Self {
            all,
            next_number: AtomicU64::new(0),
            flushes: Mutex::default(),
            filled: Notify::new(),
            is_wanted: AtomicBool::new(true),
            has_proxies: AtomicBool::new(false),
            got_proxies: Notify::new(),
        }
    }

    /// Whether another node may want Pub/Sub messages. If not, a publisher can skip [`Self::send`].
    pub fn is_wanted(&self) -> bool {
        self.is_wanted_by_members() || self.has_proxies.load(Ordering::Acquire)
    }

    /// As [`Self::is_wanted`], without the proxy-only nodes.
    pub(crate) fn is_wanted_by_members(&self) -> bool {
        self.is_wanted.load(Ordering::Acquire)
    }

    /// Queues a message in the outbox of I/O thread `io`, for the nodes that want it. The nodes receive messages in the
    /// order of these calls.
    pub fn send(&self, io: u16, message: Arc<PubSubMessage>) {
        self.add(io, Outgoing { message, origin: None });
    }

    /// Queues a message that was published on a proxy-only node, for all nodes but that one.
    pub(crate) fn relay(&self, proxy: NodeId, message: Arc<PubSubMessage>) {
        self.add(0, Outgoing { message, origin: Some(proxy) });
    }

    fn add(&self, io: u16, outgoing: Outgoing) {
        let mut outbox = self.all[usize::from(io)].lock();
        if outbox.bytes > BYTES_MAX {
            outbox.lost_count += 1;
            return;
        }
        outbox.bytes += outgoing.message.bytes() + size_of::<PubSubMessage>();
        outbox.messages.push((self.next_number.fetch_add(1, Ordering::Relaxed), outgoing));
        let is_first = outbox.messages.len() == 1;
        drop(outbox);
        if is_first {
            self.filled.notify_one();
        }
    }

    /// Waits until the other nodes have passed all messages that are queued now to their subscribers; see `flush.rs`.
    pub async fn flush(&self) {
        if self.is_wanted() {
            let (waiter, ended) = oneshot::channel();
            self.flushes.lock().push(waiter);
            self.wake();
            drop(tokio::time::timeout(FLUSH_WITHIN, ended).await);
        }
    }

    /// Waits until a message is queued, or [`Self::wake`] is called.
    pub(crate) async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Ends the wait of [`Self::filled`].
    pub(crate) fn wake(&self) {
        self.filled.notify_one();
    }

    pub(crate) fn set_wanted(&self, is_wanted: bool) {
        self.is_wanted.store(is_wanted, Ordering::Release);
    }

    pub(crate) fn set_has_proxies(&self, has_proxies: bool) {
        if !self.has_proxies.swap(has_proxies, Ordering::AcqRel) && has_proxies {
            self.got_proxies.notify_one();
        }
    }

    /// Waits until proxy-only nodes fetch messages from this node. Only one task may wait.
    pub(crate) async fn until_has_proxies(&self) {
        while !self.has_proxies.load(Ordering::Acquire) {
            self.got_proxies.notified().await;
        }
    }

    /// Takes all queued messages, in the order in which they were published, and the flushes that follow them.
    pub(crate) fn take(&self) -> (Vec<Outgoing>, Option<Flush>) {
        // Take the flushes first, so that none gets ahead of its messages.
        let flush = Flush::of(std::mem::take(&mut self.flushes.lock()));
        // Lock all outboxes at once. Otherwise a message could be taken without an earlier one.
        let mut locked: Vec<_> = self.all.iter().map(Mutex::lock).collect();
        let taken: Vec<Outbox> = locked.iter_mut().map(|outbox| std::mem::take(&mut **outbox)).collect();
        drop(locked);
        let lost_count: usize = taken.iter().map(|outbox| outbox.lost_count).sum();
        if lost_count > 0 {
            tracing::warn!(lost_count, "more is published than can be sent: other nodes miss messages");
        }
        let mut all: Vec<_> = taken.into_iter().flat_map(|outbox| outbox.messages).collect();
        all.sort_unstable_by_key(|(number, _)| *number);
        (all.into_iter().map(|(_, outgoing)| outgoing).collect(), flush)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_several_threads_publish_keeps_its_order() {
        let outboxes = Outboxes::new(3);
        for number in 0..30_u8 {
            outboxes.send(u16::from(number) % 3, Arc::new(PubSubMessage::new(b"channel", &[number], false)));
        }
        let taken: Vec<u8> = outboxes.take().0.iter().map(|outgoing| outgoing.message.message()[0]).collect();
        assert_eq!(taken, (0..30).collect::<Vec<_>>());
    }
}
