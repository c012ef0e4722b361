//! Measures the process against the memory limits of the machine, its cgroup and its rlimits.
//!
//! Each limit counts other pages: resident and swapped ones, writable ones (`RLIMIT_DATA`), or all (`RLIMIT_AS`). The
//! pages that the allocator keeps for later use count as free, so that deleting keys makes room.

use std::fs;

use node::MemorySample;
use rustix::process::{Resource, getrlimit};

use super::allocator::{self, Heap};
use super::cgroup;

/// The fixed part of the safety margin. Reads, deletions and snapshots use the margin on a full node.
const MARGIN_BYTES: u64 = 8 << 20;
/// The margin also has `limit / RESIDENT_MARGIN_SHARE`.
const RESIDENT_MARGIN_SHARE: u64 = 16;
/// The same under an rlimit. The allocator maps address space in steps of up to a fifth of what it has, and one arena
/// cannot use what another has mapped.
const MAPPED_MARGIN_SHARE: u64 = 5;
/// The allocator rounds and pads new allocations, which takes up to `free / WASTE_SHARE` of the free memory.
const WASTE_SHARE: i64 = 5;
/// About what a node allocates besides its data when it has just started.
const IDLE_HEAP_BYTES: u64 = 8 << 20;

/// The rlimits, with their names in INFO and the fields of `/proc/self/status` that they limit.
const RLIMITS: [(Resource, &str, &str); 2] =
    [(Resource::Data, "rlimit-data", "VmData:"), (Resource::As, "rlimit-as", "VmSize:")];

/// Measures the process, whose replicas hold `data_bytes`. Returns the limit that leaves the least memory.
pub(crate) fn sample(data_bytes: u64) -> Option<MemorySample> {
    let heap = allocator::heap()?;
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let machine = rustix::system::sysinfo();
    let [memory_bytes, swap_bytes] =
        [machine.totalram, machine.totalswap].map(|n| n * u64::from(machine.mem_unit.max(1)));
    let limit_bytes = cgroup::limit_bytes(memory_bytes, swap_bytes);
    let source = if limit_bytes < memory_bytes + swap_bytes { "cgroup" } else { "machine" };
    let held_bytes = field_bytes(&status, "RssAnon:") + field_bytes(&status, "VmSwap:");
    // The kernel counts unused pages until they are returned, and they may not suit the next allocation.
    if heap.unused_bytes() > (limit_bytes.saturating_sub(held_bytes) / 2).max(MARGIN_BYTES / 2) {
        allocator::purge_in_background();
    }
    let against = |source, limit_bytes: u64, margin_share: u64, outside_bytes: u64| {
        let margin_bytes = MARGIN_BYTES + limit_bytes / margin_share;
        let used_bytes = outside_bytes + heap_bytes(&heap, data_bytes, margin_bytes) + margin_bytes;
        let free_bytes = i64::try_from(limit_bytes).unwrap_or(i64::MAX).saturating_sub_unsigned(used_bytes);
        MemorySample { source, limit_bytes, free_bytes: free_bytes - free_bytes.max(0) / WASTE_SHARE }
    };
    let resident = against(source, limit_bytes, RESIDENT_MARGIN_SHARE, held_bytes.saturating_sub(heap.resident));
    let mapped = RLIMITS.into_iter().filter_map(|(resource, source, field)| {
        let limit_bytes = getrlimit(resource).current?;
        let reusable_bytes = if allocator::has_late_rlimit() {
            allocator::warn_of_late_rlimit();
            0
        } else {
            heap.unused_bytes() + heap.retained
        };
        let outside_bytes =
            field_bytes(&status, field).saturating_sub(heap.resident - heap.unused_bytes() + reusable_bytes);
        Some(against(source, limit_bytes, MAPPED_MARGIN_SHARE, outside_bytes))
    });
    mapped.chain([resident]).min_by_key(|sample| sample.free_bytes)
}

/// How much of the heap counts as used.
fn heap_bytes(heap: &Heap, data_bytes: u64, margin_bytes: u64) -> u64 {
    // The gaps between allocations suit only values of the same sizes, so they count as free only within the margin.
    let used_bytes = heap.allocated.max(heap.active.saturating_sub(margin_bytes / 2));
    // Copies and strings of zeros share their memory, until a write or a restart allocates it.
    let shared_bytes = (data_bytes + IDLE_HEAP_BYTES.min(data_bytes)).saturating_sub(used_bytes);
    used_bytes + shared_bytes + shared_bytes / (WASTE_SHARE.unsigned_abs() - 1) + heap.metadata
}

/// Reads a size from `/proc/self/status`; 0 if it is missing.
fn field_bytes(status: &str, name: &str) -> u64 {
    let kib = |line: &str| line.strip_prefix(name)?.strip_suffix("kB")?.trim().parse::<u64>().ok();
    status.lines().find_map(kib).unwrap_or(0) << 10
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_from_the_status() {
        let status = "Name:\tcairn-server\nVmSize:\t    2048 kB\nVmData:\t       3 kB\n";
        assert_eq!(["VmSize:", "VmData:", "VmSwap:"].map(|name| field_bytes(status, name)), [2 << 20, 3 << 10, 0]);
    }

    #[test]
    fn large_gaps_and_shared_data_count_as_used() {
        let heap = Heap { allocated: 100, active: 150, metadata: 5, resident: 400, retained: 900 };
        assert_eq!(
            [heap_bytes(&heap, 40, 200), heap_bytes(&heap, 40, 20), heap_bytes(&heap, 270, 20)],
            [105, 145, 645]
        );
    }
}
