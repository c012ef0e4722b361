//! A shard of three voters as real processes: how it forms, which roles the nodes show, and how it fails over.

use std::assert_matches;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::harness::load::Load;
use crate::harness::server::{CAIRN, free_port};
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, TIMEOUT, Value, wait_for};

/// How many acknowledged writes there must be before the test continues.
const LOAD_WRITES: usize = 200;

#[test]
fn three_nodes_form_a_shard_and_followers_know_their_place() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let mut client = trio.nodes[leader].client();
    assert_eq!(client.run("SET k v"), Value::ok());
    assert_eq!(client.run("WAIT 2 10000"), Value::Integer(2));
    let role = client.run("ROLE").elements();
    assert_eq!(role[2].elements().len(), 2, "{role:?}");
    assert_eq!(trio.nodes[leader].info("connected_slaves"), "2");
    trio.level();
    for at in trio.others(leader) {
        let mut follower = trio.nodes[at].client();
        assert_eq!(
            follower.run("SET k w"),
            Value::Error("READONLY You can't write against a read only replica.".into())
        );
        wait_for("a stale read that is fresh in the end", || (follower.run("GET k").text() == "v").then_some(()));
        // A client that supports redirects is redirected instead.
        assert_eq!(follower.run("CLIENT CAPA redirect"), Value::ok());
        let elsewhere = Value::Error(format!("REDIRECT 127.0.0.1:{}", trio.nodes[leader].port));
        assert_eq!([follower.run("SET k w"), follower.run("GET k")], [elsewhere.clone(), elsewhere.clone()]);
        assert_eq!(follower.run("READONLY"), Value::ok());
        assert_eq!((follower.run("GET k").text(), follower.run("SET k w")), ("v".to_owned(), elsewhere));
        let role = follower.run("ROLE").elements();
        assert_eq!(role[0].text(), "slave");
        assert_eq!(role[2], Value::Integer(i64::from(trio.nodes[leader].port)));
        assert_eq!(trio.nodes[at].info("master_replid"), trio.nodes[leader].info("master_replid"));
        assert_eq!(trio.nodes[at].info("master_link_status"), "up");
    }
    // Stops and restarts all of them.
    for node in &mut trio.nodes {
        node.kill();
    }
    for node in &mut trio.nodes {
        node.relaunch();
    }
    let (at, _) = trio.write_somewhere(&[0, 1, 2], &[b"SET", b"after", b"all"]);
    assert_eq!(trio.nodes[at].client().run("GET k").text(), "v");
}

/// `cargo xtask bench` measures how long the failover takes.
#[test]
fn a_killed_leader_costs_a_moment_and_no_write() {
    let mut trio = Trio::start(&[]);
    let ports: Vec<u16> = trio.nodes.iter().map(|node| node.port).collect();
    for round in 0..3 {
        let leader = trio.leader();
        let load = Load::start(&format!("kill-{round}"), &ports, 4);
        wait_for("a load", || (load.acknowledged() >= LOAD_WRITES).then_some(()));
        trio.nodes[leader].kill();
        let killed = Instant::now();
        let at_kill = load.acknowledged();
        wait_for("writes after the kill", || {
            let goes_on = load.last().is_some_and(|last| last > killed) && load.acknowledged() >= at_kill + LOAD_WRITES;
            goes_on.then_some(())
        });
        trio.nodes[leader].restart();
        let book = load.finish();
        eprintln!("round {round}: no acknowledged write for {} ms", book.gap().as_millis());
        let now = trio.leader();
        book.check(&mut trio.nodes[now].client());
        // The old leader has returned by itself, and has all writes, too.
        trio.level();
        book.check(&mut trio.nodes[leader].client());
    }
}

#[test]
fn a_leader_that_was_paused_never_answers_with_the_old_value() {
    let trio = Trio::start(&[]);
    let mut trio = trio;
    for round in 0..3_u8 {
        let leader = trio.leader();
        let mut client = trio.nodes[leader].client();
        let (old, new) = (format!("old-{round}"), format!("new-{round}"));
        assert_eq!(client.run(&format!("SET k {old}")), Value::ok());
        assert_eq!(client.run("GET k").text(), old);
        trio.nodes[leader].process().stop();
        let others = trio.others(leader);
        let (_, took) = trio.write_somewhere(&others, &[b"SET", b"k", new.as_bytes()]);
        eprintln!("round {round}: another leader wrote after {} ms", took.as_millis());
        // The commands are sent while the node is paused, so that it reads them first when it resumes.
        let get = crate::harness::wire::encode(&[b"GET", b"k"]);
        client.send(&get.repeat(50)).expect("a paused process has a socket");
        trio.nodes[leader].process().signal(Signal::CONT);
        for read in 0..50 {
            let reply = client.reply().expect("a reply");
            let is_old = reply.text() == old;
            assert!(!is_old, "read {read} of round {round} is stale; then {:?}", client.run("INFO raft").text());
        }
        wait_for("the new value on the old leader", || (client.run("GET k").text() == new).then_some(()));
    }
}

