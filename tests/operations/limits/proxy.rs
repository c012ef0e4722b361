//! The limits of the proxy that need several clients or much time. The servers have capped memory.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::stated::{GIB, capped_cluster, cluster_of, send};
use crate::cluster::proxy_only;
use crate::harness::nodes::address;
use crate::harness::server::{CAIRN, UNDER_LARGE_RLIMIT, UNDER_RLIMIT, answers, free_port, info};
use crate::harness::{Client, Directory, Server, Value, wait_for, wait_within, wire};

/// Lua that defines `now()`, the time in seconds, and moves the script to the proxy: `a` and `b` are on two shards.
const ACROSS_SHARDS: &str = "local function now() local time = redis.call('time') return time[1] + time[2] / 1e6 end \
                             redis.call('get', 'a') redis.call('get', 'b')";

/// Sends a script across shards, and does not wait for its reply.
fn begin(port: u16, script: &str) -> Client {
    let (mut client, script) = (Client::connect(port), format!("{ACROSS_SHARDS} {script}"));
    client.send(&wire::encode(&[b"EVAL", script.as_bytes(), b"2", b"a", b"b"])).expect("the server reads");
    client
}

#[test]
#[ignore = "slow"]
fn many_large_transactions_at_once_end_no_proxy() {
    const CLIENTS: usize = 60;
    let cluster = capped_cluster(8 * GIB);
    let mut sidecar = proxy_only::start_program(UNDER_LARGE_RLIMIT, &[cluster.list[0].port], &[]);
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| sidecar.client()).collect();
    let queued = wire::encode(&[b"SET", b"key", &[b'y'; 10_000]]).repeat(350);
    for client in &mut clients {
        client.send(&[b"MULTI\r\n", &queued[..]].concat()).expect("the sidecar reads");
        (0..351).for_each(|_| assert!(!client.reply().expect("a reply").is_error("")));
    }
    // Without a limit, each transaction would be copied several times at once.
    super::headroom::cap_tightly(&mut sidecar);
    wait_for("the limit", || (sidecar.info("cairn_node_memory_limit_source") == "rlimit-data").then_some(()));
    clients.iter_mut().for_each(|client| client.send(b"EXEC\r\n").expect("the sidecar reads"));
    let done = clients.iter_mut().filter_map(|client| client.reply().ok()).filter(|reply| !reply.is_error(""));
    assert!(done.count() > 0);
    assert_eq!(sidecar.client().run("STRLEN key"), Value::Integer(10_000));
}

#[test]
#[ignore = "slow"]
fn many_proxy_clients_that_read_no_replies_end_no_node() {
    let mut cluster = cluster_of(UNDER_RLIMIT);
    let master = cluster.master_of(0, "key");
    assert_eq!(cluster.client(master).call(&[b"SET", b"key", &vec![1; 1 << 20]]), Value::ok());
    let sidecar = proxy_only::start_program(UNDER_RLIMIT, &[cluster.list[master].port], &[]);
    let mut clients: Vec<Client> = (0..100).map(|_| sidecar.client()).collect();
    super::headroom::cap_tightly(&mut cluster.list[master]);
    let headroom = || super::headroom::number(&cluster.list[master], "cairn_node_headroom_bytes");
    wait_for("the limit", || (headroom() < GIB / 8).then_some(()));
    clients.iter_mut().for_each(|client| client.send(&b"GET key\r\n".repeat(12)).expect("the sidecar reads"));
    // Each client gets a first reply, or is closed.
    clients.iter_mut().for_each(|client| drop(client.reply()));
    assert!(cluster.list[master].process().ended().is_none());
    assert_eq!(sidecar.client().run("STRLEN key"), Value::Integer(1 << 20));
}

