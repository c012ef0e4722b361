//! Blocked clients that leave, and when the others are served.

use rustix::process::Signal;

use super::{KEYS, check, cluster_with_sidecar, counter, proxied, receive, roles, send, trio};
use crate::harness::{Client, Server, wait_for, wire};

/// Sends a blocking command, and waits until `master` has blocked it. No other client may be blocked there.
fn block(mut client: Client, master: &Server, line: &str) -> Client {
    wait_for("no blocked client", || (counter(master, "total_blocking_keys") == 0).then_some(()));
    send(&mut client, &[line]);
    wait_for("a blocked client", || (counter(master, "total_blocking_keys") > 0).then_some(()));
    client
}

#[test]
fn no_element_is_popped_for_a_client_that_has_left() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let (master, producer) = (&nodes.list[0], &mut nodes.client(0));
    check(producer, &["XGROUP CREATE {b}stream group $ MKSTREAM => OK"]);
    // The worker's node reads this input before it finds the close.
    let later = wire::encode(&[b"ECHO", &[0; 30_000]]);
    for round in 1..=20 {
        let add = format!("XADD {{b}}stream {round}-0 f v => {round}-0");
        let read = format!("XREADGROUP GROUP group other STREAMS {{b}}stream > => [[{{b}}stream [[{round}-0 [f v]]]]]");
        for (wait, push, take) in [
            ("BLPOP {b} 0", "RPUSH {b} job => 1", "LPOP {b} => job"),
            ("BLMOVE {b} {b}taken LEFT LEFT 0", "RPUSH {b} job => 1", "LPOP {b} => job"),
            ("BLPOP {b} 0", r#"EVAL "return redis.call('rpush', '{b}', 'job')" 1 {b}other => 1"#, "LPOP {b} => job"),
            ("BZPOPMIN {b} 0", "ZADD {b} 1 job => 1", "ZPOPMIN {b} => [job 1]"),
            ("XREADGROUP GROUP group worker BLOCK 0 STREAMS {b}stream >", &add, &read),
        ] {
            let client = if round % 4 == 3 { sidecar.client() } else { proxied(&nodes.list[round % 4]) };
            let mut worker = block(client, master, wait);
            worker.send(&later).expect("it is connected");
            drop(worker);
            check(producer, &[push]);
            wait_for("a closed connection", || (counter(master, "total_blocking_keys") == 0).then_some(()));
            check(producer, &[take]);
        }
    }
}

#[test]
fn no_element_is_popped_for_a_client_that_leaves_during_a_failover() {
    const WORKER_COUNT: u64 = 40;
    let trio = trio();
    for round in 0..3 {
        let [master, first, second] = roles(&trio).map(|at| &trio.nodes[at]);
        let queue = |number| format!("queue:{round}:{number}");
        let mut workers: Vec<Client> = (0..=WORKER_COUNT).map(|_| proxied(first)).collect();
        (0..).zip(&mut workers).for_each(|(number, worker)| send(worker, &[format!("BLPOP {} 0", queue(number))]));
        wait_for("blocked clients", || (counter(master, "total_blocking_keys") > WORKER_COUNT).then_some(()));
        let (producer, mut staying) = (&mut proxied(second), workers.pop().expect("a worker"));
        check(&mut master.client(), &["FAILOVER => OK"]);
        for (number, worker) in (0..).zip(workers) {
            drop(worker);
            check(producer, &[format!("RPUSH {} job => 1", queue(number))]);
        }
        wait_for("a new master", || (master.info("role") == "slave").then_some(()));
        check(producer, &[format!("RPUSH {} job => 1", queue(WORKER_COUNT))]);
        assert_eq!(receive(&mut staying), format!("[{} job]", queue(WORKER_COUNT)));
        (0..WORKER_COUNT).for_each(|number| check(producer, &[format!("LLEN {} => 1", queue(number))]));
    }
}

#[test]
fn a_client_that_closes_its_side_loses_only_a_command_that_blocks() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let observer = &mut proxied(&nodes.list[0]);
    let ready = ["RPUSH {b} 1 2", "XADD {b}stream 1-0 f v"];
    for connect in [&|| proxied(&nodes.list[0]), &|| sidecar.client()] as [&dyn Fn() -> Client; 2] {
        for (line, expected) in [
            ("XREAD BLOCK 0 STREAMS {b}stream 0", Some("[[{b}stream [[1-0 [f v]]]]]")),
            ("WAIT 0 0", Some("0")),
            ("XREAD BLOCK 0 STREAMS {a} {b}stream 0 0", Some("[[{b}stream [[1-0 [f v]]]]]")),
            ("XREAD BLOCK 0 STREAMS {a} {c} 0 0", None),
            ("WAIT 5 0", None),
        ] {
            check(observer, &["FLUSHALL => OK"]);
            let client = &mut connect();
            send(client, &[ready[0], ready[1], line, "SET later 1"]);
            client.close_output();
            for reply in ["2", "1-0"].into_iter().chain(expected.into_iter().flat_map(|reply| [reply, "OK"])) {
                assert_eq!(receive(client), reply, "{line}");
            }
            assert_eq!(client.until_closed().expect("a close"), b"", "{line}");
            check(observer, &[format!("EXISTS later => {}", u8::from(expected.is_some()))]);
        }
    }
}

