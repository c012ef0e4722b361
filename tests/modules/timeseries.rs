//! Time series on a running server. The replies of each command are in the golden scripts of the crate `timeseries`.

use std::sync::atomic::{AtomicBool, Ordering};

use super::{refuses, run_all, run_redis_py};
use crate::harness::nodes::{FREE_PORT, Nodes, address};
use crate::harness::server::{Process, free_port};
use crate::harness::{Client, Directory, Server, Value, wait_for};
use crate::operations::admin_cli::Admin;

const SERIES_COUNT: usize = 200;

/// Three masters, an operator, and a proxy client that has created labelled series.
fn cluster() -> (Nodes, Admin, Client) {
    let ports = ["admin", "proxy"].map(|name| format!("{name}-port {FREE_PORT}"));
    let nodes = Nodes::create_with(3, 0, &[&ports[0], &ports[1], "proxy-timeout 3000"]);
    let (operator, mut proxy) = (Admin::of(&nodes.list), Client::connect(nodes.proxy_port(0)));
    operator.await_well();
    for number in 0..SERIES_COUNT {
        run_all(&mut proxy, &[&format!("TS.ADD sensor:{number} 1 {number} LABELS kind sensor number {number}")]);
    }
    (nodes, operator, proxy)
}

#[test]
#[ignore = "needs Python"]
fn redis_py_uses_time_series_on_one_server_in_a_cluster_and_through_the_proxy() {
    run_redis_py("time_series.py", "redistimeseries.so");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a client queries while the operator moves slots")]
fn a_query_has_each_series_once_while_slots_migrate_and_fails_without_a_shard() {
    let (mut nodes, operator, mut proxy) = cluster();
    let (expected, is_done) = (proxy.run("TS.QUERYINDEX kind=sensor"), AtomicBool::new(false));
    assert_eq!(expected.elements().len(), SERIES_COUNT);
    let mut client = nodes.client(1);
    std::thread::scope(|scope| {
        let moves = [1, 2, 0, 1].map(|target| format!("move 0-2000 {}", address(nodes.list[target].port)));
        let reader = scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                assert_eq!(client.run("TS.QUERYINDEX kind=sensor"), expected);
            }
        });
        // A migration is settled a moment after it is done.
        let settled = |line: &str| Some(operator.run(line)).filter(|outcome| !outcome.2.contains("is being moved"));
        let outcomes = moves.map(|line| wait_for("the previous migration", || settled(&line)));
        is_done.store(true, Ordering::Relaxed);
        assert!(reader.join().is_ok() && outcomes.iter().all(|outcome| outcome.0 == 0), "{outcomes:?}");
    });
    let transaction = |client: &mut Client| {
        let [.., replies] = ["MULTI", "TS.QUERYINDEX kind=sensor", "EXEC"].map(|line| client.run(line));
        [
            replies.elements()[0].clone(),
            client.call(&[b"EVAL", b"return redis.call('TS.QUERYINDEX', 'kind=sensor')", b"0"]),
        ]
    };
    assert!(transaction(&mut client).iter().all(|reply| reply.text().contains("multi sharded")));
    assert_eq!(transaction(&mut proxy), [expected.clone(), expected]);
    nodes.list[0].kill();
    nodes.list[2].kill();
    assert!(client.run("TS.MGET FILTER kind=sensor").is_error("CLUSTERDOWN"));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a client queries while another writes")]
fn a_query_sees_no_half_of_a_transaction() {
    let (nodes, _, mut proxy) = cluster();
    let (is_done, mut client) = (AtomicBool::new(false), nodes.client(2));
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let all = client.run("TS.MGET FILTER kind=sensor");
                let last_value = |series: &Value| series.elements()[2].elements()[1].text().parse::<i64>().ok();
                assert_eq!(all.elements().iter().map(last_value).sum::<Option<i64>>(), Some(19_900));
            }
        });
        for number in 1..150 {
            let taken = format!("TS.DECRBY sensor:{number} 7 TIMESTAMP 1");
            run_all(&mut proxy, &["MULTI", "TS.INCRBY sensor:0 7 TIMESTAMP 1", &taken, "EXEC"]);
        }
        is_done.store(true, Ordering::Relaxed);
        assert!(reader.join().is_ok());
    });
}

