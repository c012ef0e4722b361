//! Clients without cluster support, on `proxy-port`: redis-py, random commands compared with a real valkey-server, and
//! writers that notice neither a slot migration nor a killed leader.

use std::collections::BTreeSet;
use std::process::Command;

use super::workloads::TAG;
use super::{PATIENT_MS, block, check, faults, proxied, receive, send};
use crate::harness::nodes::{FREE_PORT, Nodes, address};
use crate::harness::server::{CAIRN, info};
use crate::harness::tools::{Valkey, run_python};
use crate::harness::{Client, Dice, Directory, Server, Value, wait_for, wire};

fn cluster() -> Nodes {
    let (port, timeout) = (format!("proxy-port {FREE_PORT}"), format!("proxy-timeout {PATIENT_MS}"));
    Nodes::create_with(3, 0, &[&port, &timeout, "enable-debug-command yes"])
}

#[test]
#[ignore = "needs Python and Valkey"]
fn a_plain_client_uses_a_cluster_as_one_server() {
    let nodes = cluster();
    for (at, protocol) in [(0, "2"), (1, "3")] {
        run_python("plain.py", nodes.proxy_port(at), &[protocol]);
    }
    replies_are_those_of_a_single_server(&nodes);
    copies_are_whole_or_refused(&nodes);
    no_client_notices_that_the_cluster_changes(nodes);
}

fn copies_are_whole_or_refused(nodes: &Nodes) {
    let (port, mut normal) = (nodes.proxy_port(0), nodes.client(0));
    let mut client = Client::connect(port);
    for line in ["SYNC", "PSYNC ? -1", "DEBUG DIGEST"] {
        let refusal = client.run(line);
        assert!(refusal.is_error("ERR ") && refusal.text().contains("only one shard"), "{line}: {refusal:?}");
    }
    // These keys are on three shards.
    assert_eq!(client.run("MSET {a}1 x {b}1 y {c}1 z"), Value::ok());
    let keys = ["{a}1", "{b}1", "{c}1"];
    saves_reach_every_master(nodes, keys);
    let digests = keys.map(|key| nodes.client(nodes.master_of(0, key)).run(&format!("DEBUG DIGEST-VALUE {key}")));
    let digests: Vec<Value> = digests.iter().flat_map(Value::elements).collect();
    assert_eq!(client.run(&format!("DEBUG DIGEST-VALUE {}", keys.join(" "))).elements(), digests);
    assert!(keys.iter().all(|key| client.run(&format!("DEBUG OBJECT {key}")).text().starts_with("Value at")));
    let listed = client.run("SHARDCOPY LIST");
    assert_eq!((listed.elements().len(), &listed), (3 + 3, &normal.run("SHARDCOPY LIST")));

    let (directory, restored) = (Directory::new(), Server::start(&[]));
    for (task, option, port) in [("--backup", "--from", port), ("--restore", "--into", restored.port)] {
        let done = Command::new(CAIRN).arg(task).arg(directory.path()).args([option, &address(port)]).output();
        let done = done.expect("it starts");
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    }
    let names = |client: &mut Client| client.run("KEYS *").elements().iter().map(Value::text).collect::<BTreeSet<_>>();
    assert_eq!(names(&mut restored.client()), names(&mut client));
}

/// `keys` has a key of each shard.
fn saves_reach_every_master(nodes: &Nodes, keys: [&str; 3]) {
    let mut client = Client::connect(nodes.proxy_port(0));
    let saves = || {
        keys.map(|key| info(&mut nodes.client(nodes.master_of(0, key)), "rdb_saves").parse::<u64>().expect("a number"))
    };
    let before = saves();
    assert_eq!(client.run("SAVE"), Value::ok());
    assert_eq!(saves(), before.map(|count| count + 1));
    assert_eq!(client.run("BGSAVE").text(), "Background saving started");
    wait_for("the file of each master", || (saves() == before.map(|count| count + 2)).then_some(()));
    let oldest = keys.map(|key| nodes.client(nodes.master_of(0, key)).run("LASTSAVE").text()).into_iter().min();
    assert_eq!(Some(client.run("LASTSAVE").text()), oldest);
}

