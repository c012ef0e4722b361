//! The number of subscribers of each channel and pattern on this node, by I/O thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use commands::Subscribed;
use control::{PackedMessages, PendingDelivery};
use keyspace::matches_glob;
use parking_lot::Mutex;
use raft::NodeId;
use shard::{NodeSubscribers, PubSubMessage, Route};
use tokio::sync::oneshot;

use super::Name;
use super::cluster_counts::ClusterCounts;
use super::key_events::{KeyEvents, may_get_events};
use super::queue::{DeliveryQueue, QueueItem};
use crate::client::registry::ChangeSource;
use crate::demand::Demand;

/// The number of tables over which channels are spread. Each has its own lock.
const TABLES: usize = 64;

/// The subscriber counts of one channel or pattern: pairs of an I/O thread's number and its count.
#[derive(Clone, Debug, Default)]
struct Counts(Vec<(u16, usize)>);

type Table = BTreeMap<Name, Counts>;

/// Tells publishers which I/O threads have subscribers of a channel, and holds the threads' delivery queues. All I/O
/// threads share it.
pub(crate) struct SubscriberIndex {
    channels: [Mutex<Table>; TABLES],
    sharded_channels: [Mutex<Table>; TABLES],
    patterns: Mutex<Table>,
    /// Rises with each change of the patterns.
    patterns_version: AtomicU64,
    /// The subscriber counts again, in the form that scripts use.
    pub(crate) for_scripts: Arc<NodeSubscribers>,
    /// The subscriber counts of all nodes, for proxy clients.
    pub(crate) cluster_counts: Arc<ClusterCounts>,
    /// Whether proxy clients need the events of the masters.
    pub(crate) master_events: Demand,
    /// One queue for each I/O thread.
    pub(super) queues: Box<[DeliveryQueue]>,
}

/// An I/O thread's own copy of all subscribed patterns. A publisher has to compare every pattern with the channel
/// anyway.
#[derive(Default)]
pub(super) struct PatternCache {
    version: u64,
    all: Vec<(Name, Counts)>,
}

/// How many subscribers of this node get a message, and on which I/O threads.
#[derive(Default)]
pub(super) struct Receivers {
    pub(super) count: usize,
    /// The numbers of the I/O threads that have at least one of the subscribers.
    pub(super) threads: Vec<u16>,
}

impl Counts {
    fn change(&mut self, io: u16, change: impl FnOnce(usize) -> usize) {
        let position = self.0.iter().position(|(thread, _)| *thread == io).unwrap_or_else(|| {
            self.0.push((io, 0));
            self.0.len() - 1
        });
        self.0[position].1 = change(self.0[position].1);
        if self.0[position].1 == 0 {
            self.0.swap_remove(position);
        }
    }

    fn sum(&self) -> usize {
        self.0.iter().map(|(_, count)| count).sum()
    }
}

impl Receivers {
    pub(super) fn clear(&mut self) {
        self.count = 0;
        self.threads.clear();
    }

    fn add(&mut self, counts: &Counts) {
        for &(io, count) in &counts.0 {
            self.count += count;
            if !self.threads.contains(&io) {
                self.threads.push(io);
            }
        }
    }
}

impl PatternCache {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// Adds the subscribers of all patterns that match `channel` to `receivers`. Returns the matching patterns.
    pub(super) fn matching(&self, channel: &[u8], receivers: &mut Receivers) -> Vec<Name> {
        let matching = self.all.iter().filter(|(pattern, _)| matches_glob(pattern, channel, false));
        matching
            .map(|(pattern, counts)| {
                receivers.add(counts);
                Arc::clone(pattern)
            })
            .collect()
    }
}

impl SubscriberIndex {
    pub(crate) fn new(io_threads: usize) -> Self {
        let cluster_counts = Arc::<ClusterCounts>::default();
        Self {
            channels: std::array::from_fn(|_| Mutex::default()),
            sharded_channels: std::array::from_fn(|_| Mutex::default()),
            patterns: Mutex::default(),
            patterns_version: AtomicU64::new(0),
            for_scripts: Arc::new(NodeSubscribers::new(Arc::clone(&cluster_counts) as _)),
            cluster_counts,
            master_events: Demand::default(),
            queues: (0..io_threads).map(|_| DeliveryQueue::default()).collect(),
        }
    }

