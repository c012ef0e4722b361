//! A key in an index, and whether a key belongs into an index.

use std::sync::Arc;

use aggregation::Value;
use keyspace::{Collection, Context, parse_double};
use slot::Slot;

use super::text::Occurrences;
use crate::analysis::Language;
use crate::definition::{Definition, Location};
use crate::source::{FieldValues, Source, Unfit, typed};

#[derive(Clone)]
pub(crate) struct Document {
    pub(crate) key: Arc<[u8]>,
    /// The value that was indexed. Queries read their fields here, so they need no keyspace.
    pub(crate) value: Collection,
    /// The revision of the key's last write. Equal results are in this order, which all replicas share.
    pub(crate) revision: u64,
    /// `u64::MAX` if the key has no TTL.
    pub(crate) expires_at_ms: u64,
    /// The log clock when the value was indexed. Hash fields that had expired by then are not in the index.
    pub(super) indexed_at_ms: u64,
    pub(crate) occurrences: Occurrences,
    pub(crate) score: f32,
    pub(crate) slot: Slot,
    /// How many fields the definition had when the value was indexed.
    pub(super) field_count: u16,
}

impl Document {
    pub(crate) fn source<'a>(&'a self, definition: &Definition, context: &'a Context) -> Source<'a> {
        Source::of(&self.value, definition.key_type, context).expect("the value has the type of its index")
    }
}

/// What an index takes from a key.
pub(super) struct Content<'a> {
    /// For each field of the definition.
    pub(super) values: Vec<FieldValues<'a>>,
    pub(super) language: Language,
    pub(super) score: f32,
}

impl<'a> Content<'a> {
    /// Reads the first `field_count` fields. The error names the position of a field in the schema.
    pub(super) fn read(
        definition: &'a Definition,
        source: Source<'a>,
        field_count: usize,
    ) -> Result<Self, (usize, Unfit)> {
        let values = definition.fields.iter().enumerate().map(|(at, field)| match at < field_count {
            true => source.values(field).map_err(|why| (at, why)),
            false => Ok(FieldValues::Unread),
        });
        let load = |option, location: &Option<Location>| match location {
            Some(location) => source.load(location).map_err(|why| option_failure(option, why)),
            None => Ok(None),
        };
        let language = match load("LANGUAGE_FIELD", &definition.language_field)? {
            Some(Value::Text(name)) => Language::parse(&name).ok(),
            _ => None,
        };
        let score = match load("SCORE_FIELD", &definition.score_field)? {
            Some(Value::Text(text)) => parse_double(&text),
            Some(score @ (Value::Number(_) | Value::BigInteger(_))) => score.to_number(),
            _ => None,
        };
        Ok(Self {
            values: values.collect::<Result<_, _>>()?,
            language: language.unwrap_or(definition.language),
            score: score.unwrap_or(definition.score) as f32,
        })
    }
}

/// Whether a key passes the FILTER of an index. An expression that fails on the key's values does not pass. Fails if a
/// value cannot be read.
pub(super) fn passes_filter(definition: &Definition, key: &[u8], source: Source<'_>) -> Result<bool, (usize, Unfit)> {
    let Some(filter) = &definition.filter else { return Ok(true) };
    let value = |name: &String| match definition.field(name.as_bytes()) {
        Some((_, field)) => source.load(&field.location).map(|value| value.map(|value| typed(value, field))),
        None if name == "__key" => Ok(Some(Value::text(key))),
        None => Location::parse(name, definition.key_type).map_or(Ok(None), |location| source.load(&location)),
    };
    let values: Result<Vec<_>, _> = filter.expression.properties().iter().map(value).collect();
    Ok(filter.expression.is_true(&values.map_err(|why| option_failure("FILTER", why))?).unwrap_or(false))
}

/// FT.INFO counts failures by field, so the failure of an option counts for the first field.
fn option_failure(option: &str, why: impl std::fmt::Display) -> (usize, Unfit) {
    (0, format!("{option}: {why}").into())
}
