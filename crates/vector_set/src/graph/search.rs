//! Finds the nodes that are nearest to a vector.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Graph, Link, Slot};
use crate::vector::Vector;

/// Which nodes a search may return.
pub(crate) struct Filtering<'a> {
    pub(crate) accepts: &'a mut dyn FnMut(Slot) -> bool,
    /// The search stops when it has followed the links of this many nodes.
    pub(crate) effort: usize,
}

/// The nearest nodes so far.
struct Nearest {
    heap: BinaryHeap<Link>,
    count: usize,
}

impl Nearest {
    /// Whether there is no room for a node at this distance.
    fn excludes(&self, link: Link) -> bool {
        self.heap.len() == self.count && self.heap.peek().is_some_and(|farthest| *farthest < link)
    }

    fn add(&mut self, link: Link) {
        self.heap.push(link);
        if self.heap.len() > self.count {
            self.heap.pop();
        }
    }
}

impl Graph {
    /// Compares the query with every node. Returns the nearest first.
    pub(crate) fn scan(&self, query: &Vector, count: usize, accepts: &mut dyn FnMut(Slot) -> bool) -> Vec<Link> {
        let mut nearest = Nearest { heap: BinaryHeap::new(), count };
        for link in (0..self.nodes.len()).map(|slot| self.measure(query, slot)) {
            if !nearest.excludes(link) && accepts(link.slot) {
                nearest.add(link);
            }
        }
        nearest.heap.into_sorted_vec()
    }

    /// Like [`Self::scan`], but follows links, and may miss nodes. A higher `count` misses fewer.
    pub(crate) fn search(&self, query: &Vector, count: usize, filtering: &mut Filtering<'_>) -> Vec<Link> {
        if self.nodes.len() as usize <= count {
            return self.scan(query, count, filtering.accepts);
        }
        self.search_layer(query, 0, self.descend(query, 0), count, filtering)
    }

    /// For each layer up to `level` that has nodes: the `count` nodes that are nearest to a new one.
    pub(super) fn candidates(&self, query: &Vector, level: usize, count: usize) -> Vec<(usize, Vec<Link>)> {
        if self.nodes.len() == 0 {
            return Vec::new();
        }
        let (mut entry, mut all) =
            (self.descend(query, level), Filtering { accepts: &mut |_| true, effort: usize::MAX });
        let search = |layer| {
            let found = self.search_layer(query, layer, entry, count, &mut all);
            entry = found[0];
            (layer, found)
        };
        (0..=level.min(self.top().0)).rev().map(search).collect()
    }

    /// Goes from the highest node to ever nearer ones, on the layers above `level`.
    fn descend(&self, query: &Vector, level: usize) -> Link {
        let (top_level, top) = self.top();
        let mut nearest = self.measure(query, top);
        for layer in (level + 1..=top_level).rev() {
            let best =
                |from: Link| self.nodes[from.slot].links(layer).iter().map(|to| self.measure(query, to.slot)).min();
            while let Some(nearer) = best(nearest).filter(|best| best.distance() < nearest.distance()) {
                nearest = nearer;
            }
        }
        nearest
    }

    fn search_layer(
        &self,
        query: &Vector,
        layer: usize,
        entry: Link,
        count: usize,
        filtering: &mut Filtering<'_>,
    ) -> Vec<Link> {
        let mut visited = vec![0u64; (self.nodes.len() as usize).div_ceil(64)];
        let mut visit = |slot: Slot| {
            let (word, bit) = (&mut visited[slot as usize / 64], 1 << (slot % 64));
            std::mem::replace(word, *word | bit) & bit == 0
        };
        let (mut nearest, mut open) = (Nearest { heap: BinaryHeap::new(), count }, BinaryHeap::new());
        let mut reached = vec![(entry.slot, &self.nodes[entry.slot].vector)];
        visit(entry.slot);
        for _ in 0..=filtering.effort {
            // Reading each vector once before any is measured lets the processor wait for all of them at the same time.
            let touched = reached.iter().flat_map(|(_, vector)| vector.bytes.iter().step_by(64).take(8));
            std::hint::black_box(touched.fold(0, |bits, byte| bits ^ byte));
            for (slot, vector) in reached.drain(..) {
                let link = Link::new(self.space.distance(query, vector), slot);
                if !nearest.excludes(link) {
                    open.push(Reverse(link));
                    if (filtering.accepts)(slot) {
                        nearest.add(link);
                    }
                }
            }
            let Some(Reverse(next)) = open.pop().filter(|Reverse(next)| !nearest.excludes(*next)) else { break };
            let neighbours = self.nodes[next.slot].links(layer).iter().filter(|link| visit(link.slot));
            reached.extend(neighbours.map(|link| (link.slot, &self.nodes[link.slot].vector)));
        }
        nearest.heap.into_sorted_vec()
    }
}
