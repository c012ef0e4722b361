//! The query language: its syntax tree, and the parser for dialects 1 and 2. Dialects 3 and 4 have the grammar of 2.
//!
//! The parser substitutes parameters and checks fields against the schema, so a tree needs only an index to run.

mod clauses;
mod expanders;
mod explain;
mod parser;
mod scanner;
mod vectors;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use aggregation::Value;
use keyspace::Position;
use module_api::Outcome;

pub(crate) use self::clauses::{circle, numeric_range};
pub(crate) use self::expanders::Expanders;
pub(crate) use self::explain::explain;
pub(crate) use self::parser::parse;
use crate::analysis::{Language, Phrase, StopWords};
use crate::definition::{Definition, FieldMask};
use crate::error::bad_query;
use crate::shape::{Relation, Shape};
use crate::vector::Vector;

/// The values of PARAMS, by name.
pub(crate) type Parameters<'a> = BTreeMap<&'a [u8], &'a [u8]>;

/// What the meaning of a query's text depends on.
#[derive(Clone, Copy)]
pub(crate) struct Grammar<'a> {
    pub(crate) definition: &'a Definition,
    pub(crate) dialect: usize,
    pub(crate) parameters: &'a Parameters<'a>,
    pub(crate) stop_words: &'a StopWords,
    pub(crate) language: Language,
    /// INFIELDS.
    pub(crate) fields: FieldMask,
}

pub(crate) struct Query {
    pub(crate) filter: Node,
    /// KNN: keeps this many of the filter's documents.
    pub(crate) nearest: Option<(usize, VectorQuery)>,
}

pub(crate) struct Node {
    pub(crate) clause: Clause,
    pub(crate) weight: f64,
    pub(crate) proximity: Proximity,
    /// For a word: the attribute `$phonetic` of the nearest clause that has one.
    pub(crate) phonetic: Option<bool>,
}

/// How near to each other the words of an intersection must be.
#[derive(Clone, Copy, Default)]
pub(crate) struct Proximity {
    /// How many other words may lie between them.
    pub(crate) slop: Option<u32>,
    pub(crate) is_in_order: Option<bool>,
}

/// A `usize` is the position of a field in the schema.
pub(crate) enum Clause {
    Nothing,
    All,
    /// A word, which also matches by its stem.
    Word(Vec<u8>, FieldMask),
    Pattern(Pattern, FieldMask),
    /// Words that follow each other.
    Phrase(Phrase, FieldMask),
    And(Vec<Node>),
    Or(Vec<Node>),
    Not(Box<Node>),
    /// Matches every document, and raises the score of those that match the node.
    Optional(Box<Node>),
    Tags(usize, Vec<Pattern>),
    Numeric(usize, NumericRange),
    Geo(usize, Circle),
    Shape(usize, Relation, Box<Shape>),
    Missing(usize),
    /// The vectors within this distance.
    VectorRange(f64, VectorQuery),
    /// INKEYS.
    Keys(Vec<Vec<u8>>),
}

