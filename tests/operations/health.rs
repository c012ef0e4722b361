//! `cairn-admin status` says OK only while the copies are equal and readable, and any one node may stop.

mod broken_link;
mod copies;
mod files;
mod hanging_file;
mod one_way_cut;
mod promise;

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::process::Command;

use rustix::process::{Pid, Resource, Rlimit, Signal, prlimit};

use super::admin_cli::{Admin, port_of};
use super::limits::headroom::cap_tightly;
use super::metrics::page;
use crate::harness::nodes::{FREE_PORT, Nodes, address};
use crate::harness::server::{CAIRN, FILE, Process, answers, free_port};
use crate::harness::tools::released;
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, TIMEOUT, Value, skip, wait_for, wire};
use crate::sentinel::promotion::await_reply;
use crate::sentinel::promotion::wipe;

fn trio() -> (Trio, Admin) {
    let trio = Trio::start(&["--admin-port", FREE_PORT, "--http-port", FREE_PORT, "--enable-debug-command", "yes"]);
    let admin = Admin::of(&trio.nodes);
    admin.await_well();
    (trio, admin)
}

pub(super) fn alone(flags: &str) -> (Server, Admin) {
    let flags = format!("--admin-port {} --http-port {} --enable-debug-command yes {flags}", free_port(), free_port());
    let server = Server::start(&flags.split_whitespace().collect::<Vec<_>>());
    let admin = Admin::of([&server]);
    (server, admin)
}

fn data(server: &Server) -> PathBuf {
    server.directory().join("data")
}

fn files_in(folder: PathBuf) -> Vec<PathBuf> {
    fs::read_dir(folder).into_iter().flatten().map(|entry| entry.expect("it is readable").path()).collect()
}

pub(super) fn snapshot(server: &Server) -> PathBuf {
    let files = || files_in(data(server).join("snap")).into_iter().flat_map(files_in);
    wait_for("a snapshot", || files().find(|path| path.extension().is_some_and(|end| end == "snap")))
}

pub(super) fn flip_bit(path: &PathBuf, at: u64) {
    let (file, mut byte) = (File::options().read(true).write(true).open(path).expect("the file exists"), [0]);
    file.read_exact_at(&mut byte, at).expect("the file exists");
    let modified = file.metadata().and_then(|metadata| metadata.modified()).expect("the file exists");
    file.write_all_at(&[byte[0] ^ 1], at).expect("the file exists");
    // A failing disk changes no time.
    file.set_modified(modified).expect("the file is the test's");
}

#[test]
fn refused_writes_and_a_refused_login_are_problems() {
    let (server, admin) = alone("--maxmemory 2mb");
    assert!(!server.client().run("SETRANGE key 1500000 x").is_error(""));
    assert_eq!(server.client().run("CONFIG SET maxmemory 1mb"), Value::ok());
    admin.await_status(6, "has reached maxmemory");
    assert_eq!(server.client().run("DEL key"), Value::Integer(1));
    admin.await_well();

    assert_eq!(server.client().run("CLIENT PAUSE 600000 WRITE"), Value::ok());
    admin.await_status(6, "CLIENT UNPAUSE");
    assert_eq!(server.client().run("CLIENT UNPAUSE"), Value::ok());

    let master = Server::start_with_password("secret", &[]);
    assert_eq!(server.client().run(&format!("REPLICAOF 127.0.0.1 {}", master.port)), Value::ok());
    admin.await_status(6, &format!("cannot replicate from {}", address(master.port)));
}

#[test]
fn a_node_that_pauses_all_clients_is_not_ready_and_says_so() {
    let (server, admin) = alone("");
    let http_port = port_of(&server, "http-port");
    assert_eq!(server.client().run("CLIENT PAUSE 30000 ALL"), Value::ok());
    assert!(page(http_port, "/readyz").1.contains("CLIENT PAUSE holds all commands"));
    admin.says("status", 6, "after CLIENT PAUSE");
}

#[test]
#[ignore = "needs the previous release"]
fn the_next_host_answers_if_the_first_one_holds_the_request() {
    let Some(old) = released() else {
        return skip("previous-release", "its server was not built, because this checkout lacks its commit");
    };
    let paused = Server::start_program(old, &["--admin-port", &free_port().to_string()]);
    let (answering, _) = alone("");
    assert_eq!(answering.client().run("SET key 1"), Value::ok());
    let admin = Admin::of([&paused, &answering]);
    assert_eq!(paused.client().run("CLIENT PAUSE 50000 ALL"), Value::ok());
    admin.says("status", 0, "keys: 1");
}

