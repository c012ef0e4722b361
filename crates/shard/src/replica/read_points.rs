//! Linearizable reads on a follower (`replica-reads linearizable`).
//!
//! The follower asks its leader for a *read point*, applies the log up to it, and then reads its own data. The leader
//! answers from its lease, so followers need no leases, and their clocks do not matter.
//!
//! A follower may apply a committed entry before its leader does. A client that has seen the entry there must not miss
//! it on the leader afterwards. So a leader that has granted a read point also applies what is committed before it reads.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use raft::{Group, Member, ReplicaId};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::replica::Replica;

/// How long a leader tries to advance the log clock.
const CLOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// What a follower needs for the reads that it has received before it asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadPoint {
    /// The leader's commit index.
    pub index: u64,
    /// The leader's term.
    pub term: u64,
    /// The leader's time, in ms since 1970. The reads use it in place of the follower's clock.
    pub time_ms: u64,
}

/// The state of a replica that asks for read points, or grants them.
#[derive(Default)]
pub(crate) struct ReadPoints {
    /// How many requests this follower has sent.
    sent_count: AtomicU64,
    /// The number of the last request, and its answer. The reader that asks holds the lock, and the others queue up.
    last: Mutex<(u64, Option<ReadPoint>)>,
    has_granted: AtomicBool,
}

impl ReadPoints {
    /// Returns the answer to a request that is sent after this call. Concurrent callers share requests.
    async fn share(&self, ask: impl Future<Output = Option<ReadPoint>>) -> Option<ReadPoint> {
        let sent_before = self.sent_count.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if last.0 <= sent_before {
            let number = self.sent_count.fetch_add(1, Ordering::SeqCst) + 1;
            *last = (number, ask.await);
        }
        last.1
    }
}

impl Replica {
    /// On a follower: gets a read point with `ask`, and waits until it is applied. `None` if no leader grants one. With
    /// `advances_clock` the log clock has reached the time of the point. The caller needs a timeout.
    pub async fn reach_read_point(
        &self,
        advances_clock: bool,
        ask: impl AsyncFnOnce(&Member, &Group) -> Option<ReadPoint>,
    ) -> Option<ReadPoint> {
        let group = self.group()?;
        let asking = async {
            let leader = group.status().borrow().leader.clone()?;
            ask(&leader, group).await
        };
        let point = if advances_clock { asking.await } else { self.read_points.share(asking).await }?;
        self.shard.applied.reaches(point.index).await;
        // A later leader does not know of this read, and may not have applied what this replica has.
        (group.status().borrow().term <= point.term).then_some(point)
    }

    /// On the leader: answers a follower's request for a read point. `None` unless this replica still leads.
    pub async fn grant_read_point(
        &self,
        follower: ReplicaId,
        advances_clock: bool,
        now_ns: u64,
        time_ms: u64,
    ) -> Option<ReadPoint> {
        let group = self.group().filter(|_| self.leads() && !self.shard.is_past_deadline(now_ns))?;
        let term = self.leading_term.load(Ordering::Acquire);
        self.read_points.has_granted.store(true, Ordering::SeqCst);
        if !self.holds_lease(now_ns) {
            group.read_barrier().await.ok()?;
        }
        if advances_clock {
            timeout(CLOCK_TIMEOUT, self.advance_clock(time_ms)).await.ok()?;
        }
        let index = group.commit_index().max(self.shard.applied.index());
        group.send_commit_notice(follower, index);
        Some(ReadPoint { index, term, time_ms })
    }

    /// Proposes entries until the log clock has reached a time.
    async fn advance_clock(&self, time_ms: u64) {
        loop {
            let applied = self.shard.applied.index();
            if self.shard.applied.clock_ms() >= time_ms {
                return;
            }
            self.shard.batches.propose_tick();
            self.shard.applied.reaches(applied + 1).await;
        }
    }

    /// On the leader: whether a follower may have shown an entry that is not applied here.
    #[inline]
    pub fn may_trail_followers(&self) -> bool {
        self.read_points.has_granted.load(Ordering::SeqCst)
            && self.group().is_some_and(|group| self.shard.applied.index() < group.commit_index())
            // The read waits for the data lock, or gets -BUSY.
            && self.shard.data.slow_script_since_ns().is_none()
    }

    /// Waits until the entries that are committed now are applied. The caller needs a timeout.
    pub async fn apply_all_committed(&self) {
        self.shard.applied.reaches(self.group().map_or(0, Group::commit_index)).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn readers_share_only_a_request_that_is_sent_after_they_have_arrived() {
        let (points, asked_count) = (ReadPoints::default(), AtomicU64::new(0));
        let ask = async || {
            let index = asked_count.fetch_add(1, Ordering::Relaxed) + 1;
            sleep(Duration::from_millis(10)).await;
            Some(ReadPoint { index, term: 1, time_ms: 0 })
        };
        let read_at = async |ms| {
            sleep(Duration::from_millis(ms)).await;
            points.share(ask()).await.unwrap().index
        };
        assert_eq!(tokio::join!(read_at(0), read_at(3), read_at(6), read_at(15)), (1, 2, 2, 3));
    }
}
