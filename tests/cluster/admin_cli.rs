//! The tasks of an operator, by `cairn-admin` on six nodes under load.

use super::failover::Load;
use crate::harness::nodes::{Nodes, address};
use crate::harness::server::answers;
use crate::harness::tools::Valkey;
use crate::harness::{Client, Directory, Server, Value, wait_for, wire};
use crate::operations::admin_cli::{Admin, port_of};
use crate::operations::metrics::page;

fn cluster(further: &str) -> (Nodes, Admin) {
    let nodes = Nodes::create_with(6, 1, &["admin-port FREE-PORT", further]);
    let admin = Admin::of(&nodes.list);
    admin.await_well();
    (nodes, admin)
}

/// Starts a node that belongs to no cluster, and returns its address.
fn new_node(nodes: &mut Nodes) -> String {
    nodes.add();
    nodes.await_answers();
    address(nodes.list.last().expect("it was added").port)
}

fn slot_counts(admin: &Admin) -> Vec<u64> {
    admin.json("shards").as_array().into_iter().flatten().filter_map(|shard| shard["slot_count"].as_u64()).collect()
}

/// The last node is the new master.
fn a_rebalance_needs_room(nodes: &Nodes, admin: &Admin) {
    let mut old = nodes.client(nodes.masters(0).into_iter().min().expect("there are masters"));
    let written = (0..200).filter(|number| old.run(&format!("SET room:{number} x")) == Value::ok());
    assert!(written.count() > 0);
    let mut new = nodes.client(nodes.list.len() - 1);
    wait_for("a limit", || (new.run("CONFIG SET maxmemory 1") == Value::ok()).then_some(()));
    admin.says("rebalance", 1, "the new master has no room");
    wait_for("no limit", || (new.run("CONFIG SET maxmemory 0") == Value::ok()).then_some(()));
}

#[test]
#[ignore = "needs Python"]
fn a_cluster_grows_and_shrinks_without_a_failed_request() {
    let (mut nodes, admin) = cluster("http-port FREE-PORT");
    let (load, new) = (Load::start(&nodes, "defaults"), new_node(&mut nodes));
    admin.says("drain nobody", 1, "`cairn-admin nodes`");
    admin.says(&format!("move 99999 {new}"), 1, "up to 16383");
    admin.does(&format!("join {new}"));
    a_rebalance_needs_room(&nodes, &admin);
    admin.says("rebalance --dry-run", 0, "would move");
    assert_eq!(slot_counts(&admin).len(), 3);
    // The caller leaves, and another caller follows the operation's progress.
    let begun = admin.json("rebalance --no-wait");
    admin.does(&format!("follow {}", begun["operations"][0].as_str().expect("an id")));
    assert_eq!(slot_counts(&admin), [4096; 4]);
    let (_, said, errors) = admin.run(&format!("move 16000-16009,8000,0 {new} --no-wait"));
    let hints: Vec<&str> =
        said.lines().filter_map(|line| line.split_once("`cairn-admin ")?.1.strip_suffix('`')).collect();
    assert_eq!(hints.len(), said.lines().filter(|line| line.starts_with("move ")).count(), "{said}{errors}");
    assert!(hints.len() > 1, "{said}{errors}");
    for follow in hints {
        admin.does(follow);
    }
    admin.does(&format!("remove {new}"));
    admin.await_status(0, "6 of 6 nodes answer; shards: 3");
    let (status, why) = page(port_of(&nodes.list[6], "http-port"), "/readyz");
    assert!(status.contains("503"), "a removed node must get no clients: {why}");
    Admin::of([&nodes.list[6], &nodes.list[0]]).await_status(0, "6 of 6 nodes answer");
    let said = load.finish();
    assert!(said.contains(" failed 0 ") && said.contains(" twice 0 "), "{said}");
}

