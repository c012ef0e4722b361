//! The table of the `JSON.*` commands.

mod arrays;
mod growth;
mod inspect;
mod read;
mod scalars;
mod set_several;
mod target;
mod update;
mod write;

use module_api::Handler::{Container, Grow, Read, Write};
use module_api::{AcrossShards, Command, Keys, ReplyMerge};

const GET: &str =
    "key [INDENT indent] [NEWLINE newline] [SPACE space] [FORMAT format=(STRING|EXPAND1|EXPAND)] [path...]";
const SET: &str = "key path value [condition=(NX|XX)] [FPHA precision=(BF16|FP16|FP32|FP64)]";
const POP: &str = "key [FORMAT format=(STRINGS|EXPAND1|EXPAND)] [element=(path [index:integer])]";
const INDEX: &str = "key path value [range=(start:integer [stop:integer])]";

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    Command::new("JSON.GET",       -2, Read(read::get),              "1.0.0", GET,                                      "Returns the values at paths, as JSON text."),
    Command::new("JSON.RESP",      -2, Read(read::resp),             "1.0.0", "key [path]",                             "Returns the values at a path, as nested arrays."),
    Command::new("JSON.SET",       -4, Grow(write::set),             "1.0.0", SET,                                      "Sets the values at a path, or creates a document.").grows(growth::ONE_PATH),
    Command::new("JSON.MERGE",     -4, Grow(write::merge),           "2.6.0", "key path value",                         "Applies a JSON merge patch to the values at a path.").grows(growth::ONE_PATH),
    Command::new("JSON.DEL",       -2, Write(write::delete),         "1.0.0", "key [path]",                             "Deletes the values at a path.").grows(growth::MATCHES),
    Command::new("JSON.FORGET",    -2, Write(write::delete),         "1.0.0", "key [path]",                             "Deletes the values at a path, as JSON.DEL does.").grows(growth::MATCHES),
    Command::new("JSON.CLEAR",     -2, Write(write::clear),          "2.0.0", "key [path]",                             "Empties arrays and objects, and sets numbers to 0.").grows(growth::MATCHES),
    Command::new("JSON.TYPE",      -2, Read(inspect::value_type),    "1.0.0", "key [path]",                             "Returns the types of the values at a path."),
    Command::new("JSON.STRLEN",    -2, Read(inspect::string_length), "1.0.0", "key [path]",                             "Returns the lengths of strings, in bytes."),
    Command::new("JSON.ARRLEN",    -2, Read(inspect::array_length),  "1.0.0", "key [path]",                             "Returns the lengths of arrays."),
    Command::new("JSON.OBJLEN",    -2, Read(inspect::object_length), "1.0.0", "key [path]",                             "Returns how many members objects have."),
    Command::new("JSON.OBJKEYS",   -2, Read(inspect::object_keys),   "1.0.0", "key [path]",                             "Returns the keys of objects."),
    Command::new("JSON.NUMINCRBY",  4, Write(scalars::add),          "1.0.0", "key path value:double",                  "Adds to numbers.").grows(growth::ONE_PATH).grows_slightly(),
    Command::new("JSON.NUMMULTBY",  4, Write(scalars::multiply),     "1.0.0", "key path value:double",                  "Multiplies numbers.").grows(growth::ONE_PATH).grows_slightly(),
    Command::new("JSON.NUMPOWBY",   4, Write(scalars::power),        "1.0.0", "key path value:double",                  "Raises numbers to a power.").grows(growth::ONE_PATH).grows_slightly(),
    Command::new("JSON.TOGGLE",     3, Write(scalars::toggle),       "2.0.0", "key path",                               "Inverts booleans.").grows(growth::MATCHES),
    Command::new("JSON.STRAPPEND", -3, Grow(scalars::append),        "1.0.0", "key [path] value",                       "Appends a JSON string to strings.").grows(growth::ONE_PATH),
    Command::new("JSON.ARRAPPEND", -3, Grow(arrays::append),         "1.0.0", "key path value...",                      "Appends elements to arrays.").grows(growth::ONE_PATH),
    Command::new("JSON.ARRINSERT", -5, Grow(arrays::insert),         "1.0.0", "key path index:integer value...",        "Inserts elements into arrays.").grows(growth::ONE_PATH),
    Command::new("JSON.ARRPOP",    -2, Write(arrays::pop),           "1.0.0", POP,                                      "Removes and returns an element of arrays.").grows(growth::MATCHES),
    Command::new("JSON.ARRTRIM",    5, Write(arrays::trim),          "1.0.0", "key path start:integer stop:integer",    "Keeps only a range of the elements of arrays.").grows(growth::MATCHES),
    Command::new("JSON.ARRINDEX",  -4, Read(arrays::index),          "1.0.0", INDEX,                                    "Finds the first element of arrays that equals a value."),
    Command::new("JSON.MGET",         -3, Read(read::get_several),   "1.0.0", "key... path",                 "Returns the values at a path in several documents.").with_keys(Keys::Range(1, -2, 1)).across_shards(AcrossShards::Split(ReplyMerge::KeyOrder)),
    Command::new("JSON.MSET",         -4, Grow(set_several::run),    "2.6.0", "triplet=(key path value)...", "Sets values in several documents at once.").with_keys(Keys::Range(1, -1, 3)).grows(growth::TRIPLETS).across_shards(AcrossShards::SplitUnlessAnyFails),
    Command::new("JSON.DEBUG",        -2, Container,                 "1.0.0", "",                            "Inspects documents.").with_keys(Keys::None),
    Command::new("JSON.DEBUG|MEMORY", -3, Read(inspect::memory),     "1.0.0", "key [path]",                  "Returns the memory of the values at a path, in bytes.").with_keys(Keys::One(2)),
    Command::new("JSON.DEBUG|HELP",    2, Read(inspect::help),       "1.0.0", "",                            "Lists the subcommands.").with_keys(Keys::None),
];
