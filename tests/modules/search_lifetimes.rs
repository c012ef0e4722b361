//! SKIPINITIALSCAN and TEMPORARY: from when and until when an index has its documents.

use std::time::{Duration, Instant};

use super::search::{cluster, total};
use super::{refuses, run_all};
use crate::cluster::proxy_only;
use crate::harness::nodes::address;
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for};

const SKIPPING: &str = "FT.CREATE new PREFIX 1 item: SKIPINITIALSCAN SCHEMA n NUMERIC";
const COUNT: &str = "FT.SEARCH new * LIMIT 0 0";

fn has_index(client: &mut Client, name: &str) -> bool {
    client.run("FT._LIST").elements().iter().any(|known| known.text() == name)
}

#[test]
fn a_skipped_key_stays_out_until_it_is_written_also_after_a_restart() {
    let mut server = Server::start(&[]);
    run_all(&mut server.client(), &["HSET item:1 n 1", "HSET item:2 n 2", "HSET item:3 n 3", SKIPPING]);
    assert_eq!(total(&mut server.client(), COUNT), 0);
    let alter = "FT.ALTER new SKIPINITIALSCAN SCHEMA ADD t TAG";
    run_all(&mut server.client(), &["HSET item:2 t x", "HSET item:4 n 4", alter, "BGREWRITEAOF"]);
    wait_for("a snapshot", || {
        (server.info("aof_rewrite_in_progress") == "0" && server.info("aof_rewrites") != "0").then_some(())
    });
    server.kill();
    server.restart();
    let mut client = server.client();
    assert_eq!(total(&mut client, COUNT), 2);
    run_all(&mut client, &["FT.DROPINDEX new DD"]);
    assert_eq!(client.run("EXISTS item:1 item:2 item:3 item:4"), Value::Integer(2));
    run_all(&mut client, &[SKIPPING, "FT.ALTER new SCHEMA ADD t TAG"]);
    assert_eq!(total(&mut client, COUNT), 2);
}

#[test]
fn a_newer_key_stays_in_the_index_on_a_shard_that_has_seen_more_writes() {
    let (nodes, operator, mut proxy) = cluster();
    // The slots of `{b}` and `{a}` are 3300 and 15495.
    let busy = nodes.master_of(0, "{a}");
    (0..500).for_each(|_| run_all(&mut proxy, &["INCR {a}"]));
    run_all(&mut proxy, &[SKIPPING, "HSET item:{b} n 1"]);
    assert_eq!(total(&mut proxy, COUNT), 1);
    operator.does(&format!("move 3300 {}", address(nodes.list[busy].port)));
    assert_eq!(total(&mut proxy, COUNT), 1);
    // The skipped keys of that slot have joined the index, and must not be deleted with it.
    refuses(&mut proxy, "FT.DROPINDEX new DD", "SKIPINITIALSCAN");
    refuses(&mut proxy, "FT.CREATE brief TEMPORARY 5 SKIPINITIALSCAN SCHEMA n NUMERIC", "not supported");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the index must outlive its timeout")]
fn a_temporary_index_expires_with_its_documents_once_no_shard_uses_it() {
    let (nodes, _, mut proxy) = cluster();
    run_all(&mut proxy, &["ACL SETUSER admin on nopass ~* +@all", "AUTH admin any", "ACL SETUSER default off"]);
    run_all(&mut proxy, &["FT.CREATE brief PREFIX 1 brief: TEMPORARY 3 SCHEMA n NUMERIC", "HSET brief:{b} n 1"]);
    // The master of slot 0 sees none of these writes.
    for used_by in ["HINCRBY brief:{a} n 1", "FT.SEARCH brief *"] {
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(5) {
            run_all(&mut proxy, &[used_by]);
        }
        assert_eq!(total(&mut proxy, "FT.SEARCH brief * LIMIT 0 0"), 2);
    }
    wait_for("the end of the index", || (!has_index(&mut proxy, "brief")).then_some(()));
    wait_for("the end of its documents", || (proxy.run("DBSIZE") == Value::Integer(200)).then_some(()));
    assert!(nodes.client(0).call(&[b"AUTH", b"(cairn internal)", b"any"]).is_error("WRONGPASS"));
}

#[test]
fn a_temporary_index_expires_after_a_failover() {
    let mut trio = Trio::start(&[]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    let leader = trio.leader();
    run_all(&mut trio.nodes[leader].client(), &["FT.CREATE brief TEMPORARY 2 SCHEMA n NUMERIC", "HSET key n 1"]);
    trio.nodes[leader].kill();
    trio.write_somewhere(&trio.others(leader), &[b"SET", b"other", b"value"]);
    let mut client = trio.nodes[trio.others(leader)[0]].client();
    wait_for("the end of the index", || (!has_index(&mut client, "brief")).then_some(()));
    wait_for("the end of its document", || (client.run("KEYS *").elements() == [Value::bulk("other")]).then_some(()));
}

#[test]
fn only_a_user_who_may_delete_its_documents_creates_a_temporary_index() {
    let (nodes, _, mut proxy) = cluster();
    let sidecar = proxy_only::start(&[nodes.list[2].port], &[]);
    run_all(&mut proxy, &["ACL SETUSER ann on nopass ~ann:* %R~item:* +@all"]);
    let mut ann = sidecar.client();
    wait_for("the user", || (ann.run("AUTH ann any") == Value::ok()).then_some(()));
    let create = |prefix: &str| format!("FT.CREATE brief PREFIX 1 {prefix} TEMPORARY 600 SCHEMA n NUMERIC");
    refuses(&mut ann, &create("item:"), "NOPERM");
    refuses(&mut ann, &create("an"), "NOPERM");
    run_all(&mut ann, &[&create("ann:"), "HSET ann:{a} n 1", "HSET ann:{b} n 2"]);
    refuses(&mut ann, "FT.ALTER brief SCHEMA ADD t TAG", "TEMPORARY");
    run_all(&mut ann, &["FT.DROPINDEX brief"]);
    assert_eq!(proxy.run("DBSIZE"), Value::Integer(200));
}

#[test]
fn an_expiring_index_shows_no_part_of_its_documents_and_deletes_no_later_write() {
    let server = Server::start(&[]);
    let (_nodes, _, proxy) = cluster();
    for mut client in [server.client(), proxy] {
        let count = |client: &mut Client| client.run("DBSIZE").text().parse::<usize>().unwrap();
        let others = count(&mut client);
        let fill = "for n = 1, 1000 do redis.call('HSET', KEYS[1] .. n, 'n', n) end";
        for tag in 0..8 {
            assert_eq!(
                client.call(&[b"EVAL", fill.as_bytes(), b"1", format!("brief:{{{tag}}}").as_bytes()]),
                Value::Null
            );
        }
        run_all(&mut client, &["FT.CREATE brief PREFIX 1 brief: TEMPORARY 1 SCHEMA n NUMERIC"]);
        let firsts = (0..8).map(|tag| format!("brief:{{{tag}}}1")).collect::<Vec<_>>();
        let began = Instant::now();
        while client.run(&format!("EXISTS {}", firsts.join(" "))) == Value::Integer(8) {
            assert!(began.elapsed() < crate::harness::TIMEOUT, "the index does not expire");
        }
        assert!(!has_index(&mut client, "brief"));
        firsts.iter().for_each(|key| run_all(&mut client, &[&format!("HSET {key} n 0")]));
        wait_for("only the new documents", || (count(&mut client) == others + 8).then_some(()));
        firsts.iter().for_each(|key| assert_eq!(client.run(&format!("HGET {key} n")), Value::bulk("0")));
    }
}
