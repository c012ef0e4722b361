//! What a backend asks of the shard about the requests of proxies. [`crate::exactly_once`] has the rules.

use resp::Protocol;

use super::{AddOutcome, Shard};
use crate::exactly_once::RequestId;
use crate::exactly_once::table::RequestState;
use crate::route::Route;
use crate::staged::Staged;

impl Shard {
    /// The number of sessions in the reply table, and the bytes of their replies.
    pub fn reply_table_usage(&self) -> (usize, usize) {
        self.reply_table.lock().usage()
    }

    /// Proposes to close these requests. Returns false if this replica does not accept writes.
    pub async fn propose_closing(&self, ids: &[RequestId]) -> bool {
        let mut staged = Staged::default();
        ids.iter().for_each(|id| staged.close_request(*id));
        while !staged.is_empty() {
            let capacity_freed = self.batches.capacity_freed.notified();
            match self.add(&mut staged, Route::NOBODY, Protocol::Resp2) {
                AddOutcome::Accepted => (),
                AddOutcome::Full => capacity_freed.await,
                AddOutcome::Locked(_) => unreachable!("closing a request uses no key"),
                AddOutcome::Refused(_) => return false,
            }
        }
        true
    }

    /// Closes a request, and waits until its outcome is known. Returns [`RequestState::Open`] if this replica does not
    /// accept writes. The caller needs a timeout, because the proposal may be lost.
    pub async fn close_request(&self, id: RequestId) -> RequestState {
        let mut is_proposed = false;
        loop {
            let advanced = self.applied.advanced();
            let state = self.reply_table.lock().state(id, self.applied.clock_ms());
            if state != RequestState::Open || !is_proposed && !self.propose_closing(&[id]).await {
                return state;
            }
            is_proposed = true;
            advanced.await;
        }
    }

    /// Moves the deadline of a client's blocked command. Returns false if the client has no such command, or if the
    /// command is in flight with its old deadline.
    pub fn extend_blocked_request(&self, client: u64, deadline_ms: u64) -> bool {
        self.blocked.is_any() && self.blocked.with(|blocked| blocked.extend_deadline(client, deadline_ms))
    }
}
