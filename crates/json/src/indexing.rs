//! Read access to documents for search indexes.

use std::sync::Arc;

use keyspace::ModuleValue;
use module_api::Outcome;

use crate::document::Document;
use crate::limits::Budget;
use crate::path::{self, Dialect, Path, Selector};
use crate::print::{self, Printer, Style};
use crate::value::{Number, Value};

/// A parsed path.
#[derive(Clone)]
pub struct JsonPath(Arc<[Selector]>);

/// A value within a document.
#[derive(Clone, Copy)]
pub struct JsonValue<'a>(Value<'a>);

/// The type of a value, with the content of a scalar.
#[derive(Clone, Copy)]
#[expect(missing_docs, reason = "the types of JSON")]
pub enum JsonKind<'a> {
    Null,
    Bool(bool),
    Number(f64),
    String(&'a [u8]),
    Array,
    Object,
}

impl JsonPath {
    /// Parses a JSONPath or a legacy path. Unlike in JSON.GET, `$name` means `$.name`.
    pub fn parse(text: &str) -> Outcome<Self> {
        let dotted = text.strip_prefix('$').filter(|_| Path(text).is_legacy()).map(|rest| format!("$.{rest}"));
        let selectors = Path(dotted.as_deref().unwrap_or(text)).parse(Dialect::Current);
        // The definition of an index may come from an earlier release.
        Ok(Self(selectors.or_else(|why| Path(text).parse(Dialect::Frozen).map_err(|_| why))?.into()))
    }

    /// Whether Cairn 0.3.0 can parse this path.
    pub fn is_known_to_0_3(text: &str) -> bool {
        Path(text).parse(Dialect::Frozen).is_ok()
    }

    /// The values that the path selects. Fails if that takes too many steps.
    pub fn select<'a>(&'a self, root: JsonValue<'a>) -> Outcome<Vec<JsonValue<'a>>> {
        let values = path::values(&self.0, root.0, &mut Budget::for_document(root.0.size()))?;
        Ok(values.into_iter().map(JsonValue).collect())
    }
}

impl<'a> JsonValue<'a> {
    /// The root of a key's value. `None` if the value has another type.
    pub fn root(value: &'a ModuleValue) -> Option<Self> {
        Some(Self(value.downcast::<Document>().ok()?.root.value()))
    }

    /// The value's type.
    pub fn kind(self) -> JsonKind<'a> {
        match self.0 {
            Value::Null => JsonKind::Null,
            Value::Bool(value) => JsonKind::Bool(value),
            Value::Number(number) => JsonKind::Number(number.to_float()),
            Value::String(text) => JsonKind::String(text),
            Value::Array(_) => JsonKind::Array,
            Value::Object(_) => JsonKind::Object,
        }
    }

    /// The exact value of an integer.
    pub fn integer(self) -> Option<i128> {
        if let Value::Number(number) = self.0 { Number::to_integer(number) } else { None }
    }

    /// The elements of an array. Any other value has none.
    pub fn elements(self) -> impl Iterator<Item = Self> {
        let items = if let Value::Array(items) = self.0 { Some(items) } else { None };
        items.into_iter().flat_map(|items| items.iter()).map(|(_, value)| Self(value))
    }

    /// About the length of the value's text. O(1).
    pub fn size(self) -> usize {
        self.0.size()
    }

    /// The value as JSON text.
    pub fn to_text(self) -> Vec<u8> {
        print::compact(self.0)
    }

    /// The JSON text of an array with these values.
    pub fn array_text(values: &[Self]) -> Vec<u8> {
        let mut printer = Printer::new(Style::default());
        printer.array(values.iter().map(|value| value.0));
        printer.finish().expect("only white space makes a text too long")
    }
}
