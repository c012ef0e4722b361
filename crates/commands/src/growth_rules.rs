//! The rules of growth that several families of commands share.

use std::collections::BTreeSet;

use keyspace::{Context, Keyspace, ListValue, SetValue, SortedSetValue, StreamValue, ValueType, parse_integer};
use module_api::{Growth, GrowthRule};
use resp::Arguments;

/// For commands that store a `long double` with all its digits: `1e4000` takes 4001 bytes.
pub(crate) const DECIMAL: GrowthRule = GrowthRule::Adds(|arguments| {
    const DIGITS_MAX: usize = 5 << 10;
    let has_long_exponent = |word: &[u8]| {
        let digits = word.iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
        let front = &word[..word.len() - digits];
        digits > 2 && matches!(front, [b'+'..=b'9', .., b'e' | b'E' | b'p' | b'P' | b'+'])
    };
    arguments.iter().skip(2).any(has_long_exponent).then_some(DIGITS_MAX)
});

/// What a member of a new set takes besides its size in the source, where it may be a packed integer.
pub(crate) const SET_MEMBER_BYTES: usize = 32;
/// What a member takes besides its text while a sorted set is built.
pub(crate) const SORTED_MEMBER_BYTES: usize = 128;

/// What the copy of a member takes in a vector, besides its text.
pub(crate) const COPY_BYTES: usize = 80;

pub(crate) const SET_UNION: GrowthRule = GrowthRule::OfValues(|k, a, c| Some(sets(k, a, c)?.into_iter().sum()));
pub(crate) const SET_INTERSECTION: GrowthRule = GrowthRule::OfValues(|k, a, c| sets(k, a, c)?.into_iter().min());
pub(crate) const SET_DIFFERENCE: GrowthRule = GrowthRule::OfValues(|k, a, c| sets(k, a, c)?.first().copied());
pub(crate) const SORTED_UNION: GrowthRule =
    GrowthRule::OfValues(|k, a, c| Some(sorted_sets(k, a, c)?.into_iter().sum()));
pub(crate) const SORTED_INTERSECTION: GrowthRule =
    GrowthRule::OfValues(|k, a, c| sorted_sets(k, a, c)?.into_iter().min());
pub(crate) const SORTED_DIFFERENCE: GrowthRule = GrowthRule::OfValues(|k, a, c| sorted_sets(k, a, c)?.first().copied());

/// For commands that collect the elements that they pop, move or claim. They need memory only while they run.
pub(crate) const TAKES_ELEMENTS: GrowthRule = GrowthRule::Varies(
    |arguments| Growth::of_values_if(requested_count(arguments) > FEW_ELEMENTS_MAX),
    |keyspace, arguments, context| {
        let count = requested_count(arguments);
        // Any argument may be a key.
        arguments.iter().skip(1).filter_map(|key| taken_bytes(keyspace, key, count, context)).max()
    },
);

/// A node's safety margin covers this many elements.
const FEW_ELEMENTS_MAX: usize = 1000;

/// The count after the key, or else the highest after COUNT or EXACTLY.
#[inline]
pub(crate) fn requested_count(arguments: Arguments<'_>) -> usize {
    let number = |word| parse_integer(word).and_then(|number| usize::try_from(number).ok());
    if arguments.len() <= 3 {
        return arguments.get(2).and_then(number).unwrap_or(1);
    }
    let names_count = |word: &[u8]| word.eq_ignore_ascii_case(b"COUNT") || word.eq_ignore_ascii_case(b"EXACTLY");
    let pairs = arguments.iter().zip(arguments.iter().skip(1));
    pairs.filter(|(word, _)| names_count(word)).filter_map(|(_, count)| number(count)).max().unwrap_or(1)
}

fn taken_bytes(keyspace: &Keyspace, key: &[u8], count: usize, context: &Context) -> Option<usize> {
    /// Removing a random member may copy a chunk of this size that a frozen view shares.
    const CHUNK_BYTES: usize = 4 << 10;
    let value_bytes = keyspace.key_bytes(context, key)?;
    let (length, copied_bytes) = match keyspace.value_type(context, key)? {
        ValueType::List => (keyspace.read::<ListValue>(context, key).ok()??.len(), 0),
        ValueType::SortedSet => (keyspace.read::<SortedSetValue>(context, key).ok()??.len(), 0),
        ValueType::Set => {
            (keyspace.read::<SetValue>(context, key).ok()??.len(), value_bytes.min(count.saturating_mul(CHUNK_BYTES)))
        }
        // Only the ids are collected.
        ValueType::Stream => {
            return Some(count.min(keyspace.read::<StreamValue>(context, key).ok()??.entry_count()) * COPY_BYTES);
        }
        _ => return None,
    };
    Some(count.min(length) * (COPY_BYTES + value_bytes.checked_div(length)?) + copied_bytes)
}

/// For each distinct source of SUNIONSTORE and its like, the bytes of a result that has all its members.
fn sets(keyspace: &Keyspace, arguments: Arguments<'_>, context: &Context) -> Option<Vec<usize>> {
    distinct(arguments.iter().skip(2)).map(|key| copied_set_bytes(keyspace, key, context)).collect()
}

fn copied_set_bytes(keyspace: &Keyspace, key: &[u8], context: &Context) -> Option<usize> {
    let count = keyspace.read::<SetValue>(context, key).ok()?.map_or(0, SetValue::len);
    Some(keyspace.key_bytes(context, key).unwrap_or(0) + count * SET_MEMBER_BYTES)
}

/// The same for ZUNIONSTORE and its like, which hold each member twice while they run.
fn sorted_sets(keyspace: &Keyspace, arguments: Arguments<'_>, context: &Context) -> Option<Vec<usize>> {
    let key_count =
        usize::try_from(parse_integer(arguments.get(2)?)?).ok().filter(|count| count + 3 <= arguments.len())?;
    let size = |key| {
        let count = match keyspace.read::<SortedSetValue>(context, key) {
            Ok(set) => set.map_or(0, SortedSetValue::len),
            Err(_) => keyspace.read::<SetValue>(context, key).ok()??.len(),
        };
        Some(2 * keyspace.key_bytes(context, key).unwrap_or(0) + count * SORTED_MEMBER_BYTES)
    };
    distinct(arguments.iter().skip(3).take(key_count)).map(size).collect()
}

/// The keys in their order, each once.
pub(crate) fn distinct<'a>(keys: impl Iterator<Item = &'a [u8]>) -> impl Iterator<Item = &'a [u8]> {
    let mut seen = BTreeSet::new();
    keys.filter(move |key| seen.insert(*key))
}