#[test]
fn a_removed_node_lets_no_client_into_the_cluster() {
    let nodes = Nodes::create_with(4, 0, &["admin-port FREE-PORT", "proxy-port FREE-PORT"]);
    let admin = Admin::of(&nodes.list[..1]);
    admin.await_well();
    let mut client = Client::connect(nodes.proxy_port(3));
    assert_eq!(client.run("SET key before"), Value::ok());
    admin.does(&format!("remove {}", address(nodes.list[3].port)));
    wait_for("a refusal", || client.run("GET key").text().contains("was removed").then_some(()));
    for line in ["SET key after", "PUBLISH news x", "ACL SETUSER eve on nopass", "CONFIG SET timeout 5", "FLUSHALL"] {
        assert!(client.run(line).text().contains("was removed"), "{line}");
    }
    Admin::of(&nodes.list[3..]).says("set timeout 5", 1, "was removed");
    assert_eq!(Client::connect(nodes.proxy_port(0)).run("GET key"), Value::bulk("before"));
    assert_eq!(nodes.client(3).run("CLUSTER RESET"), Value::ok());
    assert_eq!(nodes.client(3).run("PUBLISH news x"), Value::Integer(0));
}

#[test]
#[ignore = "slow"]
fn grow_gives_spare_nodes_their_roles_and_ok_to_stop_protects_majorities() {
    let mut nodes = Nodes::launch_with(3, &["admin-port FREE-PORT"]);
    assert_eq!(nodes.client(0).run("CLUSTER ADDSLOTSRANGE 0 16383"), Value::ok());
    let admin = Admin::of(&nodes.list[..1]);
    nodes.list[1..].iter().for_each(|spare| admin.does(&format!("join {}", address(spare.port))));
    admin.does("grow --shards 1 --replicas 2");
    admin.await_well();
    admin.says("grow --shards 1 --replicas 2", 0, "nothing to do");
    admin.says("grow --shards 2 --replicas 1 --timeout 0", 1, "the cluster has 3 nodes");
    admin.says("ok-to-stop", 0, "may stop");
    nodes.list[2].kill();
    admin.await_status(5, "does not answer");
    let [survivor, dead] = [1, 2].map(|at| address(nodes.list[at].port));
    admin.says(&format!("ok-to-stop {survivor}"), 5, &format!("would lose its majority, because it lacks {dead}"));
    admin.says(&format!("ok-to-stop {dead}"), 0, "may stop");
    admin.says("activity", 0, &format!("{dead}: it does not answer"));
    nodes.list[2].restart();
    for new in [(); 3].map(|()| new_node(&mut nodes)) {
        admin.does(&format!("join {new}"));
    }
    admin.await_well();
    admin.says("grow --shards 2 --replicas 2 --dry-run", 0, "would give 2 shards equal slots");
    admin.does("grow --shards 2 --replicas 2");
    assert_eq!(slot_counts(&admin), [8192; 2]);
    assert_eq!(admin.run("nodes").1.matches(" replica ").count(), 4);
    admin.says("grow --shards 2 --replicas 2", 0, "nothing to do");
    admin.says("grow --shards 1 --replicas 2", 1, "2 shards already");
}

#[test]
#[ignore = "needs Python"]
fn masters_change_and_nodes_restart_without_a_failed_request() {
    let backups = Directory::new();
    let (nodes, admin) = cluster(&format!("backup-dir {}", backups.path().display()));
    let load = Load::start(&nodes, "defaults");
    assert!(admin.json("hot-keys --seconds 2")["keys"][0]["amount"].is_u64());
    admin.does("backup");
    admin.does("set slowlog-max-len 7");
    assert_eq!(nodes.client(5).run("CONFIG GET slowlog-max-len").elements()[1].text(), "7");
    let replica = nodes.replica_of(nodes.masters(0)[0]);
    admin.does(&format!("failover {}", address(nodes.list[replica].port)));
    assert_eq!(nodes.list[replica].info("role"), "master");
    admin.await_well();
    admin.says("upgrade", 0, "nothing to do");
    let before: Vec<String> = nodes.list.iter().map(|node| node.info("run_id")).collect();
    admin.does("upgrade --all --timeout 60");
    assert!(nodes.list.iter().all(|node| !before.contains(&node.info("run_id"))));
    let said = load.finish();
    assert!(said.contains(" failed 0 "), "{said}");
}

