//! Client-side caching: compared with a real valkey-server, with the cache of redis-py, and while leaders change.

use crate::commands::pubsub::{Script, agree_in_order};
use crate::harness::nodes::Nodes;
use crate::harness::server::info;
use crate::harness::tools::run_python;
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for};

/// Clients 0 and 1 may track, client 2 changes keys.
const KEYS: Script<'_> = &[
    (0, "CLIENT TRACKING on"),
    (0, "GET key"),
    (2, "SET key 1"),
    (2, "SET key 2"),
    (0, "GET key"),
    (0, "SET key 3"),
    (0, "MGET a b key"),
    (1, "CLIENT TRACKING on NOLOOP"),
    (1, "MGET b key"),
    (2, "MSET a 1 b 2 key 3"),
    (1, "GET key"),
    (1, "SET key 4"),
    (1, "GET key"),
    (2, "EXPIRE key 100"),
    (0, "TTL key"),
    (2, "PERSIST key"),
    (0, "TYPE key"),
    (2, "SETNX key 1"),
    (2, "RENAME key other"),
    (0, "MGET key other"),
    (2, "DEL key other"),
    (0, "LRANGE list 0 -1"),
    (2, "RPUSH list a"),
    (0, "XREAD STREAMS stream 0"),
    (2, "XADD stream 1-1 a b"),
    (0, "GET stream"),
    (2, "XADD stream 1-2 a b"),
    (0, "DBSIZE"),
    (2, "SADD set a"),
    // Databases do not matter.
    (0, "GET key"),
    (2, "SELECT 5"),
    (2, "SET key 1"),
    (2, "SELECT 0"),
    // Keys that a transaction or a script reads are tracked.
    (0, "MULTI"),
    (0, "SET key 5"),
    (0, "GET key"),
    (0, "GET none"),
    (0, "EXEC"),
    (2, "MSET none 1 key 6"),
    (0, "MULTI"),
    (0, "GET key"),
    (0, "EXEC"),
    (2, "SET key 7"),
    (0, "EVAL \"return redis.call('get', KEYS[1])\" 1 key"),
    (2, "SET key 8"),
    (0, "EVAL \"redis.call('set', 'x', 1); return redis.call('get', 'key')\" 0"),
    (2, "SET key 9"),
    (0, "EVAL_RO \"return 1\" 1 key"),
    (2, "SET key 9"),
    (0, "MGET key x"),
    (2, "EVAL \"redis.call('set', 'key', 1); redis.call('set', 'x', 1); redis.call('set', 'key', 2)\" 0"),
    (0, "GET key"),
    (0, "EVAL \"redis.call('set', 'key', 1); return 1\" 0"),
    // What was read before and after one's own write, in one go.
    (0, "GET key"),
    (0, "FLUSHALL"),
    (2, "FLUSHDB"),
    (0, "CLIENT TRACKING off"),
    (1, "CLIENT TRACKING off"),
    (2, "FLUSHALL"),
];

const CHOICES: Script<'_> = &[
    (0, "CLIENT TRACKING on OPTIN"),
    (0, "GET key"),
    (2, "SET key 1"),
    (0, "CLIENT CACHING yes\r\nGET key\r\nGET other"),
    (2, "MSET key 1 other 2"),
    (0, "CLIENT CACHING yes\r\nCLIENT TRACKINGINFO\r\nCLIENT ID x\r\nGET key"),
    (2, "SET key 1"),
    (0, "CLIENT CACHING yes\r\nMULTI\r\nGET key\r\nGET other\r\nEXEC\r\nGET third"),
    (2, "MSET key 1 other 2 third 3"),
    (0, "MULTI\r\nCLIENT CACHING yes\r\nGET key\r\nEXEC\r\nGET other"),
    (2, "MSET key 1 other 2"),
    (0, "CLIENT CACHING no"),
    (0, "CLIENT TRACKING on OPTOUT"),
    (0, "CLIENT TRACKING off"),
    (0, "CLIENT TRACKING on OPTOUT"),
    (0, "CLIENT CACHING no\r\nGET key\r\nGET other"),
    (2, "MSET key 1 other 2"),
    (0, "CLIENT CACHING no\r\nCLIENT TRACKINGINFO"),
];

