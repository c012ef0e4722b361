//! Limits the databases that clients may use to the number in the directive `databases`, or `cluster-databases` on the
//! normal port of a cluster.
//!
//! The keyspace always has 16 databases, whatever the directives say, because all replicas must apply an entry in the
//! same way. If a command names a database beyond the configured number, the log gets the command with the number 16
//! instead. The command then fails on every replica with the usual error, and in a transaction only that command fails.

use commands::{DatabaseUse, Spec};
use keyspace::DATABASE_COUNT;
use resp::Arguments;

/// If the command names a database >= `open`, the configured count, returns a copy that names a nonexistent database.
#[inline]
pub(super) fn hide_unconfigured_databases(spec: &Spec, arguments: Arguments<'_>, open: u32) -> Option<Vec<u8>> {
    let is_hidden = (open as usize) < DATABASE_COUNT && names_unconfigured_database(spec, arguments, open);
    is_hidden.then(|| with_no_such_database(spec, arguments))
}

/// Whether the command names a database that the keyspace has but clients may not use. `open` is the number of
/// databases that clients may use.
fn names_unconfigured_database(spec: &Spec, arguments: Arguments<'_>, open: u32) -> bool {
    let is_closed = |database: u8| u32::from(database) >= open;
    commands::target_database(spec, arguments).is_some_and(is_closed)
        || commands::swapped_databases(spec, arguments).is_some_and(|both| both.into_iter().any(is_closed))
}

/// Encodes the command for the log, with its database number replaced by one that does not exist.
fn with_no_such_database(spec: &Spec, arguments: Arguments<'_>) -> Vec<u8> {
    let none = DATABASE_COUNT.to_string();
    // The database numbers are in: `COPY source destination [DB number] [REPLACE]`, `MOVE key number` and `SWAPDB
    // number number`.
    let is_number = |at: usize| match spec.database_use {
        DatabaseUse::TargetOption => {
            at > 3 && arguments.get(at - 1).is_some_and(|option| option.eq_ignore_ascii_case(b"DB"))
        }
        _ => at == 2,
    };
    let words = arguments.iter().enumerate().map(|(at, word)| if is_number(at) { none.as_bytes() } else { word });
    let mut raw = Vec::new();
    resp::write_command(&mut raw, words);
    raw
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raw(line: &str) -> Vec<u8> {
        let (mut raw, words) = (Vec::new(), line.split(' ').collect::<Vec<_>>());
        resp::write_command(&mut raw, words);
        raw
    }

    #[test]
    fn a_closed_database_is_none() {
        for (line, logged) in [
            ("MOVE key 3", None),
            ("MOVE key 4", Some("MOVE key 16")),
            ("MOVE key 16", None),
            ("MOVE 9 x", None),
            ("COPY a b", None),
            ("COPY 9 9 replace db 15", Some("COPY 9 9 replace db 16")),
            ("COPY a b DB 3", None),
            ("SWAPDB 0 3", None),
            ("SWAPDB 9 0", Some("SWAPDB 9 16")),
            ("SWAPDB 0 9", Some("SWAPDB 0 16")),
            ("SET 9 9", None),
        ] {
            let (raw_line, mut ranges) = (raw(line), resp::ArgumentRanges::default());
            let arguments = resp::parse_stored(&raw_line, &mut ranges).unwrap();
            let spec = commands::resolve(arguments).unwrap();
            let found = hide_unconfigured_databases(spec, arguments, 4);
            assert_eq!(found, logged.map(raw), "{line}");
        }
    }
}
