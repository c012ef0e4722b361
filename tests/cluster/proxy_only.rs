//! Proxy-only nodes (`proxy-for`), in front of a cluster and of servers without a cluster.

mod connecting;

use std::time::Duration;

use crate::harness::nodes::{FREE_PORT, Nodes, address};
use crate::harness::server::{CAIRN, answers, free_port, info};
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, Value, wait_for, wire};
use crate::operations::admin_cli::Admin;
use crate::operations::metrics::page;

/// Starts a proxy for the nodes with these client ports, and waits until it accepts connections.
fn launch(seeds: &[u16], further: &[&str]) -> Server {
    launch_program(CAIRN, seeds, further)
}

fn launch_program(program: &'static str, seeds: &[u16], further: &[&str]) -> Server {
    let mut arguments: Vec<String> = further.iter().map(ToString::to_string).collect();
    arguments.push("--proxy-for".to_owned());
    arguments.extend(seeds.iter().map(|port| address(*port)));
    let proxy = Server::launch(program, free_port(), Directory::new(), arguments);
    wait_for("a proxy that listens", || Client::try_connect(wire::local(proxy.port), Duration::from_secs(1)).ok());
    proxy
}

/// As [`launch`], and waits until the proxy knows its cluster.
pub(crate) fn start(seeds: &[u16], further: &[&str]) -> Server {
    start_program(CAIRN, seeds, further)
}

/// As [`start`], with another program.
pub(crate) fn start_program(program: &'static str, seeds: &[u16], further: &[&str]) -> Server {
    let proxy = launch_program(program, seeds, further);
    wait_for("a proxy that serves", || (!proxy.client().run("PING").is_error("LOADING")).then_some(()));
    proxy
}

fn subscriber(port: u16) -> Client {
    let mut client = Client::connect(port);
    assert_eq!(client.run("SUBSCRIBE news").elements()[0].text(), "subscribe");
    client
}

/// Waits until a proxy counts this many subscribers. It learns of closed connections and of subscribers on normal ports
/// a moment later.
fn await_subscribers(port: u16, count: usize) {
    let counted = || Client::connect(port).run("PUBSUB NUMSUB news").elements()[1].text();
    wait_for("the count of all subscribers", || (counted() == count.to_string()).then_some(()));
}

fn next_message(subscriber: &mut Client) -> String {
    subscriber.reply().expect("a message").elements()[2].text()
}

#[track_caller]
fn assert_error(reply: &Value, text: &str) {
    assert!(reply.is_error("") && reply.text().contains(text), "{reply:?} lacks {text:?}");
}

