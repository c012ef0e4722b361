//! Writes values as RESP, for JSON.RESP and for the option `FORMAT`.

use keyspace::format_double;
use module_api::Outcome;
use resp::Reply;

use crate::path::Dialect;
use crate::print::{Printer, Style};
use crate::value::{Kind, Number, Value};

/// The values of `FORMAT` that give RESP3 in place of JSON text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expansion {
    /// `EXPAND`
    Whole,
    /// `EXPAND1`: strings and containers stay JSON text.
    Scalars,
}

pub(crate) const FORMAT_NEEDS_RESP3: &str = "ERR FORMAT argument is not supported on RESP2";

impl Expansion {
    /// Parses a value of `FORMAT`. `None` for `as_text`, the command's name for JSON text.
    pub(crate) fn parse(name: &str, as_text: &str) -> Outcome<Option<Self>> {
        match name {
            "EXPAND" => Ok(Some(Self::Whole)),
            "EXPAND1" => Ok(Some(Self::Scalars)),
            _ if name == as_text => Ok(None),
            _ => Err("ERR wrong reply format".into()),
        }
    }

    /// Fails only if `style` has white space.
    pub(crate) fn write(self, value: Value<'_>, style: Style<'_>, dialect: Dialect, reply: &mut Reply) -> Outcome {
        match value {
            Value::Null => reply.null(),
            Value::Bool(value) => reply.boolean(value),
            Value::Number(number) => write_number(number, dialect, reply),
            _ if self == Self::Scalars => {
                let mut printer = Printer::for_reply(style, reply);
                printer.value(value);
                reply.bulk(printer.finish()?);
            }
            Value::String(text) => reply.bulk(text),
            Value::Array(items) => {
                reply.array(items.len());
                items.iter().try_for_each(|(_, element)| self.write(element, style, dialect, reply))?;
            }
            Value::Object(items) => {
                reply.map(items.len());
                for (key, member) in items.iter() {
                    reply.bulk(key);
                    self.write(member, style, dialect, reply)?;
                }
            }
        }
        Ok(())
    }
}

pub(crate) fn write_number(number: Number, dialect: Dialect, reply: &mut Reply) {
    match number {
        Number::Integer(number) => reply.integer(number),
        Number::Unsigned(number) if dialect == Dialect::Current => reply.big_number(number.to_string()),
        other => reply.double(format_double(other.to_float())),
    }
}

/// Writes the form of JSON.RESP, in which a container is an array that begins with `[` or `{`.
pub(crate) fn write_tagged(value: Value<'_>, dialect: Dialect, reply: &mut Reply) {
    match value {
        Value::Null => reply.null(),
        Value::Bool(value) => reply.simple(if value { "true" } else { "false" }),
        Value::Number(number) => write_number(number, dialect, reply),
        Value::String(text) => reply.bulk(text),
        Value::Array(items) | Value::Object(items) => {
            let is_object = items.kind() == Kind::Object;
            reply.array(1 + items.len() * (1 + usize::from(is_object)));
            reply.simple(if is_object { "{" } else { "[" });
            for (key, item) in items.iter() {
                if is_object {
                    reply.bulk(key);
                }
                write_tagged(item, dialect, reply);
            }
        }
    }
}
