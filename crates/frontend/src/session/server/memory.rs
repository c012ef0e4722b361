//! The MEMORY commands about the process. They report only what is known: the size of the data, and what the system and
//! the allocator say.

use resp::Reply;

use crate::info::memory::MemoryOverhead;
use crate::service::Service;

/// Below this data size, the process's own overhead takes most of the resident memory.
const LITTLE_BYTES: u64 = 16 << 20;
/// MEMORY DOCTOR reports a problem if the ratio of resident to used memory exceeds this.
const RATIO_MAX: f64 = 2.0;

pub(crate) fn memory_stats(node: &Service, reply: &mut Reply) {
    let usage = node.memory_usage();
    let keys =
        node.control.replicas().iter().map(|replica| replica.shard.applied.summary().key_count() as u64).sum::<u64>();
    let [fragmentation, allocator_rss_overhead, rss_overhead] =
        [usage.fragmentation(), usage.allocator_rss_overhead(), usage.rss_overhead()]
            .map(|beyond| beyond.map(|MemoryOverhead { ratio, bytes }| (ratio, bytes)).unzip());
    let signed = |amount: u64| i64::try_from(amount).ok();
    let amounts = [
        ("peak.allocated", signed(usage.peak_bytes)),
        ("total.allocated", signed(usage.used_bytes())),
        ("startup.allocated", signed(usage.startup_bytes)),
        ("overhead.total", signed(usage.startup_bytes)),
        ("keys.count", signed(keys)),
        ("keys.bytes-per-key", signed(usage.data_bytes / keys.max(1))),
        ("dataset.bytes", signed(usage.data_bytes)),
        ("allocator.allocated", usage.allocator.and_then(|allocator| signed(allocator.allocated))),
        ("allocator.active", usage.allocator.and_then(|allocator| signed(allocator.active))),
        ("allocator.resident", usage.allocator.and_then(|allocator| signed(allocator.resident))),
        ("allocator-fragmentation.bytes", fragmentation.1),
        ("allocator-rss.bytes", allocator_rss_overhead.1),
        ("rss-overhead.bytes", rss_overhead.1),
        ("fragmentation.bytes", usage.excess_bytes()),
    ];
    let ratios = [
        ("dataset.percentage", Some(usage.percent_of_data())),
        ("peak.percentage", Some(usage.percent_of_peak())),
        ("allocator-fragmentation.ratio", fragmentation.0),
        ("allocator-rss.ratio", allocator_rss_overhead.0),
        ("rss-overhead.ratio", rss_overhead.0),
        ("fragmentation", usage.ratio()),
    ];
    // Omit the values that the platform does not report.
    let amounts = amounts.into_iter().filter_map(|(name, amount)| Some((name, amount?)));
    let ratios = ratios.into_iter().filter_map(|(name, ratio)| Some((name, ratio?)));
    reply.map(amounts.clone().count() + ratios.clone().count());
    for (name, amount) in amounts {
        reply.bulk(name);
        reply.integer(amount);
    }
    for (name, ratio) in ratios {
        reply.bulk(name);
        reply.double(keyspace::format_double(ratio));
    }
}

pub(crate) fn memory_purge(node: &Service, reply: &mut Reply) {
    (node.process.memory.probe.purge)();
    reply.ok();
}

pub(crate) fn memory_doctor(node: &Service, reply: &mut Reply) {
    let usage = node.memory_usage();
    let text = if usage.data_bytes < LITTLE_BYTES {
        "There is little data here: nothing can be said about the use of memory.\n".to_owned()
    } else if let Some(ratio) = usage.ratio().filter(|&ratio| ratio > RATIO_MAX) {
        format!(
            "The process holds {ratio:.1} bytes for each byte that it uses. Much may have been removed lately, or a snapshot keeps \
             what has changed since it began; the log's tail counts as well. If it stays so, a restart gives the memory back.\n"
        )
    } else {
        "No problem with memory was found.\n".to_owned()
    };
    reply.verbatim(b"txt", text);
}

pub(crate) fn malloc_stats(node: &Service, reply: &mut Reply) {
    let report = (node.process.memory.probe.report)();
    reply.verbatim(b"txt", report.unwrap_or_else(|| "The allocator has no report to give.\n".to_owned()));
}
