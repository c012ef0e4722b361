//! Hash field TTLs sent to stock servers, by replication and in files: each server gets all TTLs, or is refused.

use std::path::Path;

use crate::harness::server::info;
use crate::harness::tools::Valkey;
use crate::harness::{Client, Directory, Server, Value, outside_program, wait_for};
use crate::replication::replicaof::{DEBUG, await_equal, contents, fill};

const SMALL: [&str; 3] = [
    "HSET small a 1 b 2 c 3",
    "HPEXPIREAT small 4000000000999 FIELDS 1 a",
    "HPEXPIREAT small 4000000000123 FIELDS 1 c",
];

/// A server with a small hash, and a hash that takes several chunks in a file.
fn server_with_ttls() -> Server {
    let server = Server::start(&DEBUG);
    let mut here = server.client();
    fill(&mut here, &SMALL);
    let pairs: Vec<String> =
        (0..300).map(|number| format!("f{number} {}", format!("{number}-").repeat(1500))).collect();
    fill(&mut here, &["CONFIG SET rdbcompression no", &format!("HSET big {}", pairs.join(" ")), "SET text 1"]);
    fill(&mut here, &["HPEXPIREAT big 4000000000500 FIELDS 2 f7 f299", "HPEXPIREAT big 4000000000001 FIELDS 1 f150"]);
    server
}

/// The expiry times of all fields of the hashes.
fn ttls(client: &mut Client) -> Vec<Value> {
    let big: Vec<String> = (0..300).map(|number| format!("f{number}")).collect();
    let questions =
        ["HPEXPIRETIME small FIELDS 4 a b c d".to_owned(), format!("HPEXPIRETIME big FIELDS 300 {}", big.join(" "))];
    questions.iter().map(|question| client.run(question)).collect()
}

/// Redis mixes the TTLs of fields into its digest, and Cairn, like Valkey, does not. So the hashes are read instead.
fn assert_same(here: &mut Client, there: &mut Client) {
    let state = |client: &mut Client| {
        let fields = ["small", "big"].map(|key| {
            let words: Vec<String> = client.run(&format!("HGETALL {key}")).elements().iter().map(Value::text).collect();
            words.chunks(2).map(<[String]>::to_vec).collect::<std::collections::BTreeSet<_>>()
        });
        (ttls(client), fields, client.run("DBSIZE"), client.run("DEBUG DIGEST-VALUE text"))
    };
    let expected = state(here);
    wait_for("the same fields and TTLs", || (state(there) == expected).then_some(()));
}

fn follow(replica: &Valkey, server: &Server) -> Client {
    let mut there = replica.client();
    fill(&mut there, &[&format!("REPLICAOF 127.0.0.1 {}", server.port)]);
    there
}

fn await_link(there: &mut Client, state: &str) {
    wait_for(&format!("a link that is {state}"), || (info(there, "master_link_status") == state).then_some(()));
}

