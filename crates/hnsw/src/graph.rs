//! A hierarchical navigable small world graph (Malkov and Yashunin, 2016), with removal.
//!
//! Each node has a level, and links to near nodes on each layer up to that level. A search descends from the highest
//! node. As in Redis, every link has its reverse, so a removal finds all links to a node without a scan.
//!
//! Slots are dense: the last node moves into the slot of a removed one. Equal distances are ordered by slot.
//!
//! A change has two steps. Planning computes all distances and only reads the graph. Applying stores the new links.

mod copies;
mod draft;
mod link;
mod linking;
mod probe;
mod search;

use std::sync::Arc;

use keyspace::{OrderedMap, murmur64};

use self::draft::{Draft, NewLinks, with_link, without_link};
pub use self::link::{Link, Slot};
pub use self::search::{Collector, Filtering, Nearest};
use crate::space::{Origin, Space};
use crate::table::Table;

/// The highest level of a node.
pub const LEVEL_MAX: usize = 16;
/// A higher M acts as this one, because the time of a change grows with its square.
const DEGREE_MAX: usize = 128;

/// A vector and its links.
#[derive(Clone)]
pub struct Node<V> {
    /// The vector.
    pub vector: V,
    /// The links on layer 0. On each layer the nearest is first.
    base: Arc<[Link]>,
    /// The links on the higher layers, which few nodes have.
    upper: Box<[Arc<[Link]>]>,
}

impl<V> Node<V> {
    fn new(vector: V, level: usize) -> Self {
        Self { vector, base: Arc::default(), upper: vec![Arc::default(); level].into() }
    }

    /// The highest layer that has the node.
    pub fn level(&self) -> usize {
        self.upper.len()
    }

    /// The links on a layer up to [`Self::level`], nearest first.
    pub fn links(&self, layer: usize) -> &[Link] {
        layer.checked_sub(1).map_or(&self.base, |upper| &self.upper[upper])
    }
}

/// A planned insertion or removal. It is valid until the graph changes.
pub struct Change<V> {
    node: NodeChange<V>,
    links: NewLinks,
}

enum NodeChange<V> {
    Insert(Node<V>),
    Remove(Slot),
}

/// The nodes of all layers.
#[derive(Clone)]
pub struct Graph<S: Space> {
    /// Defines the vectors and their distance.
    pub space: S,
    /// The option M: how many links a new node gets on each layer.
    pub degree: usize,
    /// The node in each slot. Only the graph may change them.
    pub nodes: Table<Node<S::Vector>>,
    /// The levels and slots of the nodes above layer 0. A search begins at the last one.
    raised: OrderedMap<(usize, Slot), ()>,
    link_count: usize,
}

impl<S: Space> Graph<S> {
    /// A graph without nodes.
    pub fn new(space: S, degree: usize) -> Self {
        Self { space, degree, nodes: Table::new(), raised: OrderedMap::default(), link_count: 0 }
    }

    /// Builds a graph from the vector of each node, and the slots of its neighbours on each layer. `None` if a link
    /// lacks its reverse, leads nowhere or to its own node, or occurs twice.
    pub fn restore(space: S, degree: usize, saved: &[(S::Vector, Vec<Vec<Slot>>)]) -> Option<Self> {
        let mut graph = Self::new(space, degree);
        for (vector, layers) in saved {
            graph.push(Node::new(vector.clone(), layers.len() - 1));
        }
        for (slot, (vector, layers)) in (0..).zip(saved) {
            for (layer, neighbours) in layers.iter().enumerate() {
                let has_reverse =
                    |other: &Slot| saved[*other as usize].1.get(layer).is_some_and(|of| of.contains(&slot));
                neighbours.iter().all(|other| *other != slot && has_reverse(other)).then_some(())?;
                let mut links: Vec<_> = neighbours.iter().map(|other| graph.measure(vector, *other)).collect();
                links.sort_unstable();
                links.is_sorted_by(|one, next| one < next).then_some(())?;
                graph.set_links(slot, layer, links.into());
            }
        }
        Some(graph)
    }

