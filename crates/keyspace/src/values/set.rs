//! Sets.
//!
//! A set has one of three encodings:
//!
//! 1. `intset` holds only integers, at most `set_integers_max` of them, in ascending order.
//! 2. `listpack` holds at most `set.entries_max` members, none longer than `set.value_bytes_max`, in insertion order.
//! 3. `hashtable` holds any other set, in one of two forms. A few members are stored as in a listpack; more members are
//!    stored in a dense vector with a hash index.
//!
//! A growing set converts to a later encoding in this list, never to an earlier one. In each encoding a member has a
//! *position* from 0 to the length, so that a random position gives a random member. SMEMBERS returns the members by
//! position, and a snapshot preserves that order. In a hashtable the last member fills the position of a removed one.
//! The two forms of a hashtable look the same to clients.

mod integers;
mod packed;

use std::collections::BTreeSet;
use std::ops::Deref;

use triomphe::Arc;

use crate::changes::edit::Edit;
use crate::context::Semantics;
use crate::digest::Digest;
use crate::random::Random;
use crate::settings::Settings;
use crate::structures::big::{Body, Dense, FEW_BYTES_MAX, FEW_MAX};
use crate::structures::block::element_bytes;
use crate::text::integer::{Digits, format_integer, parse_integer};
use crate::values::collection::{Collection, CollectionValue, Value, ValueType, collection_variant};
use integers::Integers;
use packed::Packed;

/// A set of members.
#[derive(Clone)]
pub struct SetValue(Encoding);

#[derive(Clone)]
enum Encoding {
    Integers(Integers),
    Packed(Packed),
    Few(Packed),
    Many(Box<Dense<()>>),
}

/// The encoding of a set. A snapshot stores it: see [`SetValue::restore`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetEncoding {
    /// `intset`
    Integers,
    /// `listpack`
    Packed,
    /// `hashtable`
    Many,
}

/// A member borrowed from its set; dereferences to bytes.
#[derive(Clone, Copy, Debug)]
pub enum Member<'a> {
    /// A member that is stored as bytes.
    Bytes(&'a [u8]),
    /// The decimal digits of a member of an intset.
    Digits(Digits),
}

impl Deref for Member<'_> {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Digits(digits) => digits,
        }
    }
}