#[test]
#[ignore = "needs Redis 8 and Valkey"]
fn redis_8_and_valkey_9_get_all_ttls() {
    let server = server_with_ttls();
    let mut here = server.client();
    // This replica announces no more capabilities than Redis 7.4 does.
    let unknown = Valkey::start_redis_8(&[&DEBUG[..], &["--repl-rdb-channel", "no"]].concat());
    let known = [Valkey::start_redis_8(&DEBUG), Valkey::start(&DEBUG)];
    let mut replicas: Vec<Client> = known.iter().map(|replica| follow(replica, &server)).collect();
    replicas.iter_mut().for_each(|there| await_link(there, "up"));
    fill(&mut here, &["CONFIG SET repl-hash-ttl-format redis"]);
    replicas.push(follow(&unknown, &server));
    for there in &mut replicas {
        await_link(there, "up");
        assert_same(&mut here, there);
    }
    fill(
        &mut here,
        &["HSETEX small PX 900000 FIELDS 1 d 4", "HPERSIST small FIELDS 1 a", "HEXPIRE big 900 FIELDS 1 f0"],
    );
    fill(&mut here, &["HINCRBYFLOAT small c 0.5"]);
    replicas.iter_mut().for_each(|there| assert_same(&mut here, there));
    assert_eq!(here.run("DEBUG DIGEST"), replicas[1].run("DEBUG DIGEST"));
    assert_eq!(info(&mut here, "sync_full"), "3");

    // Redis refuses this time in a command, but loads it from a file.
    fill(&mut here, &[&format!("HPEXPIREAT small {} FIELDS 1 b", 1_u64 << 46)]);
    wait_for("new copies for Redis", || (info(&mut here, "sync_full") == "5").then_some(()));
    for there in &mut replicas {
        await_link(there, "up");
        assert_same(&mut here, there);
    }

    // No file of Redis can have this time.
    fill(&mut here, &[&format!("HPEXPIREAT small {} FIELDS 1 b", i64::MAX)]);
    let latest = Value::Array(vec![Value::Integer((1 << 48) - 1)]);
    wait_for("the latest time of Redis", || (replicas[0].run("HPEXPIRETIME small FIELDS 1 b") == latest).then_some(()));
}

#[test]
#[ignore = "needs Redis 7"]
fn redis_7_is_disconnected_before_it_loses_a_ttl() {
    let (mut server, replica) = (Server::start(&DEBUG), Valkey::start_redis(&DEBUG));
    let (mut here, mut there) = (server.client(), follow(&replica, &server));
    fill(&mut here, &SMALL[..1]);
    await_equal(&mut there, &mut here);
    fill(&mut here, &[SMALL[1], "SET after 1"]);
    let log = || std::fs::read_to_string(replica.directory().join("log")).expect("its log");
    wait_for("a refusal in the replica's log", || log().contains("repl-hash-ttl-format").then_some(()));
    assert!(server.process().output().contains("a replica is disconnected: a hash field has a TTL"));
    assert_eq!((info(&mut there, "master_link_status"), there.run("EXISTS after")), ("down".into(), Value::Integer(0)));
    assert!(!log().contains("CRITICAL"), "{}", log());

    // The replica reconnects when no TTL is left,
    fill(&mut here, &["HPERSIST small FIELDS 1 a"]);
    await_equal(&mut there, &mut here);
    // or when the operator accepts the loss.
    fill(&mut here, &[SMALL[2]]);
    await_link(&mut there, "down");
    fill(&mut here, &["CONFIG SET repl-hash-ttl-format drop", "SET last 1"]);
    await_equal(&mut there, &mut here);
    assert_eq!(here.run("DEBUG DIGEST"), there.run("DEBUG DIGEST"));
}

#[test]
#[ignore = "needs Redis 8, redis-cli and Valkey"]
fn files_have_the_format_that_the_directive_names() {
    let server = server_with_ttls();
    let mut here = server.client();
    let text = |path: &Path| path.to_str().expect("a path of text").to_owned();
    let (saved, fetched) = (text(&server.directory().join("data")), Directory::new());
    for (format, start) in [("valkey", Valkey::start as fn(&[&str]) -> Valkey), ("redis", Valkey::start_redis_8)] {
        fill(&mut here, &[&format!("CONFIG SET rdb-hash-ttl-format {format}"), "SAVE"]);
        let mut fetch = outside_program("redis-cli");
        let done = fetch.args(["-p", &server.port.to_string(), "--rdb"]).arg(fetched.join("dump.rdb")).output();
        assert!(done.expect("redis-cli is installed").status.success());
        for directory in [&saved, &text(fetched.path())] {
            let loaded = start(&[&DEBUG[..], &["--dir", directory]].concat());
            assert_same(&mut here, &mut loaded.client());
        }
    }
    // Cairn loads the format of Redis, too.
    let again = Server::start(&[&DEBUG[..], &["--dir", &text(fetched.path())]].concat());
    assert_same(&mut here, &mut again.client());
    assert_eq!(contents(&mut again.client()), contents(&mut here));
}
