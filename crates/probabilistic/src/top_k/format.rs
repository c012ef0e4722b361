//! The form of a top-k in RDB. Numbers in strings are little-endian.
//!
//! ```text
//! k | width | depth | decay | the cells | the heap | for each entry of the heap: its item and a zero byte
//! cell:    fingerprint u32 | count u32
//! entry:   fingerprint u32 | length of the item u32 | unused u64 | count u32 | padding u32
//! ```
//!
//! The padding of the first entry holds the seed. Redis ignores it.

use keyspace::{Field, ModuleData, ModuleType, ModuleValue};
use module_api::Fields;

use super::{Cell, Entry, TopK};
use crate::paged::Paged;

pub(crate) static TYPE: ModuleType = ModuleType::new("TopK-TYPE", 0, &[0], load);

const ENTRY_WORDS: usize = 6;

impl ModuleData for TopK {
    fn module_type() -> &'static ModuleType {
        &TYPE
    }

    fn allocated_bytes(&self) -> usize {
        let counters_of_items = self.heap.len() * size_of::<[usize; 2]>();
        self.cells.allocated_bytes() + self.heap.allocated_bytes() + self.items_bytes + counters_of_items
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let sizes = [self.heap.len() as u64, self.width.into(), self.depth.into()];
        sizes.into_iter().map(Field::Integer).for_each(&mut *write);
        write(Field::Double(self.decay));
        write(encode(self.cells.iter().flat_map(|cell| [cell.fingerprint, cell.count])));
        write(encode(self.heap.iter().enumerate().flat_map(|(at, Entry { cell, item })| {
            let length = item.as_deref().map_or(0, <[u8]>::len) as u32;
            [cell.fingerprint, length, 0, 0, cell.count, if at == 0 { self.seed } else { 0 }]
        })));
        for entry in self.heap.iter() {
            write(Field::Bytes(match entry.item.as_deref() {
                None => b"\0".into(),
                // Redis takes a single byte for an unused entry.
                Some([]) => b"\0\0".into(),
                Some(item) => [item, b"\0"].concat().into(),
            }));
        }
    }
}

fn load(_version: u16, fields: &[Field<'_>]) -> Result<ModuleValue, &'static str> {
    Fields::load(fields, "a top-k that is invalid or past the limits", |fields| {
        let [k, width, depth] = fields.integers()?;
        let mut top = TopK::new(k, width, depth, fields.double()?)?;
        let cells = decode(fields.bytes()?, top.cells.len() * 2)?;
        let cells: Vec<_> =
            cells.as_chunks().0.iter().map(|&[fingerprint, count]| Cell { fingerprint, count }).collect();
        let heap = decode(fields.bytes()?, top.heap.len() * ENTRY_WORDS)?;
        (top.cells, top.seed) = (Paged::from_slice(&cells), heap[ENTRY_WORDS - 1]);
        for (at, &[fingerprint, length, _, _, count, _]) in heap.as_chunks().0.iter().enumerate() {
            let (_, text) = fields.bytes()?.split_last()?;
            let is_used = !text.is_empty() || count > 0;
            // Redis cuts an item at its first zero byte, so the text may be shorter than the length.
            let item = &text[..text.len().min(length as usize)];
            top.items_bytes += item.len();
            top.heap[at] = Entry { cell: Cell { fingerprint, count }, item: is_used.then(|| item.into()) };
        }
        top.has_room_for(0).then_some(top)
    })
}

fn encode(words: impl Iterator<Item = u32>) -> Field<'static> {
    Field::Bytes(words.flat_map(u32::to_le_bytes).collect())
}

fn decode(bytes: &[u8], word_count: usize) -> Option<Vec<u32>> {
    (bytes.len() == word_count * 4).then(|| bytes.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect())
}
