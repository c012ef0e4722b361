//! Publish and subscribe: compared with a real valkey-server, with redis-py, and across nodes.

mod replicaof;

use std::assert_matches;

use crate::commands::tracking::no_cached_value_survives_a_failover;
use crate::harness::nodes::Nodes;
use crate::harness::server::info;
use crate::harness::tools::{Valkey, run_python};
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for, wire};
use crate::replication::replica_reads::a_readonly_client_reads_what_wait_has_counted;

/// Steps of a script: who sends, and what. `{1}` stands for the id of client 1.
pub(crate) type Script<'a> = &'a [(usize, &'a str)];

/// Runs a script on a real valkey-server and on Cairn. After each step all clients must have got the same messages, in
/// any order.
fn agree(protocols: [u8; 3], script: Script<'_>) {
    // Patterns that match the same channel are in any order.
    agree_in(protocols, script, <[String]>::sort_unstable);
}

/// As [`agree`], but also the order must be the same.
pub(crate) fn agree_in_order(protocols: [u8; 3], script: Script<'_>) {
    agree_in(protocols, script, |_| ());
}

/// With valkey-server, a client has received all messages of a step once it has the reply to a subsequent PING.
fn agree_in(protocols: [u8; 3], script: Script<'_>, arrange: fn(&mut [String])) {
    let (valkey, cairn) = (Valkey::start(&[]), Server::start(&[]));
    let connect = |connect: &dyn Fn() -> Client| {
        protocols.map(|protocol| {
            let mut client = connect();
            assert!(!client.run(&format!("HELLO {protocol}")).is_error(""));
            let id = client.run("CLIENT ID").text();
            (client, id)
        })
    };
    let (mut theirs, mut ours) = (connect(&|| valkey.client()), connect(&|| cairn.client()));
    // Within a transaction a PING would wait for EXEC, and each command has one reply.
    let mut is_queued = [false; 3];
    for (number, (who, line)) in script.iter().enumerate() {
        match *line {
            "MULTI" => is_queued[*who] = true,
            "EXEC" | "DISCARD" => is_queued[*who] = false,
            _ => (),
        }
        for clients in [&mut theirs, &mut ours] {
            let ids = clients.each_ref().map(|(_, id)| id.clone());
            let line = (0..ids.len()).fold((*line).to_owned(), |line, at| line.replace(&format!("{{{at}}}"), &ids[at]));
            clients[*who].0.send(format!("{line}\r\n").as_bytes()).expect("the server reads");
        }
        for (client, ((theirs, _), (ours, _))) in theirs.iter_mut().zip(&mut ours).enumerate() {
            let mut expected = match is_queued[client] {
                true => (client == *who).then(|| read(theirs)).into_iter().collect(),
                false => until_pong(theirs, number),
            };
            let mut found: Vec<_> = expected.iter().map(|_| read(ours)).collect();
            arrange(&mut expected);
            arrange(&mut found);
            assert_eq!(found, expected, "client {client} after {line:?} of client {who}");
        }
    }
    for (client, (ours, _)) in ours.iter_mut().enumerate() {
        assert_eq!(until_pong(ours, 0), Vec::<String>::new(), "client {client} has got more");
    }
}

fn read(client: &mut Client) -> String {
    String::from_utf8_lossy(&client.raw_reply().expect("a reply").1).into_owned()
}

/// What a client has got up to the reply to a PING.
fn until_pong(client: &mut Client, number: usize) -> Vec<String> {
    let mark = format!("mark-{number}");
    client.send(&wire::encode(&[b"PING", mark.as_bytes()])).expect("the server reads");
    let mut got = Vec::new();
    loop {
        let next = read(client);
        if next.contains(&mark) {
            return got;
        }
        got.push(next);
    }
}

const SCRIPT: Script<'_> = &[
    (0, "UNSUBSCRIBE"),
    (0, "PUNSUBSCRIBE a b"),
    (0, "SUNSUBSCRIBE"),
    (0, "SUBSCRIBE news news sport"),
    (0, "PING"),
    (0, "PING hello"),
    (0, "PING one two"),
    (0, "GET key"),
    (0, "CLIENT ID x"),
    (0, "NOSUCH"),
    (1, "PUBLISH news one"),
    (1, "PUBLISH other one"),
    (0, "PSUBSCRIBE n* n* [a-z]ews"),
    (1, "PUBLISH news two"),
    (1, "PUBSUB NUMSUB news sport none"),
    (1, "PUBSUB NUMSUB"),
    (1, "PUBSUB NUMPAT"),
    (1, "PUBSUB CHANNELS sp*"),
    (1, "PUBSUB CHANNELS a b"),
    (1, "PUBSUB NUMPAT a"),
    (1, "PUBSUB NOSUCH"),
    (1, "PUBSUB"),
    (0, "SSUBSCRIBE shard"),
    (1, "SPUBLISH shard three"),
    (1, "PUBLISH shard four"),
    (1, "PUBSUB SHARDCHANNELS"),
    (1, "PUBSUB SHARDNUMSUB shard news"),
    (1, "PUBLISH news"),
    (2, "SUBSCRIBE news"),
    (1, "PUBLISH news five"),
    (0, "UNSUBSCRIBE news none"),
    (1, "PUBLISH news six"),
    (0, "PUNSUBSCRIBE n*"),
    (0, "PUNSUBSCRIBE"),
    (0, "UNSUBSCRIBE"),
    (0, "SUNSUBSCRIBE"),
    (0, "SET key value"),
    (1, "PUBLISH news seven"),
    // Messages published within a transaction are sent when it ends.
    (1, "MULTI"),
    (1, "SET key value"),
    (1, "PUBLISH news eight"),
    (1, "PUBLISH none nine"),
    (1, "GET key"),
    (1, "EXEC"),
    (1, "MULTI"),
    (1, "PUBLISH news ten"),
    (1, "DISCARD"),
    (1, "MULTI"),
    (1, "SUBSCRIBE inside"),
    (1, "SSUBSCRIBE inside"),
    (1, "UNSUBSCRIBE inside"),
    (1, "EXEC"),
    (2, "RESET"),
    (1, "PUBLISH news eleven"),
    (2, "GET key"),
    (2, "SUBSCRIBE news"),
    (1, "PUBLISH news twelve"),
    (1, "COMMAND GETKEYS SPUBLISH a b"),
    (1, "COMMAND GETKEYS SSUBSCRIBE a b"),
];

#[test]
#[ignore = "needs Valkey"]
fn subscribers_get_what_valkey_sends_with_protocol_2() {
    agree([2, 2, 2], SCRIPT);
}

#[test]
#[ignore = "needs Valkey"]
fn subscribers_get_what_valkey_sends_with_protocol_3() {
    agree([3, 3, 3], SCRIPT);
    agree([2, 3, 3], SCRIPT);
    // A client receives its own messages.
    agree(
        [3, 3, 3],
        &[
            (0, "SUBSCRIBE news"),
            (0, "PUBLISH news one"),
            (0, "SET key value"),
            (1, "PUBLISH news two"),
            (0, "BLPOP list 0.01"),
            (0, "HELLO 2 x"),
        ],
    );
}

/// Client 0 subscribes to all keyspace events, client 1 to some of them.
const EVENTS: Script<'_> = &[
    (2, "CONFIG SET notify-keyspace-events KEAnm"),
    (2, "CONFIG GET notify-keyspace-events"),
    (0, "PSUBSCRIBE __key*__:*"),
    (1, "SUBSCRIBE __keyevent@0__:del __keyspace@3__:key news"),
    (2, "SET key value"),
    (2, "SET key other EX 100"),
    (2, "GET key"),
    (2, "GET none"),
    (2, "MGET key none none2"),
    (2, "APPEND key more"),
    (2, "RPUSH list a b"),
    (2, "LPOP list 2"),
    (2, "DEL key none"),
    (2, "SELECT 3"),
    (2, "SET key value"),
    (2, "SELECT 0"),
    (2, "MULTI"),
    (2, "SET one 1"),
    (2, "INCR one"),
    (2, "GET none"),
    (2, "PUBLISH news now"),
    (2, "EXEC"),
    (2, "EVAL \"redis.call('set','two',2); redis.call('del','one'); return 1\" 0"),
    (2, "EVAL \"return redis.call('get','none')\" 0"),
    (2, "RENAME two one"),
    (2, "FLUSHALL"),
    (2, "CONFIG SET notify-keyspace-events E$"),
    (2, "SET key value"),
    (2, "DEL key"),
    (2, "CONFIG SET notify-keyspace-events KE"),
    (2, "SET key value"),
    (2, "CONFIG SET notify-keyspace-events xy"),
    (2, "CONFIG SET notify-keyspace-events \"\""),
    (2, "SET key value"),
];

