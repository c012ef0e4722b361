//! The sending side: implements openraft's network with a [`Transport`].
//!
//! Several appends may be unanswered at a time (appends.rs); their answers are returned in order. Each append has a
//! timeout, because otherwise one lost answer would stop replication forever. The timeout is long, because the peer
//! answers only when these entries and all earlier ones are on its disk. A broken connection is reported at once
//! anyway. Heartbeats are sent in the control class, so that a backlog of entries does not delay them.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, Either, select};
use futures_util::stream::{BoxStream, Stream, StreamExt};
use openraft::RaftNetworkFactory;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse};
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse};
use openraft::storage::Snapshot;

use crate::bindings::log::LogState;
use crate::bindings::runtime;
use crate::bindings::snapshot::SnapshotData;
use crate::bindings::types::{CommittedLeaderId, Membership, RaftVote, Types};
use crate::config::GroupConfig;
use crate::erased::DynTransport;
use crate::ids::{GroupId, ReplicaId};
use crate::log_store::SnapshotReader;
use crate::member::Member;
use crate::protocol::appends::Appends;
use crate::protocol::codec::Reader;
use crate::protocol::commits::{Commits, FollowerCommit, committed_by};
use crate::protocol::message::{self, AppendAnswer, MessageKind, Route, Status};
use crate::transport::{Class, PeerAddress, Pieces, Transport, TransportError};

/// The most bytes of a snapshot in one message.
const CHUNK_BYTES_MAX: usize = 256 << 10;
/// The timeout of an answer grows by this for each MiB of entries or snapshot in the request.
const TIMEOUT_PER_MIB: Duration = Duration::from_secs(1);

/// Creates a client for each of openraft's replication tasks.
pub(crate) struct Network {
    transport: DynTransport,
    log: Arc<LogState>,
    pub(crate) commits: Arc<Commits>,
    pub(crate) withholds_snapshot: Arc<AtomicBool>,
    group: GroupId,
    me: ReplicaId,
    /// The timeout of an answer to a snapshot chunk.
    timeout: Duration,
    /// The timeout of an answer to an append, which includes the time for the peer's disk write.
    disk_timeout: Duration,
    /// The timeout of a heartbeat. openraft sends the peer no other one meanwhile.
    heartbeat_timeout: Duration,
}

/// Sends the messages of one group to one peer.
pub(crate) struct Client {
    transport: DynTransport,
    log: Arc<LogState>,
    commit: Arc<FollowerCommit>,
    withholds_snapshot: Arc<AtomicBool>,
    to: PeerAddress,
    route: Route,
    append_class: Class,
    timeout: Duration,
    append_timeout: Duration,
    /// The total size of all unanswered appends. It extends the timeout of a new append, which is answered only after
    /// them.
    unanswered_bytes: Arc<AtomicUsize>,
}

/// A guard that keeps the size of one append in `Client::unanswered_bytes` until the append is answered.
struct UnansweredAppend {
    bytes: usize,
    all: Arc<AtomicUsize>,
}

impl Drop for UnansweredAppend {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Network {
    pub(crate) fn new(transport: DynTransport, log: Arc<LogState>, config: &GroupConfig) -> Self {
        let (timeout, disk_timeout) = (config.answer_timeout(), config.disk_timeout());
        let (group, me) = (config.group, config.me.replica);
        Self {
            transport,
            log,
            commits: Arc::default(),
            withholds_snapshot: Arc::default(),
            group,
            me,
            timeout,
            disk_timeout,
            heartbeat_timeout: config.heartbeat_timeout(),
        }
    }

