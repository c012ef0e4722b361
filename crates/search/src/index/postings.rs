//! The documents that have a term or a tag.

use std::borrow::Cow;
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::DocumentId;

/// A set of documents that is cheap to clone. Most terms and many tags are in one document, and need no bitmap.
#[derive(Clone)]
pub(crate) enum Postings {
    One(DocumentId),
    Many(Arc<RoaringBitmap>),
}

impl Postings {
    /// Returns whether the document is new.
    pub(super) fn insert(&mut self, id: DocumentId) -> bool {
        match self {
            Self::One(only) if *only == id => false,
            Self::One(only) => {
                *self = Self::Many(Arc::new([*only, id].into()));
                true
            }
            Self::Many(ids) => Arc::make_mut(ids).insert(id),
        }
    }

    /// Returns whether no document is left. The caller must then drop the set.
    pub(super) fn remove(&mut self, id: DocumentId) -> bool {
        match self {
            Self::One(only) => *only == id,
            Self::Many(ids) => Arc::make_mut(ids).remove(id) && ids.is_empty(),
        }
    }

    pub(crate) fn contains(&self, id: DocumentId) -> bool {
        match self {
            Self::One(only) => *only == id,
            Self::Many(ids) => ids.contains(id),
        }
    }

    pub(crate) fn len(&self) -> u64 {
        match self {
            Self::One(_) => 1,
            Self::Many(ids) => ids.len(),
        }
    }

    pub(crate) fn bitmap(&self) -> Cow<'_, RoaringBitmap> {
        match self {
            Self::One(only) => Cow::Owned([*only].into()),
            Self::Many(ids) => Cow::Borrowed(ids),
        }
    }
}
