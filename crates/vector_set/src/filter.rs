//! The FILTER of VSIM: an expression on the JSON attributes of an element, such as `.year > 1950 and "a" in .tags`.
//!
//! An element does not pass if it lacks an attribute that the expression names. A comparison of different types is one
//! of numbers, and what is no number counts as 0.

mod attributes;
mod parser;

use std::borrow::Cow;

/// A compiled expression.
pub(crate) struct Filter<'a> {
    /// In postfix order.
    steps: Vec<Step<'a>>,
    /// The attributes that the steps use.
    names: Vec<&'a [u8]>,
}

enum Step<'a> {
    Literal(Value<'a>),
    /// A position in [`Filter::names`].
    Attribute(usize),
    Not,
    Binary(Operator),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

#[derive(Clone)]
enum Value<'a> {
    Null,
    /// Also `true` and `false`, as 1 and 0.
    Number(f64),
    Text(Cow<'a, [u8]>),
    List(Vec<Self>),
}

impl Filter<'_> {
    /// An upper estimate of the memory that [`Self::accepts`] needs for large attributes; 0 for small ones.
    pub(crate) fn working_bytes(attributes: &[u8]) -> usize {
        const UNCOUNTED_BYTES: usize = 16 << 10;
        if attributes.len() <= UNCOUNTED_BYTES {
            return 0;
        }
        // A list doubles as it grows, and begins with room for four items.
        let slots = attributes.iter().map(|byte| usize::from(*byte == b',') * 2 + usize::from(*byte == b'[') * 4);
        attributes.len() + slots.sum::<usize>() * size_of::<Value<'_>>()
    }

    pub(crate) fn accepts(&self, attributes: &[u8]) -> bool {
        let Some(attributes) = attributes::read(attributes, &self.names) else { return false };
        let mut stack: Vec<Cow<'_, Value<'_>>> = Vec::new();
        for step in &self.steps {
            let mut pop = || stack.pop().expect("the parser has counted the operands");
            let value = match step {
                Step::Literal(value) => Cow::Borrowed(value),
                Step::Attribute(at) => Cow::Borrowed(&attributes[*at]),
                Step::Not => Cow::Owned(Value::Number((!pop().is_true()).into())),
                Step::Binary(operator) => {
                    let right = pop();
                    Cow::Owned(Value::Number(operator.apply(&pop(), &right)))
                }
            };
            stack.push(value);
        }
        stack[0].is_true()
    }
}

impl Operator {
    fn apply(self, left: &Value<'_>, right: &Value<'_>) -> f64 {
        match self {
            Self::Or => (left.is_true() || right.is_true()).into(),
            Self::And => (left.is_true() && right.is_true()).into(),
            Self::Equal => left.equals(right).into(),
            Self::NotEqual => (!left.equals(right)).into(),
            Self::In => right.contains(left).into(),
            Self::Less => (left.number() < right.number()).into(),
            Self::LessOrEqual => (left.number() <= right.number()).into(),
            Self::Greater => (left.number() > right.number()).into(),
            Self::GreaterOrEqual => (left.number() >= right.number()).into(),
            Self::Add => left.number() + right.number(),
            Self::Subtract => left.number() - right.number(),
            Self::Multiply => left.number() * right.number(),
            Self::Divide => left.number() / right.number(),
            Self::Remainder => left.number() % right.number(),
            Self::Power => libm::pow(left.number(), right.number()),
        }
    }
}

impl Value<'_> {
    fn number(&self) -> f64 {
        match self {
            Self::Number(number) => *number,
            Self::Text(text) => str::from_utf8(text).ok().and_then(|text| text.parse().ok()).unwrap_or(0.0),
            Self::Null | Self::List(_) => 0.0,
        }
    }

    fn is_true(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(_) => true,
        }
    }

    fn equals(&self, other: &Value<'_>) -> bool {
        match (self, other) {
            (Self::Text(one), Value::Text(other)) => one == other,
            (Self::Null, Value::Null) => true,
            (Self::Null, _) | (_, Value::Null) => false,
            _ => self.number() == other.number(),
        }
    }

    fn contains(&self, part: &Value<'_>) -> bool {
        match (self, part) {
            (Self::List(items), _) => items.iter().any(|item| item.equals(part)),
            (Self::Text(text), Value::Text(part)) => {
                part.is_empty() || text.windows(part.len()).any(|at| at == &**part)
            }
            _ => false,
        }
    }
}
