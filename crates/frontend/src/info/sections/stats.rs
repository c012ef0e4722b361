//! The sections Stats, Commandstats, Errorstats, Latencystats, Keyspace and Search of INFO: what the node has counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use commands::Subscribed;
use keyspace::DATABASE_COUNT;
use raft::Clock;
use shard::IndexStats;

use super::{Asker, Lines};
use crate::service::Service;

pub(super) fn stats(node: &Service, lines: &mut Lines) {
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let stats = &node.stats;
    let [commands, bytes_in, bytes_out] = stats.rates(node.clock.wall_ms()).per_second;
    lines.add("total_connections_received", count(&node.clients.accepted));
    lines.add("total_commands_processed", stats.commands());
    lines.write(format_args!("instantaneous_ops_per_sec:{commands:.0}\r\n"));
    lines.add("total_net_input_bytes", stats.bytes_in());
    lines.add("total_net_output_bytes", stats.bytes_out());
    lines.write(format_args!("instantaneous_input_kbps:{:.2}\r\n", bytes_in / 1024.0));
    lines.write(format_args!("instantaneous_output_kbps:{:.2}\r\n", bytes_out / 1024.0));
    lines.add("rejected_connections", count(&node.clients.rejected));
    lines.add("expired_keys", count(&node.control.home().shard.stats.expired));
    lines.add("expired_fields", count(&node.control.home().shard.stats.expired_fields));
    let replicas = node.control.replicas();
    lines.add("evicted_keys", replicas.iter().map(|replica| count(&replica.shard.limits.memory.evicted)).sum::<u64>());
    lines.add("evicted_clients", count(node.clients.evicted()));
    lines.add("evicted_scripts", node.control.home().shard.usage().evicted_script_count);
    let (exceeded_ms, present_ms) = node.control.home().shard.limits.memory.exceeded_ms(node.clock.monotonic_ns());
    lines.add("total_eviction_exceeded_time", exceeded_ms);
    lines.add("current_eviction_exceeded_time", present_ms);
    lines.add("keyspace_hits", stats.hits());
    lines.add("keyspace_misses", stats.misses());
    lines.add("pubsub_channels", node.notifier.subscriber_index.name_count(Subscribed::Channel));
    lines.add("pubsub_patterns", node.notifier.subscriber_index.name_count(Subscribed::Pattern));
    lines.add("pubsubshard_channels", node.notifier.subscriber_index.name_count(Subscribed::ShardedChannel));
    let tracked = node.notifier.tracking.totals();
    lines.add("tracking_total_keys", tracked.keys);
    lines.add("tracking_total_items", tracked.items);
    lines.add("tracking_total_prefixes", tracked.prefixes);
    lines.add("latest_fork_usec", 0);
    lines.add("total_forks", 0);
    // MIGRATE opens a new connection each time.
    lines.add("migrate_cached_sockets", 0);
    lines.add("total_error_replies", count(&stats.error_count));
    lines.add("total_reads_processed", stats.reads());
    lines.add("total_writes_processed", stats.writes());
    lines.add("io_threaded_reads_processed", stats.reads());
    lines.add("io_threaded_writes_processed", stats.writes());
    lines.add("sync_full", count(&node.replication.consumers.full));
    lines.add("sync_partial_ok", count(&node.replication.consumers.resumed));
    lines.add("sync_partial_err", count(&node.replication.consumers.refused));
    node.auth.acl_log.counts().into_iter().for_each(|(name, count)| lines.add(name, count));
    lines.add("client_query_buffer_limit_disconnections", count(&node.clients.over_query_limit));
    lines.add("client_output_buffer_limit_disconnections", count(&node.clients.over_output_limit));
}

pub(super) fn command_stats(node: &Service, lines: &mut Lines) {
    for (spec, total) in commands::counted_rows().zip(node.stats.totals()) {
        if total.calls == 0 && total.rejected == 0 {
            continue;
        }
        let counts = [total.calls, total.microseconds(), total.rejected, total.failed];
        lines.text.push_str(&proxy::command_stats::line(&spec.name.to_ascii_lowercase(), counts));
    }
}

pub(super) fn error_stats(node: &Service, lines: &mut Lines) {
    for (word, count) in node.stats.errors() {
        lines.write(format_args!("errorstat_{word}:count={count}\r\n"));
    }
}

pub(super) fn latency_stats(node: &Service, lines: &mut Lines) {
    let settings = node.config.current();
    if !settings.latency_tracking {
        return;
    }
    for (spec, total) in commands::counted_rows().zip(node.stats.totals()) {
        if total.histogram_calls() > 0 {
            let name = spec.name.to_ascii_lowercase();
            let percentiles = settings.latency_tracking_percentiles.iter();
            let shown =
                percentiles.map(|percentile| format!("p{percentile}={}.000", total.percentile(percentile.percent())));
            lines.add(&format!("latency_percentiles_usec_{name}"), shown.collect::<Vec<_>>().join(","));
        }
    }
}

pub(super) fn keyspace(node: &Service, lines: &mut Lines) {
    let served = match &lines.asker {
        Asker { is_proxy_client: true, .. } => Vec::new(),
        Asker { only: Some(replica), .. } => vec![Arc::clone(replica)],
        _ => node.control.served(),
    };
    let summaries: Vec<_> = served.iter().map(|replica| replica.shard.applied.summary()).collect();
    for database in 0..DATABASE_COUNT {
        let (mut keys, mut expiring, mut ttls_ms, mut hashes) = (0, 0, 0, 0);
        for counts in summaries.iter().map(|summary| summary.databases[database]) {
            keys += counts.keys;
            hashes += counts.expiring_hashes;
            expiring += counts.expiring;
            ttls_ms += u128::from(counts.mean_ttl_ms) * counts.expiring as u128;
        }
        if keys > 0 {
            let mean_ttl_ms = ttls_ms.checked_div(expiring as u128).unwrap_or_default();
            lines.write(format_args!(
                "db{database}:keys={keys},expires={expiring},avg_ttl={mean_ttl_ms},keys_with_volatile_items={hashes}\r\n"
            ));
        }
    }
}

/// The search indexes of all replicas on this node.
pub(super) fn search(node: &Service, lines: &mut Lines) {
    let replicas = node.control.replicas();
    let all: Vec<_> = replicas.iter().map(|replica| replica.shard.usage().indexes).collect();
    let sum = |figure: fn(&IndexStats) -> usize| all.iter().map(figure).sum::<usize>();
    lines.add("search_number_of_indexes", all.iter().map(|stats| stats.index_count).max().unwrap_or(0));
    lines.add("search_indexes_building", sum(|stats| stats.building_count));
    lines.add("search_vectors_waiting", sum(|stats| stats.waiting_vector_count));
    lines.add("search_used_memory_indexes", sum(|stats| stats.allocated_bytes));
    lines.add("search_open_cursors", node.queries.cursors.len());
}
