//! The binary operators.

use std::cmp::Ordering;

use module_api::{Error, Outcome};

use crate::Value;

/// The precedence of comparisons. The prefix `!` binds just less tightly.
pub(super) const COMPARISON: u8 = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

impl Operator {
    /// Each spelling precedes those that are a prefix of it.
    pub(super) const SPELLINGS: [(&str, Self); 14] = [
        ("||", Self::Or),
        ("&&", Self::And),
        ("==", Self::Equal),
        ("!=", Self::NotEqual),
        ("<=", Self::LessOrEqual),
        ("<", Self::Less),
        (">=", Self::GreaterOrEqual),
        (">", Self::Greater),
        ("+", Self::Add),
        ("-", Self::Subtract),
        ("*", Self::Multiply),
        ("/", Self::Divide),
        ("%", Self::Remainder),
        ("^", Self::Power),
    ];

    /// An operator with a higher precedence binds more tightly.
    pub(super) fn precedence(self) -> u8 {
        match self {
            Self::Or => 1,
            Self::And => 2,
            Self::Equal | Self::NotEqual => COMPARISON,
            Self::Less | Self::LessOrEqual | Self::Greater | Self::GreaterOrEqual => COMPARISON,
            Self::Add | Self::Subtract => 4,
            Self::Multiply | Self::Divide | Self::Remainder => 5,
            Self::Power => 6,
        }
    }

    /// `&&` and `||` evaluate `right` only if the result depends on it.
    pub(super) fn apply(self, left: &Value, right: impl FnOnce() -> Outcome<Value>) -> Outcome<Value> {
        match self {
            Self::Or => Ok(Value::boolean(left.is_true() || right()?.is_true())),
            Self::And => Ok(Value::boolean(left.is_true() && right()?.is_true())),
            Self::Equal => Ok(Value::boolean(compare(left, &right()?) == Some(Ordering::Equal))),
            Self::NotEqual => Ok(Value::boolean(compare(left, &right()?) != Some(Ordering::Equal))),
            Self::Less => order(left, &right()?, Ordering::is_lt),
            Self::LessOrEqual => order(left, &right()?, Ordering::is_le),
            Self::Greater => order(left, &right()?, Ordering::is_gt),
            Self::GreaterOrEqual => order(left, &right()?, Ordering::is_ge),
            Self::Add => compute(left, &right()?, |a, b| a + b),
            Self::Subtract => compute(left, &right()?, |a, b| a - b),
            Self::Multiply => compute(left, &right()?, |a, b| a * b),
            Self::Divide => compute(left, &right()?, |a, b| a / b),
            Self::Remainder => compute(left, &right()?, libm::fmod),
            Self::Power => compute(left, &right()?, libm::pow),
        }
    }
}

fn compute(left: &Value, right: &Value, operation: fn(f64, f64) -> f64) -> Outcome<Value> {
    let (left, right) = left.to_number().zip(right.to_number()).ok_or("Could not convert value to a number")?;
    Ok(Value::Number(operation(left, right)))
}

fn order(left: &Value, right: &Value, holds: fn(Ordering) -> bool) -> Outcome<Value> {
    compare(left, right).map(|order| Value::boolean(holds(order))).ok_or_else(|| {
        let text = [left, right].map(super::strings::excerpt).concat();
        Error::new(format!("Error converting string '{text}' to number"))
    })
}

/// Compares as Redis does in expressions. `None` if a number meets a value that is not convertible to one.
fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::Null, _) | (_, Value::Null) | (Value::Text(_), Value::Text(_)) => Some(left.compare(right)),
        (Value::BigInteger(_), Value::BigInteger(_)) => Some(left.compare(right)),
        (Value::BigInteger(_), Value::Text(text)) if let Some(right) = Value::parse_number(text) => {
            compare(left, &right)
        }
        (Value::Text(text), Value::BigInteger(_)) if let Some(left) = Value::parse_number(text) => {
            compare(&left, right)
        }
        (Value::BigInteger(_), Value::Number(number)) | (Value::Number(number), Value::BigInteger(_))
            if !number.is_nan() =>
        {
            Some(left.compare(right))
        }
        // NaN equals every number.
        (Value::Number(_) | Value::BigInteger(_), _) | (_, Value::Number(_) | Value::BigInteger(_)) => {
            Some(left.to_number()?.partial_cmp(&right.to_number()?).unwrap_or(Ordering::Equal))
        }
        (Value::List(left), Value::List(right)) => match left.first().zip(right.first()) {
            Some((left, right)) => compare(left, right),
            None => Some(left.len().cmp(&right.len())),
        },
        // As a string, a list is empty.
        (Value::List(_), Value::Text(text)) => Some(0.cmp(&text.len())),
        (Value::Text(text), Value::List(_)) => Some(text.len().cmp(&0)),
    }
}
