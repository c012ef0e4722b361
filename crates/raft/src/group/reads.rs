//! Linearizable reads without a lease (ReadIndex, Raft thesis 6.4). Many callers share one round of heartbeats to a
//! majority.
//!
//! Only one round runs at a time. A caller that arrives during a round waits for the NEXT one, because the running
//! round may have read the commit index before an earlier write of this caller was acknowledged.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{AsyncRuntime, Raft, ReadPolicy};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::bindings::runtime::SeededRuntime;
use crate::bindings::state::StateMachineAdapter;
use crate::bindings::types::Types;
use crate::member::Member;

/// The most callers that may wait for a ReadIndex round; further ones get an error.
const CALLERS_MAX: usize = 65_536;

/// Why a linearizable read is not possible now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadError {
    /// This replica is not the leader. Contains the leader, if one is known.
    NotLeader(Option<Member>),
    /// No majority answered in time, or this replica did not apply the entries in time.
    Timeout,
    /// The group is stopping.
    Stopping,
}

impl std::fmt::Display for ReadError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::NotLeader(_) => "this replica does not lead",
            Self::Timeout => "no majority answered in time",
            Self::Stopping => "the group is stopping",
        })
    }
}

impl std::error::Error for ReadError {}

/// The callers that wait for the next ReadIndex round.
#[derive(Default)]
pub(crate) struct Reads {
    callers: Mutex<Vec<oneshot::Sender<Result<(), ReadError>>>>,
    wake: Notify,
}

impl Reads {
    /// Waits for the result of a ReadIndex round that begins after this call.
    pub(crate) async fn barrier(&self) -> Result<(), ReadError> {
        let (sender, receiver) = oneshot::channel();
        {
            let mut callers = self.callers.lock();
            if callers.len() >= CALLERS_MAX {
                return Err(ReadError::Timeout);
            }
            callers.push(sender);
        }
        self.wake.notify_one();
        receiver.await.unwrap_or(Err(ReadError::Stopping))
    }

    /// Drops all callers, who then get `Stopping`.
    pub(crate) fn clear(&self) {
        let callers = std::mem::take(&mut *self.callers.lock());
        drop(callers);
    }

    /// Runs ReadIndex rounds whenever callers wait, until the future is dropped.
    pub(crate) async fn run(self: Arc<Self>, raft: Raft<Types, StateMachineAdapter>, timeout: Duration) {
        loop {
            self.wake.notified().await;
            loop {
                let callers = std::mem::take(&mut *self.callers.lock());
                if callers.is_empty() {
                    break;
                }
                let result = round(&raft, timeout).await;
                for caller in callers {
                    // The caller may have given up.
                    let _ = caller.send(result.clone());
                }
            }
        }
    }
}

async fn round(raft: &Raft<Types, StateMachineAdapter>, timeout: Duration) -> Result<(), ReadError> {
    let asked = SeededRuntime::timeout(timeout, raft.get_read_linearizer(ReadPolicy::ReadIndex)).await;
    let linearizer = match asked {
        Err(_) => return Err(ReadError::Timeout),
        Ok(Err(RaftError::Fatal(_))) => return Err(ReadError::Stopping),
        Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) => return Err(ReadError::Timeout),
        Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
            let id = forward.leader_id;
            let known = || {
                let server = raft.server_metrics().borrow_watched().clone();
                id.and_then(|id| server.membership_config.membership().get_node(&id).cloned())
            };
            return Err(ReadError::NotLeader(forward.leader_node.or_else(known)));
        }
        Ok(Ok(linearizer)) => linearizer,
    };
    match linearizer.try_await_ready(raft, Some(timeout)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_)) => Err(ReadError::Timeout),
        Err(_) => Err(ReadError::Stopping),
    }
}
