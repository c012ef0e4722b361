//! A member's feed: the Pub/Sub messages that were published on it, and that proxy-only nodes have yet to fetch.
//!
//! ```text
//!            first                                   end
//! messages:  [ 17 | 18 | 19 | 20 | 21 | 22 | 23 | 24 ]
//!                   ^ proxy A           ^ proxy B
//! ```
//! All proxies read the same buffer, so its size does not depend on their number. Each fetch names a position, confirms
//! the messages before it, and renews the proxy's lease. The feed is empty while no proxy has a lease.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raft::NodeId;
use shard::PubSubMessage;
use tokio::time::Instant;

use crate::proxy_only::messages::Fetched;
use crate::pubsub::flush::{Flush, PendingFlushes};
use crate::pubsub::outbox::Outgoing;
use crate::pubsub::packed::{BATCH_BYTES, PackedMessages};

/// The most proxies that a member serves.
pub(super) const PROXIES_MAX: usize = 4096;
/// How long the feed keeps messages for a proxy after its last fetch.
const LEASE: Duration = Duration::from_secs(10);
/// The most bytes in the feed, apart from the newest message. Beyond that, the oldest messages are dropped.
const BYTES_MAX: usize = 32 << 20;

/// The buffered messages, and the proxies that read them.
pub(super) struct Feed {
    messages: VecDeque<Outgoing>,
    /// The position of the first message.
    first: u64,
    bytes: usize,
    readers: BTreeMap<NodeId, Reader>,
}

struct Reader {
    position: u64,
    lease_until: Instant,
    /// `None` if the proxy has no subscribers left.
    flushes: Option<PendingFlushes>,
}

impl Feed {
    /// Creates an empty feed. `run` is the random number of this process. Positions start there, so that a position from
    /// before a restart means nothing in this feed.
    pub(super) fn new(run: u64) -> Self {
        Self { messages: VecDeque::new(), first: run >> 1, bytes: 0, readers: BTreeMap::new() }
    }

    pub(super) fn has_readers(&self) -> bool {
        !self.readers.is_empty()
    }

    fn end(&self) -> u64 {
        self.first + self.messages.len() as u64
    }

    /// Appends a message, if any proxy reads the feed.
    pub(super) fn add(&mut self, outgoing: &Outgoing) {
        if self.has_readers() {
            while self.bytes > BYTES_MAX {
                self.drop_first();
            }
            self.bytes += weight(outgoing);
            self.messages.push_back(outgoing.clone());
        }
    }

    /// Gives a proxy a lease or renews it, and returns the position from which the proxy reads. A proxy without a lease
    /// starts at the end. `None` if there are too many proxies.
    pub(super) fn renew(&mut self, proxy: NodeId, position: Option<u64>, now: Instant) -> Option<u64> {
        let (known, end) = (self.readers.get(&proxy), self.end());
        let position = match known {
            Some(reader) => position.filter(|position| (reader.position..=end).contains(position)).unwrap_or(end),
            None if self.readers.len() >= PROXIES_MAX => return None,
            None => end,
        };
        let mut flushes = self.readers.remove(&proxy).and_then(|reader| reader.flushes).unwrap_or_default();
        flushes.confirm(position);
        self.readers.insert(proxy, Reader { position, lease_until: now + LEASE, flushes: Some(flushes) });
        Some(position)
    }

    /// Lets no flush wait for a proxy until its next fetch. Its lease stays, because this request may be late.
    pub(super) fn leave(&mut self, proxy: NodeId) {
        self.readers.get_mut(&proxy).into_iter().for_each(|reader| reader.flushes = None);
    }

    /// Keeps a flush waiting until the proxies have confirmed the messages so far.
    pub(super) fn hold(&mut self, flush: &Flush, now: Instant) {
        let end = self.end();
        self.readers
            .values_mut()
            .flat_map(|reader| &mut reader.flushes)
            .for_each(|flushes| flushes.add(flush, end, now));
    }

