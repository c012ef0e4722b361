//! The vectors of each document, and exact searches over them.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::sync::Arc;

use hnsw::{Space as _, Table, prefetch};
use module_api::{Budget, Outcome};

use super::{Filter, Space, Vector};

/// How many documents a scan loads into the processor's cache at the same time.
const BATCH_LEN: usize = 16;

/// An item and its distance from a query. Hits are ordered by distance, with NaN last, and then by item.
#[derive(Clone, Copy)]
pub(super) struct Hit<T> {
    pub(super) distance: f64,
    pub(super) item: T,
}

impl<T: Ord> Ord for Hit<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.distance.total_cmp(&other.distance).then_with(|| self.item.cmp(&other.item))
    }
}

impl<T: Ord> PartialOrd for Hit<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T: Ord> PartialEq for Hit<T> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<T: Ord> Eq for Hit<T> {}

#[derive(Clone)]
enum Vectors {
    One(Vector),
    /// None, or at least two.
    Other(Arc<[Vector]>),
}

impl Vectors {
    fn as_slice(&self) -> &[Vector] {
        match self {
            Self::One(vector) => std::slice::from_ref(vector),
            Self::Other(vectors) => vectors,
        }
    }
}

/// The vectors by document id.
#[derive(Clone)]
pub(super) struct Documents {
    pub(super) space: Space,
    table: Table<Vectors>,
    len: usize,
    vector_count: usize,
}

impl Documents {
    pub(super) fn new(space: Space) -> Self {
        Self { space, table: Table::new(), len: 0, vector_count: 0 }
    }

    /// How many documents have a vector.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn vector_count(&self) -> usize {
        self.vector_count
    }

    /// The memory without the elements of the vectors.
    pub(super) fn allocated_bytes(&self) -> usize {
        self.table.len() as usize * size_of::<Vectors>() + (self.vector_count - self.len) * size_of::<Vector>()
    }

    pub(super) fn spare_bytes(&self) -> usize {
        (self.table.len() as usize - self.len) * size_of::<Vectors>()
    }

    pub(super) fn vectors(&self, document: u32) -> &[Vector] {
        self.table.get(document).map_or(&[], Vectors::as_slice)
    }

    pub(super) fn set(&mut self, document: u32, vectors: Vec<Vector>) {
        let old_count = self.vectors(document).len();
        self.len = self.len + usize::from(!vectors.is_empty()) - usize::from(old_count > 0);
        self.vector_count = self.vector_count + vectors.len() - old_count;
        while self.table.len() <= document {
            self.table.push(Vectors::Other(Arc::default()));
        }
        self.table[document] = match <[Vector; 1]>::try_from(vectors) {
            Ok([only]) => Vectors::One(only),
            Err(vectors) if vectors.is_empty() => Vectors::Other(Arc::default()),
            Err(vectors) => Vectors::Other(vectors.into()),
        };
    }

    pub(super) fn distance(&self, document: u32, query: &Vector) -> Option<f64> {
        self.least_distance(self.vectors(document), query)
    }

    /// The `k` nearest allowed documents, nearest first.
    pub(super) fn nearest(
        &self,
        query: &Vector,
        k: usize,
        filter: &Filter<'_>,
        budget: &Budget<'_>,
    ) -> Outcome<Vec<(u32, f64)>> {
        let mut nearest = BinaryHeap::new();
        self.scan(query, f64::INFINITY, filter, budget, |hit| {
            let has_room = nearest.len() < k || nearest.peek().is_some_and(|farthest| hit < *farthest);
            if has_room && (filter.accepts)(hit.item) {
                nearest.push(hit);
                if nearest.len() > k {
                    nearest.pop();
                }
            }
            nearest.peek().filter(|_| nearest.len() == k).map_or(f64::INFINITY, |farthest| farthest.distance)
        })?;
        budget.spend(4 * nearest.len())?;
        Ok(nearest.into_sorted_vec().into_iter().map(|hit| (hit.item, hit.distance)).collect())
    }

    /// The allowed documents whose distance is at most `radius`.
    pub(super) fn within(
        &self,
        query: &Vector,
        radius: f64,
        filter: &Filter<'_>,
        budget: &Budget<'_>,
    ) -> Outcome<Vec<(u32, f64)>> {
        let mut found = Vec::new();
        self.scan(query, radius, filter, budget, |hit| {
            if hit.distance <= radius && (filter.accepts)(hit.item) {
                found.push((hit.item, hit.distance));
            }
            radius
        })?;
        Ok(found)
    }

    /// Measures the candidates that have a vector. It may skip those beyond `limit`. `visit` returns the new limit.
    fn scan(
        &self,
        query: &Vector,
        mut limit: f64,
        filter: &Filter<'_>,
        budget: &Budget<'_>,
        mut visit: impl FnMut(Hit<u32>) -> f64,
    ) -> Outcome {
        let ids: &mut dyn Iterator<Item = u32> = match filter.candidates {
            Some(candidates) => &mut candidates.range(..self.table.len()),
            None => &mut (0..self.table.len()),
        };
        let mut batch = Vec::with_capacity(BATCH_LEN);
        loop {
            batch.extend(ids.take(BATCH_LEN).map(|document| (document, self.table[document].as_slice())));
            if batch.is_empty() {
                return Ok(());
            }
            let vector_count: usize = batch.iter().map(|(_, vectors)| vectors.len()).sum();
            budget.spend(batch.len() + vector_count * self.space.distance_steps())?;
            prefetch(batch.iter().filter_map(|(_, vectors)| Some(self.space.sketch(vectors.first()?))));
            batch.retain(|(_, vectors)| !vectors.iter().all(|vector| self.space.measure_min(query, vector) > limit));
            for (item, vectors) in batch.drain(..) {
                if let Some(distance) = self.least_distance(vectors, query) {
                    limit = visit(Hit { distance, item });
                }
            }
        }
    }

    fn least_distance(&self, vectors: &[Vector], query: &Vector) -> Option<f64> {
        vectors.iter().map(|vector| self.space.measure(query, vector)).min_by(f64::total_cmp)
    }
}
