//! The table of metrics. To add a metric, add a row and run `cargo xtask fix`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use keyspace::DATABASE_COUNT;
use raft::Clock;
use shard::{Distribution, KeyCounts, Replica, ReplicaHost as _, Totals};

use super::metric::Source::{Always, Labelled, Optional};
use super::metric::{Metric, Sample, counter, gauge, histogram};
use crate::admin::health;
use crate::admin::readiness::assigned_and_unavailable_slots;
use crate::service::Service;

/// All metrics, under the headings of `docs/metrics.md`.
pub const METRICS: &[(&str, &[Metric])] = &[
    ("Server", SERVER),
    ("Clients", CLIENTS),
    ("Proxy", PROXY),
    ("Memory", MEMORY),
    ("Commands", COMMANDS),
    ("Keys", KEYS),
    ("Disk", DISK),
    ("Replication", REPLICATION),
];

/// The headings of the metrics about data, which a proxy-only node leaves out.
pub(super) const ABOUT_DATA: [&str; 2] = ["Keys", "Replication"];

const SERVER: &[Metric] = &[
    gauge(
        "cairn_build_info",
        "Always 1. The label has the server's version.",
        Labelled("version", |_| vec![(env!("CARGO_PKG_VERSION").to_owned(), 1.0)]),
    ),
    gauge(
        "cairn_uptime_seconds",
        "Time since the server started.",
        Always(|node| node.process.uptime_seconds(node.clock.wall_ms()) as f64),
    )
    .also("redis_uptime_in_seconds"),
    gauge("cairn_up", "1 if the node serves clients, 0 while it loads data.", Always(|node| node.is_serving().into()))
        .also("redis_up"),
    gauge(
        "cairn_certificate_expiry_seconds",
        "Time until the first of the node's TLS certificates expires; 0 once it has, infinite without TLS.",
        Always(|node| health::certificate_seconds(node).map_or(f64::INFINITY, |seconds| seconds as f64)),
    ),
];

const CLIENTS: &[Metric] = &[
    gauge("cairn_clients", "Connected clients.", Always(|node| node.clients.len() as f64))
        .also("redis_connected_clients"),
    gauge("cairn_clients_waiting", "Blocked clients.", Always(|node| load(&node.clients.waiting)))
        .also("redis_blocked_clients"),
    gauge(
        "cairn_clients_unauthenticated",
        "Connections that have not authenticated.",
        Always(|node| node.auth.unauthenticated.len() as f64),
    ),
    gauge("cairn_clients_max", "The value of maxclients.", Always(|node| node.config.current().maxclients as f64))
        .also("redis_config_maxclients"),
    counter("cairn_connections_total", "Accepted connections.", Always(|node| load(&node.clients.accepted)))
        .also("redis_connections_received_total"),
    counter("cairn_connections_rejected_total", "Rejected connections.", Always(|node| load(&node.clients.rejected)))
        .also("redis_rejected_connections_total"),
    counter("cairn_received_bytes_total", "Bytes received from clients.", Always(|node| node.stats.bytes_in() as f64))
        .also("redis_net_input_bytes_total"),
    counter("cairn_sent_bytes_total", "Bytes sent to clients.", Always(|node| node.stats.bytes_out() as f64))
        .also("redis_net_output_bytes_total"),
];

