//! The value of an indexed key, and how its fields are read.

use std::borrow::Cow;
use std::sync::Arc;

use aggregation::Value;
use json::{JsonKind, JsonValue};
use keyspace::{Collection, Context, HashValue, Position, parse_double};
use module_api::Outcome;

use crate::definition::{Field, FieldKind, KeyType, Location};
use crate::error::shown;
use crate::shape::{Coordinates, Shape};
use crate::vector::{Space, Vector};

/// A hash or a JSON document.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    /// A hash, without the fields that have expired by the context's time.
    Hash(&'a HashValue, &'a Context),
    Json(JsonValue<'a>),
}

/// The values of one field in one key. Only JSON can have several.
#[derive(PartialEq)]
pub(crate) enum FieldValues<'a> {
    /// FT.ALTER has added the field, and the index has not read it yet.
    Unread,
    Missing,
    /// Of a TEXT or TAG field.
    Texts(Vec<&'a [u8]>),
    Numbers(Vec<f64>),
    Positions(Vec<Position>),
    Shape(Arc<Shape>),
    Vectors(Vec<Vector>),
}

/// Why a value does not fit its field. The key is then not indexed.
pub(crate) type Unfit = Cow<'static, str>;

impl<'a> Source<'a> {
    /// `None` if the value has another type.
    pub(crate) fn of(value: &'a Collection, key_type: KeyType, context: &'a Context) -> Option<Self> {
        match (value, key_type) {
            (Collection::Hash(hash), KeyType::Hash) => Some(Self::Hash(hash, context)),
            (Collection::Module(value), KeyType::Json) => JsonValue::root(value).map(Self::Json),
            _ => None,
        }
    }

    /// Whether all fields of a hash have expired.
    pub(crate) fn is_empty(self) -> bool {
        matches!(self, Self::Hash(hash, context) if hash.live(context).is_empty())
    }

    /// The values of a field, to be indexed.
    pub(crate) fn values(self, field: &'a Field) -> Result<FieldValues<'a>, Unfit> {
        match (self, &field.location.path) {
            (Self::Hash(hash, context), _) => match hash.live(context).get(field.location.text.as_bytes()) {
                Some(bytes) => hash_values(bytes, field.kind),
                None => Ok(FieldValues::Missing),
            },
            (Self::Json(root), Some(path)) => {
                json_values(&path.select(root).map_err(|why| why.to_string())?, field.kind)
            }
            (Self::Json(_), None) => Ok(FieldValues::Missing),
        }
    }

    /// The value at a location, for a reply or an expression. Of several JSON values it is the first.
    pub(crate) fn load(self, location: &Location) -> Outcome<Option<Value>> {
        Ok(match (self, &location.path) {
            (Self::Hash(hash, context), _) => hash.live(context).get(location.text.as_bytes()).map(Value::text),
            (Self::Json(root), Some(path)) => path.select(root)?.first().copied().map(to_value),
            (Self::Json(_), None) => None,
        })
    }

    /// Like [`Self::load`], but a JSON value is the text of an array of all matches. That is the form of dialect 3.
    pub(crate) fn load_all(self, location: &Location) -> Outcome<Option<Value>> {
        let (Self::Json(root), Some(path)) = (self, &location.path) else { return self.load(location) };
        let matches = path.select(root)?;
        Ok((!matches.is_empty()).then(|| Value::text(JsonValue::array_text(&matches))))
    }

    /// The values of a NUMERIC field, with all digits of their integers.
    pub(crate) fn numbers(self, field: &Field) -> Outcome<Vec<Value>> {
        Ok(match (self, &field.location.path) {
            (Self::Json(root), Some(path)) => flattened(&path.select(root)?).map(to_value).collect(),
            _ => Vec::from_iter(self.load(&field.location)?.map(|value| typed(value, field))),
        })
    }

    /// The value by which a field sorts. Of a JSON array it is the first element that is not null.
    pub(crate) fn sort_value(self, field: &Field) -> Option<Value> {
        let value = match self {
            Self::Hash(..) => self.load(&field.location).ok()??,
            Self::Json(root) => to_value(flattened(&field.location.path.as_ref()?.select(root).ok()?).next()?),
        };
        Some(match (typed(value, field), field.is_sortable && !field.is_unnormalized) {
            (Value::Text(text), true) => Value::text(crate::analysis::lowercase(&text[..])),
            (value, _) => value,
        })
    }

    /// All fields of a hash, or the property `$` with a whole JSON document.
    pub(crate) fn all_fields(self, wraps_json: bool) -> Vec<(Vec<u8>, Value)> {
        match self {
            Self::Hash(hash, context) => {
                hash.live(context).pairs().map(|(name, value)| (name.to_vec(), Value::text(value))).collect()
            }
            Self::Json(root) if wraps_json => vec![(b"$".to_vec(), Value::text(JsonValue::array_text(&[root])))],
            Self::Json(root) => vec![(b"$".to_vec(), Value::text(root.to_text()))],
        }
    }
}

/// Converts the text of a NUMERIC field of a hash into its number.
pub(crate) fn typed(value: Value, field: &Field) -> Value {
    match (&value, field.kind) {
        (Value::Text(text), FieldKind::Numeric) => Value::parse_number(text).unwrap_or(value),
        _ => value,
    }
}

fn to_value(value: JsonValue<'_>) -> Value {
    match value.kind() {
        JsonKind::Null => Value::Null,
        JsonKind::Bool(is_true) => Value::Number(f64::from(u8::from(is_true))),
        JsonKind::Number(number) => value.integer().map_or(Value::Number(number), Value::integer),
        JsonKind::String(text) => Value::text(text),
        JsonKind::Array | JsonKind::Object => Value::text(value.to_text()),
    }
}

fn hash_values(bytes: &[u8], kind: FieldKind) -> Result<FieldValues<'_>, Unfit> {
    Ok(match kind {
        FieldKind::Text { .. } | FieldKind::Tag { .. } => FieldValues::Texts(vec![bytes]),
        FieldKind::Numeric => {
            let number = parse_double(bytes).ok_or_else(|| format!("Invalid numeric value: '{}'", shown(bytes)))?;
            FieldValues::Numbers(vec![number])
        }
        FieldKind::Geo => FieldValues::Positions(vec![position(bytes)?]),
        FieldKind::Shape(coordinates) => shape(bytes, coordinates)?,
        FieldKind::Vector { space, .. } => {
            let (size, expected) = (bytes.len(), space.blob_bytes());
            let wrong_size = || format!("Could not add vector with blob size {size} (expected size {expected})");
            FieldValues::Vectors(vec![space.of_blob(bytes).ok_or_else(wrong_size)?])
        }
    })
}

