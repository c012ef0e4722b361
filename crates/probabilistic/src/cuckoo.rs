//! A cuckoo filter (Fan et al., 2014) that grows by adding tables.
//!
//! ```text
//! table:   [ bucket ][ bucket ] ...      a power of two of them
//! bucket:  [ fingerprint | 0 ] ...       `bucket_size` bytes
//! ```
//!
//! An item is a fingerprint of one byte in one of two buckets of some table. Either bucket and the fingerprint give the
//! other bucket, so a fingerprint can move without its item. It can also move to an earlier table, whose number of
//! buckets divides that of its own.

pub(crate) mod commands;
mod format;

use std::ops::Range;

use keyspace::murmur64;

pub(crate) use self::format::TYPE;
use crate::paged::Paged;
use crate::{VALUE_BYTES_MAX, table_len};

/// Each lookup probes all tables, so their number is limited.
const TABLES_MAX: usize = 1024;
const EMPTY: u8 = 0;
/// The counts of items and of deletions stop here.
const COUNT_MAX: u64 = (1 << 62) - 1;

#[derive(Clone)]
pub(crate) struct CuckooFilter {
    /// Never empty.
    tables: Vec<Paged<u8>>,
    item_count: u64,
    /// The deletions since the last compaction.
    deleted_count: u64,
    options: Options,
}

#[derive(Clone, Copy)]
pub(crate) struct Options {
    pub(crate) bucket_size: u8,
    /// How many fingerprints an insertion displaces before it gives up.
    pub(crate) max_iterations: u16,
    /// The ratio of the sizes of two consecutive tables: a power of two, or 0 if the filter does not grow.
    pub(crate) expansion: u16,
}

impl Options {
    /// The size of the first table; `None` if it is too large.
    fn table_bytes(self, capacity: u64) -> Option<usize> {
        let bucket_size = u64::from(self.bucket_size);
        table_len::<u8>((capacity / bucket_size).next_power_of_two(), bucket_size)
    }
}

/// Why a filter cannot take an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The filter does not grow.
    Full,
    /// The filter would exceed [`VALUE_BYTES_MAX`] or [`TABLES_MAX`].
    TooLarge,
}

/// A fingerprint, and a hash that selects one of its buckets.
#[derive(Clone, Copy)]
struct Probe {
    fingerprint: u8,
    hash: u64,
}

impl Probe {
    fn of(item: &[u8]) -> Self {
        let hash = murmur64(item, 0);
        Self { fingerprint: (hash % 255 + 1) as u8, hash }
    }

    /// The same fingerprint with its other bucket.
    fn alternate(self) -> Self {
        Self { hash: self.hash ^ (u64::from(self.fingerprint) * 0x5bd1_e995), ..self }
    }
}

impl CuckooFilter {
    pub(crate) fn new(capacity: u64, mut options: Options) -> Result<Self, Refusal> {
        if options.expansion > 0 {
            options.expansion = options.expansion.next_power_of_two();
        }
        let len = options.table_bytes(capacity).ok_or(Refusal::TooLarge)?;
        Ok(Self { tables: vec![Paged::new(len)], item_count: 0, deleted_count: 0, options })
    }

    pub(crate) fn contains(&self, item: &[u8]) -> bool {
        let probe = Probe::of(item);
        self.find(0..self.tables.len(), probe, probe.fingerprint).is_some()
    }

    /// How often the item may have been added. As in Redis, a fingerprint counts twice if its two buckets are the same.
    pub(crate) fn count(&self, item: &[u8]) -> usize {
        let probe = Probe::of(item);
        let count_in = |table| self.slots(table, probe).filter(|slot| table[*slot] == probe.fingerprint).count();
        self.tables.iter().map(count_in).sum()
    }

    /// Adds an item. After a refusal, the filter is as before.
    pub(crate) fn insert(&mut self, item: &[u8]) -> Result<(), Refusal> {
        let probe = Probe::of(item);
        if !self.place((0..self.tables.len()).rev(), probe) && !self.displace(probe) {
            self.grow()?;
            assert!(self.place([self.tables.len() - 1], probe), "the new table is empty");
        }
        self.item_count = (self.item_count + 1).min(COUNT_MAX);
        Ok(())
    }

