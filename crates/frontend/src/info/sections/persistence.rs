//! The section Persistence of INFO. The Raft log and its snapshots stand for the append-only file.

use raft::Clock;
use shard::Replica;

use super::Lines;
use crate::service::Service;

pub(super) fn persistence(node: &Service, lines: &mut Lines) {
    lines.add("loading", u8::from(!node.is_serving()));
    lines.add("async_loading", 0);
    node.persistence
        .loading
        .progress(node.clock.wall_ms())
        .into_iter()
        .for_each(|(name, value)| lines.add(name, value));
    // Changes that the newest RDB file does not have. They are durable anyway, because the log has them.
    lines.add("rdb_changes_since_last_save", node.changes_since_save());
    let (home, state) = (node.control.home(), node.persistence.saving.state());
    let is_saving = state.running_since_ms().is_some() || home.shard.snapshots.is_saving();
    lines.add("rdb_bgsave_in_progress", u8::from(is_saving));
    lines.add("rdb_last_save_time", node.last_save_seconds());
    let gave_up = |group: &raft::Group| group.snapshot_attempts().failure.is_some();
    let is_failing = node.control.replicas().iter().any(|replica| replica.group().is_some_and(gave_up));
    lines.add("rdb_last_bgsave_status", if is_failing || state.failed_ms.is_some() { "err" } else { "ok" });
    let seconds = |ms: Option<u64>| ms.map_or_else(|| "-1".to_owned(), |ms| (ms / 1000).to_string());
    lines.add("rdb_last_bgsave_time_sec", seconds(state.took_ms));
    let now_ms = node.clock.wall_ms();
    lines.add(
        "rdb_current_bgsave_time_sec",
        seconds(state.running_since_ms().map(|since| now_ms.saturating_sub(since))),
    );
    lines.add("rdb_saves", state.count);
    let (loaded, expired) = node.persistence.loading.outcome();
    lines.add("rdb_last_load_keys_expired", expired);
    lines.add("rdb_last_load_keys_loaded", loaded);
    lines.add("aof_enabled", 1);
    log_rewrites(&home, lines);
    lines.add("aof_last_write_status", if home.shard.limits.disk.is_full() { "err" } else { "ok" });
    let is_relaxed = node.config.current().relaxed_durability;
    lines.add("cairn_durability", if is_relaxed { "relaxed" } else { "synced" });
    lines.add("cairn_audit_status", if node.auth.audit.is_failing() { "err" } else { "ok" });
    lines.add("cairn_audit_dropped_lines", node.auth.audit.dropped());
}

/// Adds the AOF rewrite fields. They describe the shard's snapshots, which shorten the Raft log as a rewrite shortens
/// an AOF. BGREWRITEAOF starts a snapshot.
fn log_rewrites(replica: &Replica, lines: &mut Lines) {
    lines.add("aof_rewrite_in_progress", u8::from(replica.shard.snapshots.is_saving()));
    // A snapshot never waits for BGSAVE.
    lines.add("aof_rewrite_scheduled", 0);
    let Some(attempts) = replica.group().map(raft::Group::snapshot_attempts) else { return };
    let seconds = attempts.duration.map_or_else(|| "-1".to_owned(), |took| took.as_secs().to_string());
    lines.add("aof_last_rewrite_time_sec", seconds);
    lines.add("aof_last_bgrewrite_status", if attempts.failure.is_some() { "err" } else { "ok" });
    lines.add("aof_rewrites", attempts.written_count + attempts.abandoned_count);
    lines.add("aof_current_size", attempts.newest_bytes + replica.status().log_bytes);
    lines.add("aof_base_size", attempts.newest_bytes);
}
