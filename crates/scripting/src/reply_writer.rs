//! Converts the result of a script into the reply to the client.
//!
//! This is the inverse of the table in `reply_reader.rs`. A table is checked for the fields `err`, `ok`, `double`,
//! `big_number`, `verbatim_string`, `map` and `set`, in this order; otherwise it is an array that ends before the first
//! nil. Numbers are truncated to integers.
//!
//! The script has already finished, so nothing here may halt it: only the replica that serves the client writes the
//! reply, and all replicas must agree on the outcome. A result that is too large or too deep becomes an error reply.

use crate::meter::Meter;
use crate::number::NumberText;
use mlua::{Lua, LuaString, Result, Table, Value};
use resp::{Protocol, Reply};

/// The maximum nesting depth of a reply. Valkey allows about 8000 levels, but no client reads that many.
const DEPTH_MAX: usize = 256;
/// In dialect V3, a reply is too large once this many of its tables are too deep. A table with two cycles would
/// otherwise take seconds to reach the limit of length.
const TOO_DEEP_MAX: usize = 100_000;

/// The names of the special table fields (`err`, `ok`, `map`, ...), as Lua strings of the VM.
pub(crate) struct FieldNames {
    error: LuaString,
    ok: LuaString,
    double: LuaString,
    big_number: LuaString,
    verbatim: LuaString,
    format: LuaString,
    string: LuaString,
    map: LuaString,
    set: LuaString,
}

/// Writes the result of one script as a RESP reply.
pub(crate) struct ReplyWriter<'a> {
    pub(crate) names: &'a FieldNames,
    pub(crate) reply: &'a mut Reply,
    /// The protocol that the script has chosen with `redis.setresp`.
    pub(crate) script_protocol: Protocol,
    /// The reply may grow up to this length.
    pub(crate) length_max: usize,
    /// Counts a step for each value, so that the script can be halted. Only dialect V3 has it.
    pub(crate) meter: Option<&'a Meter>,
    /// How many tables were nested too deeply.
    pub(crate) too_deep_count: usize,
}

impl FieldNames {
    pub(crate) fn new(lua: &Lua) -> Result<Self> {
        let name = |text: &str| lua.create_string(text);
        Ok(Self {
            error: name("err")?,
            ok: name("ok")?,
            double: name("double")?,
            big_number: name("big_number")?,
            verbatim: name("verbatim_string")?,
            format: name("format")?,
            string: name("string")?,
            map: name("map")?,
            set: name("set")?,
        })
    }
}

impl ReplyWriter<'_> {
    /// Writes the result of the script, or an error instead of it. Writes nothing if the script is halted meanwhile.
    pub(crate) fn write(&mut self, result: &Value) {
        let mark = self.reply.mark();
        if !self.reply.is_discarding() && self.value(result, 0).is_err() {
            self.reply.rollback(mark);
            if !self.meter.is_some_and(Meter::is_halted) {
                self.reply.error("ERR the reply of the script is too large");
            }
        }
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        // A reply that has overflowed never reaches `length_max`, and tables may form cycles.
        if self.reply.is_discarding() {
            return Ok(());
        }
        if self.reply.len() > self.length_max || self.meter.is_some_and(|meter| meter.step().is_err()) {
            return Err(mlua::Error::StackError);
        }
        match value {
            Value::String(text) => self.reply.bulk(&*text.as_bytes()),
            Value::Integer(number) => self.reply.integer(*number),
            Value::Number(number) => self.reply.integer(cast_like_c(*number)),
            Value::Boolean(value) if self.script_protocol == Protocol::Resp3 => self.reply.boolean(*value),
            Value::Boolean(true) => self.reply.integer(1),
            Value::Table(_) if depth == DEPTH_MAX => {
                self.too_deep_count += 1;
                if self.meter.is_some() && self.too_deep_count > TOO_DEEP_MAX {
                    return Err(mlua::Error::StackError);
                }
                self.reply.error("ERR reached lua stack limit");
            }
            Value::Table(table) => return self.table(table, depth),
            _ => self.reply.null(),
        }
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        let names = self.names;
        if let Value::String(text) = table.raw_get(&names.error)? {
            self.reply.error(&*text.as_bytes());
        } else if let Value::String(text) = table.raw_get(&names.ok)? {
            self.reply.simple(&*text.as_bytes());
        } else if let Some(number) = number(&table.raw_get(&names.double)?) {
            let text = NumberText::new(number);
            self.reply.double(if number.is_nan() { b"nan" } else { text.as_ref() });
        } else if let Value::String(text) = table.raw_get(&names.big_number)? {
            let is_end = |byte: u8| matches!(byte, b'\r' | b'\n');
            let line = text.as_bytes().iter().map(|&byte| if is_end(byte) { b' ' } else { byte }).collect::<Vec<_>>();
            self.reply.big_number(&line);
        } else if self.verbatim(table)? {
        } else if let Value::Table(map) = table.raw_get(&names.map)? {
            let (deferred, mut count) = (self.reply.map_deferred(), 0);
            map.for_each(|key: Value, value: Value| {
                count += 1;
                self.value(&key, depth + 1)?;
                self.value(&value, depth + 1)
            })?;
            self.reply.finish(deferred, count);
        } else if let Value::Table(set) = table.raw_get(&names.set)? {
            let (deferred, mut count) = (self.reply.set_deferred(), 0);
            set.for_each(|member: Value, _: Value| {
                count += 1;
                self.value(&member, depth + 1)
            })?;
            self.reply.finish(deferred, count);
        } else {
            let (deferred, mut count) = (self.reply.array_deferred(), 0);
            table.for_each_value(|element: Value| {
                count += 1;
                self.value(&element, depth + 1)
            })?;
            self.reply.finish(deferred, count);
        }
        Ok(())
    }

    /// Writes the table as a verbatim string, if it describes one, and returns whether it did. The format is cut or
    /// padded to three letters.
    fn verbatim(&mut self, table: &Table) -> Result<bool> {
        let Value::Table(parts) = table.raw_get(&self.names.verbatim)? else { return Ok(false) };
        let (format, text) = (parts.raw_get(&self.names.format)?, parts.raw_get(&self.names.string)?);
        let (Value::String(format), Value::String(text)) = (format, text) else { return Ok(false) };
        let mut letters = *b"   ";
        letters.iter_mut().zip(format.as_bytes().iter()).for_each(|(letter, &byte)| *letter = byte);
        self.reply.verbatim(&letters, &*text.as_bytes());
        Ok(true)
    }
}

const fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// Truncates a number to an integer. A number that does not fit becomes the smallest integer, as on most processors
/// that run Redis.
const fn cast_like_c(number: f64) -> i64 {
    if number >= -9_223_372_036_854_775_808.0 && number < 9_223_372_036_854_775_808.0 {
        number as i64
    } else {
        i64::MIN
    }
}
