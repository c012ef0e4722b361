//! A master that returns empty while the other server is down, or cannot log in there with `masterauth`.

use super::NAME;
use super::promotion::{USERS, ask, await_increment, await_reply, await_value, start, wipe};
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, free_port};
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, TIMEOUT, Value, wait_for, wire};
use crate::operations::admin_cli::Admin;
use crate::operations::metrics::page;

/// Gives a server another secret in this directive from its next start on.
fn spoil(server: &Server, directive: &str) {
    let file = server.directory().join(FILE);
    let text = std::fs::read_to_string(&file).expect("its configuration file");
    std::fs::write(&file, format!("{text}{directive} outdated\n")).expect("the test's directory is writable");
}

fn with_password(further: &str) -> Server {
    let flags = format!("--requirepass secret {further}");
    Server::launch(CAIRN, free_port(), Directory::new(), flags.split_whitespace().map(str::to_owned).collect())
}

/// Calls a server of [`with_password`].
fn call(server: &Server, words: &[&[u8]]) -> Option<Value> {
    let mut client = Client::try_connect(wire::local(server.port), TIMEOUT).ok()?;
    client.try_call(&[b"AUTH", b"secret"]).and_then(|_| client.try_call(words)).ok()
}

#[test]
fn the_status_of_both_masters_has_what_the_sentinels_know() {
    let _room = Room::take(4);
    let shared = || format!("{USERS}cluster-secret shared\nadmin-port {}\n", free_port());
    let mut first = start(&shared(), &[]);
    let mut second = start(&format!("{}replicaof 127.0.0.1 {}\n", shared(), first.port), &[]);
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\ncluster-secret shared\n", first.port);
    let sentinel = start(&lines, &["--sentinel"]);
    await_reply(sentinel.port, &format!("SENTINEL CKQUORUM {NAME}"), "OK ");
    assert_eq!(await_increment(first.port), 1);
    await_value(second.port, "1");

    second.kill();
    wipe(&mut first);
    spoil(&first, "cluster-secret");
    first.restart();
    Admin::of([&first]).await_status(5, "lacks the data of the master that its Sentinels know");

    assert_eq!(await_increment(first.port), 1);
    spoil(&second, "masterauth");
    second.relaunch();
    await_reply(second.port, "ROLE", "master");
    let admin = Admin::of([&second]);
    let has_report = |status: &String| status.contains("are both masters, with different data");
    let status = wait_for("the report", || Some(admin.run("status").1).filter(has_report));
    assert!(status.contains("save them with BGSAVE"), "{status}");
}

#[test]
fn an_empty_replica_does_not_join_a_master_that_has_just_returned_empty() {
    let _room = Room::take(3);
    let mut first = start(USERS, &[]);
    let follows = format!("{USERS}replicaof 127.0.0.1 {}\n", first.port);
    let [mut second, mut third] = [(); 2].map(|()| start(&follows, &[]));
    await_reply(third.port, "INFO raft", "raft_voters:3");
    assert_eq!(await_increment(first.port), 1);
    await_value(third.port, "1");

    // The survivor comes later than the empty replica, but while the empty master still holds its commands.
    third.process().stop();
    wipe(&mut first);
    wipe(&mut second);
    first.relaunch();
    await_reply(first.port, "PING", "PONG");
    second.relaunch();
    std::thread::sleep(std::time::Duration::from_secs(1));
    third.process().signal(rustix::process::Signal::CONT);
    await_reply(first.port, "GET key", "MASTERDOWN");
    await_reply(second.port, "GET key", "LOADING");
    assert_eq!(first.info("raft_voters"), "1");
}

#[test]
fn a_replica_with_an_outdated_masterauth_stops_the_empty_master_with_its_own_password() {
    let _room = Room::take(2);
    let launch = |further: &str| with_password(&format!("--cluster-secret shared --masterauth secret {further}"));
    let mut first = launch("");
    let second = launch(&format!("--replicaof 127.0.0.1 {}", first.port));
    wait_for("the replica", || call(&first, &[b"INFO"]).filter(|info| info.text().contains("state=online")));
    // The replica gets the second write after the entry that makes it a member.
    for value in ["1", "2"] {
        wait_for("a write", || call(&first, &[b"SET", b"key", value.as_bytes()]).filter(|reply| *reply == Value::ok()));
        wait_for("its copy", || call(&second, &[b"GET", b"key"]).filter(|reply| *reply == Value::bulk(value)));
    }
    assert_eq!(call(&second, &[b"CONFIG", b"SET", b"masterauth", b"outdated"]), Some(Value::ok()));
    wipe(&mut first);
    first.relaunch();
    wait_for("the refusal", || call(&first, &[b"GET", b"key"]).filter(|reply| reply.is_error("MASTERDOWN")));
}

