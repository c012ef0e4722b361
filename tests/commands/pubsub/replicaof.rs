//! Pub/Sub across the link of `REPLICAOF`: between servers of Cairn, and from a master of Redis.

use crate::harness::room::Room;
use crate::harness::server::info;
use crate::harness::tools::Valkey;
use crate::harness::{Client, Server, Value, wait_for};
use crate::replication::replica_reads::{await_link, start_replica_of};

/// What [`publish_in_all_ways`] sends, in order.
const MESSAGES: [&str; 6] = ["plain", "sharded", "transaction", "writing script", "reading script", "end"];

fn publish_in_all_ways(master: &mut Client) {
    let writing = b"redis.call('INCR', 'n') redis.call('PUBLISH', 'news', 'writing script')";
    let reading = b"redis.call('PUBLISH', 'news', 'reading script')";
    let mut replies: Vec<Value> =
        ["PUBLISH news plain", "SPUBLISH news sharded", "MULTI", "INCR n", "PUBLISH news transaction", "EXEC"]
            .map(|line| master.run(line))
            .into();
    replies.extend([&writing[..], reading].map(|script| master.call(&[b"EVAL", script, b"0"])));
    replies.push(master.run("PUBLISH news end"));
    assert!(!replies.iter().any(|reply| reply.is_error("")), "{replies:?}");
}

fn subscribe(server: &Server) -> Client {
    let mut subscriber = server.client();
    for line in ["SUBSCRIBE news", "SSUBSCRIBE news"] {
        assert_eq!(subscriber.run(line).elements()[1], Value::bulk("news"));
    }
    subscriber
}

/// Each subscriber gets each message once. A duplicate or late message would appear before those of the next call.
fn all_hear(master: &mut Client, subscribers: &mut [Client]) {
    publish_in_all_ways(master);
    for subscriber in subscribers {
        assert_eq!(MESSAGES.map(|_| subscriber.reply().expect("a message").elements()[2].text()), MESSAGES);
    }
}

#[test]
fn messages_reach_replicas_once_also_after_a_failover_and_a_restart() {
    let _room = Room::take(3);
    let mut servers = vec![Server::start(&[])];
    // The master learns that nobody else wants its messages.
    publish_in_all_ways(&mut servers[0].client());
    for _ in 0..2 {
        let replica = start_replica_of(servers[0].port);
        servers.push(replica);
        all_hear(&mut servers[0].client(), &mut servers.iter().map(subscribe).collect::<Vec<_>>());
    }
    wait_for("three voters", || servers.iter().all(|server| server.info("raft_voters") == "3").then_some(()));
    let mut subscribers: Vec<Client> = servers[1..].iter().map(subscribe).collect();
    all_hear(&mut servers[0].client(), &mut subscribers);
    servers[0].kill();
    let master = wait_for("a new master", || (1..3).find(|&at| servers[at].info("role") == "master"));
    all_hear(&mut servers[master].client(), &mut subscribers);
    servers[0].restart();
    await_link(&servers[0]);
    subscribers.push(subscribe(&servers[0]));
    for _ in 0..2 {
        all_hear(&mut servers[master].client(), &mut subscribers);
    }
}

#[test]
#[ignore = "needs Redis 7"]
fn messages_of_a_redis_master_arrive_once_also_after_a_broken_link_and_a_restart() {
    let redis = Valkey::start_redis(&["--repl-diskless-sync-delay", "0"]);
    let (mut master, mut replica) = (redis.client(), start_replica_of(redis.port));
    let mut subscribers = [subscribe(&replica)];
    all_hear(&mut master, &mut subscribers);
    // The stream ends with messages, which a partial resynchronization must not repeat.
    assert_eq!(master.run("CLIENT KILL TYPE replica"), Value::Integer(1));
    all_hear(&mut master, &mut subscribers);
    replica.kill();
    // The replica gets nothing before its client has subscribed.
    assert_eq!(master.run("CONFIG SET requirepass secret"), Value::ok());
    replica.restart();
    let mut subscribers = [subscribe(&replica)];
    assert_eq!(master.call(&[b"CONFIG", b"SET", b"requirepass", b""]), Value::ok());
    all_hear(&mut master, &mut subscribers);
    assert_eq!(info(&mut master, "sync_full"), "1");
}
