//! Builds a VM from Luau's own functions, Cairn's Rust functions, and the bridge. The bridge is the Luau code in
//! `bridge/` that turns these functions into Redis's Lua environment.
//!
//! Scripts see only the tables of globals that the bridge returns. Everything that can be reached from them is
//! read-only, so a script leaves nothing behind. `KEYS` and `ARGV` are set for each script execution.

use crate::collector::Collector;
use crate::compile::{bridge_compiler, set_operators};
use crate::encoder_checks::EncoderChecks;
use crate::errors::halted;
use crate::run::Dialect;
use crate::state::RunState;
use crate::{bits, json, msgpack, natives, pack, version};
use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, LuaOptions, LuaString, Result, StdLib, Table, VmState};
use std::rc::Rc;

const LANGUAGE: &str = include_str!("bridge/language.luau");
const SERVER: &str = include_str!("bridge/server.luau");
/// The Luau sources that override parts of [`LANGUAGE`] in dialect V2, in the order of loading.
const V2_BASICS: &str = include_str!("bridge/v2/basics.luau");
const V2_LIBRARIES: [&str; 2] = [include_str!("bridge/v2/strings.luau"), include_str!("bridge/v2/tables.luau")];
const V2_OPERATORS: &str = include_str!("bridge/v2/operators.luau");
const V3: &str = include_str!("bridge/v3.luau");

/// A VM, and the functions of its bridge (`bridge/*.luau`) that start scripts.
pub(crate) struct Sandbox {
    pub(crate) lua: Lua,
    /// [`RunState::syntax`].
    pub(crate) syntax: Dialect,
    pub(crate) collector: Rc<Collector>,
    /// `run(calls, script, ...)` returns whether the script succeeded, its result or error text, and the position of
    /// the error.
    pub(crate) run: Function,
    /// `call_function(library, name, keys, arguments)` calls a function of a library. It is passed to `run` as the
    /// script.
    pub(crate) call_function: Function,
    /// `load_library(library)` returns whether the library loaded, and its registered functions or the error text.
    pub(crate) load_library: Function,
    /// Three tables of globals: for scripts; for functions, which have no `KEYS` and `ARGV`; and for libraries while
    /// they load.
    pub(crate) script_globals: Table,
    pub(crate) function_globals: Table,
    pub(crate) library_globals: Table,
    keys: LuaString,
    arguments: LuaString,
}

impl Sandbox {
    /// Creates a VM.
    pub(crate) fn new(state: &Rc<RunState>) -> Result<Self> {
        let libraries = StdLib::COROUTINE | StdLib::TABLE | StdLib::STRING | StdLib::MATH | StdLib::DEBUG;
        let lua = Lua::new_with(libraries, LuaOptions::new())?;
        // Mark the globals as immutable, so that the bridge code calls Luau's own functions without looking them up.
        lua.globals().set_safeenv(true);
        // The libraries of `extensions` charge the script through this state.
        lua.set_app_data(Rc::clone(state));
        let natives = natives::install(&lua, state)?;
        let shared = lua.create_table()?;
        let load = |source| load_bridge(&lua, state.dialect, source);
        let language: Table = load(LANGUAGE)?.call(&natives)?;
        let parts = (&natives, &language, &shared);
        if state.dialect != Dialect::V1 {
            load(V2_BASICS)?.call::<()>(parts)?;
        }
        if state.dialect == Dialect::V3 {
            load(V3)?.call::<()>(parts)?;
        }
        if state.syntax != Dialect::V1 {
            for source in V2_LIBRARIES {
                load(source)?.call::<()>(parts)?;
            }
            let operators: Table = load(V2_OPERATORS)?.call(parts)?;
            if state.dialect == Dialect::V3 {
                for name in ["iterator", "update"] {
                    operators.set(name, shared.get::<Function>(name)?)?;
                }
            }
            set_operators(&lua, operators)?;
        }
        lua.set_app_data(match state.dialect {
            Dialect::V1 => EncoderChecks::V1,
            Dialect::V2 => EncoderChecks::V2(language.get("mixed")?),
            Dialect::V3 => EncoderChecks::V3(Rc::clone(state)),
        });
        let server: Table = load(SERVER)?.call((natives, &language, extensions(&lua)?))?;

        let strings: Table = language.get::<Table>("globals")?.get("string")?;
        let metatable = lua.type_metatable::<LuaString>().expect("Luau's strings have methods");
        metatable.raw_set("__index", strings)?;
        metatable.set_readonly(true);
        lua.globals().set_readonly(true);

        let sandbox = Self {
            run: server.get("run")?,
            call_function: server.get("call_function")?,
            load_library: server.get("load_library")?,
            script_globals: server.get("script_globals")?,
            function_globals: server.get("function_globals")?,
            library_globals: server.get("library_globals")?,
            keys: lua.create_string("KEYS")?,
            arguments: lua.create_string("ARGV")?,
            syntax: state.syntax,
            collector: Rc::new(Collector::new(shared.get("metatables")?)),
            lua,
        };
        // A library registers its functions in the replayed dialects too, so its own code must see the same version.
        if state.dialect == Dialect::V3 {
            [&sandbox.script_globals, &sandbox.function_globals].into_iter().try_for_each(version::install)?;
        }
        sandbox.function_globals.set_safeenv(true);
        sandbox.library_globals.set_safeenv(true);
        sandbox.set_arguments(&sandbox.lua.create_table()?, &sandbox.lua.create_table()?)?;
        sandbox.collector.prepare(&sandbox.lua, true)?;
        sandbox.count_steps(state);
        Ok(sandbox)
    }

