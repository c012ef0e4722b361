//! Search on running servers. The replies of each command are in the golden scripts of the crate `search`.

use std::sync::atomic::{AtomicBool, Ordering};

use super::{refuses, run_all};
use crate::harness::nodes::{FREE_PORT, Nodes, address};
use crate::harness::server::info;
use crate::harness::trio::Trio;
use crate::harness::wire::encode;
use crate::harness::{Client, Server, Value, wait_for};
use crate::operations::admin_cli::Admin;

const CREATE: &str = "FT.CREATE items PREFIX 1 item: SCHEMA name TEXT kind TAG n NUMERIC SORTABLE \
    v VECTOR HNSW 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2";
const COUNT: &str = "FT.SEARCH items * LIMIT 0 0";

/// Queries whose results do not depend on how the keys are divided among shards.
const QUERIES: [&[&str]; 7] = [
    &["FT.SEARCH", "items", "@kind:{k1|k2} @n:[10 150]", "SORTBY", "n", "DESC", "LIMIT", "5", "20"],
    &["FT.SEARCH", "items", "*", "SORTBY", "n", "NOCONTENT", "LIMIT", "0", "1000"],
    &["FT.SEARCH", "items", "-@kind:{k0}=>[KNN 7 @v $q EF_RUNTIME 500]", "SORTBY", "n", "LIMIT", "2", "9"],
    &["FT.AGGREGATE", "items", "things", "GROUPBY", "1", "@kind", "REDUCE", "QUANTILE", "2", "@n", "0.5"],
    &["FT.AGGREGATE", "items", "*=>[KNN 5 @v $q EF_RUNTIME 500 AS d]", "GROUPBY", "0", "REDUCE", "SUM", "1", "@d"],
    &["FT.HYBRID", "items", "SEARCH", "w7", "VSIM", "@v", "$q", "KNN", "4", "K", "3", "EF_RUNTIME", "500"],
    &["FT.TAGVALS", "items", "kind"],
];

/// Writes the keys `item:1` to `item:COUNT`. Up to 255 of them have vectors at different distances from zero.
fn fill(client: &mut Client, count: usize) {
    let script = "for n = 1, tonumber(ARGV[1]) do redis.call('HSET', 'item:' .. n, 'name', 'thing w' .. n, \
        'kind', 'k' .. n % 5, 'n', n, 'v', string.char(n % 256, 0)) end";
    assert_eq!(client.call(&[b"EVAL", script.as_bytes(), b"0", count.to_string().as_bytes()]), Value::Null);
}

fn results(client: &mut Client) -> [Value; 7] {
    QUERIES.map(|query| {
        let rest: &[&str] = match query[0] {
            "FT.TAGVALS" => &[],
            "FT.HYBRID" => &["PARAMS", "2", "q", "\0\0"],
            _ => &["PARAMS", "2", "q", "\0\0", "DIALECT", "2"],
        };
        match client.call(&query.iter().chain(rest).map(|word| word.as_bytes()).collect::<Vec<_>>()) {
            // Without the execution time.
            Value::Array(all) if query[0] == "FT.HYBRID" => Value::Array(all[..4].to_vec()),
            reply => reply,
        }
    })
}

#[track_caller]
pub(super) fn total(client: &mut Client, line: &str) -> i64 {
    let reply = client.run(line);
    assert!(!reply.is_error(""), "{line}: {reply:?}");
    let Value::Integer(total) = reply.elements()[0] else { panic!("{line}: {reply:?}") };
    total
}

