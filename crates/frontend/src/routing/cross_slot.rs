//! Commands that a cluster refuses with Redis's errors, because they may access other slots or databases than their
//! key's.

use commands::{DatabaseUse, Spec, sorts_by_keys_elsewhere};
use resp::Arguments;

/// Why a cluster with this number of databases refuses a command, whatever its slot is; `None` if it does not.
pub(crate) fn in_cluster(spec: &Spec, arguments: Arguments<'_>, databases: u32) -> Option<&'static str> {
    match spec.database_use {
        DatabaseUse::TargetArgument if databases == 1 => Some("ERR MOVE is not allowed in cluster mode"),
        DatabaseUse::Swap => Some(shard::NO_SWAPDB),
        DatabaseUse::TargetOption if databases == 1 => copies_to_another_database(arguments)
            .then_some("ERR Copying to another database is not allowed in cluster mode"),
        _ => sorts_by_keys_elsewhere(spec, arguments),
    }
}

/// Whether `COPY source destination [DB number] [REPLACE]` names a database other than 0. The command itself refuses an
/// invalid number.
fn copies_to_another_database(arguments: Arguments<'_>) -> bool {
    let words: Vec<&[u8]> = arguments.iter().skip(3).collect();
    let number = |word: &[u8]| std::str::from_utf8(word).ok()?.parse::<i64>().ok();
    words
        .windows(2)
        .any(|pair| pair[0].eq_ignore_ascii_case(b"DB") && number(pair[1]).is_some_and(|number| number != 0))
}

#[cfg(test)]
mod tests {
    use resp::ArgumentRanges;

    use super::*;

    fn refused(line: &str, databases: u32) -> Option<&'static str> {
        let (mut raw, mut ranges) = (Vec::new(), ArgumentRanges::default());
        let words: Vec<&str> = line.split(' ').collect();
        resp::write_command(&mut raw, words.iter().map(|word| word.as_bytes()));
        let arguments = resp::parse_stored(&raw, &mut ranges).unwrap();
        in_cluster(commands::resolve(arguments).unwrap(), arguments, databases)
    }

    #[test]
    fn what_reaches_beyond_a_slot_is_refused() {
        for line in
            ["MOVE key 1", "SWAPDB 0 1", "COPY a b DB 1", "COPY a b replace db 2", "SORT key BY w_*", "SORT key GET *"]
        {
            assert!(refused(line, 1).is_some(), "{line}");
        }
        for line in
            ["COPY a b", "COPY a b DB 0", "COPY a DB", "SORT key BY nosort GET #", "SORT {t}key BY {t}w_*", "GET key"]
        {
            assert_eq!(refused(line, 1), None, "{line}");
        }
        for line in ["MOVE key 1", "COPY a b DB 1"] {
            assert_eq!(refused(line, 2), None, "{line}");
        }
        assert!(refused("SWAPDB 0 1", 2).is_some());
    }
}