#[test]
#[ignore = "needs Python"]
fn a_dead_master_is_replaced() {
    let (mut nodes, admin) = cluster("");
    let load = Load::start(&nodes, "bare");
    let (new, dead) = (new_node(&mut nodes), nodes.masters(0)[0]);
    nodes.list[dead].kill();
    admin.await_status(5, "`cairn-admin replace");
    admin.says("upgrade --all", 1, "No node is restarted");
    // A node that dies in the first seconds may not have told its version. The command is then refused until
    // `cluster-node-timeout` has passed.
    wait_for("the replacement", || {
        let (code, out, error) = admin.run(&format!("replace {} {new}", address(nodes.list[dead].port)));
        assert!(code == 0 || error.contains("its version is unknown"), "{out}{error}");
        (code == 0).then_some(())
    });
    admin.await_status(0, "6 of 6 nodes answer; shards: 3");
    assert!(load.finish().contains(" twice 0 "));
}

/// Three masters, of which the first is dead. The others have restarted, so they do not know its formats. Until then
/// `hold-formats` was set, so every group still writes the first formats.
fn cluster_with_an_unheard_node() -> (Nodes, Admin) {
    let mut nodes =
        Nodes::create_with(3, 0, &["admin-port FREE-PORT", "cluster-node-timeout 2000", "hold-formats yes"]);
    nodes.list.iter_mut().for_each(Server::kill);
    nodes.list[1..].iter_mut().for_each(Server::relaunch);
    for at in [1, 2] {
        wait_for("a failed node", || nodes.ask(at, "CLUSTER NODES").filter(|shown| shown.text().contains(",fail ")));
    }
    let admin = Admin::of(&nodes.list[1..]);
    (nodes, admin)
}

/// Turns `hold-formats` off on all nodes but the first.
fn release_formats(nodes: &Nodes) {
    (1..nodes.list.len()).for_each(|at| assert_eq!(nodes.client(at).run("CONFIG SET hold-formats no"), Value::ok()));
}

#[test]
fn a_dead_node_whose_formats_are_unknown_is_replaced() {
    let (mut nodes, admin) = cluster_with_an_unheard_node();
    let dead = address(nodes.list[0].port);
    admin.says(&format!("remove {dead} --force"), 1, "without hold-formats");
    nodes.add();
    wait_for("a node that answers", || answers(nodes.list[3].port).then_some(()));
    release_formats(&nodes);
    let known = nodes.known(1).into_iter().find(|node| node.port == nodes.list[0].port).expect("it is a member");
    admin.says(&format!("drain {dead} --force"), 1, &format!("node {} does not answer", known.id));
    admin.does(&format!("replace {dead} {}", address(nodes.list[3].port)));
    admin.await_status(0, "3 of 3 nodes answer; shards: 3");
}

#[test]
fn a_dead_node_whose_formats_are_unknown_is_removed() {
    let (nodes, admin) = cluster_with_an_unheard_node();
    release_formats(&nodes);
    admin.does(&format!("remove {} --force", address(nodes.list[0].port)));
    wait_for("two masters", || (slot_counts(&admin) == [8192; 2]).then_some(()));
}

/// How many keys of the imported kind the masters have.
fn imported(nodes: &Nodes, seen_from: usize) -> usize {
    nodes.masters(seen_from).iter().map(|&master| nodes.client(master).run("KEYS key:*").elements().len()).sum()
}