/// Three masters, an operator, and a proxy client that has created the index and 200 documents.
pub(super) fn cluster() -> (Nodes, Admin, Client) {
    let ports = ["admin", "proxy"].map(|name| format!("{name}-port {FREE_PORT}"));
    let nodes = Nodes::create_with(3, 0, &[&ports[0], &ports[1], "proxy-timeout 3000"]);
    let (operator, mut proxy) = (Admin::of(&nodes.list), Client::connect(nodes.proxy_port(0)));
    operator.await_well();
    run_all(&mut nodes.client(1), &[CREATE]);
    fill(&mut proxy, 200);
    (nodes, operator, proxy)
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a client queries while the operator moves slots")]
fn a_cluster_answers_as_one_server_does_while_slots_migrate_and_fails_without_a_shard() {
    let ((mut nodes, operator, mut proxy), server) = (cluster(), Server::start(&[]));
    run_all(&mut server.client(), &[CREATE]);
    fill(&mut server.client(), 200);
    let (expected, is_done, mut client) = (results(&mut server.client()), AtomicBool::new(false), nodes.client(2));
    assert!(expected.iter().all(|reply| !reply.is_error("") && reply.elements().len() > 1), "{expected:?}");
    std::thread::scope(|scope| {
        let moves = [1, 2, 0].map(|target| format!("move 0-2000 {}", address(nodes.list[target].port)));
        let reader = scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                assert_eq!(results(&mut client), expected);
            }
        });
        // A migration is settled a moment after it is done.
        let settled = |line: &str| Some(operator.run(line)).filter(|outcome| !outcome.2.contains("is being moved"));
        let outcomes = moves.map(|line| wait_for("the previous migration", || settled(&line)));
        is_done.store(true, Ordering::Relaxed);
        assert!(reader.join().is_ok() && outcomes.iter().all(|outcome| outcome.0 == 0), "{outcomes:?}");
    });
    assert_eq!(results(&mut proxy), expected);
    assert_eq!(proxy.run("FT.INFO items").elements()[9], Value::Integer(200));
    refuses(&mut proxy, CREATE, "Index already exists");
    run_all(&mut proxy, &["MULTI", COUNT]);
    assert_eq!(proxy.run("EXEC").elements()[0].elements(), [Value::Integer(200)]);
    nodes.list[0].kill();
    nodes.list[1].kill();
    assert!(client.run(COUNT).is_error("CLUSTERDOWN"));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a client queries while another writes")]
fn a_query_sees_no_half_of_a_transaction_or_of_a_change_of_an_alias() {
    let (nodes, _, mut proxy) = cluster();
    run_all(&mut proxy, &["FT.CREATE few PREFIX 1 item:1 SCHEMA n NUMERIC", "FT.ALIASADD live few"]);
    let (is_done, mut client) = (AtomicBool::new(false), nodes.client(2));
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let sum = client.run("FT.AGGREGATE items * GROUPBY 0 REDUCE SUM 1 @n");
                assert_eq!(sum.elements()[1].elements()[1].text(), "20100", "{sum:?}");
                let count = total(&mut client, "FT.SEARCH live * LIMIT 0 0");
                assert!(count == 111 || count == 200, "{count}");
            }
        });
        for number in 2..60 {
            run_all(&mut proxy, &["MULTI", "HINCRBY item:1 n 7", &format!("HINCRBY item:{number} n -7"), "EXEC"]);
            // After a transaction, the reader's query runs as a transaction too.
            run_all(&mut proxy, &[&format!("FT.ALIASUPDATE live {}", ["items", "few"][number % 2])]);
        }
        for index in ["items", "few"].repeat(8) {
            run_all(&mut proxy, &[&format!("FT.ALIASUPDATE live {index}")]);
        }
        is_done.store(true, Ordering::Relaxed);
        assert!(reader.join().is_ok());
    });
    run_all(&mut proxy, &["FT.DROPINDEX live DD"]);
    assert_eq!(total(&mut proxy, COUNT), 89);
}

