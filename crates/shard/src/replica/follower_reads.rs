//! Makes a read on a follower wait until it can see every committed entry in the follower's log.
//!
//! The wait depends on the entries in the follower's log:
//!
//! - Entries that are applied need no wait.
//! - For entries that are known to be committed, the read waits for apply.
//! - For entries that the follower only holds, the read waits for the leader's commit index, and then for apply.
//!
//! Both waits have a timeout, after which the read uses the data as it is. Later reads skip a wait that has timed out
//! until the follower makes progress, so a follower without a leader serves its data at full speed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft::Group;
use tokio::time::{Instant, timeout};

use crate::replica::Replica;
use crate::shard::ServingState;

/// How long a read waits for committed entries to be applied. Only a long queue of entries or a snapshot takes so long.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a waiting read checks whether a slow script blocks apply.
const SCRIPT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The follower's log positions when its reads last timed out.
pub(crate) struct ReadTimeouts {
    /// The commit index at which a commit query to the leader last timed out.
    leader_at: AtomicU64,
    /// The applied index at which a wait for apply last timed out.
    apply_at: AtomicU64,
}

impl Default for ReadTimeouts {
    fn default() -> Self {
        Self { leader_at: AtomicU64::new(u64::MAX), apply_at: AtomicU64::new(u64::MAX) }
    }
}

impl Replica {
    /// On a follower: whether a read has to call [`Self::catch_up`] first.
    pub fn must_catch_up(&self) -> bool {
        let Some(group) = self.group() else { return false };
        let (applied, held) = (self.shard.applied.index(), group.last_index());
        // While a slow script holds the data lock, reads wait for the lock or get -BUSY.
        if applied >= held || self.shard.data.slow_script_since_ns().is_some() {
            return false;
        }
        let committed = group.commit_index();
        self.read_timeouts.apply_at.load(Ordering::Relaxed) != applied
            && (applied < committed || self.may_ask(committed))
    }

    /// On a follower: waits until the committed entries that are now in its log are applied, or a timeout passes.
    /// Returns false if it stopped waiting because a slow script is running.
    pub async fn catch_up(&self) -> bool {
        let Some(group) = self.group() else { return true };
        let (held, mut committed) = (group.last_index(), group.commit_index());
        if committed < held && self.may_ask(committed) {
            let asking = timeout(Group::COMMIT_QUERY_TIMEOUT, self.follow_leader(group, held));
            if asking.await.is_err() {
                self.read_timeouts.leader_at.store(committed, Ordering::Relaxed);
                committed = group.commit_index();
            }
        }
        self.apply_committed(committed.min(held)).await
    }

    /// Whether to ask the leader for its commit index: there is a leader, and no such query has timed out at this
    /// commit index.
    fn may_ask(&self, committed: u64) -> bool {
        self.shard.role.serving_state() != ServingState::Leaderless
            && self.read_timeouts.leader_at.load(Ordering::Relaxed) != committed
    }

    /// Waits until the entries up to `held`, the follower's last log index, are applied. Entries that the leader has
    /// not committed yet are not waited for.
    async fn follow_leader(&self, group: &Group, held: u64) {
        let asking = async {
            // Without an answer, any of the entries may be committed. The leader's next commit notice will show which.
            let committed = group.ask_commit_index().await.unwrap_or(held);
            self.shard.applied.reaches(committed).await;
        };
        tokio::select! {
            biased;
            () = self.shard.applied.reaches(held) => (),
            () = asking => (),
        }
    }

    /// Waits until the committed entries up to `index` are applied. Returns false if a slow script is among them.
    async fn apply_committed(&self, index: u64) -> bool {
        let until = Instant::now() + APPLY_TIMEOUT;
        while timeout(SCRIPT_POLL_INTERVAL, self.shard.applied.reaches(index)).await.is_err() {
            if self.shard.data.slow_script_since_ns().is_some() {
                return false;
            }
            if Instant::now() >= until {
                self.read_timeouts.apply_at.store(self.shard.applied.index(), Ordering::Relaxed);
                break;
            }
        }
        true
    }
}
