//! Without `maxmemory`, a shard refuses data that one of its voters has no memory for.

use std::fs;

use crate::harness::nodes::Nodes;
use crate::harness::server::{CAIRN, UNDER_LARGE_RLIMIT, UNDER_RLIMIT};
use crate::harness::trio::Trio;
use crate::harness::wire::encode;
use crate::harness::{Client, Server, Value, wait_for};

pub(super) const MIB: u64 = 1 << 20;
pub(super) const NODE_OOM: &str = "OOM command not allowed when a node of the shard";

pub(super) fn number(server: &Server, field: &str) -> u64 {
    server.info(field).parse().expect(field)
}

/// Caps the memory of a server a little above what it has mapped, plus the safety margin. Returns the cap.
pub(crate) fn cap_tightly(server: &mut Server) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", server.process().id())).expect("it runs");
    let kib = |line: &str| line.strip_prefix("VmData:")?.strip_suffix("kB")?.trim().parse::<u64>().ok();
    let cap_bytes = ((status.lines().find_map(kib).expect("Linux reports it") << 10) + 48 * MIB) * 5 / 4;
    server.cap_memory(cap_bytes);
    cap_bytes
}

/// Adds values until one is refused, which must happen below the cap.
fn fill(client: &mut Client, value: &[u8], cap_bytes: u64) {
    let keys = 0..cap_bytes / value.len() as u64;
    let replies = keys.map(|key| client.call(&[b"SET", key.to_string().as_bytes(), value]));
    let (accepted, refusal) = replies.enumerate().find(|(_, reply)| reply.is_error("")).expect("a refusal");
    assert!(refusal.is_error(NODE_OOM) && accepted >= 16, "{refusal:?} after {accepted} values");
}

#[test]
fn a_full_node_refuses_the_ttls_that_it_has_no_memory_for() {
    let mut server = Server::start_program(UNDER_LARGE_RLIMIT, &[]);
    let client = &mut server.client();
    let fields: Vec<String> = (0..1000).map(|field| field.to_string()).collect();
    let hashes = 0..900;
    for key in hashes.clone() {
        assert_eq!(client.run(&format!("HSET h{key} {} 1", fields.join(" 1 "))), Value::Integer(1000));
    }
    let cap_bytes = cap_tightly(&mut server);
    wait_for("the limit", || (server.info("cairn_node_memory_limit_source") == "rlimit-data").then_some(()));
    fill(client, &vec![1; 256 << 10], cap_bytes);
    let mut expire = |key, seconds| client.run(&format!("HEXPIRE h{key} {seconds} FIELDS 1000 {}", fields.join(" ")));
    let refused = hashes.clone().find(|key| expire(*key, 1000).is_error(NODE_OOM)).expect("a refusal");
    // Calls that add nothing still run.
    assert_eq!(expire(refused, 0).elements()[0], Value::Integer(2));
    assert_eq!(client.run("HEXPIRE h0 2000 NX FIELDS 1 0").elements(), [Value::Integer(0)]);
}

#[test]
fn a_transaction_that_changes_the_encoding_of_many_sets_is_refused() {
    let mut server = Server::start_program(UNDER_LARGE_RLIMIT, &[]);
    let client = &mut server.client();
    let members: Vec<String> = (0..500).map(|member| member.to_string()).collect();
    assert_eq!(client.run(&format!("SADD s0 {}", members.join(" "))), Value::Integer(500));
    let mut last_reply = |lines: Vec<String>| {
        let send = |chunk: &[String]| {
            client.send((chunk.join("\r\n") + "\r\n").as_bytes()).expect("the server reads");
            chunk.iter().map(|_| client.reply().expect("a reply")).collect::<Vec<_>>()
        };
        lines.chunks(1000).flat_map(send).collect::<Vec<_>>().pop().expect("there are lines")
    };
    let sets = 1..30_000;
    assert_eq!(last_reply(sets.clone().map(|key| format!("COPY s0 s{key}")).collect()), Value::Integer(1));
    cap_tightly(&mut server);
    wait_for("the limit", || (server.info("cairn_node_memory_limit_source") == "rlimit-data").then_some(()));
    let additions = sets.map(|key| format!("SADD s{key} guest"));
    let aborted = last_reply(["MULTI".to_owned()].into_iter().chain(additions).chain(["EXEC".to_owned()]).collect());
    assert!(aborted.is_error("EXECABORT") && aborted.text().contains(NODE_OOM), "{aborted:?}");
    assert_eq!(client.run("SADD s1 guest"), Value::Integer(1));
}

