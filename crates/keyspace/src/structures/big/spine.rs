//! A spine: a two-level index over a sequence of chunks. It finds the chunk that holds an element index, and the number
//! of elements before a chunk.
//!
//! ```text
//! groups: [ count, bytes, mark | Arc -> links ][ count, bytes, mark | Arc -> links ] ...     none is empty
//! links:  [ count, bytes, mark | Arc -> chunk ] ... at most 16                               no chunk is empty
//! counts: a Fenwick tree over the counts of the groups
//! ```
//!
//! A *link* points to one chunk, and a *group* holds several links. A chunk may have a *mark*, which is its search key.
//! The mark is stored in the link, so that a search need not read the chunks. The mark of a group is the mark of its
//! last chunk.
//!
//! The first and the last chunk are found in O(1), an element index in O(log n). A full group of chunks is split, and
//! small neighbouring groups are merged. Then the counts of all groups are computed again, which happens once in a few
//! thousand changes.

use std::ops::Range;

use triomphe::Arc;

use super::ARC_BYTES;
use crate::layout::fetch::{FETCHED_MAX, preload};
use crate::structures::fenwick::Counts;

const GROUP_LINKS_MAX: usize = 16;
/// A group with fewer chunks is merged with a neighbouring group if possible.
const GROUP_LINKS_MIN: usize = 3;
/// The most chunks in a merged group, so that the group is not split again at the next insertion.
const MERGED_LINKS_MAX: usize = 12;

/// What a [`Spine`] needs to know about each of its chunks.
pub(crate) trait SpineChunk: Clone {
    /// The search key of a chunk.
    type Mark: Copy;
    /// How many elements the chunk has; at least one while it is in a spine.
    fn count(&self) -> usize;
    /// The bytes that the chunk has allocated.
    fn held_bytes(&self) -> usize;
    /// The chunk's search key; arbitrary while the chunk is empty.
    fn mark(&self) -> Self::Mark;
}

/// An ordered sequence of shared chunks with their element counts, for O(log n) lookup by element index or by a chunk's
/// search key.
#[derive(Clone)]
pub(crate) struct Spine<C: SpineChunk> {
    groups: Vec<Group<C>>,
    counts: Counts,
    bytes: usize,
}

#[derive(Clone)]
struct Group<C: SpineChunk> {
    count: u32,
    bytes: usize,
    mark: C::Mark,
    links: Arc<Vec<Link<C>>>,
}

#[derive(Clone)]
struct Link<C: SpineChunk> {
    count: u32,
    bytes: u32,
    mark: C::Mark,
    chunk: Arc<C>,
}

/// The position of a chunk. Valid until chunks are inserted or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChunkPosition {
    group: usize,
    link: usize,
}

/// Like `slice::partition_point`: counts the leading items that satisfy the predicate. Probes three items per step,
/// because with cache misses three reads take hardly longer than one.
pub(super) fn partition_point<T>(items: &[T], satisfies: impl Fn(&T) -> bool) -> usize {
    let mut left = 0..items.len();
    while left.len() > 3 {
        let step = left.len() / 4;
        let probes = [1, 2, 3].map(|quarter| left.start + quarter * step);
        let satisfied = probes.map(|at| satisfies(&items[at]));
        left = match satisfied {
            [false, ..] => left.start..probes[0],
            [_, false, _] => probes[0] + 1..probes[1],
            [_, _, false] => probes[1] + 1..probes[2],
            _ => probes[2] + 1..left.end,
        };
    }
    left.start + items[left].iter().take_while(|item| satisfies(item)).count()
}

impl<C: SpineChunk> Link<C> {
    fn new(chunk: C) -> Self {
        let (count, bytes) = weigh(&chunk);
        Self { count, bytes, mark: chunk.mark(), chunk: Arc::new(chunk) }
    }
}

fn weigh<C: SpineChunk>(chunk: &C) -> (u32, u32) {
    let bytes = chunk.held_bytes() + ARC_BYTES + size_of::<C>() + size_of::<Link<C>>();
    let count = u32::try_from(chunk.count()).expect("a chunk holds few elements");
    (count, u32::try_from(bytes).expect("an element is at most 512 MiB"))
}

fn last_mark<C: SpineChunk>(links: &[Link<C>]) -> C::Mark {
    links.last().expect("no group is empty").mark
}

