//! Pipelines with MULTI and PUBLISH, on the normal port and on a proxy port.

use super::{KEYS, check, cluster_with_sidecar, counter, proxied, roles, send, trio};
use crate::harness::{Client, Server, Value, wait_for};

const ROUNDS: u64 = 40;

/// Repeats lines, with `#` as the number of the round.
fn rounds(lines: &[&str]) -> Vec<String> {
    (1..=ROUNDS).flat_map(|round| lines.iter().map(move |line| line.replace('#', &round.to_string()))).collect()
}

fn subscribe(mut client: Client, pattern: &str) -> Client {
    assert_eq!(client.run(&format!("PSUBSCRIBE {pattern}")).elements()[2], Value::Integer(1));
    client
}

fn expect_messages(subscriber: &mut Client, messages: &[&str]) {
    for message in rounds(messages) {
        assert_eq!(subscriber.reply().expect("a message").elements()[3].text(), message);
    }
}

#[test]
fn transactions_and_messages_share_entries() {
    let trio = trio();
    let [master, entry, _] = roles(&trio).map(|at| &trio.nodes[at]);
    let subscriber = &mut subscribe(master.client(), "news");
    wait_for("a counted subscriber", || (proxied(entry).run("PUBSUB NUMPAT") == Value::Integer(1)).then_some(()));
    let pipeline = rounds(&[
        "INCR a => #",
        "PUBLISH news a# => 1",
        "MULTI => OK",
        "INCR b => QUEUED",
        "EXEC => [#]",
        "GET b => #",
        "MULTI => OK",
        "PUBLISH news c# => QUEUED",
        "INCR c => QUEUED",
        "EXEC => [1 #]",
    ]);
    for client in &mut [master.client(), proxied(entry)] {
        let before = counter(master, "raft_commit_index");
        check(client, &pipeline);
        let entries = counter(master, "raft_commit_index") - before;
        assert!(entries < ROUNDS / 2, "{entries} entries");
        expect_messages(subscriber, &["a#", "c#"]);
        check(client, &["DEL a b c => 3"]);
        failed_and_muted_commands_keep_their_places(client);
    }
}

fn failed_and_muted_commands_keep_their_places(client: &mut Client) {
    let nested = "MULTI => -ERR Command 'multi' not allowed inside a transaction";
    let aborted = "EXEC => -EXECABORT Transaction discarded because of previous errors.";
    check(client, &["SET d 1 => OK", "MULTI => OK", "INCR d => QUEUED", nested, aborted, "GET d => 1"]);
    check(client, &["INCR d => 2", "MULTI => OK", "INCR d => QUEUED", "DISCARD => OK", "GET d => 2"]);
    send(client, &["CLIENT REPLY OFF", "INCR d", "PUBLISH other 1", "MULTI", "INCR d", "PUBLISH other 2", "EXEC"]);
    send(client, &["WATCH d", "INCR d", "MULTI", "INCR d", "EXEC"]);
    check(client, &["CLIENT REPLY ON => OK", "GET d => 5"]);
}

#[test]
fn a_pipeline_runs_whole_if_its_client_closes_without_reading() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let pipeline: Vec<String> = (0..400).map(|number| format!("SET k{number} 1")).collect();
    for connect in [&|| proxied(&nodes.list[0]), &|| sidecar.client()] as [&dyn Fn() -> Client; 2] {
        let observer = &mut connect();
        check(observer, &["FLUSHALL => OK"]);
        send(&mut connect(), &pipeline);
        wait_for("all keys", || (observer.run("DBSIZE") == Value::Integer(400)).then_some(()));
    }
}

#[test]
fn muted_transactions_publish_while_results_are_recorded() {
    let server = Server::start(&["--disconnect-when-unavailable", "yes"]);
    let transaction = "MULTI\r\nINCR k\r\nPUBLISH c x\r\nEXEC\r\n";
    let pipeline = format!("CLIENT REPLY OFF\r\nECHO {}\r\n{transaction}PING\r\n{transaction}", "x".repeat(200));
    let client = &mut server.client();
    client.send(pipeline.as_bytes()).expect("the server reads");
    check(client, &["CLIENT REPLY ON => OK", "GET k => 2"]);
}

#[test]
fn messages_keep_their_order_among_events_and_messages_of_scripts() {
    let server = Server::start(&[]);
    let subscriber = &mut subscribe(server.client(), "*");
    let client = &mut server.client();
    let script = r#"EVAL "redis.call('incr', 'n') return redis.call('publish', 'news', ARGV[1])" 0 script# => 1"#;
    let pipeline = rounds(&["SET key# 1 => OK", "PUBLISH news plain# => 1", script]);
    check(client, &pipeline);
    expect_messages(subscriber, &["plain#", "script#"]);
    check(client, &["CONFIG SET notify-keyspace-events E$ => OK"]);
    check(client, &rounds(&["SET key# 1 => OK", "PUBLISH news plain# => 1"]));
    expect_messages(subscriber, &["key#", "plain#"]);
}

#[test]
fn transactions_of_a_pipeline_keep_their_order_across_shards() {
    let (_nodes, sidecar) = cluster_with_sidecar(&[]);
    let [first, second, _] = KEYS;
    let transactions = [
        (format!("INCR {first}"), "#"),
        (format!("INCR {first}other"), "#"),
        (format!(r#"EVAL "return redis.call('incr', '{second}')" 1 {first}"#), "#"),
        (format!("INCRBY {second} 0"), "#"),
        (format!("MSET {first}other # {second}other #"), "OK"),
    ];
    let lines = transactions.map(|(command, reply)| {
        ["MULTI => OK".to_owned(), format!("{command} => QUEUED"), format!("EXEC => [{reply}]")]
    });
    let lines: Vec<&str> = lines.iter().flatten().map(String::as_str).collect();
    check(&mut sidecar.client(), &rounds(&lines)[..5 * lines.len()]);
}
