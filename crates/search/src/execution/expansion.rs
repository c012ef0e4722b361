//! Finds the terms or the tags that a pattern selects.

use std::sync::Arc;

use keyspace::OrderedMap;
use module_api::{Budget, Outcome};

use crate::analysis::lowercase;
use crate::catalog::WordSet;
use crate::error::{over_limit, shown};
use crate::query::{Pattern, PatternKind};

/// The most terms or tags that one pattern may select. Redis silently ignores those past its limit.
const EXPANSIONS_MAX: usize = 100_000;
/// How many bytes are compared in one step of the budget.
const BYTES_PER_STEP: usize = 16;

/// The values of the entries that match, if their keys pass `is_wanted`.
pub(super) fn expand<'a, T: Clone>(
    dictionary: &'a OrderedMap<Arc<[u8]>, T>,
    pattern: &Pattern,
    is_wanted: impl Fn(&[u8]) -> bool,
    budget: &Budget<'_>,
) -> Outcome<Vec<&'a T>> {
    let text = &pattern.text[..];
    let prefix = match pattern.kind {
        PatternKind::Exact => return budget.spend(20).map(|()| dictionary.get(text).into_iter().collect()),
        PatternKind::Prefix => text,
        PatternKind::Wildcard => text.split(|byte| b"*?\\".contains(byte)).next().unwrap_or_default(),
        PatternKind::Suffix | PatternKind::Infix | PatternKind::Fuzzy(_) => &[],
    };
    let (mut found, wanted) = (Vec::new(), characters(text).collect::<Vec<_>>());
    let (mut candidate, wildcard) = (Vec::new(), parse_wildcard(&wanted));
    let entries = dictionary.range(dictionary.rank(prefix).0..dictionary.len());
    for (key, value) in entries.take_while(|(key, _)| key.starts_with(prefix)) {
        let is_linear = matches!(pattern.kind, PatternKind::Prefix | PatternKind::Suffix);
        budget.spend(2 + key.len() * if is_linear { 1 } else { text.len().min(key.len()) } / BYTES_PER_STEP)?;
        if matches!(pattern.kind, PatternKind::Wildcard | PatternKind::Fuzzy(_)) {
            candidate.clear();
            candidate.extend(characters(key));
        }
        let matches = match pattern.kind {
            PatternKind::Exact | PatternKind::Prefix => true,
            PatternKind::Suffix => key.ends_with(text),
            PatternKind::Infix => text.is_empty() || key.windows(text.len()).any(|window| window == text),
            PatternKind::Wildcard => matches_wildcard(&wildcard, &candidate),
            PatternKind::Fuzzy(distance) => !key.is_empty() && is_within(&wanted, &candidate, distance),
        };
        found.extend((matches && is_wanted(key)).then_some(value));
        if found.len() > EXPANSIONS_MAX {
            return Err(over_limit(format!("The pattern `{}` matches more than {EXPANSIONS_MAX} terms", shown(text))));
        }
    }
    Ok(found)
}

/// The words that are within this Levenshtein distance of `word`, which is in lower case.
pub(super) fn near_words<'a>(
    words: &'a WordSet,
    word: &[u8],
    distance: usize,
    budget: &Budget<'_>,
) -> Outcome<Vec<&'a [u8]>> {
    let (wanted, mut found) = (Vec::from_iter(characters(word)), Vec::new());
    for other in words {
        budget.spend(2 + other.len() * word.len().min(other.len()) / BYTES_PER_STEP)?;
        found.extend(
            is_within(&wanted, &Vec::from_iter(characters(&lowercase(&other[..]))), distance).then_some(&other[..]),
        );
    }
    Ok(found)
}

/// The code points of a text. A byte of invalid UTF-8 gives a number that no code point has.
fn characters(text: &[u8]) -> impl Iterator<Item = u32> {
    text.utf8_chunks().flat_map(|chunk| {
        chunk.valid().chars().map(u32::from).chain(chunk.invalid().iter().map(|byte| u32::MAX - u32::from(*byte)))
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Wildcard {
    Character(u32),
    AnyOne,
    AnyMany,
}

fn parse_wildcard(text: &[u32]) -> Vec<Wildcard> {
    let (mut rest, mut parts) = (text.iter().copied(), Vec::new());
    while let Some(next) = rest.next() {
        parts.push(match u8::try_from(next) {
            Ok(b'*') => Wildcard::AnyMany,
            Ok(b'?') => Wildcard::AnyOne,
            Ok(b'\\') => Wildcard::Character(rest.next().unwrap_or(next)),
            _ => Wildcard::Character(next),
        });
    }
    parts.dedup_by(|one, next| *one == Wildcard::AnyMany && *next == Wildcard::AnyMany);
    parts
}

/// After a mismatch only the last `*` takes one more character.
fn matches_wildcard(pattern: &[Wildcard], text: &[u32]) -> bool {
    let (mut part, mut at, mut last_star) = (0, 0, None);
    while at < text.len() {
        (part, at) = match (pattern.get(part), &mut last_star) {
            (Some(Wildcard::AnyMany), _) => *last_star.insert((part + 1, at)),
            (Some(Wildcard::AnyOne), _) => (part + 1, at + 1),
            (Some(Wildcard::Character(wanted)), _) if *wanted == text[at] => (part + 1, at + 1),
            (_, Some(resume)) => {
                resume.1 += 1;
                *resume
            }
            (_, None) => return false,
        };
    }
    matches!(pattern[part..], [] | [Wildcard::AnyMany])
}

/// Whether the Levenshtein distance of two words is at most `distance`, which is small.
fn is_within(one: &[u32], other: &[u32], distance: usize) -> bool {
    if one.len().abs_diff(other.len()) > distance {
        return false;
    }
    let common = one.iter().zip(other).take_while(|(x, y)| x == y).count();
    match (&one[common..], &other[common..], distance.checked_sub(1)) {
        ([], ..) | (_, [], _) => true,
        (.., None) => false,
        (one, other, Some(left)) => {
            is_within(&one[1..], &other[1..], left)
                || is_within(&one[1..], other, left)
                || is_within(one, &other[1..], left)
        }
    }
}
