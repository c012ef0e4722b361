//! Rewords the VM's errors to match those of Redis's Lua.
//!
//! Clients and tests depend on the error texts. The script's own errors are passed on unchanged. A Luau message that
//! has a counterpart in Lua 5.1 gets that wording as far as possible; the match is not exact, because Luau does not
//! report the names of variables.

use mlua::Error;

use crate::run::Halt;

/// What Luau raises when an allocation fails. In dialect V3 a script cannot raise it; see `bridge/v3.luau`.
pub(crate) const NO_MEMORY: &[u8] = b"not enough memory";

/// Pairs of message prefixes in Luau and in Lua 5.1. The rest of each message is the same in both.
const BEGINNINGS: [(&str, &str); 4] = [
    ("attempt to modify a readonly table", "Attempt to modify a readonly table"),
    ("invalid argument #", "bad argument #"),
    ("attempt to call missing method ", "attempt to call method "),
    ("attempt to iterate over ", "attempt to call "),
];

/// Rewords an error of the VM, such as `user_script:1: attempt to ...`, to match Redis.
pub(crate) fn reword(message: &[u8]) -> Vec<u8> {
    let start = after_position(message);
    let (position, text) = message.split_at(start);
    let Some(text) = std::str::from_utf8(text).ok().and_then(translate) else {
        return message.to_vec();
    };
    [position, text.as_bytes()].concat()
}

/// The offset of the text after `chunk:12: `; 0 if the message has no such position.
fn after_position(message: &[u8]) -> usize {
    let mut from = 0;
    while let Some(colon) = message[from..].iter().position(|&byte| byte == b':') {
        let digits = &message[from + colon + 1..];
        let count = digits.iter().take_while(|byte| byte.is_ascii_digit()).count();
        if count > 0 && digits[count..].starts_with(b": ") {
            return from + colon + 1 + count + 2;
        }
        from += colon + 1;
    }
    0
}

fn translate(text: &str) -> Option<String> {
    if let Some((luau, lua)) = BEGINNINGS.iter().find(|(luau, _)| text.starts_with(luau)) {
        let rest = &text[luau.len()..];
        return Some(match rest.split_once("' of ") {
            Some((method, _)) if lua.ends_with("method ") => format!("{lua}{method}' (a nil value)"),
            _ => format!("{lua}{rest}"),
        });
    }
    if let Some(rest) = text.strip_prefix("missing argument #") {
        return Some(match rest.strip_suffix(" expected)") {
            Some(rest) => format!("bad argument #{rest} expected, got no value)"),
            None => format!("bad argument #{rest} (value expected)"),
        });
    }
    if let Some(rest) = text.strip_prefix("attempt to perform arithmetic (") {
        let (_, operands) = rest.split_once(") on ")?;
        let culprit = match operands.split_once(" and ") {
            Some(("number", second)) => second,
            Some((first, _)) => first,
            None => operands,
        };
        return Some(format!("attempt to perform arithmetic on a {culprit} value"));
    }
    if let Some(operands) = text.strip_prefix("attempt to concatenate ") {
        let (first, second) = operands.split_once(" with ")?;
        let culprit = if matches!(first, "string" | "number") { second } else { first };
        return Some(format!("attempt to concatenate a {culprit} value"));
    }
    if let Some(operands) = text.strip_prefix("attempt to compare ") {
        let mut words = operands.split(' ');
        let (first, _, second) = (words.next()?, words.next()?, words.next()?);
        return Some(if first == second {
            format!("attempt to compare two {first} values")
        } else {
            format!("attempt to compare {first} with {second}")
        });
    }
    if let Some(rest) = text.strip_prefix("invalid 'for' ") {
        return rest.split_once(" (").map(|(what, _)| format!("'for' {what} must be a number"));
    }
    let (value, key) = text.strip_prefix("attempt to index ")?.split_once(" with ")?;
    Some(format!("attempt to index a {value} value (key {key})"))
}

