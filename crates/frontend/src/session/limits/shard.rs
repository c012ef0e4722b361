//! Whether the shard accepts a write now, given its role, its disk and a slow script.

use commands::{Flags, Spec};
use raft::Clock;
use resp::Arguments;
use shard::{BUSY, COMMAND_BYTES_MAX, MISCONF, Replica, WriteRefusal};

use crate::service::Service;

/// Whether a read may have a side effect that must be stored through the log, such as PFCOUNT's cached estimate or the
/// deletion of an expired key.
pub(crate) fn may_store(replica: &Replica, spec: &Spec) -> bool {
    spec.stores_result.is_some() || !replica.shard.applied.expires_actively()
}

/// Whether a read can be staged as a write, to store its side effect. If not, the read replies at once and stores
/// nothing.
pub(crate) fn may_stage_as_write(node: &Service, replica: &Replica, spec: &Spec, arguments: Arguments<'_>) -> bool {
    let length = arguments.raw().len();
    replica.shard.limits.disk.has_space(length)
        && length <= COMMAND_BYTES_MAX
        && write_refusal(node, replica, spec, length).is_none()
}

/// Why this node does not accept the write now; `None` if it does.
pub(crate) fn write_refusal(
    node: &Service,
    replica: &Replica,
    spec: &Spec,
    command_bytes: usize,
) -> Option<&'static str> {
    let refusal =
        replica.shard.refusal().map(WriteRefusal::error).or_else(|| disk_space_refusal(replica, spec, command_bytes));
    refusal.or_else(|| is_busy_for_long(node, replica).then_some(BUSY))
}

/// Returns the MISCONF error if the command adds data and the disk is nearly full.
pub(crate) fn disk_space_refusal(replica: &Replica, spec: &Spec, command_bytes: usize) -> Option<&'static str> {
    let adds_data = spec.flags.contains(Flags::DENYOOM);
    (adds_data && !replica.shard.limits.disk.has_space(command_bytes)).then_some(MISCONF)
}

/// Whether a script has kept the shard's writes waiting for longer than `busy-reply-threshold`.
pub(crate) fn is_busy_for_long(node: &Service, replica: &Replica) -> bool {
    let evaluated_since_ns = || replica.shard.batches.evaluated_script().map(|script| script.since_ns);
    replica.shard.data.slow_script_since_ns().or_else(evaluated_since_ns).is_some_and(|since_ns| {
        let threshold_ns = node.config.current().busy_reply_threshold_ms.saturating_mul(1_000_000);
        threshold_ns > 0 && node.clock.monotonic_ns().saturating_sub(since_ns) > threshold_ns
    })
}

/// Whether the shard has been evaluating one script for so long that it may never end.
pub(crate) fn is_behind_script(node: &Service, replica: &Replica) -> bool {
    const LONG_NS: u64 = 100_000_000;
    replica.shard.batches.evaluated_script().is_some_and(|script| node.clock.monotonic_ns() > script.since_ns + LONG_NS)
}