#[test]
fn clients_of_sidecars() {
    let port = free_port();
    let arguments = ["--maxclients", "5", "--initial-members", &address(port)].map(str::to_owned);
    let member = Server::launch(UNDER_RLIMIT, port, Directory::new(), arguments.into());
    wait_for("a member", || answers(port).then_some(()));
    let mut own = member.client();
    let sidecar = proxy_only::start(&[port], &[]);
    let mut blocked: Vec<Client> = (0..5).map(|_| sidecar.client()).collect();
    for (number, client) in blocked.iter_mut().enumerate() {
        client.send(format!("BLPOP list{number} 0\r\n").as_bytes()).expect("the sidecar reads");
    }
    wait_for("five blocked clients", || (info(&mut own, "total_blocking_keys") == "5").then_some(()));

    let impatient = proxy_only::start(&[port], &["--proxy-timeout", "500"]);
    let refused = impatient.client().run("SET key value");
    assert!(refused.is_error("ERR max number of clients reached"), "{refused:?}");
    // The member's own clients are counted apart.
    assert_eq!(member.client().run("EXISTS key"), Value::Integer(0));
    blocked.pop();
    wait_for("a free place", || (impatient.client().run("SET key value") == Value::ok()).then_some(()));
}

#[test]
fn a_pipeline_with_large_replies_keeps_its_order_and_runs_each_write_once() {
    let cluster = capped_cluster(8 * GIB);
    let client = &mut Client::connect(cluster.proxy_port(0));
    assert_eq!(send(client, "SET a «1048576 x»"), None);
    client.send(&b"GET a\r\nINCR {a}count\r\nINCR b\r\n".repeat(50)).expect("the server reads");
    for count in 1..=50 {
        let [value, counts @ ..] = [(); 3].map(|()| client.reply().expect("a reply"));
        assert_eq!((value.text().len(), counts), (1 << 20, [count; 2].map(Value::Integer)));
    }
}

#[test]
#[ignore = "slow"]
fn reads_that_are_pipelined() {
    let cluster = capped_cluster(8 * GIB);
    let client = &mut Client::connect(cluster.proxy_port(0));
    assert_eq!(send(client, "SET a «33554432 x»"), None);
    // The first reply comes only when the proxy has collected gigabytes.
    client.set_timeout(10 * crate::harness::TIMEOUT);
    client.send(&b"GET a\r\n".repeat(500)).expect("the server reads");
    let errors = (0..500).map(|_| client.reply().expect("a reply")).filter(|reply| reply.is_error(""));
    let errors: Vec<String> = errors.map(|error| error.text()).collect();
    assert!(!errors.is_empty() && errors.iter().all(|error| error.contains("larger than 1gb")), "{errors:?}");
    assert_eq!(client.run("STRLEN a"), Value::Integer(1 << 25));
}

#[test]
#[ignore = "slow"]
fn scripts_across_shards_at_the_same_time() {
    let cluster = capped_cluster(6 * GIB);
    let (port, script) = (cluster.proxy_port(0), "local t = now() repeat redis.call('get', 'a') until now() > t + 5");
    let script = format!("{script} return {{t * 1000, now() * 1000}}");
    let mut clients: Vec<Client> = (0..65).map(|_| begin(port, &script)).collect();
    let spans_ms = clients.iter_mut().map(|client| match client.reply().expect("a reply").elements()[..] {
        [Value::Integer(start), Value::Integer(end)] => (start, end),
        _ => panic!("a script has failed"),
    });
    let (starts, ends): (Vec<i64>, Vec<i64>) = spans_ms.unzip();
    assert!(starts.iter().max() >= ends.iter().min(), "no script has waited");
}

#[test]
fn the_stacks_of_many_scripts_across_shards_end_no_node() {
    let mut cluster = cluster_of(UNDER_RLIMIT);
    let port = cluster.proxy_port(0);
    assert_eq!(send(&mut Client::connect(port), "SET a «200000 x»"), None);
    super::headroom::cap_tightly(&mut cluster.list[0]);
    wait_for("the limit", || {
        (super::headroom::number(&cluster.list[0], "cairn_node_headroom_bytes") < GIB / 8).then_some(())
    });
    let script = "local copies = {} for i = 1, 5 do copies[i] = redis.call('get', 'a') .. i end return #copies";
    let mut clients: Vec<Client> = (0..60).map(|_| begin(port, script)).collect();
    clients.iter_mut().for_each(|client| assert_eq!(client.reply().expect("a reply"), Value::Integer(5)));
}

