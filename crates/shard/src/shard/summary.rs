//! Facts about a shard's data that can be read while a slow command holds the data lock.

use std::sync::Arc;

use keyspace::DATABASE_COUNT;
use search::IndexStats;

use super::Shard;
use crate::fence::Fence;
use crate::import::Import;
use crate::state::data::Data;

/// The apply thread measures the [`Usage`] at most this often.
const MEASURE_EVERY_NS: u64 = 100_000_000;

/// The data after the last applied entry. Apply publishes it before any client gets a reply.
#[derive(Clone)]
pub struct Summary {
    /// The keys of each database.
    pub databases: [KeyCounts; DATABASE_COUNT],
    /// The slots that are served.
    pub fence: Arc<Fence>,
    import: Option<Import>,
    usage: Usage,
    /// When `usage` was measured, by the monotonic clock.
    measured_ns: u64,
    /// The version of the functions and indexes at that time.
    measured_version: u64,
}

/// The keys of one database.
#[derive(Clone, Copy, Default)]
pub struct KeyCounts {
    /// All keys.
    pub keys: usize,
    /// The keys with a TTL.
    pub expiring: usize,
    /// The mean TTL of those keys.
    pub mean_ttl_ms: u64,
    /// The hashes with fields that expire.
    pub expiring_hashes: usize,
}

/// The figures for INFO that cost too much to be published after each entry.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    /// The number of cached scripts.
    pub script_count: usize,
    /// The length of their bodies.
    pub script_bytes: usize,
    /// How many scripts this replica has evicted from the cache.
    pub evicted_script_count: u64,
    /// The search indexes.
    pub indexes: IndexStats,
}

impl Usage {
    fn of(data: &Data) -> Self {
        let (script_count, script_bytes) = data.scripts.table.totals();
        let evicted_script_count = data.scripts.table.forgotten_count();
        Self { script_count, script_bytes, evicted_script_count, indexes: data.index_stats() }
    }
}

impl Summary {
    pub(super) fn empty(fence: Fence) -> Self {
        Self {
            databases: [KeyCounts::default(); DATABASE_COUNT],
            fence: Arc::new(fence),
            import: None,
            usage: Usage::default(),
            measured_ns: 0,
            measured_version: 0,
        }
    }

    pub(super) fn update(&mut self, data: &Data) {
        for (database, counts) in self.databases.iter_mut().enumerate() {
            let keys = data.key_count(database);
            if keys > 0 || counts.keys > 0 {
                let (expiring, mean_at_ms) = data.expiring(database);
                let mean_ttl_ms = mean_at_ms.map_or(0, |at_ms| at_ms.saturating_sub(data.clock_ms()));
                let expiring_hashes = data.expiring_hash_count(database);
                *counts = KeyCounts { keys, expiring, mean_ttl_ms, expiring_hashes };
            }
        }
        if *self.fence != data.fence {
            self.fence = Arc::new(data.fence.clone());
        }
        self.import.clone_from(&data.import);
    }

    /// The number of keys in all databases.
    pub fn key_count(&self) -> usize {
        self.databases.iter().map(|counts| counts.keys).sum()
    }
}

impl Shard {
    /// The current usage. During a slow command: the usage shortly before that command.
    pub fn usage(&self) -> Usage {
        self.data.try_read().map_or_else(|| self.applied.summary.lock().usage, |data| Usage::of(&data))
    }

    /// The unfinished import. During a slow command: its state before that command's entry.
    pub fn import(&self) -> Option<Import> {
        self.data.try_read().map_or_else(|| self.applied.summary.lock().import.clone(), |data| data.import.clone())
    }

    /// The apply thread calls this before work that may be slow.
    pub(super) fn maybe_measure_usage(&self, now_ns: u64) {
        let data = self.data.blocking().read();
        let mut summary = self.applied.summary.lock();
        if now_ns >= summary.measured_ns + MEASURE_EVERY_NS || summary.measured_version != data.functions_version() {
            summary.usage = Usage::of(&data);
            summary.measured_ns = now_ns;
            summary.measured_version = data.functions_version();
        }
    }
}