fn json_values<'a>(matches: &[JsonValue<'a>], kind: FieldKind) -> Result<FieldValues<'a>, Unfit> {
    if matches.is_empty() {
        return Ok(FieldValues::Missing);
    }
    let wrong_type = || Unfit::from(format!("Invalid JSON type for a {} field", kind.name()));
    let text = |value: JsonValue<'a>| match (value.kind(), kind) {
        (JsonKind::String(text), _) => Ok(text),
        (JsonKind::Bool(is_true), FieldKind::Tag { .. }) => Ok(if is_true { &b"true"[..] } else { b"false" }),
        _ => Err(wrong_type()),
    };
    let values = flattened(matches);
    Ok(match kind {
        FieldKind::Text { .. } | FieldKind::Tag { .. } => {
            FieldValues::Texts(values.map(text).collect::<Result<_, _>>()?)
        }
        FieldKind::Numeric => FieldValues::Numbers(values.map(number).collect::<Option<_>>().ok_or_else(wrong_type)?),
        FieldKind::Geo => FieldValues::Positions(values.map(|value| position(text(value)?)).collect::<Result<_, _>>()?),
        FieldKind::Shape(coordinates) => match matches {
            [only] if matches!(only.kind(), JsonKind::Null) => FieldValues::Missing,
            [only] => shape(text(*only)?, coordinates)?,
            _ => return Err("A GEOSHAPE field takes only one value".into()),
        },
        FieldKind::Vector { space, .. } => FieldValues::Vectors(json_vectors(matches, space)?),
    })
}

/// The matches, with the elements of an array in its place, and without nulls.
fn flattened<'a>(matches: &[JsonValue<'a>]) -> impl Iterator<Item = JsonValue<'a>> {
    let all = matches.iter().flat_map(|value| {
        let own = (!matches!(value.kind(), JsonKind::Array)).then_some(*value);
        own.into_iter().chain(value.elements())
    });
    all.filter(|value| !matches!(value.kind(), JsonKind::Null))
}

fn number(value: JsonValue<'_>) -> Option<f64> {
    if let JsonKind::Number(number) = value.kind() { Some(number) } else { None }
}

fn json_vectors(matches: &[JsonValue<'_>], space: Space) -> Result<Vec<Vector>, Unfit> {
    let vector = |value: &JsonValue<'_>| {
        let element = |value| number(value).filter(|number| space.holds(*number));
        let numbers: Vec<f64> = value.elements().map(element).collect::<Option<_>>().ok_or("Invalid vector element")?;
        let (expected, count) = (space.dimensions, numbers.len());
        space
            .of_numbers(&numbers)
            .ok_or_else(|| format!("Invalid vector length. Expected {expected}, got {count}").into())
    };
    matches.iter().filter(|value| !matches!(value.kind(), JsonKind::Null)).map(vector).collect()
}

fn shape(text: &[u8], coordinates: Coordinates) -> Result<FieldValues<'static>, Unfit> {
    let shape = Shape::parse(text, coordinates).map_err(|why| format!("Error indexing geoshape: {why}"))?;
    Ok(FieldValues::Shape(shape.into()))
}

/// Parses `longitude,latitude`.
fn position(text: &[u8]) -> Result<Position, Unfit> {
    let mut numbers = text.split(|byte| b", ".contains(byte)).filter(|part| !part.is_empty()).map(parse_double);
    match (numbers.next(), numbers.next(), numbers.next()) {
        (Some(Some(longitude)), Some(Some(latitude)), None) => Position::new(longitude, latitude),
        _ => None,
    }
    .ok_or_else(|| format!("Invalid geo coordinates: {}", shown(text)).into())
}
