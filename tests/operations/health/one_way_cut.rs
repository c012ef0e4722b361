//! A node that the others reach, but whose own connections to them fail, as behind a wrong firewall rule.

use std::process::Stdio;

use crate::harness::namespace::Namespace;
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, Process, command};
use crate::harness::{Directory, wait_for};

/// The address of the first two nodes, and that of the third.
const TOGETHER: &str = "10.78.0.1";
const ALONE: &str = "10.78.0.2";
const HTTP_PORT: u16 = 9121;
/// Drops what the third node sends to the peer ports of the others.
const RULE: &str = "ipproto tcp dport 17000-17001 blackhole";

/// The answer of the third node to a health check; empty if there is none.
fn probe(alone: &Namespace, path: &str) -> String {
    let script = format!("exec 3<>/dev/tcp/{ALONE}/{HTTP_PORT}; printf 'GET {path} HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3");
    let output = alone.command("bash").args(["-c", &script]).stderr(Stdio::null()).output().expect("a shell");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "needs namespaces"]
fn a_node_that_cannot_connect_to_the_others_is_not_ready() {
    let _room = Room::take(3);
    for is_cluster in ["no", "yes"] {
        let together = Namespace::with_network("ip link set lo up");
        let alone = together.next_door(TOGETHER, ALONE);
        let nodes = [(&together, TOGETHER, 7000), (&together, TOGETHER, 7001), (&alone, ALONE, 7002)];
        let members = nodes.map(|(_, host, port)| format!("{host}:{port}")).join(" ");
        let _running = nodes.map(|(namespace, host, port)| {
            let http_port = if host == ALONE { HTTP_PORT } else { 0 };
            let flags = format!(
                "--bind {host} --http-port {http_port} --protected-mode no --cluster-secret shared \
                 --cluster-enabled {is_cluster} --initial-members {members}"
            );
            let directory = Directory::new();
            let arguments: Vec<String> = flags.split(' ').map(str::to_owned).collect();
            let call = namespace.call(&command(CAIRN, port, &directory, &arguments));
            (Process::start(call, &directory.join("log")), directory)
        });
        let await_answer = |path, text| wait_for(text, || probe(&alone, path).contains(text).then_some(()));
        await_answer("/startupz", " 200 ");
        alone.run(&format!("ip rule add {RULE}"));
        await_answer("/readyz", "cannot connect to the masters");
        alone.run(&format!("ip rule del {RULE}"));
        await_answer("/readyz", " 200 ");
    }
}