impl AsRef<[u8]> for Member<'_> {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl SetValue {
    /// The number of members.
    pub fn len(&self) -> usize {
        match &self.0 {
            Encoding::Integers(integers) => integers.len(),
            Encoding::Packed(block) | Encoding::Few(block) => block.len(),
            Encoding::Many(members) => members.len(),
        }
    }

    /// Whether the set is empty. Only a set outside of the keyspace can be empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether the member exists.
    pub fn contains(&self, member: &[u8]) -> bool {
        match &self.0 {
            Encoding::Integers(integers) => parse_integer(member).is_some_and(|number| integers.find(number).is_ok()),
            Encoding::Packed(block) | Encoding::Few(block) => block.contains(member),
            Encoding::Many(members) => members.position(member).is_some(),
        }
    }

    /// The members in order of their positions.
    pub fn iter(&self) -> impl Iterator<Item = Member<'_>> {
        let (integers, block, many) = match &self.0 {
            Encoding::Integers(integers) => (Some(integers), None, None),
            Encoding::Packed(block) | Encoding::Few(block) => (None, Some(block), None),
            Encoding::Many(members) => (None, None, Some(members)),
        };
        let integers =
            integers.into_iter().flat_map(|set| set.iter().map(|number| Member::Digits(format_integer(number))));
        let block = block.into_iter().flat_map(|set| set.iter().map(Member::Bytes));
        let many = many.into_iter().flat_map(|set| set.iter().map(|member| Member::Bytes(member.bytes)));
        integers.chain(block).chain(many)
    }

    /// The member at `position`, which must be less than `len()`.
    pub fn at(&self, position: usize) -> Member<'_> {
        match &self.0 {
            Encoding::Integers(integers) => Member::Digits(format_integer(integers.at(position))),
            Encoding::Packed(block) | Encoding::Few(block) => {
                Member::Bytes(block.iter().nth(position).expect("the place is below the length"))
            }
            Encoding::Many(members) => Member::Bytes(members.at(position).bytes),
        }
    }

    /// Draws `count` distinct members, or all if there are fewer. Every subset is equally likely. They are returned in
    /// order of their positions.
    pub fn sample(&self, random: &mut Random, count: usize) -> impl Iterator<Item = Member<'_>> {
        let positions = sample_positions(random, self.len(), count);
        let is_many = matches!(self.0, Encoding::Many(_));
        // A set in one block is scanned once. An indexed set is accessed by position, because it may be much larger
        // than the sample.
        let (scanned, looked_up) = if is_many { (BTreeSet::new(), positions) } else { (positions, BTreeSet::new()) };
        let scan = if is_many { None } else { Some(self.iter().enumerate()) };
        let scan = scan.into_iter().flatten().filter(move |(position, _)| scanned.contains(position));
        scan.map(|(_, member)| member).chain(looked_up.into_iter().map(|position| self.at(position)))
    }

    /// Runs one step of SSCAN: calls `visit` with about `count` members, starting at `cursor`, and returns the next
    /// cursor. Cursor 0 begins and ends a scan. A set of few members is returned in one step. A member that exists
    /// during the whole scan is visited: see `big::dense`.
    pub fn scan(&self, cursor: u64, count: usize, semantics: Semantics, mut visit: impl FnMut(&[u8])) -> u64 {
        let Encoding::Many(members) = &self.0 else {
            self.iter().for_each(|member| visit(&member));
            return 0;
        };
        let (next, positions) = members.scan(cursor, count, semantics);
        positions.into_iter().for_each(|position| visit(members.name(position)));
        next
    }

    /// Prepares for a command that adds `count` members, starting with `first`. An empty set chooses its encoding from
    /// `count` and `first`. Any other set converts if its encoding cannot hold `count` members. Redis counts the named
    /// members (t_set.c saddCommand), even if the set already has some or all of them. A conversion counts as a change,
    /// because the encoding decides what SPOP removes, and a transaction across shards must notice that.
    pub fn expect(set: &mut Edit<'_, Self>, first: &[u8], count: usize, settings: &Settings, semantics: Semantics) {
        let packs = count <= settings.set.entries_max;
        let keeps_integers = count <= settings.set_integers_max;
        match &set.0 {
            Encoding::Integers(_) if keeps_integers && (!set.is_empty() || parse_integer(first).is_some()) => (),
            Encoding::Integers(_) if set.is_empty() && packs => set.reshape().0 = Encoding::Packed(Packed::default()),
            Encoding::Packed(_) if packs => (),
            Encoding::Few(_) | Encoding::Many(_) => (),
            _ if semantics == Semantics::V1 => set.reshape().unpack(settings),
            _ => set.unpack(settings),
        }
    }

    /// Prefetches the memory that adding or finding these members reads first, for at most [`crate::FETCHED_MAX`]
    /// members. Affects only speed.
    pub fn fetch<'a>(&self, members: impl Iterator<Item = &'a [u8]>) {
        if let Encoding::Many(many) = &self.0 {
            many.fetch(members);
        }
    }

    /// Adds a member; returns whether it is new.
    pub fn insert(&mut self, member: &[u8], settings: &Settings) -> bool {
        if self.contains(member) {
            return false;
        }
        let fits = self.len() < settings.set.entries_max && member.len() <= settings.set.value_bytes_max;
        match (&mut self.0, parse_integer(member)) {
            (Encoding::Integers(integers), Some(number)) => {
                integers.insert(number);
                if integers.len() > settings.set_integers_max {
                    self.unpack(settings);
                }
            }
            (Encoding::Integers(integers), None) => {
                if fits && integers.longest() <= settings.set.value_bytes_max {
                    self.0 = Encoding::Packed(self.take_block());
                } else {
                    self.unpack(settings);
                }
                self.push(member, settings);
            }
            (Encoding::Packed(_), _) => {
                if !fits {
                    self.unpack(settings);
                }
                self.push(member, settings);
            }
            (Encoding::Few(_) | Encoding::Many(_), _) => self.push(member, settings),
        }
        true
    }

    /// Removes a member; returns whether it existed.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        match &mut self.0 {
            Encoding::Integers(integers) => {
                let found = parse_integer(member).and_then(|number| integers.find(number).ok());
                found.inspect(|&index| integers.remove_at(index)).is_some()
            }
            Encoding::Packed(packed) => packed.remove(member),
            Encoding::Few(few) => few.swap_remove(member),
            Encoding::Many(members) => {
                let position = members.position(member);
                position.inspect(|&position| members.remove(position)).is_some()
            }
        }
    }

    /// Builds a set of these members, which may repeat.
    pub fn collect<T: AsRef<[u8]>>(all: impl Iterator<Item = T>, settings: &Settings) -> Self {
        let mut set = Self::empty();
        all.for_each(|member| {
            set.insert(member.as_ref(), settings);
        });
        set
    }

    /// The encoding of the set.
    pub fn set_encoding(&self) -> SetEncoding {
        match &self.0 {
            Encoding::Integers(_) => SetEncoding::Integers,
            Encoding::Packed(_) => SetEncoding::Packed,
            Encoding::Few(_) | Encoding::Many(_) => SetEncoding::Many,
        }
    }

    /// Restores a set from a snapshot, with the members in order of their positions. It gets this encoding, whatever
    /// the limits are now. `None`: a member comes twice, or a member of an intset is not an integer or is out of order.
    pub fn restore<T: AsRef<[u8]>>(
        encoding: SetEncoding,
        members: impl Iterator<Item = T>,
        settings: &Settings,
    ) -> Option<Self> {
        let mut set = Self(match encoding {
            SetEncoding::Integers => Encoding::Integers(Integers::new()),
            SetEncoding::Packed => Encoding::Packed(Packed::default()),
            SetEncoding::Many => Encoding::Few(Packed::default()),
        });
        for member in members {
            let member = member.as_ref();
            match &mut set.0 {
                Encoding::Integers(integers) => {
                    let number = parse_integer(member)?;
                    let is_next = integers.iter().next_back().is_none_or(|last| last < number);
                    if !is_next || !integers.insert(number) {
                        return None;
                    }
                }
                Encoding::Packed(packed) => packed.push(member),
                Encoding::Few(_) | Encoding::Many(_) => {
                    if set.contains(member) {
                        return None;
                    }
                    set.push(member, settings);
                }
            }
        }
        if let Encoding::Packed(packed) = &set.0 {
            let mut sorted: Vec<_> = packed.iter().collect();
            sorted.sort_unstable();
            if !sorted.is_sorted_by(|left, right| left < right) {
                return None;
            }
        }
        Some(set)
    }

    /// The set as a value for [`crate::Keyspace::put`].
    pub fn into_value(self) -> Value {
        Value::Collection(Collection::Set(Arc::new(self)))
    }

    /// Adds a new member to a set that is not an intset.
    fn push(&mut self, member: &[u8], settings: &Settings) {
        if let Encoding::Few(few) = &self.0
            && (few.len() == FEW_MAX || few.bytes_with(member) > FEW_BYTES_MAX)
        {
            self.make_dense(settings);
        }
        match &mut self.0 {
            Encoding::Integers(_) => unreachable!("bytes go into a set of bytes"),
            Encoding::Packed(block) | Encoding::Few(block) => block.push(member),
            Encoding::Many(members) => members.push((), Body::whole(member)),
        }
    }

    /// Takes all members out as one block of bytes. The set must not be `Encoding::Many`.
    fn take_block(&mut self) -> Packed {
        if let Encoding::Packed(block) | Encoding::Few(block) = &mut self.0 {
            return std::mem::take(block);
        }
        let mut block = Packed::default();
        self.iter().for_each(|member| block.push(&member));
        block
    }

    /// Converts the set to the `hashtable` encoding, whatever its size.
    fn unpack(&mut self, settings: &Settings) {
        let bytes = || self.iter().map(|member| element_bytes(&member)).sum::<usize>();
        if self.len() <= FEW_MAX && bytes() <= FEW_BYTES_MAX {
            self.0 = Encoding::Few(self.take_block());
        } else {
            self.make_dense(settings);
        }
    }

    /// Converts the set to `Encoding::Many`, the form of `hashtable` that has an index.
    fn make_dense(&mut self, settings: &Settings) {
        let mut members = Dense::new(settings.hash_key);
        self.iter().for_each(|member| {
            members.push((), Body::whole(&member));
        });
        self.0 = Encoding::Many(Box::new(members));
    }
}

