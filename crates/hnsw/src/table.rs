//! A vector that is cheap to clone.
//!
//! ```text
//! groups: [ Arc -> 256 pages ][ Arc -> 256 pages ] ...        page: Arc -> 32 items
//! ```
//!
//! A clone shares the groups, and a write copies one group and one page.

use std::ops::{Index, IndexMut};
use std::sync::Arc;

const PAGE_LEN: usize = 32;
const GROUP_LEN: usize = 256 * PAGE_LEN;

type Page<T> = Arc<Vec<T>>;

/// A copy-on-write vector in pages, with `u32` indexes.
#[derive(Clone)]
pub struct Table<T> {
    groups: Vec<Arc<Vec<Page<T>>>>,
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
        Self { groups: Vec::new(), len: 0 }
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
        self.groups.iter().flat_map(|group| group.iter()).flat_map(|page| page.iter())
    }
}

impl<T: Clone> Table<T> {
    /// Appends an item.
    pub fn push(&mut self, item: T) {
        let at = self.len as usize;
        if at.is_multiple_of(GROUP_LEN) {
            self.groups.push(Arc::default());
        }
        if at.is_multiple_of(PAGE_LEN) {
            Arc::make_mut(&mut self.groups[at / GROUP_LEN]).push(Arc::default());
        }
        self.page_mut(at).push(item);
        self.len += 1;
    }

    /// Removes an item, and moves the last one into its place.
    pub fn swap_remove(&mut self, removed: u32) -> T {
        self.len -= 1;
        let at = self.len as usize;
        let last = self.page_mut(at).pop().expect("no page is empty");
        if at.is_multiple_of(GROUP_LEN) {
            self.groups.pop();
        } else if at.is_multiple_of(PAGE_LEN) {
            Arc::make_mut(&mut self.groups[at / GROUP_LEN]).pop();
        }
        if removed == self.len { last } else { std::mem::replace(&mut self[removed], last) }
    }

    fn page_mut(&mut self, at: usize) -> &mut Vec<T> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.groups[at / GROUP_LEN])[at % GROUP_LEN / PAGE_LEN])
    }
}

impl<T> Index<u32> for Table<T> {
    type Output = T;

    fn index(&self, at: u32) -> &T {
        let at = at as usize;
        &self.groups[at / GROUP_LEN][at % GROUP_LEN / PAGE_LEN][at % PAGE_LEN]
    }
}

impl<T: Clone> IndexMut<u32> for Table<T> {
    fn index_mut(&mut self, at: u32) -> &mut T {
        &mut self.page_mut(at as usize)[at as usize % PAGE_LEN]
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
