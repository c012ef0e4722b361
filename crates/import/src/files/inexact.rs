//! Finds the keys whose values an append-only file or a replication stream of Redis does not determine.

use commands::Spec;
use resp::Arguments;

use crate::report::Report;

const UNREPLICATED: &str = "Redis does not replicate every write to its type";
const TIED_DISTANCES: &str = "a geo search with COUNT has no fixed order for equal distances in Redis";
const ROUNDED_DISTANCES: &str = "the last digits of a distance depend on the math library of Redis";
const MIXED_SCORES: &str = "a lexical range is undefined in Redis, unless all scores of the sorted set are equal";
/// The most words of XADD from its key up to its id.
const XADD_OPTIONS_MAX: usize = 11;

/// Records the key of a command that may give another value here than on Redis.
pub(super) fn check_command(spec: &Spec, arguments: Arguments<'_>, database: u8, report: &mut Report) {
    let Some(origin) = spec.origin else { return check_core_command(spec, arguments, database, report) };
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

fn check_core_command(spec: &Spec, arguments: Arguments<'_>, database: u8, report: &mut Report) {
    let from =
        |option: &'static [u8]| arguments.iter().skip(2).skip_while(move |word| !word.eq_ignore_ascii_case(option));
    let has = |option| from(option).next().is_some();
    let value = |option| from(option).nth(1);
    let (key, reason) = match spec.name {
        "SORT" if has(b"ALPHA") && value(b"BY").is_some_and(|pattern| pattern.contains(&b'*')) => {
            (value(b"STORE"), "SORT with BY and ALPHA has no fixed order for equal weights in Redis")
        }
        "GEOSEARCHSTORE" if has(b"COUNT") => (arguments.get(1), TIED_DISTANCES),
        "GEORADIUS" | "GEORADIUSBYMEMBER" if has(b"COUNT") => {
            (value(b"STORE").or_else(|| value(b"STOREDIST")), TIED_DISTANCES)
        }
        "GEOSEARCHSTORE" if has(b"STOREDIST") => (arguments.get(1), ROUNDED_DISTANCES),
        "GEORADIUS" | "GEORADIUSBYMEMBER" => (value(b"STOREDIST"), ROUNDED_DISTANCES),
        "ZRANGESTORE" if has(b"BYLEX") => (arguments.get(1), MIXED_SCORES),
        "ZREMRANGEBYLEX" => (arguments.get(1), MIXED_SCORES),
        "XADD" | "XTRIM" if has(b"ACKED") && (has(b"MINID") || has(b"MAXLEN")) => {
            (arguments.get(1), "Redis does not replicate all that it trims with ACKED")
        }
        "XCLAIM" => (arguments.get(1), "Redis does not replicate all counters and idle consumers of a group"),
        _ => return check_restore(arguments, database, report),
    };
    key.into_iter().for_each(|key| report.add_inexact(database, key, reason));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_written_key_of_an_inexact_command_is_recorded() {
        for (line, is_inexact) in [
            ("SORT list BY w* ALPHA STORE written", true),
            ("SORT list ALPHA STORE written", false),
            ("GEOSEARCHSTORE written places FROMLONLAT 1 2 BYRADIUS 3 km count 3", true),
            ("GEOSEARCHSTORE written places FROMLONLAT 1 2 BYRADIUS 3 km", false),
            ("GEORADIUS places 1 2 3 km COUNT 3 STOREDIST written", true),
            ("GEORADIUSBYMEMBER places a 3 km COUNT 3 STORE written", true),
            ("GEORADIUS places 1 2 3 km STOREDIST written", true),
            ("GEORADIUS places 1 2 3 km STORE written", false),
            ("ZRANGESTORE written set [a [b BYLEX", true),
            ("XTRIM written MINID = 1 ACKED", true),
            ("XADD written 1 state acked", false),
            ("XCLAIM written group consumer 0 1-0", true),
        ] {
            let (mut raw, mut ranges, mut report) = (Vec::new(), resp::ArgumentRanges::default(), Report::default());
            resp::write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
            let arguments = resp::parse_stored(&raw, &mut ranges).unwrap();
            check_command(commands::resolve(arguments).unwrap(), arguments, 0, &mut report);
            assert_eq!(report.left_out().iter().any(|text| text.contains("\"written\"")), is_inexact, "{line}");
        }
    }
}
