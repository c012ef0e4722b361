//! Finds the words that a misspelled word may stand for. Only the documents that the query sees count.

use std::collections::BTreeMap;

use module_api::Outcome;

use super::expansion::{expand, near_words};
use super::{DOCUMENT_STEPS, Searcher};
use crate::catalog::WordSet;
use crate::definition::FieldMask;
use crate::index::text::{TermId, is_stem};
use crate::query::{Pattern, PatternKind};

impl<'a> Searcher<'a> {
    /// Whether any document or one of these dictionaries has this word.
    pub(crate) fn has_word(self, word: &[u8], dictionaries: &[&WordSet]) -> Outcome<bool> {
        for words in dictionaries {
            if words.contains(word) || !near_words(words, word, 0, self.budget)?.is_empty() {
                return Ok(true);
            }
        }
        self.index.text.ids.get(word).map_or(Ok(false), |term| self.is_in_fields(*term, FieldMask::MAX))
    }

    /// The words of these fields and dictionaries that are within `distance` of a word, each with its number of documents.
    pub(crate) fn suggestions(
        self,
        (word, fields): (&[u8], FieldMask),
        distance: usize,
        dictionaries: &[&'a WordSet],
    ) -> Outcome<BTreeMap<&'a [u8], usize>> {
        let mut found = BTreeMap::new();
        for words in dictionaries {
            found.extend(near_words(words, word, distance, self.budget)?.into_iter().map(|near| (near, 0)));
        }
        let pattern = Pattern { kind: PatternKind::Fuzzy(distance), text: word.to_vec() };
        for &id in expand(&self.index.text.ids, &pattern, |term| !is_stem(term), self.budget)? {
            if self.is_in_fields(id, fields)? {
                let term = self.index.text.term(id);
                found.insert(&term.text[..], self.count_seen(&term.postings.bitmap())?);
            }
        }
        Ok(found)
    }

    fn is_in_fields(self, term: TermId, fields: FieldMask) -> Outcome<bool> {
        for id in &*self.index.text.term(term).postings.bitmap() {
            self.budget.spend(DOCUMENT_STEPS)?;
            if self.sees(id) && self.occurrences(id, &[term]).flatten().any(|one| one.is_in(fields)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
