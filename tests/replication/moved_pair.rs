//! A master and its replica, which have no `initial-members`, start at other IP addresses.

use std::net::SocketAddr;

use crate::harness::room::Room;
use crate::harness::server::{CAIRN, Process, command, free_port};
use crate::harness::{Client, Directory, TIMEOUT, Value, wait_for};

/// A server at this address of the loopback network.
fn start(at: SocketAddr, directory: &Directory, master: Option<SocketAddr>) -> Process {
    let source = master.map(|master| format!("--replicaof {} {}", master.ip(), master.port())).unwrap_or_default();
    let flags = format!("--bind {0} --bind-source-addr {0} {source}", at.ip());
    let arguments: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
    Process::start(command(CAIRN, at.port(), directory, &arguments), &directory.join("log"))
}

fn call(at: SocketAddr, words: &[&[u8]]) -> Option<Value> {
    Client::try_connect(at, TIMEOUT).and_then(|mut client| client.try_call(words)).ok()
}

/// Waits until the replica gets a write, and names this master.
fn await_replication(master: SocketAddr, replica: SocketAddr) {
    let value = format!("{master} {replica}");
    wait_for("a write", || call(master, &[b"SET", b"key", value.as_bytes()]).filter(|reply| *reply == Value::ok()));
    wait_for("its copy", || call(replica, &[b"GET", b"key"]).filter(|reply| *reply == Value::bulk(&value)));
    let names_master = |role: &Value| role.elements().get(1).is_some_and(|host| host.text() == master.ip().to_string());
    wait_for("the master's address", || call(replica, &[b"ROLE"]).filter(names_master));
}

#[test]
fn a_replica_joins_although_it_connects_from_an_address_that_it_does_not_bind() {
    let _room = Room::take(2);
    let [master, replica] = [7, 8].map(|host| SocketAddr::from(([127, 0, 2, host], free_port())));
    let directories = [Directory::new(), Directory::new()];
    let flags = format!("--bind {} --replicaof {} {}", replica.ip(), master.ip(), master.port());
    let arguments: Vec<String> = flags.split(' ').map(str::to_owned).collect();
    let _master = start(master, &directories[0], None);
    let _replica =
        Process::start(command(CAIRN, replica.port(), &directories[1], &arguments), &directories[1].join("log"));
    await_replication(master, replica);
}

#[test]
fn a_pair_finds_together_after_one_or_both_have_moved() {
    let _room = Room::take(2);
    let (ports, directories) = ([free_port(), free_port()], [Directory::new(), Directory::new()]);
    let addresses = |hosts: [u8; 2]| [0, 1].map(|at| SocketAddr::from(([127, 0, 2, hosts[at]], ports[at])));
    let mut former = addresses([1, 2]);
    // The replica moves, then the master, and then both.
    for hosts in [[1, 2], [1, 3], [4, 3], [5, 6]] {
        let [master, replica] = addresses(hosts);
        let running = [start(master, &directories[0], None), start(replica, &directories[1], Some(master))];
        for (process, at) in running.iter().zip([master, replica]).filter(|(_, at)| !former.contains(at)) {
            wait_for("the move", || process.output().contains(&format!(" to {}", at.ip())).then_some(()));
            let stored = format!("storing the new address of a server member=\"{at}\"");
            wait_for("the new membership", || running[0].output().contains(&stored).then_some(()));
        }
        await_replication(master, replica);
        former = [master, replica];
    }
}
