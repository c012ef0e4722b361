//! A count-min sketch (Cormode and Muthukrishnan, 2005): rows of counters, each with its own hash function. An item
//! adds to one counter of each row, and the smallest of these counters is its estimate.
//!
//! ```text
//! RDB      width | depth | total | the counters as little-endian u32, row by row
//! ```

pub(crate) mod commands;

use keyspace::{Field, ModuleData, ModuleType, ModuleValue};
use module_api::Fields;

use crate::murmur::cells;
use crate::paged::Paged;
use crate::table_len;

pub(crate) static TYPE: ModuleType = ModuleType::new("CMSk-TYPE", 0, &[0], load);

/// Each row costs one hash for each item.
const DEPTH_MAX: u64 = 1024;

#[derive(Clone)]
pub(crate) struct CountMinSketch {
    counters: Paged<u32>,
    width: u32,
    depth: u32,
    /// The sum of all increments. Never negative.
    total: i64,
}

impl CountMinSketch {
    /// `None` if the sketch would be empty or too large.
    pub(crate) fn new(width: u64, depth: u64) -> Option<Self> {
        let len = Self::counter_count(width, depth)?;
        Some(Self { counters: Paged::new(len), width: width as u32, depth: depth as u32, total: 0 })
    }

    fn counter_count(width: u64, depth: u64) -> Option<usize> {
        table_len::<u32>(depth, width).filter(|len| *len > 0 && depth <= DEPTH_MAX)
    }

    pub(crate) fn estimate(&self, item: &[u8]) -> u32 {
        cells(item, self.width, self.depth).map(|cell| self.counters[cell]).fold(u32::MAX, u32::min)
    }

    /// Adds an amount that is not negative, and returns the new estimate. Counters saturate.
    pub(crate) fn add(&mut self, item: &[u8], amount: i64) -> u32 {
        self.total = self.total.saturating_add(amount);
        let amount = u32::try_from(amount).unwrap_or(u32::MAX);
        let add = |cell| {
            let counter = &mut self.counters[cell];
            *counter = counter.saturating_add(amount);
            *counter
        };
        cells(item, self.width, self.depth).map(add).fold(u32::MAX, u32::min)
    }

    /// The weighted sum of sketches with equal dimensions; `None` if a counter would be negative or overflow.
    pub(crate) fn merge(sources: &[(&Self, i64)]) -> Option<Self> {
        let add = |sum: i64, count: i64, weight| sum.checked_add(count.checked_mul(weight)?);
        let total = sources.iter().try_fold(0, |sum, (source, weight)| add(sum, source.total, *weight));
        let mut merged = Self { total: total.filter(|total| *total >= 0)?, ..sources[0].0.clone() };
        for cell in 0..merged.counters.len() {
            let sum = sources.iter().try_fold(0, |sum, (from, weight)| add(sum, from.counters[cell].into(), *weight));
            let sum = u32::try_from(sum?).ok()?;
            if merged.counters[cell] != sum {
                merged.counters[cell] = sum;
            }
        }
        Some(merged)
    }
}

impl ModuleData for CountMinSketch {
    fn module_type() -> &'static ModuleType {
        &TYPE
    }

    fn allocated_bytes(&self) -> usize {
        self.counters.allocated_bytes()
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        [self.width.into(), self.depth.into(), self.total as u64].into_iter().map(Field::Integer).for_each(&mut *write);
        write(Field::Bytes(self.counters.iter().flat_map(|counter| counter.to_le_bytes()).collect()));
    }
}

fn load(_version: u16, fields: &[Field<'_>]) -> Result<ModuleValue, &'static str> {
    Fields::load(fields, "a count-min sketch that is invalid, above 500 MiB or deeper than 1024", |fields| {
        let ([width, depth, total], bytes) = (fields.integers()?, fields.bytes()?);
        let empty = CountMinSketch::new(width, depth).filter(|empty| empty.counters.len() * 4 == bytes.len())?;
        let counters: Vec<_> = bytes.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect();
        Some(CountMinSketch {
            counters: Paged::from_slice(&counters),
            total: total.try_into().unwrap_or(i64::MAX),
            ..empty
        })
    })
}