#[test]
fn subscribers_that_read_nothing_do_not_end_the_node() {
    let mut server = Server::start_program(UNDER_RLIMIT, &[]);
    let mut subscribers: Vec<Client> = (0..100).map(|_| server.client()).collect();
    subscribers.iter_mut().for_each(|subscriber| drop(subscriber.run("SUBSCRIBE news")));
    cap_tightly(&mut server);
    wait_for("the limit", || (server.info("cairn_node_memory_limit_source") == "rlimit-data").then_some(()));
    let client = &mut server.client();
    assert_eq!(client.call(&[b"PUBLISH", b"news", &vec![1; 3 << 20]]), Value::Integer(100));
    wait_for("a disconnection", || (number(&server, "client_output_buffer_limit_disconnections") > 0).then_some(()));
    assert_eq!(client.run("PING").text(), "PONG");
    // The copies for the remaining subscribers may take all of the headroom.
    drop(subscribers);
    wait_for("room for writes", || (client.run("SET key 1") == Value::ok()).then_some(()));
}

#[test]
fn a_command_whose_memory_depends_on_stored_values_is_refused_before_it_is_logged() {
    let mut server = Server::start_program(UNDER_LARGE_RLIMIT, &[]);
    let client = &mut server.client();
    let list = format!("RPUSH list {}", "a ".repeat(500));
    for line in [&list, "SETRANGE weight:a 1000000 x", "BF.RESERVE f 0.01 4000 EXPANSION 32768"] {
        assert!(!client.run(line).is_error(""), "{line}");
    }
    cap_tightly(&mut server);
    wait_for("the limit", || (server.info("cairn_node_memory_limit_source") == "rlimit-data").then_some(()));

    ["MULTI", "INCR count", "SORT_RO list BY weight:* ALPHA"].into_iter().for_each(|line| drop(client.run(line)));
    let aborted = client.run("EXEC");
    assert!(aborted.is_error("EXECABORT") && aborted.text().contains(NODE_OOM), "{aborted:?}");
    let items = |count: u32| (0..count).map(|item| item.to_string()).collect::<Vec<_>>().join(" ");
    assert!(!client.run(&format!("BF.MADD f {}", items(3900))).is_error(""));
    assert!(client.run(&format!("BF.MADD f {}", items(4500))).is_error(NODE_OOM));
    let library = "#!lua name=l\nlocal s='x' for i=1,28 do s=s..s end redis.register_function('f',function() end)";
    assert!(client.call(&[b"FUNCTION", b"LOAD", library.as_bytes()]).text().contains("not enough memory"));
    assert_eq!(client.run("EXISTS count"), Value::Integer(0));
}

#[test]
fn a_read_of_small_values_does_not_outgrow_the_memory() {
    let mut server = Server::start_program(UNDER_LARGE_RLIMIT, &[]);
    let client = &mut server.client();
    let array = format!("JSON.SET j $ [{}0]", "0,".repeat(1000));
    for line in ["SETRANGE a 9000 x", "SETRANGE b 9000 y", &array] {
        assert!(!client.run(line).is_error(""), "{line}");
    }
    cap_tightly(&mut server);
    wait_for("the limit", || (server.info("cairn_node_memory_limit_source") == "rlimit-data").then_some(()));

    assert_eq!(client.run("LCS a b LEN"), Value::Integer(9000));
    let indented = client.call(&[b"JSON.GET", b"j", b"INDENT", &vec![b' '; 1 << 20]]);
    assert!(indented.is_error("ERR the result would be too large"), "{indented:?}");
}

