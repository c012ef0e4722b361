//! The expressions of APPLY and FILTER: their syntax tree and its evaluation.
//!
//! There is no type for truth: comparisons and logical operators give 1 or 0. A missing property is an error, except
//! as the argument of `exists`, and in the FILTER of an index: there a condition that uses it is false.

mod functions;
mod lexer;
mod operator;
mod parser;
mod strings;
#[cfg(test)]
mod tests;
mod time;

use module_api::{Budget, Error, Outcome};

use self::functions::{Body, Function};
use self::operator::Operator;
use crate::Value;
use crate::limits::{Memory, spend_bytes};

/// The work that [`Expression::is_true`] may do, in steps of a [`Budget`].
const STANDALONE_STEPS_MAX: u64 = 20_000_000;

/// A parsed expression.
#[derive(Clone)]
pub struct Expression {
    root: Node,
    properties: Vec<String>,
}

#[derive(Clone)]
enum Node {
    Literal(Value),
    /// A position in [`Expression::properties`].
    Property(usize),
    Not(Box<Self>),
    /// Operators that apply from left to right. The list keeps the tree of `a || b || c ...` shallow.
    Chain(Box<Self>, Vec<(Operator, Self)>),
    Call(&'static Function, Vec<Self>),
}

impl Expression {
    /// Parses an expression, and checks the names of its functions and the number of their arguments.
    pub fn parse(text: &[u8]) -> Outcome<Self> {
        parser::parse(text)
    }

    /// The distinct names of the properties that the expression reads, without `@`.
    pub fn properties(&self) -> &[String] {
        &self.properties
    }

    /// Evaluates the expression as the FILTER of an index. `values` has the value of each of [`Expression::properties`]. The work
    /// has a fixed bound, so every replica gets the same answer.
    pub fn is_true(&self, values: &[Option<Value>]) -> Outcome<bool> {
        let check = |steps, _| match steps <= STANDALONE_STEPS_MAX {
            true => Ok(()),
            false => Err("The expression takes too long to evaluate".into()),
        };
        let property = |at: usize| values.get(at)?.clone();
        let memory = &mut Memory::for_results();
        let budget = &Budget::new(&check);
        let mut evaluation =
            Evaluation { names: &self.properties, property: &property, memory, budget, has_missed: false };
        Ok(evaluation.unless_missing(&self.root)?.is_some_and(|value| value.is_true()))
    }

    /// Computes the value. `property` gets a position in [`Expression::properties`].
    pub(crate) fn evaluate(
        &self,
        property: &dyn Fn(usize) -> Option<Value>,
        memory: &mut Memory,
        budget: &Budget<'_>,
    ) -> Outcome<Value> {
        Evaluation { names: &self.properties, property, memory, budget, has_missed: false }.value(&self.root)
    }
}

struct Evaluation<'a> {
    names: &'a [String],
    property: &'a dyn Fn(usize) -> Option<Value>,
    memory: &'a mut Memory,
    budget: &'a Budget<'a>,
    /// The last error is that of a missing property.
    has_missed: bool,
}

impl Evaluation<'_> {
    /// Like [`Self::value`], but `None` if the value needs a missing property. As a condition, that is false.
    fn unless_missing(&mut self, node: &Node) -> Outcome<Option<Value>> {
        let is_true = |value: Option<Value>| value.is_some_and(|value| value.is_true());
        let value = match node {
            Node::Not(operand) => Some(Value::boolean(!is_true(self.unless_missing(operand)?))),
            Node::Chain(first, rest) => {
                let mut left = self.unless_missing(first)?;
                for (operator, right) in rest {
                    left = match operator {
                        Operator::Or => Some(Value::boolean(is_true(left) || is_true(self.unless_missing(right)?))),
                        Operator::And => Some(Value::boolean(is_true(left) && is_true(self.unless_missing(right)?))),
                        _ => match left.zip(self.unless_missing(right)?) {
                            Some((left, right)) => Some(operator.apply(&left, || Ok(right))?),
                            None => None,
                        },
                    };
                }
                left
            }
            _ => match self.value(node) {
                Err(_) if std::mem::take(&mut self.has_missed) => None,
                value => return value.map(Some),
            },
        };
        spend_bytes(self.budget, size_of::<Value>())?;
        Ok(value)
    }

    fn value(&mut self, node: &Node) -> Outcome<Value> {
        let value = match node {
            Node::Literal(value) => value.clone(),
            Node::Property(at) => (self.property)(*at).ok_or_else(|| {
                self.has_missed = true;
                let name = &self.names[*at];
                Error::new(format!(
                    "Could not find the value for a parameter name, consider using EXISTS if applicable for {name}"
                ))
            })?,
            Node::Not(operand) => Value::boolean(!self.value(operand)?.is_true()),
            Node::Chain(first, rest) => {
                let first = self.value(first)?;
                rest.iter().try_fold(first, |left, (operator, right)| operator.apply(&left, || self.value(right)))?
            }
            Node::Call(function, arguments) => self.call(function, arguments)?,
        };
        // This also pays for the operator or the function that reads the value: all of them take linear time.
        spend_bytes(self.budget, value.size_bytes())?;
        Ok(value)
    }

    /// The parser has checked the number of arguments.
    fn call(&mut self, function: &Function, arguments: &[Node]) -> Outcome<Value> {
        match function.body {
            Body::Exists => Ok(Value::boolean(match &arguments[0] {
                Node::Property(at) => (self.property)(*at).is_some_and(|value| value != Value::Null),
                other => self.value(other)? != Value::Null,
            })),
            Body::Case => {
                let branch = if self.value(&arguments[0])?.is_true() { 1 } else { 2 };
                self.value(&arguments[branch])
            }
            Body::Math(compute) => Ok(Value::Number(self.value(&arguments[0])?.to_number().map_or(f64::NAN, compute))),
            Body::Calendar(compute) => Ok(time::calendar(&self.value(&arguments[0])?, compute)),
            Body::General(compute) => {
                let values = arguments.iter().map(|argument| self.value(argument)).collect::<Outcome<Vec<_>>>()?;
                // No result is much larger than the arguments together, so this check precedes a large allocation.
                self.memory.check(values.iter().map(Value::size_bytes).sum())?;
                self.budget.spend(4 * values.len())?;
                let result = compute(&values)?;
                self.memory.add(result.size_bytes())?;
                self.memory.check_node(self.budget)?;
                Ok(result)
            }
        }
    }
}
