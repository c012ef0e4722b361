//! Faults under the load of `workloads.rs`. Each function fails if a client notices more than a pause.

use rustix::process::Signal;

use super::workloads::{TAG, Workloads};
use super::{check, counter};
use crate::harness::nodes::Nodes;
use crate::harness::trio::Trio;
use crate::harness::{Server, Value, wait_for};

/// How many slots on each side of the workloads' slot migrate with it.
pub(super) const RADIUS: u16 = 250;

/// Kills the master as `kill -9` does, and leaves it down. The clients are on the other nodes.
pub(super) fn kill(nodes: &mut [Server], master: usize) {
    let workloads = Workloads::start(&ports_except(nodes, master));
    nodes[master].kill();
    finish(workloads);
}

/// Stops the master with SIGTERM, and leaves it down. The clients are on the other nodes.
pub(super) fn shut_down(nodes: &mut [Server], master: usize) {
    let workloads = Workloads::start(&ports_except(nodes, master));
    nodes[master].process().signal(Signal::TERM);
    assert!(nodes[master].process().end().success());
    finish(workloads);
}

/// Pauses the master until the clients of the other nodes work again. Its own clients continue when it resumes.
pub(super) fn pause(nodes: &mut [Server], master: usize) {
    let own = Workloads::start(&[nodes[master].proxy_port()]);
    let others = Workloads::start(&ports_except(nodes, master));
    nodes[master].process().stop();
    others.await_progress();
    nodes[master].process().signal(Signal::CONT);
    finish(own);
    finish(others);
}

/// Runs a hand-over. The clients are on all nodes.
pub(super) fn during(nodes: &[Server], hand_over: impl FnOnce()) {
    let workloads = Workloads::start(&ports(nodes));
    hand_over();
    finish(workloads);
}

/// Makes the node at this index the master, without any load.
pub(super) fn hand_over(trio: &Trio, from: usize, to: usize) {
    check(&mut trio.nodes[from].client(), &[format!("FAILOVER TO 127.0.0.1 {} => OK", trio.nodes[to].port)]);
    wait_for("the new master", || (trio.nodes[to].info("role") == "master").then_some(()));
}

/// Migrates the slots around that of the workloads to another master. The clients are on all nodes.
pub(super) fn migrate(nodes: &Nodes, target: usize) {
    let workloads = Workloads::start(&ports(&nodes.list));
    start_migration(nodes, target);
    await_migration(nodes, target);
    // The revisions of keys do not migrate, so EXEC after WATCH may reply nil.
    workloads.finish();
}

/// As [`migrate`], and kills a node as soon as the migration has begun. It leaves that node down.
pub(super) fn migrate_and_kill(nodes: &mut Nodes, target: usize, victim: usize) {
    let workloads = Workloads::start(&ports_except(&nodes.list, victim));
    start_migration(nodes, target);
    nodes.list[victim].kill();
    await_migration(nodes, (victim + 1) % nodes.list.len());
    workloads.finish();
}

/// How many requests the proxies of these nodes have recovered.
pub(super) fn recovered_count(nodes: &[Server]) -> u64 {
    nodes.iter().map(|node| counter(node, "proxy_recovered_requests")).sum()
}

fn start_migration(nodes: &Nodes, target: usize) {
    let mut source = nodes.client(nodes.master_of(target, TAG));
    let slot: u16 = source.run(&format!("CLUSTER KEYSLOT {TAG}")).text().parse().expect("a slot");
    let range = format!("SLOTSRANGE {} {}", slot - RADIUS, slot + RADIUS);
    check(&mut source, &[format!("CLUSTER MIGRATESLOTS {range} NODE {} => OK", nodes.id(target))]);
}

/// Waits until the node at this index reports all migrations as done.
fn await_migration(nodes: &Nodes, at: usize) {
    wait_for("the end of the migration", || {
        let reply = Some(nodes.client(at).run("CLUSTER OPERATIONS")).filter(|reply| !reply.is_error("CLUSTERDOWN "))?;
        let fields: Vec<String> = reply.elements().iter().flat_map(Value::elements).map(|field| field.text()).collect();
        let has = |state: &str| fields.iter().any(|field| field == state);
        assert!(!has("failed") && (has("running") || has("done")), "{reply:?}");
        (!has("running")).then_some(())
    });
}

#[track_caller]
fn finish(workloads: Workloads) {
    assert_eq!(workloads.finish(), 0, "EXEC has replied nil, although no watched key had changed");
}

fn ports(nodes: &[Server]) -> Vec<u16> {
    nodes.iter().map(Server::proxy_port).collect()
}

fn ports_except(nodes: &[Server], except: usize) -> Vec<u16> {
    let mut ports = ports(nodes);
    ports.remove(except);
    ports
}