#[test]
fn a_read_whose_work_outgrows_the_memory_is_refused() {
    const COUNT: usize = 50_000;
    let mut server = Server::start_program(UNDER_RLIMIT, &[]);
    let client = &mut server.client();
    let fill = "for i = ARGV[2], ARGV[1], 10 do
        local member = string.rep('x', 1400) .. string.format('%05d', i)
        redis.call('GEOADD', 'places', i / ARGV[1], 0, member)
        redis.call('SADD', 'set', member)
        redis.call('RPUSH', 'list', string.byte(member, 1, 30))
    end";
    for first in 1..=10 {
        let reply =
            client.call(&[b"EVAL", fill.as_bytes(), b"0", COUNT.to_string().as_bytes(), first.to_string().as_bytes()]);
        assert!(!reply.is_error(""), "{reply:?}");
    }
    let document = format!("JSON.SET json $ [{}0]", "0,".repeat(20 * COUNT));
    for line in [&document, "TS.ADD series 1 1", "TS.ADD series 9000000 1"] {
        assert!(!client.run(line).is_error(""), "{line:.20}");
    }
    cap_tightly(&mut server);
    wait_for("the limit", || (number(&server, "cairn_node_headroom_bytes") < 64 * MIB).then_some(()));

    for line in [
        "SORT list LIMIT 0 1",
        "SORT_RO list LIMIT 0 1",
        "SUNION set",
        "SSCAN set 0 COUNT 1000000",
        "ZSCAN places 0 COUNT 1000000",
        "ZUNION 1 places",
        "ZINTER 2 places set",
        "GEOSEARCH places FROMLONLAT 0 0 BYRADIUS 500 km COUNT 1",
        "GEORADIUS places 0 0 500 km COUNT 1",
        "GEOSEARCHSTORE near places FROMLONLAT 0 0 BYRADIUS 500 km COUNT 1",
        "DUMP set",
        "JSON.TYPE json $[*]",
        "TS.RANGE series - + AGGREGATION avg 1 EMPTY",
    ] {
        let is_refused =
            |reply: Value| assert!(format!("{reply:?}").contains("OOM"), "{line}: {:.80}", format!("{reply:?}"));
        is_refused(client.run(line));
        is_refused(client.run(&format!("EVAL return(redis.call(unpack(ARGV))) 0 {line}")));
        for first in ["PING", "DEL earlier"] {
            ["MULTI", first, line].into_iter().for_each(|line| drop(client.run(line)));
            is_refused(client.run("EXEC"));
        }
        let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        client.send(&[encode(&[b"DEL", b"earlier"]), encode(&words)].concat()).expect("the server reads");
        assert_eq!(client.reply().expect("a reply"), Value::Integer(0));
        is_refused(client.reply().expect("a reply"));
    }
    assert_eq!(client.run("EXISTS near"), Value::Integer(0), "a refused write has no effect");
    for line in ["SSCAN set 0 COUNT 1000000 MATCH *00001", "GEOSEARCH places FROMLONLAT 0 0 BYRADIUS 10 m"] {
        assert!(!client.run(line).is_error(""), "a small result is served: {line}");
    }
}

#[test]
fn a_source_that_the_compiler_has_no_memory_for_is_refused() {
    let mut server = Server::start_program(UNDER_LARGE_RLIMIT, &[]);
    let client = &mut server.client();
    cap_tightly(&mut server);
    wait_for("the limit", || (server.info("cairn_node_memory_limit_source") == "rlimit-data").then_some(()));

    let source = format!("local t = {{{}}}", "{1},".repeat(500_000));
    let library = format!("#!lua name=l\nredis.register_function('f', function() {source} end)");
    let loading = "redis.call('SET', 'k', 1) loadstring('local t = {' .. string.rep('{1},', 500000) .. '}')";
    let calls: [&[&str]; 4] = [
        &["EVAL", &source, "0"],
        &["EVAL", loading, "0"],
        &["SCRIPT", "LOAD", &source],
        &["FUNCTION", "LOAD", &library],
    ];
    for call in calls {
        let reply = client.call(&call.iter().map(|word| word.as_bytes()).collect::<Vec<_>>());
        assert!(reply.is_error("ERR") && reply.text().contains("memory"), "{:.30}: {reply:?}", call[1]);
    }
    assert_eq!(client.run("EXISTS k"), Value::Integer(0));
}

