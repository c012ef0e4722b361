//! A read that exceeds a limit of its context gives no reply, and never a partial one.

use std::collections::BTreeSet;

use commands::{Context, Handler, resolve, run_read, try_read};
use keyspace::Settings;
use resp::{ArgumentRanges, Protocol, Reply, parse_stored, write_command};

use crate::quoting::words;
use crate::support::Client;
use crate::{Step, scripts, steps};

/// Pairs of `steps_max` and `working_bytes_max`.
const LIMITS: [(usize, usize); 6] =
    [(0, usize::MAX), (1, usize::MAX), (4, usize::MAX), (usize::MAX, 0), (usize::MAX, 150), (usize::MAX, 400)];

/// Runs a read under each limit. Returns the name of the command if a limit has stopped it.
fn check(client: &Client, line: &str) -> Option<&'static str> {
    let mut bytes = Vec::new();
    let mut ranges = ArgumentRanges::new();
    write_command(&mut bytes, words(line));
    let arguments = parse_stored(&bytes, &mut ranges).unwrap();
    let spec = resolve(arguments).ok().filter(|spec| matches!(spec.handler, Handler::Read(_)) && !spec.is_query())?;
    let mut context = Context::of_entry(client.database, client.now_ms, 1);
    context.no_touch = true;
    let mut expected = Reply::new(Protocol::Resp3);
    run_read(spec, &client.keyspace, arguments, &context, &mut expected);
    let mut has_stopped = false;
    for limits in LIMITS {
        (context.steps_max, context.working_bytes_max) = limits;
        context.restart();
        let mut reply = Reply::new(Protocol::Resp3);
        let is_done = try_read(spec, &client.keyspace, arguments, &context, &mut reply);
        assert!(reply.as_bytes() == if is_done { expected.as_bytes() } else { b"" }, "{line:.80} with {limits:?}");
        has_stopped |= !is_done;
    }
    has_stopped.then_some(spec.name)
}

#[test]
fn the_reads_of_all_golden_scripts_are_complete_or_stop() {
    let mut stopped = BTreeSet::new();
    for path in scripts() {
        let mut client = Client::new(Settings::new([7, 11]));
        for step in steps(&path) {
            let Step::Call { line, .. } = step else { continue };
            stopped.extend(check(&client, &line));
            client.call(&words(&line));
        }
    }
    for name in [
        "KEYS",
        "SCAN",
        "SSCAN",
        "SINTERCARD",
        "ZUNION",
        "GEOSEARCH",
        "SORT_RO",
        "XRANGE",
        "JSON.GET",
        "TS.RANGE",
        "ARGREP",
        "VSIM",
    ] {
        assert!(stopped.contains(name), "no limit has stopped {name}");
    }
}

#[test]
fn a_search_stops_only_if_its_first_steps_find_no_answer() {
    let mut client = Client::new(Settings::new([7, 11]));
    let numbers = (0..200).map(|number| number.to_string()).collect::<Vec<_>>().join(" ");
    for line in [&format!("RPUSH list {numbers}"), &format!("SADD set {numbers}"), "SETBIT bits 100000 1"] {
        client.call(&words(line));
    }
    for line in ["LPOS list 0", "LPOS list 199 RANK -1", "BITPOS bits 0", "SINTERCARD 2 set set LIMIT 1"] {
        assert_eq!(check(&client, line), None, "{line}");
    }
    for line in ["LPOS list 199", "LPOS list 0 COUNT 0", "BITPOS bits 1", "SINTERCARD 2 set set LIMIT 100"] {
        assert!(check(&client, line).is_some(), "{line}");
    }
}

#[test]
fn a_slow_pattern_stops_a_read_of_one_element() {
    let mut client = Client::new(Settings::new([7, 11]));
    let long = "a".repeat(2000);
    for line in ["SET # 1", "SADD set #", "HSET hash # 1", "ZADD zset 1 #", "ARSET array 0 #"] {
        client.call(&words(&line.replace('#', &long)));
    }
    let is_brief = |line: &str| {
        let mut bytes = Vec::new();
        let mut ranges = ArgumentRanges::new();
        write_command(&mut bytes, words(line));
        let arguments = parse_stored(&bytes, &mut ranges).unwrap();
        let mut context = Context::of_entry(0, client.now_ms, 1);
        let mut reply = Reply::new(Protocol::Resp3);
        commands::try_brief_read(resolve(arguments).unwrap(), &client.keyspace, arguments, &mut context, &mut reply)
    };
    for command in [
        "KEYS",
        "SCAN 0 MATCH",
        "SSCAN set 0 MATCH",
        "HSCAN hash 0 MATCH",
        "ZSCAN zset 0 MATCH",
        "ARGREP array - + GLOB",
    ] {
        assert!(is_brief(&format!("{command} *aab")), "{command}");
        assert!(!is_brief(&format!("{command} *{}b", &long[..1000])), "{command}");
    }
}
