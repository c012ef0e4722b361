//! Converts the replies of commands into Lua values.
//!
//! | reply | in Lua |
//! | --- | --- |
//! | integer | number |
//! | bulk string | string |
//! | array | table with 1, 2, ... |
//! | status | `{ok=text}` |
//! | error | `{err=text}` |
//! | null | `false` in RESP2, `nil` in RESP3 |
//! | boolean | boolean |
//! | double, big number | `{double=number}`, `{big_number=text}` |
//! | map, set | `{map={key=value}}`, `{set={member=true}}` |
//! | verbatim string | `{verbatim_string={format=, string=}}` |

use crate::natives::error_line;
use mlua::{IntoLua, Lua, Result, Value};

/// Converts the RESP reply of a command into Lua values. The host's replies are always complete and valid; any other
/// input reads as nil.
pub(crate) struct ReplyReader<'a> {
    lua: &'a Lua,
    bytes: &'a [u8],
    value_count: usize,
}

/// Says whether a reply must be wrapped in a table with one field. The Luau code in `bridge/` builds that table,
/// because that is faster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// No wrapping: the script gets the value itself.
    Plain = 0,
    /// `{ok="OK"}`
    Ok = 1,
    /// `{ok=value}`
    Status = 2,
    /// `{err=value}`, raised by `redis.call`
    Error = 3,
}

/// A table element, or the error from creating it.
struct Element(Result<Value>);

impl IntoLua for Element {
    fn into_lua(self, _: &Lua) -> Result<Value> {
        self.0
    }
}

impl<'a> ReplyReader<'a> {
    pub(crate) const fn new(lua: &'a Lua, bytes: &'a [u8]) -> Self {
        Self { lua, bytes, value_count: 0 }
    }

    /// How many values were read so far, nested ones included.
    pub(crate) const fn value_count(&self) -> usize {
        self.value_count
    }

    /// Reads the reply of a command.
    pub(crate) fn reply(&mut self) -> Result<(Value, Shape)> {
        match self.bytes.first() {
            Some(b'+') if self.bytes == b"+OK\r\n" => Ok((Value::Nil, Shape::Ok)),
            Some(b'+') => Ok((self.text(|line| line.to_vec())?, Shape::Status)),
            Some(b'-') => Ok((self.text(error_line)?, Shape::Error)),
            _ => Ok((self.value()?, Shape::Plain)),
        }
    }

    fn value(&mut self) -> Result<Value> {
        let Some((&kind, _)) = self.bytes.split_first() else { return Ok(Value::Nil) };
        self.value_count += 1;
        match kind {
            b'+' => {
                let text = self.text(|line| line.to_vec())?;
                self.field("ok", text)
            }
            b'-' => {
                let text = self.text(error_line)?;
                self.field("err", text)
            }
            b'(' => {
                let text = self.text(|line| line.to_vec())?;
                self.field("big_number", text)
            }
            b',' => {
                let number = std::str::from_utf8(self.line()).ok().and_then(|text| text.parse().ok());
                self.field("double", Value::Number(number.unwrap_or(f64::NAN)))
            }
            b'#' => Ok(Value::Boolean(self.line() == b"t")),
            b':' => {
                let number = self.number();
                Ok(Value::Number(number as f64))
            }
            b'$' | b'=' => self.bulk(kind == b'='),
            b'*' | b'>' => self.array(),
            b'%' => self.map(),
            b'~' => self.set(),
            b'|' => {
                for _ in 0..self.number() * 2 {
                    self.value()?;
                }
                self.value()
            }
            _ => {
                self.line();
                Ok(Value::Nil)
            }
        }
    }

    /// Returns the rest of the line after its type byte, and advances past the line.
    fn line(&mut self) -> &'a [u8] {
        let end = self.bytes.iter().position(|&byte| byte == b'\r').unwrap_or(self.bytes.len());
        let line = self.bytes.get(1..end).unwrap_or_default();
        self.bytes = self.bytes.get(end + 2..).unwrap_or_default();
        line
    }

    fn number(&mut self) -> i64 {
        let line = self.line();
        let (negative, digits) = line.strip_prefix(b"-").map_or((false, line), |digits| (true, digits));
        let value = digits
            .iter()
            .fold(0_i64, |value, digit| value.wrapping_mul(10).wrapping_add(i64::from(digit.wrapping_sub(b'0'))));
        if negative { value.wrapping_neg() } else { value }
    }

    fn text(&mut self, line: impl FnOnce(&[u8]) -> Vec<u8>) -> Result<Value> {
        let text = line(self.line());
        self.lua.create_string(text).map(Value::String)
    }

    fn bulk(&mut self, is_verbatim: bool) -> Result<Value> {
        let Ok(length) = usize::try_from(self.number()) else { return Ok(Value::Boolean(false)) };
        let text = self.bytes.get(..length).unwrap_or_default();
        self.bytes = self.bytes.get(length + 2..).unwrap_or_default();
        if !is_verbatim {
            return self.lua.create_string(text).map(Value::String);
        }
        let (format, text) = text.split_at_checked(4).unwrap_or_default();
        let parts = self.lua.create_table()?;
        parts.raw_set("format", self.lua.create_string(format.strip_suffix(b":").unwrap_or_default())?)?;
        parts.raw_set("string", self.lua.create_string(text)?)?;
        self.field("verbatim_string", Value::Table(parts))
    }

    fn array(&mut self) -> Result<Value> {
        let lua = self.lua;
        let Ok(count) = usize::try_from(self.number()) else { return Ok(Value::Boolean(false)) };
        lua.create_sequence_from((0..count).map(|_| Element(self.value()))).map(Value::Table)
    }

    fn map(&mut self) -> Result<Value> {
        let pairs = self.lua.create_table()?;
        for _ in 0..self.number() {
            let (key, value) = (self.value()?, self.value()?);
            pairs.raw_set(key, value)?;
        }
        self.field("map", Value::Table(pairs))
    }

    fn set(&mut self) -> Result<Value> {
        let members = self.lua.create_table()?;
        for _ in 0..self.number() {
            members.raw_set(self.value()?, true)?;
        }
        self.field("set", Value::Table(members))
    }

    fn field(&self, name: &str, value: Value) -> Result<Value> {
        let table = self.lua.create_table_with_capacity(0, 1)?;
        table.raw_set(name, value)?;
        Ok(Value::Table(table))
    }
}
