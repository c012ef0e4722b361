//! The problems that only a node itself can see: those of its disk, its replicas, its link to a master and its
//! certificates. The status, the metrics and the readiness check share them.

pub(crate) mod announced;
mod availability;
mod next_start;
mod second_master;
mod sentinels;
mod warnings;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use admin_api::{Problem, Warning, short_id};
use platform::TLS_FILES_STATUS;
use raft::{Clock as _, DiskFault, Group};
use shard::{Replica, RunningScripts};

use crate::service::Service;
pub(super) use availability::needed_nodes;
pub(super) use next_start::NextStart;
pub(super) use second_master::advice_while_empty;
pub(super) use sentinels::needed_by_sentinels;
pub(super) use warnings::warnings;

/// With less headroom a shard refuses ordinary writes.
const HEADROOM_BYTES_MIN: u64 = 64 << 10;
/// A node retries a failed accept(2) several times within this time.
const ACCEPT_FAILURE_MS: u64 = 3000;
/// A script outside of the log is reported after this time, as a shard that makes no progress is.
const LONG_SCRIPT_NS: u64 = 5_000_000_000;
/// A shorter pause is over before an operator could react.
const LONG_PAUSE: Duration = Duration::from_secs(10);

/// Lists the node's problems. Each text continues a sentence that begins with the node's address, and `NODE` in the
/// advice stands for that address.
pub(super) fn problems(node: &Service) -> Vec<Problem> {
    let replicas = node.control.replicas();
    let leads = replicas.iter().any(|replica| replica.leads() && replica.is_in_touch());
    let mut found = Vec::from_iter(disk_fault(node).map(|fault| of_disk(&fault, leads)));
    if found.is_empty() && node.control.groups().iter().any(Group::is_too_slow_to_vote) {
        let advice = "relieve or replace the disk, or raise election-timeout-ms on all nodes";
        found.push(problem("disk", "has a disk that syncs too slowly for an election".to_owned(), advice));
    }
    if found.is_empty() && replicas.iter().any(|replica| replica.has_failed_snapshot()) {
        let advice = "its log names the cause. Repair that, and the node tries again";
        found.push(problem("disk", "cannot write a snapshot".to_owned(), advice));
    }
    if node.stats.tiering.is_stuck() && !node.control.is_loaded() {
        let text = "cannot load its data, because it cannot write its cold values to the disk".to_owned();
        found.push(problem("disk", text, "free space there; its log names the cause"));
    }
    if damage(node).is_some() {
        let advice =
            "do not stop it: it writes the file anew from memory, and its log names the file. Then check the disk";
        found.push(problem("damage", "has a damaged file".to_owned(), advice));
    }
    if node.control.groups().iter().any(Group::holds_lost_writes) {
        let advice = "stop that node, and save its copy with `cairn-admin recover --dir DIR --output BACKUP`. Then start it with an empty dir";
        found.push(problem("damage", "has writes that its master has lost".to_owned(), advice));
    }
    found.extend(of_failed_rescue(node));
    found.extend(replicas.iter().filter_map(of_replica));
    found.extend(replicas.iter().filter_map(|replica| availability::of_availability(node, replica)));
    let conflict = second_master::of_rival(node).or_else(|| sentinels::of_second_master(node));
    // REPLICAOF ends a conflict, so the operator has to see why it fails.
    let source = of_source(node).filter(|_| conflict.is_none() || source_failure(node).is_some());
    found.extend(conflict.into_iter().chain(source));
    found.extend(second_master::of_other_cluster(node));
    if leads && is_paused(node) {
        let paused =
            problem("member", "holds back writes after CLIENT PAUSE".to_owned(), "wait, or send CLIENT UNPAUSE");
        found.push(Problem { is_outage: true, allows_restart: true, ..paused });
    }
    if let Some(advice) = why_no_connections(node) {
        let full = problem("member", "accepts no more connections".to_owned(), advice);
        found.push(Problem { is_outage: leads, allows_restart: true, ..full });
    }
    found.extend(of_script_across_shards(node));
    // The hello messages of Sentinels wait for a disk that hangs.
    if disk_fault(node) != Some(DiskFault::Stalled) {
        found.extend(sentinels::problems(node));
    }
    found.extend(of_tls_files(node));
    found.extend(of_missing_replicas(node));
    found.extend(of_two_nodes(node));
    found.extend(of_former_secret(node));
    if leads && !node.config.users().has_writer() {
        let closed = problem("member", "has no user that may write".to_owned(), "allow one with ACL SETUSER");
        found.push(Problem { is_outage: true, allows_restart: true, ..closed });
    }
    if let Some(address) = control::held_back_address(&node.control) {
        let text = format!("is set to announce the address of {address}, and takes it once that node stops");
        found.push(problem("member", text, "correct its cluster-announce-ip, -port, -tls-port or -bus-port"));
    }
    if certificate_seconds(node) == Some(0) {
        let advice = "renew it: new TLS connections fail. `INFO tls` there shows which one; remove it if it is a CA that nobody uses";
        let expired = problem("certificate", "has an expired certificate".to_owned(), advice);
        found.push(Problem { is_outage: true, allows_restart: true, ..expired });
    }
    found
}

