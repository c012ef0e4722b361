//! What is where in the spill file. It does no I/O.
//!
//! ```text
//! file:   [ block ][ block ] ...                       each of BLOCK_BYTES; a free one is used again
//! block:  [ id u32 | length u32 | extent ] ...         the heads let compaction find the extents
//! value:  extent -> extent -> ...                      a value continues in the next block that is opened
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) const BLOCK_BYTES: usize = 128 << 10;
const HEAD_BYTES: usize = 8;
/// The file may have this many blocks for every 4 that its live bytes would fill, and `SPARE_BLOCKS` more.
const BLOCKS_PER_FOUR_LIVE: usize = 7;
const SPARE_BLOCKS: usize = 4;
/// A block with at most this many live bytes is sparse. A file that is too long has such a block, or a free one.
const SPARSE_BYTES: usize = BLOCK_BYTES * 4 / BLOCKS_PER_FOUR_LIVE;
const NONE: u32 = u32::MAX;

/// The index of an extent, which stays the same when the extent moves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ExtentId(u32);

/// A value, or a part of one.
#[derive(Clone, Copy)]
pub(super) struct Extent {
    /// `NONE` while the id is free.
    pub(super) block: u32,
    pub(super) offset: u32,
    pub(super) length: u32,
    pub(super) checksum: u32,
    /// The next part of the value, or the next free id.
    next: u32,
    move_count: u32,
}

impl Extent {
    pub(super) fn next(&self) -> Option<ExtentId> {
        (self.next != NONE).then_some(ExtentId(self.next))
    }

    const fn stored_bytes(&self) -> usize {
        HEAD_BYTES + self.length as usize
    }
}

#[derive(Default)]
pub(super) struct Table {
    extents: Vec<Extent>,
    free_id: Option<ExtentId>,
    /// The live bytes of each block, with their heads.
    blocks: Vec<usize>,
    free_blocks: BTreeSet<u32>,
    live_bytes: usize,
    /// The block that is being filled.
    open: Option<(u32, Vec<u8>)>,
    unwritten: BTreeMap<u32, Arc<Vec<u8>>>,
    /// Where the search for a sparse block continues.
    cursor: u32,
}

impl Table {
    pub(super) fn extent(&self, id: ExtentId) -> Extent {
        self.extents[id.0 as usize]
    }

    pub(super) fn move_count_of(&self, id: ExtentId) -> u32 {
        self.extent(id).move_count
    }

    pub(super) fn block_count(&self) -> u32 {
        u32::try_from(self.blocks.len()).expect("no disk has so many blocks")
    }

    pub(super) fn unwritten_count(&self) -> usize {
        self.unwritten.len()
    }

    /// The bytes of an extent whose block is not written yet.
    pub(super) fn in_memory(&self, extent: &Extent) -> Option<&[u8]> {
        let open = self.open.as_ref().filter(|(block, _)| *block == extent.block).map(|(_, bytes)| bytes);
        let block = open.or_else(|| self.unwritten.get(&extent.block).map(|bytes| &**bytes))?;
        Some(&block[extent.offset as usize..][..extent.length as usize])
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> ExtentId {
        let first = self.new_id();
        self.store(first, bytes, NONE);
        first
    }

    /// Stores bytes as the extent `id`, and as further ones if the block ends. The last one leads to `next`.
    fn store(&mut self, mut id: ExtentId, mut bytes: &[u8], next: u32) {
        let narrow = |number: usize| u32::try_from(number).expect("it is within a block");
        loop {
            let (block, mut content) = self.open.take().unwrap_or_else(|| self.open_block());
            let (part, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - content.len() - HEAD_BYTES));
            let (offset, length) = (narrow(content.len() + HEAD_BYTES), narrow(part.len()));
            content.extend([id.0, length].into_iter().flat_map(u32::to_le_bytes));
            content.extend_from_slice(part);
            let next = if rest.is_empty() { next } else { self.new_id().0 };
            let move_count = self.move_count_of(id).wrapping_add(1);
            let extent = Extent { block, offset, length, checksum: crc32fast::hash(part), next, move_count };
            self.extents[id.0 as usize] = extent;
            self.blocks[block as usize] += extent.stored_bytes();
            self.live_bytes += extent.stored_bytes();
            if content.len() + HEAD_BYTES < BLOCK_BYTES {
                self.open = Some((block, content));
            } else {
                content.resize(BLOCK_BYTES, u8::MAX);
                self.unwritten.insert(block, Arc::new(content));
            }
            if rest.is_empty() {
                return;
            }
            (id, bytes) = (ExtentId(next), rest);
        }
    }

    fn open_block(&mut self) -> (u32, Vec<u8>) {
        let block = self.free_blocks.pop_first().unwrap_or_else(|| {
            self.blocks.push(0);
            self.block_count() - 1
        });
        (block, Vec::with_capacity(BLOCK_BYTES))
    }

