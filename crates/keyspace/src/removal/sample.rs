//! Samples random keys for eviction, without copying their names.
//!
//! A draw chooses a database and a slot, weighted by their numbers of keys. Then it chooses a random hash, and takes
//! keys from the keyspace partition that covers that slot and hash. Names are hashed, so the keys of a partition are
//! unrelated, and every key is about equally likely.

use slot::Slot;

use crate::keyspace::{KeyLocation, Keyspace};
use crate::layout::database::Database;
use crate::layout::part::Partition;
use crate::layout::records::StoredRecord;
use crate::random::Random;

/// A draw samples 1/`PART_SHARE` of the keys of a keyspace partition.
const PART_SHARE: usize = 16;
/// Keys with a TTL are sampled from random partitions if at least 1/`EXPIRING_SHARE` of the keys have a TTL. Otherwise
/// they are taken from the expiry index.
const EXPIRING_SHARE: usize = 64;
/// Sampling gives up after this many partitions without an eligible key.
const MISSED_PARTS_MAX: usize = 256;

/// A key that exists, and the database that it is in.
#[derive(Clone, Copy)]
pub(crate) struct Sampled<'a> {
    pub(crate) database: usize,
    pub(crate) part: &'a Partition,
    pub(crate) record: StoredRecord<'a>,
}

impl Sampled<'_> {
    /// The bytes that removing the key frees.
    pub(crate) fn bytes(&self) -> usize {
        self.part.key_bytes(&self.record)
    }
}

/// A position in a database's expiry index: the expiry time, and the slot and the hash of the key.
pub(crate) type ExpiryPosition = (u64, u16, u64);

impl Keyspace {
    /// Calls `visit` with about `count` random keys that have not expired, or fewer if there are few. Returns false if
    /// the keyspace has no key to choose from. If few keys have a TTL, they are taken from the expiry index in order;
    /// `left_at` holds the position at which that scan stopped in each database.
    pub(crate) fn sample<'a>(
        &'a self,
        only_expiring: bool,
        count: usize,
        random: &mut Random,
        left_at: &mut [Option<ExpiryPosition>],
        mut visit: impl FnMut(Sampled<'a>),
    ) -> bool {
        let count_of = |database: &Database| {
            if only_expiring { database.expiries.count() } else { database.key_count() }
        };
        let Some((number, database)) = self.random_database(random, count_of) else { return false };
        if only_expiring && count_of(database) * EXPIRING_SHARE < database.key_count() {
            for _ in 0..count.min(count_of(database)) {
                left_at[number] = database.expiries.next_after(left_at[number]).or_else(|| database.expiries.first());
                left_at[number]
                    .and_then(|location| self.with_expiry(number, location))
                    .into_iter()
                    .for_each(&mut visit);
            }
            return true;
        }
        let (mut visited, mut parts) = (0, 0);
        while visited < count && parts < count + MISSED_PARTS_MAX {
            parts += 1;
            let Some(part) = random_part(database, random) else { continue };
            for _ in 0..part.len().div_ceil(PART_SHARE).min(count - visited) {
                let Some(record) = self.random_record(part, only_expiring, random) else { break };
                visit(Sampled { database: number, part, record });
                visited += 1;
            }
        }
        true
    }

    /// A random database, weighted by its number of eligible keys; `None` if no database has any.
    fn random_database(
        &self,
        random: &mut Random,
        count_of: impl Fn(&Database) -> usize,
    ) -> Option<(usize, &Database)> {
        let databases =
            || self.databases.iter().enumerate().filter_map(|(number, found)| Some((number, found.as_deref()?)));
        let total: usize = databases().map(|(_, database)| count_of(database)).sum();
        let mut rank = if total == 0 { return None } else { random.below(total) };
        databases().find(|(_, database)| {
            let count = count_of(database);
            let is_it = rank < count;
            rank = rank.saturating_sub(count);
            is_it
        })
    }

    /// Picks a random unexpired key from a keyspace partition; `None` if there is none.
    fn random_record<'a>(
        &self,
        part: &'a Partition,
        only_expiring: bool,
        random: &mut Random,
    ) -> Option<StoredRecord<'a>> {
        let start = random.below(part.len());
        let mut records = (start..part.len()).chain(0..start).map(|index| part.record(index));
        records.find(|record| match record.expires_at_ms {
            None => !only_expiring,
            Some(expires_at_ms) => expires_at_ms > self.clock_ms,
        })
    }

    /// The key at this position of the expiry index. If there are several, the first one that is found.
    pub(crate) fn with_expiry(
        &self,
        database: usize,
        (expires_at_ms, slot, hash): ExpiryPosition,
    ) -> Option<Sampled<'_>> {
        let location = KeyLocation { database, slot: Slot::new(slot)?, hash };
        self.at_location(location, |record| record.expires_at_ms == Some(expires_at_ms))
    }

    /// Finds the first key with this slot and hash for which `suits` is true.
    pub(crate) fn at_location(
        &self,
        location: KeyLocation,
        suits: impl Fn(&StoredRecord<'_>) -> bool,
    ) -> Option<Sampled<'_>> {
        let part = self.part(location)?;
        let record = part.with_hash(self.settings().hash_key, location.slot, location.hash).find(suits)?;
        Some(Sampled { database: location.database, part, record })
    }
}

/// Picks a random keyspace partition, weighted by its number of keys. Assumes that keys are evenly distributed within
/// their slot.
fn random_part<'a>(database: &'a Database, random: &mut Random) -> Option<&'a Partition> {
    let (slot, _) = database.counts.locate(random.below(database.key_count()));
    let slot = u16::try_from(slot).ok().and_then(Slot::new).expect("counts are by slot");
    database.part(slot, random.bits())
}
