//! The index of all TEXT fields: the documents for each term, and the occurrences of terms in each document.
//!
//! The postings of a term say only which documents have it. Fields, positions and frequencies are in the document's
//! [`Occurrences`], which also list what a removal must undo. The stem of a word is a term of its own, and so is its
//! phonetic code.

use std::borrow::Cow;
use std::sync::Arc;

use keyspace::{OrderedMap, murmur64};

use super::postings::Postings;
use super::slab::Slab;
use super::term_cache::TermCache;
pub(crate) use super::term_cache::TermId;
use super::{DocumentId, POSTING_BYTES, TEXT_OVERHEAD_BYTES};
use crate::analysis::{Language, phonetic_code, tokens};
use crate::definition::{Definition, FieldKind, FieldMask};
use crate::source::{FieldValues, Unfit};

/// The first byte of a stem's term. No word has it.
const STEM_MARK: u8 = 0;
/// The second byte of a phonetic code's term, which otherwise counts as a stem.
const PHONETIC_MARK: u8 = 1;
/// The distance between the positions of two values of one JSON field.
const MULTI_VALUE_GAP: u32 = 100;
/// The distance between the positions of two fields, so that no phrase spans them.
const FIELD_GAP: u32 = 2;
const FIELD_BITS: u32 = FieldMask::BITS.ilog2();
const POSITION_MAX: u32 = u32::MAX >> FIELD_BITS;
/// The weight of a stem, relative to its word.
const STEM_WEIGHT: f64 = 0.2;
/// How many words are looked up together.
const PRELOADED_WORDS: usize = 32;

#[derive(Clone)]
pub(crate) struct Term {
    pub(crate) text: Arc<[u8]>,
    pub(crate) postings: Postings,
    /// Tells the terms apart that have had this id.
    serial: u32,
    stem: CachedStem,
}

/// What the stemmer of a language has made of a word.
#[derive(Clone, Copy)]
enum CachedStem {
    Unknown,
    None(Language),
    /// The id and the serial number of the stem, which may have been removed since.
    Term(Language, TermId, u32),
}

impl Term {
    pub(crate) fn is_stem(&self) -> bool {
        is_stem(&self.text)
    }
}

/// A term in a document.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Occurrence {
    pub(crate) term: TermId,
    /// The position, and in the lowest bits the number of the field.
    place: u32,
}

impl Occurrence {
    /// Positions count the words of all TEXT fields, without stop words.
    pub(crate) fn position(self) -> u32 {
        self.place >> FIELD_BITS
    }

    pub(crate) fn is_in(self, fields: FieldMask) -> bool {
        fields >> self.field() & 1 == 1
    }

    fn field(self) -> usize {
        (self.place % FieldMask::BITS) as usize
    }
}

/// The terms of one document, sorted by term and position.
#[derive(Clone, Default)]
pub(crate) struct Occurrences {
    all: Option<Arc<[Occurrence]>>,
    /// The sum of the frequencies of the words.
    pub(crate) length: f32,
    pub(crate) frequency_max: f32,
}

impl Occurrences {
    /// The occurrences of each of these terms that the document has. The terms are sorted, and may be very many.
    pub(crate) fn of_terms<'a>(&'a self, mut terms: &[TermId]) -> impl Iterator<Item = &'a [Occurrence]> {
        let mut rest = self.all();
        std::iter::from_fn(move || {
            loop {
                let wanted = *terms.first()?;
                rest = &rest[rest.partition_point(|other| other.term < wanted)..];
                let next = rest.first()?.term;
                terms = &terms[terms.partition_point(|term| *term < next)..];
                if terms.first() == Some(&next) {
                    return rest.split_off(..rest.partition_point(|other| other.term == next));
                }
            }
        })
    }

    pub(super) fn all(&self) -> &[Occurrence] {
        self.all.as_deref().unwrap_or_default()
    }
}

/// How often a term occurs, where each occurrence counts with the weight of its field.
pub(crate) fn frequency(definition: &Definition, occurrences: &[Occurrence], is_stem: bool) -> f64 {
    let factor = if is_stem { STEM_WEIGHT } else { 1.0 };
    occurrences.iter().map(|one| (definition.text_weights[one.field()] * factor).trunc().clamp(1.0, 1e9)).sum()
}

/// A word, its place, and whether its field is stemmed.
type Word<'a> = (Cow<'a, [u8]>, u32, bool);