#[test]
fn a_long_command_changes_no_leader() {
    let trio = Trio::start(&["--enable-debug-command", "yes"]);
    let leader = trio.leader();
    let terms = trio.terms();
    for at in [leader, trio.others(leader)[0]] {
        let start = Instant::now();
        assert_eq!(trio.nodes[at].client().run("DEBUG SLEEP 3"), Value::ok());
        assert!(start.elapsed() >= Duration::from_secs(3));
        assert_eq!(trio.leader(), leader, "another leads after DEBUG SLEEP on {at}");
        assert_eq!(trio.terms(), terms);
    }
    // A paused follower delays nobody. A paused leader replies later.
    let follower = trio.others(leader)[0];
    let mut sleeper = trio.nodes[follower].client();
    sleeper.send(b"DEBUG SLEEP 3\r\n").expect("a send");
    let mut client = trio.nodes[leader].client();
    let mut write = || (0..20).for_each(|_| assert_matches!(client.run("INCR counter"), Value::Integer(_)));
    write();
    assert_eq!(sleeper.reply().expect("it wakes"), Value::ok());
    assert_eq!(trio.terms(), terms);
    // A write that waited for this follower would time out.
    sleeper.send(format!("DEBUG SLEEP {}\r\n", 2 * TIMEOUT.as_secs()).as_bytes()).expect("a send");
    write();
}

/// Much more than one message between nodes can hold, so the value is sent in parts.
const LARGE_BYTES: usize = 24 << 20;

#[test]
fn a_large_value_is_taken_whole_by_every_voter() {
    let trio = Trio::start(&[]);
    let mut client = trio.nodes[trio.leader()].client();
    let value: Vec<u8> = (0..LARGE_BYTES).map(|at| b'a' + (at % 23) as u8).collect();
    assert_eq!(client.call(&[b"SET", b"large", &value]), Value::ok());
    assert_eq!(client.call(&[b"APPEND", b"large", b"end"]), Value::Integer(LARGE_BYTES as i64 + 3));
    assert_eq!(client.run("WAIT 2 30000"), Value::Integer(2));
    trio.level();
    for node in &trio.nodes {
        let read = || match node.client().call(&[b"GET", b"large"]) {
            Value::Bulk(read) => (read.len() == value.len() + 3).then_some(read),
            _ => None,
        };
        let read = wait_for("the value on every node", read);
        assert!(read.starts_with(&value) && read.ends_with(b"end"));
    }
}

#[test]
fn a_wiped_node_comes_back_with_everything() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let mut client = trio.nodes[leader].client();
    for number in 0..100 {
        assert_eq!(client.run(&format!("SET key-{number} {number}")), Value::ok());
    }
    let wiped = trio.others(leader)[1];
    trio.nodes[wiped].kill();
    let data = trio.nodes[wiped].directory().join("data");
    std::fs::remove_dir_all(data).expect("the node's data");
    trio.nodes[wiped].relaunch();
    wait_for("the leader's word that a fresh replica votes", || {
        trio.nodes[leader].process().output().contains("a fresh replica votes").then_some(())
    });
    wait_for("a fresh replica with all the data", || {
        let mut client = Client::try_connect(crate::harness::wire::local(trio.nodes[wiped].port), TIMEOUT).ok()?;
        (client.try_call(&[b"GET", b"key-99"]).ok()?.text() == "99").then_some(())
    });
    // The wiped node votes again: without the third node, writes still succeed.
    let third = trio.others(leader).into_iter().find(|&at| at != wiped).expect("three nodes");
    trio.nodes[third].kill();
    trio.write_somewhere(&[leader, wiped], &[b"SET", b"k", b"v"]);
    assert_eq!(trio.nodes[wiped].client().run("GET key-0").text(), "0");
}