const PROXY: &[Metric] = &[
    gauge(
        "cairn_proxy_sources",
        "Members that report routes and users to the node, at most 3. Only on a proxy-only node.",
        Optional(|node| Some(node.control.upstream()?.source_count() as f64)),
    ),
    gauge(
        "cairn_proxy_only_nodes",
        "Proxy-only nodes that get their routes and users from the node. Only on a member.",
        Optional(|node| node.control.upstream().is_none().then(|| control::proxy_only_count(&node.control) as f64)),
    ),
    gauge(
        "cairn_proxy_stored_reply_bytes",
        "Bytes of replies that this node's replicas store for proxies.",
        Always(|node| node.reply_table_usage().1 as f64),
    ),
    counter(
        "cairn_proxy_recovered_requests_total",
        "Requests of this node's proxy whose outcome it recovered after a failure.",
        Always(|node| load(&node.proxy.request_ids.recovered)),
    ),
    counter(
        "cairn_proxy_transactions_total",
        "Transactions across shards that this node's proxy has completed.",
        Always(|node| load(&node.proxy.transactions.completed)),
    ),
    counter(
        "cairn_proxy_transaction_conflicts_total",
        "Attempts of such transactions that met a conflict and were repeated.",
        Always(|node| load(&node.proxy.transactions.conflicts)),
    ),
    counter(
        "cairn_proxy_grouped_transactions_total",
        "Such transactions that committed together with others on the same keys.",
        Always(|node| load(&node.proxy.transactions.grouped)),
    ),
    counter(
        "cairn_proxy_script_mispredictions_total",
        "Attempts of such transactions that were repeated because a reply to a script was mispredicted.",
        Always(|node| load(&node.proxy.transactions.mispredictions)),
    ),
    counter(
        "cairn_proxy_recovered_transactions_total",
        "Transactions that this node has finished without their proxy.",
        Always(|node| load(&node.proxy.transactions.recovered)),
    ),
    gauge(
        "cairn_proxy_prepared_transactions",
        "Transactions across shards that hold locks on this node's replicas.",
        Always(|node| node.transaction_locks().0 as f64),
    ),
    gauge(
        "cairn_proxy_oldest_lock_seconds",
        "Age of the oldest of these locks; 0 without any.",
        Always(|node| node.transaction_locks().1.as_secs_f64()),
    ),
    counter(
        "cairn_proxy_uncertain_replies_total",
        "Commands that this node's proxy answered with UNCERTAIN.",
        Always(|node| load(&node.proxy.request_ids.uncertain)),
    ),
    counter(
        "cairn_proxy_zone_reads_total",
        "Reads of this node's proxy that a replica in its zone answered.",
        Always(|node| load(&node.proxy.zone_reads)),
    ),
    counter(
        "cairn_proxy_zone_read_fallbacks_total",
        "Requests that such a replica did not answer, and that went to the master.",
        Always(|node| load(&node.proxy.zone_read_fallbacks)),
    ),
];

const MEMORY: &[Metric] = &[
    gauge(
        "cairn_memory_used_bytes",
        "Memory of the data, plus that of an empty server.",
        Always(|node| node.memory_usage().used_bytes() as f64),
    )
    .also("redis_memory_used_bytes"),
    gauge(
        "cairn_memory_resident_bytes",
        "Resident set size of the process. Absent if the system does not report it.",
        Optional(|node| node.memory_usage().resident_bytes.map(|bytes| bytes as f64)),
    )
    .also("redis_memory_used_rss_bytes"),
    gauge(
        "cairn_memory_max_bytes",
        "The value of maxmemory; 0 means no limit.",
        Always(|node| node.config.current().shard.maxmemory_bytes as f64),
    )
    .also("redis_memory_max_bytes"),
    gauge(
        "cairn_shard_memory_bytes",
        "Memory that counts against maxmemory, for each shard of which the node has a replica.",
        Labelled("shard", |node| by_shard(node, |replica| replica.shard.limits.memory.used_bytes())),
    ),
    gauge(
        "cairn_shard_memory_max_bytes",
        "The maxmemory of each of these shards; 0 means no limit.",
        Labelled("shard", |node| by_shard(node, |replica| replica.shard.limits.memory.limit_bytes())),
    ),
    gauge(
        "cairn_shard_memory_headroom_bytes",
        "Memory that each of these shards may still allocate; on its leader, the least of all voters.",
        Labelled("shard", |node| by_shard(node, |replica| replica.shard.limits.headroom.free_bytes())),
    ),
    gauge(
        "cairn_shard_cold_bytes",
        "The part of the data of each of these shards that is in the spill file, and not in memory.",
        Labelled("shard", |node| by_shard(node, |replica| replica.shard.limits.headroom.cold_bytes())),
    ),
    gauge(
        "cairn_resident_bytes",
        "The data of all shards that the node has in memory.",
        Always(|node| node.resident_and_cold_bytes().0 as f64),
    ),
    gauge(
        "cairn_resident_limit_bytes",
        "The node's maxmemory-resident; 0 means no limit.",
        Always(|node| node.config.current().resident_bytes_max as f64),
    ),
    gauge(
        "cairn_spill_file_bytes",
        "The length of the spill file.",
        Always(|node| node.stats.tiering.stats().file_bytes as f64),
    ),
    counter(
        "cairn_spills_total",
        "Values and chunks that were written to the spill file.",
        Always(|node| node.stats.tiering.stats().write_count as f64),
    ),
    counter(
        "cairn_cold_hits_total",
        "Reads of clients that have found a cold value, or a list or stream with cold chunks.",
        Always(|node| node.stats.tiering.cold_hit_count.load(Ordering::Relaxed) as f64),
    ),
    counter(
        "cairn_cold_loads_total",
        "Values and chunks that were read from the spill file, also for snapshots.",
        Always(|node| node.stats.tiering.stats().read_count as f64),
    ),
    counter(
        "cairn_cold_load_seconds_total",
        "The time that those reads have taken.",
        Always(|node| node.stats.tiering.stats().read_ns as f64 / 1e9),
    ),
];