#[test]
#[ignore = "needs Valkey"]
fn events_of_keys_are_those_of_valkey() {
    agree_in_order([2, 3, 2], EVENTS);
}

#[test]
fn replicas_tell_their_own_subscribers_what_happens_to_keys() {
    let trio = Trio::start(&["--notify-keyspace-events", "KAn"]);
    let mut clients: Vec<Client> = trio.nodes.iter().map(Server::client).collect();
    for client in &mut clients {
        client.run("SUBSCRIBE __keyspace@0__:key");
    }
    let mut writer = trio.nodes[trio.leader()].client();
    assert_eq!(writer.run("SET key value PX 1"), Value::ok());
    wait_for("the end of a key", || (writer.run("EXISTS key") == Value::Integer(0)).then_some(()));
    assert_eq!(writer.run("RPUSH key a"), Value::Integer(1));
    for client in &mut clients {
        let told: Vec<String> = (0..6).map(|_| client.reply().expect("a message").elements()[2].text()).collect();
        assert_eq!(told, ["new", "set", "expire", "expired", "new", "rpush"]);
    }
}

#[test]
fn a_client_gets_its_own_message_before_it_unsubscribes() {
    let server = Server::start(&[]);
    for last in ["UNSUBSCRIBE", "RESET"] {
        let mut client = server.client();
        client.send(format!("HELLO 3\r\nSUBSCRIBE news\r\nPUBLISH news own\r\n{last}\r\nQUIT\r\n").as_bytes()).unwrap();
        let said = String::from_utf8(client.until_closed().unwrap()).unwrap();
        assert!(said.contains("message\r\n$4\r\nnews\r\n$3\r\nown"), "{said}");
    }
}