    /// Packs the next batch from `position` on, without the messages that this proxy has relayed itself.
    pub(super) fn read(&mut self, proxy: NodeId, position: u64) -> Fetched {
        if position < self.first {
            let lost_count = self.first - position;
            tracing::warn!(%proxy, lost_count, "the proxy fetches Pub/Sub messages too slowly, and misses some");
        }
        let (mut position, mut batch) = (position.max(self.first), Vec::new());
        while batch.len() < BATCH_BYTES
            && let Some(outgoing) = usize::try_from(position - self.first).ok().and_then(|at| self.messages.get(at))
        {
            if outgoing.origin != Some(proxy) {
                PackedMessages::put(&outgoing.message, &mut batch);
            }
            position += 1;
        }
        // The proxy gets no answer that it could confirm.
        if let Some(reader) = self.readers.get_mut(&proxy).filter(|_| batch.is_empty()) {
            reader.flushes.iter_mut().for_each(|flushes| flushes.confirm(position));
        }
        Fetched { position, messages: PackedMessages(batch.into()) }
    }

    /// Forgets the proxies whose lease has expired, and drops the messages that all others have confirmed.
    pub(super) fn sweep(&mut self, now: Instant) {
        self.readers.retain(|_, reader| reader.lease_until > now);
        let needed = self.readers.values().map(|reader| reader.position).min().unwrap_or_else(|| self.end());
        while self.first < needed {
            self.drop_first();
        }
        self.messages.shrink_to(2 * self.messages.len());
    }

    fn drop_first(&mut self) {
        let dropped = self.messages.pop_front().expect("only a feed with messages has bytes or is behind a reader");
        self.bytes -= weight(&dropped);
        self.first += 1;
    }
}

fn weight(outgoing: &Outgoing) -> usize {
    outgoing.message.bytes() + size_of::<PubSubMessage>() + size_of::<Outgoing>()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const A: NodeId = NodeId([1; 20]);
    const B: NodeId = NodeId([2; 20]);

    fn message(text: &[u8], origin: Option<NodeId>) -> Outgoing {
        Outgoing { message: Arc::new(PubSubMessage::new(b"channel", text, false)), origin }
    }

    fn texts(fetched: Fetched) -> Vec<u8> {
        fetched.messages.map(|message| message.message()[0]).collect()
    }

    #[test]
    fn a_proxy_gets_the_messages_of_others_until_it_confirms_them() {
        let (mut feed, now) = (Feed::new(100), Instant::now());
        feed.add(&message(b"0", None));
        let start = feed.renew(A, None, now).unwrap();
        assert_eq!(feed.renew(B, Some(7), now), Some(start), "a position of another process");
        [message(b"1", None), message(b"2", Some(A))].iter().for_each(|outgoing| feed.add(outgoing));
        assert_eq!((texts(feed.read(A, start)), texts(feed.read(B, start))), (b"1".to_vec(), b"12".to_vec()));
        assert_eq!(feed.renew(A, Some(start + 2), now), Some(start + 2));
        feed.sweep(now);
        assert_eq!(feed.renew(B, Some(start), now), Some(start), "its answer was lost");
        assert_eq!(texts(feed.read(B, start)), b"12");
        feed.sweep(now + LEASE);
        assert_eq!((feed.has_readers(), feed.messages.len(), feed.bytes), (false, 0, 0));
    }

    #[test]
    fn messages_and_proxies_are_bounded() {
        let (mut feed, now, large) = (Feed::new(0), Instant::now(), message(&vec![0; 1 << 20], None));
        let start = feed.renew(A, None, now).unwrap();
        (0..100).for_each(|_| feed.add(&large));
        assert_eq!(feed.messages.len(), 32);
        assert_eq!(feed.read(A, start).position, start + 69);
        let admitted = (0..2 * PROXIES_MAX as u64).filter_map(|id| feed.renew(NodeId::of_proxy([id, 0]), None, now));
        assert_eq!(admitted.count(), PROXIES_MAX - 1);
    }
}