#[test]
fn users_see_and_delete_only_their_keys_and_a_flush_of_all_shards_drops_the_indexes() {
    let (nodes, _, mut proxy) = cluster();
    run_all(&mut proxy, &["ACL SETUSER ann on >secret ~item:1? +@search +del"]);
    for mut ann in [Client::connect(nodes.proxy_port(1)), nodes.client(2)] {
        wait_for("the user", || (ann.run("AUTH ann secret") == Value::ok()).then_some(()));
        assert_eq!((total(&mut ann, COUNT), total(&mut ann, "FT.AGGREGATE items *")), (10, 10));
        assert_eq!(ann.run("FT.INFO items").elements()[9], Value::Integer(10));
        let nearest = results(&mut ann)[4].elements()[1].elements()[1].text();
        assert_eq!(nearest, (10..15).map(|n| n * n).sum::<i32>().to_string());
        refuses(&mut ann, "FT.DROPINDEX items DD", "NOPERM");
    }
    let cursor = proxy.run("FT.AGGREGATE items * LOAD 1 n WITHCURSOR COUNT 150").elements();
    let Value::Integer(id @ 1..) = cursor[1] else { panic!("{cursor:?}") };
    let (read, mut ann) = (format!("FT.CURSOR READ items {id}"), nodes.client(0));
    wait_for("the user", || (ann.run("AUTH ann secret") == Value::ok()).then_some(()));
    refuses(&mut ann, &read, "Cursor not found");
    let rest = proxy.run(&read).elements();
    assert_eq!((cursor[0].elements().len(), rest[0].elements().len(), &rest[1]), (151, 51, &Value::Integer(0)));
    refuses(&mut proxy, &read, "Cursor not found");

    run_all(&mut proxy, &["SET other 1"]);
    run_all(&mut nodes.client(1), &["FT.DROPINDEX items DD", CREATE]);
    assert_eq!(proxy.run("DBSIZE"), Value::Integer(1));
    fill(&mut proxy, 50);
    for (at, count) in [(0, 1), (1, 1), (2, 0)] {
        run_all(&mut nodes.client(at), &["FLUSHALL"]);
        assert_eq!(proxy.run("FT._LIST").elements().len(), count);
    }
    run_all(&mut proxy, &[CREATE, "FLUSHDB", CREATE]);
}

#[test]
fn a_flush_drops_the_indexes_only_if_it_knows_that_all_shards_are_empty() {
    let directives = [
        "cluster-databases 2",
        "cluster-replication-factor 1",
        "cluster-require-full-coverage no",
        "proxy-timeout 3000",
    ];
    let mut nodes = Nodes::create_with(3, 0, &directives);
    let holder = nodes.master_of(0, "item:1");
    run_all(&mut nodes.client(holder), &[CREATE, "HSET item:1 n 1"]);
    let mut other = nodes.client((holder + 1) % 3);
    run_all(&mut other, &["SELECT 1", "FLUSHALL", "SELECT 0"]);
    assert_eq!(total(&mut other, COUNT), 1);

    nodes.list[(holder + 1) % 3].kill();
    let mut last = nodes.client(holder);
    refuses(&mut last, "FLUSHALL", "the keys were deleted, but not the search indexes");
    assert_eq!(last.run("DBSIZE"), Value::Integer(0));
}

#[test]
fn a_path_over_its_limits_in_an_option_is_an_indexing_failure() {
    const COSTLY: &str = "$..*..*..*..*..*..none";
    let server = Server::start(&[]);
    let client = &mut server.client();
    run_all(client, &[&format!("JSON.SET deep $ {}1{}", "[".repeat(100), "]".repeat(100)), "JSON.SET flat $ 1"]);
    for (option, rest) in [
        ("FILTER", format!("!exists(@a) SCHEMA {COSTLY} AS a TAG")),
        ("SCORE_FIELD", format!("{COSTLY} SCHEMA $.a AS a TAG")),
        ("LANGUAGE_FIELD", format!("{COSTLY} SCHEMA $.a AS a TAG")),
    ] {
        run_all(client, &[&format!("FT.CREATE items ON JSON {option} {rest}")]);
        assert_eq!(total(client, COUNT), 1, "{option}");
        let info = client.run("FT.INFO items").elements();
        let at =
            info.iter().position(|name| *name == Value::Simple("Index Errors".to_owned())).expect("it has the field");
        let errors = info[at + 1].elements();
        assert_eq!((&errors[1], errors[5].text().as_str()), (&Value::Integer(1), "deep"), "{option}");
        assert!(errors[3].text().starts_with(option), "{errors:?}");
        run_all(client, &["FT.DROPINDEX items"]);
    }
}

