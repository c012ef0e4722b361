//! Consumer groups: the consumers that read a stream together, and the entries that were delivered to them but not
//! acknowledged yet.
//!
//! A group stores its last delivered id, its number of entries read, its consumers by name, and its pending entries by
//! id. A pending entry has an owner, a delivery time and a delivery count. A consumer stores when it was last seen,
//! when it was last active, and its own pending ids.
//!
//! The group's *claim queue* has the pending ids in the order in which they are claimed. Released entries come first,
//! in the order of their release. The other entries follow by delivery time.
//!
//! Every pending id of a group belongs to exactly one of its consumers, or was released by XNACK and belongs to none.
//! Its stream entry may have been deleted already.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Deref;

use triomphe::ThinArc;

use super::id::StreamId;
use crate::digest::Digest;
use crate::structures::ordered::OrderedMap;

/// The name of a group or of a consumer; dereferences to bytes. A clone shares the bytes.
#[derive(Clone)]
pub struct StreamName(ThinArc<(), u8>);

impl StreamName {
    pub(super) fn new(name: &[u8]) -> Self {
        Self(ThinArc::from_header_and_slice((), name))
    }
}

impl Deref for StreamName {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        &self.0.slice
    }
}

impl Borrow<[u8]> for StreamName {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl PartialEq for StreamName {
    fn eq(&self, other: &Self) -> bool {
        self[..] == other[..]
    }
}

impl Eq for StreamName {}

impl PartialOrd for StreamName {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for StreamName {
    fn cmp(&self, other: &Self) -> Ordering {
        self[..].cmp(&other[..])
    }
}

/// A consumer group of a stream.
#[derive(Clone)]
pub struct StreamGroup {
    /// The last id that was delivered to a consumer as a new entry.
    pub last_id: StreamId,
    /// How many stream entries were added to the stream up to `last_id`; -1: unknown.
    pub entries_read: i64,
    pending: OrderedMap<StreamId, Pending>,
    claim_queue: OrderedMap<ClaimOrder, ()>,
    released_count: usize,
    /// How many times XNACK has released an entry of this group. Each release takes the new count as its sequence
    /// number, which orders the released entries in `claim_queue`.
    releases: i64,
    consumers: OrderedMap<StreamName, StreamConsumer>,
    name_bytes: usize,
}

/// A stream entry that was delivered to a consumer and is not acknowledged.
#[derive(Clone)]
pub struct Pending {
    owner: Owner,
    /// The time of the last delivery, in ms since 1970; 0: XNACK has released the entry.
    pub delivered_ms: i64,
    /// The delivery count.
    pub deliveries: i64,
}

#[derive(Clone)]
enum Owner {
    Consumer(StreamName),
    /// XNACK has released the entry, so no consumer owns it. Holds the sequence number of that release within the
    /// group.
    Nobody(i64),
}

/// The sort key of a pending id in the claim queue: its delivery time or the sequence number of its release, and then
/// the id.
type ClaimOrder = (i64, StreamId);

impl Pending {
    /// The consumer that owns the entry; `None`: XNACK has released the entry.
    pub fn consumer(&self) -> Option<&StreamName> {
        match &self.owner {
            Owner::Consumer(name) => Some(name),
            Owner::Nobody(_) => None,
        }
    }

    fn claim_order(&self, id: StreamId) -> ClaimOrder {
        match self.owner {
            Owner::Consumer(_) => (self.delivered_ms.max(0), id),
            // Entries that XNACK has released sort before all delivery times.
            Owner::Nobody(order) => (i64::MIN.wrapping_add(order), id),
        }
    }
}

/// A consumer of a group.
#[derive(Clone)]
pub struct StreamConsumer {
    /// The time of the consumer's last attempted interaction, in ms since 1970.
    pub seen_ms: i64,
    /// The time of the last delivery to the consumer, in ms since 1970; -1: never.
    pub active_ms: i64,
    pending: OrderedMap<StreamId, ()>,
}

impl StreamConsumer {
    /// How many stream entries the consumer has not acknowledged.
    pub fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// The consumer's pending ids that are >= `from`.
    pub fn pending_from(&self, from: StreamId) -> impl Iterator<Item = StreamId> + Clone + use<'_> {
        let start = self.pending.rank(&from).0;
        self.pending.range(start..self.pending.len()).map(|(id, ())| *id)
    }