    /// Sets `KEYS` and `ARGV` for the next script.
    pub(crate) fn set_arguments(&self, keys: &Table, arguments: &Table) -> Result<()> {
        self.script_globals.set_readonly(false);
        let set = self.script_globals.raw_set(&self.keys, keys);
        let set = set.and_then(|()| self.script_globals.raw_set(&self.arguments, arguments));
        self.script_globals.set_readonly(true);
        // Mark the globals as immutable again. The compiler knows that `KEYS` and `ARGV` change; every other global may
        // be looked up once.
        self.script_globals.set_safeenv(true);
        set
    }

    /// Limits the memory of the VM; 0 is no limit. A limit is set only while a script runs, because mlua is faster when
    /// it need not handle failed allocations.
    pub(crate) fn limit_memory(&self, bytes_max: usize) {
        self.lua.set_memory_limit(bytes_max).expect("the VM has an allocator of its own");
    }

    /// Installs an interrupt that calls the meter at every VM step. The garbage collector's own interrupts are not
    /// counted.
    fn count_steps(&self, state: &Rc<RunState>) {
        let (state, collector) = (Rc::clone(state), Rc::clone(&self.collector));
        self.lua.set_interrupt(move |lua| {
            state.meter.step().map_err(halted)?;
            if state.meter.take_polled() {
                state.pause();
            }
            let used_bytes = lua.used_memory();
            if state.meter.record_memory(used_bytes).map_err(halted)? || collector.is_due(used_bytes) {
                collector.interrupt(lua)?;
                state.meter.record_collection(lua.used_memory());
                state.meter.poll_soon();
            }
            Ok(VmState::Continue)
        });
    }
}

/// Creates the libraries that Redis adds to Lua, in a table that is keyed by their global names.
fn extensions(lua: &Lua) -> Result<Table> {
    let extensions = lua.create_table()?;
    extensions.set("cjson", json::install(lua)?)?;
    extensions.set("cmsgpack", msgpack::install(lua)?)?;
    extensions.set("struct", pack::install(lua)?)?;
    extensions.set("bit", bits::install(lua)?)?;
    Ok(extensions)
}

/// Compiles one source file of `bridge/`. The code gets no line numbers, so that errors carry the position of the
/// calling script. No function is inlined, so that the stack levels given to `error` are right.
fn load_bridge(lua: &Lua, dialect: Dialect, source: &str) -> Result<Function> {
    let compiler = bridge_compiler(dialect).set_debug_level(0);
    lua.load(source).set_name("=engine").set_mode(ChunkMode::Text).set_compiler(compiler).into_function()
}
