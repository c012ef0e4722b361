//! Three servers without a cluster: what works on the master's normal port works on the proxy port of every node, and
//! the state of a connection survives a failover.

use rustix::process::Signal;

use super::{block, check, faults, proxied, receive, roles, send, stored_replies, trio};
use crate::harness::server::info;
use crate::harness::trio::Trio;
use crate::harness::{Client, Server};

#[test]
fn every_proxy_port_of_three_servers_acts_as_the_master() {
    let mut trio = trio();
    let [master, replica, third] = roles(&trio);
    for entry in [master, replica] {
        let (entry, other) = (&trio.nodes[entry], &trio.nodes[third]);
        let mut client = proxied(entry);
        check(&mut client, &["FLUSHALL => OK", "FUNCTION FLUSH => OK"]);
        it_reports_a_master(&mut client);
        a_transaction_asks_the_master_about_keys_and_replicas(&mut client);
        databases_are_selected_and_swapped(&mut client, &mut proxied(other));
        scripts_and_functions_run(&mut client, &mut proxied(other));
        tracked_keys_are_invalidated(entry, &mut proxied(other));
        messages_and_keyspace_events_arrive(&trio, entry, &mut proxied(other));
        stored_replies::a_script_cannot_imitate_a_refusal(entry, &trio.nodes[master]);
    }
    a_stream_read_misses_nothing(&mut trio);
    connections_keep_their_state_when_the_master_dies(&mut trio);
}

fn it_reports_a_master(client: &mut Client) {
    assert_eq!(client.run("ROLE").elements()[0].text(), "master");
    for (field, value) in [("role", "master"), ("redis_mode", "standalone"), ("cluster_enabled", "0")] {
        assert_eq!(info(client, field), value, "{field}");
    }
    send(client, &["HELLO 2"]);
    let hello = receive(client);
    assert!(hello.contains("mode standalone role master"), "{hello}");
}

fn a_transaction_asks_the_master_about_keys_and_replicas(client: &mut Client) {
    check(client, &["SET counted 1 => OK", "WAIT 2 0 => 2"]);
    check(client, &["MULTI => OK", "WAIT 9 0 => QUEUED", "EXEC => [2]"]);
    check(client, &["MULTI => OK", "GET counted => QUEUED", "INFO keyspace => QUEUED"]);
    let info = client.run("EXEC").elements()[1].text();
    assert!(info.contains("db0:keys=1,"), "{info}");
    check(client, &["DEL counted => 1"]);
}

fn databases_are_selected_and_swapped(client: &mut Client, other: &mut Client) {
    check(client, &["SET key zero => OK", "SELECT 1 => OK", "GET key => (nil)", "SET key one => OK"]);
    check(client, &["MULTI => OK", "GET key => QUEUED", "SELECT 2 => QUEUED", "SET key two => QUEUED"]);
    check(client, &["EXEC => [one OK OK]", "GET key => two", "COPY key copy DB 3 => 1", "MOVE key 3 => 1"]);
    // A transaction that does not run selects nothing.
    check(client, &["MULTI => OK", "SELECT 3 => QUEUED", "DISCARD => OK", "DBSIZE => 0"]);
    check(client, &["SELECT 16 => -ERR DB index is out of range", "SWAPDB 0 1 => OK", "SELECT 0 => OK"]);
    check(other, &["GET key => one", "SELECT 3 => OK", "MGET key copy => [two two]", "SELECT 0 => OK"]);
    // Without a cluster, keys of different slots go together.
    check(client, &["MSETNX {a} 1 {b} 2 => 1", "RENAME {a} {c} => OK", "RPUSH list b c => 2"]);
    check(client, &["SORT list BY nosort GET {*} => [2 1]"]);
}