/// A transaction reserves the keys that it has lost before. So each attempt of this script reads a new key, which is
/// named after the second in which another client writes it.
#[test]
#[ignore = "slow"]
fn a_transaction_that_meets_only_conflicts() {
    let cluster = capped_cluster(6 * GIB);
    let (port, began) = (cluster.proxy_port(0), Instant::now());
    let mut writer = Client::connect(port);
    let now = |client: &mut Client| client.run("TIME").elements()[0].text().parse::<u64>().expect("seconds");
    let mut second = now(&mut writer);
    let script = "redis.call('set', 'a', 1) local key = '{a}' .. math.floor(now() + 16) \
                  while true do redis.call('get', key) end";
    let mut client = begin(port, script);
    client.set_timeout(Duration::from_millis(50));
    let reply = wait_within(Duration::from_secs(120), || {
        if now(&mut writer) > second {
            second += 1;
            assert_eq!(send(&mut writer, &format!("SET {{a}}{second} 1")), None);
        }
        client.reply().ok()
    });
    let error = "TRYAGAIN a transaction across shards has met conflicts for 60 seconds";
    assert!(reply.as_ref().is_some_and(|reply| reply.is_error(error)), "{reply:?}");
    assert!(began.elapsed() >= Duration::from_secs(60));
    assert_eq!(writer.run("EXISTS a"), Value::Integer(0));
}

#[test]
fn an_endless_script_locks_no_keys_of_other_shards() {
    let cluster = capped_cluster(6 * GIB);
    let [mut stuck, mut client] = [(); 2].map(|()| Client::connect(cluster.proxy_port(0)));
    assert_eq!(client.run("MSET a 1 b 1"), Value::ok());
    let endless = b"redis.call('set', KEYS[1], 2) while true do end";
    stuck.send(&wire::encode(&[b"EVAL", endless, b"1", b"a"])).expect("the server reads");
    // First the stuck shard would decide the transaction, and then it would only take part.
    let mut write_after_keys = |key: &[u8]| {
        client.call(&[b"EVAL", b"redis.call('keys', '*') return redis.call('set', ARGV[1], 1)", b"0", key])
    };
    wait_for("the refusal", || write_after_keys(b"a").is_error("BUSY").then_some(()));
    assert!(write_after_keys(b"b").is_error("BUSY"));
    assert!(client.run("MSET a 333 b 3").is_error("BUSY"));
    assert_eq!(client.run("INCR b"), Value::Integer(2));
    assert_eq!(client.run("MGET a b").elements(), [Value::bulk("1"), Value::bulk("2")]);
    assert_eq!(client.run("SCRIPT KILL"), Value::ok());
    assert!(stuck.reply().expect("a reply").is_error("ERR Script killed"));
    assert_eq!(client.run("MSET a 4 b 4"), Value::ok());
}

