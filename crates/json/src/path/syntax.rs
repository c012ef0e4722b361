//! A parsed path is a list of selectors. Each maps a value to some of the values in it.

use keyspace::{Context, Semantics};

use crate::value::{Node, Number, Value};

/// How a path is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// As by Redis 8.8.0, for the log entries of earlier releases.
    Frozen,
    /// For a write that has run on Redis: also with the operators of its later versions.
    Replayed,
    /// As Redis documents it.
    Current,
}

impl Dialect {
    pub(crate) fn of(context: &Context) -> Self {
        match context.semantics {
            Semantics::V1 | Semantics::V2 => Self::Frozen,
            Semantics::V3 if context.is_replayed => Self::Replayed,
            Semantics::V3 => Self::Current,
        }
    }
}

pub(crate) enum Selector {
    /// `.name` or `['one','two']`
    Keys(Vec<String>),
    /// `[0,-1]`. With `clamps`, an index before the start of an array selects its first element.
    Indexes { indexes: Vec<i64>, clamps: bool },
    /// `[start:end:step]`
    Slice { start: i64, end: i64, step: usize },
    /// `*`
    Children,
    /// `..`: the value itself, and all values in it. Another selector follows.
    Descendants,
    /// `[?condition]`: the children that meet the condition.
    Filter(Condition),
}

impl Selector {
    /// Whether the selector names one member or one element.
    pub(crate) fn is_single(&self) -> bool {
        match self {
            Self::Keys(keys) => keys.len() == 1,
            Self::Indexes { indexes, .. } => indexes.len() == 1,
            _ => false,
        }
    }
}

pub(crate) enum Condition {
    /// `a || b`
    Any(Vec<Self>),
    /// `a && b`
    All(Vec<Self>),
    /// A term alone: whether it has a value.
    Exists(Term),
    Compare(Term, Operator, Term),
    /// The right side is a list: an array literal, the elements of an array, or the values of a path with several matches.
    Relate(Term, Relation, Term),
}

pub(crate) enum Term {
    /// A path that begins with `@`.
    Relative(Vec<Selector>),
    /// A path that begins with `$`.
    Absolute(Vec<Selector>),
    Literal(Node),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    /// `=~`: the right side is a regular expression.
    Matches,
}

/// How a value, or the elements of an array, relate to a list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relation {
    In,
    NotIn,
    SubsetOf,
    AnyOf,
    NoneOf,
}

/// Whether a path has anything that only [`Dialect::Current`] reads in this way.
pub(super) fn needs_current(selectors: &[Selector]) -> bool {
    fn of_term(term: &Term) -> bool {
        match term {
            Term::Relative(selectors) | Term::Absolute(selectors) => needs_current(selectors),
            Term::Literal(node) => matches!(node.value(), Value::Number(Number::Unsigned(_))),
        }
    }
    fn of_condition(condition: &Condition) -> bool {
        match condition {
            Condition::Any(parts) | Condition::All(parts) => parts.iter().any(of_condition),
            Condition::Exists(term) => of_term(term),
            Condition::Compare(left, _, right) => of_term(left) || of_term(right),
            Condition::Relate(..) => true,
        }
    }
    // `[-1]` selects the same in both: an empty array has no first element either.
    selectors.iter().any(|selector| match selector {
        Selector::Indexes { indexes, .. } => indexes.iter().any(|index| *index < -1),
        Selector::Filter(condition) => of_condition(condition),
        _ => false,
    })
}
