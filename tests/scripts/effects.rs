//! A script runs once, on the leader, and the log gets its writes. So no script can harm a follower or a restart.

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::server::UNDER_LARGE_RLIMIT;
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for, wire};

const ENDLESS: &str = "redis.call('set', 'k', 'lost') redis.call('publish', 'news', 'lost') while true do end";

fn eval(client: &mut Client, script: &str) -> Value {
    client.call(&[b"EVAL", script.as_bytes(), b"0"])
}

/// Starts a script that writes and never ends. Returns when the script keeps other writes out.
fn begin_endless(server: &Server) -> Client {
    let mut caller = server.client();
    // In a transaction the script has no trial run as a read.
    caller.run("MULTI");
    caller.run("INCR before");
    eval(&mut caller, ENDLESS);
    caller.run("GET k");
    caller.send(b"EXEC\r\n").expect("the server reads");
    wait_for("a running script", || (server.client().run("FUNCTION STATS").elements()[1] != Value::Null).then_some(()));
    assert!(server.client().run("SET other 1").is_error("BUSY"));
    caller
}

fn start_trio() -> (Trio, usize) {
    let trio = Trio::start(&["--busy-reply-threshold", "1", "--enable-debug-command", "yes"]);
    let (leader, _) = trio.write_somewhere(&[0, 1, 2], &[b"SET", b"k", b"kept"]);
    (trio, leader)
}

fn assert_equal_digests(trio: &Trio) {
    trio.level();
    let digests: Vec<_> = trio.nodes.iter().map(|node| node.client().run("DEBUG DIGEST")).collect();
    assert!(digests.iter().all(|digest| *digest == digests[0] && !digest.is_error("")), "{digests:?}");
}

#[test]
fn nothing_remains_of_a_script_that_is_killed_or_dies_with_its_leader() {
    let (mut trio, leader) = start_trio();
    let mut client = trio.nodes[leader].client();
    let mut subscriber = trio.nodes[leader].client();
    subscriber.run("SUBSCRIBE news");
    let mut caller = begin_endless(&trio.nodes[leader]);
    assert_eq!(client.run("GET k").text(), "kept", "readers go on");
    assert_eq!(client.run("SCRIPT KILL"), Value::ok());
    let replies = caller.reply().expect("a reply").elements();
    assert!(replies[1].is_error("ERR Script killed by user with SCRIPT KILL."), "{replies:?}");
    assert_eq!([&replies[0], &replies[2]].map(Value::text), ["1", "kept"]);
    client.run("PUBLISH news first");
    assert_eq!(subscriber.reply().expect("a message").elements()[2].text(), "first");

    let _caller = begin_endless(&trio.nodes[leader]);
    trio.nodes[leader].kill();
    let (next, _) = trio.write_somewhere(&trio.others(leader), &[b"SET", b"after", b"1"]);
    assert_eq!(trio.nodes[next].client().run("MGET k before").elements(), ["kept", "1"].map(Value::bulk));
    trio.nodes[leader].restart();
    assert_equal_digests(&trio);
}

#[test]
fn a_deposed_leader_stops_its_script_and_follows() {
    let (mut trio, leader) = start_trio();
    let mut caller = begin_endless(&trio.nodes[leader]);
    trio.nodes[leader].process().stop();
    let (next, _) = trio.write_somewhere(&trio.others(leader), &[b"SET", b"after", b"1"]);
    trio.nodes[leader].process().signal(rustix::process::Signal::CONT);
    assert!(caller.reply().expect("a reply").is_error(""));
    assert_equal_digests(&trio);
    assert_eq!(trio.nodes[next].client().run("GET k").text(), "kept");
}

#[test]
fn replicas_store_what_the_leader_has_computed_and_run_no_script() {
    let (mut trio, leader) = start_trio();
    let mut client = trio.nodes[leader].client();
    let script = "local jobs = {} for i = 1, 20 do jobs[{}] = i end \
        for _, id in pairs(jobs) do redis.call('rpush', 'order', id) end \
        local usage = redis.call('memory', 'usage', 'k') + redis.call('object', 'idletime', 'k') \
        redis.call('mset', 'usage', usage, 'port', redis.call('info', 'server'):match('tcp_port:(%d+)')) \
        for i = 1, 3 do redis.call('rpush', 'parts', ('x'):rep(5e6)) end \
        redis.log(redis.LOG_WARNING, 'has run')";
    assert_eq!(eval(&mut client, script), Value::Null);
    assert_eq!(client.run("GET port").text(), trio.nodes[leader].port.to_string());
    assert_equal_digests(&trio);
    let follower = trio.others(leader)[0];
    trio.nodes[follower].kill();
    trio.nodes[follower].restart();
    assert_equal_digests(&trio);
    for (at, node) in trio.nodes.iter_mut().enumerate() {
        assert_eq!(node.process().output().matches("script: has run").count(), usize::from(at == leader));
    }
}

