//! Evaluates a path on a document, depth first. Matches come in the order in which Redis finds them.

use module_api::Outcome;

use super::filter::Comparer;
use super::syntax::{Condition, Function, Operator, Relation, Selector, Term};
use crate::limits::{Budget, MATCHES_MAX, RECURSION_MAX, RESULT_TOO_LARGE, TOO_DEEP};
use crate::value::{Items, Kind, Number, Step, Value};

/// The steps that changing a match costs, for each level above the match.
const EDIT_STEPS: usize = 16;

/// The memory of this many matches is negligible.
const UNCOUNTED_VALUES_MAX: usize = 1024;

/// A value that a path has selected.
pub(crate) struct Match<'a> {
    pub(crate) value: Value<'a>,
    /// The way from the root to the value.
    pub(crate) location: Vec<Step<'a>>,
}

/// The values that a path selects.
pub(crate) fn values<'a>(path: &'a [Selector], root: Value<'a>, budget: &mut Budget) -> Outcome<Vec<Value<'a>>> {
    Query::new(root, budget).values(path, root)
}

/// The values that a path selects, with their locations. The budget also pays for changing each.
pub(crate) fn locations<'a>(path: &'a [Selector], root: Value<'a>, budget: &mut Budget) -> Outcome<Vec<Match<'a>>> {
    let (mut matches, mut count) = (Vec::new(), 0);
    Query::new(root, budget).walk(path, root, &mut |query, value| {
        count += 1 + query.location.len();
        let steps = |step: &Step<'_>| EDIT_STEPS + if let Step::Key(name) = step { name.len() / 64 } else { 0 };
        query.budget.spend(query.location.iter().map(steps).sum())?;
        matches.push(Match { value, location: query.location.clone() });
        if count > MATCHES_MAX { Err(RESULT_TOO_LARGE.into()) } else { Ok(()) }
    })?;
    Ok(matches)
}

/// How many matches [`locations`] collects before it ends or fails, and how many bytes they take.
pub(crate) fn measure(path: &[Selector], root: Value<'_>, budget: &mut Budget) -> (usize, usize) {
    let mut count = 0;
    let mut levels = 0;
    let _ = Query::new(root, budget).walk(path, root, &mut |query, _| {
        count += 1;
        levels += query.location.len();
        query.budget.spend(EDIT_STEPS * query.location.len())?;
        if count + levels > MATCHES_MAX { Err(RESULT_TOO_LARGE.into()) } else { Ok(()) }
    });
    (count, count * size_of::<Match<'_>>() + levels * size_of::<Step<'_>>())
}

struct Query<'a, 'b> {
    root: Value<'a>,
    budget: &'b mut Budget,
    /// The way to the current value. In a filter, it continues with the steps of the filter's path.
    location: Vec<Step<'a>>,
    comparer: Comparer,
}

