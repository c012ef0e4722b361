//! The table of the `JSON.*` commands.

mod arrays;
mod inspect;
mod read;
mod scalars;
mod target;
mod update;
mod write;

use module_api::Command;
use module_api::Handler::{self, Container, Grow, Read, Write};

const fn row(
    name: &'static str,
    arity: i8,
    handler: Handler,
    since: &'static str,
    syntax: &'static str,
    summary: &'static str,
) -> Command {
    Command { name, arity, keys: (1, 1, 1), handler, since, syntax, summary }
}

const fn with_keys(keys: (usize, isize, usize), mut command: Command) -> Command {
    command.keys = keys;
    command
}

const GET: &str =
    "key [INDENT indent] [NEWLINE newline] [SPACE space] [FORMAT format=(STRING|EXPAND1|EXPAND)] [path...]";
const SET: &str = "key path value [condition=(NX|XX)] [FPHA precision=(BF16|FP16|FP32|FP64)]";
const POP: &str = "key [FORMAT format=(STRINGS|EXPAND1|EXPAND)] [element=(path [index:integer])]";
const INDEX: &str = "key path value [range=(start:integer [stop:integer])]";

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    row("JSON.GET",       -2, Read(read::get),              "1.0.0", GET,                                      "Returns the values at paths, as JSON text."),
    row("JSON.RESP",      -2, Read(read::resp),             "1.0.0", "key [path]",                             "Returns the values at a path, as nested arrays."),
    row("JSON.SET",       -4, Grow(write::set),             "1.0.0", SET,                                      "Sets the values at a path, or creates a document."),
    row("JSON.MERGE",     -4, Grow(write::merge),           "2.6.0", "key path value",                         "Applies a JSON merge patch to the values at a path."),
    row("JSON.DEL",       -2, Write(write::delete),         "1.0.0", "key [path]",                             "Deletes the values at a path."),
    row("JSON.FORGET",    -2, Write(write::delete),         "1.0.0", "key [path]",                             "Deletes the values at a path, as JSON.DEL does."),
    row("JSON.CLEAR",     -2, Write(write::clear),          "2.0.0", "key [path]",                             "Empties arrays and objects, and sets numbers to 0."),
    row("JSON.TYPE",      -2, Read(inspect::value_type),    "1.0.0", "key [path]",                             "Returns the types of the values at a path."),
    row("JSON.STRLEN",    -2, Read(inspect::string_length), "1.0.0", "key [path]",                             "Returns the lengths of strings, in bytes."),
    row("JSON.ARRLEN",    -2, Read(inspect::array_length),  "1.0.0", "key [path]",                             "Returns the lengths of arrays."),
    row("JSON.OBJLEN",    -2, Read(inspect::object_length), "1.0.0", "key [path]",                             "Returns how many members objects have."),
    row("JSON.OBJKEYS",   -2, Read(inspect::object_keys),   "1.0.0", "key [path]",                             "Returns the keys of objects."),
    row("JSON.NUMINCRBY",  4, Write(scalars::add),          "1.0.0", "key path value:double",                  "Adds to numbers."),
    row("JSON.NUMMULTBY",  4, Write(scalars::multiply),     "1.0.0", "key path value:double",                  "Multiplies numbers."),
    row("JSON.NUMPOWBY",   4, Write(scalars::power),        "1.0.0", "key path value:double",                  "Raises numbers to a power."),
    row("JSON.TOGGLE",     3, Write(scalars::toggle),       "2.0.0", "key path",                               "Inverts booleans."),
    row("JSON.STRAPPEND", -3, Grow(scalars::append),        "1.0.0", "key [path] value",                       "Appends a JSON string to strings."),
    row("JSON.ARRAPPEND", -3, Grow(arrays::append),         "1.0.0", "key path value...",                      "Appends elements to arrays."),
    row("JSON.ARRINSERT", -5, Grow(arrays::insert),         "1.0.0", "key path index:integer value...",        "Inserts elements into arrays."),
    row("JSON.ARRPOP",    -2, Write(arrays::pop),           "1.0.0", POP,                                      "Removes and returns an element of arrays."),
    row("JSON.ARRTRIM",    5, Write(arrays::trim),          "1.0.0", "key path start:integer stop:integer",    "Keeps only a range of the elements of arrays."),
    row("JSON.ARRINDEX",  -4, Read(arrays::index),          "1.0.0", INDEX,                                    "Finds the first element of arrays that equals a value."),
    with_keys((1, -2, 1), row("JSON.MGET",         -3, Read(read::get_several),   "1.0.0", "key... path",                 "Returns the values at a path in several documents.")),
    with_keys((1, -1, 3), row("JSON.MSET",         -4, Grow(write::set_several),  "2.6.0", "triplet=(key path value)...", "Sets values in several documents at once.")),
    with_keys((0, 0, 0),  row("JSON.DEBUG",        -2, Container,                 "1.0.0", "",                            "Inspects documents.")),
    with_keys((2, 2, 1),  row("JSON.DEBUG|MEMORY", -3, Read(inspect::memory),     "1.0.0", "key [path]",                  "Returns the memory of the values at a path, in bytes.")),
    with_keys((0, 0, 0),  row("JSON.DEBUG|HELP",    2, Read(inspect::help),       "1.0.0", "",                            "Lists the subcommands.")),
];
