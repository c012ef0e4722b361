//! CONFIG SET, RESETSTAT and REWRITE on the proxy port reach all members and sidecars.

use super::cluster;
use crate::harness::nodes::address;
use crate::harness::server::{CAIRN, FILE, answers, free_port};
use crate::harness::{Directory, Server, wait_for};
use crate::proxy::{check, proxied, roles, trio};

fn sidecar(member: &Server) -> Server {
    let arguments = vec!["--proxy-for".to_owned(), address(member.port)];
    let sidecar = Server::launch(CAIRN, free_port(), Directory::new(), arguments);
    wait_for("a sidecar that serves", || answers(sidecar.port).then_some(()));
    sidecar
}

/// The value of a directive on the normal port of a node.
fn value(node: &Server, directive: &str) -> String {
    node.client().run(&format!("CONFIG GET {directive}")).elements()[1].text()
}

#[track_caller]
fn assert_everywhere(nodes: &[&Server], values: &[(&str, &str)]) {
    for (node, (directive, expected)) in nodes.iter().flat_map(|node| values.iter().map(move |pair| (node, pair))) {
        assert_eq!(value(node, directive), *expected, "{directive} on port {}", node.port);
    }
}

#[test]
fn a_change_reaches_all_shards_and_sidecars_and_outlives_a_master() {
    let mut nodes = cluster();
    let sidecars = [sidecar(&nodes.list[0]), sidecar(&nodes.list[1])];
    let all: Vec<&Server> = nodes.list.iter().chain(&sidecars).collect();
    let client = &mut proxied(&nodes.list[1]);
    check(client, &["CONFIG SET notify-keyspace-events E$ timeout 700 maxmemory 1gb availability-zone west => OK"]);
    assert_everywhere(&all, &[("notify-keyspace-events", "$E"), ("timeout", "700"), ("maxmemory", "1073741824")]);
    assert_eq!([0, 1, 2].map(|at| value(all[at], "availability-zone")), ["", "west", ""]);

    let steps = ["MULTI => OK", "CONFIG SET set-max-intset-entries 1 timeout 800 => QUEUED", "EXEC => [OK]"];
    check(&mut sidecars[0].client(), &steps);
    assert!(sidecars[0].client().run("CONFIG SET timeout 5 maxmemory much").is_error("ERR CONFIG SET failed"));
    assert_everywhere(&all, &[("set-max-intset-entries", "1"), ("timeout", "800")]);
    for key in ["{a}", "{b}", "{c}"] {
        check(client, &[format!("SADD {key} 1 2 => 2"), format!("OBJECT ENCODING {key} => listpack")]);
    }

    check(&mut sidecars[0].client(), &["CONFIG RESETSTAT => OK"]);
    check(client, &["CONFIG REWRITE => OK"]);
    for node in &nodes.list {
        assert!(!node.client().run("INFO commandstats").text().contains("sadd"));
        let file = std::fs::read_to_string(node.info("config_file")).expect("it has a file");
        assert!(file.contains("timeout 800"), "{file}");
    }

    // The next master of the first shard has the default in its file.
    check(client, &["CONFIG SET hash-max-listpack-entries 1 => OK"]);
    let dead = address(nodes.list[0].port);
    nodes.list[0].kill();
    check(client, &["HSET {b}hash a 1 b 2 => 2", "OBJECT ENCODING {b}hash => hashtable"]);
    check(client, &["CONFIG SET maxmemory 2gb => OK"]);
    let refusal = client.run("CONFIG REWRITE");
    assert!(refusal.is_error("ERR") && refusal.text().contains(&dead), "{refusal:?}");
}

#[test]
fn a_server_that_was_down_catches_up() {
    let mut trio = trio();
    let [master, entry, down] = roles(&trio);
    trio.nodes[down].kill();
    let client = &mut proxied(&trio.nodes[entry]);
    check(client, &["CONFIG SET min-replicas-to-write 1 maxmemory-policy allkeys-lru => OK"]);
    let values = [("min-replicas-to-write", "1"), ("maxmemory-policy", "allkeys-lru")];
    assert_everywhere(&[&trio.nodes[master], &trio.nodes[entry]], &values);
    trio.nodes[down].restart();
    wait_for("the value", || (value(&trio.nodes[down], "min-replicas-to-write") == "1").then_some(()));

    check(&mut trio.nodes[master].client(), &["CONFIG SET timeout 900 => OK"]);
    assert_eq!(value(&trio.nodes[entry], "timeout"), "0", "the normal port changes one node");
    [master, down].into_iter().for_each(|at| trio.nodes[at].kill());
    let refusal = client.run("CONFIG SET timeout 800");
    assert!(refusal.is_error("ERR") && refusal.text().contains("no majority"), "{refusal:?}");
    check(client, &["CONFIG GET timeout => [timeout 0]", "CONFIG SET proxy-timeout 100 => OK"]);
}

#[test]
fn a_value_outlasts_all_members_until_an_edit_replaces_it() {
    let mut nodes = cluster();
    let steps = ["CONFIG SET timeout 700 => OK", "CONFIG REWRITE => OK", "CONFIG SET timeout 800 => OK"];
    check(&mut proxied(&nodes.list[0]), &steps);
    nodes.list.iter_mut().for_each(Server::kill);
    nodes.list.iter_mut().for_each(Server::relaunch);
    nodes.await_answers();
    assert_everywhere(&Vec::from_iter(&nodes.list), &[("timeout", "800")]);
    nodes.await_whole();

    // The edited node has saved one of the two values, and misses the other.
    nodes.list[2].kill();
    check(&mut proxied(&nodes.list[0]), &["CONFIG SET slowlog-max-len 5 => OK"]);
    let file = nodes.list[2].directory().join(FILE);
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + "timeout 900\nslowlog-max-len 900\n").unwrap();
    nodes.list[2].restart();
    for name in ["timeout", "slowlog-max-len"] {
        wait_for("the edit", || nodes.list.iter().all(|node| value(node, name) == "900").then_some(()));
    }
}

#[test]
fn a_node_keeps_its_own_rewritten_value_until_the_next_shared_one() {
    let mut nodes = cluster();
    check(&mut proxied(&nodes.list[0]), &["CONFIG SET timeout 700 => OK"]);
    check(&mut nodes.client(2), &["CONFIG SET timeout 800 => OK", "CONFIG REWRITE => OK"]);
    for (own, shared) in [("800", "700"), ("900", "900")] {
        nodes.list[2].kill();
        nodes.list[2].restart();
        nodes.await_whole();
        assert_eq!([2, 0].map(|at| value(&nodes.list[at], "timeout")), [own, shared]);
        check(&mut proxied(&nodes.list[0]), &["CONFIG SET timeout 900 => OK"]);
    }
}
