//! The documents that have a term or a tag.

use std::borrow::Cow;
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::DocumentId;

/// A set of documents that is cheap to clone. Most terms and many tags are in one document, and need no bitmap.
#[derive(Clone)]
pub(crate) enum Postings {
    One(DocumentId),
    /// With the id that was inserted last.
    Many(Arc<RoaringBitmap>, DocumentId),
}

impl Postings {
    /// Returns whether the document is new.
    pub(super) fn insert(&mut self, id: DocumentId) -> bool {
        match self {
            Self::One(only) if *only == id => false,
            Self::One(only) => {
                *self = Self::Many(Arc::new([*only, id].into()), id);
                true
            }
            Self::Many(ids, last) => {
                let ids = Arc::make_mut(ids);
                is_worth_appending(std::mem::replace(last, id), id) && ids.try_push(id).is_ok() || ids.insert(id)
            }
        }
    }

    /// Reads the memory to which [`Self::insert`] will probably append this document.
    #[inline]
    pub(super) fn preload_end(&self, id: DocumentId) {
        if let Self::Many(ids, last) = self
            && is_worth_appending(*last, id)
        {
            std::hint::black_box(ids.max());
        }
    }

    /// Returns whether no document is left. The caller must then drop the set.
    pub(super) fn remove(&mut self, id: DocumentId) -> bool {
        match self {
            Self::One(only) => *only == id,
            Self::Many(ids, _) => Arc::make_mut(ids).remove(id) && ids.is_empty(),
        }
    }

    pub(crate) fn contains(&self, id: DocumentId) -> bool {
        match self {
            Self::One(only) => *only == id,
            Self::Many(ids, _) => ids.contains(id),
        }
    }

    pub(crate) fn len(&self) -> u64 {
        match self {
            Self::One(_) => 1,
            Self::Many(ids, _) => ids.len(),
        }
    }

    pub(crate) fn bitmap(&self) -> Cow<'_, RoaringBitmap> {
        match self {
            Self::One(only) => Cow::Owned([*only].into()),
            Self::Many(ids, _) => Cow::Borrowed(ids),
        }
    }
}

/// Whether a new id probably belongs at the end of a sorted array, and so needs no binary search. A bitmap keeps ids
/// with small gaps as bits, where the highest is slow to find.
fn is_worth_appending(last: DocumentId, id: DocumentId) -> bool {
    const GAP_MIN: u32 = 48;
    id.saturating_sub(last) >= GAP_MIN
}