impl<C: SpineChunk> Group<C> {
    fn new(links: Vec<Link<C>>) -> Self {
        let count = links.iter().map(|link| link.count).sum();
        let bytes = links.iter().map(|link| link.bytes as usize).sum();
        Self { count, bytes, mark: last_mark(&links), links: Arc::new(links) }
    }
}

impl<C: SpineChunk> Spine<C> {
    /// Creates an empty spine.
    pub(crate) fn new() -> Self {
        Self { groups: Vec::new(), counts: Counts::default(), bytes: 0 }
    }

    /// The number of elements in all chunks.
    pub(crate) fn len(&self) -> usize {
        self.counts.total()
    }

    /// The bytes of the chunks and of the pointers to them.
    pub(crate) fn allocated_bytes(&self) -> usize {
        let per_group = size_of::<Group<C>>() + ARC_BYTES + size_of::<Vec<Link<C>>>();
        self.bytes + self.groups.len() * per_group + self.counts.allocated_bytes()
    }

    fn link(&self, at: ChunkPosition) -> &Link<C> {
        &self.groups[at.group].links[at.link]
    }

    /// The chunk at a position.
    pub(crate) fn chunk(&self, at: ChunkPosition) -> &C {
        &self.link(at).chunk
    }

    /// The first chunk, if there is any.
    pub(crate) fn first(&self) -> Option<ChunkPosition> {
        if self.groups.is_empty() { None } else { Some(ChunkPosition { group: 0, link: 0 }) }
    }

    /// The last chunk, if there is any.
    pub(crate) fn last(&self) -> Option<ChunkPosition> {
        let group = self.groups.len().checked_sub(1)?;
        Some(ChunkPosition { group, link: self.groups[group].links.len() - 1 })
    }

    /// The next chunk.
    pub(crate) fn next(&self, at: ChunkPosition) -> Option<ChunkPosition> {
        let next = ChunkPosition { link: at.link + 1, ..at };
        if next.link < self.groups[at.group].links.len() {
            return Some(next);
        }
        if at.group + 1 < self.groups.len() { Some(ChunkPosition { group: at.group + 1, link: 0 }) } else { None }
    }

    /// The previous chunk.
    pub(crate) fn previous(&self, at: ChunkPosition) -> Option<ChunkPosition> {
        if let Some(link) = at.link.checked_sub(1) {
            return Some(ChunkPosition { link, ..at });
        }
        let group = at.group.checked_sub(1)?;
        Some(ChunkPosition { group, link: self.groups[group].links.len() - 1 })
    }

    /// Finds the element at `index`, which must be less than `len()`. Returns its chunk, and its index within that
    /// chunk.
    pub(crate) fn locate(&self, index: usize) -> (ChunkPosition, usize) {
        let (group, mut left) = self.counts.locate(index);
        for (link, found) in self.groups[group].links.iter().enumerate() {
            if left < found.count as usize {
                return (ChunkPosition { group, link }, left);
            }
            left -= found.count as usize;
        }
        unreachable!("a group's count is the sum of its links'")
    }

    /// The number of elements before a chunk.
    pub(crate) fn before(&self, at: ChunkPosition) -> usize {
        let links = &self.groups[at.group].links[..at.link];
        self.counts.before(at.group) + links.iter().map(|link| link.count as usize).sum::<usize>()
    }

    /// Finds the first chunk whose search key (`Mark`) does not satisfy the predicate. All chunks before it must
    /// satisfy it, and none after it.
    pub(crate) fn partition_point(&self, satisfies: impl Fn(C::Mark) -> bool) -> Option<ChunkPosition> {
        let group = partition_point(&self.groups, |group| satisfies(group.mark));
        let link = partition_point(&self.groups.get(group)?.links, |link| satisfies(link.mark));
        Some(ChunkPosition { group, link })
    }

    /// Prefetches the memory that a search for several items reads. The functions in `loads` read from the chunks
    /// themselves. See `fetch`.
    pub(crate) fn fetch<S>(&self, search: &[S], is_behind: impl Fn(&S, C::Mark) -> bool, loads: &[fn(&C) -> usize]) {
        let mut groups: [Option<&Group<C>>; FETCHED_MAX] = [None; FETCHED_MAX];
        for (group, search) in groups.iter_mut().zip(search) {
            *group = self.groups.get(partition_point(&self.groups, |group| is_behind(search, group.mark)));
        }
        preload(groups.iter().flatten().map(|group| group.links.len()));
        let mut chunks: [Option<&Arc<C>>; FETCHED_MAX] = [None; FETCHED_MAX];
        for ((chunk, group), search) in chunks.iter_mut().zip(groups).zip(search) {
            let Some(group) = group else { continue };
            let link = partition_point(&group.links, |link| is_behind(search, link.mark));
            *chunk = group.links.get(link).map(|link| &link.chunk);
        }
        loads.iter().for_each(|load| preload(chunks.iter().flatten().map(|chunk| load(chunk))));
    }