fn of_failed_rescue(node: &Service) -> Option<Problem> {
    let text = format!(
        "may have writes that a recovery has lost, and cannot save them: {}",
        control::failed_rescue(&node.control)?
    );
    Some(problem(
        "disk",
        text,
        "free space there, and it tries again. To give those writes up, start it with an empty dir",
    ))
}

/// A server that is meant to have replicas, and is the only member of its shard.
fn of_missing_replicas(node: &Service) -> Option<Problem> {
    let (text, advice) = match control::lost_last_replica(&node.control) {
        Some(address) => (
            format!("has lost its last replica, {address}"),
            "start that replica, or add another one. If NODE is meant to run alone, restart it",
        ),
        None if control::awaits_initial_members(&node.control) => (
            "has no replicas, because its other initial-members have not joined".to_owned(),
            "if they are running, ask them for the status first: they may have a master of their own. Otherwise start \
             them with an empty dir; if they may have later writes, first save those with `cairn-admin recover --dir \
             DIR --output BACKUP`. If NODE is meant to run alone, restart it without initial-members",
        ),
        None => return None,
    };
    Some(Problem { allows_restart: true, ..problem("member", text, advice) })
}

/// A group has an odd number of voters, so two nodes give each shard only one. The metadata group's leader reports it.
fn of_two_nodes(node: &Service) -> Option<Problem> {
    let cluster = node.control.cluster().filter(|cluster| cluster.meta().is_some_and(|meta| meta.status().leads()))?;
    cluster.topology().filter(|topology| topology.staying_count() == 2 && topology.replication_factor() > 1)?;
    let text = "is one of only two nodes, so each shard has one voter, and cannot fail over".to_owned();
    Some(Problem { allows_restart: true, ..problem("member", text, "add a third node") })
}

/// A server that follows Redis or Valkey takes no writes, and its copy is asynchronous.
fn of_source(node: &Service) -> Option<Problem> {
    let source = node.replication.following.source()?;
    let address = &source.address;
    let found = match source.failure() {
        Some(why) if node.control.home().shard.awaits_first_copy() => {
            let advice = format!(
                "{why}; check the master, masteruser and masterauth. If another server is the master now, send NODE REPLICAOF with that address"
            );
            problem("member", format!("cannot replicate from {address}, and has no data yet"), &advice)
        }
        Some(why) => {
            let advice = format!(
                "{why}; check the master, masteruser and masterauth, and repeat REPLICAOF after a halt. Or send REPLICAOF NO ONE"
            );
            problem("member", format!("cannot replicate from {address}, and takes no writes"), &advice)
        }
        None => {
            let advice = "send it REPLICAOF NO ONE once it is to take over";
            problem("member", format!("replicates from {address}, so clients cannot write"), advice)
        }
    };
    Some(Problem { allows_restart: true, is_outage: source.failure().is_some(), ..found })
}

/// Such a script locks what it reads once a write has conflicted with it. No shard sees a stall, because none runs it.
fn of_script_across_shards(node: &Service) -> Option<Problem> {
    let (client, kill) = long_script(node, &node.proxy.scripts)?;
    let text = format!("runs a slow script across shards for client {client}, which may hold back writes");
    Some(problem("stall", text, &format!("wait up to 30 seconds, or send `{kill}` to its proxy port")))
}

