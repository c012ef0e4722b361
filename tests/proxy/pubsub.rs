//! Pub/Sub and keyspace notifications on the proxy ports of members and of a proxy-only node.

use std::collections::BTreeSet;

use rustix::process::Signal;

use super::{KEYS, check, cluster_with_sidecar, migrate_slot, proxied, receive, send, trio};
use crate::harness::nodes::Nodes;
use crate::harness::{Client, Value, wait_for};

const SETS: &str = "__keyevent@0__:set";

/// Connects, and subscribes with a command such as `SUBSCRIBE news`.
fn subscriber(port: u16, line: &str) -> Client {
    let mut client = Client::connect(port);
    check(&mut client, &[format!("{line} => [{} 1]", line.to_lowercase())]);
    client
}

/// Fails if a message is waiting.
#[track_caller]
fn assert_quiet(subscriber: &mut Client) {
    check(subscriber, &["PING => [pong ]"]);
}

/// Waits until a command has this reply.
#[track_caller]
fn await_reply(port: u16, line: &str, reply: &str) {
    let mut client = Client::connect(port);
    wait_for(&format!("{reply} for {line}"), || {
        send(&mut client, &[line]);
        (receive(&mut client) == reply).then_some(())
    });
}

/// Nothing here waits: the reply to SUBSCRIBE or UNSUBSCRIBE means that every port has the new count.
fn counts_cover_all_ports(ports: &[u16]) {
    let mut clients: Vec<Client> = ports.iter().map(|port| Client::connect(*port)).collect();
    let mut everywhere = |steps: &[String]| clients.iter_mut().for_each(|client| check(client, steps));
    let mut subscribers = Vec::new();
    for (at, port) in ports.iter().enumerate() {
        subscribers.push(subscriber(*port, "SUBSCRIBE news"));
        everywhere(&[format!("PUBSUB NUMSUB news none => [news {} none 0]", at + 1)]);
    }
    let (first, last, count) = (ports[0], ports[ports.len() - 1], ports.len());
    let _others = [
        subscriber(first, "PSUBSCRIBE n*"),
        subscriber(last, "PSUBSCRIBE n*"),
        subscriber(last, "PSUBSCRIBE x*"),
        subscriber(last, "SUBSCRIBE sport"),
        subscriber(first, "SSUBSCRIBE news"),
    ];
    everywhere(&[
        format!("PUBLISH news hello => {}", count + 2),
        "SPUBLISH news hello => 1".to_owned(),
        "PUBSUB NUMPAT => 2".to_owned(),
        "PUBSUB CHANNELS => [news sport]".to_owned(),
        "PUBSUB CHANNELS s* => [sport]".to_owned(),
        "PUBSUB SHARDCHANNELS => [news]".to_owned(),
        "PUBSUB SHARDNUMSUB news sport => [news 1 sport 0]".to_owned(),
        format!(r#"EVAL_RO "return redis.call('PUBSUB', 'NUMSUB', 'news')" 1 {{a}} => [news {count}]"#),
        r#"EVAL "redis.call('SET', KEYS[1], 1) return redis.call('PUBLISH', 'xy', 1)" 1 {b} => 1"#.to_owned(),
        r#"EVAL "redis.call('DEL', unpack(KEYS)) return redis.call('PUBSUB', 'NUMPAT')" 2 {a} {b} => 2"#.to_owned(),
    ]);
    for (at, subscriber) in subscribers.iter_mut().enumerate() {
        ports.iter().for_each(|_| assert_eq!(receive(subscriber), "[message news hello]"));
        check(subscriber, &["UNSUBSCRIBE => [unsubscribe news 0]"]);
        everywhere(&[format!("PUBSUB NUMSUB news => [news {}]", count - at - 1)]);
    }
}

#[test]
fn three_servers_count_the_subscribers_of_all() {
    let trio = trio();
    counts_cover_all_ports(&trio.nodes.iter().map(|node| node.proxy_port()).collect::<Vec<_>>());
}

#[test]
fn counts_and_sharded_channels_cover_the_cluster() {
    let (mut nodes, sidecar) = cluster_with_sidecar(&[]);
    let ports = [nodes.proxy_port(0), nodes.proxy_port(1), nodes.proxy_port(2), sidecar.port];
    counts_cover_all_ports(&ports);
    for port in ports {
        await_reply(port, "PUBSUB NUMPAT", "0");
    }

    // The normal port counts only its own node, and its subscribers count on the proxy ports.
    let _normal = subscriber(nodes.list[0].port, "SUBSCRIBE direct");
    await_reply(sidecar.port, "PUBLISH direct hello", "1");
    check(&mut nodes.client(1), &["PUBSUB NUMSUB direct => [direct 0]", "PUBLISH direct hello => 0"]);

    // The channel {b} belongs to the first node, then to the second.
    let mut subscribers: Vec<Client> = ports.iter().map(|port| subscriber(*port, "SSUBSCRIBE {b}")).collect();
    let mut normal = subscriber(nodes.list[0].port, "SSUBSCRIBE {b}");
    check(&mut subscribers[2], &["SSUBSCRIBE {a} {c} => [ssubscribe {a} 2]"]);
    assert_eq!(receive(&mut subscribers[2]), "[ssubscribe {c} 3]");
    await_reply(ports[2], "PUBSUB SHARDNUMSUB {b}", "[{b} 5]");
    check(&mut Client::connect(ports[2]), &["MULTI => OK", "SPUBLISH {b} queued => QUEUED", "EXEC => [5]"]);
    all_receive(subscribers.iter_mut().chain([&mut normal]), "queued");
    check(&mut nodes.client(0), &["SPUBLISH {b} direct => 2"]);
    all_receive(subscribers.iter_mut().chain([&mut normal]), "direct");
    let script = r#"EVAL "redis.call('SPUBLISH', KEYS[1], 'script') return 1" 1 {b} => 1"#;
    check(&mut sidecar.client(), &[script]);
    all_receive(subscribers.iter_mut().chain([&mut normal]), "script");

    migrate_slot(&nodes, "{b}", 1);
    assert_eq!(receive(&mut normal), "[sunsubscribe {b} 0]");
    sharded_messages_reach_all(&ports, &mut subscribers);

    nodes.list[1].kill();
    subscribers.remove(1);
    sharded_messages_reach_all(&[ports[0], ports[2], ports[3]], &mut subscribers);
}

#[track_caller]
fn all_receive<'a>(subscribers: impl IntoIterator<Item = &'a mut Client>, text: &str) {
    for subscriber in subscribers {
        assert_eq!(receive(subscriber), format!("[smessage {{b}} {text}]"));
    }
}