/// The words of a document.
pub(super) struct Words<'a>(Vec<Word<'a>>);

impl<'a> Words<'a> {
    /// `values` has the values of each field of the definition.
    pub(super) fn of(definition: &Definition, values: &[FieldValues<'a>], language: Language) -> Result<Self, Unfit> {
        let (mut words, mut position) = (Vec::new(), 0);
        for (field, values) in definition.fields.iter().zip(values).filter(|(field, _)| field.is_indexed) {
            let (FieldKind::Text { number, .. }, FieldValues::Texts(texts)) = (field.kind, values) else { continue };
            for (at, text) in texts.iter().enumerate() {
                position += if at == 0 { FIELD_GAP - 1 } else { MULTI_VALUE_GAP - 1 };
                let empty = (text.is_empty() && field.indexes_empty).then(crate::analysis::Token::default);
                let all = tokens(text, &definition.stop_words, language).chain(empty);
                for token in all.take(POSITION_MAX.saturating_sub(position) as usize + 1) {
                    position += 1;
                    let place = position << FIELD_BITS | number as u32;
                    words.push((token.word, place, field.is_stemmed));
                    if let Some(pair) = token.pair {
                        words.push((pair, place, false));
                    }
                }
                if position > POSITION_MAX {
                    return Err("The document has more than 32 million positions of words".into());
                }
            }
        }
        Ok(Self(words))
    }
}

#[derive(Clone, Default)]
pub(crate) struct TextIndex {
    pub(crate) ids: OrderedMap<Arc<[u8]>, TermId>,
    terms: Slab<Term>,
    cache: TermCache,
    last_serial: u32,
    /// The sum of the lengths of all documents.
    pub(crate) total_length: f64,
    pub(crate) posting_count: usize,
    pub(crate) occurrence_count: usize,
    text_bytes: usize,
}

impl TextIndex {
    pub(crate) fn term(&self, id: TermId) -> &Term {
        self.terms.get(id)
    }

    pub(super) fn insert(
        &mut self,
        id: DocumentId,
        definition: &Definition,
        words: &Words<'_>,
        language: Language,
    ) -> Occurrences {
        let mut all = Vec::with_capacity(words.0.len());
        let phonetic_fields = definition.text_fields(|field| field.is_phonetic);
        for batch in words.0.chunks(PRELOADED_WORDS) {
            for ((word, place, is_stemmed), known) in batch.iter().zip(self.cached_ids(batch)) {
                let own = Occurrence { term: known.unwrap_or_else(|| self.find_or_add(word, id)), place: *place };
                all.push(own);
                if *is_stemmed && let Some(term) = self.stem_of(own.term, language, id) {
                    all.push(Occurrence { term, ..own });
                }
                if let Some(sound) = own.is_in(phonetic_fields).then(|| phonetic_term(word)).flatten() {
                    all.push(Occurrence { term: self.find_or_add(&sound, id), ..own });
                }
            }
        }
        all.sort_unstable();
        // This loop is so short that its waits for memory overlap.
        all.iter().for_each(|occurrence| self.term(occurrence.term).postings.preload_end(id));
        let (mut length, mut frequency_max) = (0.0, 0.0);
        for same in all.chunk_by(|one, next| one.term == next.term) {
            let term = self.terms.get_mut(same[0].term);
            term.postings.insert(id);
            self.posting_count += 1;
            let is_stem = term.is_stem();
            let frequency = frequency(definition, same, is_stem) as f32;
            length += if is_stem { 0.0 } else { frequency };
            frequency_max = frequency.max(frequency_max);
        }
        self.total_length += f64::from(length);
        self.occurrence_count += all.len();
        Occurrences { all: (!all.is_empty()).then(|| all.into()), length, frequency_max }
    }

    pub(super) fn remove(&mut self, id: DocumentId, occurrences: &Occurrences) {
        self.total_length -= f64::from(occurrences.length);
        self.occurrence_count -= occurrences.all().len();
        for same in occurrences.all().chunk_by(|one, next| one.term == next.term) {
            self.posting_count -= 1;
            if self.terms.get_mut(same[0].term).postings.remove(id) {
                let text = self.terms.remove(same[0].term).text;
                self.text_bytes -= text.len() + TEXT_OVERHEAD_BYTES;
                self.ids.remove(&text);
            }
        }
    }