#[test]
fn a_query_waits_for_its_index_and_a_slow_one_ends_at_its_timeout() {
    let mut server = Server::start(&[]);
    let client = &mut server.client();
    fill(client, 20_000);
    run_all(client, &[CREATE]);
    refuses(client, &format!("{COUNT} TIMEOUT 1"), "TRYAGAIN the index items is being built");
    assert_eq!(total(client, &format!("{COUNT} TIMEOUT 50000")), 20_000);

    let slow = format!("FT.SEARCH items {}", vec!["*w1*"; 20_000].join("|"));
    let mut waiting = server.client();
    let words = format!("{slow} TIMEOUT 1500");
    waiting.send(&encode(&words.split(' ').map(str::as_bytes).collect::<Vec<_>>())).expect("it is sent");
    run_all(client, &["DEL item:1", "CONFIG SET search-timeout 20"]);
    assert_eq!(total(client, "FT.SEARCH items w1 TIMEOUT 0"), 0);
    refuses(client, &slow, "Timeout limit was reached");
    assert!(waiting.reply().expect("a reply").is_error("SEARCH_TIMEOUT"));
    refuses(client, &format!("FT.SEARCH items {}", "(".repeat(100_000)), "100 levels");
    refuses(client, &format!("FT.SEARCH items @kind:{{{}}}", vec!["a"; 100_001].join("|")), "100000 terms");

    server.kill();
    server.restart();
    let client = &mut server.client();
    assert_eq!(total(client, &format!("{COUNT} TIMEOUT 60000")), 19_999);
    run_all(client, &["FT.DROPINDEX items DD"]);
    assert_eq!(client.run("DBSIZE"), Value::Integer(0));
}

#[test]
fn indexes_follow_transactions_scripts_and_evictions() {
    let server = Server::start(&[]);
    let client = &mut server.client();
    run_all(client, &[CREATE, "MULTI", "HSET item:1 name first", "FT.SEARCH items first NOCONTENT"]);
    assert_eq!(client.run("EXEC").elements()[1].elements()[1].text(), "item:1");

    let search = "redis.call('FT.SEARCH', 'items', 'first')[1]";
    let mut eval = |script: String| client.call(&[b"EVAL", script.as_bytes(), b"0"]);
    assert_eq!(eval(format!("return {search}")), Value::Integer(1));
    assert_eq!(
        eval(format!("redis.call('SET', 'count', {search}) return tonumber(redis.call('GETDEL', 'count'))")),
        Value::Integer(1)
    );
    assert_eq!(eval(format!("redis.call('HSET', 'item:2', 'name', 'first') return {search}")), Value::Integer(2));
    assert!(
        eval("redis.call('DEL', 'item:1') local t = {} while true do t[#t + 1] = ('x'):rep(2^20) .. #t end".into())
            .is_error("")
    );
    assert_eq!(total(client, "FT.SEARCH items first"), 2, "the script was undone");

    fill(client, 3000);
    let used = info(client, "used_memory_dataset").parse::<u64>().expect("a number");
    run_all(client, &[&format!("CONFIG SET maxmemory-policy allkeys-random maxmemory {}", used / 2)]);
    wait_for("evictions", || {
        run_all(client, &["MULTI", "DBSIZE", COUNT]);
        let replies = client.run("EXEC").elements();
        assert_eq!(replies[0], replies[1].elements()[0]);
        matches!(replies[0], Value::Integer(..3000)).then_some(())
    });
}

