//! CLIENT TRACKING on the proxy ports of members and of a proxy-only node.

use std::collections::BTreeSet;

use rustix::process::Signal;

use super::{KEYS, check, cluster_with_sidecar, migrate_slot, proxied, receive, roles, send, trio};
use crate::harness::{Client, wait_for};

const EVERYTHING: &str = "[invalidate (nil)]";

/// Connects with RESP3, and turns tracking on with these options.
fn tracker(port: u16, options: &str) -> Client {
    let mut client = Client::connect(port);
    assert!(!client.run("HELLO 3").is_error(""));
    check(&mut client, &[format!("CLIENT TRACKING ON {options} => OK")]);
    client
}

fn set_all(writer: &mut Client, suffix: &str, value: &str) {
    check(writer, &KEYS.map(|key| format!("SET {key}{suffix} {value} => OK")));
}

/// Expects one message for a key of each shard, in any order, and no other. `{}` in `form` stands for the hash tag.
#[track_caller]
fn expect_each(client: &mut Client, form: &str) {
    let received = BTreeSet::from(KEYS.map(|_| receive(client)));
    assert_eq!(received, KEYS.map(|key| form.replace("{}", key)).into());
    send(client, &["PING"]);
    assert!(receive(client).to_lowercase().contains("pong"));
}

#[test]
fn every_mode_covers_all_shards() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let mut writer = proxied(&nodes.list[1]);
    for (port, tag) in [(nodes.proxy_port(0), "m"), (sidecar.port, "s")] {
        let mut broadcast = tracker(port, &format!("BCAST {}", KEYS.map(|key| format!("PREFIX {key}{tag}")).join(" ")));
        set_all(&mut writer, "other", "1");
        set_all(&mut writer, tag, "1");
        expect_each(&mut broadcast, &format!("[invalidate [{{}}{tag}]]"));

        let [mut plain, mut opt_in, mut opt_out] = ["", "OPTIN", "OPTOUT"].map(|options| tracker(port, options));
        let (mut old, mut target) = (Client::connect(port), Client::connect(port));
        check(&mut old, &[format!("CLIENT TRACKING ON REDIRECT {} => OK", target.run("CLIENT ID").text())]);
        check(&mut target, &["SUBSCRIBE __redis__:invalidate => [subscribe __redis__:invalidate 1]"]);
        check(&mut plain, &[format!("MGET {{a}}{tag} {{b}}{tag} => [1 1]")]);
        check(&mut plain, &["MULTI => OK".to_owned(), format!("GET {{c}}{tag} => QUEUED"), "EXEC => [1]".to_owned()]);
        for key in KEYS {
            let (tracked, untracked) = (format!("GET {key}{tag} => 1"), format!("GET {key}other => 1"));
            check(&mut opt_in, &["CLIENT CACHING YES => OK", &tracked, &untracked]);
            check(&mut opt_out, &["CLIENT CACHING NO => OK", &untracked, &tracked]);
            check(&mut old, &[tracked]);
        }
        set_all(&mut writer, "other", "2");
        set_all(&mut writer, tag, "2");
        for client in [&mut broadcast, &mut plain, &mut opt_in, &mut opt_out] {
            expect_each(client, &format!("[invalidate [{{}}{tag}]]"));
        }
        expect_each(&mut target, &format!("[message __redis__:invalidate [{{}}{tag}]]"));

        // The invalidation of a client's own write comes with the reply.
        check(&mut plain, &["GET {a}own => (nil)"]);
        check(&mut plain, &["SET {a}own 1 => OK"]);
        send(&mut plain, &["PING"]);
        assert_eq!([receive(&mut plain), receive(&mut plain)], ["[invalidate [{a}own]]", "PONG"]);

        check(&mut writer, &[format!("SET {{c}}{tag} 3 PX 2000 => OK")]);
        // One message is for the write, and one for the expiry. A node that reads both changes at once sends only one.
        (0..2).for_each(|_| assert_eq!(receive(&mut broadcast), format!("[invalidate [{{c}}{tag}]]")));

        check(&mut writer, &["FLUSHALL => OK"]);
        KEYS.iter().for_each(|_| assert_eq!(receive(&mut broadcast), EVERYTHING));
    }
}