    fn client(&self, target: u64, member: &Member, append_class: Class) -> Client {
        Client {
            transport: self.transport.clone(),
            log: self.log.clone(),
            commit: self.commits.follower(ReplicaId(target)),
            withholds_snapshot: self.withholds_snapshot.clone(),
            to: member.address(),
            route: Route { group: self.group, to: ReplicaId(target), from: self.me },
            append_class,
            timeout: self.timeout,
            append_timeout: if append_class == Class::Log { self.disk_timeout } else { self.heartbeat_timeout },
            unanswered_bytes: Arc::default(),
        }
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, member: &Member) -> Client {
        self.client(target, member, Class::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> Client {
        self.client(target, member, Class::Control)
    }
}

/// Asks a member whether it can be elected. False if it does not answer or has restarted recently.
pub(crate) async fn ask_eligible(transport: &DynTransport, config: &GroupConfig, member: &Member) -> bool {
    let message = message::encode_eligible(&Route { group: config.group, to: member.replica, from: config.me.replica });
    let answer = transport.request(&member.address(), Class::Control, message.into(), config.lease_length()).await;
    answer.ok().and_then(message::read_answer).is_some_and(|(status, _)| status == Status::Done)
}

type Error = RPCError<Types>;

fn unreachable(why: &str) -> Error {
    Unreachable::from_string(why).into()
}

fn lost(why: &str) -> Error {
    NetworkError::from_string(why).into()
}

/// Returns the body of a `Done` answer, or the error that openraft expects.
fn check_answer(answer: Result<Bytes, TransportError>) -> Result<Reader, Error> {
    match answer {
        Err(TransportError::Unreachable(why)) => Err(unreachable(&why)),
        Err(TransportError::Lost) => Err(lost("no answer before the deadline")),
        Ok(answer) => match message::read_answer(answer) {
            Some((Status::Done, body)) => Ok(body),
            Some((Status::Gone, _)) => Err(unreachable("the peer holds no such replica")),
            Some((Status::Retry, _)) => Err(lost("the peer cannot answer now")),
            None => Err(unreachable("the peer's answer cannot be read")),
        },
    }
}

/// How much longer the timeout is for a message of this many bytes.
fn extra_timeout(bytes: usize) -> Duration {
    TIMEOUT_PER_MIB.saturating_mul(u32::try_from(bytes >> 20).unwrap_or(u32::MAX))
}

fn unread() -> Error {
    unreachable("the peer's answer cannot be read")
}

impl Client {
    /// Sends a request to the peer at once. The returned future waits for the answer.
    fn ask(
        &self,
        class: Class,
        message: Pieces,
        timeout: Duration,
    ) -> impl Future<Output = Result<Reader, Error>> + Send + use<> {
        let answer = self.transport.request(&self.to, class, message, timeout);
        async move { check_answer(answer.await) }
    }

    /// Adds an append's size to `unanswered_bytes`. Returns the guard that subtracts it again, and the timeout for the
    /// append's answer.
    fn expect_append(&self, bytes: usize) -> (UnansweredAppend, Duration) {
        let before = self.unanswered_bytes.fetch_add(bytes, Ordering::Relaxed);
        let unanswered = UnansweredAppend { bytes, all: self.unanswered_bytes.clone() };
        (unanswered, self.append_timeout.saturating_add(extra_timeout(before + bytes)))
    }

    fn append(
        &self,
        request: &AppendEntriesRequest<Types>,
    ) -> impl Future<Output = Result<AppendResult<Types>, Error>> + Send + use<> {
        let (previous, last) = (request.prev_log_id, request.last_log_id());
        let (commit, committed) = (self.commit.clone(), committed_by(request));
        let next_index = previous.map_or(0, |previous| previous.index + 1);
        let lacks_entries =
            self.append_class == Class::Log && request.entries.is_empty() && self.log.is_unreadable(next_index);
        let message = message::encode_append(&self.route, request);
        let (unanswered, timeout) = self.expect_append(message.len());
        let answer = self.ask(self.append_class, message, timeout);
        async move {
            let _unanswered = unanswered;
            if lacks_entries {
                return Err(unreachable("the entries that the peer needs are damaged here"));
            }
            Ok(match message::read_append_answer(answer.await?).ok_or_else(unread)? {
                AppendAnswer::Accepted => {
                    commit.record_known(committed);
                    Ok(last)
                }
                AppendAnswer::Conflict => {
                    Err(AppendError::Conflict { log_id: previous.ok_or_else(unread)?, hint: None })
                }
                AppendAnswer::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
            })
        }
    }
}

impl NetStreamAppend<Types> for Client {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, Error>>, Error>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let client = &*self;
        // A heartbeat client gets a dummy `FollowerCommit`. Heartbeats are never delayed, and their task must not
        // replace the waker of the task that sends commit notices.
        let commit = if self.append_class == Class::Log { self.commit.clone() } else { Arc::default() };
        let appends = Appends::new(input, self.log.clone(), commit, |request: &_| client.append(request));
        Box::pin(async move { Ok(appends.boxed()) })
    }
}

impl NetVote<Types> for Client {
    async fn vote(&mut self, request: VoteRequest<Types>, option: RPCOption) -> Result<VoteResponse<Types>, Error> {
        let message = message::encode_vote(&self.route, MessageKind::Vote, &request);
        let answer = self.ask(Class::Control, message.into(), option.hard_ttl()).await?;
        message::read_vote_answer(answer).ok_or_else(unread)
    }

