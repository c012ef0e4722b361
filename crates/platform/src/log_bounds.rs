//! How much of its log a replica keeps.

/// How much of its log a replica keeps; see [`raft::GroupConfig`]. The simulator keeps less, so that short runs also
/// take snapshots.
#[derive(Clone, Copy, Debug)]
pub struct LogBounds {
    /// Bytes at the end of the log that stay in memory.
    pub tail_bytes_max: usize,
    /// Bytes of log after which a snapshot is taken.
    pub snapshot_log_bytes: u64,
    /// See [`raft::GroupConfig::long_log_bytes_max`].
    pub long_log_bytes_max: u64,
    /// See [`raft::GroupConfig::retention_bytes`].
    pub retention_bytes: u64,
}

impl Default for LogBounds {
    fn default() -> Self {
        Self {
            tail_bytes_max: 8 << 20,
            snapshot_log_bytes: 64 << 20,
            long_log_bytes_max: 256 << 20,
            retention_bytes: 1 << 30,
        }
    }
}