    fn new_id(&mut self) -> ExtentId {
        if let Some(id) = self.free_id {
            self.free_id = self.extent(id).next();
            return id;
        }
        self.extents.push(Extent { block: NONE, offset: 0, length: 0, checksum: 0, next: NONE, move_count: 0 });
        ExtentId(u32::try_from(self.extents.len() - 1).expect("no memory has the keys for so many values"))
    }

    /// Frees the value that begins with this extent.
    pub(super) fn free(&mut self, first: ExtentId) {
        let mut next = Some(first);
        while let Some(id) = next {
            let extent = self.extent(id);
            let free_id = self.free_id.replace(id).map_or(NONE, |id| id.0);
            self.extents[id.0 as usize] = Extent { block: NONE, next: free_id, ..extent };
            self.release(&extent);
            next = extent.next();
        }
    }

    /// Takes an extent out of its block, and frees the block with its last extent.
    fn release(&mut self, extent: &Extent) {
        self.live_bytes -= extent.stored_bytes();
        self.blocks[extent.block as usize] -= extent.stored_bytes();
        if self.blocks[extent.block as usize] > 0 {
            return;
        }
        self.open.take_if(|(block, _)| *block == extent.block);
        self.unwritten.remove(&extent.block);
        self.free_blocks.insert(extent.block);
        while self.block_count().checked_sub(1).is_some_and(|last| self.free_blocks.remove(&last)) {
            self.blocks.pop();
        }
    }

    pub(super) fn next_unwritten(&self) -> Option<(u32, Arc<Vec<u8>>)> {
        self.unwritten.first_key_value().map(|(block, bytes)| (*block, Arc::clone(bytes)))
    }

    /// Records that the file has these bytes. The block may have been freed and filled again meanwhile.
    pub(super) fn record_written(&mut self, block: u32, bytes: &Arc<Vec<u8>>) {
        if self.unwritten.get(&block).is_some_and(|unwritten| Arc::ptr_eq(unwritten, bytes)) {
            self.unwritten.remove(&block);
        }
    }

    pub(super) fn is_written(&self, block: u32) -> bool {
        self.blocks.get(block as usize).is_some_and(|live_bytes| *live_bytes > 0)
            && !self.unwritten.contains_key(&block)
            && self.open.as_ref().is_none_or(|(open, _)| *open != block)
    }

    /// If the file is too long: a block to empty. That is the last one if its extents can move forward.
    pub(super) fn next_to_compact(&mut self) -> Option<u32> {
        if self.blocks.len() <= self.live_bytes / BLOCK_BYTES * BLOCKS_PER_FOUR_LIVE / 4 + SPARE_BLOCKS {
            return None;
        }
        let last = self.block_count() - 1;
        if self.free_blocks.len() > 1 {
            if let Some((block, mut content)) = self.open.take_if(|(block, _)| *block == last) {
                content.resize(BLOCK_BYTES, u8::MAX);
                self.unwritten.insert(block, Arc::new(content));
            }
            return Some(last);
        }
        let start = self.cursor.min(last);
        let is_sparse = |block: &u32| self.blocks[*block as usize] <= SPARSE_BYTES && self.is_written(*block);
        let sparse = (start..=last).chain(0..start).find(is_sparse)?;
        self.cursor = sparse;
        Some(sparse)
    }

    /// Moves the live extents of a block, given its bytes from the file. `None` if those are damaged.
    pub(super) fn move_out(&mut self, block: u32, bytes: &[u8]) -> Option<()> {
        if !self.is_written(block) {
            // It was freed since it was chosen.
            return Some(());
        }
        let (mut live, mut offset) = (Vec::new(), 0);
        while let Some([id, length]) = head_at(bytes, offset).filter(|[id, _]| *id != NONE) {
            offset += HEAD_BYTES;
            let content = bytes.get(offset..)?.get(..length as usize)?;
            let extent = *self.extents.get(id as usize)?;
            if extent.block == block && extent.offset as usize == offset {
                (crc32fast::hash(content) == extent.checksum).then(|| live.push((ExtentId(id), extent, content)))?;
            }
            offset += content.len();
        }
        (live.iter().map(|(_, extent, _)| extent.stored_bytes()).sum::<usize>() == self.blocks[block as usize])
            .then_some(())?;
        for (id, extent, content) in live {
            self.store(id, content, extent.next);
            self.release(&extent);
        }
        Some(())
    }
}

fn head_at(bytes: &[u8], offset: usize) -> Option<[u32; 2]> {
    let (words, _) = bytes.get(offset..offset + HEAD_BYTES)?.as_chunks();
    Some([words[0], words[1]].map(u32::from_le_bytes))
}
