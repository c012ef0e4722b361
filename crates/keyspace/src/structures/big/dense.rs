//! A collection of named rows (members of a set, or fields of a hash), with lookup by position and by name.
//!
//! A new row is added at the end. When a row is removed, the last one moves to its position. So the order depends only
//! on the history of changes, and a random row can be read directly.
//!
//! A hash index finds rows by name. Up to `FEW_MAX` rows are searched linearly, without an index. The index is dropped
//! when only half that many rows are left.
//!
//! HSCAN, SSCAN and ZSCAN go through the names in the order of their hashes, which does not depend on changes of the
//! collection:
//!
//! ```text
//! cursor: [ 1 | hash 32 bits ]        0 begins, and 0 is the end
//! ```
//!
//! A cursor stands for all names with this hash or a higher one. So a name that exists during the whole scan is
//! returned, however many others are added and removed, even if all rows are replaced.

use siphasher::sip::SipHasher13;

use super::FEW_MAX;
use super::index::Index;
use super::rows::{Body, Row, Rows};
use crate::context::Semantics;
use crate::layout::fetch::{PREFETCH_ROWS_MIN, first_of};

/// The bit above the 32-bit hash that is set in every scan cursor except 0.
const CURSOR: u64 = 1 << u32::BITS;

/// The fixed-size header of a row, such as a score. It is copied together with the row's bytes.
pub(crate) trait Head: Copy {
    /// Extracts the row's name (member or field) from its bytes.
    fn name(self, bytes: &[u8]) -> &[u8];
}

/// The empty header, for rows that consist only of a name.
impl Head for () {
    fn name(self, bytes: &[u8]) -> &[u8] {
        bytes
    }
}

impl<'a, H: Head> Row<'a, H> {
    fn name(self) -> &'a [u8] {
        self.head.name(self.bytes)
    }
}

/// Named rows in a dense vector, with a hash index by name. Each name occurs only once.
#[derive(Clone)]
pub(crate) struct Dense<H> {
    hash_key: [u64; 2],
    rows: Rows<H>,
    index: Option<Index>,
}

impl<H: Head> Dense<H> {
    /// Creates an empty collection.
    pub(crate) fn new(hash_key: [u64; 2]) -> Self {
        Self { hash_key, rows: Rows::new(), index: None }
    }

    /// Creates an empty collection with the same hash key.
    pub(crate) fn new_like(other: &Self) -> Self {
        Self::new(other.hash_key)
    }

    /// How many rows there are.
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// The bytes that the rows and the index use.
    pub(crate) fn allocated_bytes(&self) -> usize {
        self.rows.allocated_bytes() + self.index.as_ref().map_or(0, Index::allocated_bytes)
    }

    /// The row at `position`, which must be less than `len()`.
    pub(crate) fn at(&self, position: usize) -> Row<'_, H> {
        self.rows.at(position)
    }

    /// The fixed-size header of the row at `position`, which must be less than `len()`.
    pub(crate) fn head(&self, position: usize) -> H {
        self.rows.head(position)
    }

    /// The name of the row at `position`, which must be less than `len()`.
    #[inline]
    pub(crate) fn name(&self, position: usize) -> &[u8] {
        self.rows.at(position).name()
    }

    /// The bytes of the row at `position`, which must be less than `len()`, for copying into another collection.
    pub(crate) fn body(&self, position: usize) -> Body<'_> {
        self.rows.body(position)
    }

    /// All rows in order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = Row<'_, H>> + Clone {
        self.rows.iter()
    }

    /// The position of the row with this name.
    pub(crate) fn position(&self, name: &[u8]) -> Option<usize> {
        match &self.index {
            Some(index) => index.find(hash_of(self.hash_key, name), |position| self.name(position) == name),
            None => self.rows.iter().position(|row| row.name() == name),
        }
    }

    /// Runs one step of a scan. Returns the next cursor, and the positions of about `count` rows, or a few more if
    /// names have the same hash.
    pub(crate) fn scan(&self, cursor: u64, count: usize, semantics: Semantics) -> (u64, Vec<usize>) {
        // A collection that has shrunk may still have its index, but its copy from a snapshot has none. Both must give
        // the same result.
        let index = self.index.as_ref().filter(|_| self.len() > FEW_MAX || semantics == Semantics::V1);
        let Some(index) = index else { return (0, (0..self.len()).collect()) };
        // A cursor without the `CURSOR` format is from an earlier version, or invalid. The scan then restarts, so it
        // misses nothing.
        let from = cursor.checked_sub(CURSOR).and_then(|hash| u32::try_from(hash).ok()).unwrap_or(0);
        let (mut positions, mut last) = (Vec::new(), None);
        for (hash, position) in index.from(from) {
            if positions.len() >= count && last.is_some_and(|last| last != hash) {
                return (CURSOR | u64::from(hash), positions);
            }
            last = Some(hash);
            positions.push(position);
        }
        (0, positions)
    }

    /// Prefetches the memory that adding or finding these names reads first. See `fetch`.
    pub(crate) fn fetch<'a>(&self, names: impl Iterator<Item = &'a [u8]>) {
        if let Some(index) = &self.index
            && self.len() >= PREFETCH_ROWS_MIN
        {
            let (hashes, count) = first_of(names.map(|name| hash_of(self.hash_key, name)));
            index.fetch(&hashes[..count]);
        }
    }

    /// Adds a row with a new name.
    pub(crate) fn push(&mut self, head: H, body: Body<'_>) {
        let Self { hash_key, rows, index } = self;
        let position = rows.len();
        rows.push(head, body);
        let hash_at = |position| hash_of(*hash_key, rows.at(position).name());
        if let Some(index) = index {
            index.insert(hash_at(position), position);
        } else if position == FEW_MAX {
            let index = index.insert(Index::new());
            (0..=position).for_each(|position| index.insert(hash_at(position), position));
        }
    }

    /// Replaces the header of a row. The new header must yield the same name from the row's bytes.
    pub(crate) fn set_head(&mut self, position: usize, head: H) {
        self.rows.set_head(position, head);
    }

    /// Replaces the content of a row, whose name stays the same.
    pub(crate) fn replace(&mut self, position: usize, head: H, body: Body<'_>) {
        self.rows.replace(position, head, body);
    }

    /// Removes the row at `position`, which must be less than `len()`.
    pub(crate) fn remove(&mut self, position: usize) {
        let Self { hash_key, rows, index } = self;
        let hash_at = |position| hash_of(*hash_key, rows.at(position).name());
        let last = rows.len() - 1;
        if last <= FEW_MAX / 2 {
            *index = None;
        } else if let Some(index) = index {
            index.remove(hash_at(position), position);
            if position < last {
                index.relocate(hash_at(last), last, position);
            }
        }
        rows.swap_remove(position);
    }
}

/// Hashes a name, and returns the upper 32 bits. The index stores only those.
fn hash_of(hash_key: [u64; 2], name: &[u8]) -> u32 {
    let hash = SipHasher13::new_with_keys(hash_key[0], hash_key[1]).hash(name);
    u32::try_from(hash >> 32).expect("it is 32 bits")
}
