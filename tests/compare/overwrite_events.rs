//! The keyspace events `overwritten` and `type_changed`, which Redis 8 has and Valkey lacks.

use crate::harness::tools::Valkey;
use crate::harness::{Client, Server, Value};

const LINES: [&str; 19] = [
    "SET k v EX 100",
    "SET k v KEEPTTL",
    "SET k v GET",
    "SET k v NX",
    "SET new v",
    "SETEX k 10 v",
    "GETSET k v",
    "MSET k v new v",
    "INCR k",
    "APPEND k v",
    "BITOP AND k string",
    "SUNIONSTORE k set",
    "SUNIONSTORE k none",
    "ZUNIONSTORE k 1 set",
    "SORT set STORE k",
    "RENAME string k",
    "COPY set k REPLACE",
    "COPY set new",
    "EVAL return{redis.call('set',KEYS[1],'v'),redis.call('rename',KEYS[2],KEYS[1])} 2 k set",
];

/// The events of each line, on a key that has a string, and on one that has a list.
fn events(connect: impl Fn() -> Client) -> Vec<String> {
    let (mut client, mut subscriber) = (connect(), connect());
    assert_eq!(client.run("CONFIG SET notify-keyspace-events EAoc"), Value::ok());
    subscriber.run("PSUBSCRIBE __keyevent@*");
    let mut events_of = |line: &str| {
        client.run(line);
        client.run("PUBLISH __keyevent@end end");
        let messages = std::iter::repeat_with(|| subscriber.reply().expect("a message").elements());
        let events = messages.map(|message| format!("{} {}", message[2].text(), message[3].text()));
        events.take_while(|event| !event.ends_with(" end")).collect::<Vec<_>>().join(", ")
    };
    let mut all = Vec::new();
    for first in ["SET k 1", "RPUSH k 1"] {
        for line in LINES {
            ["FLUSHALL", first, "SET string 1", "SADD set 1"].into_iter().for_each(|line| drop(events_of(line)));
            all.push(format!("{first}, {line}: {}", events_of(line)));
        }
    }
    all
}

#[test]
#[ignore = "needs Redis 8"]
fn replaced_values_are_reported_as_by_redis_8() {
    let (redis, server) = (Valkey::start_redis_8(&[]), Server::start(&[]));
    for (expected, found) in events(|| redis.client()).into_iter().zip(events(|| server.client())) {
        assert_eq!(found, expected);
    }
}
