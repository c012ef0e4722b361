//! Reserves disk space for the commands of connections.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Shard;

/// Shorter commands reserve no disk space.
const EXPECTED_BYTES_MIN: usize = 4 << 10;

/// The disk space of commands that were accepted and have no reply yet. The measured free space does not include them,
/// so they are counted until this guard is dropped. Otherwise many concurrent clients could each be promised the same
/// space.
pub struct DiskReservation {
    shard: Arc<Shard>,
    bytes: u64,
}

impl DiskReservation {
    /// Reserves space for commands of this length; `None` if they are too short to matter.
    pub fn new(shard: &Arc<Shard>, bytes: usize) -> Option<Self> {
        (bytes >= EXPECTED_BYTES_MIN).then(|| {
            shard.limits.disk.expected_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
            Self { shard: Arc::clone(shard), bytes: bytes as u64 }
        })
    }
}

impl Drop for DiskReservation {
    fn drop(&mut self) {
        self.shard.limits.disk.expected_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Shard {
    /// An upper bound for the total size of the next snapshots of all replicas on this node.
    pub fn next_snapshots_bytes(&self) -> u64 {
        self.limits.disk.next_snapshot_bytes(self.applied.data_bytes())
            + self.limits.disk.others_bytes.load(Ordering::Relaxed)
    }
}
