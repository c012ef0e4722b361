//! The buffers for Pub/Sub messages between nodes. A paused node misses messages, and the publisher does not notice.

use std::time::Duration;

use rustix::process::Signal;

use super::stated::{GIB, capped_cluster, cluster_of};
use crate::cluster::proxy_only;
use crate::harness::server::UNDER_RLIMIT;
use crate::harness::{Client, Server, Value, wait_for, wire};

/// The sizes of the messages for a paused node. The first message is in flight, and the next two exceed the buffer of
/// 32 MB. They are few and large, because the link to a paused node breaks within two seconds, which empties the buffer.
const BURST_BYTES: [usize; 4] = [100, 17 << 20, 17 << 20, 100];

/// Publishes on `publisher` while `slow` is paused. Then the subscriber of `slow` must get later messages in order.
fn overflow_buffer(publisher: &mut Server, slow: &mut Server) {
    let mut channel = Channel::open(publisher, slow);
    let missed_count = wait_for("the log line", || {
        slow.process().stop();
        let burst = BURST_BYTES.map(|bytes| channel.publish(bytes));
        slow.process().signal(Signal::CONT);
        channel.catch_up();
        let missed = burst.iter().filter(|number| !channel.received.contains(number));
        publisher.process().output().contains("too slowly, and misses some").then(|| missed.count())
    });
    assert!(missed_count > 0 && channel.received.is_sorted_by(|a, b| a < b), "{:?}", channel.received);
}

/// A publisher and a subscriber of numbered messages.
struct Channel {
    publisher: Client,
    subscriber: Client,
    published_count: usize,
    received: Vec<usize>,
}

impl Channel {
    fn open(from: &Server, to: &Server) -> Self {
        let mut subscriber = to.client();
        // A full buffer arrives at once, which would exceed the subscriber's own limit.
        assert_eq!(subscriber.call(&[b"CONFIG", b"SET", b"client-output-buffer-limit", b"pubsub 0 0 0"]), Value::ok());
        assert_eq!(subscriber.run("SUBSCRIBE news").elements()[0].text(), "subscribe");
        subscriber.set_timeout(Duration::from_millis(200));
        let mut channel = Self { publisher: from.client(), subscriber, published_count: 0, received: Vec::new() };
        channel.catch_up();
        assert_eq!(channel.received[0], 1);
        channel
    }

    /// Returns the number of the message, counted from 1.
    fn publish(&mut self, bytes: usize) -> usize {
        self.published_count += 1;
        let message = format!("{:<10}{}", self.published_count, "x".repeat(bytes));
        assert!(!self.publisher.call(&[b"PUBLISH", b"news", message.as_bytes()]).is_error(""));
        self.published_count
    }

    /// Publishes small messages until one of them arrives.
    fn catch_up(&mut self) {
        let earlier = self.published_count;
        wait_for("a new message", || {
            self.publish(0);
            let message = self.subscriber.reply().ok()?;
            let number = message.elements()[2].text()[..10].trim().parse().expect("a number");
            self.received.push(number);
            (number > earlier).then_some(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_slow_member() {
    let mut cluster = capped_cluster(GIB);
    let [publisher, slow, _] = &mut cluster.list[..] else { panic!("there are three nodes") };
    overflow_buffer(publisher, slow);
}

#[test]
#[ignore = "slow"]
fn a_slow_sidecar() {
    let mut cluster = capped_cluster(GIB);
    let mut sidecar = proxy_only::start(&[cluster.list[0].port], &[]);
    overflow_buffer(&mut cluster.list[0], &mut sidecar);
}

#[test]
fn a_pipeline_that_meets_many_patterns_lets_other_clients_in() {
    const PUBLISHED: u64 = 100;
    let server = Server::start(&["--io-threads", "1"]);
    let [mut subscriber, mut publisher, mut other] = [(); 3].map(|()| server.client());
    let patterns: String = (0..20_000).map(|number| format!(" *:{number}")).collect();
    subscriber.run(&format!("PSUBSCRIBE{patterns}"));
    publisher.send("PUBLISH news 1\r\n".repeat(PUBLISHED as usize).as_bytes()).expect("it is connected");
    let first_seen: u64 = wait_for("a PUBLISH", || {
        let stats = other.run("INFO commandstats").text();
        stats.split_once("cmdstat_publish:calls=")?.1.split(',').next()?.parse().ok()
    });
    assert!(first_seen < PUBLISHED);
}

#[test]
fn a_node_refuses_the_subscriptions_whose_names_it_could_not_send() {
    const NAMES: usize = 100;
    let mut cluster = cluster_of(UNDER_RLIMIT);
    super::headroom::cap_tightly(&mut cluster.list[0]);
    // INFO makes the node measure its memory.
    let mut client = cluster.client(0);
    client.run("INFO memory");
    let is_refused = (0..100).any(|round| {
        let names: Vec<String> = (0..NAMES).map(|name| format!("{round}:{name:05000}")).collect();
        let words: Vec<&[u8]> = [&b"SUBSCRIBE"[..]].into_iter().chain(names.iter().map(String::as_bytes)).collect();
        client.send(&wire::encode(&words)).expect("the node reads");
        (0..NAMES).any(|_| client.reply().expect("the node lives").is_error("OOM"))
    });
    assert!(is_refused);
    assert!(cluster.list.iter_mut().all(|node| node.process().ended().is_none()));
}
