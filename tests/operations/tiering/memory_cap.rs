//! No request ends a node that has more cold data than memory.

use std::thread;

use rustix::process::{Pid, Resource, Rlimit, prlimit};

use super::number;
use crate::harness::nodes::{Nodes, address};
use crate::harness::server::{UNDER_MEDIUM_RLIMIT, UNDER_SMALL_RLIMIT, free_port};
use crate::harness::tools::Valkey;
use crate::harness::trio::Trio;
use crate::harness::wire::{encode, local};
use crate::harness::{Client, Directory, Server, TIMEOUT, Value, wait_for, wait_within};
use crate::operations::admin_cli::Admin;
use crate::replication::replicaof::SOURCE;

/// Without the timeout, no reply depends on the speed of the machine.
pub(super) const LIMIT: [&str; 4] = ["--maxmemory-resident", "16mb", "--cold-load-timeout", "0"];
/// So many values of this length exceed the memory of the process.
pub(super) const KEY_COUNT: usize = 3000;
pub(super) const LENGTH: i64 = 100_000;

/// Runs `cairn-admin` with less memory than the data has.
fn run_capped(line: &str) {
    let script = format!("ulimit -d 262144 && exec {} {line}", env!("CARGO_BIN_EXE_cairn-admin"));
    let output = std::process::Command::new("sh").args(["-c", &script]).output().expect("there is a shell");
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Repeats a write that the server refuses while its disk is behind.
pub(super) fn write(client: &mut Client, line: &str) {
    wait_for("room for a value", || (!client.run(line).is_error("")).then_some(()));
}

/// Each value is the digit 1 and zero bytes. Returns the keys.
pub(super) fn fill_strings(client: &mut Client, prefix: &str) -> Vec<String> {
    let keys: Vec<_> = (0..KEY_COUNT).map(|n| format!("{prefix}{n}")).collect();
    for key in &keys {
        write(client, &format!("SET {key} 1"));
        write(client, &format!("SETRANGE {key} {} x", LENGTH - 1));
    }
    keys
}

#[test]
fn no_request_and_no_start_loads_more_than_the_memory_holds() {
    let mut server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let mut client = server.client();
    let keys = fill_strings(&mut client, "k");
    (0..KEY_COUNT).for_each(|n| assert!(!client.run(&format!("RPUSH numbers {n}")).is_error("")));

    let all = keys.join(" ");
    let script = "for i = 1, #KEYS do redis.call(ARGV[1], KEYS[i], unpack(ARGV, 2)) end";
    let hash = client.call(&[b"SCRIPT", b"LOAD", script.as_bytes()]).text();
    for line in [
        "SORT numbers BY k* ALPHA LIMIT 0 1".to_owned(),
        "SORT numbers BY k* ALPHA STORE sorted".to_owned(),
        format!("BITOP OR union {all}"),
        format!("EVALSHA_RO {hash} {KEY_COUNT} {all} STRLEN"),
        format!("EVALSHA {hash} {KEY_COUNT} {all} APPEND y"),
    ] {
        let reply = client.run(&line);
        assert!(reply.is_error("OOM"), "{line:.20}: {reply:?}");
    }
    // A script that has written reads on the leader's apply thread.
    for (write, read) in [
        ("", "'STRLEN'"),
        ("redis.call('SET', 'x', 1)", "'STRLEN'"),
        ("redis.call('SET', 'x', 1)", "'OBJECT', 'ENCODING'"),
    ] {
        let script = format!("{write} for i = 0, {KEY_COUNT} - 1 do redis.call({read}, 'k' .. i) end");
        let reply = client.call(&[b"EVAL", script.as_bytes(), b"0"]);
        assert!(reply.is_error("OOM"), "{script}: {reply:?}");
    }
    // These values exceed a script's share of the memory, and fit if it runs alone.
    let some = format!("EVALSHA_RO {hash} 60 {} STRLEN", keys[1000..1060].join(" "));
    wait_for("room for a script", || (!client.run(&some).is_error("")).then_some(()));
    let reply = wait_for("room for a transaction", || {
        client.run("MULTI");
        keys.iter().for_each(|key| _ = client.run(&format!("APPEND {key} y")));
        Some(client.run("EXEC")).filter(|reply| !reply.is_error(""))
    });
    assert_eq!(reply.elements(), vec![Value::Integer(LENGTH + 1); KEY_COUNT]);

    server.kill();
    server.restart();
    let mut client = server.client();
    for key in &keys {
        assert_eq!(client.run(&format!("STRLEN {key}")), Value::Integer(LENGTH + 1));
    }
}

#[test]
#[ignore = "slow"]
fn a_follower_gets_no_write_whose_cold_values_it_could_not_hold() {
    let mut trio = Trio::start(&LIMIT);
    let leader = trio.leader();
    let small = trio.others(leader)[0];
    trio.nodes[small].kill();
    trio.nodes[small].restart_as(UNDER_SMALL_RLIMIT);
    let run_id = trio.nodes[small].info("run_id");
    let mut client = trio.nodes[leader].client();
    assert_eq!(client.run("CONFIG SET maxmemory-resident 0"), Value::ok());
    let keys = fill_strings(&mut client, "k");
    (0..KEY_COUNT).for_each(|n| write(&mut client, &format!("RPUSH numbers {n}")));

    let reply = client.run(&format!("BITOP OR union {}", keys.join(" ")));
    assert!(reply.is_error("OOM"), "{reply:?}");
    assert_eq!(client.run(&format!("BITOP OR union {}", keys[..20].join(" "))), Value::Integer(LENGTH));
    // SORT holds one weight at a time.
    assert_eq!(client.run("SORT numbers BY k* LIMIT 0 5 STORE sorted"), Value::Integer(5));
    let mut reader = trio.nodes[small].client();
    wait_for("the follower", || (reader.run("LLEN sorted") == Value::Integer(5)).then_some(()));
    assert_eq!(trio.nodes[small].info("run_id"), run_id);
}

#[test]
#[ignore = "slow"]
fn an_index_over_more_cold_hashes_than_fit_is_refused() {
    let server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let (mut client, body) = (server.client(), "x".repeat(LENGTH as usize));
    (0..KEY_COUNT).for_each(|n| write(&mut client, &format!("HSET doc:{n} number {n} body {body}")));
    let reply = client.run("FT.CREATE all PREFIX 1 doc: SCHEMA number NUMERIC");
    assert!(reply.is_error("OOM the index would keep"), "{reply:?}");
    assert_eq!(client.run("FT.CREATE some PREFIX 1 doc:29 SCHEMA number NUMERIC"), Value::ok());
    assert_eq!(client.run("FT.SEARCH some * LIMIT 0 0").elements(), [Value::Integer(111)]);
    assert_eq!(client.run("SET later 1"), Value::ok());
}

#[test]
#[ignore = "slow"]
fn many_readers_of_cold_values_stay_within_the_memory() {
    const READER_COUNT: usize = 32;
    let server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let (keys, run_id) = (fill_strings(&mut server.client(), "k"), server.info("run_id"));
    thread::scope(|scope| {
        for first in 0..READER_COUNT {
            let (mut client, keys) = (server.client(), &keys);
            scope.spawn(move || {
                for key in keys.iter().skip(first).step_by(READER_COUNT / 4) {
                    assert_eq!(client.run(&format!("GETRANGE {key} -1 -1")).text(), "x");
                }
            });
        }
    });
    assert!(number(&server, "cairn_cold_loads") >= KEY_COUNT as u64 / 2);
    assert_eq!(server.info("run_id"), run_id);
}

#[test]
#[ignore = "slow"]
fn a_transaction_across_shards_and_a_migration_refuse_what_does_not_fit() {
    let directives = ["admin-port FREE-PORT", "proxy-port FREE-PORT", "maxmemory-resident 16mb", "cold-load-timeout 0"];
    let nodes = Nodes::create_masters_of(UNDER_SMALL_RLIMIT, 3, &directives);
    let admin = Admin::of(&nodes.list);
    admin.await_well();
    let owner = nodes.master_of(0, "t");
    let keys = fill_strings(&mut nodes.client(owner), "{t}");
    let elsewhere = ["a", "b", "c"].into_iter().find(|key| nodes.master_of(0, key) != owner).expect("three shards");
    let mut proxy = Client::connect(nodes.proxy_port(owner));
    assert_eq!(proxy.run("MULTI"), Value::ok());
    proxy.run(&format!("SET {elsewhere} 1"));
    keys.iter().for_each(|key| _ = proxy.run(&format!("APPEND {key} y")));
    let reply = proxy.run("EXEC");
    assert!(reply.is_error("") && format!("{reply:?}").contains("OOM"), "{reply:?}");
    assert_eq!(proxy.run(&format!("EXISTS {elsewhere}")), Value::Integer(0));
    assert_eq!(proxy.run("FLUSHALL"), Value::ok());

    let (mut client, element) = (nodes.client(owner), "x".repeat(LENGTH as usize));
    (0..KEY_COUNT).for_each(|_| write(&mut client, &format!("RPUSH t {element}")));
    let Value::Integer(slot) = client.run("CLUSTER KEYSLOT t") else { panic!("no slot") };
    let target = address(nodes.list[(owner + 1) % 3].port);
    admin.says(&format!("move {slot} {target}"), 1, "memory");
    assert_eq!(client.run("LLEN t"), Value::Integer(KEY_COUNT as i64));
}

#[test]
#[ignore = "slow"]
fn cold_values_stay_cold_without_the_limit_if_they_do_not_fit() {
    for limit in ["0", "100gb"] {
        let server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
        let mut client = server.client();
        let keys = fill_strings(&mut client, "k");
        assert_eq!(client.run(&format!("CONFIG SET maxmemory-resident {limit}")), Value::ok());
        for key in &keys {
            assert_eq!(client.run(&format!("GETRANGE {key} -1 -1")).text(), "x");
        }
    }
}

#[test]
#[ignore = "slow"]
fn many_groups_that_read_a_backlog_at_once_end_no_node() {
    let mut server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let (mut client, body) = (server.client(), "x".repeat(10_000));
    (0..4000).for_each(|_| write(&mut client, &format!("XADD jobs * body {body}")));
    for (group_count, count) in [(40, 1000), (200, 100)] {
        let mut readers: Vec<Client> = (0..group_count).map(|_| server.client()).collect();
        (0..group_count).for_each(|n| write(&mut client, &format!("XGROUP CREATE jobs g{count}-{n} 0")));
        thread::scope(|scope| {
            for (n, reader) in readers.iter_mut().enumerate() {
                let line = format!("XREADGROUP GROUP g{count}-{n} c COUNT {count} BLOCK 100 STREAMS jobs >");
                // The server may close a client for whose reply it has no memory.
                scope.spawn(move || drop(reader.try_call(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())));
            }
        });
        assert_eq!(server.process().ended(), None);
        assert_eq!(client.run("XLEN jobs"), Value::Integer(4000));
    }
}

#[test]
#[ignore = "slow"]
fn refused_reads_of_many_groups_keep_no_memory() {
    let mut server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let (mut client, body) = (server.client(), "x".repeat(10_000));
    (0..4000).for_each(|_| write(&mut client, &format!("XADD jobs * body {body}")));
    let mut readers: Vec<Client> = (0..100).map(|_| server.client()).collect();
    (0..readers.len()).for_each(|n| write(&mut client, &format!("XGROUP CREATE jobs g{n} 0")));
    // The first replies fill the memory, because nobody reads them yet. The other reads then share a batch.
    for (n, reader) in readers.iter_mut().enumerate() {
        let line = format!("XREADGROUP GROUP g{n} c COUNT 1000 BLOCK 100 STREAMS jobs >");
        reader.send(&encode(&Vec::from_iter(line.split(' ').map(str::as_bytes)))).expect("it is connected");
        if n < 10 {
            write(&mut client, "INCR rounds");
        }
    }
    let is_refused = |reader: &mut Client| reader.reply().is_ok_and(|reply| reply.is_error("OOM"));
    let refused_count = readers.iter_mut().map(is_refused).filter(|is_refused| *is_refused).count();
    assert_eq!(server.process().ended(), None);
    assert!(refused_count > 0, "all replies fit, so the test proves nothing");
    assert_eq!(client.run("XLEN jobs"), Value::Integer(4000));
}

#[test]
#[ignore = "slow"]
fn a_claim_of_more_entries_than_fit_ends_no_node() {
    let mut server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let (mut client, add) = (server.client(), format!("XADD jobs * body {}", "x".repeat(LENGTH as usize)));
    write(&mut client, "XGROUP CREATE jobs g 0 MKSTREAM");
    for _ in 0..KEY_COUNT {
        write(&mut client, &add);
        write(&mut client, "XREADGROUP GROUP g dead STREAMS jobs >");
    }
    // The server closes a client for whose reply it has no memory.
    drop(client.try_call(&[b"XAUTOCLAIM", b"jobs", b"g", b"alive", b"0", b"0", b"COUNT", b"100000"]));
    assert_eq!(server.client().run("XLEN jobs"), Value::Integer(KEY_COUNT as i64));
    assert_eq!(server.process().ended(), None);
}

#[test]
#[ignore = "slow"]
fn a_stream_that_exceeds_the_memory_is_restored_with_its_groups() {
    let source = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let (mut client, body) = (source.client(), "x".repeat(LENGTH as usize));
    (1..=KEY_COUNT).for_each(|n| write(&mut client, &format!("XADD jobs {n}-1 number {n} body {body}")));
    for line in [
        "XGROUP CREATE jobs g 0",
        "XREADGROUP GROUP g c COUNT 5 STREAMS jobs >",
        "XDEL jobs 2-1 3000-1",
        "XTRIM jobs MINID 2",
        "EXPIREAT jobs 4000000000",
    ] {
        write(&mut client, line);
    }
    let state = |server: &Server| {
        let mut client = server.client();
        let mut fields = client.run("XINFO STREAM jobs FULL COUNT 5").elements().to_vec();
        // The chunks may be other ones.
        fields.drain(2..6);
        (fields, client.run("XRANGE jobs 1500 1502"), client.run("EXPIRETIME jobs"))
    };
    let directory = Directory::new();
    let [backup, data] = ["backup", "data"].map(|name| directory.join(name).display().to_string());
    run_capped(&format!("backup {backup} --from {}", address(source.port)));
    let target = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    run_capped(&format!("restore {backup} --into {}", address(target.port)));
    assert!(state(&target) == state(&source));
    run_capped(&format!("restore {backup} --dir {data}"));
    let restarted = Server::launch(UNDER_SMALL_RLIMIT, free_port(), directory, LIMIT.map(String::from).to_vec());
    let length = || Client::try_connect(local(restarted.port), TIMEOUT).ok()?.try_call(&[b"XLEN", b"jobs"]).ok();
    wait_for("the data", || length().filter(|reply| !reply.is_error("LOADING")));
    assert!(state(&restarted) == state(&source));
}

#[test]
#[ignore = "needs Valkey"]
fn replication_halts_at_a_stream_that_exceeds_the_memory() {
    let source = Valkey::start(&[&SOURCE[..], &["--rdbcompression", "no"]].concat());
    let (mut there, body) = (source.client(), "x".repeat(LENGTH as usize));
    (0..KEY_COUNT / 2).for_each(|_| write(&mut there, &format!("XADD jobs * body {body}")));
    let mut server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    write(&mut server.client(), &format!("REPLICAOF 127.0.0.1 {}", source.port));
    wait_for("the halt", || server.info("cairn_replication_error").contains("does not fit").then_some(()));
    assert_eq!(server.process().ended(), None);
}

#[test]
#[ignore = "slow"]
fn cold_hashes_are_renamed_into_an_index_only_while_they_fit() {
    let server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let (mut client, body) = (server.client(), "x".repeat(LENGTH as usize));
    (0..KEY_COUNT).for_each(|n| write(&mut client, &format!("HSET new:{n} number {n} body {body}")));
    assert_eq!(client.run("FT.CREATE docs PREFIX 1 doc: SCHEMA number NUMERIC"), Value::ok());
    assert!(client.run("SWAPDB 1 0").is_error("OOM"));
    assert_eq!(client.run("SWAPDB 1 2"), Value::ok());
    let renames = || (0..KEY_COUNT).map(|n| format!("RENAME new:{n} doc:{n}"));
    for line in ["MULTI".to_owned()].into_iter().chain(renames()) {
        assert!(!client.run(&line).is_error(""));
    }
    assert!(client.run("EXEC").is_error("EXECABORT Transaction discarded because of: OOM"));
    wait_for("a first rename", || (client.run("RENAME new:0 doc:0") == Value::ok()).then_some(()));
    let refusal = renames().skip(1).map(|line| client.run(&line)).find(|reply| *reply != Value::ok());
    assert!(refusal.is_some_and(|reply| reply.is_error("OOM")));
    assert_eq!(client.run("DBSIZE"), Value::Integer(KEY_COUNT as i64));
}

#[test]
#[ignore = "slow"]
fn debug_commands_refuse_to_copy_a_list_that_exceeds_the_memory() {
    let flags = [&LIMIT[..], &["--enable-debug-command", "yes"]].concat();
    let server = Server::start_program(UNDER_SMALL_RLIMIT, &flags);
    let (mut client, push) = (server.client(), format!("RPUSH jobs {}", "x".repeat(LENGTH as usize)));
    (0..KEY_COUNT).for_each(|_| write(&mut client, &push));
    for line in ["DEBUG RELOAD", "DEBUG LOADAOF", "DEBUG OBJECT jobs"] {
        assert!(client.run(line).is_error("OOM"), "{line}");
    }
    assert_eq!(client.run("LLEN jobs"), Value::Integer(KEY_COUNT as i64));
}

#[test]
#[ignore = "slow"]
fn transactions_across_shards_rename_hashes_into_an_index_only_while_they_fit() {
    let directives = ["admin-port FREE-PORT", "proxy-port FREE-PORT", "maxmemory-resident 16mb", "cold-load-timeout 0"];
    let nodes = Nodes::create_masters_of(UNDER_SMALL_RLIMIT, 3, &directives);
    Admin::of(&nodes.list).await_well();
    let (owner, body) = (nodes.master_of(0, "t"), "x".repeat(LENGTH as usize));
    let (mut client, mut proxy) = (nodes.client(owner), Client::connect(nodes.proxy_port(owner)));
    (0..KEY_COUNT).for_each(|n| write(&mut client, &format!("HSET new:{{t}}{n} number {n} body {body}")));
    assert_eq!(proxy.run("FT.CREATE docs PREFIX 1 doc: SCHEMA number NUMERIC"), Value::ok());
    let elsewhere = ["a", "b", "c"].into_iter().find(|key| nodes.master_of(0, key) != owner).expect("three shards");
    let mut replies = (0..KEY_COUNT).map(|n| {
        for line in ["MULTI".to_owned(), format!("DEL {elsewhere}"), format!("RENAME new:{{t}}{n} doc:{{t}}{n}")] {
            assert!(!proxy.run(&line).is_error(""));
        }
        proxy.run("EXEC")
    });
    let refusal = replies.find(|reply| reply.is_error(""));
    assert!(format!("{refusal:?}").contains("OOM"), "{refusal:?}");
    assert_eq!(client.run("DBSIZE"), Value::Integer(KEY_COUNT as i64));
    assert!(number(&nodes.list[owner], "cairn_resident_bytes") < 128 << 20);
}

#[test]
#[ignore = "needs Valkey"]
fn an_import_compares_no_value_that_exceeds_its_memory() {
    const COUNT: i64 = 1500;
    let source = Valkey::start(&[&SOURCE[..], &["--rdbcompression", "no"]].concat());
    let server = Server::start(&LIMIT);
    let (mut there, push) = (source.client(), format!("RPUSH jobs {}", "x".repeat(LENGTH as usize)));
    (0..COUNT).for_each(|_| write(&mut there, &push));
    run_capped(&format!("import redis://{} --into {}", address(source.port), address(server.port)));
    assert_eq!(server.client().run("LLEN jobs"), Value::Integer(COUNT));
}

#[test]
#[ignore = "slow"]
fn writes_to_cold_hashes_of_an_index_that_does_not_fit_end_no_follower() {
    let mut trio = Trio::start(&LIMIT);
    let leader = trio.leader();
    let small = trio.others(leader)[0];
    trio.nodes[small].kill();
    trio.nodes[small].restart_as(UNDER_SMALL_RLIMIT);
    let run_id = trio.nodes[small].info("run_id");
    let (mut client, body) = (trio.nodes[leader].client(), "x".repeat(LENGTH as usize));
    (0..KEY_COUNT).for_each(|n| write(&mut client, &format!("HSET doc:{n} number {n} spare 1 body {body}")));
    assert_eq!(client.run("FT.CREATE all PREFIX 1 doc: SCHEMA number NUMERIC"), Value::ok());
    (0..KEY_COUNT).for_each(|n| write(&mut client, &format!("HDEL doc:{n} spare")));
    let (mut reader, last) = (trio.nodes[small].client(), format!("HLEN doc:{}", KEY_COUNT - 1));
    wait_for("the follower", || (reader.run(&last) == Value::Integer(2)).then_some(()));
    assert_eq!(client.run("FT.DROPINDEX all"), Value::ok());
    write(&mut client, "SET later 1");
    assert_eq!(trio.nodes[small].info("run_id"), run_id);
}

#[test]
#[ignore = "slow"]
fn a_list_that_exceeds_the_memory_is_restored() {
    let source = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let mut client = source.client();
    // RESTORE reserves the most for bytes that look like compressed strings, as random ones do.
    let mut random = 1_u64;
    let mut element = || {
        let mut word = || {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            random.to_be_bytes()[0]
        };
        Vec::from_iter((0..1000).map(|_| word()))
    };
    let elements = Vec::from_iter((0..100).map(|_| element()));
    let push: Vec<&[u8]> = [&b"RPUSH"[..], b"jobs"].into_iter().chain(elements.iter().map(Vec::as_slice)).collect();
    for _ in 0..KEY_COUNT {
        wait_for("room for the elements", || (!client.call(&push).is_error("")).then_some(()));
    }
    let directory = Directory::new();
    let backup = directory.join("backup").display().to_string();
    run_capped(&format!("backup {backup} --from {}", address(source.port)));
    // The log and this much data leave no room for the next part, unless the node gives way.
    let target = Server::start_program(UNDER_SMALL_RLIMIT, &["--maxmemory-resident", "64mb"]);
    run_capped(&format!("restore {backup} --into {}", address(target.port)));
    for line in ["LLEN jobs", "LINDEX jobs 12345", "LINDEX jobs -1"] {
        assert!(target.client().run(line) == client.run(line), "{line}");
    }
    // Without its users the backup goes through a temporary server, as that of a cluster does.
    run_capped(&format!("restore {backup} --skip-users --dir {}", directory.join("data").display()));
    let restored = Server::launch(UNDER_SMALL_RLIMIT, free_port(), directory, LIMIT.map(String::from).to_vec());
    let length = || Client::try_connect(local(restored.port), TIMEOUT).ok()?.try_call(&[b"LLEN", b"jobs"]).ok();
    let length = wait_for("the data", || length().filter(|reply| !reply.is_error("LOADING")));
    assert_eq!(length, client.run("LLEN jobs"));
}

#[test]
#[ignore = "slow"]
fn deletions_all_over_a_cold_stream_leave_it_cold() {
    const COUNT: usize = 100_000;
    let mut server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let mut client = server.client();
    // Each chunk holds two entries.
    let script = "for id = ARGV[1], ARGV[1] + 199 do redis.call('XADD', 'jobs', id, 'f', string.rep('x', 1500)) end";
    for first in (1..=2 * COUNT).step_by(200).map(|first| first.to_string()) {
        let add = || (!client.call(&[b"EVAL", script.as_bytes(), b"0", first.as_bytes()]).is_error("")).then_some(());
        wait_for("room for the entries", add);
    }
    let ids = Vec::from_iter((0..COUNT).map(|n| (2 * n + 1).to_string())).join(" ");
    assert_eq!(client.run(&format!("XDEL jobs {ids}")), Value::Integer(COUNT as i64));
    server.kill();
    server.restart();
    let mut client = server.client();
    assert_eq!(client.run("XLEN jobs"), Value::Integer(COUNT as i64));
    assert_eq!(client.run("XRANGE jobs 1001 1004").elements().len(), 2);
}

#[test]
#[ignore = "slow"]
fn a_script_is_undone_before_its_writes_load_more_than_the_memory_holds() {
    let server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let (mut client, push) = (server.client(), format!("RPUSH jobs {}", "x".repeat(LENGTH as usize)));
    (0..KEY_COUNT).for_each(|_| write(&mut client, &push));
    fill_strings(&mut client, "k");
    // After KEYS, a script that has written works on a copy of all keys.
    let on_all_keys = "redis.call('SET', 'x', 1) redis.call('KEYS', 'y')";
    for (first, call) in [
        ("", "'RPOPLPUSH', 'jobs', 'active'"),
        ("", "'RPOPLPUSH', 'jobs', 'jobs'"),
        (on_all_keys, "'STRLEN', 'k' .. i"),
        (on_all_keys, "'SETBIT', 'k' .. i, 0, 1"),
    ] {
        let script = format!("{first} for i = 0, {KEY_COUNT} - 1 do redis.call({call}) end");
        let reply = client.call(&[b"EVAL", script.as_bytes(), b"0"]);
        assert!(reply.is_error("OOM"), "{script}: {reply:?}");
    }
    assert_eq!(client.run("LLEN jobs"), Value::Integer(KEY_COUNT as i64));
}

#[test]
#[ignore = "slow"]
fn writes_that_load_values_wait_for_a_full_disk_once_the_memory_is_full() {
    let mut server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let (mut client, body) = (server.client(), "x".repeat(LENGTH as usize));
    (0..KEY_COUNT).for_each(|n| write(&mut client, &format!("HSET doc:{n} spare 1 body {body}")));
    let pid = Pid::from_raw(server.process().id().cast_signed());
    let limit_files =
        |current| prlimit(pid, Resource::Fsize, Rlimit { current, maximum: None }).expect("it is a child");
    // The end of the spill file lies beyond this, and the files of the log do not.
    limit_files(Some(200 << 20));
    thread::scope(|scope| {
        scope.spawn(move || (0..KEY_COUNT).rev().for_each(|n| write(&mut client, &format!("HDEL doc:{n} spare"))));
        // It takes a thousand writes to fill the memory.
        let has_paused = || server.process().output().contains("writes wait for space").then_some(());
        wait_within(10 * TIMEOUT, has_paused).expect("the writes wait");
        limit_files(None);
    });
    assert_eq!(server.client().run("HLEN doc:0"), Value::Integer(1));
}

#[test]
#[ignore = "slow"]
fn values_that_could_outgrow_the_spill_file_together_are_refused() {
    let mut server = Server::start_program(UNDER_MEDIUM_RLIMIT, &LIMIT);
    let (mut client, mebibyte) = (server.client(), vec![b'x'; 1 << 20]);
    let mut append = |n: usize| !client.call(&[b"APPEND", format!("log:{n}").as_bytes(), &mebibyte]).is_error("OOM");
    // Twenty such values exceed the memory.
    let count = (0..20).take_while(|n| (0..30).all(|_| append(*n))).count();
    assert!((2..20).contains(&count), "{count}");
    assert_eq!(server.process().ended(), None);
    assert_eq!(client.run("DEL log:0 log:1"), Value::Integer(2));
    write(&mut client, "SET later 1");
}

#[test]
#[ignore = "slow"]
fn a_full_node_deletes_from_its_largest_cold_values_during_a_snapshot() {
    const COUNT: usize = 6;
    const FIELD_COUNT: usize = 150;
    let server = Server::start_program(UNDER_MEDIUM_RLIMIT, &LIMIT);
    let (mut client, body) = (server.client(), "x".repeat(LENGTH as usize));
    for n in 0..COUNT * FIELD_COUNT {
        write(&mut client, &format!("HSET doc:{} {} {body}", n / FIELD_COUNT, n % FIELD_COUNT));
    }
    // These values are too large or too small to be spilled.
    assert!((0..20).any(|n| client.run(&format!("SETRANGE large{n} 34000000 x")).is_error("OOM")));
    let pairs = |batch: usize| Vec::from_iter((0..500).map(|n| format!("{batch}:{n} {}", &body[..200]))).join(" ");
    assert!((0..10_000).any(|batch| client.run(&format!("MSET {}", pairs(batch))).is_error("OOM")));
    wait_for("a snapshot", || (!client.run("BGREWRITEAOF").is_error("")).then_some(()));
    for n in 0..COUNT {
        assert_eq!(client.run(&format!("HDEL doc:{n} 1")), Value::Integer(1));
    }
}
