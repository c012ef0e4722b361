//! A blocked client whose user loses the permission for its command gets NOPERM, and the element stays.

use crate::commands::blocking::waiting_clients;
use crate::harness::nodes::Nodes;
use crate::harness::tools::Valkey;
use crate::harness::{Client, Server, Value, wait_for, wire};
use crate::replication::replicaof::fill;

const GRANT: &str = "ACL SETUSER worker reset on nopass ~* +@all";

/// A blocking command, the write that serves it, and a command that shows what is left.
const CASES: [[&str; 3]; 8] = [
    ["BLPOP {k} 0", "RPUSH {k} x", "LLEN {k}"],
    ["BRPOPLPUSH {k} {k}to 0", "RPUSH {k} x", "LLEN {k}"],
    ["BLMOVE {k} {k}to LEFT LEFT 0", "RPUSH {k} x", "LLEN {k}"],
    ["BLMPOP 0 1 {k} LEFT", "EVAL redis.call('rpush','{k}','x') 1 {k}other", "LLEN {k}"],
    ["BZPOPMIN {k} 0", "ZADD {k} 1 x", "ZCARD {k}"],
    ["BZMPOP 0 1 {k} MAX", "ZADD {k} 1 x", "ZCARD {k}"],
    ["XREAD BLOCK 0 STREAMS {k}s $", "XADD {k}s 1-1 f x", "XLEN {k}s"],
    ["XREADGROUP GROUP g c BLOCK 0 STREAMS {k}s >", "XADD {k}s 1-1 f x", "XREADGROUP GROUP g d STREAMS {k}s >"],
];

