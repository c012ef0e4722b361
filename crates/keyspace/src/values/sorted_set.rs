//! Sorted sets.
//!
//! A sorted set has one of two encodings:
//!
//! - `listpack` stores the members with their scores in one block, in sorted order. It holds at most
//!   `sorted_set.entries_max` members, none longer than `sorted_set.value_bytes_max`.
//! - `skiplist` holds any other sorted set. It finds members by position and by name, and keeps their positions in
//!   sorted order (see `structures::big`).
//!
//! A growing sorted set converts from `listpack` to `skiplist`, never back. (`skiplist` is what Redis calls the second
//! encoding; it contains no skip list.) A member has a *rank*, its index by (score, member), and a *position* from 0 to
//! the length, which random draws and scans use. In a listpack the two are the same. In a skiplist positions depend on
//! the history of changes, and a snapshot preserves them. Every range of a command, by index, score or member, is a
//! range of ranks. Scores are never NaN.

mod packed;

use std::collections::BTreeSet;
use std::ops::Range;

use triomphe::Arc;

use crate::changes::edit::Edit;
use crate::context::Semantics;
use crate::digest::Digest;
use crate::random::Random;
use crate::settings::Settings;
use crate::structures::big::{Body, Head, Keyed, Ranked, Row};
use crate::values::collection::{Collection, CollectionValue, Value, ValueType, collection_variant};
use crate::values::set::sample_positions;
use packed::PackedScores;

/// Members ordered by score, and by their bytes where scores are equal.
#[derive(Clone)]
pub struct SortedSetValue(Encoding);

#[derive(Clone)]
enum Encoding {
    Packed(PackedScores),
    Many(Box<Many>),
}

/// The `skiplist` encoding: one row for each member, sorted by score.
type Many = Ranked<Score>;

/// A member's score, as the header of its row.
#[derive(Clone, Copy)]
struct Score(f64);

impl Head for Score {
    fn name(self, bytes: &[u8]) -> &[u8] {
        bytes
    }
}

const SIGN: u64 = 1 << 63;

impl Keyed for Score {
    fn key(self, _: &[u8]) -> Option<u64> {
        Some(key_of(self.0))
    }
}

/// Maps a score to an integer that sorts in the same order.
fn key_of(score: f64) -> u64 {
    // Adding 0.0 turns -0.0 into 0.0.
    let bits = (score + 0.0).to_bits();
    if bits & SIGN == 0 { bits | SIGN } else { !bits }
}

/// Maps a sort key back to its score: the inverse of [`key_of`].
fn score_of(key: u64) -> f64 {
    f64::from_bits(if key & SIGN == 0 { !key } else { key & !SIGN })
}

fn pair(row: Row<'_, Score>) -> (&[u8], f64) {
    (row.bytes, row.head.0)
}

/// Sets the score of a member in the `skiplist` encoding; returns its previous score.
fn put(many: &mut Many, member: &[u8], score: f64) -> Option<f64> {
    let Some(position) = many.rows().position(member) else {
        many.push(Score(score), Body::whole(member));
        return None;
    };
    let before = many.rows().head(position).0;
    if before != score {
        many.set_head(position, Score(score));
    }
    Some(before)
}

impl SortedSetValue {
    /// The number of members.
    pub fn len(&self) -> usize {
        match &self.0 {
            Encoding::Packed(packed) => packed.len(),
            Encoding::Many(many) => many.rows().len(),
        }
    }