#[test]
fn without_a_majority_nothing_is_promised_and_nothing_lost() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    assert_eq!(trio.nodes[leader].client().run("SET k v"), Value::ok());
    let others = trio.others(leader);
    let (mut at_follower, unchanged) = (trio.nodes[others[0]].client(), "CONFIG SET maxmemory 0");
    wait_for("a follower that knows its leader", || (at_follower.run(unchanged) == Value::ok()).then_some(()));
    for &at in &others {
        trio.nodes[at].kill();
    }
    let mut client = trio.nodes[leader].client();
    let reply = client.run("SET k w");
    let is_honest = ["UNCERTAIN", "NOREPLICAS", "READONLY"].iter().any(|prefix| reply.is_error(prefix));
    assert!(is_honest, "{reply:?}");
    wait_for("a definite refusal", || client.run("SET k w").is_error("NOREPLICAS").then_some(()));
    assert!(client.run(unchanged).is_error("NOREPLICAS"), "the others may have a newer value");
    wait_for("no promotion", || client.run("REPLICAOF NO ONE").is_error("ERR The shard has no majority").then_some(()));
    for &at in &others {
        trio.nodes[at].relaunch();
    }
    let (at, _) = trio.write_somewhere(&[0, 1, 2], &[b"SET", b"other", b"v"]);
    let value = trio.nodes[at].client().run("GET k").text();
    assert!(value == "v" || value == "w", "{value}");
}

/// Only the `initial-members` in its own file have its new address. The files of the others need no change.
#[test]
fn a_voter_on_another_port_is_found_again() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    for at in [trio.others(leader)[0], leader] {
        let (old, new) = (trio.nodes[at].port, free_port());
        trio.nodes[at].kill();
        trio.nodes[at].replace_argument(&format!("127.0.0.1:{old}"), &format!("127.0.0.1:{new}"));
        trio.nodes[at].port = new;
        trio.nodes[at].restart();
        let leader = trio.leader();
        wait_for("its leader", || (!trio.nodes[at].info("raft_leader").is_empty()).then_some(()));
        if leader != at {
            wait_for("the new address in ROLE", || {
                let replicas = trio.nodes[leader].client().run("ROLE").elements()[2].elements();
                replicas.iter().any(|replica| replica.elements()[1].text() == new.to_string()).then_some(())
            });
        }
    }
    // Both of them vote, so the third node is not needed.
    let moved = [leader, trio.others(leader)[0]];
    let third = trio.others(leader)[1];
    trio.nodes[third].kill();
    trio.write_somewhere(&moved, &[b"SET", b"k", b"v"]);
}

#[test]
fn a_copy_of_a_voter_does_not_vote() {
    let mut trio = Trio::start(&[]);
    let at = trio.others(trio.leader())[0];
    let (port, copied, directory) = (trio.nodes[at].port, free_port(), Directory::new());
    trio.nodes[at].kill();
    let data = trio.nodes[at].directory().join("data");
    assert!(Command::new("cp").arg("-r").arg(data).arg(directory.path()).status().expect("cp").success());
    trio.nodes[at].restart();
    let arguments = trio.nodes[at].arguments().iter();
    let (old, new) = (format!("127.0.0.1:{port}"), format!("127.0.0.1:{copied}"));
    let arguments = arguments.map(|argument| argument.replace(&old, &new)).collect();
    let mut copy = Server::launch(CAIRN, copied, directory, arguments);
    assert!(!copy.process().end().success());
    let said = copy.process().output();
    let is_named = said.contains("another process") && said.contains(&format!("at 127.0.0.1:{}", port + 10_000));
    assert!(is_named, "{said}");
    wait_for("three voters as before", || trio.all_vote().then_some(()));
}

/// A voter that does not know the others would wait for them forever.
#[test]
fn a_voter_is_not_started_without_the_others() {
    let mut trio = Trio::start(&[]);
    trio.nodes[0].kill();
    let (port, data) = (trio.nodes[0].port, trio.nodes[0].directory().join("data"));
    let directory = Directory::new();
    std::fs::rename(data, directory.join("data")).expect("its data");
    let mut alone = Server::launch(CAIRN, port, directory, Vec::new());
    assert!(!alone.process().end().success());
    let said = alone.process().output();
    assert!(said.contains("one of 3 voters") && said.contains("initial-members"), "{said}");
}

