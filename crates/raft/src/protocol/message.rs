//! The messages between the replicas of a group, as bytes.
//!
//! ```text
//! request   version u8 = 1 | kind u8 | group u128 | to u64 | from u64 | body
//!   append    vote | previous log id? | commit index? | count u32 | count * (term u64 | length u32 | bytes)
//!   vote      vote | last log id? | transfer u8          (pre-vote the same)
//!   transfer  the leader's vote | to u64 | last log id?
//!   start     attempt u64 | last log id | length u64 | membership        begins a snapshot transfer
//!   chunk     attempt u64 | offset u64 | bytes
//!   finish    attempt u64 | vote
//!   commit    no body. The answer is the commit index u64. Nodes before message format 3 answer `gone`
//! answer    version u8 = 1 | status u8 | body
//!   done      the body depends on the request
//!   gone      the receiver has no such group or replica
//!   retry     the receiver is not ready; a snapshot must be sent again from its start
//! ```
//!
//! `?` marks an optional field: the byte 0, or the byte 1 followed by the value. The commit index is sent as a log id.
//! Entries have no index, because they follow the previous log id without gaps. Small entries are copied into the
//! message, large ones never.

use bytes::{BufMut, Bytes, BytesMut};
use openraft::raft::{AppendEntriesRequest, TransferLeaderError};
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse};

use crate::bindings::entry::Entry;
use crate::bindings::types::{RaftVote, Types, raft_log_id};
use crate::ids::{GroupId, LogId, ReplicaId};
use crate::log_store::SnapshotMeta;
use crate::protocol::codec::{Reader, put_log_id, put_vote};
use crate::transport::Pieces;

const VERSION: u8 = 1;
/// The size of a request's header: version, kind, group, receiver and sender.
const HEADER_BYTES: usize = 1 + 1 + 16 + 8 + 8;
/// The bytes that an append needs for each entry in addition to its content.
const ENTRY_HEADER_BYTES: usize = 8 + 4;
/// An entry of at least this many bytes is not copied into the message's buffer. It is added to [`Pieces`] as a
/// separate buffer.
const PIECE_BYTES_MIN: usize = 32 << 10;

/// The kinds of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageKind {
    Append = 1,
    Vote = 2,
    PreVote = 3,
    Transfer = 4,
    SnapshotStart = 5,
    SnapshotChunk = 6,
    SnapshotFinish = 7,
    /// Asks whether the replica can be elected, before leadership is transferred to it.
    Eligible = 8,
    /// Asks the leader to return its commit index, and to send it in an append at once.
    CommitQuery = 9,
}

impl MessageKind {
    /// Whether messages of this kind are sent as [`crate::Class::Snapshot`].
    pub(crate) fn is_of_snapshot(self) -> bool {
        matches!(self, Self::SnapshotStart | Self::SnapshotChunk | Self::SnapshotFinish)
    }

    fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::Append,
            2 => Self::Vote,
            3 => Self::PreVote,
            4 => Self::Transfer,
            5 => Self::SnapshotStart,
            6 => Self::SnapshotChunk,
            7 => Self::SnapshotFinish,
            8 => Self::Eligible,
            9 => Self::CommitQuery,
            _ => return None,
        })
    }
}

/// The sender and the receiver of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) group: GroupId,
    pub(crate) to: ReplicaId,
    pub(crate) from: ReplicaId,
}

/// Reads the id of the Raft group that a peer's message is addressed to, so that the node can route it. `None` if the
/// message cannot be read.
pub fn group_of(message: &Bytes) -> Option<GroupId> {
    if message.first() != Some(&VERSION) {
        return None;
    }
    let group = message.get(2..18)?.try_into().expect("sixteen bytes were asked for");
    Some(GroupId(u128::from_be_bytes(group)))
}

fn header(kind: MessageKind, route: &Route, body_bytes: usize) -> BytesMut {
    let mut out = BytesMut::with_capacity(HEADER_BYTES + body_bytes);
    out.put_u8(VERSION);
    out.put_u8(kind as u8);
    out.put_u128(route.group.0);
    out.put_u64(route.to.0);
    out.put_u64(route.from.0);
    out
}

