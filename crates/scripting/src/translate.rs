//! Translates Lua 5.1 into Luau that gives the same results. [`Dialect::V2`] compiles only translated code.
//! [`Dialect::V3`] gets the same output without `_L_mix`.
//!
//! One pass parses the source by the grammar of Lua 5.1, with its error texts, and writes each token on its original
//! line. Where Luau has other rules, the output calls a function of `bridge/v2/operators.luau`:
//!
//! ```text
//! Lua 5.1                  Luau output                       reason
//! 'a\x'                    "ax"                              literals are decoded and written again
//! 'n' .. f()               "n" .. _L_text(f())               Lua formats a number with 14 digits
//! #f()                     _L_length(f())                    no `__len`, and Lua's border in a list with holes
//! {a, b}                   _L_list({a, b}, 2, ...)           records the size of a list with holes
//! t[i], t[j] = a, b        temporary variables               Lua assigns from right to left
//! t[k] = v                 if ... then _L_mix(t) end ...     a table as a key changes the order of the other keys
//! a == b                   _L_equal(a, b)                    only in a script with `__eq`
//! x ^ 3                    x ^ (_L_nil or 3)                 Luau would multiply, and round twice
//! for i = a, b do          for i = _L_first(a, b, 1), ...    Lua subtracts the step and adds it again
//! for k in t do            for k in _L_iterator(t) do        a table is not an iterator
//! function(...)            function(...) local arg = ...     if the function uses `arg`
//! ```
//!
//! Calling such a function costs two VM steps. So if the operand is a variable, the output first tests inline whether
//! the call is needed.
//!
//! The parser nests at most 200 levels deep, and the output is at most a constant factor longer than the source. The
//! output decides how many steps a script takes. Logs of version 0.3.0 use dialect V2, so its output must
//! not change.

mod assignments;
mod expressions;
mod lexer;
mod output;
mod parser;
mod scopes;
mod statements;
#[cfg(test)]
mod tests;
mod variables;

use crate::run::Dialect;
use parser::Parser;
pub(crate) use variables::has_variables;

/// The names of the functions that translated code uses from the table that `bridge/v2/operators.luau` returns.
const OPERATORS: [&str; 19] = [
    "arg",
    "concat",
    "count",
    "equal",
    "first",
    "hole",
    "iterator",
    "key",
    "layouts",
    "length",
    "list",
    "metatables",
    "mix",
    "objects",
    "range",
    "reset",
    "text",
    "update",
    "kind",
];

/// A dead assignment that makes the compiler look up these globals at each use. `KEYS` and `ARGV` change with each
/// script execution. The other globals do not exist, but Luau would replace calls of their functions with builtin
/// instructions.
const DYNAMIC_GLOBALS: &str = "if false then KEYS,ARGV,bit32,buffer,integer,vector=nil end ";
/// Dialect V3 allows the instructions for `bit32`, as V1 does.
const V3_DYNAMIC_GLOBALS: &str = "if false then KEYS,ARGV,buffer,integer,vector=nil end ";

/// Where a source comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The body of EVAL.
    Script,
    /// A library that is compiled to run a function for FCALL.
    Library,
    /// A library that is compiled to register its functions for FUNCTION LOAD. It sees none of Lua's globals.
    Registration,
    /// A string that a script passed to `load` or `loadstring`.
    Loaded,
}

/// A translated source.
pub(crate) struct Translation {
    /// The Luau chunk. When it is called with the table of operator functions, it returns the translated source as a
    /// function.
    pub(crate) code: Vec<u8>,
    /// Whether the script may build a list with holes (nil elements). Only the code in `bridge/` knows the length that
    /// Lua 5.1 gives such a list.
    pub(crate) tracks_holes: bool,
}

/// A syntax error in a source, with the message of Lua 5.1.
#[derive(Debug)]
pub(crate) struct SyntaxError {
    pub(crate) line: usize,
    pub(crate) message: String,
}

/// Which metamethods a script may define, judging by its source text. If it defines none, the translation can take
/// shortcuts.
#[derive(Clone, Copy)]
struct Metamethods {
    /// The script may define `__index`, so reading a field twice is not the same as reading it once.
    index: bool,
    /// `__len` or `__concat`.
    operators: bool,
    /// `__eq`.
    equality: bool,
    /// `__mode`.
    mode: bool,
}

/// Translates a source.
pub(crate) fn translate(source: &[u8], origin: Origin, dialect: Dialect) -> Result<Translation, SyntaxError> {
    let mentions = |word: &str| source.windows(word.len()).any(|window| window == word.as_bytes());
    let shares_values = origin == Origin::Loaded || mentions("loadstring") || mentions("load(");
    // A computed name such as `'__' .. name` can be any metamethod.
    let has_any = shares_values || mentions("setmetatable") && (mentions("__'") || mentions("__\""));
    let metamethods = Metamethods {
        index: has_any || mentions("__index"),
        operators: has_any || mentions("__len") || mentions("__concat"),
        equality: has_any || mentions("__eq"),
        mode: has_any || mentions("__mode"),
    };
    let mut parser = Parser::new(source, origin, dialect, metamethods)?;
    parser.out.push(prologue(origin, dialect));
    parser.chunk()?;
    parser.out.push("end");
    Ok(Translation { tracks_holes: parser.tracks_holes || shares_values, code: parser.out.finish() })
}

/// Builds the code that precedes the source on its first line. `_L_nil` is assigned so that the compiler does not know
/// its value.
fn prologue(origin: Origin, dialect: Dialect) -> String {
    let operators: String = OPERATORS.iter().map(|name| format!("local _L_{name}=(...).{name} ")).collect();
    // Prefer the global `type`, because the compiler turns a call of it into a builtin instruction.
    let type_of = if origin == Origin::Registration { "_L_kind" } else { "type" };
    let globals = if dialect == Dialect::V3 { V3_DYNAMIC_GLOBALS } else { DYNAMIC_GLOBALS };
    format!("{globals}{operators}local _L_type={type_of} local _L_nil _L_nil=nil return function(...)")
}
