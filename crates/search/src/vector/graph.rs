//! The HNSW graph of a field, and the work that keeps it up to date.
//!
//! ```text
//! add --> waiting --(link)--> node --(its last document leaves)--> removed --(unlink)--> gone
//!                              ^------------(add again)---------------'
//! ```
//!
//! Equal vectors share one node, so duplicates cannot crowd out the other neighbours of a node. A removed node still
//! guides searches until it is unlinked.

use hnsw::{Change, Graph, Slot, Space as _, Table};
use keyspace::OrderedMap;

use super::owners::Owners;
use super::{Space, Vector};

/// Waiting vectors slow down every search, so they come first, unless more than one node in so many is removed.
const NODES_PER_REMOVED_MIN: usize = 8;

/// The options of HNSW in FT.CREATE.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct GraphOptions {
    /// How many links a new node gets on each layer.
    pub(crate) m: usize,
    /// How many candidates a new node gets on each layer.
    pub(crate) ef_construction: usize,
    /// How many candidates a KNN search keeps, unless the query has its own number.
    pub(crate) ef_runtime: usize,
    /// How far a range search looks beyond its radius, as a fraction of it, unless the query has its own number.
    pub(crate) epsilon: f64,
}

/// One planned step of background work.
pub(crate) struct GraphChange {
    /// The version of the index that the plan is for.
    version: u64,
    task: Task,
    change: Change<Vector>,
}

enum Task {
    Link(Vector),
    Unlink(Slot),
}

/// The distinct vectors of a field. Each is a key of exactly one of `slots`, `waiting` and `unlinkable`.
#[derive(Clone)]
pub(super) struct GraphIndex {
    pub(super) options: GraphOptions,
    pub(super) graph: Graph<Space>,
    /// The documents of each slot of the graph.
    pub(super) owners: Table<Owners>,
    slots: OrderedMap<Vector, Slot>,
    /// The nodes that have no documents.
    pub(super) removed: OrderedMap<Slot, ()>,
    pub(super) waiting: OrderedMap<Vector, Owners>,
    /// The vectors that never become nodes, such as those with NaN.
    pub(super) unlinkable: OrderedMap<Vector, Owners>,
    /// Counts the changes.
    version: u64,
}

impl GraphIndex {
    pub(super) fn new(space: Space, options: GraphOptions) -> Self {
        Self {
            options,
            graph: Graph::new(space, options.m.max(2)),
            owners: Table::new(),
            slots: OrderedMap::default(),
            removed: OrderedMap::default(),
            waiting: OrderedMap::default(),
            unlinkable: OrderedMap::default(),
            version: 0,
        }
    }

    /// The approximate memory, if the documents have so many vectors.
    pub(super) fn allocated_bytes(&self, vector_count: usize) -> usize {
        let outside_count = self.waiting.len() + self.unlinkable.len();
        let duplicate_count = vector_count - outside_count - self.live_count();
        let map_bytes = self.slots.allocated_bytes()
            + self.removed.allocated_bytes()
            + self.waiting.allocated_bytes()
            + self.unlinkable.allocated_bytes();
        let owner_bytes = self.slots.len() * size_of::<Owners>() + duplicate_count * 2 * size_of::<u32>();
        self.graph.allocated_bytes() + outside_count * self.graph.space.allocated_bytes() + map_bytes + owner_bytes
    }

    /// The memory of the nodes that wait to be unlinked.
    pub(super) fn removed_bytes(&self) -> usize {
        let all_bytes = self.graph.allocated_bytes() + self.slots.allocated_bytes();
        (all_bytes / self.slots.len().max(1) + size_of::<Owners>()) * self.removed.len()
            + self.removed.allocated_bytes()
    }

    /// How many nodes have documents.
    pub(super) fn live_count(&self) -> usize {
        self.slots.len() - self.removed.len()
    }

    /// Records that a document has a vector. Returns the index's copy of it, so that equal vectors share their memory.
    pub(super) fn add(&mut self, vector: &Vector, document: u32) -> Vector {
        self.version += 1;
        if let Some(&slot) = self.slots.get(vector) {
            self.owners[slot].insert(document);
            self.removed.remove(&slot);
            return self.graph.nodes[slot].vector.clone();
        }
        let outside = self.outside_mut(vector);
        let (rank, is_known) = outside.rank(vector);
        let shared = outside.at(rank).filter(|_| is_known).map_or(vector, |(known, _)| known).clone();
        // Taking the set out of the map avoids a copy on write.
        let mut owners = if is_known { outside.remove(vector).unwrap_or_default() } else { Owners::None };
        owners.insert(document);
        outside.insert(shared.clone(), owners);
        shared
    }

    /// Records that a document no longer has a vector, which came from [`Self::add`].
    pub(super) fn remove(&mut self, vector: &Vector, document: u32) {
        self.version += 1;
        if let Some(&slot) = self.slots.get(vector) {
            self.owners[slot].remove(document);
            if self.owners[slot].is_empty() {
                self.removed.insert(slot, ());
            }
            return;
        }
        let outside = self.outside_mut(vector);
        let mut owners = outside.remove(vector).unwrap_or_default();
        owners.remove(document);
        if !owners.is_empty() {
            outside.insert(vector.clone(), owners);
        }
    }

    pub(super) fn has_work(&self) -> bool {
        !self.waiting.is_empty() || !self.removed.is_empty()
    }

    pub(super) fn plan(&self) -> Option<GraphChange> {
        let has_few_removed = self.removed.len() * NODES_PER_REMOVED_MIN <= self.slots.len();
        let (task, change) = if let Some((vector, _)) = self.waiting.last().filter(|_| has_few_removed) {
            let name = self.graph.space.elements(vector);
            let change = self.graph.plan_insertion(name, vector.clone(), self.options.ef_construction);
            (Task::Link(vector.clone()), change)
        } else {
            // With the highest removed slot first, the node that moves into it is never a removed one.
            let (&slot, ()) = self.removed.last()?;
            (Task::Unlink(slot), self.graph.plan_removal(slot))
        };
        Some(GraphChange { version: self.version, task, change })
    }

    pub(super) fn apply(&mut self, GraphChange { version, task, change }: GraphChange) {
        if version != self.version {
            return;
        }
        self.version += 1;
        match task {
            Task::Link(vector) => {
                let owners = self.waiting.remove(&vector).expect("the plan is for this version");
                self.slots.insert(vector, self.owners.len());
                self.owners.push(owners);
                self.graph.apply(change);
            }
            Task::Unlink(slot) => {
                self.slots.remove(&self.graph.nodes[slot].vector);
                self.removed.remove(&slot);
                self.owners.swap_remove(slot);
                self.graph.apply(change);
                if let Some(moved) = self.graph.nodes.get(slot) {
                    self.slots.insert(moved.vector.clone(), slot);
                }
            }
        }
    }

    /// The map for a vector that is not a node.
    fn outside_mut(&mut self, vector: &Vector) -> &mut OrderedMap<Vector, Owners> {
        if self.graph.space.is_navigable(vector) { &mut self.waiting } else { &mut self.unlinkable }
    }
}
