//! What the backend asks of the replica that leads a request's shard, apart from running commands.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use control::ControlPlane;
use shard::{REQUESTS_FORMAT, Replica, RequestId, RequestState};
use topology::ShardId;

use crate::message::{Progress, Run};

/// The most that the proxy's estimate of the shard's time may be off, including the time that the request has taken.
const CLOCK_ERROR_MAX_MS: u64 = 20_000;
/// How long a release waits for space in the open batch.
const RELEASE_WITHIN: Duration = Duration::from_millis(500);

/// The replica on this node that leads a shard.
pub(super) struct Leader {
    control: Arc<ControlPlane>,
    replica: Arc<Replica>,
}

impl Leader {
    /// Finds the replica; `None` if this node does not lead the shard.
    pub(super) fn of(control: Arc<ControlPlane>, shard: ShardId) -> Option<Self> {
        let replica = control.replica_of_shard(shard).filter(|replica| replica.leads())?;
        Some(Self { control, replica })
    }

    /// The time that the shard's next entry would have.
    fn time_ms(&self) -> u64 {
        self.control.time_ms().max(self.replica.shard.applied.clock_ms())
    }

    fn takes_request_ids(&self) -> bool {
        self.replica.shard.formats.allows(REQUESTS_FORMAT)
    }

    /// Checks the id of a request, if it has one. Returns the answer if the request must not run.
    pub(super) fn refusal(&self, run: &Run) -> Option<Bytes> {
        let request = &run.client_context.request;
        let (id, lifetime_ms) = request.id.zip(request.lifetime_ms)?;
        if !self.takes_request_ids() {
            let is_final = self.replica.shard.formats.is_negotiated();
            return Some(if is_final { Progress::NoRequestIds } else { Progress::Refused }.with(b""));
        }
        // A deadline that is too near would leave no time for a recovery, and one that is too far would fill the table.
        let (time_ms, sent_ms) = (self.time_ms(), id.deadline_ms.saturating_sub(lifetime_ms.into()));
        (time_ms.abs_diff(sent_ms) > CLOCK_ERROR_MAX_MS).then(|| Progress::WrongTime.with(&time_ms.to_be_bytes()))
    }

    /// The answer for a request that has not finished, if this leader can still commit. If the command of `client` is
    /// blocked, its deadline moves to `lifetime_ms` from now.
    pub(super) fn working(&self, client: u64, lifetime_ms: Option<u32>) -> Option<Bytes> {
        if !self.control.holds_lease(&self.replica) {
            return None;
        }
        let deadline_ms = lifetime_ms.map(|lifetime_ms| self.time_ms().saturating_add(lifetime_ms.into()));
        let moved_ms = deadline_ms.filter(|moved_ms| self.replica.shard.extend_blocked_request(client, *moved_ms));
        Some(Progress::Working.with(&moved_ms.unwrap_or_default().to_be_bytes()))
    }

    /// Closes a request, and returns the answer with its stored replies. `None` if that does not succeed in time.
    pub(super) async fn recover(&self, id: RequestId, within: Duration) -> Option<Bytes> {
        self.takes_request_ids().then_some(())?;
        match tokio::time::timeout(within, self.replica.shard.close_request(id)).await.ok()? {
            RequestState::Closed(replies) => Some(Progress::Done.with(&replies)),
            RequestState::Forgotten => Some(Progress::Closed.with(b"")),
            RequestState::Open => None,
        }
    }

    /// Proposes to close these requests, which frees the replies that their sessions have stored.
    pub(super) async fn release(&self, ids: &[RequestId]) {
        if self.takes_request_ids() {
            // If this fails, the replies are freed at their deadline.
            drop(tokio::time::timeout(RELEASE_WITHIN, self.replica.shard.propose_closing(ids)).await);
        }
    }
}