#[test]
#[ignore = "needs Valkey"]
fn the_only_shard_feeds_a_replica_until_there_is_another() {
    let nodes = Nodes::launch_with(2, &[&format!("proxy-port {FREE_PORT}")]);
    assert_eq!(nodes.client(0).run("CLUSTER ADDSLOTSRANGE 0 16000"), Value::ok());
    assert_eq!(nodes.client(1).run(&format!("CLUSTER MEET 127.0.0.1 {}", nodes.list[0].port)), Value::ok());
    wait_for("a cluster", || (nodes.known(1).len() == 2 && nodes.known(0).len() == 2).then_some(()));
    // The node without slots does not have the data.
    assert!(Client::connect(nodes.proxy_port(1)).run("SYNC").is_error("ERR SYNC and PSYNC on proxy-port"));
    let replica = Valkey::start(&["--replicaof", "127.0.0.1", &nodes.proxy_port(0).to_string()]);
    let mut there = replica.client();
    wait_for("a link", || (info(&mut there, "master_link_status") == "up").then_some(()));
    assert_eq!(nodes.client(1).run("CLUSTER ADDSLOTSRANGE 16001 16383"), Value::ok());
    wait_for("a refusal in the replica's log", || {
        std::fs::read_to_string(replica.directory().join("log")).ok().filter(|log| log.contains("only one shard"))
    });
    assert_eq!(info(&mut there, "master_link_status"), "down");
}

/// Sends commands with keys in many slots. Each has exactly one correct reply.
fn replies_are_those_of_a_single_server(nodes: &Nodes) {
    const TEMPLATES: [&str; 28] = [
        "SET K V",
        "GET K",
        "APPEND K V",
        "INCR K",
        "DEL K K K",
        "EXISTS K K",
        "MSET K V K V K V",
        "MGET K K K K",
        "TOUCH K K",
        "UNLINK K K",
        "LPUSH L V V",
        "RPOP L",
        "LRANGE L 0 -1",
        "LLEN L",
        "HSET H V V",
        "HGETALL H",
        "HDEL H V",
        "SADD S V",
        "SCARD S",
        "SISMEMBER S V",
        "ZADD Z 1 V",
        "ZSCORE Z V",
        "TYPE K",
        "DBSIZE",
        "ECHO V",
        "MGET K",
        "GET",
        "MSET K",
    ];
    let (valkey, mut dice) = (Valkey::start(&[]), Dice(7));
    let mut clients = [valkey.client(), Client::connect(nodes.proxy_port(2))];
    let word = |template: &str, dice: &mut Dice| match template {
        "V" => format!("{}", dice.below(5)),
        "K" | "L" | "H" | "S" | "Z" => format!("{template}{}", dice.below(9)),
        other => other.to_owned(),
    };
    for _ in 0..30 {
        let lines: Vec<&str> = (0..20).map(|_| dice.pick(&TEMPLATES)).collect();
        let mut command = |line: &str| line.split(' ').map(|part| word(part, &mut dice)).collect();
        let commands: Vec<Vec<String>> = lines.into_iter().map(&mut command).collect();
        let mut raw = Vec::new();
        for command in &commands {
            raw.extend(wire::encode(&command.iter().map(String::as_bytes).collect::<Vec<_>>()));
        }
        clients.iter_mut().for_each(|client| client.send(&raw).expect("it takes commands"));
        for command in &commands {
            let [theirs, ours] = clients.each_mut().map(|client| client.reply().expect("a reply"));
            assert_eq!(ours, theirs, "{}", command.join(" "));
        }
    }
}

fn no_client_notices_that_the_cluster_changes(mut nodes: Nodes) {
    let target = nodes.master_of(0, "{b}");
    let mut popper = block_on_keys_that_the_migration_separates(&nodes);
    faults::migrate(&nodes, target);
    check(&mut proxied(&nodes.list[1]), &[format!("RPUSH {TAG}moves element => 1")]);
    assert_eq!(receive(&mut popper), format!("[{TAG}moves element]"));
    faults::kill(&mut nodes.list, target);
}

/// Blocks a client on two keys of one shard. Only the second key is among the slots that migrate.
fn block_on_keys_that_the_migration_separates(nodes: &Nodes) -> Client {
    let (source, mut client) = (nodes.master_of(0, TAG), nodes.client(0));
    let mut slot = |key: &str| client.run(&format!("CLUSTER KEYSLOT {key}")).text().parse::<u16>().expect("a slot");
    let stays = |key: &String| nodes.master_of(0, key) == source && slot(key).abs_diff(slot(TAG)) > faults::RADIUS;
    let key = (0..100).map(|number| format!("stays{number}")).find(stays).expect("a key");
    block(&nodes.list[0], &nodes.list[source], &format!("BLPOP {key} {TAG}moves 0"))
}

