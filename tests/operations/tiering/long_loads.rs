//! No write, transaction or pipeline stops its shard for long while it loads cold values.

use super::memory_cap::write;
use super::{LIMIT, await_limit, number, pipeline};
use crate::harness::nodes::Nodes;
use crate::harness::{Client, Server, Value, wait_for};

/// So many elements of [`BODY_BYTES`] have more chunks than a write may visit without an evaluation.
const COUNT: usize = 9000;
const BODY_BYTES: usize = 4200;

fn start() -> Server {
    Server::start(&[LIMIT[0], LIMIT[1], "--cold-load-timeout", "1"])
}

/// Waits until the shard has enough cold data to count its loads.
fn await_cold_data(server: &Server) {
    wait_for("cold data", || (number(server, "cairn_cold_bytes") > 33 << 20).then_some(()));
}

fn is_timed_out(reply: &Value) -> bool {
    reply.is_error("") && reply.text().contains("cold-load-timeout")
}

/// Lifts the timeout, and returns the first reply to `line` that is no refusal.
fn run_without_timeout(client: &mut Client, line: &str) -> Value {
    assert_eq!(client.run("CONFIG SET cold-load-timeout 0"), Value::ok());
    wait_for("the new timeout", || Some(client.run(line)).filter(|reply| !is_timed_out(reply)))
}

#[test]
fn a_search_through_a_cold_list_is_refused_as_a_whole() {
    let server = start();
    let mut client = server.client();
    let push = format!("RPUSH jobs{}", format!(" {} done", "x".repeat(BODY_BYTES)).repeat(100));
    (0..COUNT / 100).for_each(|_| write(&mut client, &push));
    await_cold_data(&server);

    assert!(is_timed_out(&client.run("LREM jobs 0 done")));
    let script = b"redis.call('SET', 'mark', 1) return redis.pcall('LREM', 'jobs', 0, 'done')";
    assert!(is_timed_out(&client.call(&[b"EVAL", script, b"2", b"mark", b"jobs"])));
    let lines = ["MULTI", "RENAME jobs old", "LREM old 0 done", "EXEC", "EXISTS mark old", "LLEN jobs"];
    let replies = pipeline(&mut client, &lines.map(String::from));
    assert!(is_timed_out(&replies[3]) && replies[3].is_error("EXECABORT"), "{replies:?}");
    assert_eq!(replies[4..], [0, 2 * COUNT as i64].map(Value::Integer));

    assert_eq!(client.run("LREM jobs 5 done"), Value::Integer(5), "a few loads are never refused");
    assert_eq!(run_without_timeout(&mut client, "LREM jobs 0 done"), Value::Integer(COUNT as i64 - 5));
}

#[test]
fn a_write_all_over_a_cold_stream_is_refused_as_a_whole() {
    let server = start();
    let mut client = server.client();
    assert_eq!(client.run("XGROUP CREATE jobs g 0 MKSTREAM"), Value::ok());
    let body = "x".repeat(BODY_BYTES);
    for first in (1..=COUNT).step_by(100) {
        let mut lines = Vec::from_iter((first..first + 100).map(|n| format!("XADD jobs {n} body {body}")));
        lines.push("XREADGROUP GROUP g first COUNT 100 STREAMS jobs >".to_owned());
        assert!(!pipeline(&mut client, &lines).iter().any(|reply| reply.is_error("")));
    }
    await_cold_data(&server);

    let before = client.run("DEBUG DIGEST");
    let ids: String = (1..=COUNT).map(|n| format!(" {n}")).collect();
    for line in [
        format!("XCLAIM jobs g second 0{ids}"),
        format!("XAUTOCLAIM jobs g second 0 0 COUNT {COUNT} JUSTID"),
        format!("XREADGROUP GROUP g first COUNT {COUNT} STREAMS jobs 0"),
        format!("XDEL jobs{ids}"),
        format!("XACKDEL jobs g IDS {COUNT}{ids}"),
        "XTRIM jobs MAXLEN 0 DELREF".to_owned(),
    ] {
        assert!(is_timed_out(&client.run(&line)), "{line:.50}");
    }
    assert_eq!(client.run("DEBUG DIGEST"), before);
    let owners = client.run("XPENDING jobs g").elements()[3].clone();
    assert_eq!(owners.elements(), [Value::Array(vec![Value::bulk("first"), Value::bulk(&COUNT.to_string())])]);
    assert_eq!(run_without_timeout(&mut client, "XTRIM jobs MAXLEN 0 DELREF"), Value::Integer(COUNT as i64));
    assert_eq!(client.run("XPENDING jobs g").elements()[0], Value::Integer(0));
}

#[test]
fn a_pipeline_over_large_cold_values_is_logged_in_slices() {
    const KEY_COUNT: u64 = 80;
    const LENGTH: i64 = 2 << 20;
    let server = start();
    let mut client = server.client();
    (0..KEY_COUNT).for_each(|n| write(&mut client, &format!("SETRANGE k{n} {} x", LENGTH - 1)));
    await_limit(&server);
    let writes = Vec::from_iter((0..KEY_COUNT).map(|n| format!("SETBIT k{n} 0 1")));

    let transaction = [&["MULTI".to_owned()], &writes[..], &["EXEC".to_owned()]].concat();
    assert!(pipeline(&mut client, &transaction).last().is_some_and(is_timed_out));
    let repeated = [&transaction[..1], &vec!["SETBIT k0 1 1".to_owned(); 100], &["EXEC".to_owned()]].concat();
    assert_eq!(pipeline(&mut client, &repeated)[101].elements().len(), 100, "a value counts once");
    await_limit(&server);

    let first_index = number(&server, "raft_applied_index");
    assert!(pipeline(&mut client, &writes).iter().all(|old_bit| *old_bit == Value::Integer(0)));
    assert!(number(&server, "raft_applied_index") >= first_index + KEY_COUNT / 20);
}

#[test]
fn a_transaction_across_shards_is_refused_by_the_size_of_its_cold_values() {
    let nodes = Nodes::create_with(3, 0, &["proxy-port FREE-PORT", "maxmemory-resident 2mb", "cold-load-timeout 1"]);
    let owner = nodes.master_of(0, "t");
    let elsewhere = ["a", "b", "c"].into_iter().find(|key| nodes.master_of(0, key) != owner).expect("three shards");
    let mut proxy = Client::connect(nodes.proxy_port(owner));
    (0..20).for_each(|n| write(&mut proxy, &format!("SETRANGE {{t}}{n} {} x", 2 << 20)));
    await_cold_data(&nodes.list[owner]);
    let mut lines = vec!["MULTI".to_owned(), format!("SET {elsewhere} 1")];
    lines.extend((0..20).map(|n| format!("SETBIT {{t}}{n} 0 1")).chain(["EXEC".to_owned()]));
    assert!(pipeline(&mut proxy, &lines).last().is_some_and(is_timed_out));
    assert_eq!(proxy.run(&format!("EXISTS {elsewhere}")), Value::Integer(0));
}
