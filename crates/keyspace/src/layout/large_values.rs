//! The sizes of the large values of module types. A snapshot encodes and decodes such a value in one piece, so a node
//! keeps memory free for the largest.
//!
//! This is derived state. A private copy of a database starts without it.

use std::collections::BTreeMap;

use slot::Slot;

/// A node's safety margin covers the copies of a smaller value.
const BYTES_MIN: usize = 2 << 20;

/// How many values of one database have a given size and slot.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct LargeValues(BTreeMap<(usize, Slot), u32>);

impl LargeValues {
    /// Records that a module's value has changed its size. 0 stands for no such value.
    #[inline]
    pub(crate) fn change(&mut self, slot: Slot, before: usize, after: usize) {
        if before >= BYTES_MIN
            && let Some(count) = self.0.remove(&(before, slot)).filter(|count| *count > 1)
        {
            self.0.insert((before, slot), count - 1);
        }
        if after >= BYTES_MIN {
            *self.0.entry((after, slot)).or_default() += 1;
        }
    }

    /// Moves the values of some slots to a database that has none in them.
    pub(crate) fn move_to(&mut self, to: &mut Self, is_moved: impl Fn(Slot) -> bool) {
        to.0.extend(self.0.extract_if(.., |(_, slot), _| is_moved(*slot)));
    }

    /// The size of the largest value; 0 if there is none.
    pub(crate) fn bytes_max(&self) -> usize {
        self.0.last_key_value().map_or(0, |((bytes, _), _)| *bytes)
    }
}
