//! Finds the documents of each node of a query.
//!
//! An intersection begins with the child that promises the fewest documents. Each further child looks only `within`
//! the documents so far, which lets a wide range check a few candidates instead of listing all its documents.

use std::borrow::Cow;
use std::collections::BTreeSet;

use keyspace::Context;
use module_api::Outcome;
use roaring::{MultiOps, RoaringBitmap};

use super::expansion::expand;
use super::proximity::{Span, are_near};
use super::{DOCUMENT_STEPS, Searcher};
use crate::analysis::{Language, Phrase, escape, is_split, tokens};
use crate::definition::FieldMask;
use crate::error::over_limit;
use crate::index::text::{Occurrence, TermId, is_stem};
use crate::index::{DocumentId, Postings, ValueIndex};
use crate::query::{Circle, Clause, Node, NumericRange, PatternKind, Proximity};
use crate::shape::{Relation, Shape};
use crate::vector::Filter;

/// How many documents a step of the budget combines in an operation on bitmaps.
const DOCUMENTS_PER_STEP: u64 = 32;
const BUILT_BYTES_MAX: usize = 512 << 20;

type Within<'w> = Option<&'w RoaringBitmap>;

/// The documents of a node, and what their scores depend on.
pub(super) struct Match<'a> {
    /// Complete only among the documents of the node's parent.
    pub(super) documents: Cow<'a, RoaringBitmap>,
    pub(super) weight: f64,
    pub(super) kind: MatchKind<'a>,
}

