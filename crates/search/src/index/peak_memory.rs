//! Estimates the memory that indexing a document takes at its peak. Short distinct words take a hundred times their text.

use keyspace::murmur64;

use super::document::Content;
use super::tag::pieces;
use crate::analysis::tokens;
use crate::definition::{Definition, Field, FieldKind};
use crate::source::FieldValues;

/// Indexing takes at most this many bytes for each byte of a field.
const INDEXING_FACTOR_MAX: usize = 200;

/// A word in the list of a document's words, which doubles as it grows, and its occurrences.
const WORD_BYTES: usize = 128;
/// A new term or tag, besides its text.
pub(super) const TERM_BYTES: usize = 128;
/// A number or a position in its ordered map.
const POINT_BYTES: usize = 64;

/// The fields that must be indexed to replace one content by another.
pub(super) struct Change<'c, 'a> {
    pub(super) definition: &'c Definition,
    pub(super) before: Option<&'c Content<'a>>,
    pub(super) after: &'c Content<'a>,
    /// All TEXT fields are indexed together.
    pub(super) has_new_text: bool,
}

impl<'c, 'a> Change<'c, 'a> {
    pub(super) fn new(definition: &'c Definition, before: Option<&'c Content<'a>>, after: &'c Content<'a>) -> Self {
        let mut texts = (0..definition.fields.len()).filter(|at| is_text(&definition.fields[*at]));
        let has_new_text = before.is_none_or(|before| {
            before.language != after.language || texts.any(|at| before.values[at] != after.values[at])
        });
        Self { definition, before, after, has_new_text }
    }

    /// The memory that the change needs, if that is more than `room_bytes`.
    pub(super) fn bytes_beyond(&self, room_bytes: usize) -> Option<usize> {
        let bound = self.after.values.iter().map(length).sum::<usize>().saturating_mul(INDEXING_FACTOR_MAX);
        (bound > room_bytes).then(|| self.bytes()).filter(|bytes| *bytes > room_bytes)
    }

    /// Reads all changed texts.
    pub(super) fn bytes(&self) -> usize {
        self.fields().map(|(_, field, values)| self.bytes_of(field, values)).sum()
    }

    /// The fields that are indexed again, with their positions in the schema and their new values.
    pub(super) fn fields(&self) -> impl Iterator<Item = (usize, &Field, &FieldValues<'a>)> {
        let fields = self.definition.fields.iter().zip(&self.after.values).enumerate();
        let changed = fields.filter(|(at, (field, values))| match self.before {
            Some(before) if !is_text(field) => before.values[*at] != **values,
            _ => self.has_new_text,
        });
        changed.filter(|(_, (field, _))| field.is_indexed).map(|(at, (field, values))| (at, field, values))
    }

    pub(super) fn bytes_of(&self, field: &Field, values: &FieldValues<'_>) -> usize {
        let text_bytes = length(values);
        match values {
            FieldValues::Texts(texts) if is_text(field) => {
                let words =
                    texts.iter().flat_map(|text| tokens(text, &self.definition.stop_words, self.after.language));
                let (count, distinct_count) = count(words.flat_map(|token| token.terms()), text_bytes);
                let term_count = distinct_count * (1 + usize::from(field.is_stemmed) + usize::from(field.is_phonetic));
                count * WORD_BYTES + term_count * TERM_BYTES + 3 * text_bytes
            }
            FieldValues::Texts(texts) => count(pieces(field, texts), text_bytes).1 * TERM_BYTES + 2 * text_bytes,
            FieldValues::Numbers(_) | FieldValues::Positions(_) => text_bytes * POINT_BYTES,
            FieldValues::Vectors(vectors) => match field.kind {
                FieldKind::Vector { space, .. } => vectors.len() * (space.blob_bytes() + TERM_BYTES),
                _ => 0,
            },
            FieldValues::Shape(shape) => 4 * shape.allocated_bytes(),
            FieldValues::Unread | FieldValues::Missing => 0,
        }
    }
}

/// An index takes at most this many bytes for each byte of a write. Several of its fields may read the same value.
pub(crate) fn indexing_factor(definition: &Definition) -> usize {
    let locations = definition.fields.iter().filter(|field| field.is_indexed).map(|field| &field.location.text);
    // A path with a wildcard, a filter or a descent may overlap with any other.
    let (wide, mut exact): (Vec<_>, Vec<_>) =
        locations.partition(|text| text.contains(['*', '[']) || text.contains(".."));
    exact.sort_unstable();
    let same_count = exact.chunk_by(|one, next| one == next).map(<[_]>::len).max().unwrap_or(1);
    (wide.len() + same_count) * INDEXING_FACTOR_MAX
}

const fn is_text(field: &Field) -> bool {
    matches!(field.kind, FieldKind::Text { .. })
}

/// The bytes of texts, or the number of other values.
fn length(values: &FieldValues<'_>) -> usize {
    match values {
        FieldValues::Unread | FieldValues::Missing => 0,
        FieldValues::Shape(shape) => 4 + shape.vertex_count(),
        FieldValues::Texts(texts) => texts.iter().map(|text| text.len() + 1).sum(),
        FieldValues::Numbers(numbers) => numbers.len(),
        FieldValues::Positions(positions) => positions.len(),
        FieldValues::Vectors(vectors) => vectors.len(),
    }
}

/// Counts all words, and the distinct ones by their hashes. A few of those collide.
fn count(words: impl Iterator<Item = impl AsRef<[u8]>>, text_bytes: usize) -> (usize, usize) {
    let mut seen = vec![0_u8; text_bytes / 2 + 1];
    let count = words.fold(0, |count, word| {
        let bit = murmur64(word.as_ref(), 0) % (8 * seen.len() as u64);
        seen[(bit / 8) as usize] |= 1 << (bit % 8);
        count + 1
    });
    (count, seen.iter().map(|bits| bits.count_ones() as usize).sum())
}