#[test]
fn two_intact_replicas_elect_a_master_beside_one_that_has_returned_empty() {
    let _room = Room::take(3);
    let mut first = start(USERS, &[]);
    let [mut second, third] = [(); 2].map(|()| start(&format!("{USERS}replicaof 127.0.0.1 {}\n", first.port), &[]));
    for replica in [&second, &third] {
        await_reply(replica.port, "INFO raft", "raft_role:follower");
    }
    // The replica gets the second write after the entry that ends the change of voters.
    for count in [1, 2] {
        assert_eq!(await_increment(first.port), count);
        await_value(second.port, &count.to_string());
    }
    second.kill();
    wipe(&mut first);
    first.relaunch();
    await_reply(first.port, "GET key", "MASTERDOWN");
    second.relaunch();
    let incremented = |server: &Server| ask(server.port, "INCR key").filter(|reply| !reply.is_error(""));
    assert_eq!(wait_for("a master", || incremented(&second).or_else(|| incremented(&third))), Value::Integer(3));
}

#[test]
fn a_server_that_returns_empty_without_its_initial_members_is_superseded() {
    let mut trio = Trio::start(&[]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    let master = trio.leader();
    assert_eq!(await_increment(trio.nodes[master].port), 1);
    trio.nodes[master].kill();
    let sentinel_port = free_port();
    let flags = format!("--sentinel-port {sentinel_port} --admin-port {}", free_port());
    let arguments = flags.split(' ').map(str::to_owned).collect();
    let empty = Server::launch(CAIRN, trio.nodes[master].port, Directory::new(), arguments);
    let mut early = wait_for("its port", || Client::try_connect(wire::local(empty.port), TIMEOUT).ok());
    await_reply(empty.port, "GET key", "MASTERDOWN");
    await_reply(empty.port, "INFO replication", "cairn_superseded_master:1");
    assert_eq!(empty.info("role"), "slave", "a load balancer sends it no clients");
    await_reply(sentinel_port, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", "IDONTKNOW");
    let (code, output, errors) = Admin::of([&empty]).run("check");
    assert!(code != 0 && errors.contains("this server has other data"), "{output}{errors}");
    assert_eq!(early.until_closed().expect("the server closes it"), b"", "its client must ask a Sentinel again");
}

#[test]
fn a_superseded_server_stays_so_after_a_restart_until_an_operator_decides() {
    let _room = Room::take(2);
    for joins in [false, true] {
        let mut first = start(USERS, &[]);
        let mut second = start(&format!("{USERS}replicaof 127.0.0.1 {}\n", first.port), &[]);
        for count in [1, 2] {
            assert_eq!(await_increment(first.port), count);
            await_value(second.port, &count.to_string());
        }
        wipe(&mut first);
        first.relaunch();
        await_reply(first.port, "GET key", "MASTERDOWN");
        wait_for("its log", || first.process().output().contains("serves nothing any more").then_some(()));
        second.kill();
        first.kill();
        first.relaunch();
        let reply = wait_for("the start", || ask(first.port, "INCR key").filter(|reply| !reply.is_error("LOADING")));
        assert!(reply.is_error("MASTERDOWN"), "{reply:?}");

        let master = start(USERS, &[]);
        let source = if joins { format!("127.0.0.1 {}", master.port) } else { "NO ONE".to_owned() };
        await_reply(first.port, &format!("REPLICAOF {source}"), "OK");
        let count = await_increment(if joins { master.port } else { first.port }).to_string();
        await_value(first.port, &count);
        first.kill();
        first.relaunch();
        await_value(first.port, &count);
    }
}

#[test]
fn a_server_that_starts_empty_holds_writes_while_its_replicas_may_still_find_it() {
    let started = std::time::Instant::now();
    let server = Server::start(&["--masterauth", "shared"]);
    assert_eq!(server.client().run("SET key 1"), Value::ok());
    assert!(started.elapsed().as_secs() >= 1);
}

#[test]
fn a_server_that_starts_empty_holds_writes_longer_once_another_looks_for_it() {
    let started = std::time::Instant::now();
    let server = Server::start(&["--masterauth", "shared"]);
    await_reply(server.port, "SHARDJOIN LISTEN", "OK");
    assert_eq!(server.client().run("SET key 1"), Value::ok());
    assert!(started.elapsed().as_secs() >= 3);
}

#[test]
fn a_member_that_returns_empty_at_once_acknowledges_no_write() {
    let secret = &["--cluster-secret", "shared"][..];
    for (was_master, flags) in [(false, secret), (true, secret), (false, &[]), (true, &[])] {
        let mut trio = Trio::start(flags);
        wait_for("three voters", || trio.all_vote().then_some(()));
        let master = trio.leader();
        assert_eq!(await_increment(trio.nodes[master].port), 1);
        trio.level();
        let lost = if was_master { master } else { trio.others(master)[0] };
        let name = format!("@cairn-member-{}\n", trio.nodes[lost].port);
        let is_announced = || std::fs::read_to_string("/proc/net/unix").expect("Linux").contains(&name);
        wait_for("the member's name", || (!flags.is_empty() || is_announced()).then_some(()));
        trio.nodes[lost].kill();
        let arguments = flags.iter().map(ToString::to_string).collect();
        let empty = Server::launch(CAIRN, trio.nodes[lost].port, Directory::new(), arguments);
        let reply = wait_for("its start", || ask(empty.port, "INCR key").filter(|reply| !reply.is_error("LOADING")));
        assert!(reply.is_error("MASTERDOWN"), "was the master: {was_master}, {flags:?}, {reply:?}");
    }
}

#[test]
fn a_server_that_starts_empty_is_not_ok_while_it_holds_writes() {
    let started = std::time::Instant::now();
    let server = Server::start(&["--masterauth", "shared", "--admin-port", &free_port().to_string()]);
    Admin::of([&server]).await_status(0, "has no replicas");
    assert!(started.elapsed().as_secs() >= 1);
}

#[test]
fn a_superseded_server_saves_the_writes_that_it_has_acknowledged_before_it_joins() {
    let mut trio = Trio::start(&[]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    trio.nodes[0].kill();
    trio.nodes[1..].iter_mut().for_each(|node| node.process().stop());
    let mut empty = Server::launch(CAIRN, trio.nodes[0].port, Directory::new(), Vec::new());
    await_reply(empty.port, "SET acknowledged yes", "OK");
    trio.nodes[1..].iter_mut().for_each(|node| node.process().signal(rustix::process::Signal::CONT));
    await_reply(empty.port, "GET acknowledged", "MASTERDOWN");
    await_reply(empty.port, &format!("REPLICAOF 127.0.0.1 {}", trio.nodes[1].port), "OK");
    wait_for("the join", || (ask(empty.port, "EXISTS acknowledged")? == Value::Integer(0)).then_some(()));

    let log = empty.process().output();
    let name = log.split_whitespace().find(|word| word.starts_with("superseded-")).expect("the log names the file");
    let directory = Directory::new();
    std::fs::create_dir(directory.join("data")).expect("it is the test's");
    std::fs::copy(empty.directory().join("data").join(name), directory.join("data/dump.rdb")).expect("the file");
    let reader = Server::launch(CAIRN, free_port(), directory, Vec::new());
    await_reply(reader.port, "GET acknowledged", "yes");
}

#[test]
fn a_master_that_has_lost_the_user_of_its_replicas_acknowledges_no_write() {
    let _room = Room::take(2);
    let login = "masteruser copier\nmasterauth secret\n";
    let mut first = start(login, &[]);
    await_reply(first.port, "ACL SETUSER copier on >secret +psync +replconf +ping", "OK");
    let second = start(&format!("{login}replicaof 127.0.0.1 {}\n", first.port), &[]);
    for count in [1, 2] {
        assert_eq!(await_increment(first.port), count);
        await_value(second.port, &count.to_string());
    }
    wipe(&mut first);
    first.relaunch();
    let reply = wait_for("its start", || ask(first.port, "INCR key").filter(|reply| !reply.is_error("LOADING")));
    assert!(reply.is_error("MASTERDOWN"), "{reply:?}");
}

#[test]
fn the_peer_port_of_a_server_that_has_started_empty_serves_no_sidecar() {
    let server = Server::start(&["--cluster-secret", "shared"]);
    wait_for("the peer port", || std::net::TcpStream::connect(wire::local(server.port + 10000)).ok());
    let flags = format!("--proxy-for 127.0.0.1:{} --cluster-secret shared --proxy-timeout 1000", server.port);
    let sidecar = Server::launch(CAIRN, free_port(), Directory::new(), flags.split(' ').map(str::to_owned).collect());
    assert!(wait_for("a reply", || ask(sidecar.port, "SET key 1")).is_error(""));
    assert_eq!(server.client().run("EXISTS key"), Value::Integer(0));
}

#[test]
fn a_superseded_master_without_masterauth_joins_with_its_own_password() {
    let _room = Room::take(3);
    let mut first = with_password("");
    let second = with_password(&format!("--masterauth secret --replicaof 127.0.0.1 {}", first.port));
    let copies = |from: &Server, to: &Server, value: &str| {
        wait_for("a write", || call(from, &[b"SET", b"key", value.as_bytes()]).filter(|reply| *reply == Value::ok()));
        wait_for("its copy", || call(to, &[b"GET", b"key"]).filter(|reply| *reply == Value::bulk(value)));
    };
    copies(&first, &second, "1");
    copies(&first, &second, "2");
    wipe(&mut first);
    first.relaunch();
    wait_for("the refusal", || call(&first, &[b"GET", b"key"]).filter(|reply| reply.is_error("MASTERDOWN")));
    assert_eq!(call(&second, &[b"REPLICAOF", b"NO", b"ONE"]), Some(Value::ok()));

    let follow = |master: &Server| call(&first, &[b"REPLICAOF", b"127.0.0.1", master.port.to_string().as_bytes()]);
    let closed = Server::launch(CAIRN, free_port(), Directory::new(), vec!["--requirepass".into(), "another".into()]);
    await_reply(closed.port, "PING", "NOAUTH");
    let refusal = follow(&closed).expect("a reply");
    assert!(refusal.is_error("ERR This server keeps its data") && refusal.text().contains("NOAUTH"), "{refusal:?}");
    assert_eq!(follow(&second), Some(Value::ok()));
    copies(&second, &first, "3");
}

#[test]
fn a_member_that_follows_an_outdated_replicaof_into_another_shard_is_reported() {
    let _room = Room::take(4);
    let lines = || format!("{USERS}admin-port {}\n", free_port());
    let (master, unrelated) = (start(&lines(), &[]), start(&lines(), &[]));
    let mut member = start(&format!("{}replicaof 127.0.0.1 {}\n", lines(), master.port), &[]);
    await_value(member.port, &await_increment(master.port).to_string());
    let monitor = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\ncluster-secret first-secret\n", master.port);
    let sentinel = start(&monitor, &["--sentinel"]);
    await_reply(sentinel.port, &format!("SENTINEL CKQUORUM {NAME}"), "OK ");

    wipe(&mut member);
    let file = member.directory().join(FILE);
    std::fs::write(file, format!("{}replicaof 127.0.0.1 {}\n", lines(), unrelated.port)).expect("it is the test's");
    member.relaunch();
    Admin::of([&master]).await_status(5, &format!("has lost the member 127.0.0.1:{} to another shard", member.port));
    Admin::of([&unrelated]).await_status(5, &format!("is also a member in the shard of 127.0.0.1:{}", master.port));
    wait_for("the flag", || {
        let Value::Array(replicas) = ask(sentinel.port, &format!("SENTINEL REPLICAS {NAME}"))? else { return None };
        let [Value::Array(fields)] = &replicas[..] else { return None };
        let has = |part: &str| fields.iter().any(|field| field.text().contains(part));
        (has("s_down") && has(&unrelated.port.to_string())).then_some(())
    });
}

#[test]
fn a_replica_that_has_restarted_stops_a_master_that_returns_empty() {
    let _room = Room::take(2);
    let mut first = start(USERS, &[]);
    let mut second = start(&format!("{USERS}replicaof 127.0.0.1 {}\n", first.port), &[]);
    for count in [1, 2] {
        assert_eq!(await_increment(first.port), count);
        await_value(second.port, &count.to_string());
    }
    second.kill();
    wipe(&mut first);
    second.relaunch();
    await_reply(second.port, "GET key", "LOADING");
    first.relaunch();
    await_reply(first.port, "GET key", "MASTERDOWN");
}

#[test]
fn a_recovered_server_stops_the_former_members_that_return_empty() {
    let _room = Room::take(3);
    let mut first = start(USERS, &[]);
    let lines = || format!("{USERS}replicaof 127.0.0.1 {}\nadmin-port {}\n", first.port, free_port());
    let [survivor, mut third] = [(); 2].map(|()| start(&lines(), &[]));
    await_reply(survivor.port, "INFO raft", "raft_voters:3");
    for count in [1, 2] {
        assert_eq!(await_increment(first.port), count);
        await_value(survivor.port, &count.to_string());
    }
    wipe(&mut first);
    wipe(&mut third);
    let admin = Admin::of([&survivor]);
    wait_for("the recovery", || (admin.run("recover --force").0 == 0).then_some(()));
    assert_eq!(await_increment(survivor.port), 3);

    for returning in [&mut first, &mut third] {
        returning.relaunch();
        await_reply(returning.port, "GET key", "MASTERDOWN");
        admin.await_status(5, "has superseded");
    }
    for returned in [&first, &third] {
        await_reply(returned.port, &format!("REPLICAOF 127.0.0.1 {}", survivor.port), "OK");
        await_value(returned.port, "3");
    }
}

#[test]
fn a_recovered_server_looks_for_a_former_member_until_an_operator_removes_that() {
    let _room = Room::take(4);
    let mut first = start(USERS, &[]);
    let lines = |master: &Server| format!("{USERS}replicaof 127.0.0.1 {}\nadmin-port {}\n", master.port, free_port());
    let [survivor, mut third] = [(); 2].map(|()| start(&lines(&first), &[]));
    await_reply(survivor.port, "INFO raft", "raft_voters:3");
    for count in [1, 2] {
        assert_eq!(await_increment(first.port), count);
        await_value(survivor.port, &count.to_string());
    }
    wipe(&mut first);
    third.kill();
    let admin = Admin::of([&survivor]);
    wait_for("the recovery", || (admin.run("recover --force").0 == 0).then_some(()));
    let new = [(); 2].map(|()| start(&lines(&survivor), &[]));
    await_reply(survivor.port, "INFO raft", "raft_voters:3");
    admin.await_status(0, "If they have kept running, there is a second master");
    admin.does(&format!("failover --to 127.0.0.1:{}", new[0].port));

    first.relaunch();
    await_reply(first.port, "GET key", &format!("127.0.0.1:{}", new[0].port));
    admin.does(&format!("remove 127.0.0.1:{}", first.port));
    wipe(&mut first);
    first.relaunch();
    assert_eq!(await_increment(first.port), 1);
    admin.says(&format!("remove 127.0.0.1:{}", first.port), 1, "");
    admin.await_status(0, &format!("recovered without 127.0.0.1:{}.", third.port));
    admin.does(&format!("remove 127.0.0.1:{}", third.port));
    admin.await_well();
}

#[test]
fn an_empty_server_is_offered_to_no_reader_before_its_first_copy() {
    let _room = Room::take(2);
    let [master_port, sentinel_port, http_port] = [(); 3].map(|()| free_port());
    let lines = format!("replicaof 127.0.0.1 {master_port}\nsentinel-port {sentinel_port}\nhttp-port {http_port}\n");
    let replica = start(&lines, &[]);
    wait_for("the reason", || page(http_port, "/readyz").1.contains("has no data yet").then_some(()));
    for read in ["GET key", "DBSIZE", "KEYS *", "EVAL_RO return(redis.call('get',KEYS[1])) 1 key"] {
        assert!(replica.client().run(read).is_error("LOADING"), "{read}");
    }
    let Some(Value::Array(listed)) = ask(sentinel_port, "SENTINEL REPLICAS mymaster") else { panic!("no list") };
    let is_down =
        |fields: &Value| matches!(fields, Value::Array(all) if all.iter().any(|one| one.text().contains("s_down")));
    assert!(listed.iter().all(is_down), "{listed:?}");

    let _master = Server::launch(CAIRN, master_port, Directory::new(), Vec::new());
    await_value(replica.port, &await_increment(master_port).to_string());
    wait_for("readiness", || page(http_port, "/readyz").0.contains("200").then_some(()));
}