pub(super) enum MatchKind<'a> {
    /// One of these terms, which are sorted, in one of these fields. The flag is set for the terms of a pattern.
    Terms(Vec<TermId>, FieldMask, bool),
    Tags(Vec<&'a Postings>),
    /// `*` and `ismissing`, which count as a term that is in every document.
    Everything,
    /// A range of numbers, positions or vectors.
    Range,
    Not,
    All(Vec<Match<'a>>),
    /// The terms of Chinese text, which counts as one word of this width.
    Characters(Vec<Match<'a>>, u32),
    Any(Vec<Match<'a>>),
}

impl<'a> Searcher<'a> {
    pub(super) fn evaluate(self, node: &Node, within: Within<'_>) -> Outcome<Match<'a>> {
        self.check_complete(|first| node.clause.reads_fields_from(first, &self.index.definition))?;
        let everything = || self.restrict(Cow::Borrowed(&*self.index.live), within);
        let (documents, kind) = match &node.clause {
            Clause::Nothing => (Cow::Owned(RoaringBitmap::new()), MatchKind::Not),
            Clause::All => (everything()?, MatchKind::Everything),
            Clause::Word(word, fields) => self.word(word, *fields, node.phonetic, within)?,
            Clause::Pattern(pattern, fields) => {
                let terms = expand(&self.index.text.ids, pattern, |term| !is_stem(term), self.budget)?;
                self.terms(terms.into_iter().copied().collect(), *fields, true, within)?
            }
            Clause::Phrase(phrase, fields) => self.phrase(phrase, *fields, node.proximity, within)?,
            Clause::And(children) => self.intersection(children, node.proximity, within)?,
            Clause::Or(children) => {
                self.any(children.iter().map(|child| self.evaluate(child, within)).collect::<Outcome<_>>()?)?
            }
            Clause::Not(child) => {
                (Cow::Owned(&*everything()? - &*self.evaluate(child, within)?.documents), MatchKind::Not)
            }
            Clause::Optional(child) => (everything()?, MatchKind::Any(vec![self.evaluate(child, within)?])),
            Clause::Tags(field, patterns) => {
                let mut tags = Vec::new();
                if let ValueIndex::Tag(index) = &self.index.fields[*field].values {
                    for pattern in patterns {
                        tags.extend(expand(&index.tags, pattern, |_| true, self.budget)?);
                        self.check_built(size_of_val(&tags[..]))?;
                    }
                }
                (self.union(&tags, within)?, MatchKind::Tags(tags))
            }
            Clause::Numeric(field, range) => {
                (self.without_rounded(self.numbers(*field, *range, within)?, *field, *range)?, MatchKind::Range)
            }
            Clause::Geo(field, circle) => (self.positions(*field, *circle, within)?, MatchKind::Range),
            Clause::Shape(field, relation, shape) => (self.shapes(*field, *relation, shape, within)?, MatchKind::Range),
            Clause::Missing(field) => {
                (self.restrict(Cow::Borrowed(&*self.index.fields[*field].missing), within)?, MatchKind::Everything)
            }
            Clause::VectorRange(radius, query) => {
                let filter = Filter { candidates: within, accepts: &|id| self.sees(id), is_exact: query.is_exact };
                let near = self.vectors(query).within(&query.vector, *radius, query.epsilon, &filter, self.budget)?;
                (Cow::Owned(bitmap(near.into_iter().map(|(id, _)| id).collect())), MatchKind::Range)
            }
            Clause::Keys(keys) => {
                self.budget.spend(keys.len() * 8 * DOCUMENT_STEPS)?;
                let ids = bitmap(keys.iter().filter_map(|key| self.index.id_of(key)).collect());
                (self.restrict(Cow::Owned(ids), within)?, MatchKind::Not)
            }
        };
        self.charge(Match { documents, weight: node.weight, kind })
    }

    /// Counts a match towards the memory of the query.
    fn charge(self, found: Match<'a>) -> Outcome<Match<'a>> {
        self.built_bytes.update(|bytes| bytes + found.own_bytes());
        self.check_built(0).map(|()| found)
    }

    /// Fails if the query would hold too much memory with these further bytes.
    fn check_built(self, bytes: usize) -> Outcome {
        match self.built_bytes.get() + bytes {
            total @ ..=BUILT_BYTES_MAX => self.budget.check_memory(total),
            _ => Err(over_limit("The clauses of the query need more than 512 MiB for their documents")),
        }
    }

    /// A quick guess of how many documents a node has. A node that is slow to evaluate guesses high.
    fn estimate(self, node: &Node) -> u64 {
        let of_word =
            |word: &[u8]| self.index.text.ids.get(word).map_or(0, |id| self.index.text.term(*id).postings.len());
        let field = |field: &usize| &self.index.fields[*field].values;
        match &node.clause {
            Clause::Nothing => 0,
            Clause::Keys(keys) => keys.len() as u64,
            Clause::Word(word, _) => of_word(word),
            Clause::Phrase(phrase, _) => phrase.terms.iter().map(|word| of_word(word)).min().unwrap_or(0),
            Clause::Tags(at, tags)
                if let ValueIndex::Tag(index) = field(at)
                    && tags.iter().all(|tag| tag.kind == PatternKind::Exact) =>
            {
                // A bitmap is ready for use, whereas a range must be listed and sorted.
                tags.iter().filter_map(|tag| index.tags.get(&tag.text[..])).map(Postings::len).sum::<u64>() / 2
            }
            Clause::Numeric(at, range) if let ValueIndex::Numeric(index) = field(at) => {
                range.inclusive().map_or(0, |range| index.within(&range).len() as u64)
            }
            Clause::And(children) => children.iter().map(|child| self.estimate(child)).min().unwrap_or(0),
            Clause::Or(children) => children.iter().map(|child| self.estimate(child)).fold(0, u64::saturating_add),
            Clause::VectorRange(..) => u64::MAX - 1,
            Clause::Not(_) | Clause::Optional(_) | Clause::All => u64::MAX,
            _ => u64::from(self.index.id_count()),
        }
    }

    fn any(self, children: Vec<Match<'a>>) -> Outcome<(Cow<'a, RoaringBitmap>, MatchKind<'a>)> {
        self.spend_on(children.iter().map(|child| child.documents.len()).sum())?;
        Ok((Cow::Owned(children.iter().map(|child| &*child.documents).union()), MatchKind::Any(children)))
    }

    fn intersection(
        self,
        nodes: &[Node],
        proximity: Proximity,
        within: Within<'_>,
    ) -> Outcome<(Cow<'a, RoaringBitmap>, MatchKind<'a>)> {
        let mut order: Vec<usize> = (0..nodes.len()).collect();
        order.sort_by_cached_key(|at| self.estimate(&nodes[*at]));
        let mut children: Vec<(usize, Match<'a>)> = Vec::new();
        for at in order {
            let child = self.evaluate(&nodes[at], children.last().map(|(_, last)| &*last.documents).or(within))?;
            children.push((at, child));
        }
        let documents = children.last().expect("an intersection has children").1.documents.clone();
        children.sort_by_key(|(at, _)| *at);
        let children: Vec<Match<'a>> = children.into_iter().map(|(_, child)| child).collect();
        let is_in_order = proximity.is_in_order.or(self.proximity.is_in_order).unwrap_or(false);
        let documents = match proximity.slop.or(self.proximity.slop).unwrap_or(u32::MAX) {
            u32::MAX if !is_in_order => documents,
            slop => Cow::Owned(self.near(&documents, &children, slop, is_in_order)?),
        };
        Ok((documents, MatchKind::All(children)))
    }

    fn phrase(
        self,
        Phrase { terms: words, width }: &Phrase,
        fields: FieldMask,
        proximity: Proximity,
        within: Within<'_>,
    ) -> Outcome<(Cow<'a, RoaringBitmap>, MatchKind<'a>)> {
        let terms = |word: &Vec<u8>| self.index.text.ids.get(&word[..]).into_iter().copied().collect::<Vec<_>>();
        let mut candidates = within.cloned();
        for word in words {
            candidates = Some(self.terms(terms(word), FieldMask::MAX, false, candidates.as_ref())?.0.into_owned());
        }
        let candidates = candidates.unwrap_or_default();
        // Only a word alone needs its fields checked here. Positions are always those in the fields.
        let word = |word| {
            let documents = self
                .terms(terms(word), if words.len() == 1 { fields } else { FieldMask::MAX }, false, Some(&candidates))?
                .0;
            Ok(Match { documents, weight: 1.0, kind: MatchKind::Terms(terms(word), fields, false) })
        };
        let children = words.iter().map(word).collect::<Outcome<Vec<_>>>()?;
        let (slop, is_in_order) = (proximity.slop.unwrap_or(0), proximity.is_in_order.unwrap_or(true));
        let documents = match &children[..] {
            [only] => only.documents.clone(),
            _ => Cow::Owned(self.near(&candidates, &children, slop, is_in_order)?),
        };
        match width.filter(|_| slop == 0 && is_in_order) {
            Some(width) => Ok((documents, MatchKind::Characters(children, width))),
            None => Ok((documents, MatchKind::All(children))),
        }
    }

    /// The documents in which the words of these nodes are near enough to each other.
    fn near(
        self,
        documents: &RoaringBitmap,
        children: &[Match<'_>],
        slop: u32,
        is_in_order: bool,
    ) -> Outcome<RoaringBitmap> {
        self.filter(documents, |id| {
            let words: Vec<Vec<Span>> = children.iter().filter_map(|child| child.spans(self, id)).collect();
            let span_count: usize = words.iter().map(Vec::len).sum();
            let spend = || self.budget.spend(children.len() * (DOCUMENT_STEPS + span_count / 8));
            are_near(&words, slop, is_in_order, spend)
        })
    }

    /// Finds a word and its expansions. Those that an index has as Chinese characters are phrases.
    fn word(
        self,
        word: &[u8],
        fields: FieldMask,
        phonetic: Option<bool>,
        within: Within<'_>,
    ) -> Outcome<(Cow<'a, RoaringBitmap>, MatchKind<'a>)> {
        let definition = &self.index.definition;
        let charge = |(documents, kind)| self.charge(Match { documents, weight: 1.0, kind });
        let stemmed = definition.text_fields(|field| field.is_stemmed) & fields;
        // A named NOSTEM field must not match the stem. As in Redis, it does in a query that names no field.
        if self.expanders.language.is_some() && fields != FieldMask::MAX && ![0, fields].contains(&stemmed) {
            let parts =
                [stemmed, fields & !stemmed].map(|part| self.word(word, part, phonetic, within).and_then(charge));
            return self.any(parts.into_iter().collect::<Outcome<_>>()?);
        }
        let expanded = self.expanders.terms(definition, word, fields, phonetic);
        self.budget.spend(expanded.len() * DOCUMENT_STEPS)?;
        // A parameter may look like the term of a stem.
        let forms = expanded.iter().map(Vec::as_slice).chain([word]).filter(|_| !is_stem(word));
        let whole = forms.clone().filter(|form| !is_split(form, self.language));
        let ids = whole.filter_map(|form| self.index.text.ids.get(form).copied()).collect();
        let whole = self.terms(ids, fields, false, within)?;
        if !definition.may_have_chinese(self.language) {
            return Ok(whole);
        }
        let chinese = Language::chinese();
        let split: BTreeSet<_> = forms.filter(|form| !is_stem(form) && is_split(form, chinese)).collect();
        if split.is_empty() {
            return Ok(whole);
        }
        let phrases =
            split.into_iter().map(|form| Phrase::of(tokens(&escape(form), &definition.stop_words, chinese), chinese));
        let phrases = phrases.filter(|phrase| !phrase.terms.is_empty());
        let found = phrases.map(|phrase| self.phrase(&phrase, fields, Proximity::default(), within));
        let children = found.chain([Ok(whole)]).map(|found| found.and_then(charge));
        self.any(children.collect::<Outcome<_>>()?)
    }

    fn terms(
        self,
        mut terms: Vec<TermId>,
        fields: FieldMask,
        is_pattern: bool,
        within: Within<'_>,
    ) -> Outcome<(Cow<'a, RoaringBitmap>, MatchKind<'a>)> {
        terms.sort_unstable();
        terms.dedup();
        let postings: Vec<&Postings> = terms.iter().map(|id| &self.index.text.term(*id).postings).collect();
        let mut documents = self.union(&postings, within)?;
        if self.index.definition.text_fields(|field| field.is_indexed) & !fields != 0 {
            documents = Cow::Owned(self.filter(&documents, |id| {
                self.budget.spend(DOCUMENT_STEPS)?;
                Ok(self.occurrences(id, &terms).flatten().any(|occurrence| occurrence.is_in(fields)))
            })?);
        }
        Ok((documents, MatchKind::Terms(terms, fields, is_pattern)))
    }

    /// The occurrences of each of these terms that a document has.
    pub(super) fn occurrences(self, id: DocumentId, terms: &[TermId]) -> impl Iterator<Item = &'a [Occurrence]> {
        self.index.document(id).occurrences.of_terms(terms)
    }

    fn numbers(self, field: usize, range: NumericRange, within: Within<'_>) -> Outcome<Cow<'a, RoaringBitmap>> {
        let (ValueIndex::Numeric(index), Some(range)) = (&self.index.fields[field].values, range.inclusive()) else {
            return Ok(Cow::Owned(RoaringBitmap::new()));
        };
        let ids = index.within(&range);
        self.budget.spend(20 + ids.len().min(within.map_or(usize::MAX, |few| few.len() as usize)))?;
        match within {
            Some(few) if index.is_single_valued() && few.len() < ids.len() as u64 / 2 => {
                self.filter(few, |id| Ok(index.value(id).is_some_and(|value| range.contains(&value)))).map(Cow::Owned)
            }
            // Plain bits answer many lookups much faster than a compressed bitmap does.
            Some(some) if ids.len() > self.index.id_count() as usize / 1024 && some.len() < 8 * ids.len() as u64 => {
                self.budget.spend(ids.len() / 4)?;
                let mut bits = vec![0_u64; self.index.id_count().div_ceil(64) as usize];
                some.iter().for_each(|id| bits[id as usize / 64] |= 1 << (id % 64));
                Ok(Cow::Owned(bitmap(ids.filter(|id| bits[*id as usize / 64] >> (id % 64) & 1 == 1).collect())))
            }
            _ => {
                self.budget.spend(ids.len() / 2)?;
                Ok(Cow::Owned(bitmap(ids.filter(|id| within.is_none_or(|within| within.contains(*id))).collect())))
            }
        }
    }

    /// Drops the documents that are in a range only because the index has rounded their integers.
    fn without_rounded(
        self,
        mut documents: Cow<'a, RoaringBitmap>,
        field: usize,
        range: NumericRange,
    ) -> Outcome<Cow<'a, RoaringBitmap>> {
        let ValueIndex::Numeric(index) = &self.index.fields[field].values else { return Ok(documents) };
        let (definition, context) = (&self.index.definition, Context::of_entry(0, self.now_ms, 0));
        for bound in [range.min, range.max].into_iter().filter(|bound| bound.may_round()) {
            for id in index.within(&(bound.number..=bound.number)) {
                self.budget.spend(10 * DOCUMENT_STEPS)?;
                let numbers =
                    self.index.document(id).source(definition, &context).numbers(&definition.fields[field])?;
                if !numbers.iter().any(|number| range.contains(number)) {
                    documents.to_mut().remove(id);
                }
            }
        }
        Ok(documents)
    }

    fn positions(self, field: usize, circle: Circle, within: Within<'_>) -> Outcome<Cow<'a, RoaringBitmap>> {
        let mut ids = Vec::new();
        if let ValueIndex::Geo(index) = &self.index.fields[field].values {
            for (id, position) in index.band(circle.centre, circle.radius_m()) {
                self.budget.spend(3)?;
                let is_candidate = within.is_none_or(|within| within.contains(id));
                ids.extend((is_candidate && circle.centre.distance_m(position) <= circle.radius_m()).then_some(id));
            }
        }
        Ok(Cow::Owned(bitmap(ids)))
    }

    fn shapes(
        self,
        field: usize,
        relation: Relation,
        query: &Shape,
        within: Within<'_>,
    ) -> Outcome<Cow<'a, RoaringBitmap>> {
        /// The steps of the budget for each vertex of two shapes that are compared.
        const VERTEX_STEPS: usize = 20;
        let mut ids = Vec::new();
        let mut examine = |(id, shape): (DocumentId, &Shape)| -> Outcome {
            self.budget.spend(DOCUMENT_STEPS)?;
            let is_match = match shape.bounds.overlaps(&query.bounds) {
                _ if within.is_some_and(|within| !within.contains(id)) => false,
                false => relation == Relation::Disjoint,
                true => {
                    self.budget.spend(VERTEX_STEPS * (shape.vertex_count() + query.vertex_count()))?;
                    shape.is(relation, query)?
                }
            };
            ids.extend(is_match.then_some(id));
            Ok(())
        };
        match &self.index.fields[field].values {
            ValueIndex::Shape(index) if relation == Relation::Disjoint => index.all().try_for_each(&mut examine)?,
            ValueIndex::Shape(index) => index.band(&query.bounds).try_for_each(&mut examine)?,
            _ => unreachable!("the parser has checked the field"),
        }
        Ok(Cow::Owned(bitmap(ids)))
    }

    fn union(self, all: &[&'a Postings], within: Within<'_>) -> Outcome<Cow<'a, RoaringBitmap>> {
        if let [only] = all {
            return self.restrict(only.bitmap(), within);
        }
        self.spend_on(all.iter().map(|postings| postings.len() + 4 * DOCUMENTS_PER_STEP).sum())?;
        let (mut singles, mut sets) = (Vec::new(), Vec::new());
        for postings in all {
            match postings {
                Postings::One(id) => singles.push(*id),
                Postings::Many(ids, _) => sets.push(&**ids),
            }
        }
        self.restrict(Cow::Owned(sets.union() | bitmap(singles)), within)
    }

    fn restrict(self, documents: Cow<'a, RoaringBitmap>, within: Within<'_>) -> Outcome<Cow<'a, RoaringBitmap>> {
        self.spend_on(documents.len().min(within.map_or(u64::MAX, RoaringBitmap::len)))?;
        Ok(match within {
            Some(within) => Cow::Owned(&*documents & within),
            None => documents,
        })
    }

    fn filter(self, documents: &RoaringBitmap, test: impl Fn(DocumentId) -> Outcome<bool>) -> Outcome<RoaringBitmap> {
        let mut kept = Vec::new();
        for id in documents {
            kept.extend(test(id)?.then_some(id));
        }
        Ok(bitmap(kept))
    }

    fn spend_on(self, document_count: u64) -> Outcome {
        self.budget.spend(10 + (document_count / DOCUMENTS_PER_STEP) as usize)
    }
}

impl Match<'_> {
    /// The memory of the node, without that of its children.
    fn own_bytes(&self) -> usize {
        let documents = if let Cow::Owned(documents) = &self.documents { documents.serialized_size() } else { 0 };
        match &self.kind {
            MatchKind::Terms(terms, ..) => documents + size_of_val(&terms[..]),
            MatchKind::Tags(tags) => documents + size_of_val(&tags[..]),
            _ => documents,
        }
    }

    pub(super) fn children(&self) -> &[Self] {
        match &self.kind {
            MatchKind::All(children) | MatchKind::Characters(children, _) | MatchKind::Any(children) => children,
            _ => &[],
        }
    }

    /// Where the node's words are in a document, in ascending order. `None` if the node matches it by no word.
    pub(super) fn spans(&self, searcher: Searcher<'_>, id: DocumentId) -> Option<Vec<Span>> {
        let matching = self.children().iter().filter(|child| child.documents.contains(id));
        let mut lists = matching.filter_map(|child| child.spans(searcher, id)).peekable();
        let mut spans: Vec<Span> = match &self.kind {
            MatchKind::Terms(terms, fields, _) => {
                let all = searcher.occurrences(id, terms).flatten().filter(|occurrence| occurrence.is_in(*fields));
                all.map(|occurrence| Span { width: 1, end: occurrence.position() }).collect()
            }
            MatchKind::Characters(_, width) => {
                let follow = |before: Vec<Span>, mut next: Vec<Span>| {
                    next.retain(|span| before.binary_search(&Span { width: 1, end: span.end - 1 }).is_ok());
                    next
                };
                lists.reduce(follow)?.into_iter().map(|last| Span { width: *width, ..last }).collect()
            }
            _ => {
                lists.peek()?;
                lists.flatten().collect()
            }
        };
        spans.sort_unstable();
        Some(spans)
    }

    pub(super) fn collect_terms(&self, all: &mut BTreeSet<TermId>) {
        if let MatchKind::Terms(terms, ..) = &self.kind {
            all.extend(terms);
        }
        self.children().iter().for_each(|child| child.collect_terms(all));
    }
}

fn bitmap(mut ids: Vec<DocumentId>) -> RoaringBitmap {
    ids.sort_unstable();
    ids.dedup();
    RoaringBitmap::from_sorted_iter(ids).expect("the ids are sorted")
}
