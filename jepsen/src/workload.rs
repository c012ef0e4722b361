//! What the clients of a run do, and what must hold for what they see.
//!
//! A workload is one file in `workload/` and one row in [`ALL`]. Most keys are written for a few seconds, their
//! *generation*, and then only read. So their histories and values stay short, and late readers notice writes that were
//! lost afterwards.

mod bank;
mod cold_registers;
mod compare_and_set;
mod counter;
mod expiry;
mod fresh_reads;
mod json;
mod list_append;
mod lock;
mod queue;
mod read_write;
mod registers;
mod replica_reads;
mod search;
mod set;
mod stream_groups;
mod through;
mod transaction;

use std::time::Duration;

use crate::access::Access;
use crate::check::{Checked, WrongClocks};
use crate::client::Client;
use crate::cluster::Cluster;
use crate::history::Operation;
use crate::network::HOSTS;
use crate::problem::Outcome;
use crate::view::TAGS;
use crate::{edn, tls};
use through::Through;

/// All workloads.
pub(crate) const ALL: &[&dyn Workload] = &[
    &registers::Registers,
    &compare_and_set::CompareAndSet,
    &list_append::ListAppend,
    &read_write::ReadWrite,
    &bank::Bank,
    &set::Set,
    &queue::Queue,
    &stream_groups::StreamGroups,
    &lock::Lock,
    &counter::Counter,
    &expiry::Expiry,
    &replica_reads::ReplicaReads,
    &fresh_reads::FreshReads,
    &cold_registers::ColdRegisters,
    &json::Json,
    &search::Search,
    &Through("proxy-counter", Access::Proxy, &counter::Counter),
    &Through("proxy-queue", Access::Proxy, &queue::Queue),
    &Through("proxy-bank", Access::Proxy, &bank::Bank),
    &Through("proxy-list-append", Access::Proxy, &list_append::ListAppend),
    &Through("sentinel-registers", Access::Sentinel, &registers::Registers),
    &Through("tls-registers", Access::Tls, &registers::Registers),
];

/// How long a key is written.
const GENERATION: Duration = Duration::from_secs(4);
/// The percentage of turns that read a key that is no longer written.
const LATE_READS: u64 = 10;

/// The operations that clients send, and the checker for their history.
pub(crate) trait Workload: Sync {
    /// Its name for `--workload`.
    fn name(&self) -> &'static str;

    /// How its clients reach the data.
    fn access(&self) -> Access {
        Access::Cluster
    }

    /// Whether it relies on something that a stock Redis Cluster lacks.
    fn needs_cairn(&self) -> bool {
        false
    }

    /// The flags that it needs on a node. They affect all workloads, so one with flags runs only if it is named.
    fn flags(&self, _node: usize) -> Vec<String> {
        Vec::new()
    }

    /// Whether [`Self::read_last`] changes nothing and does not depend on the time, so that it can read a backup.
    fn reads_backups(&self) -> bool {
        true
    }

    /// Whether a read of several keys must see them at one moment of real time.
    fn orders_across_keys(&self) -> bool {
        false
    }

    /// One turn of a client on keys with this hash tag: an operation, or a few that belong together. The client records
    /// them.
    fn turn(&self, client: &mut Client, tag: &str);

    /// Does the final read of a key, once every node is healthy again. Returns false if a read has failed; the caller
    /// then retries.
    fn read_last(&self, client: &mut Client, key: &str) -> bool;

    /// Checks its part of a history, which is sorted by the time of sending.
    fn check(&self, history: &[&Operation], clocks: &WrongClocks) -> Checked;

    /// Its part of a history for Knossos or elle-cli, if one of them has a model for it.
    fn edn(&self, _history: &[&Operation]) -> Vec<edn::File> {
        Vec::new()
    }
}

/// Fails with the reason if this machine or server does not support a workload.
pub(crate) fn check(workload: &dyn Workload, cluster: &Cluster) -> Outcome {
    match workload.access() {
        Access::Cluster if !workload.needs_cairn() => Ok(()),
        Access::Tls => tls::check(cluster),
        _ => cluster.expect_cairn(),
    }
}

/// The workloads of a run that names none.
pub(crate) fn defaults() -> Vec<&'static dyn Workload> {
    ALL.iter().copied().filter(|workload| workload.flags(0).is_empty()).collect()
}

/// Gives the nodes the flags of these workloads, and makes them open their ports.
pub(crate) fn prepare(workloads: &[&dyn Workload], cluster: &mut Cluster) -> Outcome {
    for (node, extras) in cluster.extras.iter_mut().enumerate() {
        extras.arguments.extend(workloads.iter().flat_map(|workload| workload.flags(node)));
    }
    for access in Access::ALL.into_iter().filter(|access| workloads.iter().any(|workload| workload.access() == *access))
    {
        let Some(flag) = access.flag() else { continue };
        for node in 0..HOSTS {
            let port = access.address(cluster.network.address(node)).port();
            cluster.extras[node].arguments.extend([flag.to_owned(), port.to_string()]);
        }
        if access == Access::Tls {
            tls::prepare(cluster)?;
        }
    }
    Ok(())
}

/// One of the keys that a transaction on `prefix` uses. They share a slot, except for a proxy client.
fn member_key(client: &Client, prefix: &str, number: usize) -> String {
    match client.access {
        Access::Proxy => spread_key(prefix, number),
        _ => format!("{prefix}:{number}"),
    }
}

/// A key that belongs to `prefix`. Consecutive numbers have different slots, and in a new cluster different shards.
fn spread_key(prefix: &str, number: usize) -> String {
    format!("{}:{{{}}}:{number}", prefix.replace(['{', '}'], ""), TAGS[number % TAGS.len()].0)
}

/// The key of the client's workload that is written now.
fn current_key(client: &Client, tag: &str) -> String {
    format!("{}:{}:{{{tag}}}", client.workload, generation(client))
}

/// Occasionally returns a key that is no longer written, for a late read.
fn maybe_earlier_key(client: &mut Client, tag: &str) -> Option<String> {
    let now = generation(client);
    let is_due = now > 0 && client.random.below(100) < LATE_READS;
    is_due.then(|| format!("{}:{}:{{{tag}}}", client.workload, client.random.below(now)))
}

/// The key of a workload that has no generations.
fn lasting_key(client: &Client, tag: &str) -> String {
    format!("{}:{{{tag}}}", client.workload)
}

fn generation(client: &Client) -> u64 {
    client.now().as_secs() / GENERATION.as_secs()
}

/// The kinds of anomalies that a workload finds in a history of [`crate::history::from_lines`].
#[cfg(test)]
fn kinds(workload: &dyn Workload, lines: &[&str]) -> Vec<&'static str> {
    workload.check(&crate::history::from_lines(lines).iter().collect::<Vec<_>>(), &WrongClocks::default()).kinds
}
