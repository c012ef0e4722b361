//! `CONFIG SET` of a shard's directives on the normal port, where every node also holds hidden replicas of other shards.

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::server::FILE;
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for};

#[test]
fn each_shard_has_its_own_settings_and_keeps_them_after_a_failover() {
    let nodes = Nodes::create(6, 1);
    let limit_of = |at: usize| nodes.client(at).run("CONFIG GET maxmemory").elements()[1].text();
    let masters = nodes.masters(0);
    for (done, &master) in masters.iter().enumerate() {
        assert!(masters[done..].iter().all(|&at| limit_of(at) == "0"), "another shard's value is shown");
        assert_eq!(nodes.client(master).run("CONFIG SET maxmemory 1"), Value::ok());
    }
    let refuses_writes = |key: &str| {
        let reply = nodes.client(nodes.master_of(0, key)).run(&format!("SET {key} 1"));
        // The first key of a shard still fits.
        reply.is_error("OOM ").then_some(())
    };
    for key in ["a", "b", "c"] {
        wait_for("the memory limit of each shard", || refuses_writes(key));
    }

    let replica = nodes.replica_of(nodes.master_of(0, "a"));
    assert_eq!(nodes.client(replica).run("CLUSTER FAILOVER"), Value::ok());
    wait_for("the new master", || (nodes.client(replica).run("PERSIST a") == Value::Integer(0)).then_some(()));
    assert_eq!(limit_of(replica), "1");
}

#[test]
fn a_stored_value_stays_until_a_command_or_a_file_changes_it() {
    let mut nodes = Nodes::create_with(3, 0, &["maxmemory 1000000", "maxmemory-policy allkeys-lru"]);
    let at = nodes.master_of(0, "a");
    let run = |nodes: &Nodes, line: &str| nodes.client(at).run(line);
    let settings = |nodes: &Nodes| {
        ["maxmemory", "maxmemory-policy"].map(|name| run(nodes, &format!("CONFIG GET {name}")).elements()[1].text())
    };
    let restart = |nodes: &mut Nodes| {
        nodes.list[at].kill();
        nodes.list[at].restart();
        // A new master proposes settings before its first write.
        wait_for("the master", || (run(nodes, "SET a 1") == Value::ok()).then_some(()));
    };
    wait_for("the master", || (run(&nodes, "SET a 1") == Value::ok()).then_some(()));
    assert_eq!(settings(&nodes), ["1000000", "allkeys-lru"]);
    assert_eq!(run(&nodes, "CONFIG SET maxmemory 0 maxmemory-policy noeviction"), Value::ok());
    restart(&mut nodes);
    assert_eq!(settings(&nodes), ["0", "noeviction"]);
    wait_for("a warning", || nodes.list[at].process().output().contains("the shard keeps maxmemory 0").then_some(()));

    let file = nodes.list[at].directory().join(FILE);
    let text = std::fs::read_to_string(&file).expect("it is the test's");
    std::fs::write(&file, text.replace("maxmemory 1000000", "maxmemory 2000000")).expect("it is the test's");
    restart(&mut nodes);
    wait_for("the edit", || (settings(&nodes) == ["2000000", "noeviction"]).then_some(()));
    let record = nodes.list[at].directory().join("data/configured-settings");
    wait_for("its record", || std::fs::read_to_string(&record).ok()?.contains("2000000").then_some(()));

    for line in ["CONFIG SET maxmemory 3000000", "CONFIG REWRITE", "CONFIG SET maxmemory 4000000"] {
        assert_eq!(run(&nodes, line), Value::ok());
    }
    restart(&mut nodes);
    wait_for("a warning", || nodes.list[at].process().output().contains("keeps maxmemory 4000000").then_some(()));
}

#[test]
fn an_edit_of_the_file_does_not_undo_a_command_just_after_the_start() {
    let mut nodes = Nodes::launch_with(1, &["maxmemory 10000000"]);
    let server = &mut nodes.list[0];
    let (file, record) = (server.directory().join(FILE), server.directory().join("data/configured-settings"));
    let await_record = |value: u32| {
        wait_for("the record", || std::fs::read_to_string(&record).ok()?.contains(&value.to_string()).then_some(()));
    };
    await_record(10_000_000);
    for value in 10_000_001..10_000_006 {
        server.kill();
        let text = std::fs::read_to_string(&file).expect("it is the test's");
        std::fs::write(&file, text.replace(&(value - 1).to_string(), &value.to_string())).expect("it is the test's");
        server.restart();
        wait_for("the command", || (server.client().run("CONFIG SET maxmemory 5") == Value::ok()).then_some(()));
        await_record(value);
        assert_eq!(server.client().run("CONFIG GET maxmemory").elements()[1].text(), "5");
    }
}

