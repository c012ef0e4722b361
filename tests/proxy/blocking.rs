//! Blocked clients that leave, and when the others are served.

use rustix::process::Signal;

use super::{KEYS, check, cluster_with_sidecar, counter, proxied, receive, send};
use crate::harness::{Client, Server, wait_for, wire};

/// Sends a blocking command, and waits until `master` has blocked it. No other client may be blocked there.
fn block(mut client: Client, master: &Server, line: &str) -> Client {
    wait_for("no blocked client", || (counter(master, "total_blocking_keys") == 0).then_some(()));
    send(&mut client, &[line]);
    wait_for("a blocked client", || (counter(master, "total_blocking_keys") > 0).then_some(()));
    client
}

#[test]
fn no_element_is_popped_for_a_client_that_has_left() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let (master, producer) = (&nodes.list[0], &mut nodes.client(0));
    check(producer, &["XGROUP CREATE {b}stream group $ MKSTREAM => OK"]);
    // The worker's node reads this input before it finds the close.
    let later = wire::encode(&[b"ECHO", &[0; 30_000]]);
    for round in 1..=20 {
        let add = format!("XADD {{b}}stream {round}-0 f v => {round}-0");
        let read = format!("XREADGROUP GROUP group other STREAMS {{b}}stream > => [[{{b}}stream [[{round}-0 [f v]]]]]");
        for (wait, push, take) in [
            ("BLPOP {b} 0", "RPUSH {b} job => 1", "LPOP {b} => job"),
            ("BLMOVE {b} {b}taken LEFT LEFT 0", "RPUSH {b} job => 1", "LPOP {b} => job"),
            ("BLPOP {b} 0", r#"EVAL "return redis.call('rpush', '{b}', 'job')" 1 {b}other => 1"#, "LPOP {b} => job"),
            ("BZPOPMIN {b} 0", "ZADD {b} 1 job => 1", "ZPOPMIN {b} => [job 1]"),
            ("XREADGROUP GROUP group worker BLOCK 0 STREAMS {b}stream >", &add, &read),
        ] {
            let client = if round % 4 == 3 { sidecar.client() } else { proxied(&nodes.list[round % 4]) };
            let mut worker = block(client, master, wait);
            worker.send(&later).expect("it is connected");
            drop(worker);
            check(producer, &[push]);
            wait_for("a closed connection", || (counter(master, "total_blocking_keys") == 0).then_some(()));
            check(producer, &[take]);
        }
    }
}

#[test]
fn a_silent_proxy_gets_no_element_until_it_answers_again() {
    let (nodes, mut sidecar) = cluster_with_sidecar(&[]);
    let (master, producer) = (&nodes.list[0], &mut nodes.client(0));
    let queue = KEYS[0];
    let leaving = block(sidecar.client(), master, &format!("BLPOP {queue} 0"));
    let mut staying = sidecar.client();
    send(&mut staying, &[format!("BLPOP {queue} {queue}other 0")]);
    wait_for("two blocked clients", || (counter(master, "total_blocking_keys") == 2).then_some(()));
    sidecar.process().stop();
    drop(leaving);
    check(producer, &[format!("RPUSH {queue} first => 1"), format!("RPUSH {queue} second => 2")]);
    sidecar.process().signal(Signal::CONT);
    assert_eq!(receive(&mut staying), format!("[{queue} first]"));
    check(producer, &[format!("LPOP {queue} => second")]);
}