#[test]
#[ignore = "needs Python and Valkey"]
fn data_comes_in_and_comes_back_without_a_failed_request() {
    let (source, directory) = (Valkey::start(&["--enable-debug-command", "yes"]), Directory::new());
    let backups = directory.join("backups").display().to_string();
    assert_eq!(source.client().run("DEBUG POPULATE 3000"), Value::ok());
    // The backup is taken without the load's keys, which would already exist at the restore.
    let (nodes, admin) = cluster("");
    admin.does(&format!("import redis://{}", address(source.port)));
    admin.does(&format!("backup {backups}"));
    nodes.masters(0).iter().for_each(|&master| assert_eq!(nodes.client(master).run("FLUSHALL"), Value::ok()));
    let load = Load::start(&nodes, "defaults");
    admin.does(&format!("restore {backups}"));
    assert_eq!(imported(&nodes, 0), 3000);
    assert_eq!(source.client().run("DEBUG POPULATE 5000"), Value::ok());
    admin.does(&format!("import redis://{} --replace", address(source.port)));
    assert_eq!(imported(&nodes, 0), 5000);
    admin.says("recover --force", 1, "nothing to recover");
    admin.says("upgrade --all --command false", 1, "has failed");
    let said = load.finish();
    assert!(said.contains(" failed 0 "), "{said}");
}

#[test]
#[ignore = "needs Valkey"]
fn an_import_goes_on_when_its_node_dies() {
    let source = Valkey::start(&["--enable-debug-command", "yes"]);
    assert_eq!(source.client().run("DEBUG POPULATE 3000"), Value::ok());
    // The first attempt waits for its full sync.
    assert_eq!(source.client().run("CONFIG SET repl-diskless-sync-delay 600 requirepass theirs"), Value::ok());
    let (mut nodes, admin) = cluster("cluster-node-timeout 2000");
    let begun = admin.json(&format!("import redis://:theirs@{} --replace --no-wait", address(source.port)));
    let mut client = source.client();
    assert_eq!(client.run("AUTH theirs"), Value::ok());
    wait_for("a reader", || client.run("INFO replication").text().contains("connected_slaves:1").then_some(()));
    nodes.list[0].kill();
    assert_eq!(client.run("CONFIG SET repl-diskless-sync-delay 0"), Value::ok());
    admin.does(&format!("follow {}", begun["operations"][0].as_str().expect("an id")));
    assert_eq!(imported(&nodes, 1), 3000);
}

#[test]
#[ignore = "needs Python"]
fn nodes_are_restarted_by_a_command_of_the_operator() {
    let (mut nodes, admin) = cluster("");
    let (load, directory) = (Load::start(&nodes, "defaults"), Directory::new());
    // The command only says which node is next. This test restarts it.
    let command = format!("upgrade --all --timeout 60 --command >{}/$PORT", directory.path().display());
    std::thread::scope(|scope| {
        let upgrading = scope.spawn(|| admin.does(&command));
        for _ in 0..6 {
            let is_next = |at: &usize| std::fs::remove_file(directory.join(&nodes.list[*at].port.to_string())).is_ok();
            let next = wait_for("the next node", || (0..6).find(is_next));
            nodes.list[next].process().signal(rustix::process::Signal::TERM);
            assert!(nodes.list[next].process().end().success());
            nodes.list[next].restart();
        }
        upgrading.join().expect("all nodes come back");
    });
    let said = load.finish();
    assert!(said.contains(" failed 0 "), "{said}");
}

#[test]
fn the_status_names_a_slow_script_across_shards() {
    let nodes = Nodes::create_with(3, 0, &["admin-port FREE-PORT", "proxy-port FREE-PORT"]);
    let (admin, proxy) = (Admin::of(&nodes.list), || Client::connect(nodes.proxy_port(0)));
    let (mut client, script) = (proxy(), b"while true do redis.call('GET', 'a') redis.call('GET', 'b') end");
    client.send(&wire::encode(&[b"EVAL_RO", script, b"0"])).expect("it is connected");
    admin.await_status(5, &format!("{} runs a slow script across shards", address(nodes.list[0].port)));
    wait_for("the kill", || (proxy().run("SCRIPT KILL") == Value::ok()).then_some(()));
    assert!(client.reply().expect("a reply").is_error("ERR Script killed"));
    admin.await_well();
}
