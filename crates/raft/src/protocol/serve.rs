//! The receiving side: answers the messages from the other replicas of a Raft group.
//!
//! [`Server::serve`] puts an append into openraft's queue before it returns its future. So messages are handled in the
//! order of their arrival, however their futures are polled. One snapshot is received at a time, into a temporary file;
//! a new attempt replaces the previous one.
//!
//! **Heartbeats do not wait for the disk.** openraft answers an append without entries when everything that it accepted
//! before is synced. On a slow disk that can take longer than a lease, and the leader would lose its leadership. But
//! the answer to a heartbeat need not say anything about entries. It only tells the leader that this replica has not
//! voted for a later leader, and will not vote for the length of a lease. So if openraft's answer is late, the
//! heartbeat is answered as soon as
//! - openraft has handled it and this replica's vote is still that of the leader: the lease begins now; and
//! - that vote is synced, so that after a restart this replica knows that it has voted, and does not vote for the
//!   length of a lease.
//!
//! Such an early answer does not say that entries are stored. The leader learns that only from the answers to appends
//! with entries.

use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::AppendError;
use openraft::storage::Snapshot;
use openraft::{AsyncRuntime, OptionalSend, Raft};
use tokio::sync::{Mutex, watch};
use tokio::task::coop::unconstrained;

use crate::bindings::log::LogState;
use crate::bindings::runtime::SeededRuntime;
use crate::bindings::snapshot::{Sink, SnapshotData, Snapshots};
use crate::bindings::state::StateMachineAdapter;
use crate::bindings::types::{RaftSnapshotMeta, RaftVote, Types, log_id, raft_log_id};
use crate::group::timers::LeaderContact;
use crate::ids::{GroupId, ReplicaId};
use crate::log_store::SnapshotMeta;
use crate::member::decode_stored;
use crate::protocol::codec::Reader;
use crate::protocol::commits::{Commits, committed_by};
use crate::protocol::message::{self, AppendAnswer, MessageKind, Status};
use crate::transport::Class;

type Answer = Pin<Box<dyn Future<Output = Bytes> + Send>>;

/// How long a heartbeat may wait for a vote that the disk does not take. A peer link serves a limited number of
/// requests at once, so unanswered heartbeats would block all other messages of their class in the end.
const HEARTBEAT_WAIT_MAX: Duration = Duration::from_secs(10);

/// Answers the peers of one group.
pub(crate) struct Server {
    pub(crate) raft: Raft<Types, StateMachineAdapter>,
    pub(crate) group: GroupId,
    pub(crate) me: ReplicaId,
    pub(crate) snapshots: Snapshots,
    /// True once every lease that this replica may have granted before its restart has expired.
    pub(crate) may_vote: watch::Receiver<bool>,
    /// True while this replica refuses to be the target of a leader transfer.
    pub(crate) declines_leadership: AtomicBool,
    /// See [`crate::Group::holds_lost_writes`].
    pub(crate) holds_lost_writes: AtomicBool,
    /// The index of the last membership under which this replica has started or led as the only voter.
    pub(crate) led_alone_at: AtomicU64,
    pub(crate) log: Arc<LogState>,
    /// How long the answer to a heartbeat may wait for the disk.
    pub(crate) heartbeat_disk_wait: Duration,
    pub(crate) receiving: Mutex<Option<IncomingSnapshot>>,
    pub(crate) contact: LeaderContact,
    pub(crate) commits: Arc<Commits>,
}

/// A snapshot that is being received.
pub(crate) struct IncomingSnapshot {
    attempt: u64,
    sink: Sink,
    meta: SnapshotMeta,
}

fn answer(status: Status) -> Answer {
    Box::pin(ready(message::encode_status(status)))
}

impl Server {
    /// Handles one message from a peer. If the order of the message matters, it is in openraft's queue when this
    /// function returns.
    pub(crate) fn serve(self: &Arc<Self>, class: Class, message: Bytes) -> Answer {
        let Some((kind, route, body)) = message::read_header(message) else { return answer(Status::Gone) };
        // Refuse a snapshot message outside `Class::Snapshot`, and any other message inside it, because that would
        // delay log entries. No version of Cairn sends either.
        if (class == Class::Snapshot) != kind.is_of_snapshot() {
            return answer(Status::Gone);
        }
        if route.group != self.group || route.to != self.me {
            return answer(Status::Gone);
        }
        match kind {
            _ if self.holds_lost_writes.load(Ordering::Relaxed) => answer(Status::Retry),
            MessageKind::CommitQuery => self.commit_query(route.from),
            _ if self.is_established_sole_voter() => answer(Status::Retry),
            MessageKind::Append => self.append(class, body),
            MessageKind::Vote | MessageKind::PreVote => self.vote(kind, body),
            MessageKind::Transfer => self.transfer(body),
            MessageKind::Eligible if self.declines_leadership.load(Ordering::Relaxed) => answer(Status::Retry),
            MessageKind::Eligible => answer(if *self.may_vote.borrow() { Status::Done } else { Status::Retry }),
            MessageKind::SnapshotStart | MessageKind::SnapshotChunk | MessageKind::SnapshotFinish => {
                let server = self.clone();
                Box::pin(async move {
                    let answer = server.snapshot(kind, body).await;
                    answer.unwrap_or_else(|| message::encode_status(Status::Retry))
                })
            }
        }
    }