#[test]
fn transactions_that_commit_as_an_endless_script_begins_unlock_other_shards() {
    const WRITER_COUNT: i64 = 24;
    let cluster = capped_cluster(6 * GIB);
    let port = cluster.proxy_port(0);
    let connect = || Client::connect(port);
    let (mut stuck, mut client) = (connect(), connect());
    let is_over = AtomicBool::new(false);
    let write = |number: i64| {
        // The shard with the longer key decides the transaction.
        let keys = [format!("{{a}}{number}{}", ["", "___"][number as usize % 2]), format!("{{b}}{number}_")];
        let mut writer = connect();
        let mut written = 0;
        while !is_over.load(Ordering::Relaxed) {
            let reply = writer.run(&format!("MSET {} {next} {} {next}", keys[0], keys[1], next = written + 1));
            assert!(reply == Value::ok() || reply.is_error("BUSY"), "{reply:?}");
            is_over.fetch_or(reply != Value::ok(), Ordering::Relaxed);
            written += u32::from(reply == Value::ok());
        }
        (keys, written.to_string())
    };
    std::thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITER_COUNT).map(|number| scope.spawn(move || write(number))).collect();
        wait_for("all writers", || (client.run("DBSIZE") == Value::Integer(2 * WRITER_COUNT)).then_some(()));
        let endless = b"redis.call('set', KEYS[1], 2) while true do end";
        stuck.send(&wire::encode(&[b"EVAL", endless, b"1", b"a"])).expect("the server reads");
        wait_for("a refusal", || is_over.load(Ordering::Relaxed).then_some(()));
        (0..WRITER_COUNT)
            .for_each(|number| assert_eq!(client.run(&format!("PERSIST {{b}}{number}_")), Value::Integer(0)));
        assert_eq!(client.run("SCRIPT KILL"), Value::ok());
        for (keys, written) in writers.into_iter().map(|writer| writer.join().expect("it has its replies")) {
            keys.iter().for_each(|key| assert_eq!(client.run(&format!("GET {key}")), Value::bulk(&written)));
        }
    });
}

#[test]
fn a_small_command_with_a_huge_result_ends_no_proxy() {
    let mut cluster = capped_cluster(GIB);
    let client = &mut Client::connect(cluster.proxy_port(0));
    for line in ["SET user:1 «50000 x»", "RPUSH list«20000  1»", "FT.CREATE i SCHEMA n NUMERIC"] {
        assert_eq!(send(client, line), None);
    }
    (0..300).for_each(|key| assert_eq!(send(client, &format!("HSET d{key} n {key}")), None));
    cluster.list.iter_mut().for_each(|node| _ = super::headroom::cap_tightly(node));
    let wide: String = (0..20).map(|column| format!(" APPLY upper('«60000 x»') AS x{column}")).collect();
    for line in [
        "SORT list GET user:* STORE sorted",
        "SORT_RO list GET user:*",
        "SORT_RO list BY user:* ALPHA",
        &format!("FT.AGGREGATE i * TIMEOUT 0{wide}"),
        &format!("FT.AGGREGATE i * TIMEOUT 0 GROUPBY 1 @n{wide}"),
    ] {
        let words = super::stated::expand(line);
        let reply = client.run(&words);
        assert!(reply.is_error("OOM"), "{line:.40}: {:.200}", format!("{reply:?}"));
    }
    assert!(cluster.list.iter_mut().all(|node| node.process().ended().is_none()));
    assert_eq!(client.run("SORT list LIMIT 0 10 GET user:* STORE sorted"), Value::Integer(10));
}

#[test]
fn many_large_reads_across_shards_end_no_node() {
    let mut cluster = capped_cluster(GIB);
    let (port, keys) = (cluster.proxy_port(0), (0..300).map(|key| format!(" k{key}")).collect::<String>());
    let mut client = Client::connect(port);
    for key in keys.split_whitespace() {
        assert_eq!(client.call(&[b"SET", key.as_bytes(), &vec![b'x'; 100_000]]), Value::ok());
    }
    for node in &mut cluster.list {
        super::headroom::cap_tightly(node);
    }
    let mut readers: Vec<Client> = (0..30).map(|_| Client::connect(port)).collect();
    readers.iter_mut().for_each(|reader| reader.send(format!("MGET{keys}\r\n").as_bytes()).expect("it is connected"));
    for reply in readers.iter_mut().filter_map(|reader| reader.reply().ok()) {
        assert!(reply.is_error("OOM") || reply.elements().len() == 300);
    }
    assert!(cluster.list.iter_mut().all(|node| node.process().ended().is_none()));
    assert_eq!(client.run("MGET k1 k2 k3").elements().len(), 3);
}

