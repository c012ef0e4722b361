//! JSON values in memory. A [`Node`] owns a value, and a [`Value`] borrows one.
//!
//! A scalar, or a subtree of up to 1 KiB, is one block of bytes (`packed.rs`). A larger array or object is a
//! [`Container`]: a B-tree whose leaves are runs of packed items, or single large items.
//!
//! ```text
//! Node::Large -> Container -> [ run: 1,"a",{"b":2} | single: Node::Large ... | run: 7,8,9 ]
//!                          -> index of the keys, if it is an object with many members
//! ```
//!
//! Every part is behind an `Arc`. So a clone is O(1), and a change copies only the runs and branches on its path.

mod container;
mod key_index;
pub(crate) mod packed;
mod sequence;

use std::sync::Arc;

use module_api::Outcome;

pub(crate) use container::Container;
pub(crate) use sequence::{Iter, Tree};

/// A number. `1` and `1.0` stay different.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Number {
    Integer(i64),
    /// An integer above `i64::MAX`.
    Unsigned(u64),
    /// Always finite.
    Float(f64),
}

impl Number {
    pub(crate) fn of_unsigned(number: u64) -> Self {
        i64::try_from(number).map_or(Self::Unsigned(number), Self::Integer)
    }

    pub(crate) fn to_integer(self) -> Option<i128> {
        match self {
            Self::Integer(number) => Some(number.into()),
            Self::Unsigned(number) => Some(number.into()),
            Self::Float(_) => None,
        }
    }

    pub(crate) fn to_float(self) -> f64 {
        match self {
            Self::Integer(number) => number as f64,
            Self::Unsigned(number) => number as f64,
            Self::Float(number) => number,
        }
    }
}

/// The kind of a container. The items of an array have empty keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Array,
    Object,
}

/// A borrowed value. Strings and keys are UTF-8.
#[derive(Clone, Copy)]
pub(crate) enum Value<'a> {
    Null,
    Bool(bool),
    Number(Number),
    String(&'a [u8]),
    Array(Items<'a>),
    Object(Items<'a>),
}

/// The items of a borrowed array or object.
#[derive(Clone, Copy)]
pub(crate) enum Items<'a> {
    Packed(Kind, &'a [u8]),
    Large(&'a Arc<Container>),
}

/// One level of the way from a document's root to a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step<'a> {
    Key(&'a [u8]),
    Index(usize),
}

impl<'a> Value<'a> {
    fn of_items(items: Items<'a>) -> Self {
        match items.kind() {
            Kind::Array => Self::Array(items),
            Kind::Object => Self::Object(items),
        }
    }

    pub(crate) fn items(self) -> Option<Items<'a>> {
        if let Self::Array(items) | Self::Object(items) = self { Some(items) } else { None }
    }

    /// The name that JSON.TYPE replies.
    pub(crate) fn type_name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "boolean",
            Self::Number(Number::Float(_)) => "number",
            Self::Number(_) => "integer",
            Self::String(_) => "string",
            Self::Array(_) => "array",
            Self::Object(_) => "object",
        }
    }

    /// The length that the value would have if all of it were packed. It does not depend on the layout. O(1).
    pub(crate) fn size(self) -> usize {
        match self.items() {
            Some(Items::Packed(_, run)) => packed::CONTAINER_HEAD_BYTES + run.len(),
            Some(Items::Large(container)) => container.size(),
            None => packed::scalar_bytes(self),
        }
    }

    /// The memory that the value takes within its document. O(1).
    pub(crate) fn allocated_bytes(self) -> usize {
        if let Some(Items::Large(container)) = self.items() { container.allocated_bytes() } else { self.size() }
    }

    /// How deeply containers nest: 0 for a scalar.
    pub(crate) fn depth(self) -> usize {
        self.items().map_or(0, |items| 1 + items.iter().map(|(_, value)| value.depth()).max().unwrap_or(0))
    }

    /// Whether two values have the same content, whatever the order of their members. `are_equal` compares numbers.
    pub(crate) fn equals(self, other: Value<'_>, are_equal: impl Fn(Number, Number) -> bool + Copy) -> bool {
        match (self, other) {
            (Self::Null, Value::Null) => true,
            (Self::Bool(one), Value::Bool(other)) => one == other,
            (Self::Number(one), Value::Number(other)) => are_equal(one, other),
            (Self::String(one), Value::String(other)) => one == other,
            (Self::Array(one), Value::Array(other)) => {
                let mut pairs = one.iter().zip(other.iter());
                one.len() == other.len() && pairs.all(|((_, one), (_, other))| one.equals(other, are_equal))
            }
            (Self::Object(one), Value::Object(other)) => {
                let is_in_other = |(key, value): (&[u8], Self)| {
                    other.find(key).is_some_and(|(_, found)| value.equals(found, are_equal))
                };
                one.len() == other.len() && one.iter().all(is_in_other)
            }
            _ => false,
        }
    }
}