const COMMANDS: &[Metric] = &[
    counter("cairn_commands_total", "Processed commands.", Always(|node| node.stats.commands() as f64))
        .also("redis_commands_processed_total"),
    histogram(
        "cairn_client_latency_seconds",
        "Time from the arrival of a command to its reply, with all waits for disks and other nodes. The commands of a pipeline \
         get the time of the whole pipeline. Blocking commands and WAIT are left out.",
        |node| node.stats.client_latency(),
    ),
    counter(
        "cairn_errors_total",
        "Error replies, by error code. A code appears with its first error.",
        Labelled("err", |node| node.stats.errors().into_iter().map(|(code, count)| (code, count as f64)).collect()),
    )
    .also("redis_errors_total"),
    counter(
        "cairn_command_calls_total",
        "Calls, by command. A command appears with its first call.",
        Labelled("cmd", |node| by_command(node, |total| total.calls as f64)),
    )
    .also("redis_commands_total"),
    counter(
        "cairn_command_seconds_total",
        "Execution time, by command.",
        Labelled("cmd", |node| by_command(node, |total| total.microseconds() as f64 / 1e6)),
    )
    .also("redis_commands_duration_seconds_total"),
    counter(
        "cairn_command_failures_total",
        "Failed and rejected calls, by command.",
        Labelled("cmd", |node| by_command(node, |total| (total.failed + total.rejected) as f64)),
    ),
];

const KEYS: &[Metric] = &[
    gauge(
        "cairn_keys",
        "Keys, by database. Empty databases other than db0 are absent.",
        Labelled("db", |node| by_database(node, |counts| counts.keys)),
    )
    .also("redis_db_keys"),
    gauge(
        "cairn_keys_expiring",
        "Keys with a TTL, by database.",
        Labelled("db", |node| by_database(node, |counts| counts.expiring)),
    )
    .also("redis_db_keys_expiring"),
    counter("cairn_key_hits_total", "Reads of a key that exists.", Always(|node| node.stats.hits() as f64))
        .also("redis_keyspace_hits_total"),
    counter("cairn_key_misses_total", "Reads of a key that does not exist.", Always(|node| node.stats.misses() as f64))
        .also("redis_keyspace_misses_total"),
    counter(
        "cairn_keys_expired_total",
        "Expired keys of the node's home shard.",
        Always(|node| load(&node.control.home().shard.stats.expired)),
    )
    .also("redis_expired_keys_total"),
    counter(
        "cairn_keys_evicted_total",
        "Evicted keys of all replicas on the node.",
        Always(|node| {
            node.control
                .replicas()
                .iter()
                .map(|replica| load(&replica.shard.limits.memory.evicted))
                .fold(0.0, |sum, count| sum + count)
        }),
    )
    .also("redis_evicted_keys_total"),
];

