//! An array of fixed length that is cheap to clone.
//!
//! ```text
//! groups: [ Arc -> 255 pages ][ Arc -> 255 pages ] ...        page: Arc -> 4080 bytes
//! ```
//!
//! A clone shares the groups, and a write copies one group and one page. All pages of a new array are one shared page,
//! so creating a large array takes almost no time. An array that fits into one page is just that page.

use std::ops::{Index, IndexMut};
use std::sync::Arc;

/// With the two counters of its `Arc`, a page or a group fills an allocation of 4 KiB.
const PAGE_BYTES: usize = 4096 - COUNTERS_BYTES;
const COUNTERS_BYTES: usize = size_of::<[usize; 2]>();
const GROUP_PAGES: usize = PAGE_BYTES / size_of::<Page<u8>>();

type Page<T> = Arc<[T]>;

#[derive(Clone)]
pub(crate) enum Paged<T> {
    Small(Page<T>),
    Large { groups: Box<[Arc<[Page<T>]>]>, len: usize },
}

impl<T: Clone + Default> Paged<T> {
    const PAGE_LEN: usize = PAGE_BYTES / size_of::<T>();

    /// An array of default values.
    pub(crate) fn new(len: usize) -> Self {
        let page = |len| Page::from(vec![T::default(); len]);
        let (full, rest) = (len / Self::PAGE_LEN, len % Self::PAGE_LEN);
        let mut pages = if full > 0 { vec![page(Self::PAGE_LEN); full] } else { Vec::new() };
        pages.extend((rest > 0).then(|| page(rest)));
        Self::of_pages(&pages, len)
    }

    pub(crate) fn from_slice(elements: &[T]) -> Self {
        Self::of_pages(&elements.chunks(Self::PAGE_LEN).map(Page::from).collect::<Vec<_>>(), elements.len())
    }

    fn of_pages(pages: &[Page<T>], len: usize) -> Self {
        match pages {
            [page] => Self::Small(Arc::clone(page)),
            _ => Self::Large { groups: pages.chunks(GROUP_PAGES).map(Arc::from).collect(), len },
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Small(page) => page.len(),
            Self::Large { len, .. } => *len,
        }
    }

    /// The memory of the array once every page has been written.
    pub(crate) fn allocated_bytes(&self) -> usize {
        let pages = self.len().div_ceil(Self::PAGE_LEN);
        let pointers = if pages > 1 { pages * size_of::<Page<T>>() } else { 0 };
        self.len() * size_of::<T>() + pages * COUNTERS_BYTES + pointers
    }

    /// The elements, in slices of one page each.
    pub(crate) fn pages(&self) -> impl DoubleEndedIterator<Item = &[T]> {
        let (small, groups) = match self {
            Self::Small(page) => (Some(page), &[][..]),
            Self::Large { groups, .. } => (None, &groups[..]),
        };
        small.into_iter().chain(groups.iter().flat_map(|group| group.iter())).map(|page| &page[..])
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.pages().flatten()
    }

    /// Copies up to `len_max` elements, from `start` on.
    pub(crate) fn read(&self, start: usize, len_max: usize) -> Vec<T> {
        let len = len_max.min(self.len() - start);
        let (mut elements, mut offset) = (Vec::with_capacity(len), start % Self::PAGE_LEN);
        for page in self.pages().skip(start / Self::PAGE_LEN).take((offset + len).div_ceil(Self::PAGE_LEN)) {
            let page = &page[std::mem::take(&mut offset)..];
            elements.extend_from_slice(&page[..page.len().min(len - elements.len())]);
        }
        elements
    }

    /// Overwrites elements, from `start` on.
    pub(crate) fn write(&mut self, mut start: usize, mut elements: &[T]) {
        while !elements.is_empty() {
            let page = &mut self.page_mut(start / Self::PAGE_LEN)[start % Self::PAGE_LEN..];
            assert!(!page.is_empty(), "the elements fit into the array");
            let (now, later) = elements.split_at(page.len().min(elements.len()));
            page[..now.len()].clone_from_slice(now);
            (start, elements) = (start + now.len(), later);
        }
    }

    fn page_mut(&mut self, number: usize) -> &mut [T] {
        Arc::make_mut(match self {
            Self::Small(page) => page,
            Self::Large { groups, .. } => &mut Arc::make_mut(&mut groups[number / GROUP_PAGES])[number % GROUP_PAGES],
        })
    }
}

impl<T: Clone + Default> Index<usize> for Paged<T> {
    type Output = T;

    fn index(&self, at: usize) -> &T {
        match self {
            Self::Small(page) => &page[at],
            Self::Large { groups, .. } => {
                let number = at / Self::PAGE_LEN;
                &groups[number / GROUP_PAGES][number % GROUP_PAGES][at % Self::PAGE_LEN]
            }
        }
    }
}

impl<T: Clone + Default> IndexMut<usize> for Paged<T> {
    fn index_mut(&mut self, at: usize) -> &mut T {
        assert!(at < self.len());
        &mut self.page_mut(at / Self::PAGE_LEN)[at % Self::PAGE_LEN]
    }
}

#[cfg(test)]
mod tests {
    use keyspace::Random;

    use super::*;

    #[test]
    fn it_behaves_as_a_vector_and_its_clones_do_not_change() {
        let mut random = Random::new(1);
        for len in [1, 509, 510, 511, 1020, 510 * GROUP_PAGES, 510 * GROUP_PAGES * 2 + 7] {
            let (mut paged, mut model) = (Paged::<u64>::new(len), vec![0; len]);
            for _ in 0..20 {
                let (clone, before) = (paged.clone(), model.clone());
                let (at, start) = (random.below(len), random.below(len));
                let written: Vec<u64> = (0..random.below(1500).min(len - start)).map(|_| random.bits()).collect();
                (paged[at], model[at]) = (7, 7);
                paged.write(start, &written);
                model[start..start + written.len()].copy_from_slice(&written);
                assert_eq!((paged[start], &paged.read(at, 1200)[..]), (model[start], &model[at..len.min(at + 1200)]));
                assert!(paged.iter().eq(&model) && clone.iter().eq(&before));
            }
            assert_eq!(Paged::from_slice(&model).read(0, usize::MAX), model);
        }
    }
}
