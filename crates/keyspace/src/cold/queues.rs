//! The values that can have cold chunks: lists and streams. `structures/queue.rs` chooses the chunks.

use triomphe::Arc;

use crate::spill_store::SpillStore;
use crate::structures::queue::{ColdChunks, Middle};
use crate::values::collection::{Collection, CollectionValue as _};
use crate::values::list::ListValue;
use crate::values::stream::StreamValue;

impl Collection {
    pub(crate) fn cold_chunks(&self) -> &ColdChunks {
        match self {
            Self::List(list) => list.cold_chunks(),
            Self::Stream(stream) => stream.cold_chunks(),
            _ => ColdChunks::NONE,
        }
    }

    /// For a list or stream: its size without the cold chunks. 0 for any other value.
    #[inline]
    pub(crate) fn resident_queue_bytes(&self) -> usize {
        match self {
            Self::List(_) | Self::Stream(_) => self.allocated_bytes() - self.cold_chunks().bytes(),
            _ => 0,
        }
    }

    pub(super) fn spill_middle(&mut self, middle: Middle, store: &dyn SpillStore) -> usize {
        match self {
            Self::List(list) => Arc::make_mut(list).as_queue().map_or(0, |queue| middle.spill(queue, store)),
            Self::Stream(stream) => middle.spill(Arc::<StreamValue>::make_mut(stream), store),
            _ => 0,
        }
    }
}

impl ListValue {
    /// Spills the middle of a list that is not in a keyspace yet, if there is a store. Returns how much is resident.
    pub fn spill_middle(&mut self, store: Option<&dyn SpillStore>) -> usize {
        if let Some((queue, store)) = self.as_queue().zip(store) {
            Middle::WHILE_LOADING.spill(queue, store);
        }
        self.allocated_bytes() - self.cold_chunks().freed_bytes()
    }
}

impl StreamValue {
    /// As [`ListValue::spill_middle`].
    pub fn spill_middle(&mut self, store: Option<&dyn SpillStore>) -> usize {
        if let Some(store) = store {
            Middle::WHILE_LOADING.spill(self, store);
        }
        self.allocated_bytes() - self.cold_chunks().freed_bytes()
    }
}