const DISK: &[Metric] = &[
    gauge(
        "cairn_disk_free_bytes",
        "Disk space that is left for data. Absent on a proxy-only node.",
        Optional(|node| Some(node.control.disk_space()?.free_bytes as f64)),
    ),
    histogram("cairn_sync_latency_seconds", "Time of each sync of the log, with its write.", |node| {
        Distribution::of([&node.stats.sync_latency])
    }),
    gauge(
        "cairn_backup_timestamp_seconds",
        "Unix time up to which the last complete backup reaches. Only on the nodes that a backup has read since their start.",
        Optional(|node| Some(load(&node.stats.backup_ms) / 1000.0).filter(|seconds| *seconds > 0.0)),
    ),
    gauge(
        "cairn_disk_full",
        "1 if a replica on the node refuses writes for lack of disk space.",
        Always(|node| node.control.replicas().iter().any(|replica| replica.shard.limits.disk.refuses_writes()).into()),
    ),
    gauge(
        "cairn_disk_failing",
        "1 if the disk hangs or cannot be written, or the files of the data directory were moved or deleted.",
        Always(|node| health::disk_fault(node).is_some().into()),
    ),
    gauge(
        "cairn_files_damaged",
        "1 while a snapshot or the log is damaged and not replaced yet.",
        Always(|node| health::damage(node).is_some().into()),
    ),
    gauge(
        "cairn_snapshot_running",
        "1 while the node takes a snapshot of its home shard.",
        Always(|node| (node.control.home().shard.snapshots.is_saving()).into()),
    ),
    gauge(
        "cairn_audit_failing",
        "1 if the audit log cannot be written.",
        Always(|node| node.auth.audit.is_failing().into()),
    ),
    counter(
        "cairn_audit_dropped_lines_total",
        "Lines that are missing from the audit log.",
        Always(|node| node.auth.audit.dropped() as f64),
    ),
];