#[test]
fn keys_that_are_swapped_during_a_migration_arrive_in_their_new_database() {
    let nodes = cluster();
    let (mut source, target) = (nodes.client(nodes.master_of(0, "{a}")), nodes.master_of(0, "{b}"));
    let mut client = Client::connect(nodes.proxy_port(0));
    let mut dice = Dice(1);
    let noise: Vec<u8> = (0..1 << 15).flat_map(|_| dice.bits().to_le_bytes()).collect();
    for number in 0..8 {
        assert_eq!(client.call(&[b"SET", format!("{{a}}{number}").as_bytes(), &noise]), Value::ok());
    }
    // Each key is a chunk, and takes a second.
    check(&mut source, &["CONFIG SET cluster-move-bytes-per-second 262144 => OK"]);
    let used = || info(&mut nodes.client(target), "used_memory_dataset").parse::<usize>().expect("a number");
    let (slot, before) = (source.run("CLUSTER KEYSLOT {a}").text(), used());
    check(&mut source, &[format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {} => OK", nodes.id(target))]);
    wait_for("the first key at the target", || (used() >= before + noise.len()).then_some(()));
    check(&mut client, &["SWAPDB 0 1 => OK"]);
    check(&mut source, &["CONFIG SET cluster-move-bytes-per-second 0 => OK"]);
    wait_for("a migrated slot", || (0..3).all(|at| nodes.master_of(at, "{a}") == target).then_some(()));
    check(&mut client, &["DBSIZE => 0", "SELECT 1 => OK", "DBSIZE => 8"]);
}

#[test]
fn a_script_whose_key_is_denied_on_its_way_to_the_master_does_not_begin() {
    let nodes = cluster();
    let at = nodes.master_of(0, "{a}");
    let (master, proxy) = (&mut nodes.client(at), &nodes.list[(at + 1) % 3]);
    let script = r#"EVAL "redis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])" 2 {a}1 {a}2"#;
    for (user, lines) in [("alone", &[script][..]), ("queued", &["MULTI", script, "EXEC"])] {
        check(master, &[format!("ACL SETUSER {user} on nopass +@all ~* => OK")]);
        let client = &mut proxied(proxy);
        wait_for("the user", || (client.run(&format!("AUTH {user} x")) == Value::ok()).then_some(()));
        let (id, watcher) = (client.run("CLIENT ID").text(), &mut proxied(proxy));
        let mut accepted = || {
            let line = watcher.run(&format!("CLIENT LIST ID {id}")).text();
            line.split_once("tot-cmds=").and_then(|(_, rest)| rest.split_whitespace().next()?.parse::<usize>().ok())
        };
        let before = accepted().expect("CLIENT LIST counts commands");
        check(master, &["CLIENT PAUSE 60000 WRITE => OK"]);
        send(client, lines);
        wait_for("the proxy's check", || (accepted() == Some(before + lines.len())).then_some(()));
        check(master, &[&format!("ACL SETUSER {user} resetkeys ~{{a}}1 => OK"), "CLIENT UNPAUSE => OK"]);
        let replies: Vec<String> = lines.iter().map(|_| receive(client)).collect();
        assert!(replies[lines.len() - 1].contains("NOPERM"), "{replies:?}");
        check(master, &["EXISTS {a}1 {a}2 => 0"]);
    }
}

#[test]
fn no_read_of_all_keys_answers_for_a_part_of_the_slots() {
    let nodes = Nodes::launch_with(1, &["proxy-port FREE-PORT"]);
    let mut client = Client::connect(nodes.proxy_port(0));
    assert_eq!(nodes.client(0).run("CLUSTER ADDSLOTSRANGE 0 8191"), Value::ok());
    for line in ["DBSIZE", "KEYS *", "SCAN 0"] {
        assert!(client.run(line).is_error("CLUSTERDOWN"), "{line}");
    }
    assert_eq!(nodes.client(0).run("CLUSTER ADDSLOTSRANGE 8192 16383"), Value::ok());
    assert_eq!(client.run("DBSIZE"), Value::Integer(0));
}