#[test]
fn a_blocked_client_gets_messages() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.client(), server.client());
    client.run("HELLO 3");
    client.run("SUBSCRIBE news");
    client.send(b"BLPOP list 0\r\n").expect("the server reads");
    wait_for("a blocked client", || (info(&mut other, "blocked_clients") == "1").then_some(()));
    assert_eq!(other.run("PUBLISH news one"), Value::Integer(1));
    assert_eq!(client.reply().expect("a message").elements()[2], Value::bulk("one"));
    assert_eq!(other.run("RPUSH list element"), Value::Integer(1));
    assert_eq!(client.reply().expect("a reply").elements()[1], Value::bulk("element"));
}

#[test]
fn muted_clients_get_messages_and_confirmations() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.client(), server.client());
    client.run("HELLO 3");
    client.send(b"CLIENT REPLY OFF\r\nPING\r\nSUBSCRIBE news\r\nPING\r\n").expect("the server reads");
    assert_eq!(client.reply().expect("a confirmation").elements()[0], Value::bulk("subscribe"));
    assert_eq!(other.run("PUBLISH news one"), Value::Integer(1));
    assert_eq!(client.reply().expect("a message").elements()[2], Value::bulk("one"));
    assert_eq!(client.run("CLIENT REPLY ON"), Value::ok());
}

