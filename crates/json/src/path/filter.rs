//! Compares two values in a filter.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use module_api::Outcome;
use regex::{Error, Regex, RegexBuilder};

use super::syntax::Operator;
use crate::limits::Budget;
use crate::value::{Number, Value};

/// A pattern is compiled with the first of these size limits that suffices. Each has its cost in steps: for the
/// compilation, and for each 16 bytes of a string that is searched.
const REGEX_LIMITS: [(usize, usize, usize); 2] = [(64 << 10, 2 << 10, 4), (4 << 20, 1 << 20, 64)];
/// How many compiled patterns a query keeps.
const REGEXES_MAX: usize = 64;

/// The compiled patterns of one query, each with its cost of a search. `None` for an invalid pattern, which matches
/// nothing, as in Redis.
#[derive(Default)]
pub(super) struct Comparer {
    regexes: BTreeMap<Vec<u8>, Option<(Regex, usize)>>,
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

    fn matches(&mut self, text: &[u8], pattern: &[u8], budget: &mut Budget) -> Outcome<bool> {
        budget.spend(pattern.len() / 32)?;
        if !self.regexes.contains_key(pattern) {
            if self.regexes.len() == REGEXES_MAX {
                self.regexes.clear();
            }
            self.regexes.insert(pattern.to_vec(), compile(as_str(pattern), budget)?);
        }
        let Some((regex, steps)) = &self.regexes[pattern] else { return Ok(false) };
        budget.spend(steps * (1 + text.len() / 16))?;
        Ok(regex.is_match(as_str(text)))
    }
}

fn as_str(string: &[u8]) -> &str {
    str::from_utf8(string).expect("strings of documents and paths are UTF-8")
}

fn compile(pattern: &str, budget: &mut Budget) -> Outcome<Option<(Regex, usize)>> {
    for (bytes_max, compile_steps, search_steps) in REGEX_LIMITS {
        budget.spend(compile_steps + 16 * pattern.len())?;
        match RegexBuilder::new(pattern).size_limit(bytes_max).build() {
            Err(Error::CompiledTooBig(_)) => (),
            compiled => return Ok(compiled.ok().map(|regex| (regex, search_steps))),
        }
    }
    Err("ERR the regular expression is too large".into())
}

fn compare_numbers(left: Number, right: Number) -> Option<Ordering> {
    match (left, right) {
        (Number::Integer(left), Number::Integer(right)) => Some(left.cmp(&right)),
        (Number::Unsigned(left), Number::Unsigned(right)) => Some(left.cmp(&right)),
        _ => left.to_float().partial_cmp(&right.to_float()),
    }
}