#[test]
fn in_a_cluster_a_rule_stays_in_one_slot_and_works_in_a_transaction_across_shards() {
    let (_nodes, _, mut proxy) = cluster();
    let proxy = &mut proxy;
    run_all(proxy, &["TS.CREATE {a}raw", "TS.CREATE {a}sum", "TS.CREATERULE {a}raw {a}sum AGGREGATION sum 10"]);
    for number in 0..10 {
        refuses(proxy, &format!("TS.CREATERULE {{a}}raw sensor:{number} AGGREGATION sum 10"), "CROSSSLOT");
        refuses(proxy, &format!("RENAME {{a}}sum other:{number}"), "CROSSSLOT");
    }
    let Value::Bulk(payload) = proxy.run("DUMP {a}raw") else { panic!("no payload") };
    assert!(proxy.call(&[b"RESTORE", b"{b}raw", b"0", &payload]).is_error("CROSSSLOT"));
    run_all(proxy, &["COPY {a}raw {b}copy", "RENAME {a}sum {a}total"]);
    run_all(proxy, &["MULTI", "TS.MADD {a}raw 1 2 {b}copy 1 5 {a}raw 2 3 {a}raw 11 0", "TS.GET {a}total"]);
    let replies = proxy.run("EXEC");
    assert_eq!(replies.elements()[0].elements(), [1, 1, 2, 11].map(Value::Integer));
    assert_eq!(
        (replies.elements()[1].elements()[1].text(), &replies.elements()[1]),
        ("5".into(), &proxy.run("TS.GET {a}total"))
    );
}

#[test]
fn a_query_fails_at_a_key_that_the_user_may_not_read() {
    let ((nodes, _, mut proxy), server) = (cluster(), Server::start(&[]));
    run_all(
        &mut server.client(),
        &["TS.CREATE sensor:1 LABELS kind sensor number 1", "TS.CREATE sensor:2 LABELS kind sensor"],
    );
    for admin in [&mut proxy, &mut server.client()] {
        run_all(admin, &["ACL SETUSER ann on >secret %R~sensor:1* %W~* +@timeseries +@scripting"]);
    }
    for mut client in [proxy, nodes.client(2), server.client()] {
        wait_for("the user", || (client.run("AUTH ann secret") == Value::ok()).then_some(()));
        assert_eq!(client.run("TS.MGET FILTER number=1").elements().len(), 1);
        assert!(client.run("TS.MRANGE - + FILTER kind=sensor GROUPBY kind REDUCE sum").is_error("NOPERM"));
        assert!(client.call(&[b"TS.QUERYINDEX", b"\0keys\0*", b"kind=sensor"]).is_error("NOPERM"));
        assert!(client.call(&[b"EVAL", b"return redis.call('TS.QUERYINDEX', 'kind=sensor')", b"0"]).is_error(""));
    }
}

#[test]
fn the_change_feed_has_the_times_that_the_server_has_chosen_and_the_rules() {
    let ([source, target], directory) =
        ([(); 2].map(|()| Server::start(&["--enable-debug-command", "yes"])), Directory::new());
    let (here, there) = (&mut source.client(), &mut target.client());
    run_all(
        here,
        &["TS.CREATE raw DUPLICATE_POLICY SUM", "TS.CREATE mean", "TS.CREATERULE raw mean AGGREGATION twa 2"],
    );
    let mut import = std::process::Command::new(env!("CARGO_BIN_EXE_cairn-admin"));
    import.args(["import", &format!("redis://{}", address(source.port)), "--into", &address(target.port), "--follow"]);
    let _import = Process::start(import, &directory.join("log"));
    for line in ["PING", "PING", "RENAME mean average"] {
        run_all(here, &[line]);
        for _ in 0..20 {
            run_all(
                here,
                &[
                    "TS.ADD raw * 1",
                    "TS.MADD raw * 2 missing * 3",
                    "TS.INCRBY raw 1",
                    "TS.DECRBY other 1 LABELS timestamp 5",
                ],
            );
        }
        wait_for("equal data", || (here.run("DEBUG DIGEST") == there.run("DEBUG DIGEST")).then_some(()));
    }
}

