//! A copy-on-write table whose ids are reused, so that they stay dense.

use std::sync::Arc;

use hnsw::Table;
use roaring::RoaringBitmap;

#[derive(Clone)]
pub(super) struct Slab<T> {
    items: Table<Option<T>>,
    free: Arc<RoaringBitmap>,
}

impl<T: Clone> Default for Slab<T> {
    fn default() -> Self {
        Self { items: Table::new(), free: Arc::default() }
    }
}

impl<T: Clone> Slab<T> {
    /// The id that the next item gets.
    pub(super) fn next_id(&self) -> u32 {
        self.free.min().unwrap_or_else(|| self.items.len())
    }

    /// Stores an item under [`Self::next_id`], or replaces the item with this id.
    pub(super) fn put(&mut self, id: u32, item: T) {
        if id == self.items.len() {
            return self.items.push(Some(item));
        }
        if self.items[id].replace(item).is_none() {
            Arc::make_mut(&mut self.free).remove(id);
        }
    }

    pub(super) fn remove(&mut self, id: u32) -> T {
        Arc::make_mut(&mut self.free).insert(id);
        self.items[id].take().expect("the id is in use")
    }

    #[inline]
    pub(super) fn get(&self, id: u32) -> &T {
        self.items[id].as_ref().expect("the id is in use")
    }

    /// `None` if the id is free.
    #[inline]
    pub(super) fn find(&self, id: u32) -> Option<&T> {
        self.items.get(id)?.as_ref()
    }

    pub(super) fn get_mut(&mut self, id: u32) -> &mut T {
        self.items[id].as_mut().expect("the id is in use")
    }

    /// One more than the highest id that was ever used.
    pub(super) fn capacity(&self) -> u32 {
        self.items.len()
    }

    pub(super) fn free_count(&self) -> usize {
        self.free.len() as usize
    }

    /// The memory of the free ids.
    pub(super) fn spare_bytes(&self) -> usize {
        self.free_count() * size_of::<Option<T>>()
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.items.len() as usize * size_of::<Option<T>>()
    }
}
