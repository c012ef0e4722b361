//! The rules of growth that several families of commands share.

use std::collections::BTreeSet;

use keyspace::{Context, Keyspace, SetValue, SortedSetValue, parse_integer};
use module_api::GrowthRule;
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
const SET_MEMBER_BYTES: usize = 32;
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

/// For each distinct source of SUNIONSTORE and its like, the bytes of a result that has all its members.
fn sets(keyspace: &Keyspace, arguments: Arguments<'_>, context: &Context) -> Option<Vec<usize>> {
    distinct(arguments.iter().skip(2)).map(|key| copied_set_bytes(keyspace, key, context)).collect()
}

fn copied_set_bytes(keyspace: &Keyspace, key: &[u8], context: &Context) -> Option<usize> {
    let count = keyspace.read::<SetValue>(context, key).ok()?.map_or(0, SetValue::len);
    Some(keyspace.key_bytes(context, key).unwrap_or(0) + count * SET_MEMBER_BYTES)
}

/// SUNION stores nothing, but builds its result before it replies.
pub(crate) const SET_UNION_REPLY: GrowthRule =
    GrowthRule::OfValues(|k, a, c| distinct(a.iter().skip(1)).map(|key| copied_set_bytes(k, key, c)).sum());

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
