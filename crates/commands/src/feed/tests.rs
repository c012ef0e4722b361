use keyspace::Settings;
use resp::{ArgumentRanges, Protocol, Reply, parse_stored};

use super::*;

const NOW_MS: u64 = 1_700_000_000_000;

/// Runs commands as one log entry does, and returns what is propagated for each. A line `+n` advances the clock by n
/// ms.
fn propagated(protocol: Protocol, semantics: Semantics, lines: &[&str]) -> Vec<String> {
    let (mut keyspace, mut encoder) = (Keyspace::new(Settings::new([7, 11])), FeedEncoder::default());
    let mut now_ms = NOW_MS;
    keyspace.track_changes(true);
    lines.iter().map(|line| propagate(&mut keyspace, &mut encoder, &mut now_ms, (protocol, semantics), line)).collect()
}

fn propagate(
    keyspace: &mut Keyspace,
    encoder: &mut FeedEncoder,
    now_ms: &mut u64,
    (protocol, semantics): (Protocol, Semantics),
    line: &str,
) -> String {
    if let Some(ms) = line.strip_prefix('+') {
        *now_ms += ms.parse::<u64>().unwrap();
        keyspace.remove_expired(*now_ms, 100);
        let effects = keyspace.take_effects();
        encoder.propagate_removed(keyspace, &Context::of_entry(0, *now_ms, 1), &effects.touched, &effects.expired);
    } else {
        let (mut raw, mut ranges) = (Vec::new(), ArgumentRanges::default());
        write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
        let arguments = parse_stored(&raw, &mut ranges).unwrap();
        let spec = crate::resolve(arguments).unwrap();
        let (mut context, mut reply) = (Context::of_entry(0, *now_ms, 1), Reply::new(protocol));
        context.semantics = semantics;
        crate::run_write(spec, keyspace, arguments, &context, &mut reply);
        let effects = keyspace.take_effects();
        let (touched, expired) = (&effects.touched, &effects.expired);
        encoder.propagate(
            keyspace,
            &Change { spec, arguments, context: &context, reply: reply.as_bytes(), touched, expired },
        );
    }
    encoder.end();
    shown(&encoder.take())
}

/// Formats a stream of commands as readable text.
fn shown(mut stream: &[u8]) -> String {
    let mut lines = Vec::new();
    while !stream.is_empty() {
        let mut ranges = ArgumentRanges::default();
        let command = parse_stored(stream, &mut ranges).unwrap();
        let words: Vec<String> = command.iter().map(|word| word.escape_ascii().to_string()).collect();
        lines.push(words.join(" "));
        stream = &stream[command.raw().len()..];
    }
    lines.join("; ")
}

/// Checks that each command is propagated as expected.
fn check(cases: &[(&str, &str)]) {
    check_under(Semantics::V1, cases);
    check_under(Semantics::V2, cases);
}

fn check_under(semantics: Semantics, cases: &[(&str, &str)]) {
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let lines: Vec<&str> = cases.iter().map(|(line, _)| *line).collect();
        for ((line, expected), actual) in cases.iter().zip(propagated(protocol, semantics, &lines)) {
            assert_eq!(actual.strip_prefix("SELECT 0; ").unwrap_or(&actual), *expected, "{line}");
        }
    }
}

#[test]
fn what_depends_on_the_data_alone_is_propagated_verbatim() {
    check(&[
        ("rpush l a b c", "rpush l a b c"),
        ("INCRBY n 5", "INCRBY n 5"),
        ("LPOP none", ""),
        ("LSET l 9 x", ""),
        ("SADD s a", "SADD s a"),
        ("SADD s a", ""),
        ("RENAME l m", "RENAME l m"),
        ("FLUSHDB", "FLUSHDB"),
        ("FLUSHDB ASYNC", "FLUSHDB ASYNC"),
        ("FLUSHDB LATER", ""),
    ]);
}