/// The client of a script that has run for long, and the command that ends the script.
fn long_script(node: &Service, scripts: &RunningScripts) -> Option<(u64, &'static str)> {
    let begun_ns = node.clock.monotonic_ns().checked_sub(LONG_SCRIPT_NS)?;
    let script = scripts.begun_by(begun_ns).into_iter().next()?;
    Some((script.client, if script.is_function { "FUNCTION KILL" } else { "SCRIPT KILL" }))
}

fn of_tls_files(node: &Service) -> Option<Problem> {
    let (_, status) = (node.process.certificates)().into_iter().find(|(name, _)| *name == TLS_FILES_STATUS)?;
    let (text, advice) = match status.as_str() {
        "err" => (
            "could not start again, because its TLS files do not load or are not valid today",
            "repair the file that its log names",
        ),
        "untrusted" if !node.control.stands_alone() => (
            "could not reconnect to other nodes, because none of its CAs has signed its certificate, or that is revoked",
            "correct tls-ca-cert-file or tls-cert-file there",
        ),
        _ => return None,
    };
    Some(problem("certificate", text.to_owned(), advice))
}

/// Reports a peer that has only this node's former secret. A restart forgets that secret, unless `cluster-secret-old`
/// has it.
pub(super) fn of_former_secret(node: &Service) -> Option<Problem> {
    let (text, advice) = match () {
        () if !node.config.current().cluster_secret_old.is_empty() => return None,
        () if node.control.has_peer_with_old_secret() => (
            "has a sidecar or Sentinel with the former secret, which could not connect after a restart",
            "restart the sidecars and Sentinels with the new cluster-secret",
        ),
        () if node.control.links().iter().any(|link| link.is_outgoing && link.has_old_secret) => (
            "has a secret that other nodes lack, and could not connect to them after a restart",
            "give all nodes the same cluster-secret, or masterauth: `cairn-admin set cluster-secret SECRET --save`",
        ),
        () => return None,
    };
    Some(problem("member", text.to_owned(), advice))
}

pub(super) fn is_paused(node: &Service) -> bool {
    node.pause.length(&node.clock).is_some_and(|length| length >= LONG_PAUSE)
}

/// The advice for a node that refuses new clients.
pub(super) fn why_no_connections(node: &Service) -> Option<&'static str> {
    if node.clients.len() >= node.config.current().maxclients as usize {
        return Some("close idle clients, or raise maxclients");
    }
    lacks_descriptors(node).then_some("raise its limit of open files; see its log")
}

fn lacks_descriptors(node: &Service) -> bool {
    node.clock.wall_ms().abs_diff(node.clients.accept_failed_ms.load(Ordering::Relaxed)) < ACCEPT_FAILURE_MS
}

/// Whether a replica could not take over now, or would not after a restart.
pub(super) fn is_impaired(group: &Group, replica: Option<&Arc<Replica>>) -> bool {
    let cannot_serve = |replica: &Arc<Replica>| {
        replica.shard.limits.disk.is_full() || replica.shard.checks.is_fenced() || replica.is_building_indexes()
    };
    group.disk_fault().is_some() || group.is_too_slow_to_vote() || replica.is_some_and(cannot_serve)
}

pub(crate) fn disk_fault(node: &Service) -> Option<DiskFault> {
    node.control.groups().first()?.disk_fault()
}

/// The error of a read that has found damage which is not repaired yet.
pub(crate) fn damage(node: &Service) -> Option<String> {
    node.control.groups().iter().find_map(Group::damage).map(|damage| damage.error)
}

/// Why a start would not find the data that this node has in memory.
pub(crate) fn lost_files(node: &Service) -> Option<String> {
    match disk_fault(node) {
        Some(DiskFault::Moved(path)) => Some(format!("{path} was moved, replaced or deleted")),
        Some(DiskFault::Damaged(why)) => Some(why),
        _ => damage(node),
    }
}

/// Whether a leader refuses writes that add data, for lack of memory.
pub(crate) fn is_out_of_memory(replica: &Replica) -> bool {
    let shard = &replica.shard;
    replica.leads()
        && shard.applied.serves_any()
        && (shard.limits.memory.is_full() || shard.limits.headroom.voter_free_bytes() < HEADROOM_BYTES_MIN)
}

/// The server that REPLICAOF names, and why the link to it is down.
pub(crate) fn source_failure(node: &Service) -> Option<(String, String)> {
    let source = node.replication.following.source()?;
    Some((source.address.to_string(), source.failure()?))
}

