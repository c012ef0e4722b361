//! Remembers the idempotent ids of producers, so that an entry that is sent twice is added once: IDMP and IDMPAUTO of
//! XADD.
//!
//! Each such entry has a *record*: the producer, the idempotent id, the id of the stream entry, and the time. The map
//! `records` holds the records by a sequence number (`order`), the oldest first. The map `producers` has the sequence
//! numbers of each producer's records, both in order and by idempotent id.
//!
//! The limits bound the number of records of each producer, and their lifetime. A producer without records is
//! forgotten.

use twox_hash::{XxHash3_64, XxHash3_128};

use super::group::StreamName;
use super::id::StreamId;
use crate::digest::Digest;
use crate::structures::ordered::OrderedMap;

/// The most expired records that one `Producers::add` removes. It adds only one record, so the number of expired
/// records falls with each call.
const PURGED_RECORDS_MAX: usize = 16;
/// The seeds of the two halves of [`IdempotentId::of_content_v1`].
const CONTENT_SEEDS: [u64; 2] = [0, 0x9e37_79b9_7f4a_7c15];
/// The first byte of a stored idempotent id: `OF_CONTENT` if [`IdempotentId::of_content_v1`] has computed the id,
/// otherwise `GIVEN`.
const GIVEN: u8 = 0;
const OF_CONTENT: u8 = 1;

/// The IDMP state of a stream: the idempotent ids that its producers have used recently.
#[derive(Clone)]
pub struct Producers {
    limits: ProducerLimits,
    added: u64,
    duplicates: u64,
    producers: OrderedMap<StreamName, Producer>,
    records: OrderedMap<u64, ProducerRecord>,
    next_order: u64,
    name_bytes: usize,
}

/// How many idempotent ids are retained for each producer, and for how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerLimits {
    /// The lifetime of a record, in seconds: 1 to 86,400.
    pub duration_s: u64,
    /// The most records of each producer: 1 to 10,000.
    pub records_max: usize,
}

impl ProducerLimits {
    /// The greatest `duration_s`.
    pub const DURATION_MAX_S: u64 = 86_400;
    /// The greatest `records_max`.
    pub const RECORDS_MAX: u64 = 10_000;
}

impl Default for ProducerLimits {
    fn default() -> Self {
        Self { duration_s: 100, records_max: 100 }
    }
}

#[derive(Clone, Default)]
struct Producer {
    orders: OrderedMap<u64, ()>,
    by_id: OrderedMap<StreamName, u64>,
}

/// The record of a stream entry that a producer has added under an idempotent id.
#[derive(Clone)]
pub struct ProducerRecord {
    /// The producer's name.
    pub producer: StreamName,
    /// The idempotent id in its stored form, which begins with a tag byte: see [`IdempotentId`].
    pub idempotent_id: StreamName,
    /// The id of the stream entry.
    pub entry: StreamId,
    /// When it was added, in ms since 1970.
    pub added_ms: u64,
}

impl ProducerRecord {
    /// The idempotent id without Cairn's tag byte, as Redis stores it.
    pub fn plain_id(&self) -> &[u8] {
        self.idempotent_id.get(1..).unwrap_or_default()
    }
}

/// The id that identifies an entry when a producer sends it again.
pub struct IdempotentId(Vec<u8>);

impl IdempotentId {
    /// Wraps an id that the producer supplied with IDMP.
    pub fn given(id: &[u8]) -> Self {
        Self([&[GIVEN], id].concat())
    }