#[test]
fn a_new_master_has_the_index_and_the_proxy_finds_it() {
    let mut trio = Trio::start(&["--proxy-port", FREE_PORT]);
    let leader = trio.leader();
    let follower = trio.others(leader)[0];
    refuses(&mut trio.nodes[follower].client(), CREATE, "READONLY");
    let proxy = &mut Client::connect(trio.nodes[follower].proxy_port());
    run_all(proxy, &[CREATE]);
    fill(proxy, 200);
    let expected = results(proxy);
    refuses(&mut trio.nodes[follower].client(), "FT.DROPINDEX items DD", "READONLY");
    trio.nodes[leader].kill();
    assert_eq!(results(proxy), expected);
    run_all(proxy, &["FLUSHALL", CREATE]);
}

#[test]
fn a_cursor_ends_when_its_user_loses_keys() {
    let server = Server::start(&[]);
    let [mut admin, mut ann] = [(); 2].map(|()| server.client());
    run_all(&mut admin, &[CREATE, "ACL SETUSER ann on nopass ~item:* +@all"]);
    (0..5).for_each(|number| drop(admin.run(&format!("HSET item:{number} n {number}"))));
    run_all(&mut ann, &["AUTH ann any"]);
    let id = ann.run("FT.AGGREGATE items * LOAD * WITHCURSOR COUNT 1").elements()[1].text();
    let read = format!("FT.CURSOR READ items {id}");
    run_all(&mut admin, &["ACL SETUSER ann >password ~other:*"]);
    assert_eq!(ann.run(&read).elements()[1].text(), id);
    run_all(&mut admin, &["ACL SETUSER ann resetkeys ~other:*"]);
    refuses(&mut ann, &read, "NOPERM");
    refuses(&mut ann, &read, "Cursor not found");
}

#[test]
fn synonyms_spelling_and_profiles_cover_all_shards() {
    let ((nodes, _operator, mut proxy), server) = (cluster(), Server::start(&[]));
    let mut single = server.client();
    run_all(&mut single, &[CREATE]);
    fill(&mut single, 200);
    for line in [
        "HSET item:big name thing n 9007199254740993 kind k0",
        "HSET item:bigger name thing n 9007199254740995 kind k0",
        "FT.SYNUPDATE items goods w7 w8 gadget",
        "FT.DICTADD jargon thong thang",
        "FT.DICTDEL jargon thang other",
        "FT.DICTDUMP jargon",
        "FT.SYNDUMP items",
        "FT.SEARCH items gadget SORTBY n NOCONTENT",
        // Only one shard has `w7`.
        "FT.SPELLCHECK items thinh|w7|w2000 TERMS INCLUDE jargon",
        "FT.AGGREGATE items @n>9007199254740992 GROUPBY 0 REDUCE MIN 1 @n AS a REDUCE MAX 1 @n AS b DIALECT 2",
    ] {
        let expected = single.run(line);
        assert!(!expected.is_error("") && expected != Value::Array(Vec::new()), "{line}: {expected:?}");
        assert_eq!(proxy.run(line), expected, "{line}");
    }
    assert_eq!(total(&mut nodes.client(2), "FT.SEARCH items gadget LIMIT 0 0"), 2);
    let reply = proxy.run("FT.PROFILE items SEARCH QUERY @kind:{k1} LIMIT 0 0").elements();
    assert_eq!(reply[0].elements(), [Value::Integer(40)]);
    let matches = |shard: &Value| shard.elements()[3].elements()[7].clone();
    let counts = reply[1].elements()[1].elements().iter().map(matches).collect::<Vec<_>>();
    let [Value::Integer(a), Value::Integer(b), Value::Integer(c)] = counts[..] else { panic!("{reply:?}") };
    assert_eq!(a + b + c, 40);
}

