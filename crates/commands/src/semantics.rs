//! Which commands behave differently under the versions of [`keyspace::Semantics`].
//!
//! A log entry must have the same result on every release that reads its format. So a command changes its behaviour
//! only under a new version of the semantics, and only entries of a new format select that version.
//!
//! | Case | V1 | V2, as in Redis 8.8 |
//! | --- | --- | --- |
//! | AGGREGATE COUNT | is a syntax error | adds up the weights |
//! | RESTORE of RDB types 26 and 27 | fails | creates the stream |
//! | Commands of modules, and RESTORE of their values | fail | run |
//! | DUMP of a stream | omits producers and released entries | includes them, and omits empty chunks |
//! | XACKDEL of an entry that is not pending | deletes the entry | does nothing |
//! | XACKDEL of a deleted entry | replies -1 | replies 1 |
//! | XDELEX ACKED on a stream without groups | keeps the entry | deletes the entry |
//! | XDELEX ACKED of an absent entry | replies -1 | replies 2 if a group needs the id |
//! | Trimming with `~` and DELREF or ACKED | removes whole chunks | removes single entries |
//! | IDMPAUTO | uses Cairn's own hash | uses the hash of Redis |
//! | XINFO STREAM | counts expired idempotent ids | does not count them |
//! | The counters of a stream | are not propagated | are propagated |
//! | A key of MSET or a field of HSETEX that is named again | may be propagated again | is propagated once |
//! | XREADGROUP that repeats a stream or GROUP, and claims with huge names | are propagated as XCLAIM | are propagated as the whole value |
//! | HSETEX of a key named `fields` | is propagated wrongly | is propagated |
//! | IDMP state and XNACK | are not propagated | are propagated to Redis 8.8 |
//! | A reply of more than 1gb, to SORT, HGETEX, XCLAIM, XREADGROUP or a read in a script | is written | is an error, unlike in Redis |
//! | SSCAN, HSCAN and ZSCAN of a collection that has shrunk to 16 elements | may take several steps | take one step |
//! | SADD that only converts the encoding | is no change | is a change, unlike in Redis |
//! | SORT BY nosort of a set, in a script | keeps the set's order | sorts the set |
//! | TIME in a script | has whole milliseconds | has microseconds, and is later for each script |
//! | PUBLISH in a script | replies 0 | counts the leader's subscribers |
//! | PUBSUB NUMSUB and NUMPAT in a script | fail | count the leader's subscribers |
//! | CLUSTER KEYSLOT in a script | fails | replies with the slot |
//! | A script's write after MEMORY USAGE, OBJECT IDLETIME or OBJECT FREQ | is allowed | fails |
//! | Lua code | runs as `scripting::Dialect::V1` | runs as `scripting::Dialect::V2` |
//! | A command form that only AOFs and replication streams have | fails | runs if `Context::is_replayed` is set |
//! | A relative TTL in a script of an AOF or a replication stream | counts from 1970 | counts from the entry's time |
//!
//! V3 corrects results that V2 has in common with Redis 8.8.0, against Redis's documentation.
//!
//! | Case | V2 | V3 |
//! | --- | --- | --- |
//! | JSON.MSET of a value that has no place | skips the value | fails |
//! | A path of JSON.MSET that names one value | selects in the document before the command | sees the earlier values |
//! | JSON arithmetic on an integer from 2^63 | gives a float | is exact, or fails |
//! | Such an integer in a filter | is a float | is exact |
//! | An index before the start of an array | selects the first element | selects nothing |
//! | `in`, `nin`, `subsetof`, `anyof` and `noneof` after `@` | name a member | are operators |
//! | `first` and `last` in TS.REVRANGE | follow the direction of the scan | follow time |
//! | EMPTY at the ends of a range | omits the buckets, except for `twa` | reports those between two samples |
//! | The neighbours of a bucket, for `twa` | may be samples that fail a filter | are the nearest numbers that pass |
//! | A late or deleted sample in the source of a `twa` rule | changes its own bucket | also changes the neighbours |
//! | A time series that is named like an option | is refused | works |
//! | Equal vectors in a vector set | take the links of other elements | form a chain |
//! | FT.SUGADD, FT.SUGDEL, and RESTORE of suggestions | fail | run |

use keyspace::Semantics;
use resp::{ArgumentRanges, Arguments};

use crate::error::CommandError;
use crate::spec::Spec;
use crate::table::{Group, group_of, lookup, resolve_with, row_number, rows};

