//! What followers know of the commit index, and how they learn it early when a client waits for it.
//!
//! The leader usually delays a commit notice (an append without entries) until the next entry; see appends.rs. It sends
//! the notice at once in two cases:
//!
//! - For a read on a follower, the follower asks its leader for the commit index. The leader answers, and also sends
//!   the notice.
//! - For WAIT, the leader sends the notice, and counts the followers that have acknowledged it.
//!
//! Only appends commit entries on a follower. The answer to a commit query only tells a read which index to wait for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Context;

use futures_util::task::AtomicWaker;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::bindings::types::Types;
use crate::ids::ReplicaId;

/// When `Commits::followers` reaches this size, it drops the followers that no replication client references, because
/// they have left the group.
const FOLLOWERS_MAX: usize = 64;

/// The commit index tracking of one replica, as a leader and as a follower.
#[derive(Default)]
pub(crate) struct Commits {
    /// As a leader: the commit index of each follower.
    followers: Mutex<BTreeMap<ReplicaId, Arc<FollowerCommit>>>,
    /// As a leader: notified when a follower has acknowledged a commit index that a client waits for.
    pub(crate) acknowledged: Arc<Notify>,
    /// As a follower: the highest commit index that this replica has acknowledged to its leader. openraft may not have
    /// saved it yet.
    pub(crate) accepted: AtomicU64,
    /// As a follower: the commit queries to the leader.
    pub(crate) queries: CommitQueries,
}

impl Commits {
    /// Returns the commit index tracker of a follower, and creates it if there is none.
    pub(crate) fn follower(&self, replica: ReplicaId) -> Arc<FollowerCommit> {
        let mut followers = self.followers.lock();
        if followers.len() >= FOLLOWERS_MAX {
            followers.retain(|_, follower| Arc::strong_count(follower) > 1);
        }
        let new = || Arc::new(FollowerCommit { on_known: self.acknowledged.clone(), ..FollowerCommit::default() });
        followers.entry(replica).or_insert_with(new).clone()
    }
}

/// The commit index of one follower, as its leader sees it.
#[derive(Default)]
pub(crate) struct FollowerCommit {
    /// The highest commit index that the follower has acknowledged.
    known: AtomicU64,
    /// The highest commit index that a waiting client needs the follower to know.
    wanted: AtomicU64,
    /// Wakes the task that sends appends to the follower.
    sender: AtomicWaker,
    on_known: Arc<Notify>,
}

impl FollowerCommit {
    pub(crate) fn known(&self) -> u64 {
        self.known.load(Ordering::Acquire)
    }

    /// Records that the follower has accepted an append that told it the commit index `index`; see [`committed_by`].
    pub(crate) fn record_known(&self, index: u64) {
        if self.known.fetch_max(index, Ordering::AcqRel) < self.wanted.load(Ordering::Acquire) {
            self.on_known.notify_waiters();
        }
    }

    /// Asks the append task to send commit notices without delay, until one has carried a commit index `>= index`.
    pub(crate) fn want(&self, index: u64) {
        if self.wanted.fetch_max(index, Ordering::AcqRel) < index {
            self.sender.wake();
        }
    }

    /// Whether a client waits for a commit index `> sent`. Also registers the calling task, so that [`Self::want`]
    /// wakes it.
    pub(crate) fn poll_wants_more(&self, context: &Context<'_>, sent: u64) -> bool {
        self.sender.register(context.waker());
        self.wanted.load(Ordering::Acquire) > sent
    }
}

/// The commit index that a follower knows after it has accepted this request.
pub(crate) fn committed_by(request: &AppendEntriesRequest<Types>) -> u64 {
    let last = request.entries.last().map(|entry| entry.id).or(request.prev_log_id);
    last.zip(request.leader_commit).map_or(0, |(last, commit)| last.index().min(commit.index()))
}

/// Lets many reads share one commit query to the leader.
///
/// One query is in flight at a time. A read that arrives meanwhile waits for the NEXT query, because the leader may
/// have answered the current one before the write that this read must see.
#[derive(Default)]
pub(crate) struct CommitQueries {
    /// How many queries were sent.
    sent: AtomicU64,
    /// The sequence number of the last finished query, and the commit index that it returned.
    answers: watch::Sender<(u64, Option<u64>)>,
    wake: Notify,
}

impl CommitQueries {
    /// Waits for the answer to a query that is sent after this call.
    pub(crate) async fn next_answer(&self) -> Option<u64> {
        let number = self.sent.load(Ordering::Acquire) + 1;
        self.wake.notify_one();
        self.answers.subscribe().wait_for(|(finished, _)| *finished >= number).await.ok()?.1
    }

    /// Sends queries with `ask` whenever a read waits, until the future is dropped.
    pub(crate) async fn run<F: Future<Output = Option<u64>>>(&self, ask: impl Fn() -> F) {
        loop {
            self.wake.notified().await;
            let number = self.sent.fetch_add(1, Ordering::AcqRel) + 1;
            self.answers.send_replace((number, ask().await));
        }
    }
}
