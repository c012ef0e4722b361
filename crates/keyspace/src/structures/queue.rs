//! Spills the middle of a long list or stream. A backed-up queue is one hot key, but only its ends are in use.
//!
//! ```text
//! [ end ][ resident run ][ cold ........................ ][ resident run ][ end ]
//!                 <------                                  ------>  order of spilling
//! ```
//!
//! A run is spilled from its oldest chunk on, so that a consumer reads the store in sequence.

use std::ops::Range;

use crate::spill_store::SpillStore;

/// About what a cold chunk still takes in memory: its links, its handle, its filter, and the store's record of it.
const COLD_CHUNK_BYTES: usize = 192;

/// The totals of the cold chunks of one value. A value without any spends only a pointer on them.
#[derive(Clone, Default)]
pub(crate) struct ColdChunks(Option<Box<(usize, usize)>>);

impl ColdChunks {
    pub(crate) const NONE: &'static Self = &Self(None);

    #[inline]
    pub(crate) const fn is_any(&self) -> bool {
        self.0.is_some()
    }

    /// What the chunks would take in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.0.as_deref().map_or(0, |(_, bytes)| *bytes)
    }

    /// The memory that spilling them has freed.
    #[inline]
    pub(crate) fn freed_bytes(&self) -> usize {
        self.0.as_deref().map_or(0, |(count, bytes)| bytes.saturating_sub(count * COLD_CHUNK_BYTES))
    }

    pub(crate) fn add(&mut self, chunk_bytes: usize) {
        let (count, bytes) = &mut **self.0.get_or_insert_default();
        *count += 1;
        *bytes += chunk_bytes;
    }

    pub(crate) fn remove(&mut self, chunk_bytes: usize) {
        let (count, bytes) = &mut **self.0.as_mut().expect("the chunk was added");
        *count -= 1;
        *bytes -= chunk_bytes;
        self.0.take_if(|totals| totals.0 == 0);
    }
}

/// A chunk of a [`Queue`].
pub(crate) struct QueueChunk {
    pub(crate) positions: Range<usize>,
    pub(crate) bytes: usize,
    pub(crate) is_cold: bool,
}

/// A sequence of chunks. Each covers one or more consecutive positions.
pub(crate) trait Queue {
    /// How many positions, from the first one on, belong to chunks that may be spilled.
    fn position_count(&self) -> usize;
    fn chunk_at(&self, position: usize) -> QueueChunk;
    /// Spills a resident chunk. Returns false if the store has no room.
    fn spill_chunk(&mut self, position: usize, store: &dyn SpillStore) -> bool;
}

/// What to spill of a queue.
#[derive(Clone, Copy)]
pub(crate) struct Middle {
    /// So much stays resident at each end.
    pub(crate) end_bytes: usize,
    /// Spilling ends with the chunk that reaches this amount.
    pub(crate) bytes_max: usize,
    /// Whether to look at every chunk if there is no run at the ends. Changes in the middle leave resident chunks there.
    pub(crate) is_thorough: bool,
}

impl Middle {
    pub(crate) const END_BYTES: usize = 128 << 10;
    pub(crate) const WHILE_LOADING: Self =
        Self { end_bytes: Self::END_BYTES, bytes_max: usize::MAX, is_thorough: false };

    /// Returns how much it has spilled.
    pub(crate) fn spill(self, queue: &mut dyn Queue, store: &dyn SpillStore) -> usize {
        let start = self.run_within_end(queue, 0..queue.position_count(), false);
        let end = queue.position_count() - self.run_within_end(queue, start..queue.position_count(), true);
        let mut bytes = 0;
        for is_at_back in [true, false] {
            let position = |depth| if is_at_back { end - 1 - depth } else { start + depth };
            let length = run_length(end - start, |depth| queue.chunk_at(position(depth)).is_cold);
            let run = if is_at_back { end - length..end } else { start..start + length };
            self.spill_run(queue, run, !is_at_back, store, &mut bytes);
        }
        if bytes == 0 && self.is_thorough {
            self.spill_run(queue, start..end, false, store, &mut bytes);
        }
        bytes
    }

    /// How many positions at one end of `rest` stay resident.
    fn run_within_end(self, queue: &dyn Queue, mut rest: Range<usize>, is_at_back: bool) -> usize {
        let (count, mut bytes) = (rest.len(), 0);
        while let Some((chunk, shorter)) = split_end(queue, &rest, is_at_back) {
            bytes += chunk.bytes;
            if bytes > self.end_bytes {
                break;
            }
            rest = shorter;
        }
        count - rest.len()
    }

    fn spill_run(
        self,
        queue: &mut dyn Queue,
        mut run: Range<usize>,
        is_backwards: bool,
        store: &dyn SpillStore,
        bytes: &mut usize,
    ) {
        while *bytes < self.bytes_max
            && let Some((chunk, shorter)) = split_end(queue, &run, is_backwards)
            && (chunk.is_cold || queue.spill_chunk(chunk.positions.start, store))
        {
            *bytes += if chunk.is_cold { 0 } else { chunk.bytes };
            run = shorter;
        }
    }
}

/// The chunk at one end of a range, and the range without it.
fn split_end(queue: &dyn Queue, range: &Range<usize>, is_at_back: bool) -> Option<(QueueChunk, Range<usize>)> {
    let chunk = queue.chunk_at(if is_at_back { range.clone().next_back()? } else { range.clone().next()? });
    let rest = if is_at_back { range.start..chunk.positions.start } else { chunk.positions.end..range.end };
    Some((chunk, rest))
}

/// A depth that is cold or is `count`, and that follows a resident one or is 0. It takes O(log n) probes.
fn run_length(count: usize, is_cold: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, 0);
    while high < count && !is_cold(high) {
        low = high + 1;
        high = count.min(2 * high + 1);
    }
    while low < high {
        let middle = low.midpoint(high);
        if is_cold(middle) { high = middle } else { low = middle + 1 }
    }
    low
}
