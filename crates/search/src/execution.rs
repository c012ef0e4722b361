//! Runs a query on one index.
//!
//! 1. `matching` turns the syntax tree into a tree of document sets. `expansion` finds the terms of a pattern, and
//!    `proximity` checks phrases.
//! 2. The documents that have expired, or that are outside the query's scope, are dropped.
//! 3. KNN keeps the nearest of the rest.
//! 4. `scoring` ranks a document by the nodes of the tree that contain it.

mod expansion;
mod matching;
mod proximity;
mod scoring;
mod spelling;

use std::cell::Cell;
use std::collections::BTreeSet;

use aggregation::Value;
use keyspace::Context;
use module_api::{Budget, Error, Outcome, Scope};
use roaring::RoaringBitmap;

use self::matching::Match;
pub(crate) use self::scoring::{Scorer, Scoring};
use crate::analysis::Language;
use crate::index::text::TermId;
use crate::index::{DocumentId, Index};
use crate::query::{Clause, Expanders, Node, Proximity, Query, VectorQuery};
use crate::vector::{Filter, VectorIndex};

/// The steps of the budget for reading one document, which is rarely in the CPU cache.
pub(crate) const DOCUMENT_STEPS: usize = 3;

/// An index as one query sees it.
#[derive(Clone, Copy)]
pub(crate) struct Searcher<'a> {
    pub(crate) index: &'a Index,
    pub(crate) scope: Scope<'a>,
    pub(crate) now_ms: u64,
    pub(crate) budget: &'a Budget<'a>,
    /// The memory of the sets of documents and terms that the query has built.
    pub(crate) built_bytes: &'a Cell<usize>,
    pub(crate) expanders: Expanders<'a>,
    /// PAYLOAD, for the scorer HAMMING.
    pub(crate) payload: &'a [u8],
    /// SLOP and INORDER.
    pub(crate) proximity: Proximity,
    /// Whether a matching tag raises the score. In FT.HYBRID it does not.
    pub(crate) scores_tags: bool,
    /// Decides how HIGHLIGHT splits a text.
    pub(crate) language: Language,
    pub(crate) incomplete: Option<Incomplete<'a>>,
}

/// The fields that FT.ALTER has added, while their scan runs.
#[derive(Clone, Copy)]
pub(crate) struct Incomplete<'a> {
    /// The position of the first one in the schema.
    pub(crate) first: usize,
    /// The error of a query that needs one.
    pub(crate) error: &'a dyn Fn() -> Error,
}

/// A document of a result.
#[derive(Clone, Copy)]
pub(crate) struct Hit {
    pub(crate) id: DocumentId,
    /// 0 until the result is scored.
    pub(crate) score: f64,
}

/// The result of a query on one index.
pub(crate) struct Found<'a> {
    pub(crate) hits: Vec<Hit>,
    root: Match<'a>,
}

impl<'a> Searcher<'a> {
    /// A searcher that expands no word.
    pub(crate) fn new(
        index: &'a Index,
        scope: Scope<'a>,
        now_ms: u64,
        budget: &'a Budget<'a>,
        built_bytes: &'a Cell<usize>,
    ) -> Self {
        Self {
            index,
            scope,
            now_ms,
            budget,
            built_bytes,
            expanders: Expanders::default(),
            payload: &[],
            proximity: Proximity::default(),
            scores_tags: true,
            language: index.definition.language,
            incomplete: None,
        }
    }

    /// Fails if `reads` says that the query needs a field from the given position on, and these are incomplete.
    pub(crate) fn check_complete(self, reads: impl FnOnce(usize) -> bool) -> Outcome {
        self.incomplete.filter(|fields| reads(fields.first)).map_or(Ok(()), |fields| Err((fields.error)()))
    }

    pub(crate) fn run(self, query: &'a Query) -> Outcome<Found<'a>> {
        self.check_complete(|first| query.nearest.as_ref().is_some_and(|(_, vectors)| vectors.field >= first))?;
        let root = self.evaluate(&query.filter, None)?;
        let mut hits = Vec::new();
        if let Some((count, vectors)) = &query.nearest {
            let candidates = (!matches!(query.filter.clause, Clause::All)).then_some(&*root.documents);
            let filter = Filter { candidates, accepts: &|id| self.sees(id), is_exact: vectors.is_exact };
            let nearest =
                self.vectors(vectors).nearest(&vectors.vector, *count, vectors.ef_runtime, &filter, self.budget)?;
            hits.extend(nearest.into_iter().map(|(id, _)| Hit { id, score: 0.0 }));
        } else {
            for id in root.documents.iter() {
                self.budget.spend(DOCUMENT_STEPS)?;
                hits.extend(self.sees(id).then_some(Hit { id, score: 0.0 }));
            }
        }
        Ok(Found { hits, root })
    }

    /// How many documents a node has on its own.
    pub(crate) fn count(self, node: &Node) -> Outcome<usize> {
        let built_bytes = &Cell::new(0);
        let found = Searcher { built_bytes, ..self }.evaluate(node, None)?;
        self.count_seen(&found.documents)
    }

    /// How many of these documents belong to the results of this query.
    pub(crate) fn count_seen(self, documents: &RoaringBitmap) -> Outcome<usize> {
        self.budget.spend(documents.len() as usize * DOCUMENT_STEPS)?;
        Ok(documents.iter().filter(|id| self.sees(*id)).count())
    }

    /// The value of a document's PAYLOAD_FIELD.
    pub(crate) fn payload_of(self, id: DocumentId) -> Outcome<Option<Value>> {
        let (definition, context) = (&self.index.definition, Context::of_entry(0, self.now_ms, 0));
        let source = self.index.document(id).source(definition, &context);
        definition.payload_field.as_ref().map_or(Ok(None), |location| source.load(location))
    }

    /// Whether a document belongs to the results of this query.
    #[inline]
    pub(crate) fn sees(self, id: DocumentId) -> bool {
        let document = self.index.document(id);
        document.expires_at_ms > self.now_ms
            && self.scope.contains(document.slot, &document.key)
            && (!self.index.has_dropped() || self.index.live.contains(id))
    }

    pub(crate) fn distance(self, id: DocumentId, query: &VectorQuery) -> Option<f64> {
        self.vectors(query).distance(id, &query.vector)
    }

    fn vectors(self, query: &VectorQuery) -> &'a VectorIndex {
        self.index.fields[query.field].vectors().expect("the parser has checked the field")
    }
}

impl Found<'_> {
    /// Computes the score of each hit.
    pub(crate) fn score(&mut self, searcher: Searcher<'_>, scorer: Scorer) -> Outcome {
        let scoring = Scoring::new(searcher, scorer);
        for hit in &mut self.hits {
            hit.score = scoring.score(&self.root, hit.id)?;
        }
        scorer.normalize(&mut self.hits);
        Ok(())
    }

    /// The terms that HIGHLIGHT and SUMMARIZE look for.
    pub(crate) fn terms(&self) -> BTreeSet<TermId> {
        let mut terms = BTreeSet::new();
        self.root.collect_terms(&mut terms);
        terms
    }
}
