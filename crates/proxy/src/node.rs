//! What the proxy clients of one node share.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use config::Config;
use control::ControlPlane;
use platform::DynClock;
use raft::Clock as _;
use shard::{ReplicaHost as _, RunningScript, RunningScripts, Stats};
use tokio::sync::Semaphore;

use crate::host::ClientHost;
use crate::request_ids::RequestIds;
use crate::transaction_state::TransactionState;

/// A script across shards is slow after this time. That is later than for other scripts, because each of its commands
/// takes a round trip.
const SLOW_SCRIPT_NS: u64 = 500_000_000;

/// The proxy of a node.
pub struct ProxyNode {
    pub(crate) control: Arc<ControlPlane>,
    pub(crate) config: Config,
    pub(crate) clock: DynClock,
    pub(crate) stats: Arc<Stats>,
    pub(crate) clients: Box<dyn ClientHost>,
    pub(crate) io_thread_count: usize,
    /// The node's one permit for a script that needs more than its share of the memory for scripts.
    pub(crate) large_script: Arc<Semaphore>,
    /// The ids of the requests that the proxy sends.
    pub request_ids: RequestIds,
    /// The transactions across shards that it coordinates.
    pub transactions: TransactionState,
    /// The scripts that it runs across shards.
    pub scripts: RunningScripts,
    /// How many reads the followers in this node's zone have answered.
    pub zone_reads: AtomicU64,
    /// How many requests to those followers have failed, and gone to the leader.
    pub zone_read_fallbacks: AtomicU64,
}

impl ProxyNode {
    /// Creates the proxy. It starts no task.
    pub fn new(
        control: &Arc<ControlPlane>,
        stats: Arc<Stats>,
        clients: Box<dyn ClientHost>,
        io_thread_count: usize,
        large_script: Arc<Semaphore>,
    ) -> Self {
        Self {
            control: Arc::clone(control),
            config: control.config().clone(),
            clock: control.clock().clone(),
            stats,
            clients,
            io_thread_count,
            large_script,
            request_ids: RequestIds::new(control),
            transactions: TransactionState::default(),
            scripts: RunningScripts::default(),
            zone_reads: AtomicU64::new(0),
            zone_read_fallbacks: AtomicU64::new(0),
        }
    }

    /// The scripts across shards that SCRIPT KILL and FUNCTION KILL end.
    pub fn slow_scripts(&self) -> Vec<Arc<RunningScript>> {
        self.scripts.begun_by(self.clock.monotonic_ns().saturating_sub(SLOW_SCRIPT_NS))
    }
}