    /// Whether this replica is the only voter, and has started or led as such. No other replica can then become the
    /// leader. If another one claims to lead, one of the two runs on an older copy of its log, and equal ids may stand
    /// for different entries. So this replica refuses its messages: even a rejection with a higher term would depose it.
    fn is_established_sole_voter(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let index = metrics.borrow_watched().membership_config.log_id().as_ref().map(|id| id.index);
        index == Some(self.led_alone_at.load(Ordering::Relaxed))
    }

    fn append(self: &Arc<Self>, class: Class, body: Reader) -> Answer {
        let Some(request) = message::read_append(body) else { return answer(Status::Gone) };
        let ids = request.prev_log_id.iter().chain(request.entries.iter().map(|entry| &entry.id));
        // openraft takes every committed entry for equal to the leader's, so the replicas would differ in silence.
        if self.log.is_contradicted(&request.vote, ids.map(log_id)) {
            self.holds_lost_writes.store(true, Ordering::Relaxed);
            tracing::error!(
                group = %self.group,
                "the master has LOST writes that are committed here, because most voters run on older copies of their \
                 directories. This replica keeps them, and follows no master: see `cairn-admin status`"
            );
            return answer(Status::Retry);
        }
        self.record_leader_contact(&request.vote);
        // An append without entries in `Class::Control` is a heartbeat; leaders send no other appends in that class.
        let leader = (class == Class::Control && request.entries.is_empty()).then_some(request.vote);
        let (server, committed) = (self.clone(), committed_by(&request));
        let appended = async move {
            let answer = match server.raft.append_entries(request).await {
                Ok(Ok(_)) => AppendAnswer::Accepted,
                Ok(Err(AppendError::Conflict { .. })) => AppendAnswer::Conflict,
                Ok(Err(AppendError::HigherVote(vote))) => AppendAnswer::HigherVote(vote),
                Err(_) => return message::encode_status(Status::Retry),
            };
            server.answer_append(answer, committed)
        };
        let appended = started(appended);
        match leader {
            Some(vote) => {
                let answer = self.clone().heartbeat(vote, committed, appended);
                Box::pin(async move {
                    let answer = SeededRuntime::timeout(HEARTBEAT_WAIT_MAX, answer).await;
                    answer.unwrap_or_else(|_| message::encode_status(Status::Retry))
                })
            }
            None => appended,
        }
    }

    /// Answers a heartbeat, even while earlier entries are being synced. That is safe because the answer only confirms
    /// the leader's vote, not that entries are stored; see the module's documentation.
    async fn heartbeat(self: Arc<Self>, vote: RaftVote, committed: u64, mut appended: Answer) -> Bytes {
        if let Ok(answer) = SeededRuntime::timeout(self.heartbeat_disk_wait, &mut appended).await {
            return answer;
        }
        // openraft handles its queue in order, so it has handled the heartbeat before it runs this closure.
        let follows = self.raft.with_raft_state(move |state| *state.vote_ref() == vote).await;
        if follows.unwrap_or(false) && self.log.has_saved(&vote) {
            return self.answer_append(AppendAnswer::Accepted, committed);
        }
        appended.await
    }

    /// Encodes the answer to an append that commits the log up to `committed`.
    fn answer_append(&self, answer: AppendAnswer, committed: u64) -> Bytes {
        if answer == AppendAnswer::Accepted {
            // Store the commit index BEFORE the leader gets the answer. After that WAIT counts this replica, so reads
            // here must wait until that index is applied.
            self.commits.accepted.fetch_max(committed, Ordering::AcqRel);
        }
        message::encode_append_answer(answer)
    }