impl<'a> Items<'a> {
    pub(crate) fn kind(self) -> Kind {
        match self {
            Self::Packed(kind, _) => kind,
            Self::Large(container) => container.kind(),
        }
    }

    pub(crate) fn len(self) -> usize {
        match self {
            Self::Packed(kind, run) => packed::count(kind, run),
            Self::Large(container) => container.len(),
        }
    }

    /// The keys and values, in order.
    pub(crate) fn iter(self) -> Iter<'a> {
        match self {
            Self::Packed(kind, run) => Iter::of_run(kind, run),
            Self::Large(container) => container.iter(),
        }
    }

    /// The value at a position.
    pub(crate) fn at(self, position: usize) -> Option<Value<'a>> {
        match self {
            Self::Packed(kind, run) => Iter::of_run(kind, &run[packed::offset_of(kind, run, position)..]).next(),
            Self::Large(container) => container.at(position),
        }
        .map(|(_, value)| value)
    }

    /// The position and the value of an object's member.
    pub(crate) fn find(self, key: &[u8]) -> Option<(usize, Value<'a>)> {
        match self {
            Self::Packed(_, run) => packed::find(run, key),
            Self::Large(container) => container.find(key),
        }
    }
}

/// An owned value.
#[derive(Clone)]
pub(crate) enum Node {
    Packed(Arc<[u8]>),
    Large(Arc<Container>),
}

impl Node {
    pub(crate) fn of(value: Value<'_>) -> Self {
        if let Some(Items::Large(container)) = value.items() {
            return Self::Large(Arc::clone(container));
        }
        let mut bytes = Vec::with_capacity(value.size());
        packed::write(&mut bytes, value);
        Self::Packed(bytes.into())
    }

    pub(crate) fn empty(kind: Kind) -> Self {
        Self::of(Value::of_items(Items::Packed(kind, &[])))
    }

    pub(crate) fn value(&self) -> Value<'_> {
        match self {
            Self::Packed(bytes) => packed::read(bytes).0,
            Self::Large(container) => Value::of_items(Items::Large(container)),
        }
    }

    /// Changes the items of this node.
    ///
    /// # Panics
    /// If the node is a scalar.
    pub(crate) fn edit_items<T>(&mut self, change: impl FnOnce(&mut Container) -> T) -> T {
        let mut container = match self.value().items().expect("the caller has checked the type") {
            Items::Packed(kind, run) => Container::of_run(kind, run),
            Items::Large(container) => Container::clone(container),
        };
        let result = change(&mut container);
        *self = container.into_node();
        result
    }

    /// Changes the value to which these steps lead. `None` if there is none.
    pub(crate) fn edit<T>(
        &mut self,
        steps: &[Step<'_>],
        change: impl FnOnce(&mut Self) -> Outcome<T>,
    ) -> Outcome<Option<T>> {
        let Some((step, rest)) = steps.split_first() else { return change(self).map(Some) };
        let found = match (self.value(), *step) {
            (Value::Object(items), Step::Key(key)) => items.find(key).map(|(position, value)| (position, key, value)),
            (Value::Array(items), Step::Index(index)) => items.at(index).map(|value| (index, &[][..], value)),
            _ => None,
        };
        let Some((position, key, value)) = found else { return Ok(None) };
        let mut child = Self::of(value);
        let result = child.edit(rest, change)?;
        self.edit_items(|container| container.replace(position, key, &child));
        Ok(result)
    }
}