    /// Deletes one fingerprint of an item, if there is one.
    pub(crate) fn delete(&mut self, item: &[u8]) {
        let probe = Probe::of(item);
        let Some((table, slot)) = self.find((0..self.tables.len()).rev(), probe, probe.fingerprint) else { return };
        self.tables[table][slot] = EMPTY;
        self.item_count = self.item_count.saturating_sub(1);
        self.deleted_count = (self.deleted_count + 1).min(COUNT_MAX);
        if self.tables.len() > 1 && self.deleted_count as f64 > self.item_count as f64 * 0.1 {
            self.compact(false);
        }
    }

    /// Moves fingerprints to earlier tables, and drops the tables at the end that become empty. Stops at the first
    /// table that keeps a fingerprint, unless `is_thorough` is set.
    pub(crate) fn compact(&mut self, is_thorough: bool) {
        for number in (1..self.tables.len()).rev() {
            let is_empty = self.evacuate(number);
            if is_empty && number == self.tables.len() - 1 {
                self.tables.pop();
            } else if !is_empty && !is_thorough {
                break;
            }
        }
        self.deleted_count = 0;
    }

    fn bucket_count(&self, table: &Paged<u8>) -> usize {
        table.len() / usize::from(self.options.bucket_size)
    }

    fn table_bytes(&self) -> usize {
        self.tables.iter().map(Paged::len).sum()
    }

    fn bucket(&self, table: &Paged<u8>, hash: u64) -> Range<usize> {
        let size = usize::from(self.options.bucket_size);
        let start = (hash as usize & (self.bucket_count(table) - 1)) * size;
        start..start + size
    }

    /// The slots of both buckets of a fingerprint.
    fn slots(&self, table: &Paged<u8>, probe: Probe) -> impl Iterator<Item = usize> + use<> {
        self.bucket(table, probe.hash).chain(self.bucket(table, probe.alternate().hash))
    }

    /// The first table, and the slot in the buckets of a probe, that has this content.
    fn find(&self, numbers: impl IntoIterator<Item = usize>, probe: Probe, content: u8) -> Option<(usize, usize)> {
        numbers.into_iter().find_map(|number| {
            let table = &self.tables[number];
            Some((number, self.slots(table, probe).find(|slot| table[*slot] == content)?))
        })
    }

    /// Stores a fingerprint in the first of these tables that has an empty slot for it.
    fn place(&mut self, numbers: impl IntoIterator<Item = usize>, probe: Probe) -> bool {
        let Some((number, slot)) = self.find(numbers, probe, EMPTY) else { return false };
        self.tables[number][slot] = probe.fingerprint;
        true
    }

    /// Stores a fingerprint in the last table, by moving others to their alternate buckets. A failure is undone.
    fn displace(&mut self, mut probe: Probe) -> bool {
        let (last, mut displaced) = (self.tables.len() - 1, Vec::new());
        for victim in (0..usize::from(self.options.bucket_size)).cycle().take(self.options.max_iterations.into()) {
            let slot = self.bucket(&self.tables[last], probe.hash).start + victim;
            std::mem::swap(&mut self.tables[last][slot], &mut probe.fingerprint);
            displaced.push((slot, probe.fingerprint));
            probe = probe.alternate();
            let table = &self.tables[last];
            if let Some(free) = self.bucket(table, probe.hash).find(|slot| table[*slot] == EMPTY) {
                self.tables[last][free] = probe.fingerprint;
                return true;
            }
        }
        displaced.into_iter().rev().for_each(|(slot, fingerprint)| self.tables[last][slot] = fingerprint);
        false
    }

    fn grow(&mut self) -> Result<(), Refusal> {
        if self.options.expansion == 0 {
            return Err(Refusal::Full);
        }
        let len = self.tables[self.tables.len() - 1].len() * usize::from(self.options.expansion);
        if self.tables.len() == TABLES_MAX || self.table_bytes() + len > VALUE_BYTES_MAX {
            return Err(Refusal::TooLarge);
        }
        self.tables.push(Paged::new(len));
        Ok(())
    }

    /// Moves the fingerprints of a table to earlier tables. Returns whether all have found a slot.
    fn evacuate(&mut self, number: usize) -> bool {
        let (table, mut is_empty) = (self.tables[number].clone(), true);
        for (slot, &fingerprint) in table.iter().enumerate().filter(|(_, content)| **content != EMPTY) {
            let hash = (slot / usize::from(self.options.bucket_size)) as u64;
            if self.place(0..number, Probe { fingerprint, hash }) {
                self.tables[number][slot] = EMPTY;
            } else {
                is_empty = false;
            }
        }
        is_empty
    }
}
