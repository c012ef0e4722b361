//! Compiles Lua source code into functions of the Luau VM.
//!
//! Dialect V1 compiles a source as Luau. Dialects V2 and V3 compile the output of `translate.rs`.
//!
//! The VM resolves globals once, when it loads a function, because its table of globals is marked as immutable. But
//! `KEYS` and `ARGV` change with every script execution. This dead assignment, placed before the source, tells the
//! compiler so.

use crate::compiler_memory::estimate;
use crate::errors::NO_MEMORY;
use crate::run::Dialect;
use crate::state::RunState;
use crate::translate::{Origin, SyntaxError, translate};
use crate::vararg::declare_arg;
use mlua::chunk::{ChunkMode, Compiler};
use mlua::{Error, Function, Lua, Result, Table};
use std::rc::Rc;

const CHANGING_GLOBALS: &[u8] = b"if false then KEYS=nil ARGV=nil end ";

/// Functions that the compiler must call like any other, and must not replace with its builtin instructions.
const ORDINARY_FUNCTIONS: [&str; 16] = [
    // For these functions, the state of the garbage collector or the stack size decides whether the builtin instruction
    // does the work, or falls back to a call that costs a VM step. So the step counts would differ between replicas.
    "tostring",
    "string.char",
    "string.sub",
    "unpack",
    "table.unpack",
    // The Luau code in `bridge/` has its own version of these functions, or Lua 5.1 does not have them.
    "setmetatable",
    "typeof",
    "rawlen",
    "math.log",
    "math.clamp",
    "math.sign",
    "math.round",
    "math.lerp",
    "math.isnan",
    "math.isinf",
    "math.isfinite",
];

/// The registry key under which a VM stores the table of operator functions that translated sources call.
const OPERATORS: &str = "operators";

/// An error message that names a chunk by its source text shows at most this many bytes of that text.
const NAME_BYTES_MAX: usize = 63;

/// Creates the compiler for the bridge, the Luau code in `bridge/` that emulates Redis's Lua.
pub(crate) fn bridge_compiler(dialect: Dialect) -> Compiler {
    compiler(ORDINARY_FUNCTIONS.into_iter().filter(|name| dialect == Dialect::V1 || *name != "rawlen"))
}

/// Stores the operator functions that translated sources call.
pub(crate) fn set_operators(lua: &Lua, operators: Table) -> Result<()> {
    lua.set_named_registry_value(OPERATORS, operators)
}

/// Compiles a source. The first line of a script or a library is left out if it is a `#!` line.
///
/// Fails with [`Error::MemoryError`] if that may take more than [`RunState::compiler_bytes_max`].
pub(crate) fn compile(
    lua: &Lua,
    dialect: Dialect,
    origin: Origin,
    source: &[u8],
    name: &str,
    globals: &Table,
) -> Result<Function> {
    let source = match source.strip_prefix(b"#!").filter(|_| dialect == Dialect::V1 || origin != Origin::Loaded) {
        Some(rest) => &rest[rest.iter().position(|&byte| byte == b'\n').unwrap_or(rest.len())..],
        None => source,
    };
    check_memory(lua, source)?;
    let load = |code: &[u8], compiler| {
        check_memory(lua, code)?;
        // The VM resolves global names in the globals of the Lua thread, not in the environment that is given with a
        // chunk.
        lua.set_globals(globals.clone())?;
        lua.load(code).set_name(name).set_mode(ChunkMode::Text).set_compiler(compiler).into_function()
    };
    if dialect == Dialect::V1 {
        return load(&[CHANGING_GLOBALS, &declare_arg(source)].concat(), compiler(ORDINARY_FUNCTIONS));
    }
    let translation = translate(source, origin, dialect).map_err(|error| syntax_error(name, &error))?;
    // The builtin instructions for these functions would bypass the checks in `bridge/`.
    let checked = ["math.ldexp", "rawset"].into_iter().chain(translation.tracks_holes.then_some("table.insert"));
    let operators: Table = lua.named_registry_value(OPERATORS)?;
    load(&translation.code, compiler(ORDINARY_FUNCTIONS.into_iter().chain(checked)))?.call(operators)
}

fn check_memory(lua: &Lua, source: &[u8]) -> Result<()> {
    let state = lua.app_data_ref::<Rc<RunState>>().expect("the sandbox has stored it");
    match state.compiler_bytes_max.get() {
        Some(bytes_max) if estimate(source) > bytes_max => {
            Err(Error::MemoryError(String::from_utf8_lossy(NO_MEMORY).into_owned()))
        }
        _ => Ok(()),
    }
}

fn compiler(ordinary_functions: impl IntoIterator<Item = &'static str>) -> Compiler {
    Compiler::new().set_optimization_level(1).set_debug_level(1).set_disabled_builtins(ordinary_functions)
}

/// Builds a syntax error with its position. As in Lua, a chunk name that begins with `=` or `@` is shown as a name; any
/// other chunk name is quoted as source text.
fn syntax_error(name: &str, SyntaxError { line, message }: &SyntaxError) -> Error {
    let place = name.strip_prefix(['=', '@']).map_or_else(
        || {
            let first_line = name.split(['\n', '\r']).next().unwrap_or_default();
            let shown = &first_line[..first_line.floor_char_boundary(NAME_BYTES_MAX)];
            format!("[string \"{shown}{}\"]", if shown.len() < name.len() { "..." } else { "" })
        },
        str::to_owned,
    );
    Error::SyntaxError { message: format!("{place}:{line}: {message}"), incomplete_input: false }
}