    /// Whether the sorted set is empty. Only a sorted set outside of the keyspace can be empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The score of a member.
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        match &self.0 {
            Encoding::Packed(packed) => packed.find(member).map(|(_, score)| score),
            Encoding::Many(many) => many.rows().position(member).map(|position| many.rows().head(position).0),
        }
    }

    /// The rank of a member, from 0, lowest score first, and its score.
    pub fn rank(&self, member: &[u8]) -> Option<(usize, f64)> {
        match &self.0 {
            Encoding::Packed(packed) => packed.find(member),
            Encoding::Many(many) => {
                let position = many.rows().position(member)?;
                Some((many.rank(position)?, many.rows().head(position).0))
            }
        }
    }

    /// Counts the leading members whose score satisfies the predicate, like `slice::partition_point`. No later member
    /// may satisfy it.
    pub fn partition_by_score(&self, satisfies: impl Fn(f64) -> bool) -> usize {
        match &self.0 {
            Encoding::Packed(packed) => packed.iter().take_while(|&(_, score)| satisfies(score)).count(),
            Encoding::Many(many) => many.partition_point(|key| satisfies(score_of(key))),
        }
    }

    /// Like `partition_by_score`, but tests the members, for lexicographical ranges. All scores should be equal.
    /// Otherwise the result is arbitrary, but the same for equal sorted sets.
    pub fn partition_by_member(&self, satisfies: impl Fn(&[u8]) -> bool) -> usize {
        match &self.0 {
            Encoding::Packed(packed) => packed.iter().take_while(|&(member, _)| satisfies(member)).count(),
            Encoding::Many(many) => {
                // Searches by rank, not by chunk: the result must not depend on where chunks were divided.
                let mut left = 0..many.ranked_count();
                while !left.is_empty() {
                    let middle = left.start + left.len() / 2;
                    left =
                        if satisfies(many.at_rank(middle).bytes) { middle + 1..left.end } else { left.start..middle };
                }
                left.start
            }
        }
    }

    /// The members with these ranks and their scores, in order. The range must end at or before `len()`.
    pub fn range(&self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = (&[u8], f64)> {
        let (packed, many) = match &self.0 {
            Encoding::Packed(packed) => {
                let scanned: Vec<_> = packed.iter().skip(ranks.start).take(ranks.len()).collect();
                (Some(scanned), None)
            }
            Encoding::Many(many) => (None, Some(many.range(ranks).map(pair))),
        };
        packed.into_iter().flatten().chain(many.into_iter().flatten())
    }

    /// The member at `position`, which must be less than `len()`, and its score.
    pub fn at(&self, position: usize) -> (&[u8], f64) {
        match &self.0 {
            Encoding::Packed(packed) => packed.iter().nth(position).expect("the place is below the length"),
            Encoding::Many(many) => pair(many.rows().at(position)),
        }
    }

    /// Draws `count` distinct members with their scores, or all if there are fewer. Every subset is equally likely.
    /// They are returned in order of their positions.
    pub fn sample(&self, random: &mut Random, count: usize) -> impl Iterator<Item = (&[u8], f64)> {
        let positions = sample_positions(random, self.len(), count);
        let (packed, many) = match &self.0 {
            Encoding::Packed(packed) => (Some((packed, positions)), BTreeSet::new()),
            Encoding::Many(_) => (None, positions),
        };
        let scanned = packed.into_iter().flat_map(|(packed, positions)| {
            let scan = packed.iter().enumerate().filter(move |(position, _)| positions.contains(position));
            scan.map(|(_, entry)| entry)
        });
        scanned.chain(many.into_iter().map(|position| self.at(position)))
    }

    /// Runs one step of ZSCAN: calls `visit` with about `count` members and their scores, starting at `cursor`, and
    /// returns the next cursor. Cursor 0 begins and ends a scan. See [`crate::SetValue::scan`].
    pub fn scan(&self, cursor: u64, count: usize, semantics: Semantics, mut visit: impl FnMut(&[u8], f64)) -> u64 {
        match &self.0 {
            Encoding::Packed(packed) => {
                packed.iter().for_each(|(member, score)| visit(member, score));
                0
            }
            Encoding::Many(many) => {
                let (next, positions) = many.rows().scan(cursor, count, semantics);
                let members = positions.into_iter().map(|position| pair(many.rows().at(position)));
                members.for_each(|(member, score)| visit(member, score));
                next
            }
        }
    }

    /// Prepares for a command that adds `count` members of up to `longest_bytes`. If a listpack cannot hold them, the
    /// sorted set converts at once.
    pub fn prepare(&mut self, count: usize, longest_bytes: usize, settings: &Settings) {
        if self.is_outgrown_by(count, longest_bytes, settings) {
            self.make_dense(settings);
        }
    }

    /// Like [`Self::prepare`], for members that may not be added in the end: Redis counts all members that a command
    /// names (t_zset.c zaddGenericCommand). The members stay the same, so this does not count as a change.
    pub fn expect(set: &mut Edit<'_, Self>, count: usize, longest_bytes: usize, settings: &Settings) {
        if set.is_outgrown_by(count, longest_bytes, settings) {
            set.reshape().make_dense(settings);
        }
    }

    fn is_outgrown_by(&self, count: usize, longest_bytes: usize, settings: &Settings) -> bool {
        let limits = settings.sorted_set;
        self.is_packed() && (count > limits.entries_max || longest_bytes > limits.value_bytes_max)
    }

    /// Prefetches the memory that setting the scores of these members reads first, for at most [`crate::FETCHED_MAX`]
    /// members. Affects only speed.
    pub fn fetch(&self, pairs: &[(f64, &[u8])]) {
        if let Encoding::Many(many) = &self.0 {
            many.fetch(pairs.iter().map(|&(score, member)| (key_of(score), member)));
        }
    }

    /// Sets the score of a member, which must not be NaN. Returns the previous score.
    pub fn insert(&mut self, member: &[u8], score: f64, settings: &Settings) -> Option<f64> {
        debug_assert!(!score.is_nan(), "a score is a number");
        let limits = settings.sorted_set;
        if let Encoding::Packed(packed) = &mut self.0 {
            let before = packed.find(member).map(|(_, score)| score);
            if before == Some(score) {
                return before;
            }
            if before.is_some() || packed.len() < limits.entries_max && member.len() <= limits.value_bytes_max {
                packed.remove(member);
                packed.insert(member, score);
                return before;
            }
        }
        put(self.make_dense(settings), member, score)
    }

    /// Removes a member; returns its previous score.
    pub fn remove(&mut self, member: &[u8]) -> Option<f64> {
        match &mut self.0 {
            Encoding::Packed(packed) => packed.remove(member),
            Encoding::Many(many) => {
                let position = many.rows().position(member)?;
                let before = many.rows().head(position).0;
                many.remove(position);
                Some(before)
            }
        }
    }

    /// Removes the members with these ranks. The range must end at or before `len()`. The time is proportional to the
    /// number of removed members, or of remaining members if those are fewer.
    pub fn remove_range(&mut self, ranks: Range<usize>) {
        match &mut self.0 {
            Encoding::Packed(packed) => {
                let members: Vec<_> =
                    packed.iter().skip(ranks.start).take(ranks.len()).map(|(member, _)| member.to_vec()).collect();
                members.iter().for_each(|member| {
                    packed.remove(member);
                });
            }
            Encoding::Many(many) if ranks.len() > many.ranked_count() / 2 => many.retain_outside(ranks),
            Encoding::Many(many) => many.remove_range(ranks),
        }
    }

    /// Builds a sorted set of these members with their scores. A repeated member gets its last score.
    pub fn collect<T: AsRef<[u8]>>(all: impl Iterator<Item = (T, f64)>, settings: &Settings) -> Self {
        let mut set = Self::empty();
        all.for_each(|(member, score)| {
            set.insert(member.as_ref(), score, settings);
        });
        set
    }

    /// Whether the sorted set has the `listpack` encoding. A snapshot stores this: see [`SortedSetValue::restore`].
    pub fn is_packed(&self) -> bool {
        matches!(self.0, Encoding::Packed(_))
    }

    /// The members with their scores, in order of their positions.
    pub fn by_position(&self) -> impl Iterator<Item = (&[u8], f64)> {
        let (packed, many) = match &self.0 {
            Encoding::Packed(packed) => (Some(packed.iter()), None),
            Encoding::Many(many) => (None, Some(many.rows().iter().map(pair))),
        };
        packed.into_iter().flatten().chain(many.into_iter().flatten())
    }

    /// Restores a sorted set from a snapshot, with the members in order of their positions. `is_packed` decides the
    /// encoding, whatever the limits are now. `None`: a member comes twice, a score is NaN, or a listpack is out of
    /// order.
    pub fn restore<T: AsRef<[u8]>>(
        is_packed: bool,
        members: impl Iterator<Item = (T, f64)>,
        settings: &Settings,
    ) -> Option<Self> {
        let mut set = Self::empty();
        if !is_packed {
            set.make_dense(settings);
        }
        for (member, score) in members {
            let member = member.as_ref();
            if score.is_nan() || set.score(member).is_some() {
                return None;
            }
            match &mut set.0 {
                Encoding::Packed(packed) => {
                    packed.insert(member, score);
                    // Check the order: each member must have been inserted at the end.
                    packed.find(member).filter(|found| found.0 + 1 == packed.len())?;
                }
                Encoding::Many(many) => many.push(Score(score), Body::whole(member)),
            }
        }
        Some(set)
    }

    /// The sorted set as a value for [`crate::Keyspace::put`].
    pub fn into_value(self) -> Value {
        Value::Collection(Collection::SortedSet(Arc::new(self)))
    }

    /// Converts the sorted set to the `skiplist` encoding if it is still packed, and returns that representation.
    fn make_dense(&mut self, settings: &Settings) -> &mut Many {
        if let Encoding::Packed(packed) = &self.0 {
            let mut many = Many::new(settings.hash_key);
            packed.iter().for_each(|(member, score)| many.push(Score(score), Body::whole(member)));
            self.0 = Encoding::Many(Box::new(many));
        }
        match &mut self.0 {
            Encoding::Packed(_) => unreachable!("it was left"),
            Encoding::Many(many) => many,
        }
    }
}

impl CollectionValue for SortedSetValue {
    const TYPE: ValueType = ValueType::SortedSet;

    fn empty() -> Self {
        Self(Encoding::Packed(PackedScores::default()))
    }

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn allocated_bytes(&self) -> usize {
        let within = match &self.0 {
            Encoding::Packed(packed) => packed.allocated_bytes(),
            Encoding::Many(many) => size_of::<Many>() + many.allocated_bytes(),
        };
        size_of::<Self>() + within
    }

    fn encoding(&self) -> &'static str {
        match &self.0 {
            Encoding::Packed(_) => "listpack",
            Encoding::Many(_) => "skiplist",
        }
    }

    fn digest(&self, digest: &mut Digest) {
        digest.bytes(self.encoding().as_bytes());
        // By position, not by rank: a snapshot stores the positions, and the ranks follow from the scores.
        for (member, score) in self.by_position() {
            digest.bytes(member);
            digest.number(score.to_bits());
        }
    }

    collection_variant!(SortedSet);
}

#[cfg(test)]
mod tests;
