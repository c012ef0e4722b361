//! Masters are killed, paused and replaced while clients of `proxy-port` work without retries. No client gets an error,
//! and every command runs once. `cluster.rs` has a slot migration and a kill in a small cluster.

use super::workloads::TAG;
use super::{PATIENT_MS, check, counter, deposed_leader, faults, roles, trio};
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::trio::Trio;
use crate::harness::{Server, wait_for};

#[test]
fn clients_of_three_servers_notice_no_failover() {
    fail_three_servers(1);
}

#[test]
#[ignore = "long"]
fn long_clients_of_three_servers_notice_none_of_many_failovers() {
    fail_three_servers(10);
}

fn fail_three_servers(rounds: usize) {
    let mut trio = trio();
    for _ in 0..rounds {
        let killed = suffer_each_fault(&mut trio);
        restart(&mut trio, killed);
        let master = trio.leader();
        faults::shut_down(&mut trio.nodes, master);
        restart(&mut trio, master);
    }
}

#[test]
#[ignore = "slow"]
fn clients_of_six_nodes_notice_no_failover_and_no_migration() {
    fail_six_nodes(1);
}

#[test]
#[ignore = "long"]
fn long_clients_of_six_nodes_notice_no_failover_and_no_migration() {
    fail_six_nodes(4);
}

fn fail_six_nodes(rounds: usize) {
    let directives = [format!("proxy-port {FREE_PORT}"), format!("proxy-timeout {PATIENT_MS}")];
    let mut nodes = Nodes::create_with(6, 1, &directives.each_ref().map(String::as_str));
    let master = |nodes: &Nodes| {
        nodes.await_whole();
        nodes.master_of(0, TAG)
    };
    let other_master = |nodes: &Nodes| {
        let source = master(nodes);
        nodes.masters(0).into_iter().find(|at| *at != source).expect("three masters")
    };
    for round in 0..rounds {
        let replica = nodes.replica_of(master(&nodes));
        faults::during(&nodes.list, || check(&mut nodes.client(replica), &["CLUSTER FAILOVER => OK"]));
        let paused = master(&nodes);
        faults::pause(&mut nodes.list, paused);
        let paused = master(&nodes);
        deposed_leader::writers_learn_the_outcome(&mut nodes.list, paused, "MOVED ");
        for fault in [faults::kill, faults::shut_down] {
            let victim = master(&nodes);
            fault(&mut nodes.list, victim);
            nodes.list[victim].restart();
        }
        faults::migrate(&nodes, other_master(&nodes));
        let target = other_master(&nodes);
        let victim = if round % 2 == 0 { master(&nodes) } else { target };
        faults::migrate_and_kill(&mut nodes, target, victim);
        nodes.list[victim].restart();
    }
}

/// Returns the index of the node that was killed last.
fn suffer_each_fault(trio: &mut Trio) -> usize {
    let [master, next, _] = roles(trio);
    faults::during(&trio.nodes, || faults::hand_over(trio, master, next));
    let master = trio.leader();
    faults::pause(&mut trio.nodes, master);
    assert!(faults::recovered_count(&trio.nodes) > 0, "the pause has hit no write");
    let master = trio.leader();
    deposed_leader::writers_learn_the_outcome(&mut trio.nodes, master, "READONLY ");
    let master = trio.leader();
    faults::kill(&mut trio.nodes, master);
    let survivors: Vec<&Server> = trio.others(master).into_iter().map(|at| &trio.nodes[at]).collect();
    assert!(survivors.iter().all(|node| counter(node, "proxy_uncertain_replies") == 0));
    master
}

fn restart(trio: &mut Trio, at: usize) {
    trio.nodes[at].restart();
    wait_for("three voters", || trio.all_vote().then_some(()));
}