/// A function that decides from the arguments whether a call depends on the semantics version.
type Test = fn(Arguments<'_>) -> bool;

const DIFFERENT: [(&str, Test); 28] = [
    ("XADD", has_stream_option),
    ("XTRIM", has_stream_option),
    ("XDELEX", |_| true),
    ("XCFGSET", |_| true),
    ("XNACK", |_| true),
    ("XGROUP", |_| true),
    ("XSETID", |_| true),
    ("XREADGROUP", |_| true),
    ("XCLAIM", |_| true),
    ("XAUTOCLAIM", |_| true),
    ("XACKDEL", |_| true),
    ("XINFO", |_| true),
    ("XIDMPRECORD", |_| true),
    ("TRIMSLOTS", |_| true),
    ("DUMP", |_| true),
    ("SORT", |_| true),
    ("HGETEX", |_| true),
    ("HSETEX", |_| true),
    ("MSET", has_many_pairs),
    ("MSETNX", has_many_pairs),
    ("MSETEX", has_many_pairs),
    ("SADD", |arguments| arguments.len() > 3),
    ("RESTORE", has_newer_payload),
    ("RESTORE-ASKING", has_newer_payload),
    ("ZUNION", has_count),
    ("ZINTER", has_count),
    ("ZUNIONSTORE", has_count),
    ("ZINTERSTORE", has_count),
];

/// Whether the semantics version may affect a command's result or its form in the change feed. `raw` is the command's
/// RESP array. Scripts are not covered.
pub fn depends_on_semantics(raw: &[u8]) -> bool {
    let name = name_of(raw);
    let Some((_, test)) = DIFFERENT.iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes())) else {
        return module_of(name).is_some();
    };
    resp::parse_stored(raw, &mut ArgumentRanges::default()).is_ok_and(test)
}

/// Whether a write may have another result under `Semantics::V2` than under `Semantics::V3`.
pub fn may_differ_with_v2(spec: &Spec, arguments: Arguments<'_>) -> bool {
    spec.origin.is_some() || spec.name.starts_with("RESTORE") && arguments.get(3).is_some_and(rdb::is_suggestions)
}

/// Whether a write can serve no blocked client, and is the same under all semantics.
pub fn is_plain_write(spec: &Spec) -> bool {
    static BY_ROW: std::sync::LazyLock<Vec<bool>> = std::sync::LazyLock::new(|| {
        let may_differ =
            |row: &Spec| DIFFERENT.iter().any(|(name, _)| *name == row.container_name().unwrap_or(row.name));
        rows().map(|row| matches!(group_of(row), Group::String | Group::Hash) && !may_differ(row)).collect()
    });
    BY_ROW.get(row_number(spec).number) == Some(&true)
}

/// Whether a command that is replayed from a Redis 8 log may succeed under `Semantics::V1`, but with a different result
/// than it had on Redis.
pub fn replays_wrongly_with_v1(raw: &[u8]) -> bool {
    let name = name_of(raw);
    ["XDELEX", "XACKDEL", "XIDMPRECORD"].iter().any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
}

/// Like [`resolve_with`], for a command in a log entry. The releases that have only `Semantics::V1` know no module.
pub fn resolve_under(
    semantics: Semantics,
    arguments: Arguments<'_>,
    other: impl FnOnce() -> Option<&'static Spec>,
) -> Result<&'static Spec, CommandError> {
    if semantics == Semantics::V1
        && let Some(module) = module_of(arguments.name())
    {
        return Err(CommandError::ModuleNeedsUpgrade(module));
    }
    resolve_with(arguments, other)
}

/// Whether a DUMP payload has an RDB type that only `Semantics::V2` restores.
pub fn payload_needs_v2(payload: &[u8]) -> bool {
    rdb::is_redis_8_stream(payload) || rdb::is_module_value(payload)
}

fn has_many_pairs(arguments: Arguments<'_>) -> bool {
    arguments.len() > 2 * crate::feed::LOOK_BACK_KEYS
}

/// The name of the module that adds a command.
fn module_of(command: &[u8]) -> Option<&'static str> {
    // Spare the core commands the lookup. A test checks that every command of a module has such a name.
    let has_prefix = matches!(command, [b'V' | b'v', ..] | [b'A' | b'a', b'R' | b'r', ..]);
    let spec = (has_prefix || command.contains(&b'.')).then(|| lookup(command))??;
    spec.origin.map(|origin| origin.module.name)
}

/// Extracts the command name from a RESP array. This runs for every write, so it avoids parsing the whole array.
fn name_of(raw: &[u8]) -> &[u8] {
    raw.split(|byte| *byte == b'\n').nth(2).and_then(|line| line.strip_suffix(b"\r")).unwrap_or_default()
}

fn has_any(arguments: Arguments<'_>, words: &[&str]) -> bool {
    arguments.iter().skip(2).any(|given| words.iter().any(|word| given.eq_ignore_ascii_case(word.as_bytes())))
}

fn has_stream_option(arguments: Arguments<'_>) -> bool {
    has_any(arguments, &["IDMP", "IDMPAUTO", "DELREF", "ACKED"])
}

fn has_count(arguments: Arguments<'_>) -> bool {
    has_any(arguments, &["COUNT"])
}

fn has_newer_payload(arguments: Arguments<'_>) -> bool {
    arguments.get(3).is_some_and(payload_needs_v2)
}