    /// The ids that the cache knows for some words. Each step is a short loop, so that its waits for memory overlap.
    fn cached_ids(&self, words: &[Word<'_>]) -> [Option<TermId>; PRELOADED_WORDS] {
        let (mut hashes, mut ids) = ([0; PRELOADED_WORDS], [None; PRELOADED_WORDS]);
        hashes.iter_mut().zip(words).for_each(|(hash, (word, ..))| *hash = murmur64(word, 0));
        ids.iter_mut().zip(&hashes[..words.len()]).for_each(|(id, hash)| *id = self.cache.guess(*hash));
        let terms = ids.map(|id| self.terms.find(id?));
        std::hint::black_box(terms.map(|term| term?.text.first().copied()));
        for ((id, term), (word, ..)) in ids.iter_mut().zip(terms).zip(words) {
            id.take_if(|_| term.is_none_or(|term| *term.text != **word));
        }
        ids
    }

    /// The id of a term. A new term gets the document as its first posting.
    fn find_or_add(&mut self, text: &[u8], document: DocumentId) -> TermId {
        let hash = murmur64(text, 0);
        let is_right = |id: &TermId| self.terms.find(*id).is_some_and(|term| *term.text == *text);
        if let Some(id) = self.cache.guess(hash).filter(is_right) {
            return id;
        }
        let id = self.ids.get(text).copied().unwrap_or_else(|| {
            let (id, text) = (self.terms.next_id(), Arc::<[u8]>::from(text));
            self.last_serial = self.last_serial.wrapping_add(1);
            self.text_bytes += text.len() + TEXT_OVERHEAD_BYTES;
            self.ids.insert(Arc::clone(&text), id);
            let postings = Postings::One(document);
            self.terms.put(id, Term { text, postings, serial: self.last_serial, stem: CachedStem::Unknown });
            id
        });
        self.cache.insert(hash, id);
        id
    }

    /// The term under which a word is indexed besides its own.
    fn stem_of(&mut self, word: TermId, language: Language, document: DocumentId) -> Option<TermId> {
        match self.term(word).stem {
            CachedStem::None(known) if known == language => return None,
            CachedStem::Term(known, id, serial)
                if known == language && self.terms.find(id).is_some_and(|stem| stem.serial == serial) =>
            {
                return Some(id);
            }
            _ => (),
        }
        let stem = language.indexed_stem(&self.term(word).text).map(|stem| stem_term(&stem));
        let stem = stem.map(|stem| self.find_or_add(&stem, document));
        self.terms.get_mut(word).stem =
            stem.map_or(CachedStem::None(language), |id| CachedStem::Term(language, id, self.term(id).serial));
        stem
    }

    /// The memory that waits for new terms.
    pub(super) fn spare_bytes(&self) -> usize {
        let needed_cache_bytes = self.ids.len() * TermCache::TERM_BYTES_MAX;
        self.terms.spare_bytes() + self.cache.allocated_bytes().saturating_sub(needed_cache_bytes)
    }

    /// The memory of the terms and their postings.
    pub(super) fn allocated_bytes(&self) -> usize {
        let table_bytes = self.ids.allocated_bytes() + self.terms.allocated_bytes() + self.cache.allocated_bytes();
        table_bytes + self.text_bytes + self.posting_count * POSTING_BYTES
    }
}

/// The term for a stem.
pub(crate) fn stem_term(stem: &[u8]) -> Vec<u8> {
    [&[STEM_MARK], stem].concat()
}

/// The term for the sound of a word.
pub(crate) fn phonetic_term(word: &[u8]) -> Option<Vec<u8>> {
    Some([&[STEM_MARK, PHONETIC_MARK], phonetic_code(word)?.as_bytes()].concat())
}

/// A term in the notation of Redis, where a stem begins with `+` and a phonetic code with `<`.
pub(crate) fn shown_term(term: &[u8]) -> String {
    let (mark, text) = match term {
        [STEM_MARK, PHONETIC_MARK, code @ ..] => ("<", code),
        [STEM_MARK, stem @ ..] => ("+", stem),
        word => ("", word),
    };
    format!("{mark}{}", String::from_utf8_lossy(text))
}

pub(crate) fn is_stem(term: &[u8]) -> bool {
    term.first() == Some(&STEM_MARK)
}