#[test]
fn a_new_master_keeps_the_settings_of_a_shard_without_keys() {
    for value in ["104857600", "0"] {
        let mut trio = Trio::start(&["--maxmemory", "5mb"]);
        let leader = trio.leader();
        assert_eq!(trio.nodes[leader].client().run(&format!("CONFIG SET maxmemory {value}")), Value::ok());
        trio.nodes[leader].kill();
        let (next, _) = trio.write_somewhere(&trio.others(leader), &[b"SET", b"a", b"1"]);
        assert_eq!(trio.nodes[next].info("maxmemory"), value);
    }
}

#[test]
fn a_shard_with_default_settings_does_not_take_those_of_its_next_master() {
    let mut nodes = Nodes::create(3, 0);
    let master = nodes.master_of(0, "a");
    assert_eq!(nodes.client(master).run("SET a 1"), Value::ok());
    let others = [(master + 1) % 3, (master + 2) % 3];
    for at in others {
        let file = nodes.list[at].directory().join(FILE);
        let text = std::fs::read_to_string(&file).expect("it is the test's");
        std::fs::write(&file, format!("{text}\nmaxmemory 1\n")).expect("it is the test's");
        nodes.list[at].kill();
        nodes.list[at].restart();
        nodes.await_whole();
    }
    nodes.list[master].kill();
    // A new master proposes settings before its first write.
    let deletes = |at: &usize| nodes.ask(*at, "DEL {a}none") == Some(Value::Integer(0));
    let next = wait_for("a new master", || others.into_iter().find(deletes));
    assert_eq!(nodes.client(next).run("SET {a}b 1"), Value::ok());
}

#[test]
fn a_file_that_is_rolled_back_after_a_rewrite_applies_again() {
    let mut nodes = Nodes::create_with(3, 0, &["maxmemory 1000000", "timeout 100", &format!("proxy-port {FREE_PORT}")]);
    let files: Vec<_> = nodes.list.iter().map(|node| node.directory().join(FILE)).collect();
    let texts: Vec<_> = files.iter().map(|file| std::fs::read(file).expect("it is the test's")).collect();
    for line in ["SET a 1", "SET b 1", "SET c 1", "CONFIG SET maxmemory 2000000 timeout 200", "CONFIG REWRITE"] {
        wait_for(line, || (Client::connect(nodes.proxy_port(0)).run(line) == Value::ok()).then_some(()));
    }
    for ((node, file), text) in nodes.list.iter_mut().zip(&files).zip(texts) {
        node.kill();
        std::fs::write(file, text).expect("it is the test's");
        node.restart();
    }
    for node in &nodes.list {
        let values = || {
            ["maxmemory", "timeout"].map(|name| node.client().run(&format!("CONFIG GET {name}")).elements()[1].text())
        };
        wait_for("the former values", || (values() == ["1000000", "100"]).then_some(()));
    }
}

#[test]
fn a_flag_that_overrides_the_rewritten_file_is_no_edit() {
    let mut trio = Trio::start(&["--maxmemory", "5000000"]);
    let node = &mut trio.nodes[0];
    node.kill();
    std::fs::write(node.directory().join(FILE), "").expect("it is the test's");
    node.restart();
    for line in ["CONFIG SET maxmemory 9000000", "CONFIG REWRITE"] {
        wait_for(line, || (node.client().run(line) == Value::ok()).then_some(()));
    }
    node.kill();
    let kept_count = node.process().output().matches("keeps maxmemory 9000000").count();
    node.restart();
    wait_for("a warning", || {
        (node.process().output().matches("keeps maxmemory 9000000").count() > kept_count).then_some(())
    });
}

#[test]
fn an_edit_on_one_replicated_server_reaches_the_shard() {
    let mut trio = Trio::start(&["--maxmemory", "5000000"]);
    let leader = trio.leader();
    let follower = trio.others(leader)[0];
    let edited = &mut trio.nodes[follower];
    wait_for("the record", || edited.directory().join("data/configured-settings").exists().then_some(()));
    edited.kill();
    edited.replace_argument("5000000", "9000000");
    edited.restart();
    wait_for("the edit", || (trio.nodes[leader].info("maxmemory") == "9000000").then_some(()));
}

