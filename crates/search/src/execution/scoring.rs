//! The scoring functions of Redis. Each shard counts its own documents, as in Redis Cluster.

use aggregation::Value;
use module_api::Outcome;

use super::matching::{Match, MatchKind};
use super::proximity::{Span, least_distance};
use super::{DOCUMENT_STEPS, Hit, Searcher};
use crate::error::{bad_query, shown};
use crate::index::DocumentId;
use crate::index::text::frequency;

/// The constants of BM25. Redis has them as 32-bit floats.
const K1: f64 = 1.2_f32 as f64;
const B: f64 = 0.75;

#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Scorer {
    #[default]
    Bm25Std,
    Bm25StdNorm,
    /// With BM25STD_TANH_FACTOR.
    Bm25StdTanh(f64),
    Bm25,
    TfIdf,
    TfIdfDocNorm,
    DisMax,
    DocScore,
    /// By the bits in which the payloads of the document and the query differ.
    Hamming,
}

impl Scorer {
    pub(crate) fn parse(name: &[u8]) -> Outcome<Self> {
        Ok(match &name.to_ascii_uppercase()[..] {
            b"BM25STD" => Self::Bm25Std,
            b"BM25STD.NORM" => Self::Bm25StdNorm,
            b"BM25STD.TANH" => Self::Bm25StdTanh(4.0),
            b"BM25" => Self::Bm25,
            b"TFIDF" => Self::TfIdf,
            b"TFIDF.DOCNORM" => Self::TfIdfDocNorm,
            b"DISMAX" => Self::DisMax,
            b"DOCSCORE" => Self::DocScore,
            b"HAMMING" => Self::Hamming,
            _ => return Err(bad_query(format!("No such scorer {}", shown(name)))),
        })
    }

    /// For BM25STD.NORM: divides the scores by the highest one.
    pub(super) fn normalize(self, hits: &mut [Hit]) {
        let highest = hits.iter().map(|hit| hit.score).fold(0.0, f64::max);
        if self == Self::Bm25StdNorm && highest > 0.0 {
            hits.iter_mut().for_each(|hit| hit.score /= highest);
        }
    }
}

pub(crate) struct Scoring<'a> {
    searcher: Searcher<'a>,
    scorer: Scorer,
    document_count: f64,
    average_length: f64,
    /// False with NOFREQS.
    has_frequencies: bool,
}

impl<'a> Scoring<'a> {
    pub(super) fn new(searcher: Searcher<'a>, scorer: Scorer) -> Self {
        let document_count = searcher.index.live.len() as f64;
        let average_length = searcher.index.text.total_length / document_count;
        let has_frequencies = !searcher.index.definition.options.contains(&"NOFREQS");
        Self { searcher, scorer, document_count, average_length, has_frequencies }
    }

    pub(super) fn score(&self, root: &Match<'_>, id: DocumentId) -> Outcome<f64> {
        let document = self.searcher.index.document(id);
        let (own, occurrences) = (f64::from(document.score), &document.occurrences);
        let divided = |by: f32| {
            Ok(if by == 0.0 { 0.0 } else { own * self.node(root, id)? / f64::from(by) / self.slop(root, id) })
        };
        match self.scorer {
            Scorer::DocScore => Ok(own),
            Scorer::Hamming => self.hamming(id),
            Scorer::DisMax => self.node(root, id),
            Scorer::Bm25 => divided(1.0),
            Scorer::TfIdf => divided(occurrences.frequency_max),
            Scorer::TfIdfDocNorm => divided(occurrences.length),
            // An index without text has no lengths to compare.
            _ if self.average_length == 0.0 => Ok(0.0),
            Scorer::Bm25Std | Scorer::Bm25StdNorm => Ok(own * self.node(root, id)?),
            Scorer::Bm25StdTanh(factor) => Ok(libm::tanh(own * self.node(root, id)? / factor)),
        }
    }

    fn hamming(&self, id: DocumentId) -> Outcome<f64> {
        let wanted = self.searcher.payload;
        self.searcher.budget.spend(4 * DOCUMENT_STEPS + wanted.len() / 32)?;
        Ok(match self.searcher.payload_of(id)? {
            Some(Value::Text(own)) if !own.is_empty() && own.len() == wanted.len() => {
                1.0 / own.iter().zip(wanted).fold(1.0, |sum, (one, other)| sum + f64::from((one ^ other).count_ones()))
            }
            _ => 0.0,
        })
    }

