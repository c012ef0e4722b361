//! The `k` most frequent items, by the algorithm HeavyKeeper (Gong et al., 2018).
//!
//! A sketch has rows of cells, each with a fingerprint and a count. An item increments the cells that have its
//! fingerprint. It decrements any other cell with the probability `decay ^ count`, and takes the cell over at 0. A
//! min-heap holds the `k` items with the highest counts.
//!
//! The random numbers derive from a counter in the value, not from the log entry. So a command has the same effect on a
//! server that follows the change feed.

pub(crate) mod commands;
mod format;

use std::cmp::Reverse;
use std::sync::Arc;

use keyspace::Random;

pub(crate) use self::format::TYPE;
use crate::murmur::{cells, murmur32};
use crate::paged::Paged;
use crate::table_len;

/// Adding a frequent item searches the heap, and each row costs a hash.
const K_MAX: u64 = 100_000;
const DEPTH_MAX: u64 = 256;
/// With these limits, the cells and the items together fit into a DUMP.
const CELLS_BYTES_MAX: usize = 256 << 20;
const ITEMS_BYTES_MAX: usize = 240 << 20;
/// How many decrements of a cell one increment draws one by one. With a decay near 1, each trial would be one.
const DRAWS_MAX: usize = 32;
const FINGERPRINT_SEED: u32 = 1919;

#[derive(Clone)]
pub(crate) struct TopK {
    cells: Paged<Cell>,
    /// Has `k` entries. The entry with the lowest count is first.
    heap: Paged<Entry>,
    width: u32,
    depth: u32,
    decay: f64,
    /// The total length of the items in the heap.
    items_bytes: usize,
    /// The number of additions, modulo 2³².
    seed: u32,
}

#[derive(Clone, Copy, Default)]
struct Cell {
    fingerprint: u32,
    count: u32,
}

#[derive(Clone, Default)]
struct Entry {
    cell: Cell,
    /// `None` while fewer than `k` items have been added.
    item: Option<Arc<[u8]>>,
}

impl TopK {
    /// `None` if the value would be empty or too large.
    pub(crate) fn new(k: u64, width: u64, depth: u64, decay: f64) -> Option<Self> {
        let len = Self::cell_count(k, width, depth)?;
        (decay > 0.0 && decay <= 1.0).then(|| Self {
            cells: Paged::new(len),
            heap: Paged::new(k as usize),
            width: width as u32,
            depth: depth as u32,
            decay,
            items_bytes: 0,
            seed: 0,
        })
    }

    fn cell_count(k: u64, width: u64, depth: u64) -> Option<usize> {
        let len =
            table_len::<Cell>(depth, width).filter(|len| (1..=CELLS_BYTES_MAX / size_of::<Cell>()).contains(len))?;
        ((1..=K_MAX).contains(&k) && depth <= DEPTH_MAX).then_some(len)
    }

    /// The size of a new value, with the reference counts of its items.
    fn new_bytes(k: u64, width: u64, depth: u64) -> Option<usize> {
        Some(Self::cell_count(k, width, depth)? * size_of::<Cell>() + k as usize * size_of::<(Entry, [usize; 2])>())
    }

    /// Whether the heap can take new items of this total length.
    pub(crate) fn has_room_for(&self, bytes: usize) -> bool {
        self.items_bytes + bytes <= ITEMS_BYTES_MAX
    }

    /// Counts an item. Returns the item that it has expelled from the heap.
    pub(crate) fn add(&mut self, item: &[u8], increment: u32) -> Option<Arc<[u8]>> {
        let fingerprint = murmur32(item, FINGERPRINT_SEED);
        let (mut random, mut count) = (Random::new(u64::from(self.seed) << 32 | u64::from(fingerprint)), 0);
        self.seed = self.seed.wrapping_add(1);
        for at in cells(item, self.width, self.depth) {
            let cell = &mut self.cells[at];
            cell.add(fingerprint, increment, self.decay, &mut random);
            if cell.fingerprint == fingerprint {
                count = count.max(cell.count);
            }
        }
        if count < self.heap[0].cell.count {
            return None;
        }
        if let Some(at) = self.position(item, fingerprint) {
            self.heap[at].cell.count = count;
            self.sift_down(at);
            return None;
        }
        let entry = Entry { cell: Cell { fingerprint, count }, item: Some(item.into()) };
        let expelled = std::mem::replace(&mut self.heap[0], entry).item;
        self.items_bytes = self.items_bytes + item.len() - expelled.as_deref().map_or(0, <[u8]>::len);
        self.sift_down(0);
        expelled
    }