#[test]
fn ok_to_stop_notes_that_a_node_could_not_start_again() {
    let (mut trio, admin) = trio();
    let file = trio.nodes[1].directory().join(FILE);
    fs::write(&file, "").unwrap();
    trio.nodes[1].kill();
    trio.nodes[1].restart();
    admin.await_well();
    fs::write(&file, "no-such-directive 1\n").unwrap();
    admin.says(&format!("ok-to-stop {}", address(trio.nodes[1].port)), 0, "note: it could not start again");
}

#[test]
fn a_requirepass_that_differs_between_nodes_is_a_problem() {
    let (trio, _) = trio();
    let admin = Admin::of([&trio.nodes[0]]);
    let mut client = trio.nodes[1].client();
    assert_eq!(client.run("CONFIG SET requirepass other"), Value::ok());
    admin.await_status(5, "differ in requirepass");
    admin.says("status", 5, "requirepass was changed only at run time");
    assert_eq!(client.run("AUTH other"), Value::ok());
    assert_eq!(client.call(&[b"CONFIG", b"SET", b"requirepass", b""]), Value::ok());
    admin.await_well();
}

#[test]
fn files_that_would_fail_clients_after_a_failover_are_problems() {
    let (mut trio, _) = trio();
    let admin = Admin::of([&trio.nodes[0]]);
    let file = trio.nodes[1].directory().join(FILE);
    let announce = format!("replica-announce-ip 127.0.0.1\nreplica-announce-port {}", trio.nodes[2].port);
    fs::write(&file, format!("databases 1\nrename-command KEYS \"\"\n{announce}\n")).unwrap();
    trio.nodes[1].kill();
    trio.nodes[1].restart();
    for text in ["differ in databases", "differ in rename-command", "several nodes announce the address"] {
        admin.await_status(5, text);
    }
    fs::write(&file, "").unwrap();
    trio.nodes[1].kill();
    trio.nodes[1].restart();
    admin.await_well();
}

#[test]
fn settings_that_need_every_node_forbid_a_stop() {
    let (trio, admin) = trio();
    let leader = trio.leader();
    let may_stop = |node: usize| admin.run(&format!("ok-to-stop {}", address(trio.nodes[node].port))).0 == 0;
    admin.does("set min-replicas-to-write 2");
    admin.await_status(5, "min-replicas-to-write needs all of its replicas");
    assert!(!(0..3).any(may_stop));
    admin.does("set min-replicas-to-write 1");
    admin.await_well();
    let mut follower = trio.nodes[trio.others(leader)[0]].client();
    assert_eq!(follower.run("CONFIG SET min-replicas-to-write 2"), Value::ok());
    admin.await_status(5, "more replicas than a failover leaves");
    assert!(!may_stop(leader));
    assert_eq!(follower.run("CONFIG SET min-replicas-to-write 1"), Value::ok());
    assert_eq!(follower.run("CLIENT PAUSE 600000 WRITE"), Value::ok());
    admin.await_status(5, "CLIENT PAUSE there");
    assert!(!may_stop(leader));
    assert_eq!(follower.run("CLIENT UNPAUSE"), Value::ok());
    admin.does("set replica-priority 0");
    admin.await_status(5, "all of its replicas have priority 0");
    assert_eq!((0..3).filter(|node| may_stop(*node)).collect::<Vec<_>>(), trio.others(leader));
}

#[test]
fn an_endless_read_only_script_whose_client_has_left_is_a_warning() {
    let (server, admin) = alone("");
    server.client().send(b"EVAL_RO \"while true do end\" 0\r\n").expect("the server reads");
    admin.await_status(0, "`SCRIPT KILL`");
    assert_eq!(server.client().run("SCRIPT KILL"), Value::ok());
}

#[test]
fn held_formats_are_a_warning() {
    let (_server, admin) = alone("--hold-formats 0.3.0");
    admin.says("status", 0, "no check compares");
}

