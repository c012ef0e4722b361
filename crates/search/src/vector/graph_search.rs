//! Answers a query from the graph and from the vectors outside it.
//!
//! A search gives up, with `None`, if an exact search is cheaper or if the graph yields too few documents. It measures
//! no more nodes than the exact search would measure vectors, so a wrong guess at most doubles the number of distances.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use hnsw::{Collector, Link, Nearest, Slot};
use module_api::{Budget, Outcome};
use roaring::RoaringBitmap;

use super::documents::{Documents, Hit};
use super::graph::GraphIndex;
use super::owners::Owners;
use super::{ElementType, Filter, Vector};

/// About how many nodes a search measures for each candidate that it keeps.
const MEASURED_PER_CANDIDATE: usize = 24;
/// The least number of candidates with which a range search looks for the nodes in range.
const RANGE_EF_MIN: usize = 64;
/// The steps of a budget for one call of the filter.
const ACCEPT_STEPS: usize = 4;

/// Documents and their distances.
type Found = Vec<(u32, f64)>;
/// The distance of a vector, and its documents.
type Match<'a> = (f64, &'a Owners);

/// One query.
pub(super) struct GraphSearch<'a> {
    pub(super) index: &'a GraphIndex,
    pub(super) documents: &'a Documents,
    pub(super) query: &'a Vector,
    pub(super) filter: &'a Filter<'a>,
    pub(super) budget: &'a Budget<'a>,
}

impl<'a> GraphSearch<'a> {
    /// The `k` nearest documents. `k` is not 0.
    pub(super) fn nearest(&self, k: usize, ef_runtime: Option<usize>) -> Outcome<Option<Found>> {
        let mut ef = ef_runtime.unwrap_or(self.index.options.ef_runtime).max(k);
        let (mut allowance, mut asks_filter) = (self.exact_count(), false);
        let mut hits = loop {
            if self.prefers_exact(ef) {
                return Ok(None);
            }
            let mut walk = Walk::new(self, ef, allowance, Goal::Nearest { asks_filter });
            if !walk.run()? {
                return Ok(None);
            }
            allowance = walk.allowance;
            let matches: Vec<_> = walk.nearest.into_sorted().into_iter().map(|link| self.match_of(link)).collect();
            let hits = self.nearest_documents(&matches, k)?;
            if hits.len() >= k {
                break hits;
            }
            // The filter has refused documents, or some have several of the nearest vectors.
            (ef, asks_filter) = (ef.saturating_mul(2), true);
        };
        hits.extend(self.nearest_documents(&self.outside_matches()?, k)?);
        let mut hits = self.distinct(hits)?;
        hits.sort_unstable();
        Ok(Some(hits.iter().take(k).map(|hit| (hit.item, hit.distance)).collect()))
    }

    /// The documents whose distance is at most `radius`.
    pub(super) fn within(&self, radius: f64, epsilon: Option<f64>) -> Outcome<Option<Found>> {
        let ef = self.index.options.ef_runtime.max(RANGE_EF_MIN);
        if !radius.is_finite() || self.prefers_exact(ef) {
            return Ok(None);
        }
        let reach = radius + radius.abs() * epsilon.unwrap_or(self.index.options.epsilon).max(0.0);
        let mut walk = Walk::new(self, ef, self.exact_count(), Goal::Range { reach: reach.max(radius) as f32 });
        if !walk.run()? {
            return Ok(None);
        }
        let matches = walk.in_reach.iter().map(|link| self.match_of(*link)).chain(self.outside_matches()?);
        let mut hits = Vec::new();
        for (distance, owners) in matches.filter(|(distance, _)| *distance <= radius) {
            for item in owners.iter() {
                if self.allows(item, true)? {
                    hits.push(Hit { distance, item });
                }
            }
        }
        Ok(Some(self.distinct(hits)?.iter().map(|hit| (hit.item, hit.distance)).collect()))
    }

    /// About how many vectors an exact search would measure.
    fn exact_count(&self) -> usize {
        let (all, len) = (self.documents.vector_count(), self.documents.len());
        let candidate_count = self.filter.candidates.map_or(len, |candidates| len.min(candidates.len() as usize));
        candidate_count.saturating_mul(all) / len.max(1)
    }

    /// Whether an exact search probably measures fewer vectors. The smaller the share of the nodes that are allowed,
    /// the longer the walk to find `ef` of them.
    fn prefers_exact(&self, ef: usize) -> bool {
        let (index, exact_count) = (self.index, self.exact_count() as f64);
        let live_share = index.live_count() as f64 / f64::from(index.owners.len().max(1));
        let share = live_share * exact_count / self.documents.vector_count().max(1) as f64;
        let walked = ef as f64 * MEASURED_PER_CANDIDATE as f64 / share;
        index.live_count() <= ef || exact_count <= walked + (index.waiting.len() + index.unlinkable.len()) as f64
    }