    /// Answers a follower's query for the commit index, and has the commit index sent to it in an append at once.
    fn commit_query(&self, from: ReplicaId) -> Answer {
        let leading_term = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.state.is_leader().then_some(metrics.vote.leader_id.term)
        };
        // RAFT: a leader knows what its predecessors have committed only when an entry of its own term is committed.
        let Some(committed) = self.log.committed().filter(|committed| Some(committed.term) == leading_term) else {
            return answer(Status::Retry);
        };
        self.commits.follower(from).want(committed.index);
        Box::pin(ready(message::encode_commit_answer(committed.index)))
    }

    /// Records the time and the sender of a message from a leader, unless that leader's term is over.
    fn record_leader_contact(&self, vote: &RaftVote) {
        let term = self.raft.server_metrics().borrow_watched().vote.leader_id.term;
        if vote.leader_id.term >= term {
            self.contact.record_append(vote.leader_id.term);
            self.contact.record_leader(*vote);
        }
    }

    fn vote(&self, kind: MessageKind, body: Reader) -> Answer {
        let own = self.raft.server_metrics().borrow_watched().vote;
        let Some(request) = message::read_vote(body, own) else { return answer(Status::Gone) };
        // RAFT: a voter that has restarted does not know whether it granted a lease, so it does not vote for the length
        // of a lease.
        if !*self.may_vote.borrow() {
            return answer(Status::Retry);
        }
        let raft = self.raft.clone();
        started(async move {
            let voted = match kind {
                MessageKind::PreVote => raft.pre_vote(request).await,
                _ => raft.vote(request).await,
            };
            match voted {
                Ok(answer) => message::encode_vote_answer(&answer),
                Err(_) => message::encode_status(Status::Retry),
            }
        })
    }

    fn transfer(&self, body: Reader) -> Answer {
        let Some(request) = message::read_transfer(body) else { return answer(Status::Gone) };
        if !*self.may_vote.borrow() {
            return answer(Status::Retry);
        }
        self.contact.record_transfer(request.from_leader().leader_id.term);
        let raft = self.raft.clone();
        started(async move {
            match raft.handle_transfer_leader(request).await {
                Ok(answer) => message::encode_transfer_answer(&answer),
                Err(_) => message::encode_status(Status::Retry),
            }
        })
    }

    /// Handles one message of a snapshot transfer. `None` if the sender must restart the transfer.
    async fn snapshot(&self, kind: MessageKind, body: Reader) -> Option<Bytes> {
        let mut receiving = self.receiving.lock().await;
        match kind {
            MessageKind::SnapshotStart => {
                let (attempt, meta) = message::read_snapshot_start(body)?;
                *receiving = None;
                let sink = self.snapshots.create().await.ok()?;
                *receiving = Some(IncomingSnapshot { attempt, sink, meta });
                Some(message::encode_status(Status::Done))
            }
            MessageKind::SnapshotChunk => {
                let (attempt, offset, chunk) = message::read_snapshot_chunk(body)?;
                let current = receiving.as_mut().filter(|current| current.attempt == attempt)?;
                let fits =
                    offset == current.sink.length_bytes() && offset + chunk.len() as u64 <= current.meta.length_bytes;
                if !fits || current.sink.write(chunk).await.is_err() {
                    *receiving = None;
                    return None;
                }
                Some(message::encode_status(Status::Done))
            }
            _ => {
                let (attempt, vote) = message::read_snapshot_finish(body)?;
                let complete = receiving.take_if(|current| {
                    current.attempt == attempt && current.sink.length_bytes() == current.meta.length_bytes
                })?;
                drop(receiving);
                self.install(vote, complete).await
            }
        }
    }

    async fn install(&self, vote: RaftVote, received: IncomingSnapshot) -> Option<Bytes> {
        let IncomingSnapshot { sink, meta, .. } = received;
        // A leader with this vote cannot have such a snapshot. openraft would panic on it.
        if meta.last.term > vote.leader_id.term {
            return None;
        }
        let last_membership = decode_stored(meta.membership.clone())?;
        let raft_meta = RaftSnapshotMeta { last_log_id: Some(raft_log_id(meta.last)), last_membership };
        let snapshot = Snapshot { meta: raft_meta, snapshot: SnapshotData::Received(sink, meta) };
        let answer = self.raft.install_full_snapshot(vote, snapshot).await.ok()?;
        Some(message::encode_snapshot_answer(&answer.vote))
    }
}

/// Polls a future once, so that it has put its request into openraft's queue when this function returns.
fn started(future: impl Future<Output = Bytes> + OptionalSend + 'static) -> Answer {
    // Disable tokio's task budget, which could end the poll before the message is queued. The queue is long enough.
    let mut future = Box::pin(unconstrained(future));
    match future.as_mut().now_or_never() {
        Some(answer) => Box::pin(ready(answer)),
        None => future,
    }
}