    /// The consumer's pending ids, skipping the first `position`.
    pub fn pending_at(&self, position: usize) -> impl Iterator<Item = StreamId> + Clone + use<'_> {
        self.pending.range(position.min(self.pending.len())..self.pending.len()).map(|(id, ())| *id)
    }
}

impl StreamGroup {
    /// A group without consumers.
    pub fn new(last_id: StreamId, entries_read: i64) -> Self {
        Self {
            last_id,
            entries_read,
            pending: OrderedMap::default(),
            claim_queue: OrderedMap::default(),
            released_count: 0,
            releases: 0,
            consumers: OrderedMap::default(),
            name_bytes: 0,
        }
    }

    /// How many stream entries were not acknowledged.
    pub fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// The pending entries with ids >= `from`.
    pub fn pending_from(&self, from: StreamId) -> impl Iterator<Item = (StreamId, &Pending)> + Clone {
        self.pending_at(self.pending.rank(&from).0)
    }

    /// The pending entries, skipping the first `position`.
    pub fn pending_at(&self, position: usize) -> impl Iterator<Item = (StreamId, &Pending)> + Clone {
        self.pending.range(position.min(self.pending.len())..self.pending.len()).map(|(id, pending)| (*id, pending))
    }

    /// The lowest and the highest id that were not acknowledged.
    pub fn pending_bounds(&self) -> Option<(StreamId, StreamId)> {
        Some((*self.pending.first()?.0, *self.pending.last()?.0))
    }

    /// The pending entry with this id.
    pub fn pending(&self, id: StreamId) -> Option<&Pending> {
        self.pending.get(&id)
    }

    /// How many pending entries XNACK has released, so that they belong to no consumer.
    pub fn released_count(&self) -> usize {
        self.released_count
    }

