//! The documents that have the same vector.

use keyspace::OrderedMap;

/// A copy-on-write set of document ids. Nearly always it has one, which needs no allocation.
#[derive(Clone, Default)]
pub(super) enum Owners {
    #[default]
    None,
    One(u32),
    /// At least two.
    Many(Box<OrderedMap<u32, ()>>),
}

impl Owners {
    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::None)
    }

    pub(super) fn insert(&mut self, document: u32) {
        match self {
            Self::None => *self = Self::One(document),
            Self::One(only) if *only == document => (),
            Self::One(only) => {
                let mut both = OrderedMap::default();
                both.insert(*only, ());
                both.insert(document, ());
                *self = Self::Many(Box::new(both));
            }
            Self::Many(all) => drop(all.insert(document, ())),
        }
    }

    pub(super) fn remove(&mut self, document: u32) {
        match self {
            Self::One(only) if *only == document => *self = Self::None,
            Self::None | Self::One(_) => (),
            Self::Many(all) => {
                all.remove(&document);
                if let (1, Some((only, ()))) = (all.len(), all.last()) {
                    *self = Self::One(*only);
                }
            }
        }
    }

    /// The ids in ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = u32> {
        let (one, many) = match self {
            Self::None => (None, None),
            Self::One(only) => (Some(*only), None),
            Self::Many(all) => (None, Some(all.range(0..all.len()))),
        };
        one.into_iter().chain(many.into_iter().flatten().map(|(document, ())| *document))
    }
}
