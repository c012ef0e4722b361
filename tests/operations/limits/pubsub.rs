//! The buffers for Pub/Sub messages between nodes. A paused node misses messages, and the publisher does not notice.

use rustix::process::Signal;

use super::stated::{GIB, capped_cluster};
use crate::cluster::proxy_only;
use crate::harness::{Client, Server, Value, wait_for};

/// Messages of 64 KiB that exceed a buffer of 32 MB and the buffers of the sockets.
const MESSAGE_COUNT: usize = 800;

/// Publishes on `publisher` while `slow` is paused. Then the subscriber of `slow` must get later messages in order.
fn overflow_buffer(publisher: &mut Server, slow: &mut Server) {
    let (mut subscriber, mut client) = (slow.client(), publisher.client());
    // A full buffer arrives at once, which would exceed the subscriber's own limit.
    assert_eq!(subscriber.call(&[b"CONFIG", b"SET", b"client-output-buffer-limit", b"pubsub 0 0 0"]), Value::ok());
    assert_eq!(subscriber.run("SUBSCRIBE news").elements()[0].text(), "subscribe");
    let mut publish = |number: usize| {
        let message = format!("{number:<65535}");
        assert!(!client.call(&[b"PUBLISH", b"news", message.as_bytes()]).is_error(""));
    };
    publish(0);
    assert_eq!(next_number(&mut subscriber), 0);

    slow.process().stop();
    (1..=MESSAGE_COUNT).for_each(publish);
    slow.process().signal(Signal::CONT);
    let mut received = vec![next_number(&mut subscriber)];
    while received.last() != Some(&MESSAGE_COUNT) {
        received.push(next_number(&mut subscriber));
    }
    assert!(received.len() < MESSAGE_COUNT && received.is_sorted_by(|a, b| a < b), "{received:?}");
    wait_for("the log line", || publisher.process().output().contains("too slowly, and misses some").then_some(()));
}

fn next_number(subscriber: &mut Client) -> usize {
    subscriber.reply().expect("a message").elements()[2].text().trim().parse().expect("a number")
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
