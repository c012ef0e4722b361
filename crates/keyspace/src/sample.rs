//! Random keys, for eviction: looked at where they are, without copying their names.
//!
//! A draw chooses a database and a slot by their numbers of keys, then a random place in the slot, and takes keys of the
//! part that is there. Names are hashed, so the keys of a part have nothing in common, and every key is about equally
//! likely.

use slot::Slot;

use crate::database::Database;
use crate::keyspace::{KeyPlace, Keyspace};
use crate::part::Part;
use crate::random::Random;
use crate::records::Kept;

/// From a part, one key in so many is taken at once.
const PART_SHARE: usize = 16;
/// Looking for keys with a deadline in random parts is worth it if at least one key in so many has one.
const EXPIRING_SHARE: usize = 64;
/// How many parts are searched in vain before the search ends.
const VAIN_PARTS_MAX: usize = 256;

/// A key that exists, and the database that it is in.
#[derive(Clone, Copy)]
pub(crate) struct Sampled<'a> {
    pub(crate) database: usize,
    pub(crate) part: &'a Part,
    pub(crate) record: Kept<'a>,
}

impl Sampled<'_> {
    /// The bytes that are free when the key is gone.
    pub(crate) fn bytes(&self) -> usize {
        let beside = self.record.place().map_or(0, |place| self.part.value(place).allocated_bytes());
        self.record.allocated_bytes() + beside
    }
}

/// A place in the order of a database's deadlines: the deadline, and the slot and the hash of the key.
pub(crate) type DeadlinePlace = (u64, u16, u64);

impl Keyspace {
    /// Shows `look` about `count` random keys that are not due, or fewer if there are few. Returns false if the keyspace
    /// has no key to choose from. `left_at` is where the order of each database's deadlines was left last: it is used
    /// if few keys have a deadline.
    pub(crate) fn sample<'a>(
        &'a self,
        only_expiring: bool,
        count: usize,
        random: &mut Random,
        left_at: &mut [Option<DeadlinePlace>],
        mut look: impl FnMut(Sampled<'a>),
    ) -> bool {
        let count_of = |database: &Database| {
            if only_expiring { database.deadlines.count() } else { database.key_count() }
        };
        let Some((number, database)) = self.random_database(random, count_of) else { return false };
        if only_expiring && count_of(database) * EXPIRING_SHARE < database.key_count() {
            for _ in 0..count.min(count_of(database)) {
                left_at[number] =
                    database.deadlines.next_behind(left_at[number]).or_else(|| database.deadlines.first());
                left_at[number].and_then(|place| self.with_deadline(number, place)).into_iter().for_each(&mut look);
            }
            return true;
        }
        let (mut looked, mut parts) = (0, 0);
        while looked < count && parts < count + VAIN_PARTS_MAX {
            parts += 1;
            let Some(part) = random_part(database, random) else { continue };
            for _ in 0..part.len().div_ceil(PART_SHARE).min(count - looked) {
                let Some(record) = self.random_record(part, only_expiring, random) else { break };
                look(Sampled { database: number, part, record });
                looked += 1;
            }
        }
        true
    }

    /// A database, each as likely as it has keys that count; `None` if none has any.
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

    /// A random key of a part that is not due; `None` if there is none.
    fn random_record<'a>(&self, part: &'a Part, only_expiring: bool, random: &mut Random) -> Option<Kept<'a>> {
        let start = random.below(part.len());
        let mut records = (start..part.len()).chain(0..start).map(|index| part.record(index));
        records.find(|record| match record.deadline_ms {
            None => !only_expiring,
            Some(deadline_ms) => deadline_ms > self.clock_ms,
        })
    }

    /// The key with this deadline at this place. Of several, the first one that is found.
    pub(crate) fn with_deadline(
        &self,
        database: usize,
        (deadline_ms, slot, hash): DeadlinePlace,
    ) -> Option<Sampled<'_>> {
        let place = KeyPlace { database, slot: Slot::new(slot)?, hash };
        self.at_place(place, |record| record.deadline_ms == Some(deadline_ms))
    }

    /// The first key at a place that suits.
    pub(crate) fn at_place(&self, place: KeyPlace, suits: impl Fn(&Kept<'_>) -> bool) -> Option<Sampled<'_>> {
        let part = self.part(place)?;
        let record = part.with_hash(self.settings().hash_key, place.slot, place.hash).find(suits)?;
        Some(Sampled { database: place.database, part, record })
    }
}

/// The part at a random key's place, as far as the places of keys are even.
fn random_part<'a>(database: &'a Database, random: &mut Random) -> Option<&'a Part> {
    let (slot, _) = database.counts.locate(random.below(database.key_count()));
    let slot = u16::try_from(slot).ok().and_then(Slot::new).expect("counts are by slot");
    database.part(slot, random.bits())
}
