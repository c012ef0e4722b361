//! Subkey notifications, which Redis 8.8 has and Valkey lacks.

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::tools::Valkey;
use crate::harness::{Client, Server, Value};

const LINES: [&str; 19] = [
    "HSET k a 1 b 2 a 3",
    "HMSET k c 1 d,|: 1 e 1",
    "HSETNX k a 1",
    "HSETNX k n 1",
    "HDEL k n n missing",
    "HINCRBY k a 1",
    "HINCRBYFLOAT k a 1",
    "HEXPIRE k 100 FIELDS 4 a a missing b",
    "HEXPIRE k 200 NX FIELDS 2 a c",
    "HPERSIST k FIELDS 3 a missing e",
    "HGETEX k EX 300 FIELDS 3 a missing e",
    "HGETEX k PERSIST FIELDS 2 a missing",
    "HSETEX k FIELDS 2 p 1 q 2",
    "HSETEX k EX 100 FIELDS 2 p 1 r 2",
    "HGETDEL k FIELDS 2 q missing",
    "EVAL redis.call('hset',KEYS[1],'s',1)redis.call('hset',KEYS[2],'t',1) 2 k k",
    "HSET with\nnewline a 1",
    "SADD set a",
    "DEL k",
];

/// The notifications of each line, and those of a field that expires.
fn notifications(letters: &str, connect: impl Fn() -> Client) -> Vec<String> {
    let mut client = connect();
    let mut subscriber = connect();
    client.run("FLUSHALL");
    assert_eq!(client.run(&format!("CONFIG SET notify-keyspace-events {letters}")), Value::ok());
    subscriber.run("PSUBSCRIBE __*key*");
    let mut receive = |line: &str| {
        client.call(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        // The last notification comes from the same shard.
        let key = line.split(' ').nth(if line.starts_with("EVAL") { 3 } else { 1 }).expect("a key");
        client.call(&[b"HSET", format!("{{{key}}}end").as_bytes(), b"f", b"1"]);
        let messages = std::iter::repeat_with(|| subscriber.reply().expect("a message").elements());
        let texts = messages.map(|message| format!("{} {}", message[2].text(), message[3].text()));
        let texts = texts.take_while(|text| !(text.starts_with("__subkeyspaceevent@") && text.contains("}end")));
        texts.filter(|text| !text.contains("}end")).collect::<Vec<_>>().join(", ")
    };
    let mut all: Vec<String> = LINES.iter().map(|line| format!("{line}: {}", receive(line))).collect();
    receive("HSET k kept 1");
    let mut expiry = receive("HSETEX k PX 100 FIELDS 1 brief 1");
    while !expiry.contains("hexpired|k") {
        expiry += &receive("EXISTS k");
    }
    all.push(expiry.replace(", ", ""));
    all
}

#[test]
#[ignore = "needs Redis 8"]
fn fields_are_reported_as_by_redis_8() {
    let redis = Valkey::start_redis_8(&[]);
    let server = Server::start(&[]);
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}")]);
    for letters in ["AKESTIV", "hxV"] {
        let expected = notifications(letters, || redis.client());
        assert_eq!(notifications(letters, || server.client()), expected);
        assert_eq!(notifications(letters, || Client::connect(nodes.proxy_port(0))), expected);
    }
}