#[test]
fn a_proxy_serves_a_cluster_and_outlives_its_seed() {
    let mut nodes = Nodes::launch_with(3, &[&format!("admin-port {FREE_PORT}"), "maxmemory-policy allkeys-lru"]);
    let (seed, http_port) = (nodes.list[0].port, free_port());
    let (mut proxy, other) =
        (launch(&[seed], &["--http-port", &http_port.to_string()]), launch(&[nodes.list[2].port], &[]));
    wait_for("a reason", || other.client().run("PING").text().contains("not formed yet").then_some(()));
    nodes.form(0);
    nodes.await_whole();
    wait_for("proxies that serve", || (answers(proxy.port) && answers(other.port)).then_some(()));
    looks_like_one_server(&proxy, http_port);
    refuses_what_needs_a_member(&proxy);
    functions_are_those_of_the_cluster(&proxy, &nodes.list[1]);
    messages_reach_every_node_once(&[proxy.port, other.port], &[seed, nodes.list[1].port]);
    users_change_everywhere_at_once(&proxy, &other, &nodes.list[2]);

    assert_eq!(nodes.known(0).len(), 3);
    let admin = Admin::of(&nodes.list);
    admin.await_well();
    assert_eq!(admin.json("status")["nodes"].as_array().map(Vec::len), Some(3));
    let links = nodes.client(0).run("CLUSTER LINKS").elements();
    let linked: std::collections::BTreeSet<_> = links.iter().map(|link| link.elements()[3].text()).collect();
    assert_eq!(linked, [nodes.id(1), nodes.id(2)].into());
    assert!(!proxy.directory().join("data").exists(), "it has created its dir");

    let (mut client, mut listening) = (proxy.client(), subscriber(proxy.port));
    // Slot 3300 has {b}, and belongs to the first node.
    assert_eq!(
        nodes.client(0).run(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", nodes.id(1))),
        Value::ok()
    );
    wait_for("a migrated slot", || (nodes.master_of(1, "{b}") == 1).then_some(()));
    assert_eq!(client.run("GET {b}"), Value::bulk("2"));
    // Slot 3168 has {f}, and stays on the first node.
    assert_eq!(client.run("INCR {f}"), Value::Integer(1));
    nodes.list[0].kill();
    assert_eq!(client.run("INCR {f}"), Value::Integer(2));
    await_subscribers(other.port, 1);
    assert_eq!(other.client().run("PUBLISH news later"), Value::Integer(1));
    assert_eq!(next_message(&mut listening), "later");

    drop(other);
    client.send(&wire::encode(&[b"SHUTDOWN"])).expect("it is connected");
    assert!(proxy.process().end().success());
    wait_for("no trace of the proxies", || (nodes.list[1].info("proxy_only_nodes") == "0").then_some(()));
}

fn looks_like_one_server(proxy: &Server, http_port: u16) {
    let mut client = proxy.client();
    assert_eq!(client.run("MSET {a} 1 {b} 2 {c} 3"), Value::ok());
    assert_eq!(client.run("MGET {a} {b} {c}").elements(), ["1", "2", "3"].map(Value::bulk));
    assert_eq!(client.run("DBSIZE"), Value::Integer(3));
    assert_eq!(client.run("ROLE").elements()[0].text(), "master");
    let hello: Vec<String> = client.run("HELLO 2").elements().iter().map(Value::text).collect();
    assert!(hello.contains(&"standalone".to_owned()) && hello.contains(&"master".to_owned()), "{hello:?}");
    let fields = ["role", "cluster_enabled", "proxy_members", "maxmemory_policy"];
    assert_eq!(fields.map(|field| info(&mut client, field)), ["master", "0", "3", "allkeys-lru"]);
    assert!(info(&mut client, "db0").starts_with("keys=3,"));
    assert_eq!((client.run("SELECT 15"), client.run("DBSIZE")), (Value::ok(), Value::Integer(0)));
    assert_error(&client.run("SELECT 16"), "DB index is out of range");
    assert_eq!(page(http_port, "/readyz").0, "HTTP/1.1 200 OK");
    wait_for("three sources", || page(http_port, "/metrics").1.contains("\ncairn_proxy_sources 3\n").then_some(()));
    assert!(!page(http_port, "/metrics").1.contains("cairn_in_touch"), "an alert would fire");
}

fn refuses_what_needs_a_member(proxy: &Server) {
    let mut client = proxy.client();
    for (name, rest) in [
        ("SAVE", ""),
        ("BGSAVE", ""),
        ("SYNC", ""),
        ("PSYNC", " ? -1"),
        ("REPLICAOF", " NO ONE"),
        ("FAILOVER", ""),
        ("CONFIG REWRITE", ""),
        ("SHUTDOWN SAVE", ""),
    ] {
        let reply = client.run(&format!("{name}{rest}"));
        assert_error(&reply, name);
        assert_error(&reply, "not available on a proxy-only node");
    }
    for setting in ["requirepass x", "replica-priority 1", "cluster-announce-port 7"] {
        assert_error(&client.run(&format!("CONFIG SET {setting}")), "does not apply to a proxy-only node");
    }
    assert_eq!(client.run("CONFIG SET timeout 600 maxmemory 0 notify-keyspace-events KEA"), Value::ok());
    assert_eq!(client.run("MULTI"), Value::ok());
    assert_error(&client.run("FUNCTION FLUSH"), "FUNCTION FLUSH inside MULTI");
    assert!(client.run("EXEC").is_error("EXECABORT"));
}

fn functions_are_those_of_the_cluster(proxy: &Server, member: &Server) {
    let (mut client, code) =
        (proxy.client(), b"#!lua name=lib\nredis.register_function('one', function() return 1 end)");
    assert_eq!(client.call(&[b"FUNCTION", b"LOAD", code]), Value::bulk("lib"));
    assert_error(&client.call(&[b"FUNCTION", b"LOAD", code]), "already exists");
    for key in ["{a}", "{b}", "{c}"] {
        assert_eq!(client.run(&format!("FCALL one 1 {key}")), Value::Integer(1));
    }
    let listed = client.run("FUNCTION LIST");
    assert_eq!(listed.elements().len(), 1);
    wait_for("the library on a member", || (member.client().run("FUNCTION LIST") == listed).then_some(()));
    assert_eq!(client.run("FUNCTION DELETE lib"), Value::ok());
    assert_error(&client.run("FCALL one 1 {a}"), "Function not found");
}

/// Publishes on each of these ports, and from a script on the first. Each port has a subscriber. A proxy counts
/// them all, and a member's normal port counts its own.
fn messages_reach_every_node_once(proxies: &[u16], members: &[u16]) {
    let ports = &[proxies, members].concat();
    let mut subscribers: Vec<Client> = ports.iter().map(|port| subscriber(*port)).collect();
    proxies.iter().for_each(|port| await_subscribers(*port, ports.len()));
    let mut expect = |texts: &[String]| {
        for subscriber in &mut subscribers {
            assert_eq!(texts.iter().map(|_| next_message(subscriber)).collect::<Vec<_>>(), texts);
        }
    };
    for port in ports {
        let (mut client, texts) = (Client::connect(*port), (0..50).map(|number| format!("{port}:{number}")));
        let texts: Vec<String> = texts.collect();
        let count = Value::Integer(if proxies.contains(port) { ports.len() as i64 } else { 1 });
        texts.iter().for_each(|text| assert_eq!(client.run(&format!("PUBLISH news {text}")), count));
        expect(&texts);
    }
    let script = b"redis.call('SET', KEYS[1], 1) redis.call('PUBLISH', 'news', 'script') return 1";
    assert_eq!(Client::connect(ports[0]).call(&[b"EVAL", script, b"1", b"{a}"]), Value::Integer(1));
    expect(&["script".to_owned()]);
}

/// Nothing here waits: the reply to a change means that it applies on every proxy.
fn users_change_everywhere_at_once(proxy: &Server, other: &Server, member: &Server) {
    assert_eq!(proxy.client().run("ACL SETUSER ann on >pw ~{a}* +@all"), Value::ok());
    let mut ann = other.client();
    assert_eq!((ann.run("AUTH ann pw"), member.client().run("AUTH ann pw")), (Value::ok(), Value::ok()));
    assert_eq!(ann.run("GET {a}"), Value::bulk("1"));
    assert!(ann.run("GET {b}").is_error("NOPERM"));
    assert_eq!(member.client().run("ACL SETUSER ann -publish"), Value::ok());
    assert_error(&ann.run("PUBLISH news no"), "no permissions to run the 'publish' command");
    assert_eq!(proxy.client().run("ACL DELUSER ann"), Value::Integer(1));
    assert!(ann.try_call(&[b"PING"]).is_err(), "the connection of a deleted user stays open");
}

#[test]
fn a_proxy_serves_three_servers_without_a_cluster() {
    let mut trio = Trio::start(&["--cluster-secret", "shared", "--election-timeout-ms", "400", "800"]);
    let leader = trio.leader();
    let follower = trio.others(leader)[0];
    let proxy = start(&[trio.nodes[leader].port], &["--cluster-secret", "shared"]);
    let mut client = proxy.client();
    assert_eq!(client.run("MSET {a} 1 {b} 2 {c} 3"), Value::ok());
    functions_are_those_of_the_cluster(&proxy, &trio.nodes[follower]);
    messages_reach_every_node_once(&[proxy.port], &[trio.nodes[leader].port, trio.nodes[follower].port]);
    users_change_everywhere_at_once(&proxy, &proxy, &trio.nodes[follower]);
    assert_eq!((client.run("SELECT 5"), client.run("SET x 1")), (Value::ok(), Value::ok()));
    assert_eq!(client.run("RENAME x y"), Value::ok());
    assert!(trio.nodes[leader].info("db5").starts_with("keys=1,"));
    assert_eq!(trio.nodes[leader].info("connected_slaves"), "2");
    changes_of_keys_arrive(&proxy, &trio.nodes[leader]);

    // A paused master keeps its connections open, so only the other members can tell the proxy.
    trio.nodes[leader].process().stop();
    trio.write_somewhere(&trio.others(leader), &[b"SET", b"elected", b"yes"]);
    assert_eq!(client.run("INCR y"), Value::Integer(2));
}

fn changes_of_keys_arrive(proxy: &Server, master: &Server) {
    let (mut subscriber, mut reader, mut writer) = (proxy.client(), proxy.client(), master.client());
    assert_eq!(writer.run("CONFIG SET notify-keyspace-events K$"), Value::ok());
    assert_eq!(subscriber.run("SUBSCRIBE __keyspace@5__:cached").elements()[0].text(), "subscribe");
    assert!(!reader.run("HELLO 3").is_error(""));
    assert_eq!((reader.run("CLIENT TRACKING ON"), reader.run("GET cached")), (Value::ok(), Value::Null));
    assert_eq!((writer.run("SELECT 5"), writer.run("SET cached 1")), (Value::ok(), Value::ok()));
    assert_eq!(next_message(&mut subscriber), "set");
    assert_eq!(reader.reply().expect("an invalidation").elements()[1].elements(), [Value::bulk("cached")]);
}

#[test]
#[ignore = "slow"]
fn twenty_proxies_need_one_backend_connection_each() {
    fill_maxclients_with_proxies(20);
}

#[test]
#[ignore = "long"]
fn long_a_hundred_proxies_need_one_backend_connection_each() {
    fill_maxclients_with_proxies(100);
}

fn fill_maxclients_with_proxies(proxy_count: usize) {
    let limit = proxy_count.to_string();
    let mut trio = Trio::start(&["--maxclients", &limit]);
    let proxies: Vec<Server> =
        (0..proxy_count).map(|at| start(&[trio.nodes[at % 3].port], &["--io-threads", "1"])).collect();
    let mut subscribers: Vec<Client> = proxies[..20].iter().map(|proxy| subscriber(proxy.port)).collect();
    let mut clients: Vec<Client> = proxies.iter().map(Server::client).collect();
    let mut count = 0;
    let mut all_work = |text: &str| {
        for client in &mut clients {
            count += 1;
            assert_eq!(client.run("INCR count"), Value::Integer(count));
        }
        assert_eq!(clients[7].run(&format!("PUBLISH news {text}")), Value::Integer(20));
        subscribers.iter_mut().for_each(|subscriber| assert_eq!(next_message(subscriber), text));
    };
    all_work("before");
    assert!(trio.nodes.iter().all(|node| answers(node.port) && node.info("proxy_only_nodes") == limit));
    let leader = trio.leader();
    trio.nodes[leader].kill();
    all_work("after");
}
