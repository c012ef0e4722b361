//! The index of one VECTOR field.
//!
//! ```text
//! documents:  id --> its vectors                 all that FLAT has; exact searches read it
//! graph:      distinct vector --> its documents  HNSW only; a vector is either waiting or a node
//! ```
//!
//! A write changes only these maps. Background work then links new vectors and unlinks removed ones. Searches see each
//! write at once, because they compare the query with all waiting vectors, and skip nodes that have no document.

mod documents;
mod element;
mod graph;
mod graph_search;
mod owners;
mod sketch;
mod space;
mod sums;
#[cfg(test)]
mod tests;

use module_api::{Budget, Outcome};
use roaring::RoaringBitmap;

use self::documents::Documents;
pub(crate) use self::element::ElementType;
use self::graph::GraphIndex;
pub(crate) use self::graph::{GraphChange, GraphOptions};
use self::graph_search::GraphSearch;
pub(crate) use self::space::{Metric, Space, Vector};

/// Which documents a search may return.
pub(crate) struct Filter<'a> {
    /// If there is a set, no other document is allowed.
    pub(crate) candidates: Option<&'a RoaringBitmap>,
    /// A further condition. It is slow, so a search asks it only about documents that would be results.
    pub(crate) accepts: &'a dyn Fn(u32) -> bool,
    /// Whether the search must not use the graph (HYBRID_POLICY ADHOC_BF).
    pub(crate) is_exact: bool,
}

impl Filter<'_> {
    fn is_candidate(&self, document: u32) -> bool {
        self.candidates.is_none_or(|candidates| candidates.contains(document))
    }
}

/// The vectors of all documents. A clone is a cheap snapshot.
#[derive(Clone)]
pub(crate) struct VectorIndex {
    documents: Documents,
    graph: Option<GraphIndex>,
}

impl VectorIndex {
    /// An empty index. Without options for a graph it is FLAT.
    pub(crate) fn new(space: Space, graph: Option<GraphOptions>) -> Self {
        Self { documents: Documents::new(space), graph: graph.map(|options| GraphIndex::new(space, options)) }
    }

    /// Replaces the vectors of a document. Without vectors, it removes the document. It changes no link of the graph.
    pub(crate) fn set(&mut self, document: u32, mut vectors: Vec<Vector>) {
        vectors.sort_unstable();
        vectors.dedup();
        let old = self.documents.vectors(document);
        if old == vectors {
            return;
        }
        if let Some(graph) = &mut self.graph {
            old.iter().filter(|old| vectors.binary_search(old).is_err()).for_each(|old| graph.remove(old, document));
            vectors.iter_mut().for_each(|vector| *vector = graph.add(vector, document));
        }
        self.documents.set(document, vectors);
    }

    /// Whether [`Self::plan`] has a change.
    pub(crate) fn has_work(&self) -> bool {
        self.graph.as_ref().is_some_and(GraphIndex::has_work)
    }

    /// Prepares to link one waiting vector or to unlink one removed vector. This is the slow part.
    pub(crate) fn plan(&self) -> Option<GraphChange> {
        self.graph.as_ref()?.plan()
    }

    /// Makes a planned change. If the index has changed since the plan, it does nothing, and the work remains.
    pub(crate) fn apply(&mut self, change: GraphChange) {
        if let Some(graph) = &mut self.graph {
            graph.apply(change);
        }
    }

    /// How many distinct vectors wait to be linked into the graph.
    pub(crate) fn waiting_count(&self) -> usize {
        self.graph.as_ref().map_or(0, |graph| graph.waiting.len())
    }

    /// How many documents have a vector.
    #[cfg(test)]
    fn len(&self) -> usize {
        self.documents.len()
    }

    /// The approximate memory of the index.
    pub(crate) fn allocated_bytes(&self) -> usize {
        let vector_count = self.documents.vector_count();
        self.documents.allocated_bytes()
            + match &self.graph {
                Some(graph) => graph.allocated_bytes(vector_count),
                None => vector_count * self.documents.space.allocated_bytes(),
            }
    }

    /// How many nodes of the graph wait to be unlinked.
    pub(crate) fn removed_count(&self) -> usize {
        self.graph.as_ref().map_or(0, |graph| graph.removed.len())
    }

    /// The memory of those nodes, and of the room for documents without a vector.
    pub(crate) fn spare_bytes(&self) -> usize {
        self.documents.spare_bytes() + self.graph.as_ref().map_or(0, GraphIndex::removed_bytes)
    }

    /// The exact distance of the nearest vector of a document.
    pub(crate) fn distance(&self, document: u32, query: &Vector) -> Option<f64> {
        self.documents.distance(document, query)
    }

    /// The `k` nearest allowed documents, or all if there are fewer. They are ordered by distance, with NaN last, and
    /// then by id.
    pub(crate) fn nearest(
        &self,
        query: &Vector,
        k: usize,
        ef_runtime: Option<usize>,
        filter: &Filter<'_>,
        budget: &Budget<'_>,
    ) -> Outcome<Vec<(u32, f64)>> {
        if k == 0 {
            return Ok(Vec::new());
        }
        if let Some(search) = self.graph_search(query, filter, budget)
            && let Some(found) = search.nearest(k, ef_runtime)?
        {
            return Ok(found);
        }
        self.documents.nearest(query, k, filter, budget)
    }

    /// The allowed documents whose distance is at most `radius`, in any order.
    pub(crate) fn within(
        &self,
        query: &Vector,
        radius: f64,
        epsilon: Option<f64>,
        filter: &Filter<'_>,
        budget: &Budget<'_>,
    ) -> Outcome<Vec<(u32, f64)>> {
        if let Some(search) = self.graph_search(query, filter, budget)
            && let Some(found) = search.within(radius, epsilon)?
        {
            return Ok(found);
        }
        self.documents.within(query, radius, filter, budget)
    }

    fn graph_search<'a>(
        &'a self,
        query: &'a Vector,
        filter: &'a Filter<'a>,
        budget: &'a Budget<'a>,
    ) -> Option<GraphSearch<'a>> {
        let index = self.graph.as_ref().filter(|_| !filter.is_exact && self.documents.space.is_navigable(query))?;
        Some(GraphSearch { index, documents: &self.documents, query, filter, budget })
    }
}
