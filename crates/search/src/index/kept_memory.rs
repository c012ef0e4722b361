//! Estimates the memory that an index keeps for a change. Most of it is for new terms, which documents may share.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use keyspace::murmur64;

use super::peak_memory::{Change, TERM_BYTES};
use super::tag::{normalized, pieces};
use super::{DocumentId, Index, Postings, ValueIndex};
use crate::analysis::tokens;
use crate::source::FieldValues;

/// A document in the tables of an index, besides its key and its value.
const DOCUMENT_BYTES: usize = 192;
/// The occurrence of a word or a tag, and its posting.
const OCCURRENCE_BYTES: usize = 12;
/// The bitmap that a term or a tag gets with its second document.
const BITMAP_BYTES: usize = 224;

/// The terms and tags that earlier changes would add or extend, by their hashes. Each has the hash of its only key, or
/// `None` if it has several.
#[derive(Default)]
pub(crate) struct PlannedTerms(BTreeMap<u64, Option<u64>>);

/// A document that is about to be indexed.
#[derive(Clone, Copy)]
struct Owner {
    id: Option<DocumentId>,
    key_hash: u64,
}

impl PlannedTerms {
    /// The memory that the term itself needs once `owner` has it. `postings` are those that the index has now.
    fn add(&mut self, scope: u64, term: &[u8], postings: Option<&Postings>, owner: Owner) -> usize {
        if postings
            .is_some_and(|known| matches!(known, Postings::Many(..)) || owner.id.is_some_and(|id| known.contains(id)))
        {
            return 0;
        }
        match self.0.entry(murmur64(term, scope)) {
            Entry::Vacant(entry) => {
                entry.insert(postings.is_none().then_some(owner.key_hash));
                if postings.is_none() { TERM_BYTES + term.len() } else { BITMAP_BYTES }
            }
            Entry::Occupied(mut entry) => {
                entry.get_mut().take_if(|only| *only != owner.key_hash).map_or(0, |_| BITMAP_BYTES)
            }
        }
    }
}

impl Index {
    /// By how much the index grows through a change, after those in `planned`. What the change removes does not count,
    /// apart from occurrences.
    pub(super) fn kept_bytes(&self, key: &[u8], change: &Change<'_, '_>, planned: &mut PlannedTerms) -> usize {
        let owner = Owner { id: self.id_of(key), key_hash: murmur64(key, 0) };
        let scope = self.definition.fingerprint;
        let mut bytes = if owner.id.is_none() { DOCUMENT_BYTES + key.len() } else { 0 };
        let mut word_count = 0_usize;
        for (at, field, values) in change.fields() {
            match (&self.fields[at].values, values) {
                (ValueIndex::Text, FieldValues::Texts(texts)) => {
                    let all =
                        texts.iter().flat_map(|text| tokens(text, &self.definition.stop_words, change.after.language));
                    for word in all.flat_map(|token| token.terms()) {
                        let word = &word[..];
                        let postings = self.text.ids.get(word).map(|id| &self.text.term(*id).postings);
                        let term_bytes = planned.add(scope, word, postings, owner);
                        let has_stem =
                            term_bytes > 0 && field.is_stemmed && change.after.language.indexed_stem(word).is_some();
                        bytes += term_bytes * (1 + usize::from(has_stem) + usize::from(field.is_phonetic));
                        word_count += 1;
                    }
                }
                (ValueIndex::Tag(index), FieldValues::Texts(texts)) => {
                    let scope = scope.wrapping_add(at as u64 + 1);
                    for tag in pieces(field, texts).map(|piece| normalized(field, piece)) {
                        bytes += OCCURRENCE_BYTES + planned.add(scope, &tag, index.tags.get(&tag[..]), owner);
                    }
                }
                _ => bytes += change.bytes_of(field, values),
            }
        }
        let replaced_count = owner.id.map_or(0, |id| self.document(id).occurrences.all().len());
        bytes + word_count.saturating_sub(replaced_count) * OCCURRENCE_BYTES
    }
}
