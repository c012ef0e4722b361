//! A parsed path is a list of selectors. Each maps a value to some of the values in it.

use crate::value::Node;

pub(crate) enum Selector {
    /// `.name` or `['one','two']`
    Keys(Vec<String>),
    /// `[0,-1]`
    Indexes(Vec<i64>),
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
            Self::Indexes(indexes) => indexes.len() == 1,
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
