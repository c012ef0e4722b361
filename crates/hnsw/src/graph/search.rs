//! Finds the nodes that are nearest to a vector.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::probe::Probe;
use super::{Graph, Link, Slot};
use crate::{Origin, Space};

/// Gathers the results of a search, and decides how far it goes.
pub trait Collector {
    /// Whether a node is too far away to be a result or to lead to one. Then every farther node is too, from now on.
    fn excludes(&self, link: Link) -> bool;

    /// Gets each node that the search reaches and that is not excluded, once.
    fn add(&mut self, link: Link);

    /// Whether the search may follow the links of another node. Gets the number of nodes visited since the last call.
    fn proceeds(&mut self, visited_count: usize) -> bool;
}

/// Which nodes a search may return.
pub struct Filtering<'a> {
    /// Whether the node in a slot may be a result.
    pub accepts: &'a mut dyn FnMut(Slot) -> bool,
    /// The search stops when it has followed the links of this many nodes.
    pub effort: usize,
}

/// The nearest nodes so far.
pub struct Nearest {
    heap: BinaryHeap<Link>,
    count: usize,
}

impl Nearest {
    /// Keeps at most `count` nodes.
    pub fn new(count: usize) -> Self {
        Self { heap: BinaryHeap::new(), count }
    }

    /// Whether there is no room for a node at this distance.
    #[inline]
    pub fn excludes(&self, link: Link) -> bool {
        self.heap.len() == self.count && self.heap.peek().is_some_and(|farthest| *farthest < link)
    }

    /// Adds a node. If there is no room, the farthest one leaves.
    #[inline]
    pub fn add(&mut self, link: Link) {
        if self.heap.len() < self.count {
            self.heap.push(link);
        } else if let Some(mut farthest) = self.heap.peek_mut().filter(|farthest| link < **farthest) {
            *farthest = link;
        }
    }

    /// The nodes, nearest first.
    pub fn into_sorted(self) -> Vec<Link> {
        self.heap.into_sorted_vec()
    }
}

/// Collects the nearest nodes that a [`Filtering`] accepts.
struct NearestAccepted<F> {
    nearest: Nearest,
    accepts: F,
    remaining_effort: usize,
}

impl<F: FnMut(Slot) -> bool> Collector for NearestAccepted<F> {
    fn excludes(&self, link: Link) -> bool {
        self.nearest.excludes(link)
    }

    fn add(&mut self, link: Link) {
        if (self.accepts)(link.slot) {
            self.nearest.add(link);
        }
    }

    fn proceeds(&mut self, _: usize) -> bool {
        self.remaining_effort.checked_sub(1).map(|rest| self.remaining_effort = rest).is_some()
    }
}

impl<S: Space> Graph<S> {
    /// Compares the query with every node. Returns the nearest first.
    pub fn scan(&self, query: &S::Vector, count: usize, accepts: &mut dyn FnMut(Slot) -> bool) -> Vec<Link> {
        let mut nearest = Nearest::new(count);
        for (slot, node) in (0..).zip(self.nodes.iter()) {
            let link = Link::new(self.space.distance(Origin::Query, query, &node.vector), slot);
            if !nearest.excludes(link) && accepts(slot) {
                nearest.add(link);
            }
        }
        nearest.into_sorted()
    }

    /// Like [`Self::scan`], but follows links, and may miss nodes. A higher `count` misses fewer. It leaves out
    /// [copies](Self::copies_of).
    pub fn search(&self, query: &S::Vector, count: usize, filtering: &mut Filtering<'_>) -> Vec<Link> {
        let Filtering { accepts, effort } = filtering;
        let mut collector = NearestAccepted { nearest: Nearest::new(count), accepts, remaining_effort: *effort };
        let skips = |slot| self.is_dead_end(slot);
        if let Some(entry) = self.entry(Origin::Query, query, 0, skips) {
            self.search_layer(Origin::Query, query, (0, entry), skips, &mut collector);
        }
        collector.nearest.into_sorted()
    }

    /// Follows the links of layer 0, nearest node first, until the collector excludes all that remain.
    pub fn explore(&self, query: &S::Vector, collector: &mut impl Collector) {
        if let Some(entry) = self.entry(Origin::Query, query, 0, |_| false) {
            self.search_layer(Origin::Query, query, (0, entry), |_| false, collector);
        }
    }

    /// For each layer up to `level` that has nodes, from the highest: the nodes that are nearest to a new one.
    pub(super) fn candidates(
        &self,
        new: &S::Vector,
        level: usize,
        effort: usize,
        skips: impl Fn(Slot) -> bool,
    ) -> Vec<(usize, Vec<Link>)> {
        let Some(mut entry) = self.entry(Origin::Node, new, level, &skips) else { return Vec::new() };
        let search = |layer| {
            let nearest = Nearest::new(effort.max(self.new_links()));
            let mut all = NearestAccepted { nearest, accepts: |_| true, remaining_effort: usize::MAX };
            self.search_layer(Origin::Node, new, (layer, entry), &skips, &mut all);
            let found = all.nearest.into_sorted();
            entry = found[0].slot;
            (layer, found)
        };
        (0..=level.min(self.top().0)).rev().map(search).collect()
    }

    /// Where a search of the layer `level` begins; `None` in an empty graph.
    fn entry(&self, origin: Origin, from: &S::Vector, level: usize, skips: impl Fn(Slot) -> bool) -> Option<Slot> {
        let entry = (!self.nodes.is_empty()).then(|| self.descend(origin, from, level))?;
        Some(std::iter::once(entry).chain(0..self.nodes.len()).find(|slot| !skips(*slot)).unwrap_or(entry))
    }

    /// Goes from the highest node to ever nearer ones, on the layers above `level`.
    fn descend(&self, origin: Origin, from: &S::Vector, level: usize) -> Slot {
        let (top_level, top) = self.top();
        let mut nearest = Link::new(self.space.distance(origin, from, &self.nodes[top].vector), top);
        if top_level <= level {
            return top;
        }
        // One probe serves all layers, because a node that was visited before is no nearer than `nearest`.
        let mut probe = Probe::new(self, origin, from, top);
        for layer in (level + 1..=top_level).rev() {
            loop {
                probe.visit_neighbours(nearest.slot, layer, |bound| bound > nearest);
                let best = probe.measure().min();
                let Some(nearer) = best.filter(|best| best.distance() < nearest.distance()) else { break };
                nearest = nearer;
            }
        }
        nearest.slot
    }

    fn search_layer(
        &self,
        origin: Origin,
        from: &S::Vector,
        (layer, entry): (usize, Slot),
        skips: impl Fn(Slot) -> bool,
        collector: &mut impl Collector,
    ) {
        let (mut probe, mut open, mut visited_count) = (Probe::new(self, origin, from, entry), BinaryHeap::new(), 1);
        loop {
            for link in probe.measure() {
                if !collector.excludes(link) && (link.slot == entry || !skips(link.slot)) {
                    open.push(Reverse(link));
                    collector.add(link);
                }
            }
            if !collector.proceeds(visited_count) {
                break;
            }
            let Some(Reverse(next)) = open.pop().filter(|Reverse(next)| !collector.excludes(*next)) else { break };
            visited_count = probe.visit_neighbours(next.slot, layer, |bound| collector.excludes(bound));
        }
    }
}
