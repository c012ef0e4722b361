//! The [`Group`] methods that query and propagate the commit index, for reads on followers and for WAIT.
//! [`crate::protocol::commits`] has the protocol.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::futures::Notified;

use super::Group;
use crate::ids::ReplicaId;
use crate::protocol::message::{self, Route};
use crate::transport::{Class, Transport};

impl Group {
    /// How long a follower waits for its leader's commit index. A client waits for this, so it is short.
    pub const COMMIT_QUERY_TIMEOUT: Duration = Duration::from_millis(250);

    /// The index of the last entry in this replica's log, committed or not. Unlike `Status::last`, this value does not
    /// lag.
    pub fn last_index(&self) -> u64 {
        self.inner.log.last().map_or(0, |last| last.index)
    }

    /// The commit index that this replica knows. The replica applies the entries up to it even without a leader.
    pub fn commit_index(&self) -> u64 {
        let saved = self.inner.log.committed().map_or(0, |committed| committed.index);
        saved.max(self.inner.server.commits.accepted.load(Ordering::Acquire))
    }

    /// On a follower: asks the leader for its commit index. The leader then also sends a commit notice (an empty append
    /// with the commit index) at once. Concurrent callers share one message. `None` if the leader does not answer, was
    /// just elected, or runs a version without commit queries. The caller needs a timeout, because a stopped group
    /// never answers.
    pub async fn ask_commit_index(&self) -> Option<u64> {
        self.inner.server.commits.queries.next_answer().await
    }

    /// On the leader: whether a member has acknowledged that its log is stored and committed up to this index.
    pub fn knows_committed(&self, member: ReplicaId, index: u64) -> bool {
        self.inner.server.commits.follower(member).known() >= index
    }

    /// On the leader: tells a member at once that the log is committed up to `index`, instead of waiting for the next
    /// entry to carry the commit index.
    pub fn send_commit_notice(&self, member: ReplicaId, index: u64) {
        self.inner.server.commits.follower(member).want(index);
    }

    /// On the leader: returns a future that completes when a member acknowledges a notice of
    /// [`Self::send_commit_notice`] after this call.
    pub fn commit_acknowledged(&self) -> Notified<'_> {
        self.inner.server.commits.acknowledged.notified()
    }

    /// Sends the queries of [`Self::ask_commit_index`], until the future is dropped.
    pub(super) async fn send_commit_queries(self) {
        self.inner.server.commits.queries.run(|| self.query_leader()).await;
    }

    async fn query_leader(&self) -> Option<u64> {
        let leader = self.inner.status.borrow().leader.clone().filter(|leader| leader.replica != self.me().replica)?;
        let query =
            message::encode_commit_query(&Route { group: self.id(), to: leader.replica, from: self.me().replica });
        let answer =
            self.inner.transport.request(&leader.address(), Class::Control, query.into(), Self::COMMIT_QUERY_TIMEOUT);
        message::read_commit_answer(answer.await.ok()?)
    }
}
