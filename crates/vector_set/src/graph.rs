//! A hierarchical navigable small world graph (Malkov and Yashunin, 2016), with removal.
//!
//! Each node has a level, and links to near nodes on each layer up to that level. A search descends from the highest
//! node. As in Redis, every link has its reverse, so a removal finds all links to a node without a scan.
//!
//! Slots are dense: the last node moves into the slot of a removed one. Equal distances are ordered by slot.

mod linking;
mod search;

use std::cmp::Ordering;
use std::sync::Arc;

use keyspace::{OrderedMap, murmur64};

pub(crate) use self::search::Filtering;
use crate::table::Table;
use crate::vector::{Space, Vector};

pub(crate) const LEVEL_MAX: usize = 16;
/// A higher M acts as this one, because the time of a change grows with its square.
const DEGREE_MAX: usize = 128;

/// The position of a node.
pub(crate) type Slot = u32;

/// A node, and its distance from another node or from a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    /// The bits of a distance, which is not negative. They sort as the distances do.
    distance_bits: u32,
    pub(crate) slot: Slot,
}

impl Link {
    fn new(distance: f32, slot: Slot) -> Self {
        Self { distance_bits: distance.to_bits(), slot }
    }

    pub(crate) fn distance(self) -> f32 {
        f32::from_bits(self.distance_bits)
    }
}

impl Ord for Link {
    fn cmp(&self, other: &Self) -> Ordering {
        let key = |link: &Self| u64::from(link.distance_bits) << 32 | u64::from(link.slot);
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for Link {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) vector: Vector,
    /// The links on layer 0. On each layer the nearest is first.
    base: Arc<[Link]>,
    /// The links on the higher layers, which few nodes have.
    upper: Box<[Arc<[Link]>]>,
}

impl Node {
    fn new(vector: Vector, level: usize) -> Self {
        Self { vector, base: Arc::default(), upper: vec![Arc::default(); level].into() }
    }

    pub(crate) fn level(&self) -> usize {
        self.upper.len()
    }

    pub(crate) fn links(&self, layer: usize) -> &[Link] {
        layer.checked_sub(1).map_or(&self.base, |upper| &self.upper[upper])
    }

    fn is_linked(&self, layer: usize, slot: Slot) -> bool {
        self.links(layer).iter().any(|link| link.slot == slot)
    }
}

#[derive(Clone)]
pub(crate) struct Graph {
    pub(crate) space: Space,
    /// The option M: how many links a new node gets on each layer.
    pub(crate) degree: usize,
    pub(crate) nodes: Table<Node>,
    /// The levels and slots of the nodes above layer 0. A search begins at the last one.
    raised: OrderedMap<(usize, Slot), ()>,
    link_count: usize,
}

impl Graph {
    pub(crate) fn new(space: Space, degree: usize) -> Self {
        Self { space, degree, nodes: Table::new(), raised: OrderedMap::default(), link_count: 0 }
    }

    /// Builds a graph from the vector of each node, and the slots of its neighbours on each layer. `None` if a link
    /// lacks its reverse, leads nowhere or to its own node, or occurs twice.
    pub(crate) fn restore(space: Space, degree: usize, saved: &[(Vector, Vec<Vec<Slot>>)]) -> Option<Self> {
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

    pub(crate) fn allocated_bytes(&self) -> usize {
        const COUNTERS_BYTES: usize = size_of::<[usize; 2]>();
        let node_bytes = size_of::<Node>() + self.space.vector_bytes() + 2 * COUNTERS_BYTES;
        self.nodes.len() as usize * node_bytes + self.link_count * size_of::<Link>() + 2 * self.raised.allocated_bytes()
    }

    /// The highest level, and the slot of a node that has it.
    pub(crate) fn top(&self) -> (usize, Slot) {
        self.raised.last().map_or((0, 0), |(top, ())| *top)
    }

    /// Adds a node in the next slot. `effort` is how many candidates it gets on each layer. Its level derives from its
    /// name, and not from the log entry, so that a server that follows the change feed builds the same graph.
    pub(crate) fn insert(&mut self, name: &[u8], vector: Vector, effort: usize) {
        let level = murmur64(name, 1).leading_zeros() as usize / 4;
        let candidates = self.candidates(&vector, level, effort.max(self.new_links()));
        let slot = self.push(Node::new(vector, level));
        for (layer, candidates) in candidates {
            self.connect(slot, layer, &candidates);
        }
    }

    /// Removes a node. The last node moves into its slot.
    pub(crate) fn remove(&mut self, slot: Slot) {
        (0..=self.nodes[slot].level()).for_each(|layer| self.bypass(slot, layer));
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
                self.remove_link(link.slot, layer, last);
                self.add_link(link.slot, layer, Link { slot, ..*link });
            }
        }
    }

    fn new_links(&self) -> usize {
        self.degree.min(DEGREE_MAX)
    }

    fn measure(&self, from: &Vector, to: Slot) -> Link {
        Link::new(self.space.distance(from, &self.nodes[to].vector), to)
    }

    fn push(&mut self, node: Node) -> Slot {
        let slot = self.nodes.len();
        if node.level() > 0 {
            self.raised.insert((node.level(), slot), ());
        }
        self.nodes.push(node);
        slot
    }

    /// Adds one direction of a link.
    fn add_link(&mut self, slot: Slot, layer: usize, link: Link) {
        let links = self.nodes[slot].links(layer);
        let (nearer, farther) = links.split_at(links.partition_point(|other| *other < link));
        self.set_links(slot, layer, nearer.iter().chain([&link]).chain(farther).copied().collect());
    }

    /// Removes one direction of a link.
    fn remove_link(&mut self, slot: Slot, layer: usize, to: Slot) {
        let kept = self.nodes[slot].links(layer).iter().copied().filter(|link| link.slot != to);
        self.set_links(slot, layer, kept.collect());
    }

    fn set_links(&mut self, slot: Slot, layer: usize, links: Arc<[Link]>) {
        let node = &mut self.nodes[slot];
        self.link_count = self.link_count + links.len() - node.links(layer).len();
        *layer.checked_sub(1).map_or(&mut node.base, |upper| &mut node.upper[upper]) = links;
    }
}
