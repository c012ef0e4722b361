//! What a client gets when no majority returns in time: `proxy-timeout` and `disconnect-when-unavailable`.

use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::{PATIENT_MS, block, check, counter, proxied, receive, roles, send, trio};
use crate::harness::nodes::FREE_PORT;
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, wait_for};

const SHORT: Duration = Duration::from_secs(1);
const DEFAULT: Duration = Duration::from_secs(10);
/// So many waits of `SHORT` take longer than `DEFAULT`.
const PIPELINE_PARTS: usize = 12;

/// The master is killed, and only one of the two other nodes runs at a time.
#[test]
fn without_a_majority_a_client_gets_an_honest_error_or_is_disconnected() {
    let mut trio = Trio::start(&["--proxy-port", FREE_PORT]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    let [master, first, second] = roles(&trio);
    let defaults = [
        format!("CONFIG GET proxy-timeout => [proxy-timeout {}]", DEFAULT.as_millis()),
        "CONFIG GET disconnect-when-unavailable => [disconnect-when-unavailable no]".to_owned(),
    ];
    check(&mut trio.nodes[first].client(), &defaults);
    configure(&trio.nodes[second], "disconnect-when-unavailable", "yes");
    let [mut told, mut disconnected] = [first, second].map(|at| {
        configure(&trio.nodes[at], "proxy-timeout", &SHORT.as_millis().to_string());
        block(&trio.nodes[at], &trio.nodes[master], &format!("BLPOP queue-{at} 0"))
    });
    trio.nodes[second].process().stop();
    trio.nodes[master].kill();

    // For all that this node knows, the two others have popped an element.
    let reply = receive(&mut told);
    assert!(reply.starts_with("-UNCERTAIN "), "{reply}");
    a_write_that_reached_no_master_gets_a_definite_error(&trio.nodes[first], &mut told);
    // The client's next pipeline waits again.
    a_write_that_reached_no_master_gets_a_definite_error(&trio.nodes[first], &mut told);
    monitoring_says_what_is_missing(&mut told);
    assert_eq!(counter(&trio.nodes[first], "proxy_uncertain_replies"), 1);
    configure(&trio.nodes[first], "disconnect-when-unavailable", "yes");
    it_is_closed_after_the_earlier_replies(&trio.nodes[first], proxied(&trio.nodes[first]));

    trio.nodes[first].process().stop();
    trio.nodes[second].process().signal(Signal::CONT);
    assert_eq!(rest(&mut disconnected), "");

    // The majority returns in time. The reply also shows that none of the refused writes has happened.
    configure(&trio.nodes[second], "proxy-timeout", PATIENT_MS);
    let mut waiting = proxied(&trio.nodes[second]);
    send(&mut waiting, &["INCR counter"]);
    trio.nodes[first].process().signal(Signal::CONT);
    assert_eq!(receive(&mut waiting), "1");

    // The normal port of a master that loses its majority.
    let master = trio.leader();
    trio.nodes[first + second - master].kill();
    it_is_closed_after_the_earlier_replies(&trio.nodes[master], trio.nodes[master].client());
}

fn a_write_that_reached_no_master_gets_a_definite_error(node: &Server, client: &mut Client) {
    wait_for("a node without a leader", || node.info("raft_leader").is_empty().then_some(()));
    let start = Instant::now();
    // The pipeline waits once, although the proxy forwards each of its parts separately.
    send(client, &["INCR counter", "GET counter", "PING"].repeat(PIPELINE_PARTS));
    for expected in ["-NOREPLICAS ", "-MASTERDOWN ", "PONG"].repeat(PIPELINE_PARTS) {
        let reply = receive(client);
        assert!(reply.starts_with(expected), "{reply}");
    }
    let waited = start.elapsed();
    assert!((SHORT..DEFAULT).contains(&waited), "the errors came after {waited:?}");
}

fn monitoring_says_what_is_missing(client: &mut Client) {
    let info = client.run("INFO").text();
    assert!(info.contains("\nredis_version:") && info.contains("\nunavailable_sections:keyspace\r"), "{info}");
    assert!(!info.contains("# Keyspace"), "{info}");
    assert!(client.run("INFO keyspace").is_error("MASTERDOWN "));
    assert!(client.run("SLOWLOG RESET").is_error("TRYAGAIN "));
    let newest = client.run("SLOWLOG GET 1").elements()[0].elements();
    assert!(newest[3].elements()[0].text().contains("incomplete"), "{newest:?}");
}

/// The proxy's own node is paused for longer than `proxy-timeout`, while the master runs the commands.
#[test]
fn a_pause_of_the_proxy_is_no_outage() {
    let mut trio = trio();
    let [master, entry, _] = roles(&trio);
    let [master, entry] = trio.nodes.get_disjoint_mut([master, entry]).expect("two nodes");
    let timeout = SHORT * 3;
    let (mut direct, mut writer) = (master.client(), proxied(entry));
    check(&mut writer, &["SET counter 1 => OK"]);
    configure(entry, "proxy-timeout", &timeout.as_millis().to_string());
    let mut popper = block(entry, master, "BLPOP queue 0");
    check(&mut direct, &["CLIENT PAUSE 60000 WRITE => OK"]);
    send(&mut writer, &["INCR counter"]);
    wait_for("a forwarded write", || entry.client().run("CLIENT LIST").text().contains("tot-cmds=2\n").then_some(()));
    entry.process().stop();
    check(&mut direct, &["CLIENT UNPAUSE => OK", "RPUSH queue first second => 2"]);
    std::thread::sleep(timeout * 2);
    entry.process().signal(Signal::CONT);
    assert_eq!(receive(&mut writer), "2");
    assert_eq!(receive(&mut popper), "[queue first]");
}

#[track_caller]
fn it_is_closed_after_the_earlier_replies(node: &Server, mut client: Client) {
    send(&mut client, &["PING", "INCR", "INCR counter", "CONFIG SET slowlog-max-len 7"]);
    assert_eq!(rest(&mut client), "+PONG\r\n-ERR wrong number of arguments for 'incr' command\r\n");
    check(&mut node.client(), &["CONFIG GET slowlog-max-len => [slowlog-max-len 128]"]);
}

fn configure(node: &Server, directive: &str, value: &str) {
    check(&mut node.client(), &[format!("CONFIG SET {directive} {value} => OK")]);
}

/// What the server sends until it closes the connection.
#[track_caller]
fn rest(client: &mut Client) -> String {
    String::from_utf8_lossy(&client.until_closed().expect("a closed connection")).into_owned()
}
