//! The `hashtable` encoding for many pairs: lookup by position and by field (see `structures::big`). Pairs with a TTL
//! are also ordered by expiry time.
//!
//! ```text
//! head:  [ field length 31 bits | has an expiry 1 bit ]
//! bytes: [ expiry 8, if the head says so | field | value ]
//! ```
//!
//! The order of the pairs depends only on the commands that built the hash. A removal moves the last pair into the
//! hole.

use crate::context::Semantics;
use crate::structures::big::{Body, Head, Keyed, Ranked, Row};

const EXPIRES: u32 = 1 << 31;

/// The header of a pair's row: the field's length, and whether the pair has an expiry time.
#[derive(Clone, Copy)]
struct PairHead(u32);

impl PairHead {
    fn new(field: &[u8], expires: bool) -> Self {
        let field_bytes = u32::try_from(field.len()).ok().filter(|&bytes| bytes < EXPIRES);
        let field_bytes = field_bytes.expect("a command bounds its arguments to 512 MiB");
        Self(if expires { field_bytes | EXPIRES } else { field_bytes })
    }

    /// Splits the bytes of a row into the expiry time, the field and the value.
    fn split(self, bytes: &[u8]) -> (Option<u64>, &[u8], &[u8]) {
        let (expiry, rest) = bytes.split_at(if self.0 & EXPIRES == 0 { 0 } else { size_of::<u64>() });
        let (field, value) = rest.split_at((self.0 & !EXPIRES) as usize);
        (expiry.first_chunk().map(|bytes| u64::from_le_bytes(*bytes)), field, value)
    }
}

impl Head for PairHead {
    fn name(self, bytes: &[u8]) -> &[u8] {
        self.split(bytes).1
    }
}

/// Pairs that expire are ordered by (expiry time, field).
impl Keyed for PairHead {
    fn key(self, bytes: &[u8]) -> Option<u64> {
        self.split(bytes).0
    }
}

/// A `hashtable` hash with many pairs, indexed by field and by expiry time.
#[derive(Clone)]
pub(crate) struct DenseHash {
    /// All pairs. Those with a TTL are also sorted by expiry time.
    pairs: Ranked<PairHead>,
}

impl DenseHash {
    pub(super) fn new(hash_key: [u64; 2]) -> Self {
        Self { pairs: Ranked::new(hash_key) }
    }

    pub(super) fn len(&self) -> usize {
        self.pairs.rows().len()
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        size_of::<Self>() + self.pairs.allocated_bytes()
    }

    /// Prefetches the index entries of these fields: see [`super::HashValue::fetch`].
    pub(super) fn fetch<'a>(&self, fields: impl Iterator<Item = &'a [u8]>) {
        self.pairs.rows().fetch(fields);
    }

    /// The value and the expiry time of a field.
    pub(super) fn get(&self, field: &[u8]) -> Option<(&[u8], Option<u64>)> {
        let position = self.pairs.rows().position(field)?;
        let found = self.pair(position);
        Some((found.value, found.expires_at_ms))
    }

    /// The pair at `position`, which must be less than `len()`.
    pub(super) fn pair(&self, position: usize) -> super::Timed<'_> {
        timed(self.pairs.rows().at(position))
    }

    pub(super) fn pairs(&self) -> impl Iterator<Item = super::Timed<'_>> + Clone {
        self.pairs.rows().iter().map(timed)
    }

    /// One step of a scan, with about `count` pairs: see [`crate::structures::big::Dense::scan`].
    pub(super) fn scan(&self, cursor: u64, count: usize, semantics: Semantics) -> (u64, Vec<usize>) {
        self.pairs.rows().scan(cursor, count, semantics)
    }

    /// How many fields have a TTL.
    pub(super) fn expiring_count(&self) -> usize {
        self.pairs.ranked_count()
    }

    /// The pair that expires first.
    pub(super) fn next_expiring(&self) -> Option<super::Timed<'_>> {
        if self.expiring_count() > 0 { Some(timed(self.pairs.at_rank(0))) } else { None }
    }

    /// How many fields expire at or before this time.
    pub(super) fn expired_count(&self, until_ms: u64) -> usize {
        self.pairs.partition_point(|expires_at_ms| expires_at_ms <= until_ms)
    }

    /// Sets the value and the expiry time of a field; returns whether the field is new.
    pub(super) fn insert(&mut self, field: &[u8], value: &[u8], expires_at_ms: Option<u64>) -> bool {
        let expiry = expires_at_ms.map(u64::to_le_bytes);
        let expiry = expiry.as_ref().map_or(&[][..], |bytes| &bytes[..]);
        let (head, body) = (PairHead::new(field, expires_at_ms.is_some()), Body::joined([expiry, field, value]));
        let position = self.pairs.rows().position(field);
        match position {
            None => self.pairs.push(head, body),
            Some(position) => self.pairs.replace(position, head, body),
        }
        position.is_none()
    }

    /// Removes a field; returns whether it existed. The last pair takes its place.
    pub(super) fn remove(&mut self, field: &[u8]) -> bool {
        let position = self.pairs.rows().position(field);
        position.inspect(|&position| self.pairs.remove(position)).is_some()
    }
}

fn timed(pair: Row<'_, PairHead>) -> super::Timed<'_> {
    let (expires_at_ms, field, value) = pair.head.split(pair.bytes);
    super::Timed { field, value, expires_at_ms }
}
