//! The section Memory of INFO.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft::Clock;
use shard::Shard;

use super::Lines;
use crate::info::memory::MemoryOverhead;
use crate::service::Service;

pub(super) fn memory(node: &Service, lines: &mut Lines) {
    let usage = node.memory_usage();
    let settings = node.config.current();
    lines.add("used_memory", usage.used_bytes());
    lines.add("used_memory_human", human(usage.used_bytes()));
    if let Some(resident) = usage.resident_bytes {
        lines.add("used_memory_rss", resident);
        lines.add("used_memory_rss_human", human(resident));
    }
    lines.add("used_memory_peak", usage.peak_bytes);
    lines.add("used_memory_peak_human", human(usage.peak_bytes));
    lines.write(format_args!("used_memory_peak_perc:{:.2}%\r\n", usage.percent_of_peak()));
    lines.add("used_memory_overhead", usage.startup_bytes);
    lines.add("used_memory_startup", usage.startup_bytes);
    lines.add("used_memory_dataset", usage.data_bytes);
    lines.write(format_args!("used_memory_dataset_perc:{:.2}%\r\n", usage.percent_of_data()));
    if let Some(allocator) = &usage.allocator {
        lines.add("allocator_allocated", allocator.allocated);
        lines.add("allocator_active", allocator.active);
        lines.add("allocator_resident", allocator.resident);
    }
    if let Some(total) = (node.process.memory.probe.machine_bytes)() {
        lines.add("total_system_memory", total);
        lines.add("total_system_memory_human", human(total));
    }
    // Omit the Lua memory in the simulator: its runs share one process, so it measures no memory.
    if usage.resident_bytes.is_some() {
        let bytes = shard::vm_bytes();
        lines.add("used_memory_lua", bytes);
        lines.add("used_memory_lua_human", human(bytes));
        lines.add("used_memory_vm_total", bytes);
    }
    scripts(&node.control.home().shard, lines);
    lines.add("maxmemory", settings.shard.maxmemory_bytes);
    lines.add("maxmemory_human", human(settings.shard.maxmemory_bytes));
    lines.add("maxmemory_policy", settings.shard.maxmemory_policy);
    lines.add("maxmemory_enforced", 1);
    shards(node, lines);
    let all = usage.ratio().zip(usage.excess_bytes()).map(|(ratio, bytes)| MemoryOverhead { ratio, bytes });
    let beyond = [
        ("allocator_frag", usage.fragmentation()),
        ("allocator_rss", usage.allocator_rss_overhead()),
        ("rss_overhead", usage.rss_overhead()),
        ("mem_fragmentation", all),
    ];
    for (name, beyond) in beyond {
        if let Some(MemoryOverhead { ratio, bytes }) = beyond {
            lines.write(format_args!("{name}_ratio:{ratio:.2}\r\n{name}_bytes:{bytes}\r\n"));
        }
    }
    lines.add("mem_not_counted_for_evict", usage.used_bytes().saturating_sub(node.control.home().shard.used_bytes()));
    buffers(node, lines);
    if let Some(allocator) = (node.process.memory.probe.allocator)() {
        lines.add("mem_allocator", allocator);
    }
    let replicas = node.control.replicas();
    let sum = |counter: fn(&Shard) -> &AtomicU64| {
        replicas.iter().map(|replica| counter(&replica.shard).load(Ordering::Relaxed)).sum::<u64>()
    };
    lines.add("lazyfree_pending_objects", sum(|shard| &shard.stats.freeing));
    lines.add("lazyfreed_objects", sum(|shard| &shard.stats.freed));
}

/// Adds the fields about the memory of connections and of the change feed's backlog.
fn buffers(node: &Service, lines: &mut Lines) {
    let backlog = node.control.home().shard.changes.backlog.state();
    let replica_bytes = node.clients.totals(node.clock.monotonic_ns()).replica_bytes;
    lines.add("mem_replication_backlog", backlog.end - backlog.start);
    lines.add("mem_clients_slaves", replica_bytes);
    lines.add("mem_clients_normal", node.clients.held_bytes().saturating_sub(replica_bytes));
    lines.add("mem_cluster_links", node.control.links().iter().map(|link| link.queued_bytes).sum::<u64>());
}