fn sharded_messages_reach_all(ports: &[u16], subscribers: &mut [Client]) {
    for port in ports {
        await_reply(*port, "PUBSUB SHARDNUMSUB {b}", &format!("[{{b}} {}]", subscribers.len()));
        check(&mut Client::connect(*port), &[format!("SPUBLISH {{b}} {port} => {}", subscribers.len())]);
        all_receive(&mut *subscribers, &port.to_string());
    }
    subscribers.iter_mut().for_each(assert_quiet);
}

#[test]
fn keyspace_events_of_all_shards_arrive_once_and_in_order() {
    let (mut nodes, mut sidecar) = cluster_with_sidecar(&["notify-keyspace-events KE$xem"]);
    let mut writer = proxied(&nodes.list[2]);
    other_events_arrive(&nodes, sidecar.port, &mut writer);

    let line = format!("SUBSCRIBE {SETS}");
    let mut subscribers = [nodes.proxy_port(2), sidecar.port].map(|port| subscriber(port, &line));
    let mut normal = subscriber(nodes.list[2].port, &line);
    let mut write = |numbers: std::ops::Range<usize>| {
        let steps = numbers.flat_map(|number| KEYS.map(|tag| format!("SET {tag}{number} x => OK")));
        check(&mut writer, &steps.collect::<Vec<_>>());
    };
    write(0..20);
    subscribers.iter_mut().for_each(|subscriber| expect_sets(subscriber, 0..20));
    // The normal port has the events of its own shard, although the node has replicas of all shards.
    (0..20).for_each(|number| assert_eq!(receive(&mut normal), format!("[message {SETS} {{a}}{number}]")));
    assert_quiet(&mut normal);

    migrate_slot(&nodes, "{c}", 0);
    write(20..40);
    subscribers.iter_mut().for_each(|subscriber| expect_sets(subscriber, 20..40));

    // The paused sidecar cannot get these events from the master that dies.
    sidecar.process().stop();
    (40..60).for_each(|number| write(number..number + 1));
    nodes.list[0].kill();
    write(60..80);
    sidecar.process().signal(Signal::CONT);
    subscribers.iter_mut().for_each(|subscriber| expect_sets(subscriber, 40..80));
    write(80..81);
    subscribers.iter_mut().for_each(|subscriber| expect_sets(subscriber, 80..81));
}

/// Expects one `set` event for each hash tag and each of these numbers, in the order of the numbers.
#[track_caller]
fn expect_sets(subscriber: &mut Client, numbers: std::ops::Range<usize>) {
    let next_key = |_| subscriber.reply().expect("an event").elements()[2].text();
    let keys: Vec<String> = (0..KEYS.len() * numbers.len()).map(next_key).collect();
    for tag in KEYS {
        let found: Vec<&str> = keys.iter().filter_map(|key| key.strip_prefix(tag)).collect();
        assert_eq!(found, numbers.clone().map(|number| number.to_string()).collect::<Vec<_>>(), "{tag}");
    }
    assert_quiet(subscriber);
}

