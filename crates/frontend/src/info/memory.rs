//! What the node's memory is used for, as INFO and MEMORY report it.
//!
//! ```text
//! used = startup + data
//! ```
//!
//! `startup` is what the process held before it had any keys. `data` is the size of the keys and values of all replicas
//! on this node. `used` excludes connection buffers, the cached tail of the log, and the data that a snapshot keeps
//! alive while it is written. Those are part of the resident memory that the system reports.

use std::sync::atomic::{AtomicU64, Ordering};

use shard::MemorySample;

/// The platform's functions that measure the process's memory and release unused pages.
#[derive(Clone, Copy)]
pub struct MemoryProbe {
    /// The process's resident bytes.
    pub resident_bytes: fn() -> Option<u64>,
    /// The bytes of memory that the machine has.
    pub machine_bytes: fn() -> Option<u64>,
    /// The bytes of memory that the process may use. In a container with a limit, this is less than the machine has.
    pub allowed_bytes: fn() -> Option<u64>,
    /// Measures the process against its tightest limit. The argument is the size of all replicas' data.
    pub sample: fn(u64) -> Option<MemorySample>,
    /// The allocator's name and version, `jemalloc-5.3.1`.
    pub allocator: fn() -> Option<String>,
    /// The allocator's statistics: allocated, active and resident bytes.
    pub allocator_bytes: fn() -> Option<AllocatorBytes>,
    /// The allocator's full, human-readable report.
    pub report: fn() -> Option<String>,
    /// Returns the allocator's unused pages to the system.
    pub purge: fn(),
    /// Whether the process has got a memory rlimit after its start, to which the allocator cannot adapt.
    pub has_late_rlimit: fn() -> bool,
}

/// What an allocator reports, in bytes. Each count includes the one before it.
#[derive(Clone, Copy)]
pub struct AllocatorBytes {
    /// What the process has allocated, rounded up to the allocator's size classes.
    pub allocated: u64,
    /// The pages that hold allocations.
    pub active: u64,
    /// All pages that the allocator has from the system, including its metadata and the free pages that it retains for
    /// a while.
    pub resident: u64,
}

/// The memory probe, with the process's memory at startup and at its peak.
pub(crate) struct ProcessMemory {
    pub(crate) probe: MemoryProbe,
    /// The bytes that were resident when the node started; 0 if the platform cannot tell.
    pub(crate) startup_bytes: u64,
    /// The highest `used_memory` of any measurement so far.
    peak_bytes: AtomicU64,
}

/// What the memory is used for at one moment, in bytes.
pub(crate) struct Usage {
    pub(crate) startup_bytes: u64,
    /// Keys and values of all replicas of this node.
    pub(crate) data_bytes: u64,
    pub(crate) peak_bytes: u64,
    /// The process's resident set size (RSS); `None` if the platform does not report it.
    pub(crate) resident_bytes: Option<u64>,
    /// The allocator's statistics; `None` if the platform does not report them.
    pub(crate) allocator: Option<AllocatorBytes>,
}

impl MemoryProbe {
    /// A probe that measures nothing, for platforms without memory statistics.
    pub const UNKNOWN: Self = Self {
        resident_bytes: || None,
        machine_bytes: || None,
        allowed_bytes: || None,
        has_late_rlimit: || false,
        sample: |_| None,
        allocator: || None,
        allocator_bytes: || None,
        report: || None,
        purge: || (),
    };
}

/// How much larger one amount of memory is than another.
pub(crate) struct MemoryOverhead {
    pub(crate) ratio: f64,
    pub(crate) bytes: i64,
}

impl MemoryOverhead {
    fn new(whole: u64, part: u64) -> Self {
        Self { ratio: ratio(whole, part).unwrap_or(1.0), bytes: signed(whole) - signed(part) }
    }
}

impl ProcessMemory {
    pub(crate) fn new(probe: MemoryProbe) -> Self {
        let startup_bytes = (probe.resident_bytes)().unwrap_or(0);
        Self { probe, startup_bytes, peak_bytes: AtomicU64::new(startup_bytes) }
    }

    /// Records the size of the data, and returns the peak of the used memory.
    pub(crate) fn record_data_bytes(&self, data_bytes: u64) -> u64 {
        let used = self.startup_bytes + data_bytes;
        self.peak_bytes.fetch_max(used, Ordering::Relaxed).max(used)
    }
}

