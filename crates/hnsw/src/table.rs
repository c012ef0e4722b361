//! A vector that is cheap to clone.
//!
//! ```text
//! groups: [ Arc -> 256 pages ][ Arc -> 256 pages ] ...        page: Arc -> 32 items
//! tail:   Arc -> the last items, which fill no page
//! ```
//!
//! A clone shares the groups, and a write copies one group and one page. The groups are small enough to stay in the
//! processor's cache, so the address of an item is known without a wait for memory.

use std::ops::{Index, IndexMut};
use std::sync::Arc;

const PAGE_LEN: usize = 32;
const GROUP_LEN: usize = 256 * PAGE_LEN;

type Page<T> = Arc<[T; PAGE_LEN]>;

/// A copy-on-write vector in pages, with `u32` indexes.
#[derive(Clone)]
pub struct Table<T> {
    groups: Vec<Arc<Vec<Page<T>>>>,
    tail: Arc<Vec<T>>,
    len: u32,
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Table<T> {
    /// An empty table.
    pub fn new() -> Self {
        Self { groups: Vec::new(), tail: Arc::default(), len: 0 }
    }

    /// The number of items.
    pub fn len(&self) -> u32 {
        self.len
    }

    /// Whether the table has no items.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The item at an index, if there is one.
    pub fn get(&self, at: u32) -> Option<&T> {
        (at < self.len).then(|| &self[at])
    }

    /// The items in the order of their indexes.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> + Clone {
        self.groups.iter().flat_map(|group| group.iter()).flat_map(|page| page.iter()).chain(self.tail.iter())
    }

    /// The index of the first item of the tail.
    fn tail_start(&self) -> usize {
        self.len as usize / PAGE_LEN * PAGE_LEN
    }
}

impl<T: Clone> Table<T> {
    /// Appends an item.
    pub fn push(&mut self, item: T) {
        let start = self.tail_start();
        let tail = Arc::make_mut(&mut self.tail);
        tail.push(item);
        self.len += 1;
        if tail.len() < PAGE_LEN {
            return;
        }
        if start.is_multiple_of(GROUP_LEN) {
            self.groups.push(Arc::default());
        }
        let mut items = tail.drain(..);
        let page = Arc::new(std::array::from_fn(|_| items.next().expect("the tail fills a page")));
        Arc::make_mut(&mut self.groups[start / GROUP_LEN]).push(page);
    }

    /// Removes an item, and moves the last one into its place.
    pub fn swap_remove(&mut self, removed: u32) -> T {
        if self.tail.is_empty() {
            let group = Arc::make_mut(self.groups.last_mut().expect("the table has an item"));
            self.tail = Arc::new(Arc::unwrap_or_clone(group.pop().expect("no group is empty")).into());
            self.groups.pop_if(|group| group.is_empty());
        }
        self.len -= 1;
        let last = Arc::make_mut(&mut self.tail).pop().expect("the tail has an item");
        if removed == self.len { last } else { std::mem::replace(&mut self[removed], last) }
    }
}

impl<T> Index<u32> for Table<T> {
    type Output = T;

    #[inline]
    fn index(&self, at: u32) -> &T {
        let at = at as usize;
        match at.checked_sub(self.tail_start()) {
            Some(in_tail) => &self.tail[in_tail],
            None => &self.groups[at / GROUP_LEN][at % GROUP_LEN / PAGE_LEN][at % PAGE_LEN],
        }
    }
}

impl<T: Clone> IndexMut<u32> for Table<T> {
    fn index_mut(&mut self, at: u32) -> &mut T {
        let at = at as usize;
        if let Some(in_tail) = at.checked_sub(self.tail_start()) {
            return &mut Arc::make_mut(&mut self.tail)[in_tail];
        }
        let group = Arc::make_mut(&mut self.groups[at / GROUP_LEN]);
        &mut Arc::make_mut(&mut group[at % GROUP_LEN / PAGE_LEN])[at % PAGE_LEN]
    }
}

#[cfg(test)]
mod tests {
    use keyspace::Random;

    use super::*;

    #[test]
    fn it_behaves_as_a_vector_and_its_clones_do_not_change() {
        let (mut table, mut random) = (Table::new(), Random::new(1));
        let mut model: Vec<usize> = (0..2 * GROUP_LEN + 40).collect();
        model.iter().for_each(|item| table.push(*item));
        let clone = table.clone();
        while !model.is_empty() {
            let at = random.below(model.len());
            assert_eq!(table.swap_remove(at as u32), model.swap_remove(at));
        }
        assert!(table.groups.is_empty() && (0..clone.len()).all(|at| clone[at] == at as usize));
        assert!(clone.iter().copied().eq(0..clone.len() as usize) && clone.get(clone.len()).is_none());
    }
}
