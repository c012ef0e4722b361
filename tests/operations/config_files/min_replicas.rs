//! `min-replicas-to-write` and `min-replicas-max-lag`.

use rustix::process::Signal;

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::server::info;
use crate::harness::tools::{Valkey, redis_cli};
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for};

const GOOD: &str = "min_slaves_good_slaves";

/// Commands of every kind on a master without replicas. The script with the hash has written before.
const WITHOUT_REPLICAS: &str = r##"FUNCTION LOAD "#!lua name=l\nredis.register_function('f', function() return 1 end)"
EVAL "return redis.call('incr','a')" 0
EVAL "return redis.call('incr','a')" 0
CONFIG SET min-slaves-to-write 1
SET a 7
DEL none
FLUSHALL
BLPOP list 1
PUBLISH channel text
EVALSHA HASH 0
EVAL "return redis.call('get','a')" 0
EVAL "return redis.pcall('set','a',7)" 0
EVAL "#!lua\nreturn 1" 0
EVAL "#!lua flags=no-writes\nreturn 1" 0
FCALL f 0
SCRIPT LOAD "return 2"
FUNCTION FLUSH
MULTI
SET a 7
EXEC
MULTI
EVAL "return redis.pcall('set','a',7)" 0
PING
GET a
EXEC
GET a
CONFIG SET min-replicas-max-lag 0
INCR a
CONFIG SET min-replicas-max-lag 1
"##;

#[test]
#[ignore = "needs redis-cli and Valkey"]
fn a_master_needs_replicas_as_valkey_does() {
    let (server, valkey) = (Server::start(&[]), Valkey::start(&[]));
    let mut client = server.client();
    let hash = valkey.client().call(&[b"SCRIPT", b"LOAD", b"return redis.call('incr','a')"]).text();
    let script = WITHOUT_REPLICAS.replace("HASH", &hash);
    assert_eq!(redis_cli(server.port, &[], &script), redis_cli(valkey.port, &[], &script));
    assert_eq!(server.info(GOOD), "0");

    assert_eq!(valkey.client().run(&format!("REPLICAOF 127.0.0.1 {}", server.port)), Value::ok());
    wait_for("a good replica", || (server.info(GOOD) == "1").then_some(()));
    assert_eq!([client.run("MULTI"), client.run("SET a 8")].map(|reply| reply.text()), ["OK", "QUEUED"]);
    assert_eq!(server.client().run("SET a 9"), Value::ok());
    drop(valkey);
    wait_for("a refused write", || server.client().run("SET a 9").is_error("NOREPLICAS ").then_some(()));
    // The first connection has counted the good replicas for itself a moment ago.
    assert_eq!(server.client().run("CONFIG SET min-replicas-max-lag 2"), Value::ok());
    assert!(client.run("EXEC").is_error("EXECABORT Transaction discarded because of: NOREPLICAS "));
    assert_eq!(client.run("GET a").text(), "9");
}

#[test]
fn a_failover_refuses_no_write_and_a_lost_replica_does() {
    let mut trio = Trio::start(&["--min-replicas-to-write", "2", "--min-replicas-max-lag", "1"]);
    let old = trio.leader();
    let [next, third] = trio.others(old)[..] else { panic!("three nodes") };
    let mut client = trio.nodes[next].client();
    assert!(client.run("SET a 1").is_error("READONLY "));
    let failover = format!("FAILOVER TO 127.0.0.1 {}", trio.nodes[next].port);
    assert_eq!(trio.nodes[old].client().run(&failover), Value::ok());
    wait_for("a new master", || (info(&mut client, "role") == "master").then_some(()));
    assert_eq!(client.run("SET a 1"), Value::ok());
    assert_eq!([next, old].map(|at| trio.nodes[at].info(GOOD)), ["2", "0"]);

    trio.nodes[third].process().stop();
    wait_for("a replica that lags", || client.run("SET a 2").is_error("NOREPLICAS ").then_some(()));
    assert_eq!((info(&mut client, GOOD).as_str(), client.run("GET a").text().as_str()), ("1", "2"));
    trio.nodes[third].process().signal(Signal::CONT);
    let (leader, _) = trio.write_somewhere(&[0, 1, 2], &[b"SET", b"a", b"3"]);

    // A replica whose connection is closed stops counting at once, whatever lag is allowed.
    let (mut client, lost) = (trio.nodes[leader].client(), trio.others(leader)[0]);
    assert_eq!(client.run("CONFIG SET min-replicas-max-lag 1000"), Value::ok());
    trio.nodes[lost].kill();
    wait_for("a replica that is gone", || client.run("SET a 4").is_error("NOREPLICAS ").then_some(()));
    assert_eq!(client.run("CONFIG SET min-replicas-to-write 1"), Value::ok());
    assert_eq!(client.run("SET a 5"), Value::ok());
}

#[test]
fn hidden_replicas_count_and_the_proxy_passes_the_refusal_on() {
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), "min-replicas-to-write 2"]);
    let (mut master, mut plain) = (nodes.client(nodes.master_of(0, "a")), Client::connect(nodes.proxy_port(0)));
    wait_for("two hidden replicas", || (info(&mut master, GOOD) == "2").then_some(()));
    assert_eq!(plain.run("SET a 1"), Value::ok());
    assert_eq!(master.run("CONFIG SET min-replicas-to-write 3"), Value::ok());
    assert!(master.run("SET a 2").is_error("NOREPLICAS "));
    plain.send(b"SET a 2\r\nGET a\r\nMULTI\r\nSET a 2\r\nEXEC\r\n").expect("it reads");
    let replies = [(); 5].map(|()| plain.reply().expect("it answers").text());
    let refusal = "NOREPLICAS Not enough good replicas to write. See min-replicas-to-write.";
    assert_eq!(
        replies,
        [refusal, "1", "OK", "QUEUED", &format!("EXECABORT Transaction discarded because of: {refusal}")]
    );
}