impl Usage {
    pub(crate) fn used_bytes(&self) -> u64 {
        self.startup_bytes + self.data_bytes
    }

    /// The used memory in percent of its peak.
    pub(crate) fn percent_of_peak(&self) -> f64 {
        percent(self.used_bytes(), self.peak_bytes)
    }

    /// The data size as a percentage of the used memory above the startup amount. Only data is counted there, so the
    /// result is 100, or 0 without data.
    pub(crate) fn percent_of_data(&self) -> f64 {
        if self.data_bytes == 0 { 0.0 } else { 100.0 }
    }

    /// The ratio of resident memory to used memory.
    pub(crate) fn ratio(&self) -> Option<f64> {
        self.resident_bytes.and_then(|resident| ratio(resident, self.used_bytes()))
    }

    /// Compares the allocator's active pages with the allocated bytes.
    pub(crate) fn fragmentation(&self) -> Option<MemoryOverhead> {
        self.allocator.map(|allocator| MemoryOverhead::new(allocator.active, allocator.allocated))
    }

    /// Compares the allocator's resident pages with its active pages.
    pub(crate) fn allocator_rss_overhead(&self) -> Option<MemoryOverhead> {
        self.allocator.map(|allocator| MemoryOverhead::new(allocator.resident, allocator.active))
    }

    /// Compares the resident memory of the process with the allocator's resident pages.
    pub(crate) fn rss_overhead(&self) -> Option<MemoryOverhead> {
        self.allocator
            .zip(self.resident_bytes)
            .map(|(allocator, resident)| MemoryOverhead::new(resident, allocator.resident))
    }

    /// Resident bytes minus used bytes. Below 0 if more is counted as used than is resident.
    pub(crate) fn excess_bytes(&self) -> Option<i64> {
        self.resident_bytes.map(|resident| signed(resident) - signed(self.used_bytes()))
    }
}

#[expect(clippy::cast_precision_loss, reason = "a percentage for people")]
fn percent(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 * 100.0 / whole as f64 }
}

#[expect(clippy::cast_precision_loss, reason = "a ratio for people")]
fn ratio(amount: u64, of: u64) -> Option<f64> {
    (of > 0).then(|| amount as f64 / of as f64)
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_server_uses_what_it_took_at_the_start() {
        let empty =
            Usage { startup_bytes: 30, data_bytes: 0, peak_bytes: 40, resident_bytes: Some(33), allocator: None };
        assert_eq!((empty.used_bytes(), empty.excess_bytes()), (30, Some(3)));
        assert_eq!([empty.percent_of_peak(), empty.percent_of_data(), empty.ratio().unwrap()], [75.0, 0.0, 1.1]);
        let unknown = Usage { startup_bytes: 0, data_bytes: 0, peak_bytes: 0, resident_bytes: None, allocator: None };
        assert_eq!((unknown.percent_of_peak(), unknown.ratio(), unknown.excess_bytes()), (0.0, None, None));
        let full = Usage { data_bytes: 70, peak_bytes: 100, ..empty };
        assert_eq!((full.used_bytes(), full.percent_of_data(), full.excess_bytes()), (100, 100.0, Some(-67)));
    }

    #[test]
    fn what_an_allocator_has_is_seen_from_what_is_used_of_it() {
        let shown = |beyond: Option<MemoryOverhead>| beyond.map(|MemoryOverhead { ratio, bytes }| (ratio, bytes));
        let mut usage =
            Usage { startup_bytes: 0, data_bytes: 90, peak_bytes: 90, resident_bytes: Some(200), allocator: None };
        assert_eq!([usage.fragmentation(), usage.allocator_rss_overhead(), usage.rss_overhead()].map(shown), [None; 3]);
        usage.allocator = Some(AllocatorBytes { allocated: 100, active: 125, resident: 250 });
        let all = [Some((1.25, 25)), Some((2.0, 125)), Some((0.8, -50))];
        assert_eq!([usage.fragmentation(), usage.allocator_rss_overhead(), usage.rss_overhead()].map(shown), all);
        usage.allocator = Some(AllocatorBytes { allocated: 0, active: 0, resident: 0 });
        assert_eq!(shown(usage.allocator_rss_overhead()), Some((1.0, 0)));
    }
}
