//! The value of a key: named elements with attributes, and the graph of their vectors.

use std::sync::Arc;

use hnsw::{Graph, Slot, Table};
use keyspace::{OrderedMap, Semantics};

use crate::projection::Projection;
use crate::vector::{Space, Vector};

/// The counters of an `Arc`, and on average the allocator's rounding.
const STRING_OVERHEAD_BYTES: usize = 24;
/// Each zero vector that is not chained takes about a third of one element's links. So at this ratio, they hide an
/// estimated 1 % of the elements from a search through the graph.
const ELEMENTS_PER_ZERO_MIN: usize = 32;

#[derive(Clone)]
pub(crate) struct VectorSet {
    pub(crate) graph: Graph<Space>,
    pub(crate) projection: Option<Projection>,
    /// The element of each slot of the graph.
    pub(crate) elements: Table<Element>,
    pub(crate) slots: OrderedMap<Arc<[u8]>, Slot>,
    /// How many elements have attributes.
    pub(crate) attributed_count: usize,
    /// The slots of the vectors that are all zeros, each with whether it got ordinary links. A search cannot find them,
    /// because they are equally far from all vectors.
    zeros: OrderedMap<Slot, bool>,
    linked_zero_count: usize,
    string_bytes: usize,
}

#[derive(Clone)]
pub(crate) struct Element {
    pub(crate) name: Arc<[u8]>,
    /// Not empty. Filters expect a JSON object.
    pub(crate) attributes: Option<Arc<[u8]>>,
}

impl VectorSet {
    /// A set without elements. The caller must [`Self::push`] one for each node that the graph has already.
    pub(crate) fn new(graph: Graph<Space>, projection: Option<Projection>) -> Self {
        let (elements, slots) = (Table::new(), OrderedMap::default());
        let zeros = OrderedMap::default();
        Self { graph, projection, elements, slots, attributed_count: 0, zeros, linked_zero_count: 0, string_bytes: 0 }
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn slot(&self, name: &[u8]) -> Option<Slot> {
        self.slots.get(name).copied()
    }

    /// Whether a search must compare all elements. Redis and [`Semantics::V2`] link all zero vectors to the same few
    /// elements, which lose their other links. And a search cannot begin in a chain of copies.
    pub(crate) fn needs_scan(&self) -> bool {
        self.linked_zero_count.saturating_sub(1) * ELEMENTS_PER_ZERO_MIN > self.len()
            || self.graph.is_copy(self.graph.top().1)
    }

    fn is_zero(&self, vector: &Vector) -> bool {
        self.graph.space.components(vector).all(|component| component == 0.0)
    }

    pub(crate) fn allocated_bytes(&self) -> usize {
        let matrix_bytes = self.projection.as_ref().map_or(0, |projection| size_of_val(&*projection.matrix));
        let element_bytes = self.len() * size_of::<Element>() + self.slots.allocated_bytes() + self.string_bytes;
        self.graph.allocated_bytes() + matrix_bytes + element_bytes
    }

    /// Adds an element, or replaces its vector. It keeps its attributes unless others are given. Returns whether it is
    /// new.
    pub(crate) fn put(
        &mut self,
        name: &[u8],
        vector: Vector,
        attributes: Option<&[u8]>,
        effort: usize,
        semantics: Semantics,
    ) -> bool {
        let old = self.slot(name).map(|slot| self.remove(slot, semantics));
        if semantics < Semantics::V3 {
            self.graph.insert(name, vector, effort);
        } else {
            let zero = self.zeros.at(0).map(|(slot, _)| *slot);
            self.graph.insert_chained(name, vector, effort, zero);
        }
        let kept = old.as_ref().and_then(Option::as_deref);
        self.push(name, attributes.or(kept).unwrap_or_default());
        old.is_none()
    }

    /// Adds the element of the next slot.
    pub(crate) fn push(&mut self, name: &[u8], attributes: &[u8]) {
        let (slot, name) = (self.elements.len(), Arc::<[u8]>::from(name));
        self.string_bytes += name.len() + STRING_OVERHEAD_BYTES;
        if self.is_zero(&self.graph.nodes[slot].vector) {
            let is_linked = !self.graph.is_copy(slot);
            self.zeros.insert(slot, is_linked);
            self.linked_zero_count += usize::from(is_linked);
        }
        self.slots.insert(Arc::clone(&name), slot);
        self.elements.push(Element { name, attributes: None });
        self.replace_attributes(slot, attributes);
    }

    /// Removes an element, and returns its attributes.
    pub(crate) fn remove(&mut self, slot: Slot, semantics: Semantics) -> Option<Arc<[u8]>> {
        let attributes = self.replace_attributes(slot, b"");
        let name = Arc::clone(&self.elements[slot].name);
        let freed = if semantics < Semantics::V3 {
            self.graph.remove(slot);
            slot
        } else {
            self.graph.remove_chained(slot)
        };
        self.elements[slot] = self.elements[freed].clone();
        self.elements.swap_remove(freed);
        let last = self.elements.len();
        for moved in [slot, freed].into_iter().filter(|moved| *moved < last) {
            self.slots.insert(Arc::clone(&self.elements[moved].name), moved);
        }
        self.slots.remove(&name);
        self.string_bytes -= name.len() + STRING_OVERHEAD_BYTES;
        self.linked_zero_count -= usize::from(self.zeros.remove(&freed) == Some(true));
        if let Some(is_linked) = self.zeros.remove(&last) {
            self.zeros.insert(freed, is_linked);
        }
        attributes
    }

    /// An empty string removes the attributes.
    pub(crate) fn replace_attributes(&mut self, slot: Slot, attributes: &[u8]) -> Option<Arc<[u8]>> {
        let bytes = |text: &Option<Arc<[u8]>>| text.as_ref().map_or(0, |text| text.len() + STRING_OVERHEAD_BYTES);
        let new = (!attributes.is_empty()).then(|| attributes.into());
        let old = &mut self.elements[slot].attributes;
        self.string_bytes = self.string_bytes + bytes(&new) - bytes(old);
        self.attributed_count = self.attributed_count + usize::from(new.is_some()) - usize::from(old.is_some());
        std::mem::replace(old, new)
    }
}