#[test]
fn subscribers_are_shown() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.client(), server.client());
    for line in ["SUBSCRIBE a", "SUBSCRIBE b", "PSUBSCRIBE c*", "SSUBSCRIBE d"] {
        client.run(line);
    }
    let list = other.run("CLIENT LIST TYPE pubsub").text();
    assert!(list.contains(" flags=P ") && list.contains(" sub=2 psub=1 ssub=1 "), "{list}");
    assert!(!other.run("CLIENT LIST TYPE normal").text().contains("flags=P"));
    let fields = ["pubsub_clients", "pubsub_channels", "pubsub_patterns", "pubsubshard_channels"];
    assert_eq!(fields.map(|field| info(&mut other, field)), ["1", "2", "1", "1"]);
    drop(client);
    wait_for("the end of a client", || (info(&mut other, "pubsub_clients") == "0").then_some(()));
    assert_eq!(fields.map(|field| info(&mut other, field)), ["0"; 4]);
}

#[test]
fn a_subscriber_that_does_not_read_is_closed_and_affects_nobody_else() {
    const MESSAGES: usize = 2000;
    let server = Server::start(&["--client-output-buffer-limit", "pubsub", "1mb", "0", "0"]);
    let (mut deaf, mut hearing, mut publisher) = (server.client(), server.client(), server.client());
    deaf.run("SUBSCRIBE news");
    hearing.run("SUBSCRIBE news");
    let message = vec![b'm'; 10_000];
    for _ in 0..MESSAGES {
        assert_matches!(publisher.call(&[b"PUBLISH", b"news", &message]), Value::Integer(1 | 2));
        assert_eq!(hearing.reply().expect("a message").elements()[2], Value::Bulk(message.clone()));
    }
    wait_for("the end of a slow subscriber", || (info(&mut publisher, "pubsub_clients") == "1").then_some(()));
    assert_eq!(info(&mut publisher, "client_output_buffer_limit_disconnections"), "1");
}

#[test]
#[ignore = "needs Python"]
fn redis_py_publishes_and_subscribes() {
    let server = Server::start(&[]);
    let port = server.port.to_string();
    for protocol in ["2", "3"] {
        for kind in ["sync", "asyncio"] {
            run_python("messages.py", server.port, &[protocol, kind, "single", &port]);
        }
    }
}

#[test]
fn a_replicated_server_publishes_to_all_nodes() {
    let trio = Trio::start(&[]);
    let mut clients: Vec<Client> = trio.nodes.iter().map(Server::client).collect();
    for client in &mut clients {
        client.run("SUBSCRIBE news");
    }
    for (number, node) in trio.nodes.iter().enumerate() {
        assert_eq!(node.client().run(&format!("PUBLISH news {number}")), Value::Integer(1));
        for client in &mut clients {
            assert_eq!(client.reply().expect("a message").elements()[2], Value::bulk(&number.to_string()));
        }
    }
}

#[test]
#[ignore = "needs Python"]
fn a_cluster_tells_clients_on_all_nodes() {
    let mut nodes = Nodes::create(6, 1);
    let port = nodes.list[5].port.to_string();
    for protocol in ["2", "3"] {
        for kind in ["sync", "asyncio"] {
            run_python("messages.py", nodes.list[0].port, &[protocol, kind, "cluster", &port]);
        }
    }
    who_subscribes_hears_what_is_published_next(&nodes);
    sharded_channels_stay_in_their_shard(&nodes);
    a_readonly_client_reads_what_wait_has_counted(&nodes);
    let master = nodes.master_of(0, "channel");
    no_cached_value_survives_a_failover(&mut nodes, master);
    subscriptions_end_with_their_slot(&nodes);
}

