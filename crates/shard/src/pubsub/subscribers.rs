//! Counts the subscribers of each channel and pattern, for PUBLISH and PUBSUB in scripts.
//!
//! Subscribers belong to a node, but a script that writes must get the same replies on every replica. So the state of a shard has
//! a copy of its leader's counts, and each entry with scripts brings that copy up to date.
//!
//! ```text
//! SUBSCRIBE -> NodeSubscribers --- update, in the entry ---> SubscriberCounts, in the state of the shard -> PUBLISH in a script
//!
//! update:  u8 kind | record ...      kind: 0 the counts that have changed, 1 all counts, 2 there are too many
//! record:  u8 0 | u64 hash of a channel | u32 count          little-endian; a count of 0 removes
//!          u8 1 | u32 length | pattern | u32 count
//! ```
//! A new leader's first update has all counts. The size of later updates is proportional to the number of changed
//! subscriptions. The log stores only hashes of channel names.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use commands::Subscribed;
use keyspace::matches_glob;
use parking_lot::Mutex;

/// The maximum size of a subscriber count update: about 2.5 million channels. Such an update still fits into an entry
/// together with the largest command.
const UPDATE_BYTES_MAX: usize = 32 << 20;
/// A node's history of subscription changes may grow to this size, or to the size of all encoded counts if that is
/// larger.
const HISTORY_BYTES_MIN: usize = 16 << 10;

const CHANGES: u8 = 0;
const ALL: u8 = 1;
const TOO_MANY: u8 = 2;

const CHANNEL: u8 = 0;
const PATTERN: u8 = 1;

/// What clients subscribe to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Topic {
    /// A channel or a sharded channel, identified by a hash of its kind and its name.
    Channel(u64),
    Pattern(Arc<[u8]>),
}

impl Topic {
    fn new(kind: Subscribed, name: &[u8]) -> Self {
        if kind == Subscribed::Pattern {
            return Self::Pattern(name.into());
        }
        let hash = u64::from_le_bytes(*commands::script_hash(name).first_chunk().expect("a SHA-1 has 20 bytes"));
        Self::Channel(hash << 1 | u64::from(kind == Subscribed::ShardedChannel))
    }

    fn record_bytes(&self) -> usize {
        match self {
            Self::Channel(_) => 13,
            Self::Pattern(pattern) => 9 + pattern.len(),
        }
    }

    fn encode(&self, count: u32, out: &mut Vec<u8>) {
        match self {
            Self::Channel(hash) => {
                out.push(CHANNEL);
                out.extend_from_slice(&hash.to_le_bytes());
            }
            Self::Pattern(pattern) => {
                out.push(PATTERN);
                out.extend_from_slice(&u32::try_from(pattern.len()).expect("an update is bounded").to_le_bytes());
                out.extend_from_slice(pattern);
            }
        }
        out.extend_from_slice(&count.to_le_bytes());
    }

    fn decode(rest: &mut &[u8]) -> Option<(Self, u32)> {
        let number = |rest: &mut &[u8]| Some(u32::from_le_bytes(*rest.split_off(..4)?.first_chunk()?));
        let topic = match *rest.split_off_first()? {
            CHANNEL => Self::Channel(u64::from_le_bytes(*rest.split_off(..8)?.first_chunk()?)),
            PATTERN => {
                let length = usize::try_from(number(rest)?).ok()?;
                Self::Pattern(rest.split_off(..length)?.into())
            }
            _ => return None,
        };
        Some((topic, number(rest)?))
    }
}

/// The number of subscribers of each channel and pattern that has any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SubscriberCounts {
    counts: BTreeMap<Topic, u32>,
    /// The leader has more subscriptions than an update can hold, so the counts are not known.
    is_overflowed: bool,
}

/// What PUBLISH and PUBSUB reply in a script.
pub trait CountSubscribers: Send + Sync {
    /// How many subscribers a channel has: what PUBSUB NUMSUB and SHARDNUMSUB reply.
    fn of_channel(&self, kind: Subscribed, channel: &[u8]) -> usize;
    /// How many clients receive a message: what PUBLISH and SPUBLISH reply.
    fn receivers(&self, channel: &[u8], is_sharded: bool) -> usize;
    /// How many patterns have subscribers: what PUBSUB NUMPAT replies.
    fn pattern_count(&self) -> usize;
    /// Whether the counts are unknown, because there are too many.
    fn is_overflowed(&self) -> bool {
        false
    }
}

