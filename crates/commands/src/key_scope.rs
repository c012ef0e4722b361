//! The keys that a command uses besides those in its arguments.

use resp::Arguments;

use crate::spec::Spec;

/// Whether the command reads or changes all keys of a database.
pub fn uses_all_keys(spec: &Spec) -> bool {
    matches!(
        spec.name,
        "DBSIZE"
            | "KEYS"
            | "RANDOMKEY"
            | "SCAN"
            | "FLUSHALL"
            | "FLUSHDB"
            | "SWAPDB"
            | "DEBUG|RELOAD"
            | "DEBUG|LOADAOF"
            | "MODULE-COUNTKEYS"
    )
}

/// Whether the command may use keys that are not among its arguments, apart from those that a script uses.
pub fn uses_unnamed_keys(spec: &Spec, arguments: Arguments<'_>) -> bool {
    uses_all_keys(spec) || spec.is_query() || !sort_patterns(spec, arguments).is_empty()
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