/// Adds the data size of this node's replicas by role: leader, home follower or hidden. `maxmemory` limits each shard
/// separately, so it is compared with the size of one shard.
fn shards(node: &Service, lines: &mut Lines) {
    let home = node.control.home();
    let (mut led, mut followed, mut hidden) = (0, 0, 0);
    for replica in node.control.replicas() {
        let sum = match replica.leads() {
            true => &mut led,
            false if Arc::ptr_eq(&replica, &home) => &mut followed,
            false => &mut hidden,
        };
        *sum += replica.shard.applied.data_bytes();
    }
    lines.add("cairn_shard_bytes", home.shard.used_bytes());
    lines.add("cairn_led_bytes", led);
    lines.add("cairn_followed_bytes", followed);
    lines.add("cairn_hidden_bytes", hidden);
    tiering(node, lines);
    if let Some(sample) = node.stats.memory.measure() {
        lines.add("cairn_node_memory_limit_bytes", sample.limit_bytes);
        lines.add("cairn_node_memory_limit_source", sample.source);
        lines.add("cairn_node_headroom_bytes", node.stats.memory.free_bytes());
        lines.add("cairn_node_snapshot_reserve_bytes", node.stats.memory.snapshot_bytes());
        lines.add("cairn_shard_headroom_bytes", home.shard.limits.headroom.free_bytes());
    }
}

impl Service {
    /// How much of the data of this node's replicas is in memory, and how much is not.
    pub(crate) fn resident_and_cold_bytes(&self) -> (u64, u64) {
        let replicas = self.control.replicas();
        let sum = |bytes: fn(&Shard) -> u64| replicas.iter().map(|replica| bytes(&replica.shard)).sum::<u64>();
        let cold_bytes = sum(|shard| shard.limits.headroom.cold_bytes());
        (sum(|shard| shard.applied.data_bytes()).saturating_sub(cold_bytes), cold_bytes)
    }
}

/// Adds the fields about `maxmemory-resident`, for all shards of this node.
fn tiering(node: &Service, lines: &mut Lines) {
    let ((resident_bytes, cold_bytes), stats) = (node.resident_and_cold_bytes(), node.stats.tiering.stats());
    lines.add("cairn_maxmemory_resident", node.config.current().resident_bytes_max);
    lines.add("cairn_resident_bytes", resident_bytes);
    lines.add("cairn_cold_bytes", cold_bytes);
    lines.add("cairn_spill_file_bytes", stats.file_bytes);
    lines.add("cairn_spills", stats.write_count);
    lines.add("cairn_cold_hits", node.stats.tiering.cold_hit_count.load(Ordering::Relaxed));
    lines.add("cairn_cold_loads", stats.read_count);
    lines.add("cairn_cold_load_usec", stats.read_ns / 1000);
    let replicas = node.control.replicas();
    let limited = replicas.iter().filter(|replica| replica.shard.batches.is_flow_controlled());
    lines.add("cairn_flow_controlled_shards", limited.count());
}

/// Adds the shard's fields about scripts and functions.
fn scripts(shard: &Shard, lines: &mut Lines) {
    let shard::Usage { script_count: count, script_bytes: bytes, .. } = shard.usage();
    let functions = shard.applied.functions();
    lines.add("used_memory_scripts_eval", bytes);
    lines.add("number_of_cached_scripts", count);
    lines.add("number_of_functions", functions.libraries.functions_count());
    lines.add("number_of_libraries", functions.libraries.iter().len());
    lines.add("used_memory_functions", functions.payload.len());
    lines.add("used_memory_scripts", bytes + functions.payload.len());
}

/// Formats a number of bytes as in the `_human` fields of Redis.
fn human(bytes: u64) -> String {
    #[expect(clippy::cast_precision_loss, reason = "two decimals are shown")]
    let amount = bytes as f64;
    let units = [("G", 1u64 << 30), ("M", 1 << 20), ("K", 1 << 10)];
    match units.into_iter().find(|&(_, size)| bytes >= size) {
        #[expect(clippy::cast_precision_loss, reason = "a power of two")]
        Some((unit, size)) => format!("{:.2}{unit}", amount / size as f64),
        None => format!("{bytes}B"),
    }
}