/// How much Pub/Sub traffic a node has forwarded to other nodes.
fn sent(client: &mut Client) -> Option<String> {
    let info = client.run("CLUSTER INFO").text();
    info.lines().find(|line| line.starts_with("cluster_stats_messages_publish_sent")).map(str::to_owned)
}

/// The node has had no subscriber, and the others have published before, so they have learned to send it no messages.
fn who_subscribes_hears_what_is_published_next(nodes: &Nodes) {
    let mut publishers: Vec<Client> = (0..6).map(|at| nodes.client(at)).collect();
    for _ in 0..2 {
        wait_for("nodes without subscribers", || {
            publishers.iter_mut().all(|publisher| info(publisher, "pubsub_clients") == "0").then_some(())
        });
        for publisher in &mut publishers {
            wait_for("a node that sends nothing to the others", || {
                let before = sent(publisher);
                publisher.run("PUBLISH news early");
                (sent(publisher) == before).then_some(())
            });
        }
        let mut subscribers: Vec<Client> = (0..6).map(|at| nodes.client(at)).collect();
        for subscriber in &mut subscribers {
            subscriber.run("SUBSCRIBE result");
            for publisher in &mut publishers {
                assert!(!publisher.run("PUBLISH result done").is_error(""));
            }
            for _ in 0..6 {
                assert_eq!(subscriber.reply().expect("a message").elements()[2], Value::bulk("done"));
            }
            subscriber.run("UNSUBSCRIBE");
        }
    }
}

fn sharded_channels_stay_in_their_shard(nodes: &Nodes) {
    let master = nodes.master_of(0, "channel");
    let replica = nodes.replica_of(master);
    let mut subscribers = [master, replica].map(|at| nodes.client(at));
    for subscriber in &mut subscribers {
        assert_eq!(subscriber.run("SSUBSCRIBE channel").elements()[0], Value::bulk("ssubscribe"));
    }
    let elsewhere = (0..6).find(|at| ![master, replica].contains(at)).expect("there are others");
    assert!(nodes.client(elsewhere).run("SSUBSCRIBE channel").is_error("MOVED"));
    assert!(nodes.client(elsewhere).run("SPUBLISH channel message").is_error("MOVED"));
    assert!(nodes.client(master).run("SSUBSCRIBE channel another").is_error("CROSSSLOT"));
    for publisher in [master, replica] {
        assert_eq!(nodes.client(publisher).run("SPUBLISH channel message"), Value::Integer(1));
        for subscriber in &mut subscribers {
            assert_eq!(subscriber.reply().expect("a message").elements()[0], Value::bulk("smessage"));
        }
    }
}

fn subscriptions_end_with_their_slot(nodes: &Nodes) {
    let master = nodes.master_of(0, "channel");
    let (mut subscriber, mut control) = (nodes.client(master), nodes.client(master));
    subscriber.run("SSUBSCRIBE channel");
    subscriber.run("SUBSCRIBE news");
    // A client with a client-side cache must invalidate the keys of the slot.
    let mut reader = nodes.client(master);
    reader.run("HELLO 3");
    reader.run("CLIENT TRACKING on");
    assert_eq!(reader.run("GET {channel}key"), Value::Null);
    let slot = control.run("CLUSTER KEYSLOT channel").text();
    assert_eq!(control.run(&format!("CLUSTER DELSLOTS {slot}")), Value::ok());
    let told = subscriber.reply().expect("a message").elements();
    assert_eq!(told, [Value::bulk("sunsubscribe"), Value::bulk("channel"), Value::Integer(0)]);
    assert_eq!(reader.reply().expect("a message").elements(), [Value::bulk("invalidate"), Value::Null]);
    control.run("PUBLISH news message");
    assert_eq!(subscriber.reply().expect("a message").elements()[0], Value::bulk("message"));
}
