//! The library `cmsgpack`: Lua values as MessagePack (<https://github.com/msgpack/msgpack/blob/master/spec.md>).
//!
//! ```text
//! Lua             MessagePack
//! 1 2 3           the smallest integer that holds the number
//! 1.5             a float if it holds the number exactly, else a double
//! "text"          str
//! {1, 2}  {}      array: exactly the keys 1 to n
//! {a = 1, 2}      map, in the table's own order
//! anything else   nil; a table that is nested inside 16 others also becomes nil
//! ```
//!
//! The formats bin, ext and timestamp are newer than Redis's library, and are refused.

mod decode;
mod encode;
#[cfg(test)]
mod tests;

use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};

use crate::cost::Work;
use crate::encoder_checks::EncoderChecks;
use crate::pack::arguments::{Arguments, define};

pub(crate) fn install(lua: &Lua) -> Result<Table> {
    let library = lua.create_table()?;
    define(lua, &library, "pack", pack)?;
    define(lua, &library, "unpack", |arguments| unpack(arguments, 0, 0))?;
    define(lua, &library, "unpack_one", |arguments| unpack(arguments, 1, arguments.integer_or(2, 0)?))?;
    define(lua, &library, "unpack_limit", |arguments| {
        unpack(arguments, arguments.integer(2)?, arguments.integer_or(3, 0)?)
    })?;
    library.raw_set("_NAME", "cmsgpack")?;
    library.raw_set("_VERSION", "lua-cmsgpack 0.4.0")?;
    Ok(library)
}

/// Packs all arguments, one after the other.
fn pack(arguments: &Arguments<'_>) -> Result<LuaString> {
    if arguments.count() == 0 {
        return Err(arguments.invalid(0, "MessagePack pack needs input."));
    }
    let (mut packed, mut value_count, checks) = (Vec::new(), 0, EncoderChecks::of(arguments.lua));
    for position in 1..=arguments.count() {
        value_count += encode::write_value(&mut packed, arguments.get(position).unwrap_or(&Value::Nil), 0, &checks)?;
    }
    arguments.charge([Work::EncodedValues(value_count), Work::CopiedBytes(packed.len())])?;
    arguments.lua.create_string(packed)
}

/// Unpacks up to `limit` values, starting at `offset`. The first result is the offset of the next value, or -1 at the
/// end; the values follow. If both parameters are 0, returns all values and no offset.
fn unpack(arguments: &Arguments<'_>, limit: i64, offset: i64) -> Result<MultiValue> {
    let data = arguments.string(1)?;
    let data = data.as_bytes();
    let (Ok(value_count_max), Ok(start)) = (usize::try_from(limit), usize::try_from(offset)) else {
        // The message calls the data's length the "limit", as Redis's message does.
        let length = data.len();
        let reason = format!("Invalid request to unpack with offset of {offset} and limit of {length}.");
        return Err(Error::RuntimeError(reason));
    };
    let Some(rest) = data.get(start..) else {
        let reason = format!("Start offset {start} greater than input length {}.", data.len());
        return Err(Error::RuntimeError(reason));
    };
    let all = limit == 0 && offset == 0;
    let mut decoder = decode::Decoder::new(arguments.lua, rest);
    let mut values = Vec::new();
    while !decoder.is_at_end() && (all || values.len() < value_count_max) {
        let value = decoder.read_value(values.len())?;
        values.push(value);
    }
    arguments.charge([Work::EncodedValues(decoder.value_count()), Work::CopiedBytes(rest.len() - decoder.left())])?;
    let mut results = MultiValue::from_vec(values);
    if !all {
        let next = if decoder.is_at_end() { -1 } else { (data.len() - decoder.left()) as i64 };
        results.push_front(Value::Integer(next));
    }
    Ok(results)
}
