//! Measures the neighbours of one node after another, each at most once, with few waits for memory.

use super::{Graph, Link, Slot};
use crate::{Origin, Space, prefetch};

/// The state of one search for the nodes near a vector.
pub(super) struct Probe<'a, S: Space> {
    graph: &'a Graph<S>,
    origin: Origin,
    from: &'a S::Vector,
    /// A bit for each slot.
    visited: Vec<u64>,
    /// The nodes that the last visit has left to measure.
    reached: Vec<(Slot, &'a S::Vector)>,
}

impl<'a, S: Space> Probe<'a, S> {
    /// A probe that has reached the node `entry`.
    pub(super) fn new(graph: &'a Graph<S>, origin: Origin, from: &'a S::Vector, entry: Slot) -> Self {
        let mut visited = vec![0; (graph.nodes.len() as usize).div_ceil(64)];
        visit(&mut visited, entry);
        Self { graph, origin, from, visited, reached: vec![(entry, &graph.nodes[entry].vector)] }
    }

    /// Reaches the unvisited neighbours of a node, except those whose lower bound is excluded. Returns how many it has
    /// visited.
    pub(super) fn visit_neighbours(&mut self, of: Slot, layer: usize, excludes: impl Fn(Link) -> bool) -> usize {
        let Graph { space, nodes, .. } = self.graph;
        let neighbours = nodes[of].links(layer).iter().filter(|link| visit(&mut self.visited, link.slot));
        self.reached.clear();
        self.reached.extend(neighbours.map(|link| (link.slot, &nodes[link.slot].vector)));
        let visited_count = self.reached.len();
        if !space.sketch(self.from).is_empty() {
            prefetch(self.reached.iter().map(|(_, vector)| space.sketch(vector)));
            let bound = |slot, vector| Link::new(space.lower_bound(self.origin, self.from, vector), slot);
            self.reached.retain(|(slot, vector)| !excludes(bound(*slot, vector)));
        }
        prefetch(self.reached.iter().map(|(_, vector)| space.elements(vector)));
        visited_count
    }

    /// The distances of the reached nodes.
    pub(super) fn measure(&self) -> impl Iterator<Item = Link> {
        let distance = |vector| self.graph.space.distance(self.origin, self.from, vector);
        self.reached.iter().map(move |(slot, vector)| Link::new(distance(vector), *slot))
    }
}

/// Marks a slot, and returns whether it was unmarked.
#[inline]
fn visit(visited: &mut [u64], slot: Slot) -> bool {
    let (word, bit) = (&mut visited[slot as usize / 64], 1 << (slot % 64));
    std::mem::replace(word, *word | bit) & bit == 0
}