#[test]
fn noloop_omits_only_the_clients_own_writes() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let mut writer = proxied(&nodes.list[1]);
    let rounds = [(nodes.proxy_port(0), "NOLOOP"), (sidecar.port, "NOLOOP"), (sidecar.port, "NOLOOP BCAST")];
    for (round, (port, options)) in rounds.into_iter().enumerate() {
        // Each round has new keys, because a node may still report a write from just before a client's read.
        let (own, end) = (format!("own{round}"), format!("end{round}"));
        let [a, b, c] = KEYS.map(|key| format!("{key}{own}"));
        let (mut client, mut neighbour) = (tracker(port, options), tracker(port, ""));
        for reader in [&mut client, &mut neighbour] {
            check(
                reader,
                &[&own, &end].map(|name| format!("MGET {{a}}{name} {{b}}{name} {{c}}{name} => [(nil) (nil) (nil)]")),
            );
        }
        set_all(&mut client, &own, "1");
        expect_each(&mut neighbour, &format!("[invalidate [{{}}{own}]]"));
        check(&mut client, &[format!("MSET {a} 2 {b} 2 {c} 2 => OK")]);
        check(&mut client, &[format!(r#"EVAL "return redis.call('INCR', KEYS[1])" 1 {a} => 3"#)]);
        check(&mut client, &[format!("MGET {a} {b} {c} => [3 2 2]")]);
        // Each shard reports these keys after the earlier writes.
        set_all(&mut writer, &end, "1");
        expect_each(&mut client, &format!("[invalidate [{{}}{end}]]"));
        set_all(&mut writer, &own, "4");
        expect_each(&mut client, &format!("[invalidate [{{}}{own}]]"));
    }
}

#[test]
fn the_undeclared_keys_of_a_script_are_tracked_without_a_cluster() {
    let trio = trio();
    let [master, entry, _] = roles(&trio);
    let (mut client, mut writer) = (tracker(trio.nodes[entry].proxy_port(), ""), trio.nodes[master].client());
    let read = |key: &str| format!(r#"EVAL "return redis.call('GET', '{key}')" 0"#);
    check(&mut client, &[format!("{} => (nil)", read("alone"))]);
    check(
        &mut client,
        &["MULTI => OK".to_owned(), format!("{} => QUEUED", read("queued")), "EXEC => [(nil)]".to_owned()],
    );
    for key in ["alone", "queued"] {
        check(&mut writer, &[format!("SET {key} 1 => OK")]);
        assert_eq!(receive(&mut client), format!("[invalidate [{key}]]"));
    }
}

/// Reads `{b}` into the client's cache, and skips the invalidations of earlier faults.
fn cache(client: &mut Client, value: &str) {
    send(client, &["GET {b}"]);
    let reply = std::iter::repeat_with(|| receive(client)).find(|reply| !reply.starts_with("[invalidate "));
    assert_eq!(reply.as_deref(), Some(value));
}

/// Changes `{b}` until the client gets an invalidation of that key alone. Each change must invalidate something.
fn tracks_again(client: &mut Client, writer: &mut Client) {
    wait_for("the invalidation of one key", || {
        let value = writer.run("GET {b}").text();
        cache(client, &value);
        assert!(!writer.run("INCR {b}").is_error(""));
        let message = receive(client);
        assert!(message.starts_with("[invalidate "), "{message}");
        (message != EVERYTHING).then_some(())
    });
}

#[test]
fn caches_are_dropped_when_changes_may_be_missed() {
    let (mut nodes, sidecar) = cluster_with_sidecar(&[]);
    let mut writer = proxied(&nodes.list[2]);
    check(&mut writer, &["SET {b} 0 => OK"]);
    let mut clients = [nodes.proxy_port(2), sidecar.port].map(|port| tracker(port, ""));
    let mut after = |fault: &mut dyn FnMut()| {
        let value = writer.run("GET {b}").text();
        clients.iter_mut().for_each(|client| cache(client, &value));
        fault();
        for client in &mut clients {
            let is_of_key = |message: &String| message == "[invalidate [{b}]]";
            let message = std::iter::repeat_with(|| receive(client)).find(|message| !is_of_key(message));
            assert_eq!(message.as_deref(), Some(EVERYTHING));
        }
        clients.iter_mut().for_each(|client| tracks_again(client, &mut writer));
    };
    after(&mut || migrate_slot(&nodes, "{b}", 1));
    // A paused master keeps its connections open, and says nothing.
    after(&mut || nodes.list[1].process().stop());
    nodes.list[1].process().signal(Signal::CONT);
    nodes.await_whole();
    wait_for("the return of the master", || (nodes.master_of(2, "{b}") == 1).then_some(()));
    after(&mut || nodes.list[1].kill());
}

#[test]
fn a_replica_that_hears_no_master_drops_the_caches_of_its_proxy_clients() {
    let mut trio = trio();
    let [master, other, entry] = roles(&trio);
    let mut client = tracker(trio.nodes[entry].proxy_port(), "");
    cache(&mut client, "(nil)");
    for at in [master, other] {
        trio.nodes[at].process().stop();
    }
    assert_eq!(receive(&mut client), EVERYTHING);
}

#[test]
fn a_script_invalidates_its_undeclared_keys_with_its_reply() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    for (port, options) in [(nodes.proxy_port(0), "OPTIN"), (sidecar.port, "")] {
        let mut client = tracker(port, options);
        for key in (0..10).flat_map(|round| KEYS.map(|key| format!("{key}{port}-{round}"))) {
            if options == "OPTIN" {
                check(&mut client, &["CLIENT CACHING YES => OK"]);
            }
            check(&mut client, &[format!("GET {key} => (nil)")]);
            check(&mut client, &[format!(r#"EVAL "return redis.call('INCR', '{key}')" 0 => 1"#)]);
            send(&mut client, &["PING"]);
            assert_eq!([receive(&mut client), receive(&mut client)], [format!("[invalidate [{key}]]"), "PONG".into()]);
        }
    }
}