/// A voter's report of lost connections becomes accurate within seconds.
#[test]
fn a_voter_that_is_alone_says_so() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let [survivor, other] = trio.others(leader)[..] else { panic!("three nodes") };
    trio.nodes[other].kill();
    wait_for("the leader's word of who is silent", || {
        let silent = format!("127.0.0.1:{}", trio.nodes[other].port);
        let connected = trio.nodes[leader].info("connected_slaves");
        (trio.nodes[leader].info("raft_silent_voters") == silent && connected == "1").then_some(())
    });
    // The leader is paused: its sockets accept bytes, but it never replies.
    trio.nodes[leader].process().stop();
    wait_for("a follower that is cut off", || {
        (trio.nodes[survivor].info("master_link_status") == "down").then_some(())
    });
    let role = trio.nodes[survivor].client().run("ROLE").elements();
    assert_eq!((role[0].text(), role[3].text()), ("slave".to_owned(), "connect".to_owned()));
    assert_eq!(trio.nodes[survivor].info("raft_leader"), "");
    trio.nodes[leader].process().signal(Signal::CONT);
    wait_for("contact again", || {
        let link = trio.nodes[survivor].client().run("INFO replication").text();
        (link.contains("master_link_status:up") || link.contains("role:master")).then_some(())
    });
    // A leader that is cut off is shown neither as a master nor as a replica of another node.
    let (leader, follower) = if trio.leader() == leader { (leader, survivor) } else { (survivor, leader) };
    trio.nodes[follower].kill();
    wait_for("a leader that knows that it is alone", || (trio.nodes[leader].info("role") == "slave").then_some(()));
    for (field, value) in [("master_link_status", "down"), ("master_host", ""), ("connected_slaves", "0")] {
        assert_eq!(trio.nodes[leader].info(field), value, "{field}");
    }
}

#[test]
fn a_stopped_leader_hands_over() {
    let mut trio = Trio::start(&[]);
    let ports: Vec<u16> = trio.nodes.iter().map(|node| node.port).collect();
    let load = Load::start("stop", &ports, 4);
    wait_for("a load", || (load.acknowledged() >= LOAD_WRITES).then_some(()));
    let leader = trio.leader();
    trio.nodes[leader].process().signal(Signal::TERM);
    let status = trio.nodes[leader].process().end();
    assert!(status.success(), "ended with {status}");
    let at_end = load.acknowledged();
    wait_for("writes after the stop", || (load.acknowledged() >= at_end + LOAD_WRITES).then_some(()));
    let book = load.finish();
    eprintln!("a stop of the leader: no acknowledged write for {} ms", book.gap().as_millis());
    let now = trio.leader();
    book.check(&mut trio.nodes[now].client());
}

/// FAILOVER as in Valkey: it replies at once, holds writes for a moment, and names the new master in ROLE.
#[test]
fn a_master_makes_the_wanted_replica_the_master() {
    let mut trio = Trio::start(&[]);
    let ports: Vec<u16> = trio.nodes.iter().map(|node| node.port).collect();
    let leader = trio.leader();
    let [next, paused] = trio.others(leader)[..] else { panic!("three nodes") };
    let mut master = trio.nodes[leader].client();
    let refused = |client: &mut Client, command: &str, why: &str| {
        assert_eq!(client.run(command), Value::Error(format!("ERR {why}")), "{command}");
    };
    refused(&mut trio.nodes[next].client(), "FAILOVER", "FAILOVER is not valid when server is a replica.");
    refused(&mut master, "FAILOVER TO 127.0.0.1 1", "FAILOVER target HOST and PORT is not a replica.");
    refused(&mut master, "FAILOVER ABORT", "No failover in progress.");

    // While the target replica does not answer, writes continue.
    let state = |trio: &Trio, at: usize| trio.nodes[at].info("master_failover_state");
    let to = |at: usize| format!("FAILOVER TO 127.0.0.1 {}", ports[at]);
    trio.nodes[paused].process().stop();
    assert_eq!(master.run(&format!("{} TIMEOUT 60000", to(paused))), Value::ok());
    refused(&mut master, "FAILOVER", "FAILOVER already in progress.");
    assert_eq!(master.run("SET k v"), Value::ok());
    let aborted = master.run("FAILOVER ABORT");
    assert!(aborted == Value::ok() || aborted.is_error("ERR The replica is taking over"), "{aborted:?}");
    wait_for("an end of it", || (state(&trio, leader) == "no-failover").then_some(()));
    assert_eq!(master.run(&format!("{} FORCE TIMEOUT 60000", to(paused))), Value::ok());
    trio.nodes[paused].process().signal(Signal::CONT);
    wait_for("the paused replica as master", || (trio.nodes[paused].info("role") == "master").then_some(()));

    // Under load, every write is done or refused with READONLY.
    let load = Load::start("failover", &ports, 4);
    wait_for("a load", || (load.acknowledged() >= LOAD_WRITES).then_some(()));
    let mut writer = trio.nodes[paused].client();
    let writes = std::thread::spawn(move || {
        (0..).find_map(|number| Some(writer.run(&format!("SET n {number}"))).filter(|reply| *reply != Value::ok()))
    });
    let mut reader = trio.nodes[paused].client();
    assert_eq!(trio.nodes[paused].client().run(&to(next)), Value::ok());
    let last = writes.join().expect("a refusal ends it");
    assert_eq!(last, Some(Value::Error("READONLY You can't write against a read only replica.".into())));
    assert_eq!(reader.run("GET k").text(), "v");
    assert_eq!((trio.leader(), state(&trio, paused)), (next, "no-failover".to_owned()));
    let book = load.finish();
    book.check(&mut trio.nodes[next].client());
}