/// Decodes the header of a request. The returned reader is positioned at the body.
pub(crate) fn read_header(message: Bytes) -> Option<(MessageKind, Route, Reader)> {
    let mut reader = Reader::new(message);
    if reader.u8()? != VERSION {
        return None;
    }
    let kind = MessageKind::from_byte(reader.u8()?)?;
    let group = GroupId(reader.u128()?);
    let (to, from) = (ReplicaId(reader.u64()?), ReplicaId(reader.u64()?));
    Some((kind, Route { group, to, from }, reader))
}

pub(crate) fn encode_append(route: &Route, request: &AppendEntriesRequest<Types>) -> Pieces {
    let is_large = |entry: &Entry| entry.body.0.len() >= PIECE_BYTES_MIN;
    let copied = |entry: &Entry| ENTRY_HEADER_BYTES + if is_large(entry) { 0 } else { entry.body.0.len() };
    let entry_bytes: usize = request.entries.iter().map(copied).sum();
    let mut pieces = Pieces::default();
    let mut out = header(MessageKind::Append, route, 17 + 17 + 17 + 4 + entry_bytes);
    put_vote(&mut out, &request.vote);
    put_log_id(&mut out, request.prev_log_id.as_ref());
    put_log_id(&mut out, request.leader_commit.as_ref());
    out.put_u32(u32::try_from(request.entries.len()).expect("a message has at most 1024 entries"));
    for entry in &request.entries {
        out.put_u64(entry.id.leader_id.term);
        out.put_u32(u32::try_from(entry.body.0.len()).expect("an entry is shorter than 4 GiB"));
        if is_large(entry) {
            pieces.push(out.split().freeze());
            pieces.push(entry.body.0.clone());
        } else {
            out.put_slice(&entry.body.0);
        }
    }
    pieces.push(out.freeze());
    pieces
}

pub(crate) fn read_append(mut reader: Reader) -> Option<AppendEntriesRequest<Types>> {
    let vote = reader.vote()?;
    let previous = reader.log_id()?;
    let leader_commit = reader.log_id()?.map(raft_log_id);
    let count = reader.u32()? as usize;
    if count > reader.remaining() / ENTRY_HEADER_BYTES {
        return None;
    }
    let first = match previous {
        Some(previous) => previous.index.checked_add(1)?,
        None => 0,
    };
    let mut entries = Vec::with_capacity(count);
    for at in 0..count as u64 {
        let id = LogId { term: reader.u64()?, index: first.checked_add(at)? };
        let length = reader.u32()? as usize;
        entries.push(Entry::checked(raft_log_id(id), reader.bytes(length)?)?);
    }
    reader.end()?;
    Some(AppendEntriesRequest { vote, prev_log_id: previous.map(raft_log_id), entries, leader_commit })
}

/// A follower's answer to an append. The leader knows the log ids from its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendAnswer {
    /// The follower has accepted all entries.
    Accepted,
    /// Its log lacks the previous log id.
    Conflict,
    /// It has voted in a later term.
    HigherVote(RaftVote),
}

pub(crate) fn encode_append_answer(answer: AppendAnswer) -> Bytes {
    let mut out = done(1 + 17);
    // Code 1 is reserved for a partial success, which no release sends.
    match answer {
        AppendAnswer::Accepted => out.put_u8(0),
        AppendAnswer::Conflict => out.put_u8(2),
        AppendAnswer::HigherVote(vote) => {
            out.put_u8(3);
            put_vote(&mut out, &vote);
        }
    }
    out.freeze()
}

pub(crate) fn read_append_answer(mut reader: Reader) -> Option<AppendAnswer> {
    let answer = match reader.u8()? {
        0 => AppendAnswer::Accepted,
        2 => AppendAnswer::Conflict,
        3 => AppendAnswer::HigherVote(reader.vote()?),
        _ => return None,
    };
    reader.end()?;
    Some(answer)
}