    async fn pre_vote(&mut self, request: VoteRequest<Types>, option: RPCOption) -> Result<VoteResponse<Types>, Error> {
        let message = message::encode_vote(&self.route, MessageKind::PreVote, &request);
        let answer = self.ask(Class::Control, message.into(), option.hard_ttl()).await?;
        message::read_vote_answer(answer).ok_or_else(unread)
    }
}

impl NetTransferLeader<Types> for Client {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, Error> {
        let message = message::encode_transfer(&self.route, &request);
        let answer = self.ask(Class::Control, message.into(), self.timeout).await?;
        message::read_transfer_answer(answer).ok_or_else(unread)
    }
}

impl NetBackoff<Types> for Client {
    /// Returns `None`, so that openraft uses the backoff from the group's configuration.
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetSnapshot<Types> for Client {
    type SnapshotData = SnapshotData;

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: Snapshot<CommittedLeaderId, Membership, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sending = pin!(self.send_snapshot(vote, snapshot.snapshot));
        match select(pin!(cancel), sending).await {
            Either::Left((closed, _)) => Err(closed.into()),
            Either::Right((answer, _)) => answer,
        }
    }
}

impl Client {
    /// Sends a snapshot in chunks, one message at a time, so that it does not delay other messages.
    async fn send_snapshot(
        &self,
        vote: RaftVote,
        data: SnapshotData,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let SnapshotData::Stored(mut source, meta) = data else {
            return Err(unreachable("the snapshot is not in the store").into());
        };
        if self.withholds_snapshot.load(Ordering::Relaxed) {
            return Err(unreachable("this replica differs from the others, so its snapshot must not spread").into());
        }
        let attempt = runtime::draw();
        self.ask_snapshot(message::encode_snapshot_start(&self.route, attempt, &meta)).await?;
        let mut offset = 0;
        loop {
            let chunk = source.read().await.map_err(|error| unreachable(&error.to_string()))?;
            let Some(chunk) = chunk else { break };
            for piece in chunk.chunks(CHUNK_BYTES_MAX) {
                self.ask_snapshot(message::encode_snapshot_chunk(&self.route, attempt, offset, piece)).await?;
                offset += piece.len() as u64;
            }
        }
        let mut answer = self.ask_snapshot(message::encode_snapshot_finish(&self.route, attempt, &vote)).await?;
        let vote = answer.vote().ok_or_else(unread)?;
        Ok(SnapshotResponse::new(vote))
    }

    async fn ask_snapshot(&self, message: Bytes) -> Result<Reader, Error> {
        // Ten times the usual timeout, because the receiver installs the whole snapshot before it answers the last
        // message.
        let timeout = self.timeout.saturating_add(extra_timeout(message.len())).saturating_mul(10);
        self.ask(Class::Snapshot, message.into(), timeout).await
    }
}