fn encode(line: &str) -> Vec<u8> {
    wire::encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

/// A client of this user that has sent a command.
fn sent(port: u16, user: &str, line: &str) -> Client {
    let mut client = Client::connect(port);
    assert_eq!(client.run(&format!("AUTH {user} any")), Value::ok());
    client.send(&encode(line)).expect("it is connected");
    client
}

/// The same, once the node of `port` counts it as blocked.
fn blocked(port: u16, user: &str, line: &str) -> Client {
    let mut control = Client::connect(port);
    let before = waiting_clients(&mut control);
    let client = sent(port, user, line);
    wait_for("a blocked client", || (waiting_clients(&mut control) > before).then_some(()));
    client
}

fn reply(client: &mut Client) -> String {
    client.reply().map_or_else(|_| "closed".to_owned(), |value| value.text())
}

/// What blocked clients get after their user was changed, and what is left in their keys.
fn outcomes(port: u16) -> Vec<String> {
    let (mut admin, mut told) = (Client::connect(port), Vec::new());
    for [command, write, left] in CASES {
        let name = command.split(' ').next().expect("it has a name");
        for rules in ["resetkeys ~other", &format!("-{name}"), "db=1", "-get off"] {
            fill(&mut admin, &["FLUSHALL", "XGROUP CREATE {k}s g $ MKSTREAM", GRANT, "ACL LOG RESET"]);
            let mut worker = blocked(port, "worker", command);
            fill(&mut admin, &[&format!("ACL SETUSER worker {rules}"), write]);
            let (reply, left) = (reply(&mut worker), admin.run(left).text());
            let log = admin.run("ACL LOG").elements();
            let log: Vec<_> =
                log.iter().map(|entry| entry.elements()[..10].iter().map(Value::text).collect::<Vec<_>>()).collect();
            told.push(format!("{command} after {rules}: {reply}; left {left}; log {log:?}"));
        }
    }
    // The next client in the queue gets the element, before a command after the push can take it.
    fill(&mut admin, &["FLUSHALL", GRANT, "CONFIG RESETSTAT"]);
    let mut clients = [blocked(port, "worker", "BLPOP k 0"), blocked(port, "default", "BRPOP k 0")];
    admin.send(&["ACL SETUSER worker resetkeys", "RPUSH k x", "LPOP k"].map(encode).concat()).expect("it is connected");
    told.extend([(); 3].map(|()| reply(&mut admin)).into_iter().chain(clients.iter_mut().map(reply)));
    let stats = admin.run("INFO commandstats").text();
    let counts = stats.lines().filter(|line| line.starts_with("cmdstat_blpop")).flat_map(|line| line.split(','));
    told.extend(counts.filter(|count| count.contains("calls")).map(str::to_owned));
    // A permission that is restored in time applies.
    fill(&mut admin, &[GRANT]);
    let mut worker = blocked(port, "worker", "BLPOP k 0");
    fill(&mut admin, &["ACL SETUSER worker reset", GRANT, "RPUSH k x"]);
    told.push(reply(&mut worker));
    told
}

#[test]
#[ignore = "needs Valkey"]
fn a_blocked_client_is_checked_again_as_in_valkey() {
    let (valkey, cairn) = (Valkey::start(&[]), Server::start(&[]));
    let (theirs, ours) = (outcomes(valkey.port), outcomes(cairn.port));
    assert!(theirs[0].contains("NOPERM") && theirs[0].contains("left 1"), "{}", theirs[0]);
    assert_eq!(ours.len(), theirs.len());
    super::assert_equal(&ours, &theirs);
    no_element_is_popped_after_the_ok(cairn.port, &mut cairn.client(), &mut cairn.client());
}

/// The push directly follows the ACL change, whether the command is already blocked or still in flight.
fn no_element_is_popped_after_the_ok(port: u16, admin: &mut Client, pusher: &mut Client) {
    for round in 0..8 {
        let (key, is_deleted) = (format!("{{k}}{round}"), round % 2 == 1);
        fill(admin, &[GRANT]);
        let start = if round < 4 { blocked } else { sent };
        let mut worker = start(port, "worker", &format!("BLPOP {key} 0"));
        fill(admin, &[if is_deleted { "ACL DELUSER worker" } else { "ACL SETUSER worker resetkeys" }]);
        fill(pusher, &[&format!("RPUSH {key} x")]);
        let got = reply(&mut worker);
        assert!(got.starts_with("NOPERM") || is_deleted && got == "closed", "round {round}: {got}");
        assert_eq!(pusher.run(&format!("LLEN {key}")), Value::Integer(1), "round {round}");
        wait_for("no blocked client", || (waiting_clients(&mut Client::connect(port)) == 0).then_some(()));
    }
}

/// One node has the key, another one the client of `proxy-port`, and the third changes the user.
pub(super) fn in_a_cluster(nodes: &Nodes) {
    let master = nodes.master_of(0, "{k}");
    let (proxy, third) = (nodes.proxy_port((master + 1) % 3), (master + 2) % 3);
    let (mut admin, mut pusher) = (nodes.client(third), nodes.client(master));
    no_element_is_popped_after_the_ok(proxy, &mut admin, &mut pusher);

    fill(&mut admin, &[GRANT]);
    let [mut direct, mut reader, mut moved] = [
        blocked(nodes.list[master].port, "worker", "BLPOP {k} 0"),
        blocked(proxy, "worker", "XREAD BLOCK 0 STREAMS {k}s 0"),
        blocked(proxy, "worker", "BLPOP {k}moved 0"),
    ];
    fill(&mut admin, &["ACL SETUSER worker resetkeys"]);
    fill(&mut pusher, &["RPUSH {k} x", "XADD {k}s * f x"]);
    // After a slot migration the proxy sends the command to the new master, which checks it again.
    let slot = pusher.run("CLUSTER KEYSLOT {k}").text();
    fill(&mut pusher, &[&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", nodes.id(third))]);
    for client in [&mut direct, &mut reader, &mut moved] {
        assert_eq!(reply(client), "NOPERM No permissions to access a key");
    }
    assert_eq!(Client::connect(proxy).run("LLEN {k}"), Value::Integer(1));
    fill(&mut admin, &["ACL DELUSER worker"]);
}
