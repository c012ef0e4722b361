//! Standalone clients on `proxy-port`. A command runs exactly once and gets its reply, whatever happens to the master.
//!
//! ```text
//! blocking         blocked clients that leave, and when the others are served
//! cluster          a cluster that looks like one server
//! deposed_leader   on the normal port: a master that is replaced while it has writes in flight
//! failover         masters that are killed, paused or hand over, and slots that migrate, under load
//! large_replies    replies that exceed the limits of their client
//! no_majority      proxy-timeout and disconnect-when-unavailable
//! one_server       databases, CONFIG, SCAN and loaded scripts are those of one server
//! pipeline_order   which commands of a pipeline wait for those on other shards
//! pipelines        MULTI and PUBLISH in a pipeline share log entries
//! pubsub           subscriber counts, sharded channels and keyspace notifications of the whole cluster
//! statistics       SLOWLOG, INFO commandstats, MONITOR and hot keys cover the commands of proxy clients
//! stored_replies   replies that are lost with their master; when they are freed; scripts that imitate errors
//! task_queues      task queues and Django while masters are killed and slots migrate
//! three_servers    without a cluster, the proxy port of every node behaves like the master
//! tracking         client-side caching for the keys of all shards
//! transactions     commands, MULTI and scripts whose keys are on several shards
//!
//! faults           what the tests do to the nodes
//! workloads        clients that never retry, and check every reply
//! ```

mod blocking;
mod cluster;
mod deposed_leader;
mod failover;
mod faults;
mod large_replies;
mod no_majority;
mod one_server;
mod pipeline_order;
mod pipelines;
mod pubsub;
mod statistics;
mod stored_replies;
mod task_queues;
mod three_servers;
mod tracking;
mod transactions;
mod workloads;
mod zone_reads;

use crate::cluster::proxy_only;
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for, wire};

/// A `proxy-timeout` that no failover reaches, even on a busy machine.
const PATIENT_MS: &str = "30000";

/// A hash tag of each master of [`cluster_with_sidecar`], in the order of the nodes.
const KEYS: [&str; 3] = ["{b}", "{c}", "{a}"];

/// Three masters with proxy ports and these directives, and a proxy-only node.
fn cluster_with_sidecar(directives: &[&str]) -> (Nodes, Server) {
    let (port, timeout) = (format!("proxy-port {FREE_PORT}"), format!("proxy-timeout {PATIENT_MS}"));
    let nodes = Nodes::create_with(3, 0, &[&[&port[..], &timeout], directives].concat());
    let sidecar = proxy_only::start(&[nodes.list[2].port], &["--proxy-timeout", PATIENT_MS]);
    (nodes, sidecar)
}

/// Migrates the slot of a key to the node at this index, and waits until all nodes show that.
fn migrate_slot(nodes: &Nodes, key: &str, target: usize) {
    let mut source = nodes.client(nodes.master_of(target, key));
    let slot = source.run(&format!("CLUSTER KEYSLOT {key}")).text();
    check(&mut source, &[format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {} => OK", nodes.id(target))]);
    wait_for("a migrated slot", || (0..nodes.list.len()).all(|at| nodes.master_of(at, key) == target).then_some(()));
}

/// Three voters without a cluster, each with a proxy port.
pub(crate) fn trio() -> Trio {
    trio_of(crate::harness::server::CAIRN)
}

fn trio_of(program: &'static str) -> Trio {
    let trio = Trio::start_program(program, &["--proxy-port", FREE_PORT, "--proxy-timeout", PATIENT_MS]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    trio
}

/// The indexes of the master and of its two replicas.
fn roles(trio: &Trio) -> [usize; 3] {
    let master = trio.leader();
    [master, (master + 1) % 3, (master + 2) % 3]
}

/// A connection to the proxy port of a node.
fn proxied(node: &Server) -> Client {
    Client::connect(node.proxy_port())
}

/// A numeric field of INFO.
fn counter(node: &Server, field: &str) -> u64 {
    node.info(field).parse().expect("a number")
}

/// Sends a blocking command through the proxy port of `entry`, and waits until it blocks on `master`. No other
/// client may be waiting for its key.
fn block(entry: &Server, master: &Server, line: &str) -> Client {
    let (before, mut client) = (counter(master, "total_blocking_keys"), proxied(entry));
    send(&mut client, &[line]);
    wait_for("a blocked client", || (counter(master, "total_blocking_keys") > before).then_some(()));
    client
}

/// Sends commands as one pipeline. Spaces separate the words of a command, except between double quotes.
fn send(client: &mut Client, lines: &[impl AsRef<str>]) {
    let mut bytes = Vec::new();
    for line in lines {
        let mut words = Vec::new();
        for (at, part) in line.as_ref().split('"').enumerate() {
            if at % 2 == 0 {
                words.extend(part.split_whitespace().map(str::as_bytes));
            } else {
                words.push(part.as_bytes());
            }
        }
        bytes.extend(wire::encode(&words));
    }
    client.send(&bytes).expect("the server reads");
}

/// Reads a reply, as text: an array is `[a b]`, and an error begins with `-`.
#[track_caller]
fn receive(client: &mut Client) -> String {
    fn show(value: &Value) -> String {
        match value {
            Value::Array(_) | Value::Set(_) | Value::Map(_) => {
                format!("[{}]", value.elements().iter().map(show).collect::<Vec<_>>().join(" "))
            }
            Value::Error(text) => format!("-{text}"),
            _ => value.text(),
        }
    }
    show(&client.reply().expect("a reply"))
}

/// Runs a pipeline. Each step has the form `command => reply`, in the notation of [`send`] and [`receive`].
#[track_caller]
fn check(client: &mut Client, steps: &[impl AsRef<str>]) {
    let (lines, replies): (Vec<&str>, Vec<&str>) =
        steps.iter().map(|step| step.as_ref().split_once(" => ").expect("a command and its reply")).unzip();
    send(client, &lines);
    for (line, reply) in lines.into_iter().zip(replies) {
        assert_eq!(receive(client), reply, "{line}");
    }
}