    /// The chunks, in order.
    pub(crate) fn chunks(&self) -> impl DoubleEndedIterator<Item = &C> + Clone {
        self.groups.iter().flat_map(|group| group.links.iter()).map(|link| &*link.chunk)
    }

    /// The chunks from `first` to `last`, both included, with their positions.
    pub(crate) fn between(
        &self,
        first: ChunkPosition,
        last: ChunkPosition,
    ) -> impl DoubleEndedIterator<Item = (ChunkPosition, &C)> + Clone {
        let groups = self.groups[first.group..=last.group].iter().enumerate();
        groups.flat_map(move |(step, found)| {
            let group = first.group + step;
            let start = if group == first.group { first.link } else { 0 };
            let end = if group == last.group { last.link + 1 } else { found.links.len() };
            let links = found.links[start..end].iter().enumerate();
            links.map(move |(step, link)| (ChunkPosition { group, link: start + step }, &*link.chunk))
        })
    }

    /// Applies `change` to a chunk, and updates the counts. Copies the chunk first if a clone shares it. The caller
    /// must remove a chunk that became empty.
    pub(crate) fn change<R>(&mut self, at: ChunkPosition, change: impl FnOnce(&mut C) -> R) -> R {
        let group = &mut self.groups[at.group];
        let links = Arc::make_mut(&mut group.links);
        let link = &mut links[at.link];
        let before = (link.count, link.bytes);
        let result = change(Arc::make_mut(&mut link.chunk));
        (link.count, link.bytes) = weigh(&*link.chunk);
        link.mark = link.chunk.mark();
        let link = &links[at.link];
        group.bytes = group.bytes - before.1 as usize + link.bytes as usize;
        group.mark = last_mark(links);
        self.bytes = self.bytes - before.1 as usize + link.bytes as usize;
        if link.count > before.0 {
            group.count += link.count - before.0;
            self.counts.add(at.group, link.count - before.0);
        } else if link.count < before.0 {
            group.count -= before.0 - link.count;
            self.counts.subtract(at.group, before.0 - link.count);
        }
        result
    }

    /// Replaces a chunk by one with the same count, size and search key.
    pub(crate) fn replace(&mut self, at: ChunkPosition, chunk: C) {
        debug_assert!(weigh(&chunk) == weigh(self.chunk(at)));
        Arc::make_mut(&mut self.groups[at.group].links)[at.link].chunk = Arc::new(chunk);
    }

    /// Inserts a non-empty chunk after the chunk `at`, or at the front if `at` is `None`. Returns the new chunk's
    /// position.
    pub(crate) fn insert_after(&mut self, at: Option<ChunkPosition>, chunk: C) -> ChunkPosition {
        debug_assert!(chunk.count() > 0, "no chunk is empty");
        let new = Link::new(chunk);
        self.bytes += new.bytes as usize;
        let (group, link) = at.map_or((0, 0), |at| (at.group, at.link + 1));
        let Some(found) = self.groups.get_mut(group).filter(|found| found.links.len() < GROUP_LINKS_MAX) else {
            let at = self.insert_splitting(group, link, new);
            self.recount();
            return at;
        };
        let count = new.count;
        (found.count, found.bytes) = (found.count + count, found.bytes + new.bytes as usize);
        let links = Arc::make_mut(&mut found.links);
        if links.len() == links.capacity() {
            links.reserve_exact(links.len().max(2).min(GROUP_LINKS_MAX - links.len()));
        }
        links.insert(link, new);
        found.mark = last_mark(links);
        self.counts.add(group, count);
        ChunkPosition { group, link }
    }