impl CountSubscribers for SubscriberCounts {
    fn of_channel(&self, kind: Subscribed, channel: &[u8]) -> usize {
        if self.counts.is_empty() { 0 } else { self.count(&Topic::new(kind, channel)) as usize }
    }

    fn receivers(&self, channel: &[u8], is_sharded: bool) -> usize {
        if is_sharded {
            return self.of_channel(Subscribed::ShardedChannel, channel);
        }
        let matching = self.patterns().filter(|(pattern, _)| matches_glob(pattern, channel, false));
        self.of_channel(Subscribed::Channel, channel) + matching.map(|(_, count)| count as usize).sum::<usize>()
    }

    fn pattern_count(&self) -> usize {
        self.patterns().count()
    }

    fn is_overflowed(&self) -> bool {
        self.is_overflowed
    }
}

impl SubscriberCounts {
    /// The patterns with their counts.
    fn patterns(&self) -> impl Iterator<Item = (&[u8], u32)> {
        // Patterns sort after all channels.
        self.counts.iter().rev().map_while(|(topic, count)| match topic {
            Topic::Pattern(pattern) => Some((&pattern[..], *count)),
            Topic::Channel(_) => None,
        })
    }

    /// Applies an encoded update to the subscriber counts. Returns `None` if the update is malformed.
    pub(crate) fn apply(counts: &mut Arc<Self>, mut update: &[u8]) -> Option<()> {
        match *update.split_off_first()? {
            CHANGES => (),
            kind @ (ALL | TOO_MANY) => *counts = Arc::new(Self { is_overflowed: kind == TOO_MANY, ..Self::default() }),
            _ => return None,
        }
        while !update.is_empty() {
            let (topic, count) = Topic::decode(&mut update)?;
            Arc::make_mut(counts).set(topic, count);
        }
        Some(())
    }

    /// Appends all counts to `out`, encoded as a full update.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(if self.is_overflowed { TOO_MANY } else { ALL });
        self.counts.iter().for_each(|(topic, count)| topic.encode(*count, out));
    }

    fn count(&self, topic: &Topic) -> u32 {
        self.counts.get(topic).copied().unwrap_or(0)
    }

    fn set(&mut self, topic: Topic, count: u32) {
        if count == 0 {
            self.counts.remove(&topic);
        } else {
            self.counts.insert(topic, count);
        }
    }
}

/// The Pub/Sub subscriber counts of this node, shared by all its I/O threads and shards. No other lock is taken under
/// this one.
#[derive(Default)]
pub struct NodeSubscribers {
    own: Mutex<VersionedCounts>,
    /// The subscribers of all nodes, which the scripts of proxy clients count.
    everywhere: Option<Arc<dyn CountSubscribers>>,
}

#[derive(Default)]
struct VersionedCounts {
    counts: SubscriberCounts,
    counts_bytes: usize,
    /// The number of subscription changes since the node started.
    version: u64,
    /// The channels and patterns whose counts changed most recently, the newest at the back.
    history: VecDeque<Topic>,
    history_bytes: usize,
}

impl NodeSubscribers {
    /// Starts without subscribers. `everywhere` counts those of all nodes.
    pub fn new(everywhere: Arc<dyn CountSubscribers>) -> Self {
        Self { own: Mutex::default(), everywhere: Some(everywhere) }
    }

    /// Counts a new subscriber.
    pub fn add(&self, kind: Subscribed, name: &[u8]) {
        let topic = Topic::new(kind, name);
        self.own.lock().change(topic, 1);
    }

    /// Counts a subscriber that has left.
    pub fn remove(&self, kind: Subscribed, name: &[u8]) {
        let topic = Topic::new(kind, name);
        self.own.lock().change(topic, -1);
    }

    /// Calls `read` with the current counts: those of all nodes for a proxy client, and otherwise this node's.
    pub(crate) fn read<T>(&self, is_proxied: bool, read: impl FnOnce(&dyn CountSubscribers) -> T) -> T {
        match &self.everywhere {
            Some(everywhere) if is_proxied => read(&**everywhere),
            _ => read(&self.own.lock().counts),
        }
    }

