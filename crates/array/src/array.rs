//! A map from indexes to strings, with the cursor of ARINSERT.
//!
//! The elements are packed into blocks, which a clone shares. A write copies one block. No block is empty, and only a
//! block with a single element is much longer than [`BLOCK_BYTES`].

use std::ops::RangeInclusive;
use std::sync::Arc;

use keyspace::{Field, ModuleData, ModuleType, ModuleValue, OrderedMap};
use module_api::Fields;

use crate::block::{self, Element, Elements};

/// The highest index.
pub const INDEX_MAX: u64 = u64::MAX - 1;
const BLOCK_BYTES: usize = 480;
/// The counters of a block's `Arc`, and on average the allocator's rounding.
const BLOCK_OVERHEAD_BYTES: usize = 32;

pub(crate) static TYPE: ModuleType = ModuleType { encoding: "sliced-array", ..ModuleType::new("array", 0, &[0], load) };

/// A sparse array.
#[derive(Clone, Default)]
pub struct Array {
    /// By their bases. The indexes in a block are at least its base, and below the next base.
    blocks: OrderedMap<u64, Arc<[u8]>>,
    count: u64,
    block_bytes: usize,
    /// The index that ARINSERT writes next. It may be one above [`INDEX_MAX`].
    pub cursor: u64,
}

impl Array {
    /// The number of elements.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The highest index plus 1.
    pub(crate) fn len(&self) -> u64 {
        self.blocks.last().and_then(|block| elements(block).last()).map_or(0, |(index, _)| index + 1)
    }

    pub(crate) fn get(&self, index: u64) -> Option<&[u8]> {
        let block = self.blocks.at(self.blocks_up_to(index).checked_sub(1)?)?;
        elements(block).find(|(found, _)| *found >= index).filter(|(found, _)| *found == index).map(|(_, value)| value)
    }

    /// The elements in a range of indexes, the lowest first.
    pub fn ascending(&self, indexes: RangeInclusive<u64>) -> impl Iterator<Item = (u64, &[u8])> {
        self.overlapping(&indexes).flat_map(elements).filter(move |(index, _)| indexes.contains(index))
    }

    /// The elements from `from` to `to`, in that direction.
    pub(crate) fn between(&self, from: u64, to: u64) -> Box<dyn Iterator<Item = Element<'_>> + '_> {
        if from <= to {
            return Box::new(self.ascending(from..=to));
        }
        let reversed = |block| elements(block).collect::<Vec<_>>().into_iter().rev();
        let all = self.overlapping(&(to..=from)).rev().flat_map(reversed);
        Box::new(all.filter(move |(index, _)| (to..=from).contains(index)))
    }

    /// Stores a value at an index of at most [`INDEX_MAX`]. Returns whether the index was empty.
    pub fn set(&mut self, index: u64, value: &[u8]) -> bool {
        let rank = self.blocks_up_to(index);
        let Some((&base, old)) = rank.checked_sub(1).and_then(|rank| self.blocks.at(rank)) else {
            self.insert_before(rank, (index, value));
            return true;
        };
        let place = block::locate(base, old, index);
        let length = old.len() - place.len() + value.len();
        if length <= BLOCK_BYTES {
            let mut new = Vec::with_capacity(length + 16);
            new.extend_from_slice(&old[..place.start]);
            block::push(&mut new, base, (index, value));
            new.extend_from_slice(&old[place.end..]);
            self.count += u64::from(place.is_empty());
            self.put_block(base, &new);
        } else if place.start == old.len() {
            self.insert_before(rank, (index, value));
        } else {
            let old = self.take_block(base);
            let mut all: Vec<_> = Elements::new(base, &old).filter(|(found, _)| *found != index).collect();
            all.insert(all.partition_point(|(found, _)| *found < index), (index, value));
            self.pack(&all, BLOCK_BYTES / 2 + 16);
        }
        place.is_empty()
    }

