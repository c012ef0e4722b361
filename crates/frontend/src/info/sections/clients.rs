//! The section Clients of INFO.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use keyspace::ValueType;
use raft::Clock;
use resp::{ArgumentRanges, parse_stored};
use slot::Slot;

use super::Lines;
use crate::service::Service;

pub(super) fn clients(node: &Service, lines: &mut Lines) {
    let totals = node.clients.totals(node.clock.monotonic_ns());
    lines.add("connected_clients", node.clients.len());
    lines.add("cluster_connections", node.control.links().len());
    lines.add("cairn_unauthenticated_clients", node.auth.unauthenticated.len());
    lines.add("maxclients", node.config.current().maxclients);
    lines.add("client_recent_max_input_buffer", totals.input_bytes_max);
    lines.add("client_recent_max_output_buffer", totals.output_bytes_max);
    lines.add("blocked_clients", node.clients.waiting.load(Ordering::Relaxed));
    lines.add("tracking_clients", node.notifier.tracking.totals().clients);
    lines.add("pubsub_clients", node.control.broadcast().interest.clients());
    lines.add("watching_clients", totals.watching);
    lines.add("clients_in_timeout_table", totals.with_timeout);
    let replicas = node.control.replicas();
    let waited = replicas.iter().map(|replica| replica.shard.blocked.waited_keys());
    let (keys, keys_on_nokey) = waited.fold(keys_waited_elsewhere(node), |sum, keys| (sum.0 + keys.0, sum.1 + keys.1));
    lines.add("total_blocking_keys", keys);
    lines.add("total_blocking_keys_on_nokey", keys_on_nokey);
    let popped =
        replicas.iter().map(|replica| replica.shard.stats.popped_for_nobody.load(Ordering::Relaxed)).sum::<u64>();
    lines.add("cairn_popped_for_nobody", popped);
    let pause = node.pause.left(&node.clock);
    let (reason, actions) = match pause {
        Some((_, true)) => ("client_pause", "all"),
        _ if node.pause.is_for_failover() => ("failover_in_progress", "write"),
        None => ("none", "none"),
        Some((_, false)) => ("client_pause", "write"),
    };
    lines.add("paused_reason", reason);
    lines.add("paused_actions", actions);
    lines.add("paused_timeout_milliseconds", pause.map_or(0, |(left, _)| left.as_millis()));
}

/// For how many keys of other nodes this node's proxy clients wait, and how many of those keys unblock a client when
/// they are deleted.
fn keys_waited_elsewhere(node: &Service) -> (usize, usize) {
    let shard_map = node.control.shard_map();
    let is_elsewhere = |key: &&[u8]| {
        let shard = shard_map.as_ref().and_then(|map| map.shard_of(Slot::of_key(key)));
        !shard.and_then(|shard| node.control.replica_of_shard(shard)).is_some_and(|replica| replica.leads())
    };
    let mut ends_on_delete = BTreeMap::<(u8, Bytes), bool>::new();
    let mut ranges = ArgumentRanges::default();
    for (database, raw) in node.clients.all().iter().filter_map(|client| client.blocking.forwarded.lock().clone()) {
        let arguments = parse_stored(&raw, &mut ranges).expect("it was written as a command");
        let Ok(spec) = commands::resolve(arguments) else { continue };
        let reads_group = spec.is_write() && spec.waits.is_some_and(|waits| waits.wants == ValueType::Stream);
        for key in commands::waited_keys(spec, arguments).filter(is_elsewhere) {
            *ends_on_delete.entry((database, raw.slice_ref(key))).or_default() |= reads_group;
        }
    }
    (ends_on_delete.len(), ends_on_delete.values().filter(|ends| **ends).count())
}

pub(super) fn proxy(node: &Service, lines: &mut Lines) {
    let (sessions, reply_bytes) = node.reply_table_usage();
    lines.add("proxy_stored_sessions", sessions);
    lines.add("proxy_stored_reply_bytes", reply_bytes);
    lines.add("proxy_recovered_requests", node.proxy.request_ids.recovered.load(Ordering::Relaxed));
    lines.add("proxy_uncertain_replies", node.proxy.request_ids.uncertain.load(Ordering::Relaxed));
    lines.add("proxy_zone_reads", node.proxy.zone_reads.load(Ordering::Relaxed));
    lines.add("proxy_zone_read_fallbacks", node.proxy.zone_read_fallbacks.load(Ordering::Relaxed));
    let (locks, oldest) = node.transaction_locks();
    lines.add("proxy_transactions", node.proxy.transactions.completed.load(Ordering::Relaxed));
    lines.add("proxy_transaction_conflicts", node.proxy.transactions.conflicts.load(Ordering::Relaxed));
    lines.add("proxy_grouped_transactions", node.proxy.transactions.grouped.load(Ordering::Relaxed));
    lines.add("proxy_script_mispredictions", node.proxy.transactions.mispredictions.load(Ordering::Relaxed));
    lines.add("proxy_recovered_transactions", node.proxy.transactions.recovered.load(Ordering::Relaxed));
    lines.add("proxy_prepared_transactions", locks);
    lines.add("proxy_oldest_lock_ms", oldest.as_millis());
    let Some(upstream) = node.control.upstream() else {
        return lines.add("proxy_only_nodes", control::proxy_only_count(&node.control));
    };
    lines.add("proxy_members", upstream.member_count());
    lines.add("proxy_sources", upstream.source_count());
    // Replace `=`, because clients parse a value with `=` as a list of fields.
    lines.add("proxy_error", upstream.problem().unwrap_or_default().replace('=', "_"));
}
