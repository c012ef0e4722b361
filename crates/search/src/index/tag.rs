//! The index of a TAG field: the documents for each tag.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use keyspace::OrderedMap;

use super::postings::Postings;
use super::{DocumentId, POSTING_BYTES, TEXT_OVERHEAD_BYTES};
use crate::analysis::lowercase;
use crate::definition::{Field, FieldKind};

#[derive(Clone, Default)]
pub(crate) struct TagIndex {
    pub(crate) tags: OrderedMap<Arc<[u8]>, Postings>,
    /// The memory of the tags and their postings.
    bytes: usize,
}

impl TagIndex {
    pub(super) fn insert(&mut self, id: DocumentId, field: &Field, texts: &[&[u8]]) {
        for tag in tags(field, texts) {
            self.bytes += POSTING_BYTES;
            if let Some(postings) = self.tags.value_mut(&tag[..]) {
                postings.insert(id);
            } else {
                self.bytes += tag.len() + TEXT_OVERHEAD_BYTES;
                self.tags.insert(tag.into(), Postings::One(id));
            }
        }
    }

    pub(super) fn remove(&mut self, id: DocumentId, field: &Field, texts: &[&[u8]]) {
        for tag in tags(field, texts) {
            self.bytes -= POSTING_BYTES;
            if self.tags.value_mut(&tag[..]).expect("the document has this tag").remove(id) {
                self.bytes -= tag.len() + TEXT_OVERHEAD_BYTES;
                self.tags.remove(&tag[..]);
            }
        }
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.tags.allocated_bytes() + self.bytes
    }
}

/// The form in which a field indexes a tag.
pub(crate) fn normalized<'a>(field: &Field, tag: impl Into<Cow<'a, [u8]>>) -> Cow<'a, [u8]> {
    if field.is_case_sensitive { tag.into() } else { lowercase(tag) }
}

/// The tags in the values of a field, as they are written.
pub(super) fn pieces<'a>(field: &Field, texts: &[&'a [u8]]) -> impl Iterator<Item = &'a [u8]> {
    let separator = if let FieldKind::Tag { separator } = field.kind { separator } else { None };
    let pieces = texts.iter().flat_map(move |text| text.split(move |byte| Some(*byte) == separator));
    let pieces = pieces.map(move |piece| if separator.is_some() { piece.trim_ascii() } else { piece });
    pieces.filter(|piece| field.indexes_empty || !piece.is_empty())
}

/// The distinct tags in the values of a field.
fn tags<'a>(field: &Field, texts: &[&'a [u8]]) -> BTreeSet<Cow<'a, [u8]>> {
    // `collect` would first buffer all pieces, including the duplicates.
    let mut tags = BTreeSet::new();
    tags.extend(pieces(field, texts).map(|piece| normalized(field, piece)));
    tags
}