/// Voters that have just started do not vote for a while. The leader offers them the leadership until one of them can
/// take it.
#[test]
fn a_stopped_leader_waits_for_voters_that_have_just_started() {
    let mut trio = Trio::start(&[]);
    // On a busy machine the voters may elect another leader after their start. The test then restarts them again.
    let (leader, others) = wait_for("a leader that outlasts the restart of its voters", || {
        let leader = trio.leader();
        let others = trio.others(leader);
        others.iter().for_each(|&at| trio.nodes[at].kill());
        others.iter().for_each(|&at| trio.nodes[at].relaunch());
        (trio.write_somewhere(&[0, 1, 2], &[b"SET", b"k", b"v"]).0 == leader).then_some((leader, others))
    });
    trio.nodes[leader].process().signal(Signal::TERM);
    assert!(trio.nodes[leader].process().end().success());
    // The new leader is elected by now. ROLE says master only when it has committed its first entry, too.
    let roles: Vec<_> = others.iter().map(|&at| trio.nodes[at].info("raft_role")).collect();
    assert!(roles.contains(&"leader".to_owned()), "nobody leads: {roles:?}");
    trio.write_somewhere(&others, &[b"SET", b"k", b"w"]);
}

#[test]
fn a_saturating_writer_does_not_starve_readers() {
    let trio = Trio::start(&[]);
    let leader = trio.leader();
    let port = trio.nodes[leader].port;
    let stop = AtomicBool::new(false);
    let (writes, reads) = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..4)
            .map(|writer| {
                scope.spawn({
                    let stop = &stop;
                    move || pipeline(port, writer, stop)
                })
            })
            .collect();
        let reader = scope.spawn(|| {
            let mut client = Client::connect(port);
            let mut reads = 0_u32;
            let end = Instant::now() + Duration::from_secs(3);
            while Instant::now() < end {
                assert!(!client.run("GET 0-1").is_error(""));
                reads += 1;
            }
            stop.store(true, Ordering::Relaxed);
            reads
        });
        let reads = reader.join().expect("reads go on");
        let writes: u32 = writers.into_iter().map(|writer| writer.join().expect("writes go on")).sum();
        (writes, reads)
    });
    eprintln!("in 3 s beside each other: {writes} writes, {reads} reads of one client");
    assert!(writes >= 1000, "{writes} writes");
    assert!(reads >= 300, "{reads} reads beside {writes} writes");
}

/// Writes in pipelines of 64 commands until told to stop; returns how many writes were acknowledged.
fn pipeline(port: u16, writer: usize, stop: &AtomicBool) -> u32 {
    let mut client = Client::connect(port);
    let mut written = 0;
    while !stop.load(Ordering::Relaxed) {
        let batch: Vec<u8> = (0..64)
            .flat_map(|number| {
                let key = format!("{writer}-{number}");
                crate::harness::wire::encode(&[b"SET", key.as_bytes(), &[b'v'; 100]])
            })
            .collect();
        client.send(&batch).expect("a send");
        for _ in 0..64 {
            assert_eq!(client.reply().expect("a reply"), Value::ok());
            written += 1;
        }
    }
    written
}
