//! The node-wide state of replication as Redis's commands show it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use platform::tasks::Spawner;
use raft::{GroupId, Member};

use crate::replication::failover::Failover;
use crate::replication::feed_consumers::ConsumerRegistry;
use crate::replication::following::Following;
use crate::replication::sentinel_hellos::SentinelHellos;

/// How long writes may wait for members that have not answered a new leader yet (`min-replicas-to-write`). The wait
/// happens once per term.
const FIRST_ANSWER_WITHIN_NS: u64 = 1_000_000_000;

/// What all sessions share about this node's role as a master or a replica.
pub(crate) struct ReplicationState {
    /// The Redis or Valkey server that this node replicates from, if any.
    pub(crate) following: Following,
    /// The consumers of this node's change feed.
    pub(crate) consumers: Arc<ConsumerRegistry>,
    /// The state of the FAILOVER command.
    pub(crate) failover: Failover,
    pub(crate) step_downs: StepDowns,
    pub(crate) sentinel_hellos: SentinelHellos,
    /// Times how long writes wait for the members' first answers to a new leader, for `min-replicas-to-write`.
    pub(crate) first_answer_waits: FirstAnswerWaits,
    /// The address that this server announces, if it cannot connect to it.
    pub(crate) unreachable_announced: Mutex<Option<config::Member>>,
    /// The last leader of a server without a cluster, for Sentinel clients.
    last_master: Mutex<Option<Member>>,
}

impl ReplicationState {
    /// Creates the state. `threads` is used to start the thread that replicates from a source.
    pub(crate) fn new(threads: Spawner) -> Self {
        Self {
            following: Following::new(threads),
            consumers: Arc::default(),
            failover: Failover::default(),
            step_downs: StepDowns::default(),
            sentinel_hellos: SentinelHellos::default(),
            first_answer_waits: FirstAnswerWaits::default(),
            unreachable_announced: Mutex::default(),
            last_master: Mutex::default(),
        }
    }

    /// The master that Sentinel clients are shown: the one that `current` returns, or else the last one that was shown.
    pub(crate) fn current_or_last_master(&self, current: impl FnOnce() -> Option<Member>) -> Option<Member> {
        let mut last = self.last_master.lock();
        let master = current().or_else(|| last.clone());
        last.clone_from(&master);
        master
    }
}

/// Tells the I/O threads to disconnect their clients when another node has become the master.
#[derive(Default)]
pub(crate) struct StepDowns {
    count: AtomicU64,
}

impl StepDowns {
    /// Records that the node has stepped down.
    pub(crate) fn record(&self) {
        self.count.fetch_add(1, Ordering::Release);
    }

    /// How often the node has stepped down.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }
}

/// For each shard: the term in which writes began to wait for the members' first answers to the leader, and when they
/// began, by the monotonic clock.
#[derive(Default)]
pub(crate) struct FirstAnswerWaits(Mutex<BTreeMap<GroupId, (u64, u64)>>);

impl FirstAnswerWaits {
    /// Whether writes to `group` should still wait for the members' first answers in `term`. The first call in a term
    /// starts the timer. Also drops the timers of all other groups that are not in `local`.
    pub(crate) fn is_waiting(&self, group: GroupId, term: u64, now_ns: u64, local: &[GroupId]) -> bool {
        let mut waits = self.0.lock();
        waits.retain(|id, _| *id == group || local.contains(id));
        let wait = waits.entry(group).or_insert((term, now_ns));
        if wait.0 != term {
            *wait = (term, now_ns);
        }
        now_ns.saturating_sub(wait.1) < FIRST_ANSWER_WITHIN_NS
    }
}