/// The time until the first of the node's certificates expires; `None` without TLS.
pub(crate) fn certificate_seconds(node: &Service) -> Option<u64> {
    let facts = (node.process.certificates)();
    let loaded = facts.as_chunks().0.iter().filter(|[(_, serial), _]| serial != "none");
    loaded.filter_map(|[_, (_, seconds)]| seconds.parse().ok()).min()
}

fn of_disk(fault: &DiskFault, leads: bool) -> Problem {
    let or_start_empty = |repair: &str| {
        format!(
            "{repair}; otherwise stop the node once `ok-to-stop` agrees, and start it with an empty dir. If it has no \
             replicas, keep the dir"
        )
    };
    let (text, advice) = match fault {
        DiskFault::Stalled => ("has a disk that does not answer".to_owned(), or_start_empty("repair the disk")),
        DiskFault::Unwritable(why) => (
            format!("cannot write to its data directory: {why}"),
            or_start_empty("free space or inodes, or repair the disk or the permissions"),
        ),
        DiskFault::Damaged(why) => (
            format!("could not start again, because {why}"),
            "start the node with an empty dir once `ok-to-stop` agrees; if no other node has a sound copy, first save its \
             data with `cairn-admin backup`. Then check the disk"
                .to_owned(),
        ),
        DiskFault::Unverified(why) => (
            format!(
                "may not start again: another program may have changed raft/db, and no copy can verify that: {why}"
            ),
            or_start_empty("remove that cause, such as a lack of space for a copy, and the node verifies raft/db by itself"),
        ),
        DiskFault::Moved(path) => (
            format!("has lost {path}, which was moved, replaced or deleted"),
            "keep the node running, and put it back; a copy will not do. Otherwise run `cairn-admin replace`, or start the \
             node with an empty dir once `ok-to-stop` agrees; if no other node has a sound copy, first copy its data to \
             another server with `cairn-admin import`. SIGTERM saves its keys"
                .to_owned(),
        ),
    };
    let still_serves = matches!(fault, DiskFault::Unwritable(_) | DiskFault::Unverified(_));
    Problem { is_outage: leads && !still_serves, ..problem("disk", text, &advice) }
}

fn of_replica(replica: &Arc<Replica>) -> Option<Problem> {
    let id = replica.group()?.id().to_string();
    let (shard, checks) = (short_id(&id), &replica.shard.checks);
    let found = if checks.differs() {
        let (reference, advice) = match (replica.leads(), checks.is_fenced()) {
            (true, _) => (
                "the last check",
                "`cairn-admin check` compares it with its replicas; without any, compare it with a backup",
            ),
            (false, true) => (
                "its master, and serves nothing",
                "`cairn-admin check` names the keys. To replace the copy: `cairn-admin resync NODE`",
            ),
            (false, false) => (
                "its master",
                "`cairn-admin check` names the keys: compare them yourself, because the master may be wrong, and so is any new copy of it. If it is wrong: `cairn-admin failover --to NODE`, and the new master checks again. If the master is right: write those keys again and check, or `cairn-admin resync NODE`",
            ),
        };
        problem("damage", format!("has a copy of shard {shard} that differs from {reference}"), advice)
    } else if is_out_of_memory(replica) {
        let (limit, advice) = match replica.shard.limits.memory.is_full() {
            true => ("maxmemory", "delete keys, raise maxmemory, or choose a maxmemory-policy that evicts"),
            false => (
                "the memory limit of one of its nodes",
                "delete keys, drop a search index, or give the nodes more memory; `CLIENT LIST` shows in tot-mem whether clients hold it",
            ),
        };
        let full = problem("memory", format!("refuses writes: shard {shard} has reached {limit}"), advice);
        Problem { is_outage: true, allows_restart: true, ..full }
    } else if replica.is_building_indexes() {
        let work =
            if replica.shard.data.is_loading_snapshot() { "loading a snapshot" } else { "building the search indexes" };
        problem("member", format!("is {work} of shard {shard}"), "wait")
    } else {
        return None;
    };
    Some(Problem { shard: id, ..found })
}

fn problem(topic: &str, text: String, advice: &str) -> Problem {
    Problem { topic: topic.to_owned(), text, advice: advice.to_owned(), ..Problem::default() }
}

fn warning(directive: &str, text: String, advice: &str) -> Warning {
    Warning { directive: directive.to_owned(), text, advice: advice.to_owned(), nodes: Vec::new() }
}