    /// Removes the elements in a range of indexes, and returns their number.
    pub(crate) fn remove(&mut self, indexes: &RangeInclusive<u64>) -> u64 {
        let is_hit = |block: &(&u64, &Arc<[u8]>)| elements(*block).any(|(index, _)| indexes.contains(&index));
        let bases: Vec<u64> = self.overlapping(indexes).filter(is_hit).map(|(base, _)| *base).collect();
        let count_before = self.count;
        for base in bases {
            let old = self.take_block(base);
            let kept: Vec<_> = Elements::new(base, &old).filter(|(index, _)| !indexes.contains(index)).collect();
            self.pack(&kept, usize::MAX);
        }
        count_before - self.count
    }

    /// How many blocks have a base of at most `index`.
    fn blocks_up_to(&self, index: u64) -> usize {
        let (rank, is_base) = self.blocks.rank(&index);
        rank + usize::from(is_base)
    }

    fn overlapping<'a>(
        &'a self,
        indexes: &RangeInclusive<u64>,
    ) -> impl DoubleEndedIterator<Item = (&'a u64, &'a Arc<[u8]>)> + use<'a> {
        self.blocks.range(self.blocks_up_to(*indexes.start()).saturating_sub(1)..self.blocks_up_to(*indexes.end()))
    }

    /// Adds an element that lies between two blocks: to the later block if that has room, or else as a new block.
    fn insert_before(&mut self, rank: usize, element: Element<'_>) {
        let next = self.blocks.at(rank).filter(|(_, next)| next.len() + element.1.len() <= BLOCK_BYTES);
        let Some((&base, _)) = next else { return self.pack(&[element], usize::MAX) };
        let old = self.take_block(base);
        self.pack(&[element].into_iter().chain(Elements::new(base, &old)).collect::<Vec<_>>(), usize::MAX);
    }

    /// Adds elements that no block overlaps, in new blocks of about `bytes_max` at most.
    fn pack(&mut self, elements: &[Element<'_>], bytes_max: usize) {
        let (mut base, mut new) = (0, Vec::new());
        for &(index, value) in elements {
            if !new.is_empty() && new.len() + value.len() > bytes_max {
                self.put_block(base, &std::mem::take(&mut new));
            }
            base = if new.is_empty() { index } else { base };
            block::push(&mut new, base, (index, value));
        }
        if !new.is_empty() {
            self.put_block(base, &new);
        }
        self.count += elements.len() as u64;
    }

    fn put_block(&mut self, base: u64, block: &[u8]) {
        self.block_bytes += block.len();
        self.block_bytes -= self.blocks.insert(base, block.into()).map_or(0, |old| old.len());
    }

    fn take_block(&mut self, base: u64) -> Arc<[u8]> {
        let block = self.blocks.remove(&base).expect("the caller has found the block");
        self.block_bytes -= block.len();
        self.count -= Elements::new(base, &block).count() as u64;
        block
    }
}

fn elements<'a>((base, block): (&u64, &'a Arc<[u8]>)) -> Elements<'a> {
    Elements::new(*base, block)
}

impl ModuleData for Array {
    fn module_type() -> &'static ModuleType {
        &TYPE
    }

    fn allocated_bytes(&self) -> usize {
        self.blocks.allocated_bytes() + self.blocks.len() * BLOCK_OVERHEAD_BYTES + self.block_bytes
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        [self.cursor, self.count].into_iter().for_each(|number| write(Field::Integer(number)));
        for (index, value) in self.ascending(0..=INDEX_MAX) {
            write(Field::Integer(index));
            write(Field::Bytes(value.into()));
        }
    }
}

fn load(_version: u16, fields: &[Field<'_>]) -> Result<ModuleValue, &'static str> {
    Fields::load(fields, "an invalid array", |fields| {
        let [cursor, count] = fields.integers()?;
        let mut array = Array { cursor, ..Array::default() };
        for _ in 0..count {
            array.set(fields.integer().filter(|index| *index <= INDEX_MAX)?, fields.bytes()?).then_some(())?;
        }
        (count > 0).then_some(array)
    })
}