/// Expiry, key misses and eviction, on the channels of the keys.
fn other_events_arrive(nodes: &Nodes, port: u16, writer: &mut Client) {
    let mut subscriber = subscriber(port, "PSUBSCRIBE __keyspace@0__:*");
    let mut expect = |names: &[&str]| {
        let next = |_| subscriber.reply().expect("an event").elements()[2..].iter().map(Value::text).collect();
        let events: BTreeSet<Vec<String>> = (0..KEYS.len() * names.len()).map(next).collect();
        let of_name = |name: &&str| KEYS.map(|key| vec![format!("__keyspace@0__:{key}"), (*name).to_owned()]);
        assert_eq!(events, names.iter().flat_map(of_name).collect());
    };
    check(writer, &KEYS.map(|key| format!("SET {key} x PX 20 => OK")));
    expect(&["set", "expired"]);
    check(writer, &KEYS.map(|key| format!("GET {key} => (nil)")));
    expect(&["keymiss"]);
    check(writer, &KEYS.map(|key| format!("SET {key} x EX 1000 => OK")));
    expect(&["set"]);
    check(&mut nodes.client(0), &["CONFIG SET maxmemory-policy volatile-ttl maxmemory 1 => OK"]);
    assert_eq!(receive(&mut subscriber), "[pmessage __keyspace@0__:* __keyspace@0__:{b} evicted]");
    check(&mut nodes.client(0), &["CONFIG SET maxmemory 0 => OK"]);
    assert_quiet(&mut subscriber);
}

#[test]
fn the_messages_of_a_client_and_of_its_scripts_keep_their_order() {
    const ROUNDS: usize = 30;
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let ports = [nodes.proxy_port(0), nodes.proxy_port(1), nodes.proxy_port(2), sidecar.port];
    let mut subscribers = ports.map(|port| subscriber(port, "SUBSCRIBE news"));
    let script = "redis.call('INCR', KEYS[#KEYS]) return redis.call('PUBLISH', 'news', ARGV[1])";
    let read = "return redis.call('PUBLISH', 'news', ARGV[1])";
    // The messages leave from the client's node, from two masters, and from the coordinator of a transaction.
    let senders = [
        "PUBLISH news".to_owned(),
        format!(r#"EVAL "{script}" 1 {{b}}"#),
        format!(r#"EVAL "{read}" 1 {{c}}"#),
        format!(r#"EVAL "{script}" 2 {{a}} {{b}}"#),
        format!(r#"EVAL "{script}" 1 {{c}}"#),
    ];
    let lines: Vec<_> = senders
        .iter()
        .cycle()
        .take(ROUNDS * senders.len())
        .enumerate()
        .map(|(at, line)| format!("{line} {at}"))
        .collect();
    for port in [ports[2], sidecar.port] {
        let mut publisher = Client::connect(port);
        send(&mut publisher, &lines);
        for line in &lines {
            assert!(receive(&mut publisher).parse::<u32>().is_ok(), "{line}");
        }
        for subscriber in &mut subscribers {
            (0..lines.len()).for_each(|at| assert_eq!(receive(subscriber), format!("[message news {at}]")));
        }
    }
}

#[test]
fn a_counted_subscriber_gets_the_message_although_it_unsubscribes() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let ports = [nodes.proxy_port(0), nodes.proxy_port(1), sidecar.port];
    // A long message is still on its way when the short reply has arrived.
    let message = "x".repeat(1 << 20);
    for (from, to) in ports.into_iter().flat_map(|from| ports.map(|to| (from, to))) {
        let mut publisher = Client::connect(from);
        for _ in 0..3 {
            let mut subscriber = subscriber(to, "SUBSCRIBE news");
            assert_eq!(publisher.call(&[b"PUBLISH", b"news", message.as_bytes()]), Value::Integer(1));
            send(&mut subscriber, &["UNSUBSCRIBE"]);
            assert!(receive(&mut subscriber).starts_with("[message news x"), "from {from} to {to}");
            assert_eq!(receive(&mut subscriber), "[unsubscribe news 0]");
        }
    }
}

#[test]
fn a_transaction_publishes_in_the_order_of_its_commands_and_scripts() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let script = r#"EVAL "redis.call('INCR', KEYS[1]) return redis.call('PUBLISH', 'news', 2)" 1"#;
    let key = KEYS.into_iter().find(|key| nodes.master_of(0, key) == 0).expect("each shard has one");
    for port in [nodes.list[0].port, nodes.proxy_port(1), sidecar.port] {
        let (mut subscriber, mut client) = (subscriber(port, "SUBSCRIBE news"), Client::connect(port));
        let queued =
            ["PUBLISH news 1", &format!("{script} {key}"), "PUBLISH news 3"].map(|line| format!("{line} => QUEUED"));
        check(&mut client, &["MULTI => OK"]);
        check(&mut client, &queued);
        check(&mut client, &["EXEC => [1 1 1]"]);
        (1..=3).for_each(|number| assert_eq!(receive(&mut subscriber), format!("[message news {number}]")));
        check(&mut subscriber, &["UNSUBSCRIBE => [unsubscribe news 0]"]);
        await_reply(nodes.proxy_port(1), "PUBSUB NUMSUB news", "[news 0]");
    }
}
