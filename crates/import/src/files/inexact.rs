//! Finds the keys whose values an append-only file or a replication stream of Redis does not determine.

use commands::Spec;
use resp::Arguments;

use crate::report::Report;

const UNREPLICATED: &str = "Redis does not replicate every write to its type";
/// The most words of XADD from its key up to its id.
const XADD_OPTIONS_MAX: usize = 11;

/// Records the key of a command that may give another value here than on Redis.
pub(super) fn check_command(spec: &Spec, arguments: Arguments<'_>, database: u8, report: &mut Report) {
    if spec.name == "SORT" {
        return check_sort(arguments, database, report);
    }
    let Some(origin) = spec.origin else { return check_restore(arguments, database, report) };
    let gaps = origin.module.redis_gaps;
    let has_other_default =
        |directive: &&str| directive[..2].eq_ignore_ascii_case(spec.name.split('.').next().unwrap_or_default());
    let reason = if is_untimed_sample(spec.name, arguments) {
        report.untimed_samples += 1;
        Some("Redis omits the time of TS.INCRBY and TS.DECRBY")
    } else if gaps.has_unreplicated_writes {
        Some(UNREPLICATED)
    } else if report.other_defaults.iter().any(has_other_default) {
        Some("the master has other defaults for new keys of its type")
    } else {
        (gaps.differs_from_redis)(spec.name, arguments)
    };
    if let Some((key, reason)) = arguments.get(1).zip(reason) {
        report.add_inexact(database, key, reason);
    }
}

/// Records the key of a duplicate XADD with IDMP. Redis adds no entry for it, but still logs it, with the id `*`. If a
/// rewrite of the file has dropped the first XADD, the import cannot detect the duplicate and adds an entry.
pub(super) fn check_retried_entry(arguments: Arguments<'_>, database: u8, report: &mut Report) {
    let is_idempotent = |word: &[u8]| word.eq_ignore_ascii_case(b"IDMP") || word.eq_ignore_ascii_case(b"IDMPAUTO");
    let mut words = arguments.iter().skip(2).take(XADD_OPTIONS_MAX).skip_while(|word| !is_idempotent(word));
    if arguments.name().eq_ignore_ascii_case(b"XADD") && words.any(|word| word == b"*") {
        let reason = "Redis logs a repeated XADD with IDMP, which may add its entry a second time";
        report.add_inexact(database, arguments.get(1).unwrap_or_default(), reason);
    }
}

fn check_sort(arguments: Arguments<'_>, database: u8, report: &mut Report) {
    let from =
        |option: &'static [u8]| arguments.iter().skip(2).skip_while(move |word| !word.eq_ignore_ascii_case(option));
    let may_tie = from(b"ALPHA").next().is_some() && from(b"BY").nth(1).is_some_and(|pattern| pattern.contains(&b'*'));
    if let Some(destination) = from(b"STORE").nth(1).filter(|_| may_tie) {
        report.add_inexact(
            database,
            destination,
            "SORT with BY and ALPHA has no fixed order for equal weights in Redis",
        );
    }
}

/// Records the key of a RESTORE whose value may later change without a command.
pub(super) fn check_restore(arguments: Arguments<'_>, database: u8, report: &mut Report) {
    let payload = arguments.get(3).filter(|_| arguments.name().eq_ignore_ascii_case(b"RESTORE"));
    if payload.is_some_and(|payload| crate::modules::gaps_of(payload).has_unreplicated_writes) {
        report.add_inexact(database, arguments.get(1).unwrap_or_default(), UNREPLICATED);
    }
}

/// Whether a command adds a sample at the time at which it runs. Redis logs these two commands without that time.
fn is_untimed_sample(name: &str, arguments: Arguments<'_>) -> bool {
    let options = arguments.iter().skip(3).take_while(|word| !word.eq_ignore_ascii_case(b"labels"));
    matches!(name, "TS.INCRBY" | "TS.DECRBY")
        && options.skip_while(|word| !word.eq_ignore_ascii_case(b"timestamp")).nth(1).is_none_or(|time| time == b"*")
}