#[test]
fn an_interim_leader_is_not_ready() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    admin.does("set replica-priority 0");
    admin.await_status(5, "all of its replicas have priority 0");
    trio.nodes[leader].kill();
    let says = |node: usize| page(port_of(&trio.nodes[node], "http-port"), "/readyz").1;
    wait_for("a refusal", || {
        trio.others(leader).into_iter().find(|node| says(*node).contains("is not allowed to be the master"))
    });
}

#[test]
fn a_master_that_takes_no_new_client_is_an_outage() {
    let (trio, _) = trio();
    let leader = trio.leader();
    let admin = Admin::of([&trio.nodes[trio.others(leader)[0]]]);
    let http_port = port_of(&trio.nodes[leader], "http-port");
    let mut client = trio.nodes[leader].client();
    assert_eq!(client.run("CONFIG SET maxclients 1"), Value::ok());
    admin.await_status(6, "raise maxclients");
    assert!(page(http_port, "/readyz").1.contains("accepts no more connections"));
    assert_eq!(client.run("CONFIG SET maxclients 100"), Value::ok());
    admin.await_well();
}

#[test]
fn the_master_may_not_stop_while_its_successor_takes_no_new_client() {
    let (trio, _) = trio();
    let leader = trio.leader();
    let admin = Admin::of([&trio.nodes[leader]]);
    let stop = format!("ok-to-stop 127.0.0.1:{}", trio.nodes[leader].port);
    admin.await_well();
    let mut client = trio.nodes[trio.others(leader)[0]].client();
    assert_eq!(client.run("CONFIG SET maxclients 1"), Value::ok());
    admin.await_status(5, "accepts no more connections");
    admin.says(&stop, 5, "NO");
    assert_eq!(client.run("CONFIG SET maxclients 100"), Value::ok());
    admin.await_well();
    assert_eq!(admin.run(&stop).0, 0);
}

#[test]
fn a_master_without_file_descriptors_hands_over() {
    let (mut trio, _) = trio();
    let leader = trio.leader();
    let admin = Admin::of([&trio.nodes[trio.others(leader)[0]]]);
    let process = Pid::from_raw(trio.nodes[leader].process().id().cast_signed());
    prlimit(process, Resource::Nofile, Rlimit { current: Some(3), maximum: Some(3) }).expect("it is a child");
    let _waiting = trio.nodes[leader].client();
    trio.write_somewhere(&trio.others(leader), &[b"SET", b"key", b"value"]);
    admin.await_status(5, "open files");
}

#[test]
fn servers_that_have_returned_empty_before_a_recovery_join_the_survivor() {
    let (mut trio, _) = trio();
    let survivor = trio.leader();
    let (admin, lost) = (Admin::of([&trio.nodes[survivor]]), trio.others(survivor));
    // The survivor still leads for a moment, and so admits them to the group that it cannot continue.
    lost.iter().for_each(|node| wipe(&mut trio.nodes[*node]));
    lost.iter().for_each(|node| trio.nodes[*node].relaunch());
    admin.await_status(6, "has lost its majority");
    admin.says("recover --force", 0, &format!("make {} the only voter", address(trio.nodes[survivor].port)));
    // The first one may have got entries of that group, and is then fenced. It must not hold up the other.
    let has_joined = |trio: &mut Trio| trio.nodes[survivor].process().output().contains("a fresh replica votes");
    wait_for("a second voter", || has_joined(&mut trio).then_some(()));
    assert!(!trio.nodes[survivor].process().output().contains("did not catch up in time"));
    let mut is_wiped = false;
    wait_for("three voters", || {
        let fenced = lost.iter().find(|node| trio.nodes[**node].process().output().contains("serves nothing any more"));
        if let Some(node) = fenced.filter(|_| !is_wiped).map(|node| &mut trio.nodes[*node]) {
            Admin::of([&*node]).says("status", 3, "restart it with an empty dir");
            wipe(node);
            node.relaunch();
            is_wiped = true;
        }
        let (code, status, _) = admin.run("status");
        (code == 0 && status.contains("3 of 3 nodes")).then_some(())
    });
}