pub(crate) fn encode_vote(route: &Route, kind: MessageKind, request: &VoteRequest<Types>) -> Bytes {
    let mut out = header(kind, route, 17 + 17 + 1);
    put_vote(&mut out, &request.vote);
    put_log_id(&mut out, request.last_log_id.as_ref());
    out.put_u8(u8::from(request.leadership_transfer_from.is_some()));
    out.freeze()
}

/// Decodes a request for a vote, for a replica whose own vote is `own`.
///
/// The target of a leader transfer asks in the term after that of the leader that has chosen it, and a term has one
/// leader. So the flag of a transfer ends only the lease of that leader, and not that of a later one.
pub(crate) fn read_vote(mut reader: Reader, own: RaftVote) -> Option<VoteRequest<Types>> {
    let mut request = VoteRequest::<Types>::new(reader.vote()?, reader.log_id()?.map(raft_log_id));
    let follows_own_term = request.vote.leader_id.term.checked_sub(1) == Some(own.leader_id.term);
    request.leadership_transfer_from = (reader.bool()? && follows_own_term).then_some(own);
    reader.end()?;
    Some(request)
}

pub(crate) fn encode_eligible(route: &Route) -> Bytes {
    header(MessageKind::Eligible, route, 0).freeze()
}

pub(crate) fn encode_commit_query(route: &Route) -> Bytes {
    header(MessageKind::CommitQuery, route, 0).freeze()
}

pub(crate) fn encode_commit_answer(index: u64) -> Bytes {
    let mut out = done(8);
    out.put_u64(index);
    out.freeze()
}

/// Decodes the commit index from a complete answer; `None` if the answer has none.
pub(crate) fn read_commit_answer(answer: Bytes) -> Option<u64> {
    let (_, mut reader) = read_answer(answer).filter(|(status, _)| *status == Status::Done)?;
    let index = reader.u64()?;
    reader.end()?;
    Some(index)
}

pub(crate) fn encode_vote_answer(answer: &VoteResponse<Types>) -> Bytes {
    let mut out = done(17 + 1 + 17);
    put_vote(&mut out, &answer.vote);
    out.put_u8(u8::from(answer.vote_granted));
    put_log_id(&mut out, answer.last_log_id.as_ref());
    out.freeze()
}

pub(crate) fn read_vote_answer(mut reader: Reader) -> Option<VoteResponse<Types>> {
    let (vote, granted) = (reader.vote()?, reader.bool()?);
    let last = reader.log_id()?.map(raft_log_id);
    reader.end()?;
    Some(VoteResponse::new(vote, last, granted))
}

pub(crate) fn encode_transfer(route: &Route, request: &TransferLeaderRequest<Types>) -> Bytes {
    let mut out = header(MessageKind::Transfer, route, 17 + 8 + 17);
    put_vote(&mut out, request.from_leader());
    out.put_u64(*request.to_node_id());
    put_log_id(&mut out, request.last_log_id());
    out.freeze()
}

pub(crate) fn read_transfer(mut reader: Reader) -> Option<TransferLeaderRequest<Types>> {
    let request = TransferLeaderRequest::new(reader.vote()?, reader.u64()?, reader.log_id()?.map(raft_log_id));
    reader.end()?;
    Some(request)
}

pub(crate) fn encode_transfer_answer(answer: &TransferLeaderResponse<Types>) -> Bytes {
    let mut out = done(1 + 34);
    match answer {
        Ok(()) => out.put_u8(0),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            out.put_u8(1);
            put_vote(&mut out, expected);
            put_vote(&mut out, actual);
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            out.put_u8(2);
            put_log_id(&mut out, expected.as_ref());
            put_log_id(&mut out, actual.as_ref());
        }
    }
    out.freeze()
}