    /// The score of a node that has the document.
    fn node(&self, node: &Match<'_>, id: DocumentId) -> Outcome<f64> {
        let (index, takes_max) = (self.searcher.index, self.scorer == Scorer::DisMax);
        let any = |sum: f64, score: f64| if takes_max { sum.max(score) } else { sum + score };
        let tag_count = if let MatchKind::Tags(tags) = &node.kind { tags.len() } else { 0 };
        self.searcher.budget.spend(2 * DOCUMENT_STEPS + node.children().len() + tag_count / 4)?;
        let mut children = node.children().iter().filter(|child| child.documents.contains(id));
        let score = match &node.kind {
            MatchKind::Terms(terms, fields, is_pattern) => {
                let all = self.searcher.occurrences(id, terms).filter(|all| all.iter().any(|one| one.is_in(*fields)));
                let scores = all.map(|all| {
                    let term = index.text.term(all[0].term);
                    let count =
                        if self.has_frequencies { frequency(&index.definition, all, term.is_stem()) } else { 1.0 };
                    self.leaf(id, count, Some(term.postings.len()))
                });
                if *is_pattern { scores.fold(0.0, f64::max) } else { scores.fold(0.0, any) }
            }
            MatchKind::Tags(_) if !self.searcher.scores_tags => 0.0,
            MatchKind::Tags(tags) => {
                tags.iter().filter(|tag| tag.contains(id)).map(|tag| self.leaf(id, 1.0, Some(tag.len()))).fold(0.0, any)
            }
            MatchKind::Range
                if matches!(self.scorer, Scorer::Bm25Std | Scorer::Bm25StdNorm | Scorer::Bm25StdTanh(_)) =>
            {
                0.0
            }
            MatchKind::Everything | MatchKind::Range => self.leaf(id, 1.0, None),
            MatchKind::Not => 0.0,
            MatchKind::All(_) | MatchKind::Characters(..) => {
                children.map(|child| self.node(child, id)).sum::<Outcome<f64>>()?
            }
            MatchKind::Any(_) => {
                children.try_fold(0.0, |sum, child| self.node(child, id).map(|score| any(sum, score)))?
            }
        };
        Ok(node.weight * score)
    }

    /// The score of a term that is in `document_count` documents.
    fn leaf(&self, id: DocumentId, frequency: f64, document_count: Option<u64>) -> f64 {
        let (all, having) = (self.document_count, document_count.map(|count| count as f64));
        let idf = || having.map_or(1.0, |having| libm::log2(1.0 + (all + 1.0) / having).floor());
        match self.scorer {
            Scorer::DisMax | Scorer::DocScore | Scorer::Hamming => frequency,
            Scorer::TfIdf | Scorer::TfIdfDocNorm => frequency * idf(),
            Scorer::Bm25 => idf() * frequency / (frequency + K1 * (0.5 + 0.5 * self.average_length)),
            Scorer::Bm25Std | Scorer::Bm25StdNorm | Scorer::Bm25StdTanh(_) => {
                let idf =
                    having.map_or(1.0, |having| libm::log(1.0 + (all.max(having) - having + 0.5) / (having + 0.5)));
                let length = f64::from(self.searcher.index.document(id).occurrences.length);
                idf * frequency * (K1 + 1.0) / (frequency + K1 * (1.0 - B + B * length / self.average_length))
            }
        }
    }

    /// How far apart the words of a query are in a document; at least 1.
    fn slop(&self, root: &Match<'_>, id: DocumentId) -> f64 {
        let matching: Vec<_> = root.children().iter().filter(|child| child.documents.contains(id)).collect();
        let ends = |spans: Vec<Span>| {
            let mut ends = Vec::from_iter(spans.iter().map(|span| span.end));
            ends.sort_unstable();
            ends
        };
        let words: Vec<_> = matching.iter().filter_map(|child| child.spans(self.searcher, id)).map(ends).collect();
        let distances = words.windows(2).map(|pair| f64::from(least_distance(&pair[0], &pair[1])));
        match distances.map(|distance| distance * distance).sum::<f64>().sqrt().trunc() {
            distance if distance >= 1.0 => distance,
            _ => matching.len().saturating_sub(1).max(1) as f64,
        }
    }
}