const PREFIXES: Script<'_> = &[
    (0, "CLIENT TRACKING on BCAST PREFIX a: PREFIX b:"),
    (1, "CLIENT TRACKING on BCAST NOLOOP"),
    (2, "SET a:1 1"),
    (2, "MSET a:2 1 a:1 2 b:1 3 c 4"),
    (0, "SET a:1 1"),
    (1, "MSET a:1 1 c 2"),
    (2, "MULTI"),
    (2, "SET a:3 1"),
    (2, "DEL a:1 none"),
    (2, "INCR a:3"),
    (2, "EXEC"),
    (2, "FLUSHALL"),
    (0, "CLIENT TRACKINGINFO"),
    (0, "CLIENT TRACKING on BCAST PREFIX a:1"),
    (0, "CLIENT TRACKING on BCAST PREFIX d PREFIX dd"),
    (0, "CLIENT TRACKING on BCAST PREFIX d"),
    (0, "CLIENT TRACKING on"),
    (0, "CLIENT TRACKINGINFO"),
    (0, "CLIENT TRACKING off"),
    (2, "SET a:1 1"),
];

/// Client 0 redirects its invalidations to client 1.
const REDIRECTED: Script<'_> = &[
    (0, "CLIENT TRACKING on REDIRECT {1}"),
    (0, "GET key"),
    (2, "SET key 1"),
    (1, "SUBSCRIBE __redis__:invalidate"),
    (0, "GET key"),
    (2, "SET key 2"),
    (0, "GET key"),
    (0, "SET key 3"),
    (2, "FLUSHALL"),
    (1, "UNSUBSCRIBE"),
    (0, "GET key"),
    (2, "SET key 4"),
    (0, "CLIENT TRACKING off"),
    (0, "CLIENT TRACKING on BCAST REDIRECT {1}"),
    (1, "PSUBSCRIBE none"),
    (2, "MSET b 1 a 2"),
];

const REFUSED: Script<'_> = &[
    (0, "CLIENT TRACKING"),
    (0, "CLIENT TRACKING maybe"),
    (0, "CLIENT TRACKING on maybe"),
    (0, "CLIENT TRACKING on REDIRECT"),
    (0, "CLIENT TRACKING on REDIRECT x"),
    (0, "CLIENT TRACKING on REDIRECT 0"),
    (0, "CLIENT TRACKING on REDIRECT 99999"),
    (0, "CLIENT TRACKING on REDIRECT {1} REDIRECT {1}"),
    (0, "CLIENT TRACKING on PREFIX"),
    (0, "CLIENT TRACKING on PREFIX a"),
    (0, "CLIENT TRACKING on BCAST OPTIN"),
    (0, "CLIENT TRACKING on OPTIN OPTOUT"),
    (0, "CLIENT TRACKING off BCAST"),
    (0, "CLIENT CACHING yes"),
    (0, "CLIENT GETREDIR"),
    (0, "CLIENT TRACKING on"),
    (0, "CLIENT GETREDIR"),
    (0, "CLIENT CACHING yes"),
    (0, "CLIENT CACHING maybe"),
    (0, "CLIENT TRACKING on BCAST"),
    (0, "COMMAND INFO CLIENT|TRACKING CLIENT|CACHING"),
    (0, "RESET"),
    (0, "CLIENT TRACKINGINFO"),
];

#[test]
#[ignore = "needs Valkey"]
fn clients_are_told_what_valkey_tells_them() {
    let scripts = [KEYS, CHOICES, PREFIXES, REDIRECTED, REFUSED].concat();
    agree_in_order([3, 3, 2], &scripts);
    agree_in_order([2, 2, 3], &scripts);
}

/// The next invalidation of a RESP3 client: the keys to drop, or `None` for all.
fn told(client: &mut Client) -> Option<Vec<Value>> {
    let message = client.reply().expect("a message").elements();
    assert_eq!(message[0], Value::bulk("invalidate"));
    (message[1] != Value::Null).then(|| message[1].elements())
}

fn tracking(server: &Server) -> Client {
    let mut client = server.client();
    client.run("HELLO 3");
    assert_eq!(client.run("CLIENT TRACKING on"), Value::ok());
    client
}

