//! The Rust functions that the bridge (`bridge/*.luau`) uses. They live as long as the VM, and access the running
//! script's state through [`RunState`].

use crate::compile::compile;
use crate::cost::Work;
use crate::errors::{NO_MEMORY, describe, halted, is_out_of_memory, lacks_stack_memory, reword};
use crate::random::{Random, address};
use crate::run::{Dialect, Halt, LogLevel};
use crate::state::{Request, RunState};
use crate::translate::Origin;
use mlua::{FromLuaMulti, IntoLuaMulti, Lua, LuaString, MultiValue, Result, Table, Value};
use resp::Protocol;
use sha1::{Digest, Sha1};
use std::rc::Rc;

/// Compiling costs one step for this many bytes.
const BYTES_PER_STEP: u64 = 8;
/// Moving or comparing this many elements costs one step.
const WORK_PER_STEP: u64 = 8;

/// Creates the table of Rust functions for the Luau code in `bridge/`.
pub(crate) fn install(lua: &Lua, state: &Rc<RunState>) -> Result<Table> {
    let natives = Natives { lua, state, table: lua.create_table()? };
    natives.add("explain", explain)?;
    natives.add("compile", compile_text)?;
    natives.add("clock", |_, run, ()| Ok(run.clock()))?;
    natives.add("random", |_, run, ()| {
        let mut random = run.random.get();
        let number = random.next();
        run.random.set(random);
        run.has_used_random.set(true);
        Ok(number)
    })?;
    natives.add("seed", |_, run, seed: i32| {
        run.random.set(Random::new(seed));
        Ok(())
    })?;
    natives.add("address", |_, run, serial: u32| Ok(address(run.seed.get(), serial) as f64))?;
    natives.add("charge", |_, run, length: f64| run.meter.charge(length as u64 / WORK_PER_STEP).map_err(halted))?;
    natives.add("set_protocol", |_, run, version: i32| {
        run.protocol.set(if version == 3 { Protocol::Resp3 } else { Protocol::Resp2 });
        Ok(())
    })?;
    natives.add("next_is_acl_check", |_, run, ()| {
        run.request.set(Request::AclCheck);
        Ok(())
    })?;
    natives.add("next_is_log", |_, run, level: i32| {
        run.request.set(Request::Log(match level {
            0 => LogLevel::Debug,
            1 => LogLevel::Verbose,
            2 => LogLevel::Notice,
            _ => LogLevel::Warning,
        }));
        Ok(())
    })?;
    natives.add("error_line", |lua, _, text: LuaString| lua.create_string(error_line(&text.as_bytes())))?;
    natives.add("sha1hex", |_, run, text: LuaString| {
        let text = text.as_bytes();
        run.charge([Work::LibraryCall, Work::Values(20), Work::CopiedBytes(text.len())])?;
        Ok(sha1hex(&text))
    })?;
    if state.dialect == Dialect::V2 {
        natives.add("charge_error", |_, run, ()| run.charge([Work::Error]))?;
    }
    if state.dialect == Dialect::V3 {
        natives.add("used_bytes", |lua, _, ()| Ok(lua.used_memory() as f64))?;
    }
    Ok(natives.table)
}

struct Natives<'a> {
    lua: &'a Lua,
    state: &'a Rc<RunState>,
    table: Table,
}

impl Natives<'_> {
    fn add<A, R>(&self, name: &str, function: fn(&Lua, &RunState, A) -> Result<R>) -> Result<()>
    where
        A: FromLuaMulti + 'static,
        R: IntoLuaMulti + 'static,
    {
        let state = Rc::clone(self.state);
        let function = self.lua.create_function(move |lua, arguments| function(lua, &state, arguments))?;
        self.table.set(name, function)
    }
}

/// Builds the error text that the script may see. Fails instead if the script was halted or the VM is out of memory. An
/// error that the script has raised itself (`own`) is not reworded.
fn explain(lua: &Lua, state: &RunState, (error, own): (Value, Option<LuaString>)) -> Result<LuaString> {
    let text = match &error {
        Value::String(text) => {
            let text = text.as_bytes();
            if *text == *NO_MEMORY || state.dialect != Dialect::V3 && text.ends_with(NO_MEMORY) {
                return Err(halted(state.meter.halt(Halt::OutOfMemory)));
            }
            let position = own.and_then(|own| text.strip_suffix(&*own.as_bytes()));
            let is_own = position.is_some_and(|position| position.is_empty() || position.ends_with(b": "));
            if is_own { text.to_vec() } else { reword(&text) }
        }
        Value::Error(error)
            if is_out_of_memory(error)
                || state.is_limited.get()
                    && lacks_stack_memory(error, state.meter.memory_bytes_max().saturating_sub(lua.used_memory())) =>
        {
            return Err(halted(state.meter.halt(Halt::OutOfMemory)));
        }
        Value::Error(error) => reword(describe(error).as_bytes()),
        other => other.to_string()?.into_bytes(),
    };
    if state.meter.is_halted() {
        return Err(halted(state.meter.halt(Halt::Killed)));
    }
    if matches!(error, Value::Error(_)) || state.dialect == Dialect::V2 && text.ends_with(b"stack overflow") {
        state.charge([Work::StackWalk])?;
    }
    state.charge([Work::CopiedBytes(text.len())])?;
    lua.create_string(text)
}

/// Implements `load` and `loadstring`. Returns the compiled function, or nil and the error.
fn compile_text(
    lua: &Lua,
    state: &RunState,
    (source, name, globals): (LuaString, LuaString, Table),
) -> Result<MultiValue> {
    let source = source.as_bytes();
    state.meter.charge(source.len() as u64 / BYTES_PER_STEP).map_err(halted)?;
    state.charge([Work::Compilation(source.len())])?;
    let name = name.to_string_lossy().replace('\0', " ");
    let compile_as = |syntax| compile(lua, syntax, Origin::Loaded, &source, &name, &globals);
    let compiled = compile_as(state.syntax).or_else(|error| match error {
        mlua::Error::SyntaxError { .. } if state.syntax == Dialect::V3 => {
            compile_as(Dialect::V1).map_err(|other| if is_out_of_memory(&other) { other } else { error })
        }
        _ => Err(error),
    });
    match compiled {
        Ok(function) if state.syntax == Dialect::V1 => (function, Value::Nil).into_lua_multi(lua),
        Ok(function) => function.into_lua_multi(lua),
        Err(error) if is_out_of_memory(&error) => Err(error),
        Err(error) => (Value::Nil, describe(&error)).into_lua_multi(lua),
    }
}

/// Builds the error line for `redis.error_reply`. A text without a space gets the code `ERR`. // valkey:
/// luaPushErrorBuff
pub(crate) fn error_line(text: &[u8]) -> Vec<u8> {
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let end = text.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n')).map_or(0, |last| last + 1);
    let text = &text[..end];
    if text.contains(&b' ') { text.to_vec() } else { [b"ERR ", text].concat() }
}

fn sha1hex(text: &[u8]) -> String {
    Sha1::digest(text).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_a_code() {
        for (text, line) in [("hi", "ERR hi"), ("", "ERR "), ("-MY text", "MY text"), ("MY text\r\n", "MY text")] {
            assert_eq!(error_line(text.as_bytes()), line.as_bytes());
        }
        assert_eq!(sha1hex(b""), "da39a3ee5e6b4b0d3255bfef95601890afd80709");
    }
}
