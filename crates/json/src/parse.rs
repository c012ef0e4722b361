//! Parses JSON text. serde_json does the parsing, so its errors are Redis's.

use std::fmt;

use module_api::{Error, Outcome};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::builder::Builder;
use crate::precision::Precision;
use crate::value::{Kind, Node, Number, Value};

/// Parses a text. With a `precision`, the numbers at the start of each array are rounded to it.
pub(crate) fn parse(text: &str, precision: Option<Precision>) -> Outcome<Node> {
    let (mut builder, mut parser) = (Builder::new(text.len()), serde_json::Deserializer::from_str(text));
    let parsed = Next { builder: &mut builder, precision, rounds: false }.deserialize(&mut parser);
    parsed.and_then(|_| parser.end()).map_err(|error| Error::new(error.to_string()))?;
    Ok(builder.finish())
}

/// Parses a value that is not stored as it is, such as an increment. Redis gives such an error the code `ERR`.
pub(crate) fn parse_operand(text: &str) -> Outcome<Node> {
    parse(text, None).map_err(Error::err)
}

/// Passes the next value to the builder. The result says whether the value was a number.
struct Next<'a> {
    builder: &'a mut Builder,
    precision: Option<Precision>,
    /// Whether the value is an element of an array, and follows only numbers.
    rounds: bool,
}

impl Next<'_> {
    fn scalar<E: de::Error>(self, value: Value<'_>) -> Result<bool, E> {
        self.builder.scalar(value).map(|()| matches!(value, Value::Number(_))).map_err(E::custom)
    }

    fn number<E: de::Error>(self, number: Number) -> Result<bool, E> {
        let rounded = self.precision.filter(|_| self.rounds).map(|precision| precision.round(number.to_float()));
        self.scalar(Value::Number(rounded.transpose().map_err(E::custom)?.map_or(number, Number::Float)))
    }
}

impl<'de> DeserializeSeed<'de> for Next<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<bool, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Next<'_> {
    type Value = bool;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any JSON value")
    }

    fn visit_unit<E: de::Error>(self) -> Result<bool, E> {
        self.scalar(Value::Null)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<bool, E> {
        self.scalar(Value::Bool(value))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<bool, E> {
        self.number(Number::Integer(number))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<bool, E> {
        self.number(Number::of_unsigned(number))
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<bool, E> {
        self.number(Number::Float(number))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<bool, E> {
        self.scalar(Value::String(text.as_bytes()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<bool, A::Error> {
        let (Self { builder, precision, .. }, mut rounds) = (self, true);
        builder.begin(Kind::Array).map_err(de::Error::custom)?;
        while let Some(is_number) = elements.next_element_seed(Next { builder, precision, rounds })? {
            rounds &= is_number;
        }
        builder.end();
        Ok(false)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<bool, A::Error> {
        let Self { builder, precision, .. } = self;
        builder.begin(Kind::Object).map_err(de::Error::custom)?;
        while members.next_key_seed(Key(builder))?.is_some() {
            members.next_value_seed(Next { builder, precision, rounds: false })?;
        }
        builder.end();
        Ok(false)
    }
}

/// Passes the next key to the builder.
struct Key<'a>(&'a mut Builder);

impl<'de> DeserializeSeed<'de> for Key<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_str(self)
    }
}

impl Visitor<'_> for Key<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a key")
    }

    fn visit_str<E: de::Error>(self, key: &str) -> Result<(), E> {
        self.0.key(key.as_bytes()).map_err(E::custom)
    }
}