/// Selects terms or tags.
pub(crate) struct Pattern {
    pub(crate) kind: PatternKind,
    pub(crate) text: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PatternKind {
    Exact,
    Prefix,
    Suffix,
    Infix,
    /// With `*` and `?`.
    Wildcard,
    /// Within this Levenshtein distance.
    Fuzzy(usize),
}

#[derive(Clone, Copy)]
pub(crate) struct NumericRange {
    pub(crate) min: Bound,
    pub(crate) max: Bound,
}

#[derive(Clone, Copy)]
pub(crate) struct Bound {
    pub(crate) number: f64,
    /// An integer that `number` may have rounded.
    integer: Option<i128>,
    pub(crate) is_excluded: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Circle {
    pub(crate) centre: Position,
    pub(crate) radius: f64,
    /// The unit of the radius, and its length in metres.
    pub(crate) unit: (&'static str, f64),
}

pub(crate) struct VectorQuery {
    pub(crate) field: usize,
    pub(crate) vector: Vector,
    /// The name of the parameter that has the vector.
    pub(crate) parameter: String,
    /// The name under which results have their distance.
    pub(crate) alias: Option<String>,
    pub(crate) ef_runtime: Option<usize>,
    pub(crate) epsilon: Option<f64>,
    /// HYBRID_POLICY ADHOC_BF.
    pub(crate) is_exact: bool,
}

impl From<Clause> for Node {
    fn from(clause: Clause) -> Self {
        Self { clause, weight: 1.0, proximity: Proximity::default(), phonetic: None }
    }
}

impl Node {
    pub(crate) fn children(&self) -> &[Self] {
        match &self.clause {
            Clause::And(children) | Clause::Or(children) => children,
            Clause::Not(child) | Clause::Optional(child) => std::slice::from_ref(child),
            _ => &[],
        }
    }

    /// Gives the attribute `$phonetic` to the words that have none.
    fn set_phonetic(&mut self, is_phonetic: bool, definition: &Definition) -> Outcome {
        match &mut self.clause {
            Clause::And(children) | Clause::Or(children) => {
                children.iter_mut().try_for_each(|child| child.set_phonetic(is_phonetic, definition))
            }
            Clause::Not(child) | Clause::Optional(child) => child.set_phonetic(is_phonetic, definition),
            Clause::Word(_, fields)
                if *self.phonetic.get_or_insert(is_phonetic)
                    && definition.text_fields(|field| field.is_phonetic) & *fields == 0 =>
            {
                Err(bad_query("field does not support phonetics"))
            }
            _ => Ok(()),
        }
    }

    /// The words of the node and its descendants, in the order of the query.
    pub(crate) fn words(&self) -> Vec<(&[u8], FieldMask)> {
        match &self.clause {
            Clause::Word(word, fields) => vec![(word, *fields)],
            Clause::Phrase(phrase, fields) => phrase.terms.iter().map(|word| (&word[..], *fields)).collect(),
            _ => self.children().iter().flat_map(Self::words).collect(),
        }
    }

    /// Whether the node has no attributes.
    fn is_plain(&self) -> bool {
        self.weight == 1.0 && self.proximity.slop.is_none() && self.proximity.is_in_order.is_none()
    }
}

impl Clause {
    /// Whether the clause itself reads the index of the field at this position, or of a later one.
    pub(crate) fn reads_fields_from(&self, first: usize, definition: &Definition) -> bool {
        match self {
            Self::Word(_, mask) | Self::Pattern(_, mask) | Self::Phrase(_, mask) => {
                definition.fields[first..].iter().any(|field| field.is_indexed && field.mask() & mask != 0)
            }
            Self::Tags(at, _) | Self::Numeric(at, _) | Self::Geo(at, _) | Self::Shape(at, ..) | Self::Missing(at) => {
                *at >= first
            }
            Self::VectorRange(_, query) => query.field >= first,
            Self::Nothing
            | Self::All
            | Self::And(_)
            | Self::Or(_)
            | Self::Not(_)
            | Self::Optional(_)
            | Self::Keys(_) => false,
        }
    }
}

impl Query {
    /// The vector clauses: KNN, then the ranges.
    pub(crate) fn vector_queries(&self) -> Vec<&VectorQuery> {
        let mut found: Vec<_> = self.nearest.iter().map(|(_, query)| query).collect();
        let mut nodes = vec![&self.filter];
        while let Some(node) = nodes.pop() {
            if let Clause::VectorRange(_, query) = &node.clause {
                found.push(query);
            }
            nodes.extend(node.children().iter().rev());
        }
        found
    }
}

impl NumericRange {
    /// The doubles of the numbers in the range. `None` if there are none. A bound for which [`Bound::may_round`] holds is
    /// always among them.
    pub(crate) fn inclusive(self) -> Option<RangeInclusive<f64>> {
        let [min, max] = [self.min, self.max].map(|bound| (bound.number, bound.is_excluded && !bound.may_round()));
        let is_beyond_infinity = min == (f64::INFINITY, true) || max == (f64::NEG_INFINITY, true);
        let min = if min.1 { min.0.next_up() } else { min.0 };
        let max = if max.1 { max.0.next_down() } else { max.0 };
        (min <= max && !is_beyond_infinity).then_some(min..=max)
    }

    /// Whether a number is in the range, by all its digits.
    pub(crate) fn contains(self, number: &Value) -> bool {
        let is_inside = |bound: Bound, side: Ordering| {
            let order = number.compare(&bound.integer.map_or(Value::Number(bound.number), Value::integer));
            order == side || order.is_eq() && !bound.is_excluded
        };
        is_inside(self.min, Ordering::Greater) && is_inside(self.max, Ordering::Less)
    }
}

impl Bound {
    const fn of(number: f64) -> Self {
        Self { number, integer: None, is_excluded: false }
    }

    fn parse(text: &[u8]) -> Option<Self> {
        Some(match Value::parse_number(text)? {
            Value::BigInteger(integer) => Self { integer: Some(*integer), ..Self::of(*integer as f64) },
            other => Self::of(other.to_number()?),
        })
    }

    /// Whether several integers of 64 bits have the double of this bound.
    pub(crate) fn may_round(self) -> bool {
        ((1_u64 << f64::MANTISSA_DIGITS) as f64..=u64::MAX as f64).contains(&self.number.abs())
    }
}

impl Circle {
    pub(crate) fn radius_m(self) -> f64 {
        self.radius * self.unit.1
    }
}