#[test]
fn a_pop_behind_a_waiting_command_is_refused_once_its_client_has_closed_its_side() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let (producer, paused) = (&mut nodes.client(0), &mut nodes.client(2));
    for connect in [&|| proxied(&nodes.list[0]), &|| sidecar.client()] as [&dyn Fn() -> Client; 2] {
        for pop in ["BLPOP {b} 0", "BLPOP {c} {b} 0"] {
            check(paused, &["CLIENT PAUSE 60000 WRITE => OK"]);
            let worker = &mut connect();
            send(worker, &["SET {a} 1", pop]);
            worker.close_output();
            check(producer, &["RPUSH {b} job => 1"]);
            check(paused, &["CLIENT UNPAUSE => OK"]);
            assert_eq!([receive(worker), receive(worker)], ["OK", "-UNBLOCKED the client has closed its connection"]);
            check(producer, &["LPOP {b} => job"]);
        }
    }
}

#[test]
fn a_silent_proxy_gets_no_element_until_it_answers_again() {
    let (nodes, mut sidecar) = cluster_with_sidecar(&[]);
    let (master, producer) = (&nodes.list[0], &mut nodes.client(0));
    let queue = KEYS[0];
    let leaving = block(sidecar.client(), master, &format!("BLPOP {queue} 0"));
    let mut staying = sidecar.client();
    send(&mut staying, &[format!("BLPOP {queue} {queue}other 0")]);
    wait_for("two blocked clients", || (counter(master, "total_blocking_keys") == 2).then_some(()));
    sidecar.process().stop();
    drop(leaving);
    check(producer, &[format!("RPUSH {queue} first => 1"), format!("RPUSH {queue} second => 2")]);
    sidecar.process().signal(Signal::CONT);
    assert_eq!(receive(&mut staying), format!("[{queue} first]"));
    check(producer, &[format!("LPOP {queue} => second")]);
}

#[test]
fn a_client_that_is_blocked_on_several_shards_is_served_before_the_next_command() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let script = r#"EVAL "return redis.call('rpush', KEYS[1], 'x')" 1 {b} => 1"#;
    let cases: [(&str, &[&str], &str); 8] = [
        ("BLPOP {a} {b} 0", &["RPUSH {b} x => 1", "DEL {b} => 0"], "[{b} x]"),
        ("BLPOP {a} {b} 0", &["LPUSH {b} x => 1", "LPUSH {b} y => 1", "LPOP {b} => y"], "[{b} x]"),
        ("BLPOP {a} {b} 0", &[script, "LLEN {b} => 0"], "[{b} x]"),
        ("BLPOP {a} {b} 0", &["MULTI => OK", "RPUSH {b} x => QUEUED", "EXEC => [1]", "DEL {b} => 0"], "[{b} x]"),
        ("BLPOP {a} {b} 0", &["RPUSH {b}2 x => 1", "BLMOVE {b}2 {b} LEFT LEFT 0 => x", "DEL {b} => 0"], "[{b} x]"),
        ("BLMOVE {b} {a}taken LEFT LEFT 0", &["RPUSH {b} x => 1", "DEL {b} => 0"], "x"),
        ("BZPOPMIN {a} {b} 0", &["ZADD {b} 1 x => 1", "DEL {b} => 0"], "[{b} x 1]"),
        ("XREAD BLOCK 0 STREAMS {a} {b} $ $", &["XADD {b} 1 f v => 1-0", "DEL {b} => 1"], "[[{b} [[1-0 [f v]]]]]"),
    ];
    let serve = |writer: &mut Client, (wait, steps, reply): (&str, &[&str], &str)| {
        let mut waiter = block(proxied(&nodes.list[1]), &nodes.list[0], wait);
        check(writer, steps);
        assert_eq!(receive(&mut waiter), reply, "{steps:?}");
    };
    for mut writer in [nodes.client(0), sidecar.client()] {
        cases.into_iter().for_each(|case| serve(&mut writer, case));
    }
    // The longer write makes its shard the deciding one.
    for other in ["SET {c} 1".to_owned(), format!("SET {{c}} {}", "1".repeat(1000))] {
        let other = format!("{other} => QUEUED");
        let steps = ["MULTI => OK", "RPUSH {b} x => QUEUED", &other, "EXEC => [1 OK]", "DEL {b} => 0"];
        serve(&mut sidecar.client(), ("BLPOP {c}none {b} 0", &steps, "[{b} x]"));
    }
}

