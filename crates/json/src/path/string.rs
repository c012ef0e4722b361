//! The escapes in a path's strings that RFC 9535 adds to those of Redis.

const ESCAPES: [(char, char); 6] = [('b', '\x08'), ('f', '\x0c'), ('n', '\n'), ('r', '\r'), ('t', '\t'), ('/', '/')];

/// Reads the escape after a backslash. Returns its character, and the rest of the text.
pub(super) fn unescape(text: &str) -> Option<(char, &str)> {
    if let Some((letter, character)) = ESCAPES.into_iter().find(|(letter, _)| text.starts_with(*letter)) {
        return Some((character, text.strip_prefix(letter)?));
    }
    let (first, rest) = code_unit(text)?;
    if let Some(character) = char::from_u32(first.into()) {
        return Some((character, rest));
    }
    let (second, rest) = code_unit(rest.strip_prefix('\\')?)?;
    Some((char::decode_utf16([first, second]).next()?.ok()?, rest))
}

/// Reads `u` and four hexadecimal digits.
fn code_unit(text: &str) -> Option<(u16, &str)> {
    let (digits, rest) = text.strip_prefix('u')?.split_at_checked(4)?;
    Some((u16::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))?, rest))
}