    /// The pending ids in the order in which they are claimed, skipping the first `position`. Ids that XNACK has
    /// released come first, in the order of their release. The others follow, oldest delivery first.
    pub fn claim_queue_at(&self, position: usize) -> impl Iterator<Item = StreamId> + Clone + use<'_> {
        self.claim_queue.range(position.min(self.claim_queue.len())..self.claim_queue.len()).map(|((_, id), ())| *id)
    }

    /// How many consumers it has.
    pub fn consumer_count(&self) -> usize {
        self.consumers.len()
    }

    /// The consumers by name.
    pub fn consumers(&self) -> impl Iterator<Item = (&StreamName, &StreamConsumer)> + Clone {
        self.consumers.iter()
    }

    /// The consumer with this name.
    pub fn consumer(&self, name: &[u8]) -> Option<&StreamConsumer> {
        self.consumers.get(name)
    }

    /// The consumer with this name, for changing it.
    pub fn consumer_mut(&mut self, name: &[u8]) -> Option<&mut StreamConsumer> {
        self.consumers.value_mut(name)
    }

    /// Adds a consumer; returns whether it is new.
    pub fn add_consumer(&mut self, name: &[u8], seen_ms: i64) -> bool {
        if self.consumers.contains(name) {
            return false;
        }
        let consumer = StreamConsumer { seen_ms, active_ms: -1, pending: OrderedMap::default() };
        self.consumers.insert(StreamName::new(name), consumer);
        self.name_bytes += name.len();
        true
    }

    /// Updates the seen time of a consumer. Adds the consumer if it is new.
    pub fn touch_consumer(&mut self, name: &[u8], now_ms: i64) {
        match self.consumers.value_mut(name) {
            Some(consumer) => consumer.seen_ms = now_ms,
            None => {
                self.add_consumer(name, now_ms);
            }
        }
    }

    /// Removes a consumer with its pending entries, and returns the number of those entries.
    pub fn remove_consumer(&mut self, name: &[u8]) -> usize {
        let Some(consumer) = self.consumers.remove(name) else { return 0 };
        self.name_bytes -= name.len();
        for (id, ()) in consumer.pending.iter() {
            if let Some(pending) = self.pending.remove(id) {
                self.claim_queue.remove(&pending.claim_order(*id));
            }
        }
        consumer.pending.len()
    }

    /// Makes a stream entry pending for `consumer`, which must exist. A consumer that owned the entry before loses it.
    pub fn assign(&mut self, id: StreamId, consumer: &[u8], delivered_ms: i64, deliveries: i64) {
        let rank = self.consumers.rank(consumer);
        debug_assert!(rank.1, "the consumer is there");
        let Some((name, _)) = self.consumers.at(rank.0) else { return };
        self.put(id, Pending { owner: Owner::Consumer(name.clone()), delivered_ms, deliveries });
        if let Some(consumer) = self.consumers.value_mut(consumer) {
            consumer.pending.insert(id, ());
        }
    }

    /// Releases a stream entry from its consumer (XNACK). The entry stays pending without a consumer, and is queued for
    /// claiming after the entries that were released earlier.
    pub fn release(&mut self, id: StreamId, deliveries: i64) {
        self.releases += 1;
        self.released_count += 1;
        self.put(id, Pending { owner: Owner::Nobody(self.releases), delivered_ms: 0, deliveries });
    }

    /// Records another delivery of a stream entry to the consumer that owns it.
    pub fn redeliver(&mut self, id: StreamId, now_ms: i64) {
        if let Some(pending) = self.pending.value_mut(&id) {
            self.claim_queue.remove(&pending.claim_order(id));
            pending.delivered_ms = now_ms;
            pending.deliveries = pending.deliveries.wrapping_add(1);
            self.claim_queue.insert(pending.claim_order(id), ());
        }
    }

    /// Removes a stream entry from the pending entries list; returns whether it was pending.
    pub fn acknowledge(&mut self, id: StreamId) -> bool {
        let Some(pending) = self.pending.remove(&id) else { return false };
        self.take_from_owner(id, &pending);
        true
    }

    /// Adds a pending entry, or replaces the one with the same id.
    fn put(&mut self, id: StreamId, pending: Pending) {
        if let Some(before) = self.pending.remove(&id) {
            self.take_from_owner(id, &before);
        }
        self.claim_queue.insert(pending.claim_order(id), ());
        self.pending.insert(id, pending);
    }

    fn take_from_owner(&mut self, id: StreamId, pending: &Pending) {
        self.claim_queue.remove(&pending.claim_order(id));
        match &pending.owner {
            Owner::Consumer(name) => {
                if let Some(owner) = self.consumers.value_mut(&**name) {
                    owner.pending.remove(&id);
                }
            }
            Owner::Nobody(_) => self.released_count -= 1,
        }
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        /// The overhead of a name in its `ThinArc`.
        const NAME_BYTES: usize = 2 * size_of::<usize>();
        // Each consumer also has a map of its own pending ids.
        let listed = self.pending.len() * OrderedMap::<StreamId, ()>::PAIR_BYTES;
        let of_consumers = self.consumers.len() * (OrderedMap::<StreamId, ()>::ROOT_BYTES + NAME_BYTES);
        let maps =
            self.pending.allocated_bytes() + self.claim_queue.allocated_bytes() + self.consumers.allocated_bytes();
        maps + listed + of_consumers + self.name_bytes
    }

    pub(super) fn digest(&self, digest: &mut Digest) {
        let number = |digest: &mut Digest, number: i64| digest.number(number.cast_unsigned());
        let id = |digest: &mut Digest, id: StreamId| digest.bytes(&id.to_bytes());
        id(digest, self.last_id);
        number(digest, self.entries_read);
        digest.number(self.pending.len() as u64);
        for (of, pending) in self.pending.iter() {
            id(digest, *of);
            number(digest, pending.delivered_ms);
            number(digest, pending.deliveries);
        }
        digest.number(self.released_count as u64);
        self.claim_queue_at(0).take(self.released_count).for_each(|of| id(digest, of));
        digest.number(self.consumers.len() as u64);
        for (name, consumer) in self.consumers.iter() {
            digest.bytes(name);
            number(digest, consumer.seen_ms);
            number(digest, consumer.active_ms);
            digest.number(consumer.pending.len() as u64);
            consumer.pending.iter().for_each(|(of, ())| id(digest, *of));
        }
    }
}