#[test]
fn a_long_pipeline_serves_a_blocked_client_before_its_next_command() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let writer = &mut sidecar.client();
    // These would need so many rounds that they run as one transaction.
    let others = || (0..20).flat_map(|_| ["ZADD {a}z XX 1 m => 0", "ZADD {c}z XX 1 m => 0"]);
    let cases: [(&str, &[&str], &str); 6] = [
        ("BLPOP {b} 0", &["RPUSH {b} x => 1", "LTRIM {b} 1 0 => OK"], "[{b} x]"),
        ("BLPOP {b} 0", &["RPUSH {b} x => 1", "LREM {b} 0 x => 0"], "[{b} x]"),
        ("BLPOP {b} 0", &["LPUSH {b} x => 1", "LPUSH {b} y => 1", "LPOP {b} => y"], "[{b} x]"),
        ("BLPOP {a} {b} 0", &["RPUSH {b} x => 1", "LLEN {b} => 0"], "[{b} x]"),
        ("BZPOPMIN {b} 0", &["ZADD {b} 1 x => 1", "ZREM {b} x => 0"], "[{b} x 1]"),
        ("XREAD BLOCK 0 STREAMS {b} $", &["XADD {b} 1 f v => 1-0", "XTRIM {b} MAXLEN 0 => 1"], "[[{b} [[1-0 [f v]]]]]"),
    ];
    for (wait, steps, reply) in cases {
        let mut waiter = block(proxied(&nodes.list[1]), &nodes.list[0], wait);
        check(writer, &others().chain(steps.iter().copied()).chain(others()).collect::<Vec<_>>());
        assert_eq!(receive(&mut waiter), reply, "{steps:?}");
    }
}

#[test]
fn a_node_counts_the_keys_that_its_proxy_clients_wait_for() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    check(&mut sidecar.client(), &["XGROUP CREATE {c}stream group $ MKSTREAM => OK"]);
    let lines = ["BLPOP {b} 0", "BLMOVE {b} {a} LEFT LEFT 0", "XREADGROUP GROUP group me BLOCK 0 STREAMS {c}stream >"];
    let counts = |node| ["total_blocking_keys", "total_blocking_keys_on_nokey"].map(|field| counter(node, field));
    let mut workers = lines.map(|line| (sidecar.client(), line));
    workers.iter_mut().for_each(|(worker, line)| send(worker, &[*line]));
    wait_for("three blocked clients", || (counter(&sidecar, "blocked_clients") == 3).then_some(()));
    wait_for("their keys", || (counts(&sidecar) == [2, 1]).then_some(()));
    drop(workers);
    wait_for("no keys", || (counts(&sidecar) == [0, 0] && counts(&nodes.list[0]) == [0, 0]).then_some(()));

    // The first node is the master of one of the two keys.
    let mut workers = ["BLPOP {b} 0", "BLPOP {c} 0"].map(|line| (proxied(&nodes.list[0]), line));
    workers.iter_mut().for_each(|(worker, line)| send(worker, &[*line]));
    wait_for("both masters", || nodes.list[..2].iter().all(|node| counts(node)[0] > 0).then_some(()));
    wait_for("both keys", || (counts(&nodes.list[0]) == [2, 0]).then_some(()));
}

#[test]
fn no_element_is_lost_to_a_client_that_is_killed_with_the_push() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let master = &nodes.list[0];
    for connect in [&|| master.client(), &|| proxied(&nodes.list[1]), &|| sidecar.client()] as [&dyn Fn() -> Client; 3]
    {
        let producer = &mut connect();
        for is_multi in [false, true].repeat(5) {
            let mut worker = connect();
            send(&mut worker, &["CLIENT ID"]);
            let kill = format!("CLIENT KILL ID {}", receive(&mut worker));
            let mut worker = block(worker, master, "BLPOP {b} 0");
            let lines = ["MULTI", &kill, "RPUSH {b} job", "EXEC"];
            let lines = if is_multi { &lines[..] } else { &lines[1..3] };
            send(producer, lines);
            lines.iter().for_each(|_| drop(receive(producer)));
            // In a transaction the push comes first, so the worker may get the element.
            let is_served = worker.reply().is_ok_and(|reply| !reply.is_error(""));
            assert!(is_multi || !is_served);
            check(producer, &[format!("DEL {{b}} => {}", u8::from(!is_served))]);
        }
    }
}

#[test]
fn client_unblock_comes_before_the_next_push() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let (mut worker, producer) = (sidecar.client(), &mut sidecar.client());
    send(&mut worker, &["CLIENT ID"]);
    let unblock = format!("CLIENT UNBLOCK {}", receive(&mut worker));
    for _ in 0..50 {
        worker = block(worker, &nodes.list[0], "BLPOP {b} 0");
        send(producer, &[&*unblock, "RPUSH {b} job", "DEL {b}"]);
        assert_eq!([(); 3].map(|()| receive(producer)), ["1", "1", "1"]);
        worker.reply().expect("it is unblocked");
    }
}