    fn tables(&self, of: Subscribed) -> &[Mutex<Table>] {
        match of {
            Subscribed::Channel => &self.channels,
            Subscribed::ShardedChannel => &self.sharded_channels,
            Subscribed::Pattern => std::slice::from_ref(&self.patterns),
        }
    }

    fn table(&self, of: Subscribed, name: &[u8]) -> &Mutex<Table> {
        let tables = self.tables(of);
        // FNV-1a: it only has to spread names over the tables.
        let hash = name.iter().fold(0x811c_9dc5_u32, |hash, &byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        &tables[hash as usize % tables.len()]
    }

    /// Counts a new subscriber on an I/O thread.
    pub(super) fn add(&self, to: Subscribed, name: &Name, io: u16, source: ChangeSource) {
        self.for_scripts.add(to, name);
        self.cluster_counts.count_own(to, name, 1);
        let mut table = self.table(to, name).lock();
        table.entry(Arc::clone(name)).or_default().change(io, |count| count + 1);
        self.bump_patterns_version(to);
        if may_get_events(to, name) {
            self.queues[usize::from(io)].event_subscribers[source as usize].fetch_add(1, Ordering::Relaxed);
            if source == ChangeSource::Masters {
                self.master_events.request();
            }
        }
    }

    /// Removes a subscriber from the counts.
    pub(super) fn remove(&self, from: Subscribed, name: &[u8], io: u16, source: ChangeSource) {
        self.for_scripts.remove(from, name);
        self.cluster_counts.count_own(from, &name.into(), -1);
        let mut table = self.table(from, name).lock();
        if let Some(counts) = table.get_mut(name) {
            counts.change(io, |count| count - 1);
            if counts.0.is_empty() {
                table.remove(name);
            }
        }
        self.bump_patterns_version(from);
        if may_get_events(from, name) {
            self.queues[usize::from(io)].event_subscribers[source as usize].fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// The queues of the I/O threads whose subscribers may get keyspace notifications from this source.
    fn event_subscribers(&self, source: ChangeSource) -> impl Iterator<Item = &DeliveryQueue> {
        self.queues.iter().filter(move |queue| queue.event_subscribers[source as usize].load(Ordering::Relaxed) > 0)
    }

    /// Whether any subscriber may get keyspace notifications from this source.
    pub(crate) fn has_event_subscribers(&self, source: ChangeSource) -> bool {
        self.event_subscribers(source).next().is_some()
    }

    /// Sends keyspace notifications to the subscribers of this node. Never waits.
    pub(crate) fn send_events(&self, events: KeyEvents) {
        let events = Arc::new(events);
        self.event_subscribers(events.source()).for_each(|queue| queue.add_events(&events));
    }

    /// Closes the connections that may have missed keyspace notifications from this source.
    pub(crate) fn lose_events(&self, source: ChangeSource) {
        self.event_subscribers(source).for_each(|queue| queue.lose_events(source));
    }

    /// Wakes a connection that has invalidation messages for its client.
    pub(crate) fn wake(&self, route: Route) {
        self.queues[usize::from(route.io)].add(QueueItem::Wake(route));
    }

    /// Raises the version of the patterns if a pattern has changed. The caller must hold the table's lock.
    fn bump_patterns_version(&self, of: Subscribed) {
        if of == Subscribed::Pattern {
            self.patterns_version.fetch_add(1, Ordering::Release);
        }
    }

    /// Refreshes a thread's copy of the subscribed patterns if they have changed.
    pub(super) fn renew(&self, known: &mut PatternCache) {
        if self.patterns_version.load(Ordering::Acquire) != known.version {
            let patterns = self.patterns.lock();
            known.version = self.patterns_version.load(Ordering::Acquire);
            known.all = patterns.iter().map(|(name, counts)| (Arc::clone(name), counts.clone())).collect();
        }
    }

    /// Adds the subscribers of `channel` to `receivers`.
    pub(super) fn find(&self, of: Subscribed, channel: &[u8], receivers: &mut Receivers) {
        if let Some(counts) = self.table(of, channel).lock().get(channel) {
            receivers.add(counts);
        }
    }

    /// How many subscribers a channel has.
    pub(crate) fn subscriber_count(&self, of: Subscribed, channel: &[u8]) -> usize {
        self.table(of, channel).lock().get(channel).map_or(0, Counts::sum)
    }

    /// How many channels or patterns of this kind have subscribers.
    pub(crate) fn name_count(&self, of: Subscribed) -> usize {
        self.tables(of).iter().map(|table| table.lock().len()).sum()
    }

    /// The channels that have subscribers, or only those whose names match a pattern.
    pub(crate) fn channels(&self, of: Subscribed, pattern: Option<&[u8]>) -> Vec<Arc<[u8]>> {
        let is_selected = |name: &&Name| pattern.is_none_or(|pattern| matches_glob(pattern, name, false));
        let tables = self.tables(of).iter();
        tables.flat_map(|table| table.lock().keys().filter(is_selected).cloned().collect::<Vec<_>>()).collect()
    }

    /// Publishes messages that came from the source of REPLICAOF, on this node and on others. Returns when the queues
    /// have capacity for more.
    pub(crate) async fn publish_for_source(&self, messages: Vec<PubSubMessage>) {
        if !messages.is_empty() {
            // Always use the same thread, so that the messages keep their order.
            self.queues[0].add(QueueItem::FromSource(messages));
            self.wait_for_capacity().await;
        }
    }

    /// Waits until all I/O threads have caught up with what was published.
    pub(crate) async fn wait_for_capacity(&self) {
        // A publisher also gets here after many comparisons with patterns.
        tokio::task::yield_now().await;
        for queue in &self.queues {
            queue.wait_for_capacity().await;
        }
    }

    /// Delivers the messages that another node has published. The future is ready when there is capacity for more.
    pub(crate) fn deliver_from_peer(self: Arc<Self>, from: NodeId, messages: PackedMessages) -> PendingDelivery {
        let (done, passed_on) = oneshot::channel();
        // Always use the same thread for one node, so that its messages keep their order.
        let io = usize::from(from.0[0]) % self.queues.len();
        self.queues[io].add(QueueItem::FromNode(messages, done));
        Box::pin(async move {
            // Nothing is sent on this channel: the I/O thread drops the sender once it has passed the messages on.
            let _ = passed_on.await;
            self.wait_for_capacity().await;
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscribers_are_counted_by_thread() {
        let subscriber_index = SubscriberIndex::new(3);
        let name = |text: &str| Name::from(text.as_bytes());
        for (io, channel) in [(0, "a"), (2, "a"), (2, "a"), (1, "b")] {
            subscriber_index.add(Subscribed::Channel, &name(channel), io, ChangeSource::Replicas);
        }
        subscriber_index.add(Subscribed::Pattern, &name("?"), 1, ChangeSource::Replicas);
        let find = |channel: &[u8]| {
            let (mut receivers, mut patterns) = (Receivers::default(), PatternCache::default());
            subscriber_index.find(Subscribed::Channel, channel, &mut receivers);
            subscriber_index.renew(&mut patterns);
            let matching = patterns.matching(channel, &mut receivers).len();
            receivers.threads.sort_unstable();
            (receivers.count, receivers.threads, matching)
        };
        assert_eq!(find(b"a"), (4, vec![0, 1, 2], 1));
        assert_eq!(find(b"b"), (2, vec![1], 1));
        assert_eq!(find(b"cc"), (0, vec![], 0));
        subscriber_index.remove(Subscribed::Channel, b"a", 0, ChangeSource::Replicas);
        subscriber_index.remove(Subscribed::Pattern, b"?", 1, ChangeSource::Replicas);
        assert_eq!(find(b"a"), (2, vec![2], 0));
        assert_eq!(subscriber_index.subscriber_count(Subscribed::Channel, b"a"), 2);
        assert_eq!(
            (subscriber_index.name_count(Subscribed::Channel), subscriber_index.name_count(Subscribed::Pattern)),
            (2, 0)
        );
        assert_eq!(subscriber_index.channels(Subscribed::Channel, Some(b"[b-z]")), [name("b")]);
    }
}