    /// Computes the id for IDMPAUTO from fields and values, whatever their order, exactly as Redis does. Redis's RDB
    /// files and DUMP payloads contain this id, so a retry is recognized after a migration only if the bytes are the
    /// same.
    pub fn of_content<'a>(pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Self {
        let (mut sums, mut xors) = ([0_u64; 2], [0_u64; 2]);
        for (field, value) in pairs {
            let hash =
                XxHash3_128::oneshot(&[field, &(field.len() as u64).to_le_bytes(), value].concat()).to_le_bytes();
            for (at, half) in hash.as_chunks().0.iter().map(|half| u64::from_le_bytes(*half)).enumerate() {
                sums[at] = sums[at].wrapping_add(half);
                xors[at] ^= half;
            }
        }
        let halves = [sums[0] ^ xors[1].rotate_left(1), sums[1] ^ xors[0].rotate_left(1)];
        Self::given(halves.map(u64::to_le_bytes).as_flattened())
    }

    /// Computes the id for IDMPAUTO under [`crate::Semantics::V1`].
    pub fn of_content_v1<'a>(pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Self {
        let mut sums = [0_u64; 2];
        for (field, value) in pairs {
            let pair = [&(field.len() as u64).to_le_bytes(), field, value].concat();
            for (sum, seed) in sums.iter_mut().zip(CONTENT_SEEDS) {
                *sum = sum.wrapping_add(XxHash3_64::oneshot_with_seed(seed, &pair));
            }
        }
        let [low, high] = sums.map(u64::to_le_bytes);
        Self([&[OF_CONTENT][..], &low, &high].concat())
    }
}

impl Producers {
    /// Creates the state without any records.
    pub fn new(limits: ProducerLimits) -> Self {
        Self {
            limits,
            added: 0,
            duplicates: 0,
            producers: OrderedMap::default(),
            records: OrderedMap::default(),
            next_order: 0,
            name_bytes: 0,
        }
    }

    /// How many idempotent ids are retained for each producer, and for how long.
    pub fn limits(&self) -> ProducerLimits {
        self.limits
    }

    /// Sets the limits. If they change, all records are forgotten.
    pub fn set_limits(&mut self, limits: ProducerLimits) {
        if limits != self.limits {
            *self = Self { added: self.added, duplicates: self.duplicates, ..Self::new(limits) };
        }
    }

    /// How many stream entries were ever added under an idempotent id, and how many duplicates were detected.
    pub fn counts(&self) -> (u64, u64) {
        (self.added, self.duplicates)
    }

    /// Restores the counts of added entries and of duplicates from a snapshot.
    pub fn set_counts(&mut self, added: u64, duplicates: u64) {
        (self.added, self.duplicates) = (added, duplicates);
    }

    /// The number of producers that have records.
    pub fn producer_count(&self) -> usize {
        self.producers.len()
    }

    /// The number of records. Expired records are counted until `add` removes them.
    pub fn record_count(&self) -> usize {
        self.records.len()
    }

    /// The records that have not expired, the oldest first.
    pub fn live_records(&self, now_ms: u64) -> impl Iterator<Item = &ProducerRecord> {
        self.records_at(0).filter(move |record| !self.is_expired(record, now_ms))
    }

    /// The records, oldest first, skipping the first `position`.
    pub fn records_at(&self, position: usize) -> impl Iterator<Item = &ProducerRecord> + Clone {
        self.records.range(position.min(self.records.len())..self.records.len()).map(|(_, record)| record)
    }

    /// The stream entry that a producer has added under an id, if that is still known.
    pub fn find(&self, producer: &[u8], id: &IdempotentId, now_ms: u64) -> Option<StreamId> {
        let order = self.producers.get(producer)?.by_id.get(&id.0[..])?;
        let record = self.records.get(order)?;
        if self.is_expired(record, now_ms) { None } else { Some(record.entry) }
    }

    /// Counts an entry that was sent again.
    pub fn count_duplicate(&mut self) {
        self.duplicates = self.duplicates.saturating_add(1);
    }