/// Formats an error that a Rust function has returned, with the source position of the script that called the function.
pub(crate) fn describe(error: &Error) -> String {
    match error {
        Error::CallbackError { traceback, cause } => match caller(traceback) {
            Some(position) if !matches!(**cause, Error::CallbackError { .. }) => {
                let text = describe(cause);
                if text.starts_with(position) { text } else { format!("{position} {text}") }
            }
            _ => describe(cause),
        },
        Error::RuntimeError(text) | Error::SyntaxError { message: text, .. } => text.clone(),
        Error::BadArgument { to: Some(name), pos, cause, .. } => {
            format!("bad argument #{pos} to '{name}' ({})", describe(cause))
        }
        Error::FromLuaConversionError { from, to, .. } => format!("{to} expected, got {from}"),
        other => other.to_string(),
    }
}

/// Extracts a position such as `user_script:3:` from the first traceback line that is neither in native code nor in the
/// Luau code of `bridge/`.
fn caller(traceback: &str) -> Option<&str> {
    let mut frames = traceback.lines().skip(1).map(str::trim_start);
    let frame = frames.find(|frame| !frame.starts_with("[C]") && !frame.starts_with("engine:"))?;
    frame.split_once(" in ").map(|(position, _)| position)
}

/// Builds the error that ends a halted script. The script's meter also stores the reason.
pub(crate) fn halted(halt: Halt) -> Error {
    Error::external(halt)
}

/// Whether the VM could not allocate memory.
pub(crate) fn is_out_of_memory(error: &Error) -> bool {
    match error {
        Error::MemoryError(_) => true,
        Error::CallbackError { cause, .. } | Error::BadArgument { cause, .. } => is_out_of_memory(cause),
        _ => false,
    }
}

/// Whether the stack could not grow because the VM has only `free_bytes` left. mlua reports that as too many arguments.
pub(crate) fn lacks_stack_memory(error: &Error, free_bytes: usize) -> bool {
    const STACK_BYTES: usize = 1 << 20;
    match error {
        Error::StackError => free_bytes < STACK_BYTES,
        Error::CallbackError { cause, .. } => lacks_stack_memory(cause, free_bytes),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_the_vm_have_the_words_of_lua_5_1() {
        for (luau, lua) in [
            ("attempt to modify a readonly table", "Attempt to modify a readonly table"),
            (
                "invalid argument #1 to 'rep' (number expected, got table)",
                "bad argument #1 to 'rep' (number expected, got table)",
            ),
            (
                "missing argument #1 to 'rep' (string expected)",
                "bad argument #1 to 'rep' (string expected, got no value)",
            ),
            (
                "attempt to perform arithmetic (add) on table and number",
                "attempt to perform arithmetic on a table value",
            ),
            ("attempt to perform arithmetic (sub) on number and nil", "attempt to perform arithmetic on a nil value"),
            ("attempt to perform arithmetic (unm) on table", "attempt to perform arithmetic on a table value"),
            ("attempt to concatenate string with nil", "attempt to concatenate a nil value"),
            ("attempt to compare nil < number", "attempt to compare nil with number"),
            ("attempt to compare table < table", "attempt to compare two table values"),
            ("invalid 'for' initial value (number expected, got string)", "'for' initial value must be a number"),
            ("attempt to call missing method 'bad' of string", "attempt to call method 'bad' (a nil value)"),
            ("attempt to index nil with 'b'", "attempt to index a nil value (key 'b')"),
            ("attempt to call a nil value", "attempt to call a nil value"),
            ("my own: error:1", "my own: error:1"),
        ] {
            assert_eq!(String::from_utf8_lossy(&reword(luau.as_bytes())), lua);
            let (luau, lua) = (format!("user_script:12: {luau}"), format!("user_script:12: {lua}"));
            assert_eq!(String::from_utf8_lossy(&reword(luau.as_bytes())), lua);
        }
        assert_eq!(reword(b"x:1: \xff"), b"x:1: \xff");
    }
}
