//! What a proxy-only node knows about its cluster. The raft thread writes this state, and connections read it.

use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use raft::GroupId;
use shard::ModuleTable;
use tokio::sync::watch;

use crate::clock::skew::SKEW_WARNING_MS;
use crate::proxy_only::table::RouteTable;

/// The cluster of a proxy-only node.
#[derive(Default)]
pub struct Upstream {
    /// Set by the first report. The process never serves another cluster.
    pub(super) cluster: OnceLock<GroupId>,
    table: RwLock<Option<Arc<RouteTable>>>,
    /// Counts the changes of `table`.
    version: watch::Sender<u64>,
    /// The newest version of the functions that a member has reported, and their modules.
    pub(crate) modules: RwLock<(u64, ModuleTable)>,
    /// How many members answer the polls for routes and users.
    pub(super) source_count: AtomicUsize,
    /// Why the last poll has failed.
    pub(super) problem: Mutex<Option<String>>,
    /// How many ms to subtract from this machine's clock to get the time of the members.
    ahead_ms: AtomicI64,
}

impl Upstream {
    /// The id of the cluster, once it is known.
    pub fn cluster(&self) -> Option<GroupId> {
        self.cluster.get().copied()
    }

    /// How many members the cluster has, not counting those that only vote.
    pub fn member_count(&self) -> usize {
        self.table().map_or(0, |table| table.members.len())
    }

    /// How many members currently report routes and users to this node.
    pub fn source_count(&self) -> usize {
        self.source_count.load(Ordering::Relaxed)
    }

    /// Why no member reports to this node; `None` while one does.
    pub fn problem(&self) -> Option<String> {
        let problem = || self.problem.lock().clone().unwrap_or_else(|| "no node has answered yet".to_owned());
        (self.source_count() == 0).then(problem)
    }

    pub(crate) fn table(&self) -> Option<Arc<RouteTable>> {
        self.table.read().clone()
    }

    /// Replaces the table, and wakes the watchers if it has changed.
    pub(super) fn set_table(&self, table: RouteTable) {
        if self.table().is_none_or(|known| *known != table) {
            *self.table.write() = Some(Arc::new(table));
            self.version.send_modify(|version| *version += 1);
        }
    }

    /// Subscribes to changes of the table.
    pub(crate) fn watch_table(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Records how far this machine's clock is ahead of the members' clocks. A small difference is ignored, because it
    /// may be only the network's delay.
    pub(super) fn set_clock_ahead(&self, ahead_ms: i64) {
        self.ahead_ms.store(if ahead_ms.unsigned_abs() < SKEW_WARNING_MS { 0 } else { ahead_ms }, Ordering::Relaxed);
    }

    /// Converts a time of this machine to the time of the members.
    pub(crate) fn time_ms(&self, wall_ms: u64) -> u64 {
        wall_ms.saturating_add_signed(self.ahead_ms.load(Ordering::Relaxed).saturating_neg())
    }
}