const REPLICATION: &[Metric] = &[
    gauge(
        "cairn_slots_unavailable",
        "Slots whose shard has no leader or no majority, as this node sees it. Slots without an owner do not count.",
        Optional(|node| Some(assigned_and_unavailable_slots(node)?.1 as f64)),
    ),
    gauge(
        "cairn_cut_off",
        "1 if the node reaches no majority of the metadata group, or without a cluster, of its shard.",
        Always(|node| match node.control.cluster() {
            Some(_) => node.control.is_cut_off().into(),
            None => (!node.control.home().is_in_touch()).into(),
        }),
    ),
    counter(
        "cairn_leader_changes_total",
        "New leaders that the replicas on the node have seen, including the first after a start.",
        Always(|node| load(&node.stats.leader_changes)),
    ),
    histogram(
        "cairn_commit_latency_seconds",
        "Time from the proposal of a log entry to its commit, in the shards that the node leads.",
        |node| Distribution::of([&node.stats.commit_latency]),
    ),
    gauge(
        "cairn_leads",
        "1 if the node is the leader of its home shard.",
        Always(|node| node.control.home().leads().into()),
    ),
    gauge(
        "cairn_shards_led",
        "Shards of which the node is the leader.",
        Always(|node| node.control.replicas().iter().filter(|replica| replica.leads()).count() as f64),
    ),
    gauge(
        "cairn_in_touch",
        "1 if the node is in contact with a majority of its home shard, directly or through the leader.",
        Always(|node| node.control.home().is_in_touch().into()),
    ),
    gauge(
        "cairn_voters",
        "Voters of the node's home shard.",
        Always(|node| node.control.home().status().voters.len() as f64),
    ),
    gauge(
        "cairn_voters_silent",
        "Voters of the home shard that do not respond. Only on the shard's leader.",
        Optional(silent_voters),
    ),
    gauge(
        "cairn_shard_differs",
        "1 if a check has found that the node's replica of a shard differs from its master.",
        Labelled("shard", |node| by_shard(node, |replica| replica.shard.checks.differs().into())),
    ),
    gauge(
        "cairn_shard_check_timestamp_seconds",
        "When the replicas of a shard were last compared; 0 if never.",
        Labelled("shard", |node| {
            by_shard(node, |replica| replica.shard.checks.record().map_or(0, |record| record.time_ms / 1000))
        }),
    ),
    gauge(
        "cairn_shard_out_of_memory",
        "1 if the node leads a shard that refuses writes at maxmemory, or at the memory limit of a voter.",
        Labelled("shard", |node| by_shard(node, |replica| health::is_out_of_memory(replica).into())),
    ),
    gauge(
        "cairn_master_link_failing",
        "1 if the node cannot replicate from the server that REPLICAOF names.",
        Always(|node| health::source_failure(node).is_some().into()),
    ),
    gauge(
        "cairn_commit_index",
        "Index of the last committed Raft log entry of the home shard.",
        Always(|node| index(node.control.home().status().committed)),
    ),
    gauge(
        "cairn_applied_index",
        "Index of the last applied Raft log entry of the home shard.",
        Always(|node| index(node.control.home().status().applied)),
    ),
    gauge(
        "cairn_shard_stalled_seconds",
        "How long the node's replica of a shard has made no progress, because of a slow command; 0 below 5 seconds.",
        Labelled("shard", |node| {
            by_shard(node, |replica| replica.shard.stall(node.clock.monotonic_ns()).map_or(0, |stall| stall.seconds))
        }),
    ),
    gauge(
        "cairn_shards_underreplicated",
        "Shards that have too few working voters. Only in a cluster.",
        Optional(|node| Some(node.control.cluster()?.underreplicated_shards()? as f64)),
    ),
    gauge(
        "cairn_shards_in_one_place",
        "Shards with a majority of their voters in one zone or on one host. Only in a cluster.",
        Optional(|node| Some(node.control.cluster()?.shards_in_one_failure_domain()? as f64)),
    ),
];

fn load(counter: &AtomicU64) -> f64 {
    counter.load(Ordering::Relaxed) as f64
}

fn index(id: Option<raft::LogId>) -> f64 {
    id.map_or(0, |id| id.index) as f64
}

/// Builds one sample for each command that has been called or rejected.
fn by_command(node: &Service, value: fn(&Totals) -> f64) -> Vec<Sample> {
    let called =
        commands::counted_rows().zip(node.stats.totals()).filter(|(_, total)| total.calls > 0 || total.rejected > 0);
    called.map(|(spec, total)| (spec.name.to_ascii_lowercase(), value(&total))).collect()
}

/// Builds one sample for each open replica, with the short id of its shard.
fn by_shard(node: &Service, value: impl Fn(&Replica) -> u64) -> Vec<Sample> {
    let sample = |replica: &Arc<Replica>| {
        Some((admin_api::short_id(&replica.group()?.id().to_string()).to_owned(), value(replica) as f64))
    };
    node.control.replicas().iter().filter_map(sample).collect()
}

/// Builds one sample for database 0 and for each other database with keys. Each sample is the sum over the local
/// replicas that clients see.
fn by_database(node: &Service, value: fn(KeyCounts) -> usize) -> Vec<Sample> {
    let served: Vec<_> = node.control.served().iter().map(|replica| replica.shard.applied.summary()).collect();
    let sample = |database: usize| {
        let counts = || served.iter().map(|summary| summary.databases[database]);
        let is_shown = database == 0 || counts().any(|counts| counts.keys > 0);
        is_shown.then(|| (format!("db{database}"), counts().map(value).sum::<usize>() as f64))
    };
    (0..DATABASE_COUNT).filter_map(sample).collect()
}

fn silent_voters(node: &Service) -> Option<f64> {
    let home = node.control.home();
    home.leads().then(|| home.status().voters.iter().filter(|(replica, _)| !home.hears(**replica)).count() as f64)
}