    /// Records that a producer has added `entry` under an idempotent id at `now_ms`, and counts it. Also removes some
    /// expired records.
    pub fn add(&mut self, producer: &[u8], id: &IdempotentId, entry: StreamId, now_ms: u64) {
        for _ in 0..PURGED_RECORDS_MAX {
            match self.records.first() {
                Some((&order, record)) if self.is_expired(record, now_ms) => self.forget(order),
                _ => break,
            }
        }
        self.added = self.added.saturating_add(1);
        self.restore(producer, &id.0, entry, now_ms);
    }

    /// Adds a record loaded from Redis, which stores no time: the record expires by the time in the entry's id.
    pub fn load(&mut self, producer: &[u8], plain_id: &[u8], entry: StreamId) {
        self.restore(producer, &IdempotentId::given(plain_id).0, entry, entry.ms);
    }

    /// Appends a record, such as one from [`Self::records_at`], as the newest.
    pub fn restore(&mut self, producer: &[u8], stored_id: &[u8], entry: StreamId, added_ms: u64) {
        // An expired record with the same id may still exist.
        let before = self.producers.get(producer).and_then(|of| of.by_id.get(stored_id)).copied();
        before.into_iter().for_each(|order| self.forget(order));
        let name = self.producers.at(self.producers.rank(producer).0).map(|(name, _)| name);
        let producer = match name.filter(|name| name[..] == *producer) {
            Some(name) => name.clone(),
            None => {
                let name = StreamName::new(producer);
                self.name_bytes += name_bytes(&name);
                self.producers.insert(name.clone(), Producer::default());
                name
            }
        };
        let (order, idempotent_id) = (self.next_order, StreamName::new(stored_id));
        self.next_order += 1;
        self.name_bytes += name_bytes(&idempotent_id);
        let of = self.producers.value_mut(&producer[..]).expect("it is there or was just made");
        of.orders.insert(order, ());
        of.by_id.insert(idempotent_id.clone(), order);
        let oldest =
            if of.orders.len() > self.limits.records_max { of.orders.first().map(|(&at, ())| at) } else { None };
        self.records.insert(order, ProducerRecord { producer, idempotent_id, entry, added_ms });
        oldest.into_iter().for_each(|order| self.forget(order));
    }

    fn is_expired(&self, record: &ProducerRecord, now_ms: u64) -> bool {
        now_ms >= record.added_ms.saturating_add(self.limits.duration_s.saturating_mul(1000))
    }

    fn forget(&mut self, order: u64) {
        let Some(record) = self.records.remove(&order) else { return };
        self.name_bytes -= name_bytes(&record.idempotent_id);
        let Some(of) = self.producers.value_mut(&record.producer[..]) else { return };
        of.orders.remove(&order);
        of.by_id.remove(&record.idempotent_id[..]);
        if of.orders.is_empty() {
            self.producers.remove(&record.producer[..]);
            self.name_bytes -= name_bytes(&record.producer);
        }
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        // Each producer has its own maps of its records.
        let listed =
            self.records.len() * (OrderedMap::<StreamName, u64>::PAIR_BYTES + OrderedMap::<u64, ()>::PAIR_BYTES);
        let of_producers =
            self.producers.len() * (OrderedMap::<StreamName, u64>::ROOT_BYTES + OrderedMap::<u64, ()>::ROOT_BYTES);
        let maps = self.records.allocated_bytes() + self.producers.allocated_bytes();
        size_of::<Self>() + maps + listed + of_producers + self.name_bytes
    }

    pub(super) fn digest(&self, digest: &mut Digest) {
        digest.number(self.limits.duration_s);
        digest.number(self.limits.records_max as u64);
        digest.number(self.added);
        digest.number(self.duplicates);
        digest.number(self.records.len() as u64);
        for record in self.records_at(0) {
            digest.bytes(&record.producer);
            digest.bytes(&record.idempotent_id);
            digest.bytes(&record.entry.to_bytes());
            digest.number(record.added_ms);
        }
    }
}

/// The memory of a name in its `ThinArc`.
fn name_bytes(name: &StreamName) -> usize {
    2 * size_of::<usize>() + name.len()
}