#[test]
fn a_replayed_increment_without_a_time_gets_the_time_of_its_arrival() {
    let (directory, target) = (Directory::new(), Server::start(&[]));
    let log = directory.join("appendonly.aof");
    std::fs::write(&log, "*3\r\n$9\r\nTS.INCRBY\r\n$1\r\nc\r\n$1\r\n1\r\n").expect("it is writable");
    let mut import = std::process::Command::new(env!("CARGO_BIN_EXE_cairn-admin"));
    assert!(import.arg("import").arg(log).args(["--into", &address(target.port)]).status().expect("it runs").success());
    assert_eq!(target.client().run("TS.RANGE c 1700000000000 +").elements().len(), 1);
}

#[test]
fn input_past_the_limits_is_refused() {
    let server = Server::start(&[]);
    let client = &mut server.client();
    run_all(client, &["TS.ADD wide 0 1", "TS.ADD wide 9223372036854775807 1"]);
    refuses(client, "TS.RANGE wide - + AGGREGATION sum 1 EMPTY", "10 million values");
    assert_eq!(
        client.run("TS.REVRANGE wide - + COUNT 3 AGGREGATION twa 1 BUCKETTIMESTAMP end EMPTY").elements().len(),
        3
    );
    refuses(client, &format!("TS.CREATE new LABELS{}", " name value".repeat(1025)), "1024 labels");
    assert_eq!(client.run("DBSIZE"), Value::Integer(1));
}

#[test]
fn a_query_in_a_transaction_reads_what_its_user_may_read_at_exec() {
    let server = Server::start(&["--proxy-port", &free_port().to_string()]);
    let mut operator = server.client();
    for line in ["SELECT 1", "TS.ADD public 1 1 LABELS kind pay", "TS.ADD private 1 2 LABELS kind pay"] {
        assert!(!operator.run(line).is_error(""), "{line}");
    }
    let mut set_rules = |rules: &[&str]| {
        let words = ["ACL", "SETUSER", "ann", "reset", "on", "nopass"].iter().chain(rules);
        assert_eq!(operator.call(&words.map(|word| word.as_bytes()).collect::<Vec<_>>()), Value::ok());
    };
    let (everywhere, only_in_0) = (["+@all", "~*"], ["+@all", "~*", "db=0", "(+@all ~public db=1)"]);
    let only_in_1 = ["+@all", "db=0", "(+@all ~* db=1)"];
    let cases: [(&[&str], &[&str], bool); 3] =
        [(&everywhere, &["+@all", "~public"], false), (&only_in_0, &only_in_0, false), (&only_in_1, &only_in_1, true)];
    for port in [server.port, server.proxy_port()] {
        for (at_multi, at_exec, is_allowed) in cases {
            set_rules(at_multi);
            let mut ann = Client::connect(port);
            for line in ["AUTH ann x", "MULTI", "SELECT 1", "TS.MGET FILTER kind=pay"] {
                assert!(!ann.run(line).is_error(""), "{line}");
            }
            set_rules(at_exec);
            let reply = &ann.run("EXEC").elements()[1];
            let is_right = if is_allowed { reply.elements().len() == 2 } else { reply.is_error("NOPERM") };
            assert!(is_right, "{at_exec:?}: {reply:?}");
        }
    }
}