    /// Encodes the update that brings a replicated copy of the counts from version `since` to the current state. Pass
    /// `None` if the copy's content is unknown. Returns the version of the copy after the update.
    pub(crate) fn encode_update(&self, since: Option<u64>, out: &mut Vec<u8>) -> Option<u64> {
        let own = self.own.lock();
        if own.counts_bytes > UPDATE_BYTES_MAX {
            out.push(TOO_MANY);
            return None;
        }
        let missed = since.and_then(|since| usize::try_from(own.version - since).ok());
        match missed.and_then(|missed| own.history.len().checked_sub(missed)) {
            Some(first) => {
                out.push(CHANGES);
                own.history.range(first..).for_each(|topic| topic.encode(own.counts.count(topic), out));
            }
            None => own.counts.encode(out),
        }
        Some(own.version)
    }
}

impl VersionedCounts {
    fn change(&mut self, topic: Topic, by: i32) {
        let (bytes, before) = (topic.record_bytes(), self.counts.count(&topic));
        let after = before.saturating_add_signed(by);
        self.counts_bytes = self.counts_bytes + bytes * usize::from(after > 0) - bytes * usize::from(before > 0);
        self.counts.set(topic.clone(), after);
        self.version += 1;
        self.history.push_back(topic);
        self.history_bytes += bytes;
        while self.history_bytes > self.counts_bytes.max(HISTORY_BYTES_MIN)
            && let Some(oldest) = self.history.pop_front()
        {
            self.history_bytes -= oldest.record_bytes();
        }
    }
}

#[cfg(test)]
mod tests {
    use keyspace::Random;

    use super::*;

    const KINDS: [Subscribed; 3] = [Subscribed::Channel, Subscribed::Pattern, Subscribed::ShardedChannel];

    #[test]
    fn receivers_are_the_subscribers_of_the_channel_and_of_matching_patterns() {
        let node = NodeSubscribers::default();
        for (kind, name) in [(0, "news"), (0, "news"), (1, "n*"), (1, "x*"), (2, "news")] {
            node.add(KINDS[kind], name.as_bytes());
        }
        node.read(false, |counts| {
            assert_eq!([b"news", b"nope", b"else"].map(|channel| counts.receivers(channel, false)), [3, 1, 0]);
            assert_eq!((counts.receivers(b"news", true), counts.pattern_count()), (1, 2));
        });
    }

    #[test]
    fn updates_keep_a_copy_equal_however_rare_they_are() {
        let (node, mut random) = (NodeSubscribers::default(), Random::new(7));
        let (mut copy, mut version, mut subscribed) = (Arc::default(), None, Vec::new());
        let mut kinds_sent = [0; 2];
        for _ in 0..40 {
            for _ in 0..[0, 3, 3000][(random.bits() % 3) as usize] {
                if random.bits().is_multiple_of(2) || subscribed.is_empty() {
                    let (kind, name) = (KINDS[(random.bits() % 3) as usize], (random.bits() % 50).to_string());
                    node.add(kind, name.as_bytes());
                    subscribed.push((kind, name));
                } else {
                    let (kind, name) = subscribed.swap_remove(random.bits() as usize % subscribed.len());
                    node.remove(kind, name.as_bytes());
                }
            }
            let mut update = Vec::new();
            version = node.encode_update(version, &mut update);
            kinds_sent[usize::from(update[0])] += 1;
            SubscriberCounts::apply(&mut copy, &update).unwrap();
            assert_eq!(node.own.lock().counts, *copy);
            assert_eq!(copy.counts.values().sum::<u32>() as usize, subscribed.len());
        }
        assert!(kinds_sent.iter().all(|count| *count > 5), "{kinds_sent:?}");
    }

    #[test]
    fn too_many_subscriptions_make_the_copy_unknown_until_they_leave() {
        let (node, pattern, mut copy) = (NodeSubscribers::default(), vec![b'x'; UPDATE_BYTES_MAX], Arc::default());
        let mut version = node.encode_update(None, &mut Vec::new());
        for is_overflowed in [true, false] {
            [NodeSubscribers::remove, NodeSubscribers::add][usize::from(is_overflowed)](&node, KINDS[1], &pattern);
            let mut update = Vec::new();
            version = node.encode_update(version, &mut update);
            SubscriberCounts::apply(&mut copy, &update).unwrap();
            assert_eq!((update.len(), copy.is_overflowed), (1, is_overflowed));
        }
    }
}
