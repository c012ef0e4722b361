//! Transactions on the same keys commit in groups, and keep their own outcomes.

use rustix::process::Signal;

use super::await_no_locks;
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::{Client, Server, Value, wait_for};
use crate::proxy::{PATIENT_MS, block, check, counter, proxied, receive, send};

const COUNT: &str = r#"EVAL "redis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])" 2 {a}n {b}n"#;

fn cluster(count: usize, replicas: usize) -> Nodes {
    let directives = [&format!("proxy-port {FREE_PORT}"), &format!("proxy-timeout {PATIENT_MS}"), "io-threads 1"];
    Nodes::create_with(count, replicas, &directives)
}

/// Clients whose proxy knows that these scripts need several shards, so that they enter a line at once.
fn clients(entry: &Server, lines: &[impl AsRef<str>]) -> Vec<Client> {
    let client = |line| {
        let mut client = proxied(entry);
        send(&mut client, &[line]);
        receive(&mut client);
        client
    };
    lines.iter().map(client).collect()
}

/// Each client sends its line at the same time. Returns the replies.
fn run_at_once(clients: &mut [Client], lines: &[impl AsRef<str>]) -> Vec<String> {
    clients.iter_mut().zip(lines).for_each(|(client, line)| send(client, &[line]));
    clients.iter_mut().map(receive).collect()
}

#[test]
fn each_member_of_a_group_runs_once_and_gets_its_own_reply() {
    let nodes = cluster(3, 0);
    let entry = &nodes.list[0];
    let failing = r#"EVAL "redis.call('get', KEYS[1]) return redis.call('lpop', KEYS[2])" 2 {a}n {b}n"#;
    let lines = [[COUNT, COUNT, failing, "MSET {a}m 1 {b}n2 1"]; 5].concat();
    let mut clients = clients(entry, &lines);
    check(&mut clients[1], &["SELECT 1 => OK"]);
    let mut counts = Vec::new();
    for round in 1..=20 {
        for (at, (reply, line)) in run_at_once(&mut clients, &lines).into_iter().zip(&lines).enumerate() {
            match *line {
                _ if at == 1 => assert_eq!(reply, round.to_string(), "it has a database of its own"),
                COUNT => counts.push(reply.parse::<u32>().expect("a count")),
                line if line == failing => assert!(reply.starts_with("-WRONGTYPE"), "{reply}"),
                _ => assert_eq!(reply, "OK"),
            }
        }
    }
    counts.sort_unstable();
    assert_eq!(counts, Vec::from_iter(11..=190));
    check(&mut proxied(&nodes.list[1]), &["MGET {a}n {b}n => [190 190]"]);
    assert!(counter(entry, "proxy_grouped_transactions") > 0);
    await_no_locks(&nodes);
}

#[test]
fn a_member_that_is_refused_or_killed_takes_no_other_along() {
    let nodes = cluster(3, 0);
    let entry = &nodes.list[0];
    let exempt =
        "EVAL \"#!lua flags=allow-oom\nredis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])\" 2 {a}n {b}n";
    let endless =
        r#"EVAL "redis.call('mget', KEYS[1], KEYS[2]) while redis.call('get', '{a}loop') do end" 2 {a}n {b}n"#;
    let lines = [exempt, exempt, COUNT, exempt, endless];
    let mut clients = clients(entry, &lines);
    let mut admin = proxied(entry);

    check(&mut admin, &["MSET {a}n 0 {b}n 0 => OK", "CONFIG SET maxmemory 1 => OK"]);
    for _ in 0..10 {
        let replies = run_at_once(&mut clients[..4], &lines);
        assert_eq!(
            replies.iter().map(|reply| reply.starts_with("-OOM")).collect::<Vec<_>>(),
            [false, false, true, false]
        );
    }
    check(&mut admin, &["CONFIG SET maxmemory 0 => OK", "MGET {a}n {b}n => [30 30]", "SET {a}loop 1 => OK"]);

    clients.iter_mut().zip(&lines).for_each(|(client, line)| send(client, &[line]));
    wait_for("a script to kill", || (admin.run("SCRIPT KILL") == Value::ok()).then_some(()));
    let replies: Vec<String> = clients.iter_mut().map(receive).collect();
    assert!(replies[4].contains("killed") && !replies[..4].concat().contains('-'), "{replies:?}");
    check(&mut admin, &["MGET {a}n {b}n => [34 34]"]);
}

#[test]
fn a_blocked_client_is_served_between_two_members() {
    let nodes = cluster(3, 0);
    let entry = &nodes.list[0];
    let push = r#"EVAL "redis.call('incr', KEYS[1]) return redis.call('rpush', KEYS[2], 'job')" 2 {a}n {b}queue"#;
    let delete = r#"EVAL "redis.call('incr', KEYS[1]) return redis.call('del', KEYS[2])" 2 {a}n {b}queue"#;
    let lines = [COUNT, push, delete];
    let mut clients = clients(entry, &lines);
    for _ in 0..10 {
        let mut worker = block(entry, &nodes.list[nodes.master_of(0, "{b}")], "BLPOP {b}queue 0");
        assert_eq!(run_at_once(&mut clients, &lines)[1..], ["1", "0"]);
        assert_eq!(receive(&mut worker), "[{b}queue job]");
    }
}

#[test]
fn wait_counts_the_write_of_a_member() {
    let mut nodes = cluster(6, 1);
    let entry = nodes.master_of(0, "{a}");
    let replica = nodes.replica_of(nodes.master_of(0, "{b}"));
    let lines = ["MSET {a} 1 {b} 1"; 8];
    let mut clients = clients(&nodes.list[entry], &lines);
    clients.iter_mut().for_each(|client| check(client, &["WAIT 1 0 => 1"]));
    nodes.list[replica].process().stop();
    run_at_once(&mut clients, &lines);
    assert_eq!(run_at_once(&mut clients, &["WAIT 1 100"; 8]), ["0"; 8]);
    run_at_once(&mut clients, &lines);
    nodes.list[replica].process().signal(Signal::CONT);
    assert_eq!(run_at_once(&mut clients, &["WAIT 1 0"; 8]), ["1"; 8]);
    assert!(counter(&nodes.list[entry], "proxy_grouped_transactions") > 0);
}
