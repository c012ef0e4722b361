//! The library `cjson`: Lua values as JSON.
//!
//! ```text
//! Lua                     JSON
//! {1, 2}                  [1,2]
//! {}                      {}, because an empty table is an object
//! {1, nil, 3}             [1,null,3]; an error if the length is above 10 and more than half are missing
//! {a = 1}   {a = 1, 2}    an object, in the table's own order
//! cjson.null              null
//! ```
//!
//! Strings are bytes: invalid UTF-8 is passed through unchanged. A script can change the options
//! (`cjson.encode_max_depth(10)`). The options belong to the library's table, so a table from `cjson.new()` has its
//! own. [`reset`] restores the defaults for the next script.

mod decode;
mod encode;
mod options;
#[cfg(test)]
mod tests;
mod tokens;

use std::cell::Cell;
use std::rc::Rc;

use mlua::{Function, Lua, Result, Table, Value};

use crate::cost::Work;
use crate::encoder_checks::EncoderChecks;
use crate::pack::arguments::define;
use options::Options;

/// The options of the table that [`install`] returned. They are stored in the VM's application data.
struct InstalledOptions(Rc<Cell<Options>>);

pub(crate) fn install(lua: &Lua) -> Result<Table> {
    let options = Rc::new(Cell::new(Options::DEFAULT));
    lua.set_app_data(InstalledOptions(Rc::clone(&options)));
    library(lua, &options, &lua.globals().get("next")?)
}

/// Resets the `cjson` options, which the last script may have changed, to their defaults. Call this before each script.
pub(crate) fn reset(lua: &Lua) {
    if let Some(installed) = lua.app_data_ref::<InstalledOptions>() {
        installed.0.set(Options::DEFAULT);
    }
}

fn library(lua: &Lua, options: &Rc<Cell<Options>>, next: &Function) -> Result<Table> {
    let library = lua.create_table()?;

    let (of_encode, next_of_encode) = (Rc::clone(options), next.clone());
    define(lua, &library, "encode", move |arguments| {
        let value = arguments.only()?;
        let (text, value_count) =
            encode::encode(value, of_encode.get(), &next_of_encode, EncoderChecks::of(arguments.lua))?;
        arguments.charge([Work::EncodedValues(value_count), Work::JsonBytes(text.len())])?;
        arguments.lua.create_string(text)
    })?;
    let of_decode = Rc::clone(options);
    define(lua, &library, "decode", move |arguments| {
        arguments.only()?;
        let text = arguments.string(1)?.as_bytes();
        arguments.charge([Work::JsonBytes(text.len())])?;
        let (value, value_count) = decode::decode(arguments.lua, &text, of_decode.get())?;
        arguments.charge([Work::EncodedValues(value_count)])?;
        Ok(value)
    })?;
    let next = next.clone();
    define(lua, &library, "new", move |arguments| {
        self::library(arguments.lua, &Rc::new(Cell::new(Options::DEFAULT)), &next)
    })?;
    options::define_setters(lua, &library, options)?;

    library.raw_set("null", Value::NULL)?;
    library.raw_set("_NAME", "cjson")?;
    library.raw_set("_VERSION", "2.1.0")?;
    Ok(library)
}