#[test]
fn ttls_are_propagated_as_expiry_times() {
    check(&[
        ("SET k v EX 10", "SET k v PXAT 1700000010000"),
        ("APPEND k w", "APPEND k w"),
        ("EXPIRE k 20", "PEXPIREAT k 1700000020000"),
        ("GETEX k PERSIST", "PERSIST k"),
        ("EXPIRE k -1", "DEL k"),
        ("SET n 1.5", "SET n 1.5"),
        ("INCRBYFLOAT n 1", "SET n 2.5"),
        ("SETEX one 1 v", "SET one v PXAT 1700000001000"),
        ("SETEX two 1 v", "SET two v PXAT 1700000001000"),
        ("SET later v PX 1001", "SET later v PXAT 1700000001001"),
        ("+1000", "DEL two one"),
    ]);
}

#[test]
fn a_pop_is_propagated_with_what_it_has_popped() {
    check(&[
        ("RPUSH l a b c d e f", "RPUSH l a b c d e f"),
        ("BLPOP none l 0", "LPOP l 1"),
        ("BRPOP l 0", "RPOP l 1"),
        ("LMPOP 2 none l RIGHT COUNT 2", "RPOP l 2"),
        ("BLMOVE l m LEFT RIGHT 0", "LMOVE l m LEFT RIGHT"),
        ("BRPOPLPUSH l m 0", "RPOPLPUSH l m"),
        ("BLPOP l 0", ""),
        ("ZADD z 1 a 2 b 3 c 4 d", "ZADD z 1 a 2 b 3 c 4 d"),
        ("BZPOPMAX z 0", "ZPOPMAX z 1"),
        ("ZMPOP 1 z MIN COUNT 2", "ZPOPMIN z 2"),
        ("SADD s a", "SADD s a"),
        ("SPOP s", "DEL s"),
    ]);
    let spop = propagated(Protocol::Resp3, Semantics::V2, &["SADD s a b c", "SPOP s 2", "SPOP s"]);
    assert!(spop[1].starts_with("SREM s ") && spop[1].len() == "SREM s a b".len(), "{spop:?}");
}

#[test]
fn everything_else_is_propagated_by_its_value() {
    check(&[
        ("SADD a 1 2 3", "SADD a 1 2 3"),
        ("SADD b 2", "SADD b 2"),
        ("SDIFFSTORE d a b", "MULTI; DEL d; SADD d 1 3; EXEC"),
        ("SINTERSTORE d a none", "DEL d"),
        ("ZUNIONSTORE z 2 a b", "MULTI; DEL z; ZADD z 1 1 1 3 2 2; EXEC"),
        ("SORT a DESC STORE l", "MULTI; DEL l; RPUSH l 3 2 1; EXEC"),
        ("SETRANGE t 1 x", "SETRANGE t 1 x"),
        ("MSET x 1 y 2", "MULTI; SET x 1; SET y 2; EXEC"),
    ]);
}

#[test]
fn fields_are_propagated_with_their_expiry_times() {
    check(&[
        ("HSET h f 1 g 2 i 3", "HSET h f 1 g 2 i 3"),
        ("HINCRBYFLOAT h f 0.5", "HSET h f 1.5"),
        ("HEXPIRE h 1 FIELDS 2 f none", "HDEL h none; HPEXPIREAT h 1700000001000 FIELDS 1 f"),
        ("HINCRBYFLOAT h f 1", "HSET h f 2.5; HPEXPIREAT h 1700000001000 FIELDS 1 f"),
        ("HGETDEL h FIELDS 1 g", "HDEL h g"),
        ("+1000", "HDEL h f"),
        ("HGETDEL h FIELDS 1 i", "DEL h"),
    ]);
}