/// Draws `count` distinct positions in `0..length`, or all if there are fewer. Every subset is equally likely.
pub(crate) fn sample_positions(random: &mut Random, length: usize, count: usize) -> BTreeSet<usize> {
    // Floyd's method: draw below a growing bound, and take the bound itself if the drawn position is taken already.
    let mut positions = BTreeSet::new();
    for bound in length.saturating_sub(count)..length {
        let position = random.below(bound + 1);
        if !positions.insert(position) {
            positions.insert(bound);
        }
    }
    positions
}

impl CollectionValue for SetValue {
    const TYPE: ValueType = ValueType::Set;

    fn empty() -> Self {
        Self(Encoding::Integers(Integers::new()))
    }

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn allocated_bytes(&self) -> usize {
        let within = match &self.0 {
            Encoding::Integers(integers) => integers.allocated_bytes(),
            Encoding::Packed(block) | Encoding::Few(block) => block.allocated_bytes(),
            Encoding::Many(members) => size_of::<Dense<()>>() + members.allocated_bytes(),
        };
        size_of::<Self>() + within
    }

    fn encoding(&self) -> &'static str {
        match self.set_encoding() {
            SetEncoding::Integers => "intset",
            SetEncoding::Packed => "listpack",
            SetEncoding::Many => "hashtable",
        }
    }

    fn digest(&self, digest: &mut Digest) {
        digest.bytes(self.encoding().as_bytes());
        self.iter().for_each(|member| digest.bytes(&member));
    }

    collection_variant!(Set);
}

#[cfg(test)]
mod tests;