    fn match_of(&self, link: Link) -> Match<'a> {
        let space = self.documents.space;
        // The graph keeps distances as `f32`.
        let distance = match space.element_type {
            ElementType::Float64 => space.measure(self.query, &self.index.graph.nodes[link.slot].vector),
            _ => link.distance().into(),
        };
        (distance, &self.index.owners[link.slot])
    }

    /// Measures the vectors of candidates that are not in the graph.
    fn outside_matches(&self) -> Outcome<Vec<Match<'a>>> {
        let (space, mut matches) = (self.documents.space, Vec::new());
        for outside in [&self.index.waiting, &self.index.unlinkable] {
            for (vector, owners) in outside.range(0..outside.len()) {
                if self.allows_any(owners, false)? {
                    self.budget.spend(space.distance_steps())?;
                    matches.push((space.measure(self.query, vector), owners));
                }
            }
        }
        Ok(matches)
    }

    /// Distinct allowed documents of the matches, among which are the `k` nearest.
    fn nearest_documents(&self, matches: &[Match<'_>], k: usize) -> Outcome<Vec<Hit<u32>>> {
        let places = matches.iter().enumerate().map(|(item, (distance, _))| Reverse(Hit { distance: *distance, item }));
        let (mut open, mut seen) = (places.collect::<BinaryHeap<_>>(), RoaringBitmap::new());
        let mut hits: Vec<Hit<u32>> = Vec::new();
        while let Some(Reverse(Hit { distance, item: place })) = open.pop() {
            // A vector at the same distance may have a document with a lower id.
            if hits.get(k - 1).is_some_and(|last| last.distance.total_cmp(&distance).is_lt()) {
                break;
            }
            let enough = hits.len().saturating_add(k);
            for item in matches[place].1.iter() {
                if hits.len() == enough {
                    break;
                } else if !seen.contains(item) && self.allows(item, true)? {
                    seen.insert(item);
                    hits.push(Hit { distance, item });
                }
            }
        }
        Ok(hits)
    }

    /// Leaves one hit for each document, with the distance of its nearest vector, which the walk may have missed.
    fn distinct(&self, mut hits: Vec<Hit<u32>>) -> Outcome<Vec<Hit<u32>>> {
        if self.documents.vector_count() > self.documents.len() {
            hits.sort_unstable_by_key(|hit| hit.item);
            hits.dedup_by_key(|hit| hit.item);
            for hit in &mut hits {
                self.budget.spend(self.documents.vectors(hit.item).len() * self.documents.space.distance_steps())?;
                hit.distance = self.documents.distance(hit.item, self.query).expect("an owner has a vector");
            }
        }
        Ok(hits)
    }

    fn allows_any(&self, owners: &Owners, asks_filter: bool) -> Outcome<bool> {
        for document in owners.iter() {
            if self.allows(document, asks_filter)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a document is a candidate and, with `asks_filter`, the filter accepts it.
    fn allows(&self, document: u32, asks_filter: bool) -> Outcome<bool> {
        let is_candidate = self.filter.is_candidate(document);
        self.budget.spend(if is_candidate && asks_filter { ACCEPT_STEPS } else { 1 })?;
        Ok(is_candidate && (!asks_filter || (self.filter.accepts)(document)))
    }
}

#[derive(Clone, Copy)]
enum Goal {
    /// The nearest nodes that have a candidate. With `asks_filter`, the filter must also accept it.
    Nearest { asks_filter: bool },
    /// All nodes up to a distance.
    Range { reach: f32 },
}

/// One walk through the graph.
struct Walk<'a> {
    search: &'a GraphSearch<'a>,
    goal: Goal,
    nearest: Nearest,
    in_reach: Vec<Link>,
    /// How many more nodes it may measure.
    allowance: usize,
    outcome: Outcome,
}

impl<'a> Walk<'a> {
    fn new(search: &'a GraphSearch<'a>, ef: usize, allowance: usize, goal: Goal) -> Self {
        Self { search, goal, nearest: Nearest::new(ef), in_reach: Vec::new(), allowance, outcome: Ok(()) }
    }

    /// Returns whether the walk ended within its allowance.
    fn run(&mut self) -> Outcome<bool> {
        let search = self.search;
        search.index.graph.explore(search.query, self);
        std::mem::replace(&mut self.outcome, Ok(())).map(|()| self.allowance > 0)
    }

    fn is_in_reach(&self, link: Link) -> bool {
        matches!(self.goal, Goal::Range { reach } if link.distance() <= reach)
    }

    fn is_wanted(&self, slot: Slot) -> Outcome<bool> {
        let GraphSearch { index, filter, .. } = self.search;
        match self.goal {
            Goal::Nearest { asks_filter }
                if asks_filter || filter.candidates.is_some() || !index.removed.is_empty() =>
            {
                self.search.allows_any(&index.owners[slot], asks_filter)
            }
            _ => Ok(true),
        }
    }
}

impl Collector for Walk<'_> {
    fn excludes(&self, link: Link) -> bool {
        self.nearest.excludes(link) && !self.is_in_reach(link)
    }

    fn add(&mut self, link: Link) {
        if self.is_in_reach(link) {
            self.in_reach.push(link);
        }
        match self.is_wanted(link.slot) {
            Ok(true) => self.nearest.add(link),
            Ok(false) => (),
            Err(error) => self.outcome = Err(error),
        }
    }

    fn proceeds(&mut self, visited_count: usize) -> bool {
        self.allowance = self.allowance.saturating_sub(visited_count);
        if self.outcome.is_ok() {
            let steps = (1 + visited_count) * (1 + self.search.documents.space.distance_steps());
            self.outcome = self.search.budget.spend(steps);
        }
        self.outcome.is_ok() && self.allowance > 0
    }
}