    /// The approximate memory of the nodes, with their vectors and links.
    pub fn allocated_bytes(&self) -> usize {
        const COUNTERS_BYTES: usize = size_of::<[usize; 2]>();
        let node_bytes = size_of::<Node<S::Vector>>() + self.space.vector_bytes() + 2 * COUNTERS_BYTES;
        self.nodes.len() as usize * node_bytes + self.link_count * size_of::<Link>() + 2 * self.raised.allocated_bytes()
    }

    /// The highest level, and the slot of a node that has it.
    pub fn top(&self) -> (usize, Slot) {
        self.raised.last().map_or((0, 0), |(top, ())| *top)
    }

    /// Adds a node in the next slot. `effort` is how many candidates it gets on each layer. Its level derives from its
    /// name, and not from the log entry, so that a server that follows the change feed builds the same graph.
    pub fn insert(&mut self, name: &[u8], vector: S::Vector, effort: usize) {
        self.apply(self.plan_insertion(name, vector, effort));
    }

    /// Removes a node. The last node moves into its slot.
    pub fn remove(&mut self, slot: Slot) {
        self.apply(self.plan_removal(slot));
    }

    /// The slow part of [`Self::insert`].
    pub fn plan_insertion(&self, name: &[u8], vector: S::Vector, effort: usize) -> Change<S::Vector> {
        let level = level_of(name);
        let candidates = self.candidates(&vector, level, effort, |_| false);
        self.plan_links(vector, level, candidates, |_| false)
    }

    fn plan_links(
        &self,
        vector: S::Vector,
        level: usize,
        candidates: Vec<(usize, Vec<Link>)>,
        is_copy: impl Fn(Slot) -> bool,
    ) -> Change<S::Vector> {
        let mut draft = Draft::new(self);
        for (layer, candidates) in candidates {
            draft.connect(&vector, layer, &candidates, &is_copy);
        }
        Change { node: NodeChange::Insert(Node::new(vector, level)), links: draft.finish() }
    }

    /// The slow part of [`Self::remove`].
    pub fn plan_removal(&self, slot: Slot) -> Change<S::Vector> {
        let mut draft = Draft::new(self);
        (0..=self.nodes[slot].level()).for_each(|layer| draft.bypass(slot, layer));
        Change { node: NodeChange::Remove(slot), links: draft.finish() }
    }

    /// Makes a change that was planned for the current state of the graph. It computes no distance.
    pub fn apply(&mut self, change: Change<S::Vector>) {
        match change.node {
            NodeChange::Insert(node) => {
                self.push(node);
                self.store(change.links);
            }
            NodeChange::Remove(slot) => {
                self.store(change.links);
                self.swap_remove(slot);
            }
        }
    }

    fn store(&mut self, links: NewLinks) {
        links.into_iter().for_each(|((slot, layer), links)| self.set_links(slot, layer, links));
    }

    /// Removes a node that has no links.
    fn swap_remove(&mut self, slot: Slot) {
        let (last, level) = (self.nodes.len() - 1, self.nodes.swap_remove(slot).level());
        self.raised.remove(&(level, slot));
        if slot == last {
            return;
        }
        let moved = self.nodes[slot].clone();
        if self.raised.remove(&(moved.level(), last)).is_some() {
            self.raised.insert((moved.level(), slot), ());
        }
        for layer in 0..=moved.level() {
            for link in moved.links(layer) {
                let others = without_link(self.nodes[link.slot].links(layer), last);
                self.set_links(link.slot, layer, with_link(&others, link.with_slot(slot)));
            }
        }
    }

    fn new_links(&self) -> usize {
        self.degree.min(DEGREE_MAX)
    }

    fn measure(&self, from: &S::Vector, to: Slot) -> Link {
        Link::new(self.space.distance(Origin::Node, from, &self.nodes[to].vector), to)
    }

    fn push(&mut self, node: Node<S::Vector>) {
        let slot = self.nodes.len();
        if node.level() > 0 {
            self.raised.insert((node.level(), slot), ());
        }
        self.nodes.push(node);
    }

    fn set_links(&mut self, slot: Slot, layer: usize, links: Arc<[Link]>) {
        let node = &mut self.nodes[slot];
        self.link_count = self.link_count + links.len() - node.links(layer).len();
        *layer.checked_sub(1).map_or(&mut node.base, |upper| &mut node.upper[upper]) = links;
    }
}

fn level_of(name: &[u8]) -> usize {
    murmur64(name, 1).leading_zeros() as usize / 4
}
