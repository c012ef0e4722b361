//! Compares two values in a filter.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use module_api::Outcome;
use regex::{Error, Regex, RegexBuilder};
use regex_syntax::hir::{Hir, HirKind};

use super::syntax::Operator;
use crate::limits::Budget;
use crate::value::{Number, Value};

/// A pattern is compiled with the first of these size limits that suffices. Each has its cost in steps: for the
/// compilation, and for each 16 bytes of a string that is searched.
const REGEX_LIMITS: [(usize, usize, usize); 2] = [(64 << 10, 2 << 10, 4), (4 << 20, 1 << 20, 64)];
/// How many compiled patterns a query keeps.
const REGEXES_MAX: usize = 64;

/// A pattern that expands to more characters than this is long.
const SHORT_POSITIONS_MAX: u64 = 256;
const STEPS_PER_POSITION: u64 = 4;

struct Pattern {
    regex: Regex,
    /// The cost of each 16 bytes of a string that is searched.
    search_steps: usize,
    /// A search may have to follow this many positions of the pattern at once.
    position_count: u64,
}

/// The compiled patterns of one query. `None` for an invalid pattern, which matches nothing, as in Redis.
#[derive(Default)]
pub(super) struct Comparer {
    regexes: BTreeMap<Vec<u8>, Option<Pattern>>,
    /// See [`super::Selector::Filter`].
    pub(super) rounds: bool,
}

impl Comparer {
    pub(super) fn holds(
        &mut self,
        left: Value<'_>,
        operator: Operator,
        right: Value<'_>,
        budget: &mut Budget,
    ) -> Outcome<bool> {
        budget.spend(1 + left.size().min(right.size()) / 8)?;
        let rounds = self.rounds;
        let compare_numbers = |left, right| compare_numbers(left, right, rounds);
        let order = || match (left, right) {
            (Value::Null, Value::Null) => Some(Ordering::Equal),
            (Value::Bool(left), Value::Bool(right)) => Some(left.cmp(&right)),
            (Value::Number(left), Value::Number(right)) => compare_numbers(left, right),
            (Value::String(left), Value::String(right)) => Some(left.cmp(right)),
            _ => None,
        };
        let equals = || left.equals(right, |left, right| compare_numbers(left, right) == Some(Ordering::Equal));
        Ok(match (operator, left, right) {
            (Operator::Equal, ..) => equals(),
            (Operator::NotEqual, ..) => !equals(),
            (Operator::Less, ..) => order().is_some_and(Ordering::is_lt),
            (Operator::LessOrEqual, ..) => order().is_some_and(Ordering::is_le),
            (Operator::Greater, ..) => order().is_some_and(Ordering::is_gt),
            (Operator::GreaterOrEqual, ..) => order().is_some_and(Ordering::is_ge),
            (Operator::Matches, Value::String(text), Value::String(pattern)) => self.matches(text, pattern, budget)?,
            (Operator::Matches, ..) => false,
        })
    }

    /// Whether a text has, or is, a match of a pattern of RFC 9485. There, `.` matches neither `\n` nor `\r`.
    pub(super) fn finds(&mut self, text: &[u8], pattern: &[u8], is_whole: bool, budget: &mut Budget) -> Outcome<bool> {
        budget.spend(1 + pattern.len() / 4)?;
        // An invalid pattern such as `a)|(b` would be valid between the anchors, so it must pass without them first.
        Ok(self.matches(text, &[b"(?R)", pattern].concat(), budget)?
            && (!is_whole || self.matches(text, &[br"(?R)\A(?:", pattern, br")\z"].concat(), budget)?))
    }

    fn matches(&mut self, text: &[u8], pattern: &[u8], budget: &mut Budget) -> Outcome<bool> {
        budget.spend(pattern.len() / 32)?;
        if !self.regexes.contains_key(pattern) {
            if self.regexes.len() == REGEXES_MAX {
                self.regexes.clear();
            }
            self.regexes.insert(pattern.to_vec(), compile(as_str(pattern), budget)?);
        }
        let Some(Pattern { regex, search_steps, position_count }) = &self.regexes[pattern] else { return Ok(false) };
        budget.spend(search_steps * (1 + text.len() / 16))?;
        if *position_count > SHORT_POSITIONS_MAX {
            let length = text.len() as u64;
            budget.spend_on_search(STEPS_PER_POSITION * length * length.min(*position_count))?;
        }
        Ok(regex.is_match(as_str(text)))
    }
}

fn as_str(string: &[u8]) -> &str {
    str::from_utf8(string).expect("strings of documents and paths are UTF-8")
}

fn compile(pattern: &str, budget: &mut Budget) -> Outcome<Option<Pattern>> {
    for (bytes_max, compile_steps, search_steps) in REGEX_LIMITS {
        budget.spend(compile_steps + 16 * pattern.len())?;
        match RegexBuilder::new(pattern).size_limit(bytes_max).build() {
            Err(Error::CompiledTooBig(_)) => (),
            compiled => {
                let position_count = regex_syntax::parse(pattern).map_or(0, |parsed| count_positions(&parsed));
                return Ok(compiled.ok().map(|regex| Pattern { regex, search_steps, position_count }));
            }
        }
    }
    Err("ERR the regular expression is too large".into())
}

/// The characters and classes of a pattern, with its counted repetitions written out.
fn count_positions(pattern: &Hir) -> u64 {
    let inner = pattern.kind().subs().iter().map(count_positions).fold(0, u64::saturating_add);
    match pattern.kind() {
        HirKind::Literal(literal) => literal.0.len() as u64,
        HirKind::Repetition(repeated) => inner.saturating_mul(repeated.max.unwrap_or(repeated.min).max(1).into()),
        _ => inner.max(1),
    }
}

fn compare_numbers(left: Number, right: Number, rounds: bool) -> Option<Ordering> {
    match (left, right) {
        (Number::Integer(_), Number::Unsigned(_)) if !rounds => Some(Ordering::Less),
        (Number::Unsigned(_), Number::Integer(_)) if !rounds => Some(Ordering::Greater),
        (Number::Integer(left), Number::Integer(right)) => Some(left.cmp(&right)),
        (Number::Unsigned(left), Number::Unsigned(right)) => Some(left.cmp(&right)),
        _ => left.to_float().partial_cmp(&right.to_float()),
    }
}