#[test]
fn memory_stays_free_for_saving_and_loading_the_largest_filter() {
    let server = Server::start(&[]);
    let client = &mut server.client();
    let kept_bytes = || server.info("cairn_node_snapshot_reserve_bytes").parse::<u64>().expect("a number");
    for line in ["BF.RESERVE small 0.01 3000000", "BF.RESERVE large 0.01 6000000", "RENAME large other", "SWAPDB 0 1"] {
        assert_eq!(client.run(line), Value::ok());
    }
    assert_eq!(client.run("SELECT 1"), Value::ok());
    for key in ["other", "small"] {
        let bytes: u64 = client.run(&format!("MEMORY USAGE {key}")).text().parse().expect("a number");
        wait_for("a reserve of three times the filter", || (kept_bytes().abs_diff(3 * bytes) < MIB).then_some(()));
        assert_eq!(client.run(&format!("DEL {key}")), Value::Integer(1));
    }
    wait_for("no reserve", || (kept_bytes() == 0).then_some(()));
}

/// Adds entries with a field of this length to the stream `s`, whose group `g` has read them all.
fn fill_stream(client: &mut Client, count: usize, field_bytes: usize) {
    let fill = format!(
        "for i = 1, {count} do redis.call('XADD', 's', '*', 'f', string.rep('x', {field_bytes})) end
        return redis.call('XGROUP', 'CREATE', 's', 'g', '$')"
    );
    assert_eq!(client.call(&[b"EVAL", fill.as_bytes(), b"0"]), Value::ok());
}

#[test]
fn a_blocked_group_reader_takes_a_backlog_in_parts() {
    let server = Server::start(&[]);
    let [mut client, mut reader] = [(); 2].map(|()| server.client());
    fill_stream(&mut client, 70_000, 1);
    reader.send(b"XREADGROUP GROUP g c BLOCK 0 STREAMS s >\r\n").expect("the server reads");
    wait_for("the reader", || (server.info("blocked_clients") == "1").then_some(()));
    assert_eq!(client.run("XGROUP SETID s g 0"), Value::ok());
    let entry_count = |reply: Value| reply.elements()[0].elements()[1].elements().len();
    assert_eq!(entry_count(reader.reply().expect("a reply")), 65_536);
    assert_eq!(entry_count(reader.run("XREADGROUP GROUP g c BLOCK 0 STREAMS s >")), 70_000 - 65_536);
}

#[test]
fn a_reply_that_the_change_feed_has_no_memory_for_is_refused() {
    let mut server = Server::start_program(UNDER_RLIMIT, &[]);
    let mut consumer = server.client();
    consumer.send(b"PSYNC ? -1\r\n").expect("the server reads");
    let client = &mut server.client();
    wait_for("the feed", || (server.info("repl_backlog_active") == "1").then_some(()));
    drop(consumer);
    fill_stream(client, 30_000, 1000);
    assert_eq!(client.run("XGROUP SETID s g 0"), Value::ok());
    cap_tightly(&mut server);
    wait_for("the limit", || (number(&server, "cairn_node_headroom_bytes") < 64 * MIB).then_some(()));

    assert!(client.run("XREADGROUP GROUP g c COUNT 30000 NOACK STREAMS s >").is_error(NODE_OOM));
    let first = client.run("XRANGE s - + COUNT 10");
    assert_eq!(client.run("XREADGROUP GROUP g c COUNT 10 STREAMS s >").elements()[0].elements()[1], first);
}

#[test]
fn the_voter_with_the_least_memory_limits_the_shard() {
    let mut trio = Trio::start_program(UNDER_LARGE_RLIMIT, &["--election-timeout-ms", "1500", "3000"]);
    let leader = trio.leader();
    let small = trio.others(leader)[0];
    let cap_bytes = cap_tightly(&mut trio.nodes[small]);
    assert_eq!(number(&trio.nodes[small], "cairn_node_memory_limit_bytes"), cap_bytes);
    assert_eq!(trio.nodes[small].info("cairn_node_memory_limit_source"), "rlimit-data");
    let is_limited = |trio: &Trio| number(&trio.nodes[leader], "cairn_shard_headroom_bytes") < cap_bytes;
    wait_for("the follower's report", || is_limited(&trio).then_some(()));

    let client = &mut trio.nodes[leader].client();
    let value = vec![b'x'; 512 << 10];
    fill(client, &value, cap_bytes);
    let huge = "SETRANGE huge 500000000 x";
    assert!(client.run(huge).is_error(NODE_OOM));
    assert!(client.run("GET 0") == Value::Bulk(value.clone()));
    assert_eq!(client.run("DEL 0 1 2 3 4 5 6 7"), Value::Integer(8));
    assert_eq!(client.run("FLUSHALL").text(), "OK");
    wait_for("writes to resume", || (!client.call(&[b"SET", b"again", &value]).is_error("")).then_some(()));
    let follower = &mut trio.nodes[small].client();
    wait_for("the follower to apply all", || (follower.run("EXISTS again") == Value::Integer(1)).then_some(()));

    trio.nodes[small].kill();
    wait_for("the dead follower's limit to end", || (!is_limited(&trio)).then_some(()));
}