#[test]
fn a_script_that_outgrows_the_memory_is_undone() {
    let mut server = Server::start_program(UNDER_LARGE_RLIMIT, &[]);
    server.cap_memory(600 << 20);
    let mut client = server.client();
    // INFO makes the node read its limit at once.
    client.run("INFO memory");
    let reply = eval(&mut client, "local job = ('x'):rep(20000) while true do redis.call('rpush', 'jobs', job) end");
    assert!(reply.is_error("OOM the script was undone"), "{reply:?}");
    assert_eq!(client.run("EXISTS jobs"), Value::Integer(0));
}

#[test]
fn values_that_a_script_replaces_count_as_its_memory() {
    let mut server = Server::start_program(UNDER_LARGE_RLIMIT, &[]);
    let mut client = server.client();
    eval(&mut client, "for i = 1, 30 do redis.call('setrange', i, 1e7, 'x') end");
    server.cap_memory(600 << 20);
    client.run("INFO memory");
    let reply = eval(&mut client, "redis.call('del', 0) for i = 1, 30 do redis.call('bitop', 'not', i, i) end");
    assert!(reply.is_error("OOM the script was undone"), "{reply:?}");
}

#[test]
fn a_read_that_needs_the_log_does_not_hang_behind_a_script() {
    let server = Server::start(&["--busy-reply-threshold", "1"]);
    let _caller = begin_endless(&server);
    wait_for("a long script", || {
        let running = server.client().run("FUNCTION STATS").elements()[1].elements();
        matches!(running[5], Value::Integer(200..)).then_some(())
    });
    assert!(server.client().run("XREAD BLOCK 1 STREAMS stream $").is_error("BUSY"));
}

#[test]
fn a_library_keeps_its_variables_for_all_clients() {
    let server = Server::start(&[]);
    let library = b"#!lua name=lib\nlocal n = 0\nredis.register_function('count', function() n = n + 1 return n end)\n\
        redis.register_function{function_name='peek', callback=function() return n end, flags={'no-writes'}}";
    for _ in 0..2 {
        assert_eq!(server.client().call(&[b"FUNCTION", b"LOAD", library]).text(), "lib");
        let calls = ["FCALL count 0", "FCALL count 0", "FCALL_RO peek 0"];
        assert_eq!(calls.map(|line| server.client().run(line)), [1, 2, 2].map(Value::Integer));
        assert_eq!(server.client().run("FUNCTION DELETE lib"), Value::ok());
    }
}

#[test]
fn a_read_only_call_sees_the_variables_in_a_transaction_and_through_the_proxy() {
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}")]);
    let library = b"#!lua name=lib\nlocal n = 0\n\
        redis.register_function{function_name='count', callback=function() n = n + 1 return n end, flags={'no-writes'}}";
    assert_eq!(nodes.client(0).call(&[b"FUNCTION", b"LOAD", library]).text(), "lib");
    let mut counts = 1..;
    for mut client in [nodes.client(nodes.master_of(0, "{b}")), Client::connect(nodes.proxy_port(1))] {
        assert_eq!(Some(client.run("FCALL_RO count 1 {b}")), counts.next().map(Value::Integer));
        ["MULTI", "FCALL_RO count 1 {b}"].into_iter().for_each(|line| drop(client.run(line)));
        assert_eq!(client.run("EXEC"), Value::Array(counts.next().map(Value::Integer).into_iter().collect()));
    }
}

#[test]
fn a_pipeline_of_scripts_commits_together() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let commits = || server.info("raft_commit_index").parse::<u64>().expect("a number");
    let before = commits();
    client
        .send(&wire::encode(&[b"EVAL", b"return redis.call('incr', 'n')", b"0"]).repeat(200))
        .expect("the server reads");
    (1..=200).for_each(|count| assert_eq!(client.reply().expect("a reply"), Value::Integer(count)));
    assert!(commits() - before <= 50);
}

#[test]
fn a_script_across_shards_can_be_killed() {
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}")]);
    let [mut caller, mut other] = [(); 2].map(|()| Client::connect(nodes.proxy_port(0)));
    let script = b"redis.call('mset', 'a', 1, 'b', 1, 'c', 1) while redis.call('exists', 'a') do end";
    caller.send(&wire::encode(&[b"EVAL", script, b"0"])).expect("the server reads");
    wait_for("a kill", || (other.run("SCRIPT KILL") == Value::ok()).then_some(()));
    assert!(caller.reply().expect("a reply").is_error("ERR Script killed"));
    assert_eq!(other.run("EXISTS a b c"), Value::Integer(0));
}

#[test]
fn a_reply_with_two_cycles_ends_long_before_the_limit_of_length() {
    let server = Server::start(&["--client-output-buffer-limit", "normal", "16mb", "0", "0"]);
    let reply = eval(&mut server.client(), "redis.call('set', 'k', 1) local t = {} t[1] = t t[2] = t return t");
    assert!(reply.is_error("ERR the reply of the script is too large"), "{reply:?}");
}
