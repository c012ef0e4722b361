//! The table of the `AR*` commands, and the arguments and replies that they share.

mod aggregate;
mod grep;
mod read;
mod write;

use module_api::Handler::{Grow, Read, Write};
use module_api::{Args, Command, Outcome};
use resp::Reply;

use crate::INDEX_MAX;

const RANGE: &str = "key start:integer end:integer";
const SCAN: &str = "key start:integer end:integer [LIMIT limit:integer]";
const GREP: &str = "key start end predicate=(EXACT string|MATCH part|GLOB glob|RE regex)... [logic=(AND|OR)] \
                    [LIMIT limit:integer] [WITHVALUES] [NOCASE]";
const AGGREGATE: &str = "key start:integer end:integer operation=(SUM|MIN|MAX|AND|OR|XOR|MATCH value|USED)";

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    Command::new("ARSET",       -4, Grow(write::set),           "8.8.0", "key index:integer value...",             "Sets values at consecutive indexes.").fast(),
    Command::new("ARMSET",      -4, Grow(write::set_many),      "8.8.0", "key data=(index:integer value)...",      "Sets values at any indexes.").fast(),
    Command::new("ARINSERT",    -3, Grow(write::insert),        "8.8.0", "key value...",                           "Sets values at the cursor, and advances it.").fast(),
    Command::new("ARRING",      -4, Grow(write::insert_in_ring), "8.8.0", "key size:integer value...",             "Adds values to a ring buffer.").grows(write::RING_GROWTH),
    Command::new("ARSEEK",       3, Write(write::seek),         "8.8.0", "key index:integer",                      "Moves the cursor.").fast(),
    Command::new("ARDEL",       -3, Write(write::delete),       "8.8.0", "key index:integer...",                   "Deletes elements.").fast(),
    Command::new("ARDELRANGE",  -4, Write(write::delete_ranges), "8.8.0", "key range=(start:integer end:integer)...", "Deletes the elements in ranges of indexes."),
    Command::new("ARGET",        3, Read(read::get),            "8.8.0", "key index:integer",                      "Returns the value at an index.").fast(),
    Command::new("ARMGET",      -3, Read(read::get_many),       "8.8.0", "key index:integer...",                   "Returns the values at several indexes.").fast(),
    Command::new("ARGETRANGE",   4, Read(read::range),          "8.8.0", RANGE,                                    "Returns a value or a null for each index of a range."),
    Command::new("ARSCAN",      -4, Read(read::scan),           "8.8.0", SCAN,                                     "Returns the elements in a range, with their indexes."),
    Command::new("ARLASTITEMS", -3, Read(read::last_items),     "8.8.0", "key count:integer [REV]",                "Returns the values before the cursor."),
    Command::new("ARLEN",        2, Read(read::len),            "8.8.0", "key",                                    "Returns the highest index plus 1.").fast(),
    Command::new("ARCOUNT",      2, Read(read::count),          "8.8.0", "key",                                    "Returns the number of elements.").fast(),
    Command::new("ARNEXT",       2, Read(read::cursor),         "8.8.0", "key",                                    "Returns the cursor.").fast(),
    Command::new("ARINFO",      -2, Read(read::info),           "8.8.0", "key [FULL]",                             "Describes an array."),
    Command::new("ARGREP",      -6, Read(grep::grep),           "8.8.0", GREP,                                     "Returns the indexes of the values that match patterns."),
    Command::new("AROP",        -5, Read(aggregate::aggregate), "8.8.0", AGGREGATE,                                "Aggregates the elements in a range."),
];

const SYNTAX: &str = "ERR syntax error";
const BAD_INDEX: &str = "ERR invalid array index";

fn parse_unsigned(text: &[u8]) -> Outcome<u64> {
    Ok(str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or(BAD_INDEX)?)
}

fn parse_index(text: &[u8]) -> Outcome<u64> {
    parse_unsigned(text).and_then(|index| if index <= INDEX_MAX { Ok(index) } else { Err(BAD_INDEX.into()) })
}

fn take_index(args: &mut Args<'_>) -> Outcome<u64> {
    parse_index(args.bytes()?)
}

/// Takes the number after LIMIT.
fn take_limit(args: &mut Args<'_>) -> Outcome<usize> {
    let limit = usize::try_from(args.integer_or("ERR value is not an integer or out of range")?);
    Ok(limit.ok().filter(|limit| *limit > 0).ok_or("ERR LIMIT must be positive")?)
}

/// An integer of RESP has a sign, so the upper half of the indexes are big numbers.
fn write_unsigned(number: u64, reply: &mut Reply) {
    match i64::try_from(number) {
        Ok(number) => reply.integer(number),
        Err(_) => reply.big_number(number.to_string()),
    }
}

/// Writes elements as their indexes, or as pairs of index and value.
fn write_elements<'a>(elements: impl Iterator<Item = (u64, &'a [u8])>, with_values: bool, reply: &mut Reply) {
    let (list, mut count) = (reply.array_deferred(), 0);
    for (index, value) in elements {
        if with_values {
            reply.array(2);
        }
        write_unsigned(index, reply);
        if with_values {
            reply.bulk(value);
        }
        count += 1;
    }
    reply.finish(list, count);
}
