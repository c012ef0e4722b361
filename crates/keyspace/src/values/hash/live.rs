//! A hash as a command sees it at one moment.

use super::{HashView, Pair, Timed};
use crate::context::Context;
use crate::error::DataError;
use crate::text::float::Extended;
use crate::text::integer::parse_integer;

/// A view of a hash without the fields that have expired by the log clock. As for keys, reading a field that has
/// expired only by the wall clock sets `Context::expired_by_wall_clock`.
#[derive(Clone, Copy)]
pub struct LiveHash<'a> {
    hash: HashView<'a>,
    context: &'a Context,
}

/// Gives access to the unexpired pairs of a hash by position: see [`LiveHash::picker`].
pub struct PairPicker<'a>(Source<'a>);

enum Source<'a> {
    Collected(Vec<Pair<'a>>),
    Hash(HashView<'a>),
}

impl<'a> PairPicker<'a> {
    /// The pair at `position`, which must be less than `len()`.
    pub fn pair(&self, position: usize) -> Pair<'a> {
        match &self.0 {
            Source::Collected(pairs) => pairs[position],
            Source::Hash(hash) => pair_of(hash.field_at(position)),
        }
    }
}

impl<'a> LiveHash<'a> {
    pub(super) fn new(hash: HashView<'a>, context: &'a Context) -> Self {
        Self { hash, context }
    }

    /// How many fields there are.
    pub fn len(self) -> usize {
        self.hash.len() - self.expired_count()
    }

    /// Whether there is no field.
    pub fn is_empty(self) -> bool {
        // A hash with a field that never expires is not empty, so the expiry times need no check.
        self.hash.expiring_count() == self.hash.len() && self.len() == 0
    }

    /// Counts the fields that have expired by the log clock. Sets `Context::expired_by_wall_clock` if more have expired
    /// by the wall clock.
    fn expired_count(self) -> usize {
        if self.hash.expiring_count() == 0 {
            return 0;
        }
        let expired = self.hash.expired_count(self.context.now_ms);
        if self.context.wall_ms > self.context.now_ms && self.hash.expired_count(self.context.wall_ms) > expired {
            self.context.expired_by_wall_clock.set(true);
        }
        expired
    }

    /// A field with its value and expiry time.
    pub fn find(self, field: &'a [u8]) -> Option<Timed<'a>> {
        self.hash.find(field).filter(|found| !self.context.is_expired(found.expires_at_ms))
    }

    /// The value of a field.
    pub fn get(self, field: &'a [u8]) -> Option<&'a [u8]> {
        self.find(field).map(|found| found.value)
    }

    /// Whether the field exists.
    pub fn contains(self, field: &'a [u8]) -> bool {
        self.find(field).is_some()
    }

    /// Every field with its value, in order.
    pub fn pairs(self) -> impl Iterator<Item = Pair<'a>> + Clone {
        self.hash.fields().filter(move |found| !self.context.is_expired(found.expires_at_ms)).map(pair_of)
    }

    /// Prepares for picking many pairs by position. This scans the hash if it is packed or has expired fields.
    pub fn picker(self) -> PairPicker<'a> {
        PairPicker(match self.hash {
            HashView::Dense(_) if self.expired_count() == 0 => Source::Hash(self.hash),
            _ => Source::Collected(self.pairs().collect()),
        })
    }

    /// The pair at `position`, which must be less than `len()`.
    pub fn pair_at(self, position: usize) -> Pair<'a> {
        if self.expired_count() == 0 {
            return pair_of(self.hash.field_at(position));
        }
        self.pairs().nth(position).expect("the position is below the length")
    }

    /// Runs one step of HSCAN: returns the cursor of the next step, and about `count` pairs. Cursor 0 begins and ends a
    /// scan. A hash of few pairs is returned in one step. A field that exists during the whole scan is returned: see
    /// `big::dense`.
    pub fn scan(self, cursor: u64, count: usize) -> (u64, impl Iterator<Item = Pair<'a>> + Clone) {
        let (next, whole, positions) = match self.hash {
            HashView::Packed(_) | HashView::Few(_) => (0, Some(self.pairs()), Vec::new()),
            HashView::Dense(dense) => {
                let (next, positions) = dense.scan(cursor, count, self.context.semantics);
                (next, None, positions)
            }
        };
        let step = positions.into_iter().map(move |position| self.hash.field_at(position));
        let step = step.filter(move |found| !self.context.is_expired(found.expires_at_ms)).map(pair_of);
        (next, whole.into_iter().flatten().chain(step))
    }

    /// Computes a field's value plus `by`, without changing the field. A missing field counts as 0.
    pub fn incremented(self, field: &'a [u8], by: i64) -> Result<i64, DataError> {
        let number = match self.get(field) {
            Some(value) => parse_integer(value).ok_or(DataError::FieldNotInteger)?,
            None => 0,
        };
        number.checked_add(by).ok_or(DataError::Overflow)
    }

    /// Computes a field's value plus the float `by`, as text, without changing the field. A missing field counts as 0.
    pub fn incremented_by_float(self, field: &'a [u8], by: &[u8]) -> Result<String, DataError> {
        let number = self.get(field).unwrap_or(b"0");
        if !Extended::is_number(number) {
            return Err(DataError::FieldNotFloat);
        }
        Extended::add_text(number, by)
    }
}

fn pair_of(found: Timed<'_>) -> Pair<'_> {
    (found.field, found.value)
}