#[test]
fn tracking_is_shown_bounded_and_ends_with_the_client() {
    let server = Server::start(&["--tracking-table-max-keys", "3"]);
    let (mut client, mut other, mut control) = (tracking(&server), server.client(), server.client());
    let id = client.run("CLIENT ID").text();
    client.run("MGET a b c d e");
    assert_eq!([told(&mut client), told(&mut client)], [Some(vec![Value::bulk("a")]), Some(vec![Value::bulk("b")])]);
    let fields = ["tracking_clients", "tracking_total_keys", "tracking_total_items", "tracking_total_prefixes"];
    assert_eq!(fields.map(|field| info(&mut control, field)), ["1", "3", "3", "0"]);
    control.run("CONFIG SET tracking-table-max-keys 2");
    assert_eq!(told(&mut client), Some(vec![Value::bulk("c")]));
    // An expired key counts as changed, and so does a key that another database has received.
    control.run("SET e 1 PX 1");
    assert_eq!(told(&mut client), Some(vec![Value::bulk("e")]));
    wait_for("the end of a key", || (client.run("EXISTS e") == Value::Integer(0)).then_some(()));
    other.run(&format!("CLIENT TRACKING on BCAST PREFIX x REDIRECT {id}"));
    let line = other.run("CLIENT INFO").text();
    assert!(line.contains(" flags=tB ") && line.contains(&format!(" redir={id} ")), "{line}");
    assert_eq!(fields.map(|field| info(&mut control, field))[3], "1");
    drop(client);
    wait_for("the end of a client", || (info(&mut control, "tracking_clients") == "1").then_some(()));
    control.run("SET x 1");
    let line = other.run("CLIENT INFO").text();
    assert!(line.contains(" flags=tRB "), "{line}");
    other.run("HELLO 3");
    control.run("SET x 2");
    assert_eq!(other.reply().expect("a message").elements()[0], Value::bulk("tracking-redir-broken"));
    drop(other);
    wait_for("the end of a client", || {
        (fields.map(|field| info(&mut control, field)) == ["0", "0", "0", "0"]).then_some(())
    });
}

#[test]
fn a_blocked_client_is_told_and_does_not_keep_what_it_waited_for() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (tracking(&server), server.client());
    client.run("GET key");
    client.send(b"XREAD BLOCK 0 STREAMS stream $\r\n").expect("the server reads");
    wait_for("a blocked client", || (info(&mut other, "blocked_clients") == "1").then_some(()));
    other.run("SET key 1");
    assert_eq!(told(&mut client), Some(vec![Value::bulk("key")]));
    other.run("XADD stream 1-1 a b");
    // The invalidation may also arrive before the reply.
    let mut got = Vec::new();
    while !matches!(got.last(), Some(Value::Map(_))) {
        got.push(client.reply().expect("a reply"));
    }
    assert_eq!(told(&mut client), Some(vec![Value::bulk("stream")]));
}

#[test]
#[ignore = "needs Python"]
fn the_cache_of_redis_py_is_never_stale() {
    let server = Server::start(&[]);
    run_python("caching.py", server.port, &[]);
}

#[test]
fn no_cached_value_survives_a_lost_leadership() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let followers = trio.others(leader);
    let mut reader = tracking(&trio.nodes[leader]);
    let mut writer = trio.nodes[leader].client();
    writer.run("SET key old");
    assert_eq!(reader.run("GET key"), Value::bulk("old"));
    // A follower sends the invalidation when it applies the write.
    let mut other = trio.nodes[followers[0]].client();
    wait_for("a replica", || (other.run("GET key") == Value::bulk("old")).then_some(()));
    let mut follower = tracking(&trio.nodes[followers[0]]);
    assert_eq!(follower.run("GET key"), Value::bulk("old"));
    writer.run("SET key new");
    for client in [&mut reader, &mut follower] {
        assert_eq!(told(client), Some(vec![Value::bulk("key")]));
    }
    assert_eq!(reader.run("GET key"), Value::bulk("new"));
    // An isolated leader cannot know what another leader writes.
    for &node in &followers {
        trio.nodes[node].process().stop();
    }
    assert_eq!(told(&mut reader), None);
}

#[test]
fn an_evicted_key_has_changed() {
    let server = Server::start(&["--notify-keyspace-events", "Ee", "--maxmemory-policy", "allkeys-lru"]);
    let (mut client, mut subscriber, mut control) = (tracking(&server), server.client(), server.client());
    subscriber.run("SUBSCRIBE __keyevent@0__:evicted");
    control.run("SET key value");
    assert_eq!(client.run("GET key"), Value::bulk("value"));
    control.run("CONFIG SET maxmemory 1");
    control.run("SET other value");
    assert_eq!(told(&mut client), Some(vec![Value::bulk("key")]));
    assert_eq!(subscriber.reply().expect("a message").elements()[2], Value::bulk("key"));
}

/// Kills the master of a key that redis-py caches. That master is neither the first node nor `spared`, which the test
/// still needs.
pub(crate) fn no_cached_value_survives_a_failover(nodes: &mut Nodes, spared: usize) {
    let place = |key: &String| nodes.master_of(0, key);
    let key = (0..).map(|number| format!("key:{number}")).find(|key| ![0, spared].contains(&place(key)));
    let key = key.expect("there are three masters");
    let master = place(&key);
    let process = nodes.list[master].process().id().to_string();
    run_python("caching.py", nodes.list[0].port, &[&process, &key]);
}