#[test]
fn what_the_previous_release_cannot_load_needs_the_new_formats() {
    let mut server = Server::start(&["--hold-formats", "0.3.0"]);
    let mut client = server.client();
    run_all(&mut client, &["FT.CREATE old SCHEMA t TEXT", "HSET key t John"]);
    let lines =
        ["FT.SYNUPDATE old names john jack", "FT.DICTADD words jim", "FT.CREATE new SCHEMA t TEXT PHONETIC dm:en"];
    lines.iter().for_each(|line| refuses(&mut client, line, "hold-formats"));
    run_all(&mut client, &["CONFIG SET hold-formats no"]);
    run_all(&mut client, &lines);
    server.kill();
    server.replace_argument("0.3.0", "no");
    server.restart();
    let mut client = server.client();
    assert_eq!([total(&mut client, "FT.SEARCH old jack"), total(&mut client, "FT.SEARCH new jon")], [1, 1]);
    assert_eq!(client.run("FT.DICTDUMP words").elements(), [Value::bulk("jim")]);
}

#[test]
fn indexes_count_towards_maxmemory_only_by_a_directive() {
    let server = Server::start(&["--maxmemory", "2mb"]);
    let mut client = server.client();
    let document =
        |n: usize| format!("HSET item:{n} name {}", (0..20).map(|word| format!("w{n}x{word},")).collect::<String>());
    run_all(&mut client, &[CREATE]);
    (0..1500).for_each(|n| run_all(&mut client, &[&document(n)]));
    run_all(&mut client, &["CONFIG SET maxmemory-counts-indexes yes"]);
    refuses(&mut client, &document(1500), "OOM");
    run_all(&mut client, &["CONFIG SET maxmemory-policy allkeys-lru", &document(1500)]);
    // Eviction goes on in the background, as after a lower `maxmemory`.
    let left = wait_for("the end of the eviction", || {
        let has_ended = server.info("current_eviction_exceeded_time") == "0";
        Some(total(&mut client, COUNT)).filter(|left| has_ended && *left < 1000)
    });
    assert!(left >= 300, "{left}");
    run_all(&mut client, &["CONFIG SET maxmemory-policy noeviction", "FT.DROPINDEX items"]);
    (2000..3000).for_each(|n| run_all(&mut client, &[&document(n)]));
}

#[test]
fn the_default_dialect_applies_on_all_shards_and_outlasts_a_restart() {
    let (mut nodes, _, mut proxy) = cluster();
    let query = "FT.SEARCH items @n>=101 LIMIT 0 0";
    refuses(&mut proxy, query, "DIALECT 2");
    run_all(&mut nodes.client(1), &["FT.CONFIG SET DEFAULT_DIALECT 2"]);
    assert_eq!(total(&mut proxy, query), 100);
    refuses(&mut proxy, &format!("{query} DIALECT 1"), "DIALECT 2");
    nodes.list[2].kill();
    nodes.list[2].restart();
    wait_for("a result", || {
        Some(nodes.client(2).run(query)).filter(|reply| *reply == Value::Array(vec![Value::Integer(100)]))
    });
}

#[test]
fn a_setting_keeps_its_value_for_any_reader_and_changes_only_for_an_administrator() {
    let trio = Trio::start(&[]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    let leader = trio.leader();
    let (keep, change) = ("FT.CONFIG SET DEFAULT_DIALECT 1", "FT.CONFIG SET DEFAULT_DIALECT 2");
    run_all(&mut trio.nodes[trio.others(leader)[0]].client(), &[keep, "FT.CONFIG SET ON_TIMEOUT FAIL"]);
    let mut client = trio.nodes[leader].client();
    run_all(&mut client, &["SELECT 1", keep, "SELECT 0", "MULTI", keep, change]);
    let replies = client.run("EXEC");
    assert!(replies.elements()[0] == Value::ok() && replies.elements()[1].is_error("ERR FT.CONFIG"), "{replies:?}");
    run_all(&mut client, &["ACL SETUSER reader on nopass ~* +@read", "AUTH reader any", keep]);
    refuses(&mut client, change, "NOPERM");
    run_all(&mut trio.nodes[leader].client(), &[change]);
    run_all(&mut client, &[change]);
}