#[test]
fn a_server_takes_writes_under_a_limit_of_its_address_space() {
    let server = Server::start_program(crate::harness::server::UNDER_ADDRESS_LIMIT, &["--io-threads", "4"]);
    wait_for("the limit", || (server.info("cairn_node_memory_limit_source") == "rlimit-as").then_some(()));
    assert_eq!(server.client().run("SETRANGE key 9999999 x"), Value::Integer(10_000_000));
}

#[test]
fn an_rlimit_that_comes_after_the_start_gets_a_warning() {
    const WARNING: &str = "the memory rlimit was set after the start";
    let mut servers = [CAIRN, UNDER_RLIMIT].map(|program| Server::start_program(program, &[]));
    servers.iter_mut().for_each(|server| server.cap_memory(1000 * MIB));
    wait_for("the warning", || servers[0].process().output().contains(WARNING).then_some(()));
    assert!(!servers[1].process().output().contains(WARNING));
}

#[test]
fn the_leaders_of_a_cluster_do_not_each_admit_the_whole_headroom() {
    let mut nodes = Nodes::create_masters_of(UNDER_RLIMIT, 3, &[]);
    nodes.list.iter_mut().for_each(|node| _ = cap_tightly(node));
    let mut clients = ["a", "b", "c"].map(|key| (key, nodes.client(nodes.master_of(0, key))));
    for (key, client) in &mut clients {
        assert_eq!(client.call(&[b"SET", format!("{{{key}}}").as_bytes(), &vec![1; MIB as usize]]), Value::ok());
    }
    // The nodes have different headrooms. Each leader knows the smallest one once its followers have reported.
    let headroom_mib = wait_for("leaders that agree on the headroom", || {
        let mut seen: Vec<u64> =
            nodes.list.iter().map(|node| number(node, "cairn_shard_headroom_bytes") / MIB).collect();
        seen.sort_unstable();
        (seen[0] >= 12 && seen[2] * 4 <= seen[0] * 5).then_some(seen[0])
    });
    let script = format!("for i = 1, {} do redis.call('copy', KEYS[1], KEYS[1] .. i) end", headroom_mib * 2 / 3);
    for (key, client) in &mut clients {
        client.send(&encode(&[b"EVAL", script.as_bytes(), b"1", format!("{{{key}}}").as_bytes()])).unwrap();
    }
    for (key, client) in &mut clients {
        let reply = client.reply().unwrap();
        assert!(reply.is_error("OOM"), "{reply:?}");
        assert_eq!(client.run(&format!("COPY {{{key}}} {{{key}}}1")), Value::Integer(1));
    }
}

#[test]
fn freed_memory_counts_against_an_rlimit_that_comes_after_the_start() {
    let mut server = Server::start(&[]);
    let client = &mut server.client();
    (0..15).for_each(|key| assert_eq!(client.call(&[b"SET", &[key], &vec![key; 20_000_000]]), Value::ok()));
    assert_eq!(client.run("FLUSHALL SYNC"), Value::ok());
    wait_for("freed memory", || (number(&server, "allocator_allocated") < 100 * MIB).then_some(()));
    cap_tightly(&mut server);
    wait_for("the limit", || (server.info("cairn_node_memory_limit_source") == "rlimit-data").then_some(()));
    assert!(number(&server, "cairn_node_headroom_bytes") < 100 * MIB, "only large values could reuse that memory");
}
