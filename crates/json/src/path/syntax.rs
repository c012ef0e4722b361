//! A parsed path is a list of selectors. Each maps a value to some of the values in it.

use keyspace::{Context, Semantics};

use crate::value::{Node, Value};

/// How a path is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// As by Redis 8.8.0, for the log entries of earlier releases.
    Frozen,
    /// For a write that has run on Redis: also with the operators of its later versions.
    Replayed,
    /// As Redis documents it. What Redis refuses has the meaning of RFC 9535.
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
    /// `[start:end:-step]`
    Backwards { start: i64, end: i64, step: usize },
    /// `['name',0,1:3]`: the matches of each selector in turn.
    Union(Vec<Self>),
    /// `*`
    Children,
    /// `..`: the value itself, and all values in it. Another selector follows.
    Descendants,
    /// `[?condition]`: the children that meet the condition. With `rounds`, a signed integer and one from 2^63 are
    /// compared as doubles.
    Filter { condition: Condition, rounds: bool },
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
    /// `!a`
    Not(Box<Self>),
    /// `search(text, pattern)`, or `match(text, pattern)` for the whole text.
    Search {
        text: Term,
        pattern: Term,
        is_whole: bool,
    },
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
    Call(Function, Box<Self>),
}

impl Term {
    /// Whether the term has at most one value.
    pub(super) fn is_single(&self) -> bool {
        match self {
            Self::Relative(path) | Self::Absolute(path) => path.iter().all(Selector::is_single),
            Self::Literal(_) | Self::Call(..) => true,
        }
    }
}

/// A function that gives a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Function {
    /// The characters of a string, or the items of a container.
    Length,
    /// The number of a path's matches.
    Count,
    /// The only match of a path.
    Value,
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

/// Whether a path may select other values in [`Dialect::Current`] than in [`Dialect::Frozen`], if both parse it.
pub(super) fn needs_current(selectors: &[Selector]) -> bool {
    fn of_term(term: &Term) -> bool {
        match term {
            Term::Relative(selectors) | Term::Absolute(selectors) => needs_current(selectors),
            Term::Literal(node) => {
                matches!(node.value(), Value::Number(number) if number.to_float() >= i64::MAX as f64)
            }
            Term::Call(..) => true,
        }
    }
    fn of_condition(condition: &Condition) -> bool {
        match condition {
            Condition::Any(parts) | Condition::All(parts) => parts.iter().any(of_condition),
            Condition::Exists(term) => of_term(term),
            Condition::Compare(left @ Term::Literal(_), _, right)
            | Condition::Compare(left, _, right @ Term::Literal(_)) => of_term(left) || of_term(right),
            // Two paths may name integers that only doubles take as equal.
            Condition::Compare(..) | Condition::Relate(..) | Condition::Not(_) | Condition::Search { .. } => true,
        }
    }
    // `[-1]` selects the same in both: an empty array has no first element either.
    selectors.iter().any(|selector| match selector {
        Selector::Indexes { indexes, .. } => indexes.iter().any(|index| *index < -1),
        Selector::Filter { condition, .. } => of_condition(condition),
        _ => false,
    })
}