/// Takes each match.
type Found<'f, 'a, 'b> = &'f mut dyn FnMut(&mut Query<'a, 'b>, Value<'a>) -> Outcome;

impl<'a, 'b> Query<'a, 'b> {
    fn new(root: Value<'a>, budget: &'b mut Budget) -> Self {
        Self { root, budget, location: Vec::new(), comparer: Comparer::default() }
    }

    fn values(&mut self, path: &'a [Selector], from: Value<'a>) -> Outcome<Vec<Value<'a>>> {
        let mut values = Vec::new();
        self.walk(path, from, &mut |query, value| {
            // The vector grows by doubling. The short ones of a filter's operands are freed at once, and do not count.
            if values.len() >= UNCOUNTED_VALUES_MAX {
                query.budget.allocate(2 * size_of::<Value<'_>>())?;
            }
            values.push(value);
            if values.len() > MATCHES_MAX { Err(RESULT_TOO_LARGE.into()) } else { Ok(()) }
        })?;
        Ok(values)
    }

    fn walk(&mut self, path: &'a [Selector], value: Value<'a>, found: Found<'_, 'a, 'b>) -> Outcome {
        self.budget.spend(1)?;
        match path.first() {
            Some(selector) => self.select(selector, path, value, found),
            None => found(self, value),
        }
    }

    /// Applies the first selector of `path`, or a part of that selector, and then the rest.
    fn select(
        &mut self,
        selector: &'a Selector,
        path: &'a [Selector],
        value: Value<'a>,
        found: Found<'_, 'a, 'b>,
    ) -> Outcome {
        let rest = &path[1..];
        match (selector, value) {
            (Selector::Keys(keys), Value::Object(items)) => keys.iter().try_for_each(|key| {
                self.budget.spend(4 + key.len() / 32)?;
                let Some((_, member)) = items.find(key.as_bytes()) else { return Ok(()) };
                self.descend(Step::Key(key.as_bytes()), |query| query.walk(rest, member, found))
            }),
            (Selector::Indexes { indexes, clamps }, Value::Array(items)) => {
                let length = items.len();
                let is_outside = |index: i64| !clamps && index.unsigned_abs() > length as u64;
                let position = |&index: &i64| if is_outside(index) { length } else { clamped(index, length) };
                self.elements(items, &mut indexes.iter().map(position), rest, found)
            }
            (&Selector::Slice { start, end, step }, Value::Array(items)) => {
                let length = items.len();
                self.elements(items, &mut (clamped(start, length)..clamped(end, length)).step_by(step), rest, found)
            }
            (&Selector::Backwards { start, end, step }, Value::Array(items)) => {
                let after =
                    |index: i64| if index == -1 { items.len() } else { clamped(index.saturating_add(1), items.len()) };
                self.elements(items, &mut (after(end)..after(start)).rev().step_by(step), rest, found)
            }
            (Selector::Union(parts), _) => parts.iter().try_for_each(|part| {
                self.budget.spend(1)?;
                self.select(part, path, value, found)
            }),
            (Selector::Children, _) => self.children(value, &mut |query, child| query.walk(rest, child, found)),
            (Selector::Descendants, _) => {
                self.walk(rest, value, found)?;
                self.children(value, &mut |query, child| query.walk(path, child, found))
            }
            (Selector::Filter { condition, rounds }, _) => self.children(value, &mut |query, child| {
                query.comparer.rounds = *rounds;
                if query.meets(condition, child)? { query.walk(rest, child, found) } else { Ok(()) }
            }),
            _ => Ok(()),
        }
    }

    fn descend(&mut self, step: Step<'a>, visit: impl FnOnce(&mut Self) -> Outcome) -> Outcome {
        if self.location.len() == RECURSION_MAX {
            return Err(TOO_DEEP.into());
        }
        self.location.push(step);
        visit(self)?;
        self.location.pop();
        Ok(())
    }

    fn elements(
        &mut self,
        items: Items<'a>,
        indexes: &mut dyn Iterator<Item = usize>,
        rest: &'a [Selector],
        found: Found<'_, 'a, 'b>,
    ) -> Outcome {
        for index in indexes {
            self.budget.spend(8)?;
            if let Some(element) = items.at(index) {
                self.descend(Step::Index(index), |query| query.walk(rest, element, found))?;
            }
        }
        Ok(())
    }

    fn children(&mut self, value: Value<'a>, visit: Found<'_, 'a, 'b>) -> Outcome {
        let Some(items) = value.items() else { return Ok(()) };
        for (index, (key, child)) in items.iter().enumerate() {
            let step = if items.kind() == Kind::Object { Step::Key(key) } else { Step::Index(index) };
            self.descend(step, |query| visit(query, child))?;
        }
        Ok(())
    }

    /// A comparison holds if it holds for any two values of its terms. So `!=` holds if a term has no value.
    fn meets(&mut self, condition: &'a Condition, current: Value<'a>) -> Outcome<bool> {
        self.budget.spend(1)?;
        match condition {
            Condition::Any(parts) | Condition::All(parts) => {
                let decisive = matches!(condition, Condition::Any(_));
                for part in parts {
                    if self.meets(part, current)? == decisive {
                        return Ok(decisive);
                    }
                }
                Ok(!decisive)
            }
            Condition::Not(inner) => self.meets(inner, current).map(|is_met| !is_met),
            Condition::Search { text, pattern, is_whole } => {
                match (&self.term(text, current)?[..], &self.term(pattern, current)?[..]) {
                    ([Value::String(text)], [Value::String(pattern)]) => {
                        self.comparer.finds(text, pattern, *is_whole, self.budget)
                    }
                    _ => Ok(false),
                }
            }
            Condition::Exists(term) => Ok(!self.term(term, current)?.is_empty()),
            Condition::Compare(left, operator, right) => {
                let has_call = matches!(left, Term::Call(..)) || matches!(right, Term::Call(..));
                let (left, right) = (self.term(left, current)?, self.term(right, current)?);
                // RFC 9535, 2.3.5.2.2: no value equals no value. Redis has another rule for two paths.
                if has_call && left.is_empty() && right.is_empty() {
                    return Ok(matches!(operator, Operator::Equal | Operator::LessOrEqual | Operator::GreaterOrEqual));
                }
                let is_negated = *operator == Operator::NotEqual;
                let operator = if is_negated { Operator::Equal } else { *operator };
                for (left, right) in left.iter().flat_map(|left| right.iter().map(move |right| (*left, *right))) {
                    if self.comparer.holds(left, operator, right, self.budget)? {
                        return Ok(!is_negated);
                    }
                }
                Ok(is_negated)
            }
            Condition::Relate(left, relation, right) => {
                let is_negated = matches!(relation, Relation::NotIn | Relation::NoneOf);
                let list = self.list(right, current)?;
                for value in self.term(left, current)? {
                    if self.relates(value, *relation, &list)? {
                        return Ok(!is_negated);
                    }
                }
                Ok(is_negated)
            }
        }
    }

    /// The elements of a term's array, or the values of a path that can have several.
    fn list(&mut self, term: &'a Term, current: Value<'a>) -> Outcome<Vec<Value<'a>>> {
        let values = self.term(term, current)?;
        match &values[..] {
            [Value::Array(items)] => {
                self.budget.spend(items.len())?;
                Ok(items.iter().map(|(_, element)| element).collect())
            }
            _ if !term.is_single() => Ok(values),
            _ => Ok(Vec::new()),
        }
    }

    /// Treats `nin` as `in`, and `noneof` as `anyof`. The caller negates the result.
    fn relates(&mut self, value: Value<'a>, relation: Relation, list: &[Value<'a>]) -> Outcome<bool> {
        let needs_all = relation == Relation::SubsetOf;
        match (relation, value) {
            (Relation::In | Relation::NotIn, _) => self.is_listed(value, list),
            (_, Value::Array(items)) => {
                for (_, element) in items.iter() {
                    if self.is_listed(element, list)? != needs_all {
                        return Ok(!needs_all);
                    }
                }
                Ok(needs_all)
            }
            _ => Ok(false),
        }
    }

    fn is_listed(&mut self, value: Value<'a>, list: &[Value<'a>]) -> Outcome<bool> {
        self.budget.spend(1)?;
        for listed in list {
            if self.comparer.holds(value, Operator::Equal, *listed, self.budget)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn term(&mut self, term: &'a Term, current: Value<'a>) -> Outcome<Vec<Value<'a>>> {
        match term {
            Term::Relative(path) => self.values(path, current),
            Term::Absolute(path) => self.values(path, self.root),
            Term::Literal(node) => Ok(vec![node.value()]),
            Term::Call(function, argument) => {
                let values = self.term(argument, current)?;
                self.call(*function, &values).map(Vec::from_iter)
            }
        }
    }

    fn call(&mut self, function: Function, values: &[Value<'a>]) -> Outcome<Option<Value<'a>>> {
        let count = match (function, values) {
            (Function::Count, _) => values.len(),
            (Function::Value, [only]) => return Ok(Some(*only)),
            (Function::Length, [Value::Array(items) | Value::Object(items)]) => items.len(),
            (Function::Length, [Value::String(text)]) => {
                self.budget.spend(text.len() / 16)?;
                String::from_utf8_lossy(text).chars().count()
            }
            _ => return Ok(None),
        };
        Ok(Some(Value::Number(Number::of_unsigned(count as u64))))
    }
}

/// An index from 0 to `length`. A negative index counts from the end; one before the start means the start.
pub(crate) fn clamped(index: i64, length: usize) -> usize {
    let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
    if index < 0 { length.saturating_sub(distance) } else { length.min(distance) }
}