pub(crate) fn read_transfer_answer(mut reader: Reader) -> Option<TransferLeaderResponse<Types>> {
    let answer = match reader.u8()? {
        0 => Ok(()),
        1 => Err(TransferLeaderError::VoteChanged { expected: reader.vote()?, actual: reader.vote()? }),
        2 => Err(TransferLeaderError::LogNotFlushed {
            expected: reader.log_id()?.map(raft_log_id),
            actual: reader.log_id()?.map(raft_log_id),
        }),
        _ => return None,
    };
    reader.end()?;
    Some(answer)
}

/// Encodes the message that begins a snapshot transfer. `attempt` is a random id that all messages of this transfer
/// carry.
pub(crate) fn encode_snapshot_start(route: &Route, attempt: u64, meta: &SnapshotMeta) -> Bytes {
    let mut out = header(MessageKind::SnapshotStart, route, 8 + 16 + 8 + meta.membership.len());
    out.put_u64(attempt);
    out.put_u64(meta.last.term);
    out.put_u64(meta.last.index);
    out.put_u64(meta.length_bytes);
    out.put_slice(&meta.membership);
    out.freeze()
}

pub(crate) fn read_snapshot_start(mut reader: Reader) -> Option<(u64, SnapshotMeta)> {
    let attempt = reader.u64()?;
    let last = LogId { term: reader.u64()?, index: reader.u64()? };
    let length_bytes = reader.u64()?;
    Some((attempt, SnapshotMeta { last, membership: reader.rest(), length_bytes }))
}

pub(crate) fn encode_snapshot_chunk(route: &Route, attempt: u64, offset: u64, chunk: &[u8]) -> Bytes {
    let mut out = header(MessageKind::SnapshotChunk, route, 16 + chunk.len());
    out.put_u64(attempt);
    out.put_u64(offset);
    out.put_slice(chunk);
    out.freeze()
}

pub(crate) fn read_snapshot_chunk(mut reader: Reader) -> Option<(u64, u64, Bytes)> {
    Some((reader.u64()?, reader.u64()?, reader.rest()))
}

pub(crate) fn encode_snapshot_finish(route: &Route, attempt: u64, vote: &RaftVote) -> Bytes {
    let mut out = header(MessageKind::SnapshotFinish, route, 8 + 17);
    out.put_u64(attempt);
    put_vote(&mut out, vote);
    out.freeze()
}

pub(crate) fn read_snapshot_finish(mut reader: Reader) -> Option<(u64, RaftVote)> {
    let (attempt, vote) = (reader.u64()?, reader.vote()?);
    reader.end()?;
    Some((attempt, vote))
}

/// Encodes the answer to the last message of a snapshot transfer. It contains the receiver's vote.
pub(crate) fn encode_snapshot_answer(vote: &RaftVote) -> Bytes {
    let mut out = done(17);
    put_vote(&mut out, vote);
    out.freeze()
}

/// The status of an answer, which precedes its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// The request was accepted; the body has the answer.
    Done = 0,
    /// The receiver has no such group or replica.
    Gone = 1,
    /// The receiver is not ready. The sender should retry later.
    Retry = 2,
}

fn done(body_bytes: usize) -> BytesMut {
    let mut out = BytesMut::with_capacity(2 + body_bytes);
    out.put_u8(VERSION);
    out.put_u8(Status::Done as u8);
    out
}

/// Encodes an answer that has only a status and no body.
pub(crate) fn encode_status(status: Status) -> Bytes {
    Bytes::from_static(match status {
        Status::Done => &[VERSION, Status::Done as u8],
        Status::Gone => &[VERSION, Status::Gone as u8],
        Status::Retry => &[VERSION, Status::Retry as u8],
    })
}

/// Builds the answer to a message for a Raft group that this node does not host; see [`group_of`].
pub fn gone() -> Bytes {
    encode_status(Status::Gone)
}

pub(crate) fn read_answer(answer: Bytes) -> Option<(Status, Reader)> {
    let mut reader = Reader::new(answer);
    if reader.u8()? != VERSION {
        return None;
    }
    let status = match reader.u8()? {
        0 => Status::Done,
        1 => Status::Gone,
        2 => Status::Retry,
        _ => return None,
    };
    Some((status, reader))
}