#[test]
fn many_slow_reads_across_shards_end_no_node() {
    let mut cluster = cluster_of(UNDER_RLIMIT);
    let port = cluster.proxy_port(0);
    let mut client = Client::connect(port);
    for line in ["RPUSH a «500000 x»", "RPUSH b «500000 x»"].repeat(12) {
        assert_eq!(send(&mut client, line), None);
    }
    cluster.list.iter_mut().for_each(|node| _ = super::headroom::cap_tightly(node));
    let mut readers: Vec<Client> = (0..30).map(|_| Client::connect(port)).collect();
    let transaction = b"MULTI\r\nLRANGE a 0 -1\r\nLRANGE b 0 -1\r\nEXEC\r\n";
    readers.iter_mut().for_each(|reader| reader.send(transaction).expect("it is connected"));
    for reply in readers.iter_mut().filter_map(|reader| (0..4).filter_map(|_| reader.reply().ok()).nth(3)) {
        assert!(if reply.is_error("") { reply.text().contains("OOM") } else { reply.elements().len() == 2 });
    }
    assert!(cluster.list.iter_mut().all(|node| node.process().ended().is_none()));
    assert_eq!(client.run("EXISTS a b"), Value::Integer(2));
}

#[test]
fn a_transaction_across_shards_whose_index_entries_do_not_fit_is_refused() {
    let mut cluster = cluster_of(UNDER_RLIMIT);
    let client = &mut Client::connect(cluster.proxy_port(0));
    for index in 0..60 {
        assert_eq!(client.run(&format!("FT.CREATE i{index} SCHEMA text TEXT NOSTEM")), Value::ok());
    }
    for node in &mut cluster.list {
        super::headroom::cap_tightly(node);
        wait_for("the limit", || (super::headroom::number(node, "cairn_node_headroom_bytes") < GIB / 16).then_some(()));
    }
    let words: String = (0..10_000).map(|word| format!("w{word:x} ")).collect();
    assert_eq!(client.run("MULTI"), Value::ok());
    for key in [b"a", b"b"] {
        assert_eq!(client.call(&[b"HSET", key, b"text", words.as_bytes()]).text(), "QUEUED");
    }
    let refusal = client.run("EXEC");
    assert!(refusal.is_error("") && refusal.text().contains("OOM"), "{refusal:?}");
    assert_eq!(client.run("EXISTS a b"), Value::Integer(0));
}

#[test]
fn a_master_does_not_keep_the_last_request_of_each_idle_proxy_client() {
    const CLIENTS: usize = 40;
    let cluster = cluster_of(CAIRN);
    let master = cluster.master_of(0, "a");
    let allocated = || super::headroom::number(&cluster.list[master], "allocator_allocated");
    let before = allocated();
    let member = vec![b'x'; 2 << 20];
    let mut clients: Vec<Client> =
        (0..CLIENTS).map(|_| Client::connect(cluster.proxy_port((master + 1) % 3))).collect();
    for client in &mut clients {
        assert_eq!(client.call(&[b"SISMEMBER", b"a", &member]), Value::Integer(0));
    }
    wait_for("free memory", || (allocated() < before + (CLIENTS * member.len() / 2) as u64).then_some(()));
}

#[test]
fn a_value_that_its_master_has_no_memory_to_send_is_not_taken_for_missing() {
    let mut cluster = cluster_of(UNDER_RLIMIT);
    let [of_large, of_small] = ["a", "b"].map(|key| cluster.master_of(0, key));
    let mut client = Client::connect(cluster.proxy_port(of_small));
    for member in 0..20 {
        assert_eq!(client.call(&[b"SADD", b"a", &vec![member; 1 << 20]]), Value::Integer(1));
    }
    assert_eq!(client.run("SADD b new"), Value::Integer(1));
    super::headroom::cap_tightly(&mut cluster.list[of_large]);
    wait_for("the limit", || cluster.client(of_large).run("DUMP a").is_error("OOM").then_some(()));
    for line in ["SUNIONSTORE a a b", "SINTERCARD 2 a b", "COPY a c", "RENAME a b"] {
        let reply = client.run(line);
        assert!(reply.is_error("OOM"), "{line}: {reply:?}");
    }
    assert_eq!([client.run("SCARD a"), client.run("SCARD b")], [20, 1].map(Value::Integer));
}