#[test]
fn a_restart_does_not_bring_back_an_older_value_from_the_proxy_port() {
    let mut nodes = Nodes::create_with(3, 0, &["cluster-replication-factor 1", &format!("proxy-port {FREE_PORT}")]);
    let at = nodes.master_of(0, "a");
    assert_eq!(Client::connect(nodes.proxy_port(0)).run("CONFIG SET maxmemory 5000000 timeout 777"), Value::ok());
    for line in ["SET a 1", "CONFIG SET maxmemory 9000000"] {
        assert_eq!(nodes.client(at).run(line), Value::ok());
    }
    nodes.list[at].kill();
    nodes.list[at].restart();
    let mut client = nodes.client(at);
    wait_for("the shared values", || (client.run("CONFIG GET timeout").elements()[1].text() == "777").then_some(()));
    wait_for("the master", || (client.run("SET a 2") == Value::ok()).then_some(()));
    assert_eq!(nodes.list[at].info("maxmemory"), "9000000");
}

#[test]
fn an_edit_does_not_undo_a_later_command() {
    edit_and_then_set(Nodes::create_with(3, 0, &[]), Server::client);
}

#[test]
fn an_edit_does_not_undo_a_later_command_on_the_proxy_port_that_repeats_the_value() {
    let nodes = Nodes::create_with(3, 0, &["maxmemory 9000000", &format!("proxy-port {FREE_PORT}")]);
    let port = nodes.proxy_port(0);
    edit_and_then_set(nodes, |_| Client::connect(port));
}

fn edit_and_then_set(mut nodes: Nodes, connect: impl FnOnce(&Server) -> Client) {
    let server = &mut nodes.list[0];
    let (file, record) = (server.directory().join(FILE), server.directory().join("data/configured-settings"));
    let edited = std::fs::read_to_string(&file).expect("it is the test's") + "\nmaxmemory 3000000\n";
    std::fs::write(&file, edited).expect("it is the test's");
    std::fs::File::open(&file).and_then(|file| file.set_modified(std::time::UNIX_EPOCH)).expect("it is the test's");
    assert_eq!(connect(server).run("CONFIG SET maxmemory 9000000"), Value::ok());
    wait_for("the record", || std::fs::read_to_string(&record).ok().filter(|text| text.contains("maxmemory 3000000")));
    server.kill();
    server.restart();
    wait_for("the stored value", || {
        server.process().output().contains("the shard keeps maxmemory 9000000").then_some(())
    });
}

#[test]
fn a_damaged_record_is_no_edit() {
    let mut trio = Trio::start(&["--maxmemory", "5000000"]);
    let leader = trio.leader();
    let server = &mut trio.nodes[leader];
    assert_eq!(server.client().run("CONFIG SET maxmemory 9000000"), Value::ok());
    let record = server.directory().join("data/configured-settings");
    let text = wait_for("the record", || std::fs::read_to_string(&record).ok());
    server.kill();
    std::fs::write(record, text.replace("5000000", "5000001")).unwrap();
    server.restart();
    wait_for("the stored value", || server.process().output().contains("keeps maxmemory 9000000").then_some(()));
}

#[test]
fn a_node_that_was_down_since_its_edits_undoes_no_later_command() {
    let mut nodes =
        Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), "maxmemory 5000000", "user ann on >old"]);
    let mut proxy = Client::connect(nodes.proxy_port(0));
    assert_eq!(proxy.run("ACL SETUSER bob"), Value::ok());
    let server = &mut nodes.list[2];
    server.kill();
    let file = server.directory().join(FILE);
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, text.replace("5000000", "3000000").replace(">old", ">new") + "\ntimeout 700\n").unwrap();
    for line in ["CONFIG SET maxmemory 9000000 timeout 800", "ACL DELUSER ann"] {
        wait_for(line, || (!proxy.run(line).is_error("")).then_some(()));
    }
    server.restart();
    wait_for("the stored value", || server.process().output().contains("keeps maxmemory 9000000").then_some(()));
    wait_for("the shared value", || {
        (server.client().run("CONFIG GET timeout").elements()[1].text() == "800").then_some(())
    });
    wait_for("the warning", || server.process().output().contains("their edits are NOT applied").then_some(()));
    assert!(server.client().run("AUTH ann new").is_error("WRONGPASS"));
}