#[test]
fn voters_that_a_recovery_has_given_up_serve_nothing() {
    let (mut trio, admin) = trio();
    let survivor = trio.leader();
    let lost = trio.others(survivor);
    trio.nodes[lost[0]].kill();
    trio.nodes[lost[1]].process().stop();
    admin.await_status(6, "has lost its majority");
    Admin::of([&trio.nodes[survivor]]).does("recover --force");
    assert_eq!(trio.nodes[survivor].client().run("SET lock first"), Value::ok(), "the command waits for the restart");

    trio.nodes[lost[0]].relaunch();
    trio.nodes[lost[1]].process().signal(Signal::CONT);
    for node in lost {
        let has_noticed = |node: &mut Server| node.process().output().contains("has continued the shard without");
        wait_for("a fenced voter", || has_noticed(&mut trio.nodes[node]).then_some(()));
    }
    assert_eq!(trio.leader(), survivor);

    // They remember that, also when they start before the survivor.
    trio.nodes.iter_mut().for_each(Server::kill);
    for node in trio.others(survivor) {
        trio.nodes[node].relaunch();
        await_reply(trio.nodes[node].port, "GET lock", "MASTERDOWN");
    }
}

#[test]
fn quarantined_voters_elect_no_master_when_the_survivor_of_a_recovery_answers() {
    let (mut trio, admin) = trio();
    let survivor = trio.leader();
    let lost = trio.others(survivor);
    lost.iter().for_each(|node| trio.nodes[*node].kill());
    admin.await_status(6, "has lost its majority");
    Admin::of([&trio.nodes[survivor]]).does("recover --force");
    trio.nodes[survivor].kill();
    // A directory that is a copy waits for all voters.
    for node in lost.iter().map(|node| &trio.nodes[*node]) {
        let copy = "cp -a data copy && rm -r data && mv copy data";
        let copied = Command::new("sh").args(["-ec", copy]).current_dir(node.directory().path()).status();
        assert!(copied.expect("a shell").success());
    }
    lost.iter().for_each(|node| trio.nodes[*node].relaunch());
    lost.iter().for_each(|node| await_reply(trio.nodes[*node].port, "GET key", "waits for the others"));
    trio.nodes[survivor].relaunch();
    for node in lost {
        await_reply(trio.nodes[node].port, "GET key", "MASTERDOWN");
        let log = trio.nodes[node].process().output();
        assert!(!log.contains("without this server: restarting"), "it has opened its group: {log}");
    }
}

#[test]
fn a_repair_places_no_replica_on_a_node_without_the_memory() {
    let mut nodes = Nodes::create_with(4, 0, &["cluster-node-timeout 1000", "cluster-voter-replace-after-ms 2000"]);
    let master = nodes.master_of(0, "key");
    assert_eq!(nodes.client(master).call(&[b"SET", b"key", &vec![1; 100_000_000]]), Value::ok());
    let holds_key = |at: &usize| nodes.list[*at].info("used_memory_rss").parse::<u64>().unwrap() > 130_000_000;
    let holders =
        wait_for("three copies", || Some((0..4).filter(holds_key).collect::<Vec<_>>()).filter(|all| all.len() == 3));
    let small = (0..4).find(|at| !holders.contains(at)).unwrap();
    cap_tightly(&mut nodes.list[small]);
    nodes.list[*holders.iter().find(|at| **at != master).unwrap()].kill();
    let has_refused = |node: &mut Server| node.process().output().contains("too little memory for a replica");
    wait_for("a refusal", || nodes.list.iter_mut().any(has_refused).then_some(()));
    assert!(nodes.list[small].process().ended().is_none());
}

#[test]
fn an_announced_address_that_the_cluster_holds_back_is_a_problem() {
    let nodes = Nodes::create_with(3, 0, &[&format!("admin-port {FREE_PORT}")]);
    let admin = Admin::of(&nodes.list);
    let announce = |port: u16| nodes.client(0).run(&format!("CONFIG SET cluster-announce-port {port}"));
    assert_eq!(announce(nodes.list[1].port), Value::ok());
    admin.await_status(5, "is set to announce the address of");
    assert_eq!(announce(0), Value::ok());
    admin.await_well();
}

#[test]
fn a_foreign_announced_port_and_a_late_rlimit_get_warnings() {
    let (mut server, admin) = alone("--replica-announce-port 1");
    admin.says("status", 0, "replica-announce-port sends clients to a port");
    assert_eq!(server.client().run("CONFIG SET replica-announce-port 0"), Value::ok());
    server.cap_memory(2 << 30);
    admin.says("status", 0, "rlimit was set after the start");
}

