//! What may differ between valkey-server's replies to scripts and Cairn's, and why. Everything else is a bug in Cairn or
//! in these tests.

use super::files;
use crate::harness::Value;

/// A part of a line whose replies may differ, and the reason.
const LINES: &[(&str, &str)] = &[
    ("return cjson.encode(2 / 3)", "settings of a library end with the script that made them"),
    ("return 5 // 2", "Luau's own syntax runs"),
    ("x += 1 return x", "Luau's own syntax runs"),
    ("return 0b101", "Luau's own syntax runs"),
    (";return 1", "dialect V1 accepts it, so it runs"),
    ("EVAL @locals 0", "Luau does not count constants among the 200 local variables"),
    ("return {redis.REDIS_VERSION,", "Valkey reports the version from which it was forked"),
    ("SCRIPT HELP", "there is no debugger"),
    ("FUNCTION HELP", "the lines are made from the command table"),
    ("FCALL late 0", "the error says what is wrong, instead of that a field is missing"),
    ("> EXEC", "libraries are not changed inside of a transaction"),
    ("return f(n - 1) end return f(100000)", "Luau keeps a frame for a call at the end of a function, too"),
    ("nan'", "Lua shows the sign of a number that is none; here it is always the same"),
    ("NaN'", "Lua shows the sign of a number that is none; here it is always the same"),
    ("coroutine.yield(1) end) end)()", "a coroutine may yield from within pcall"),
    ("EVAL @names 0 cmsgpack", "texts about the authors of a library are left out"),
    ("loadstring('x = 1')()", "the position in a text that is loaded is written in another way"),
    ("loadstring('return x')()", "the position in a text that is loaded is written in another way"),
    ("loadstring(\"error('where')\"", "the position in a text that is loaded is written in another way"),
    ("loadstring(string.dump(", "there is no bytecode to dump"),
    ("return 1\\x00return 2", "the syntax error is at the zero byte, which Lua takes for a part of the number"),
    ("for i = 1, 300 do t = {t} end return t", "a reply has at most 256 levels"),
    ("{pcall(cjson.decode, '{')}", "an error of a library has the position of the script"),
    ("COMMAND GETKEYS EVAL \"return 1\" 5 a", "wrong arguments are named"),
    ("redis.call('info')", "INFO is about the node"),
    ("publish'", "there are no messages between clients yet"),
    ("'pubsub'", "there are no messages between clients yet"),
    ("subscribe", "there are no messages between clients yet"),
];

/// The prefixes of the Lua VM's own error messages. Luau words them differently, so only the text around them must be
/// equal: the code, the line and the name of the script.
const MACHINE: &[&str] = &[
    "attempt to ",
    "bad argument #",
    "C stack overflow",
    "cannot change a protected metatable",
    "cannot resume dead coroutine",
    "'for' initial value must be a number",
    "'for' step must be a number",
    "invalid capture index",
    "invalid format (width or precision too long)",
    "invalid key to 'next'",
    "invalid option '%",
    "invalid replacement value",
    "invalid value (",
    "loop in gettable",
    "malformed pattern",
    "missing '[' after '%f' in pattern",
    "'setn' is obsolete",
    "stack overflow",
    "table index is ",
    "too many captures",
    "too many results to unpack",
    "unfinished capture",
    "wrong number of arguments to 'insert'",
];

/// Whether Cairn may answer a line like this.
pub(super) fn are_accepted(line: &str, expected: &Value, found: &Value) -> bool {
    if line.contains("FUNCTION LIST") && sorted(expected) == sorted(found) {
        return true;
    }
    LINES.iter().any(|(part, _)| line.contains(part)) || is_reworded(expected, found)
}

/// Whether the replies are equal except for the wording of the Lua VM.
pub(super) fn is_reworded(expected: &Value, found: &Value) -> bool {
    match (expected, found) {
        (Value::Array(expected), Value::Array(found)) => {
            let mut pairs = expected.iter().zip(found);
            expected.len() == found.len() && pairs.all(|(expected, found)| is_reworded(expected, found))
        }
        (Value::Error(expected), Value::Error(found)) => expected == found || has_equal_frame(expected, found),
        (Value::Bulk(_), Value::Bulk(_)) => expected == found || has_equal_frame(&expected.text(), &found.text()),
        _ => expected == found,
    }
}

/// Whether `expected` has a message of the Lua VM, and the text around it is equal.
fn has_equal_frame(expected: &str, found: &str) -> bool {
    let Some(begin) = MACHINE.iter().filter_map(|message| expected.find(message)).min() else { return false };
    let (before, message) = expected.split_at(begin);
    let behind = message.find(" script: on ").map_or("", |end| &message[end..]);
    found.len() > before.len() + behind.len() && found.starts_with(before) && found.ends_with(behind)
}

/// The value with all its elements in order. valkey-server lists libraries and functions in the order of a hash table.
fn sorted(value: &Value) -> Value {
    let mut elements: Vec<Value> = match value {
        Value::Array(_) | Value::Set(_) | Value::Map(_) => value.elements().iter().map(sorted).collect(),
        other => return other.clone(),
    };
    elements.sort();
    Value::Array(elements)
}

#[test]
fn accepted_differences_have_a_line() {
    let texts: String = files().into_iter().map(|(_, text)| text).collect();
    let without: Vec<_> = LINES.iter().filter(|(part, _)| !texts.contains(part)).collect();
    assert!(without.is_empty() || std::env::var_os("CAIRN_TEST_SCRIPTS").is_some(), "{without:?}");
}