    /// Whether an item is among the top `k`.
    pub(crate) fn contains(&self, item: &[u8]) -> bool {
        self.position(item, murmur32(item, FINGERPRINT_SEED)).is_some()
    }

    /// The count of an item in the sketch, which may be far too low.
    pub(crate) fn count(&self, item: &[u8]) -> u32 {
        let fingerprint = murmur32(item, FINGERPRINT_SEED);
        let least = if self.contains(item) { self.heap[0].cell.count } else { 0 };
        let own = cells(item, self.width, self.depth).map(|at| self.cells[at]);
        own.filter(|cell| cell.fingerprint == fingerprint && cell.count >= least)
            .map(|cell| cell.count)
            .fold(0, u32::max)
    }

    /// The top items with their counts, the most frequent first.
    pub(crate) fn list(&self) -> Vec<(&[u8], u32)> {
        let counted = self.heap.iter().filter(|entry| entry.cell.count > 0);
        let mut items: Vec<_> = counted.filter_map(|entry| Some((entry.item.as_deref()?, entry.cell.count))).collect();
        items.sort_by_key(|(_, count)| Reverse(*count));
        items
    }

    /// Searches from the end of the heap, where the frequent items are.
    fn position(&self, item: &[u8], fingerprint: u32) -> Option<usize> {
        let is_item = |entry: &Entry| entry.cell.fingerprint == fingerprint && entry.item.as_deref() == Some(item);
        self.heap.iter().rev().position(is_item).map(|from_end| self.heap.len() - 1 - from_end)
    }

    /// As in Redis, an entry passes a child with an equal count only in its first step. That decides which of several
    /// equally frequent items is expelled.
    fn sift_down(&mut self, start: usize) {
        let (count, mut at) = (self.heap[start].cell.count, start);
        while let Some(child) = (2 * at + 1..self.heap.len()).take(2).min_by_key(|child| self.heap[*child].cell.count) {
            let below = self.heap[child].cell.count;
            if below > count || below == count && at != start {
                break;
            }
            let sinking = std::mem::take(&mut self.heap[at]);
            self.heap[at] = std::mem::replace(&mut self.heap[child], sinking);
            at = child;
        }
    }
}

impl Cell {
    fn add(&mut self, fingerprint: u32, mut increment: u32, decay: f64, random: &mut Random) {
        if self.count == 0 || self.fingerprint == fingerprint {
            *self = Self { fingerprint, count: self.count.saturating_add(increment) };
            return;
        }
        for _ in 0..DRAWS_MAX {
            let Some(trials) = trials_until_success(libm::pow(decay, self.count.into()), increment, random) else {
                return;
            };
            increment -= trials;
            self.count -= 1;
            if self.count == 0 {
                // The occurrence that has emptied the cell counts for the new item.
                *self = Self { fingerprint, count: increment + 1 };
                return;
            }
        }
        self.decay_by_mean(fingerprint, increment, decay);
    }

    /// Decrements the count as if each decrement took its mean number of trials, `decay ^ -count`. These numbers form
    /// a geometric series.
    fn decay_by_mean(&mut self, fingerprint: u32, increment: u32, decay: f64) {
        let (count, trials, log) = (f64::from(self.count), f64::from(increment), libm::log(decay));
        let until_empty = if decay < 1.0 { libm::round(libm::expm1(-count * log) / (1.0 - decay)) } else { count };
        if until_empty <= trials {
            *self = Self { fingerprint, count: increment - until_empty as u32 + 1 };
            return;
        }
        let decrements =
            if decay < 1.0 { libm::log1p(-trials * (1.0 - decay) * libm::pow(decay, count)) / log } else { trials };
        self.count -= (libm::round(decrements) as u32).min(self.count - 1);
    }
}

/// Draws how many trials the next success takes; `None` if more than `trials_max`. The number has a geometric
/// distribution, so one random number stands for all trials.
fn trials_until_success(probability: f64, trials_max: u32, random: &mut Random) -> Option<u32> {
    let uniform = (random.bits() >> 11) as f64 / (1u64 << 53) as f64;
    let failures = match trials_max {
        _ if uniform < probability => 0.0,
        0 | 1 => return None,
        _ => libm::log1p(-uniform) / libm::log1p(-probability),
    };
    (failures < trials_max.into()).then(|| failures as u32 + 1)
}
