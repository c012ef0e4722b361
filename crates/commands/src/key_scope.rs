//! The keys that a command uses besides those in its arguments.

use resp::Arguments;

use crate::spec::{AcrossShards, Flags, Handler, KeyPositions, Spec};

/// Whether the command reads or changes all keys of a database.
pub fn uses_all_keys(spec: &Spec) -> bool {
    matches!((spec.handler, spec.across_shards), (Handler::Read(_) | Handler::Write(_), AcrossShards::All(_)))
        || spec.flags.contains(Flags::ALL_KEYS)
}

/// The keys by which the proxy routes a call. They include those of DEBUG, which COMMAND and ACL rules do not know.
pub fn routing_keys(spec: &Spec, arguments: Arguments<'_>) -> Option<KeyPositions> {
    let end = match spec.across_shards {
        _ if !spec.flags.contains(Flags::UNLISTED_KEYS) => return spec.keys(arguments),
        AcrossShards::Split(_) => arguments.len(),
        _ => 3,
    };
    Some(KeyPositions { also: None, next: 2, end, step: 1 })
}

/// Whether the command may use keys that are not among its arguments, apart from those that a script uses.
pub fn uses_unnamed_keys(spec: &Spec, arguments: Arguments<'_>) -> bool {
    uses_all_keys(spec) || spec.is_query() || !sort_patterns(spec, arguments).is_empty()
}

/// The BY and GET patterns of SORT that form key names. Empty for any other command.
pub fn sort_patterns<'a>(spec: &Spec, arguments: Arguments<'a>) -> Vec<&'a [u8]> {
    if !spec.flags.contains(Flags::KEY_PATTERNS) {
        return Vec::new();
    }
    let is_option = |word: &[u8]| word.eq_ignore_ascii_case(b"BY") || word.eq_ignore_ascii_case(b"GET");
    let pairs = arguments.iter().zip(arguments.iter().skip(1)).skip(2);
    pairs.filter(|(option, value)| is_option(option) && value.contains(&b'*')).map(|(_, pattern)| pattern).collect()
}