    /// The slow path of `insert_after`: splits the full group of chunks, or starts a new group, and inserts the chunk.
    /// Call it only if the group is full, or if there is no group yet.
    fn insert_splitting(&mut self, group: usize, link: usize, new: Link<C>) -> ChunkPosition {
        // At either end of the spine, start a new group instead of splitting. So adding chunks at the ends leaves full
        // groups.
        if group == 0 && link == 0 {
            if self.groups.is_empty() {
                // Most spines have only one group.
                self.groups.reserve_exact(1);
            }
            self.groups.insert(0, Group::new(vec![new]));
            return ChunkPosition { group, link };
        }
        if link == GROUP_LINKS_MAX && group + 1 == self.groups.len() {
            self.groups.push(Group::new(vec![new]));
            return ChunkPosition { group: group + 1, link: 0 };
        }
        let mut lower = self.groups[group].links.to_vec();
        lower.insert(link, new);
        let upper = lower.split_off(GROUP_LINKS_MAX / 2);
        self.groups[group] = Group::new(lower);
        self.groups.insert(group + 1, Group::new(upper));
        let half = GROUP_LINKS_MAX / 2;
        if link < half { ChunkPosition { group, link } } else { ChunkPosition { group: group + 1, link: link - half } }
    }

    /// Adds a chunk, which must not be empty, at the end.
    pub(crate) fn push(&mut self, chunk: C) {
        self.insert_after(self.last(), chunk);
    }

    /// Removes a chunk.
    pub(crate) fn remove(&mut self, at: ChunkPosition) {
        let group = &mut self.groups[at.group];
        let link = Arc::make_mut(&mut group.links).remove(at.link);
        (group.count, group.bytes) = (group.count - link.count, group.bytes - link.bytes as usize);
        self.bytes -= link.bytes as usize;
        self.counts.subtract(at.group, link.count);
        let left = group.links.len();
        if left == 0 {
            self.groups.remove(at.group);
            self.recount();
            return;
        }
        group.mark = last_mark(&group.links);
        if left < GROUP_LINKS_MIN {
            self.maybe_merge(at.group);
        }
    }

    fn maybe_merge(&mut self, group: usize) {
        let lower = if group + 1 < self.groups.len() { group } else { group.saturating_sub(1) };
        let Some([low, high]) = self.groups.get(lower..lower + 2) else { return };
        if low.links.len() + high.links.len() <= MERGED_LINKS_MAX {
            let links = low.links.iter().chain(high.links.iter()).cloned().collect();
            self.groups[lower] = Group::new(links);
            self.groups.remove(lower + 1);
            self.recount();
        }
    }

    /// Removes the chunks that lie completely outside `range`, which must end at or before `len()`. Returns how many
    /// elements the remaining chunks still have before the range, and after it.
    pub(crate) fn keep_chunks(&mut self, range: Range<usize>) -> (usize, usize) {
        if range.is_empty() {
            *self = Self::new();
            return (0, 0);
        }
        let ((first, front), (last, within)) = (self.locate(range.start), self.locate(range.end - 1));
        let back = self.link(last).count as usize - within - 1;
        let retained = |spine: &Self, group: usize| {
            let links = &spine.groups[group].links;
            let start = if group == first.group { first.link } else { 0 };
            let end = if group == last.group { last.link + 1 } else { links.len() };
            Group::new(links[start..end].to_vec())
        };
        let (first_group, last_group) = (retained(self, first.group), retained(self, last.group));
        self.groups[first.group] = first_group;
        self.groups[last.group] = last_group;
        self.groups.truncate(last.group + 1);
        self.groups.drain(..first.group);
        self.bytes = self.groups.iter().map(|group| group.bytes).sum();
        self.recount();
        (front, back)
    }

    /// Removes the chunks that [`Spine::change`] has emptied. Visits every chunk.
    pub(crate) fn drop_empty_chunks(&mut self) {
        self.groups.retain(|group| group.links.iter().any(|link| link.count > 0));
        for group in &mut self.groups {
            if group.links.iter().any(|link| link.count == 0) {
                let left = group.links.iter().filter(|link| link.count > 0).cloned().collect();
                *group = Group::new(left);
            }
        }
        self.bytes = self.groups.iter().map(|group| group.bytes).sum();
        self.recount();
    }

    fn recount(&mut self) {
        self.counts = self.groups.iter().map(|group| group.count).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_points_are_found_for_all_lengths() {
        for length in 0..70 {
            let items: Vec<usize> = (0..length).collect();
            for bound in 0..=length {
                assert_eq!(partition_point(&items, |&item| item < bound), bound);
            }
        }
    }
}