#[test]
fn a_master_stays_at_risk_after_it_has_dropped_its_dead_replica() {
    let (master, admin) = alone("--cluster-voter-replace-after-ms 2000");
    let mut replica = Server::start(&["--replicaof", "127.0.0.1", &master.port.to_string()]);
    admin.await_status(5, "fewer than three voters");
    replica.kill();
    admin.await_status(5, "has lost its last replica");
}

#[test]
fn a_restored_server_is_at_risk_until_its_initial_members_have_joined() {
    let (source, admin) = alone("");
    let directory = Directory::new();
    let [backup, data] = ["backup", "data"].map(|name| directory.join(name).display().to_string());
    for line in [format!("backup {backup} --from {}", address(source.port)), format!("restore {backup} --dir {data}")] {
        assert!(
            Command::new(env!("CARGO_BIN_EXE_cairn-admin"))
                .args(line.split(' '))
                .output()
                .expect("it runs")
                .status
                .success()
        );
    }
    admin.await_well();
    let ports = [(); 3].map(|()| free_port());
    let flags = ["--admin-port", &free_port().to_string(), "--initial-members", &ports.map(address).join(" ")];
    let restored = Server::launch(CAIRN, ports[0], directory, flags.map(String::from).to_vec());
    wait_for("the restored server", || answers(restored.port).then_some(()));
    Admin::of([&restored]).await_status(5, "its other initial-members have not joined");
}

#[test]
#[ignore = "needs strace"]
fn a_voter_whose_disk_is_too_slow_for_an_election_is_a_problem() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    let slow = trio.others(leader)[0];
    let mut strace = crate::harness::outside_program("strace");
    strace.args("-f -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=400000 -p".split(' '));
    strace.arg(trio.nodes[slow].process().id().to_string());
    let tracer = Process::start(strace, &trio.nodes[slow].directory().join("trace"));
    admin.await_status(5, "syncs too slowly for an election");
    admin.says(&format!("ok-to-stop {}", address(trio.nodes[leader].port)), 5, "NO");
    tracer.signal(Signal::TERM);
    admin.await_well();
}

/// Makes a master announce a closed peer port, and waits until another node takes its writes.
fn hide_peer_port(leads_metadata: bool) {
    let nodes = Nodes::create_with(3, 0, &["cluster-node-timeout 1000"]);
    let meta = wait_for("the leader of the metadata", || nodes.meta_leader(&[0, 1, 2]));
    let is_meant = |key: &&str| (nodes.master_of(meta, key) == meta) == leads_metadata;
    let key = ["a", "b", "c"].into_iter().find(is_meant).expect("three masters");
    let deaf = nodes.master_of(meta, key);
    assert_eq!(nodes.client(deaf).run(&format!("CONFIG SET cluster-announce-bus-port {}", free_port())), Value::ok());
    let writes = |at: &usize| *at != deaf && nodes.ask(*at, &format!("SET {key} 1")) == Some(Value::ok());
    wait_for("another master", || (0..3).find(writes));
}

#[test]
fn a_master_to_which_no_node_can_connect_hands_over() {
    hide_peer_port(false);
}

#[test]
fn a_leader_of_the_metadata_to_which_no_node_can_connect_hands_over() {
    hide_peer_port(true);
}

#[test]
fn a_node_that_has_not_loaded_its_data_gives_no_digest_and_is_skipped_for_the_status() {
    let mut trio = Trio::start(&["--enable-debug-command", "yes", "--admin-port", FREE_PORT]);
    assert_eq!(trio.nodes[trio.leader()].client().run("SET key value"), Value::ok());
    trio.nodes.iter_mut().for_each(Server::kill);
    trio.nodes[0].relaunch();
    let mut client = wait_for("a connection", || Client::try_connect(wire::local(trio.nodes[0].port), TIMEOUT).ok());
    for line in ["DEBUG DIGEST", "DEBUG DIGEST-VALUE key", "DEBUG OBJECT key"] {
        assert!(client.run(line).is_error("LOADING"), "{line}");
    }
    let (serving, _) = alone("");
    Admin::of([&trio.nodes[0], &serving]).await_status(0, "OK");
}
