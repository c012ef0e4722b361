//! The keys that a command uses besides those in its arguments.

use resp::Arguments;

use crate::spec::Spec;

/// Whether the command reads or changes all keys of a database.
pub fn uses_all_keys(spec: &Spec) -> bool {
    matches!(
        spec.name,
        "DBSIZE" | "KEYS" | "RANDOMKEY" | "SCAN" | "FLUSHALL" | "FLUSHDB" | "SWAPDB" | "DEBUG|RELOAD" | "DEBUG|LOADAOF"
    )
}

/// Whether the command may use keys that are not among its arguments, apart from those that a script uses.
pub fn uses_unnamed_keys(spec: &Spec, arguments: Arguments<'_>) -> bool {
    uses_all_keys(spec) || !sort_patterns(spec, arguments).is_empty()
}

/// The BY and GET patterns of SORT that form key names. Empty for any other command.
pub fn sort_patterns<'a>(spec: &Spec, arguments: Arguments<'a>) -> Vec<&'a [u8]> {
    if !matches!(spec.name, "SORT" | "SORT_RO") {
        return Vec::new();
    }
    let is_option = |word: &[u8]| word.eq_ignore_ascii_case(b"BY") || word.eq_ignore_ascii_case(b"GET");
    let pairs = arguments.iter().zip(arguments.iter().skip(1)).skip(2);
    pairs.filter(|(option, value)| is_option(option) && value.contains(&b'*')).map(|(_, pattern)| pattern).collect()
}

/// Substitutes an element into a pattern of SORT. Returns the key, and the hash field if the pattern names one.
pub fn key_of_pattern<'a>(pattern: &'a [u8], element: &[u8]) -> Option<(Vec<u8>, Option<&'a [u8]>)> {
    let star = pattern.iter().position(|&byte| byte == b'*')?;
    let (before, after) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = after.windows(2).position(|two| two == b"->").filter(|arrow| arrow + 2 < after.len());
    Some(([before, element, &after[..arrow.unwrap_or(after.len())]].concat(), arrow.map(|arrow| &after[arrow + 2..])))
}