#[test]
fn streams_are_propagated_with_their_ids_and_deliveries() {
    check_under(
        Semantics::V1,
        &[
            ("XADD s * f v", "XADD s 1700000000000-0 f v"),
            ("XADD s MAXLEN ~ 1 * f v", "MULTI; XADD s 1700000000000-1 f v; XTRIM s MAXLEN = 2; EXEC"),
            ("XGROUP CREATE s g 0 ENTRIESREAD 0", "XGROUP CREATE s g 0"),
            (
                "XREADGROUP GROUP g c COUNT 1 STREAMS s >",
                "XCLAIM s g c 0 1700000000000-0 TIME 1700000000000 RETRYCOUNT 1 FORCE JUSTID LASTID 1700000000000-0",
            ),
            (
                "XREADGROUP GROUP g d NOACK STREAMS s >",
                "MULTI; XGROUP CREATECONSUMER s g d; XGROUP SETID s g 1700000000000-1; EXEC",
            ),
            (
                "XAUTOCLAIM s g d 0 0",
                "MULTI; XGROUP CREATECONSUMER s g d; \
             XCLAIM s g d 0 1700000000000-0 TIME 1700000000000 RETRYCOUNT 2 FORCE JUSTID LASTID 1700000000000-1; EXEC",
            ),
            ("XACK s g 1700000000000-0", "XACK s g 1700000000000-0"),
            ("XTRIM s MAXLEN 0", "XTRIM s MAXLEN = 0"),
            (
                "XCLAIM s g d 0 1-1 LASTID 1800000000000-0",
                "MULTI; XGROUP CREATECONSUMER s g d; XGROUP SETID s g 1800000000000-0; XACK s g 1-1; EXEC",
            ),
            ("XGROUP SETID s g 0 ENTRIESREAD 1", "XGROUP SETID s g 0"),
            ("XSETID s 1800000000000-0 ENTRIESADDED 9", "XSETID s 1800000000000-0"),
        ],
    );
}

#[test]
fn counters_and_idempotent_ids_are_propagated_under_the_second_semantics() {
    check_under(
        Semantics::V2,
        &[
            ("XADD s IDMP p 1 * f v", "XADD s 1700000000000-0 f v; XIDMPRECORD s p 1 1700000000000-0"),
            ("XADD s IDMP p 1 * f v", ""),
            ("XGROUP CREATE s g 0 ENTRIESREAD 0", "XGROUP CREATE s g 0 ENTRIESREAD 0"),
            (
                "XREADGROUP GROUP g c NOACK STREAMS s >",
                "MULTI; XGROUP CREATECONSUMER s g c; XGROUP SETID s g 1700000000000-0 ENTRIESREAD 1; EXEC",
            ),
        ],
    );
}

#[test]
fn what_belongs_together_is_propagated_as_a_transaction() {
    let mut encoder = FeedEncoder::default();
    encoder.push(3, ["SET", "a", "1"]);
    let mark = encoder.mark();
    encoder.push(4, ["SET", "b", "1"]);
    encoder.roll_back(mark);
    encoder.end();
    encoder.push(3, ["SET", "c", "1"]);
    encoder.push(5, ["SET", "d", "1"]);
    encoder.end();
    encoder.ping();
    encoder.begin_entry();
    encoder.push(5, ["DEL", "d"]);
    encoder.end();
    let expected = "SELECT 3; SET a 1; MULTI; SET c 1; SELECT 5; SET d 1; EXEC; PING; SELECT 5; DEL d";
    assert_eq!(shown(&encoder.take()), expected);
}

#[test]
fn a_key_may_be_named_fields() {
    check_under(Semantics::V2, &[("HSETEX fields FIELDS 1 a b", "HSET fields a b")]);
}

#[test]
fn a_command_that_repeats_a_name_does_not_repeat_its_value() {
    let last = |lines: &[&str]| propagated(Protocol::Resp2, Semantics::V2, lines).pop().unwrap();
    assert_eq!(last(&["HSETEX h FIELDS 3 f 1 f 2 f value"]).matches("value").count(), 1);
    let others: String = (0..100).map(|number| format!("{number} x ")).collect();
    assert_eq!(last(&[&format!("MSET k 1 {others}k value")]).matches("value").count(), 1);
    let claim = format!("XCLAIM s g {} 0 {}FORCE JUSTID", "c".repeat(1 << 16), "1 ".repeat(5000));
    for line in
        [&claim, "XREADGROUP GROUP g c COUNT 1 STREAMS s s > >", "XREADGROUP GROUP other c GROUP g c STREAMS s >"]
    {
        assert!(last(&["XADD s 1 f v", "XADD s 2 f v", "XGROUP CREATE s g 0", line]).contains("RESTORE s"));
    }
}