fn scripts_and_functions_run(client: &mut Client, other: &mut Client) {
    let digest = client.call(&[b"SCRIPT", b"LOAD", b"return redis.call('incr', 'undeclared')"]).text();
    check(other, &[format!("SCRIPT EXISTS {digest} => [1]"), format!("EVALSHA {digest} 0 => 1")]);
    let library = "#!lua name=counters\n\
        redis.register_function('add', function(keys) return redis.call('incr', keys[1]) end)";
    check(client, &[format!(r#"FUNCTION LOAD "{library}" => counters"#), "FCALL add 1 undeclared => 2".to_owned()]);
    check(other, &["FCALL add 1 undeclared => 3", r#"EVAL_RO "return redis.call('get', KEYS[1])" 1 undeclared => 3"#]);
}

fn tracked_keys_are_invalidated(entry: &Server, writer: &mut Client) {
    let [mut reader, mut broadcast] = [proxied(entry), proxied(entry)];
    for client in [&mut reader, &mut broadcast] {
        assert!(!client.run("HELLO 3").is_error(""));
    }
    check(writer, &["SET cached old => OK"]);
    check(&mut reader, &["CLIENT TRACKING ON => OK", "GET cached => old"]);
    check(&mut broadcast, &["CLIENT TRACKING ON BCAST PREFIX user: => OK"]);
    check(writer, &["SET cached new => OK", "SET user:1 Ada => OK"]);
    assert_eq!(receive(&mut reader), "[invalidate [cached]]");
    assert_eq!(receive(&mut broadcast), "[invalidate [user:1]]");
    check(&mut reader, &["GET cached => new"]);
}

fn messages_and_keyspace_events_arrive(trio: &Trio, entry: &Server, writer: &mut Client) {
    for node in &trio.nodes {
        check(&mut proxied(node), &["CONFIG SET notify-keyspace-events E$ => OK"]);
    }
    let (mut subscriber, events) = (proxied(entry), "__keyevent@0__:append");
    check(&mut subscriber, &["SUBSCRIBE news => [subscribe news 1]", "SSUBSCRIBE part => [ssubscribe part 1]"]);
    check(&mut subscriber, &[format!("SUBSCRIBE {events} => [subscribe {events} 2]")]);
    let steps = [
        ("PUBLISH news direct", "[message news direct]".to_owned()),
        ("APPEND text a", format!("[message {events} text]")),
        ("SPUBLISH part sharded", "[smessage part sharded]".to_owned()),
        (r#"EVAL "return redis.call('publish', 'news', 'script')" 0"#, "[message news script]".to_owned()),
    ];
    for (line, message) in steps {
        send(writer, &[line]);
        let reply = receive(writer);
        assert!(reply.parse::<u64>().is_ok(), "{line}: {reply}");
        assert_eq!(receive(&mut subscriber), message, "{line}");
    }
    check(&mut subscriber, &["PING => [pong ]"]);
}

/// The reader's node is paused, so the entry is added before the read can reach the new master.
fn a_stream_read_misses_nothing(trio: &mut Trio) {
    let [old, new, entry] = roles(trio);
    check(&mut trio.nodes[old].client(), &["XADD stream 1-1 age old => 1-1"]);
    let keys = ["stream", "missing"];
    let mut readers =
        keys.map(|key| block(&trio.nodes[entry], &trio.nodes[old], &format!("XREAD BLOCK 0 STREAMS {key} $")));
    trio.nodes[entry].process().stop();
    faults::hand_over(trio, old, new);
    check(&mut trio.nodes[new].client(), &keys.map(|key| format!("XADD {key} 2-1 age new => 2-1")));
    trio.nodes[entry].process().signal(Signal::CONT);
    for (reader, key) in readers.iter_mut().zip(keys) {
        assert_eq!(receive(reader), format!("[[{key} [[2-1 [age new]]]]]"));
    }
}

fn connections_keep_their_state_when_the_master_dies(trio: &mut Trio) {
    let [master, entry, _] = roles(trio);
    let [mut writer, mut selected, mut subscriber] = [(); 3].map(|()| proxied(&trio.nodes[entry]));
    let digest = writer.call(&[b"SCRIPT", b"LOAD", b"return redis.call('incr', KEYS[1])"]).text();
    let watchers = [("unchanged", "[2]"), ("before", "(nil)"), ("after", "(nil)")].map(|(key, outcome)| {
        let mut client = proxied(&trio.nodes[entry]);
        check(&mut client, &[format!("SET {key} 1 => OK"), format!("WATCH {key} => OK")]);
        (client, key, outcome)
    });
    check(&mut writer, &["INCR before => 2"]);
    check(&mut selected, &["SELECT 5 => OK", "SET key 1 => OK", "MULTI => OK", "INCR key => QUEUED"]);
    check(&mut subscriber, &["SUBSCRIBE news => [subscribe news 1]"]);

    stored_replies::a_reply_outlives_its_master(trio, master, entry);

    check(&mut writer, &[format!("EVALSHA {digest} 1 after => 2")]);
    for (mut client, key, outcome) in watchers {
        check(&mut client, &["MULTI => OK", &format!("INCR {key} => QUEUED"), &format!("EXEC => {outcome}")]);
    }
    check(&mut writer, &["MGET unchanged before after => [2 2 2]"]);
    check(&mut selected, &["EXEC => [2]", "GET key => 2"]);
    assert!(!writer.run("PUBLISH news later").is_error(""));
    assert_eq!(receive(&mut subscriber), "[message news later]");
}
