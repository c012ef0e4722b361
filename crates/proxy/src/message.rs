//! The messages between the node that serves a proxy client and the backend that runs its commands.
//!
//! ```text
//! request   u8 0 RUN       number | u8 flags | u8 database | shard | u32 replies | u32 wait (ms) | u32 length, user
//!                          | u32 length, address | commands as RESP arrays
//!           u8 1 CONTINUE  number | u32 wait (ms)
//!           u8 2 END       number
//!           u8 3 UNBLOCK   number | u8 1 for an error, 0 for a timeout
//!           u8 4 RUN, answered with markers (message format 4): as RUN, with these fields before the commands
//!                          [request id | u32 lifetime (ms)] | u32 commands before the last write | watched keys
//!           u8 5 RECOVER   shard | request id | u32 wait (ms)
//!           u8 6 RELEASE   shard | request id ...
//! flags     1 RESP3, 2 CLIENT NO-TOUCH, 4 only if the connection exists already, 8 there is a request id,
//!           16 the sender knows writers in a change stream, 32 a follower may answer (earlier versions refuse there)
//! watched   u16 count, each: u8 database | u8 1 if present | u64 revision | u32 length, key
//! answer    u8 state | content
//! ```
//! `number` (u64) identifies the backend connection. The node that serves the client draws it at random. `shard` is a
//! u128. A request id has the form of [`RequestId::to_bytes`]. All other integers are big-endian.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use keyspace::WatchMark;
use resp::Protocol;
use shard::{Precondition, RequestId};
use topology::ShardId;

use crate::context::{ClientContext, RequestContext};

const RUN: u8 = 0;
const CONTINUE: u8 = 1;
const END: u8 = 2;
const UNBLOCK: u8 = 3;
const RUN_WITH_MARKERS: u8 = 4;
const RECOVER: u8 = 5;
const RELEASE: u8 = 6;

const RESP3: u8 = 1;
const NO_TOUCH: u8 = 2;
const MUST_EXIST: u8 = 4;
const HAS_ID: u8 = 8;
const KNOWS_WRITERS: u8 = 16;
const FOR_FOLLOWER: u8 = 32;

/// A request to run a proxy client's commands on a backend connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// Identifies the backend connection among those of the sending node.
    pub number: u64,
    /// Whose commands these are.
    pub client_context: ClientContext,
    /// The client watches keys on this backend connection, so nothing may run if the connection is gone.
    pub(crate) must_exist: bool,
    /// The sender can read a change stream that names the writers of keys. Earlier releases cannot.
    pub(crate) knows_writers: bool,
    /// How many replies the commands get.
    pub(crate) replies: u32,
    /// The backend answers after this time even if there are no replies yet.
    pub(crate) wait_ms: u32,
    /// The address of the client.
    pub address: String,
    pub(crate) commands: Bytes,
}

/// A request from the proxy to a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Run(Box<Run>),
    /// Asks for more of the replies to the last [`Run`].
    Continue {
        number: u64,
        wait_ms: u32,
    },
    /// The client has disconnected, or no longer needs the backend connection.
    End {
        number: u64,
    },
    /// Ends the wait of the connection's blocked command, for CLIENT UNBLOCK.
    Unblock {
        number: u64,
        is_error: bool,
    },
    /// Closes a request whose outcome the proxy does not know, and asks for its stored replies.
    Recover {
        shard: ShardId,
        id: RequestId,
        wait_ms: u32,
    },
    /// Closes requests without commands, which frees the replies that their sessions have stored.
    Release {
        shard: ShardId,
        ids: Vec<RequestId>,
    },
}

/// The first byte of a backend's answer: how far the request's commands have got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// These are the last of the replies.
    Done,
    /// More replies will follow: [`Request::Continue`] fetches them.
    More,
    /// The backend does not know the kind of request. For a request without markers, also as [`Self::Refused`].
    Gone,
    /// The connection closed before it had replied to all commands. For a recovery: the outcome cannot be known.
    Closed,
    /// The backend accepts no more connections. Nothing was run.
    Full,
    /// As [`Self::More`] without replies, from a leader that holds its lease. The content is the new deadline of a
    /// blocked command (u64), or 0.
    Working,
    /// The node does not lead the shard, or the required connection is gone. Nothing was run.
    Refused,
    /// The shard's group may not write request ids yet. Nothing was run.
    NoRequestIds,
    /// The request's deadline does not fit the shard's time, which is the content (u64). Nothing was run.
    WrongTime,
}

/// The states in the order of their numbers.
const STATES: [Progress; 9] = {
    use Progress::{Closed, Done, Full, Gone, More, NoRequestIds, Refused, Working, WrongTime};
    [Done, More, Gone, Closed, Full, Working, Refused, NoRequestIds, WrongTime]
};

impl Progress {
    /// The state that says that the backend has not run the request.
    pub(crate) fn refused(wants_markers: bool) -> Self {
        if wants_markers { Self::Refused } else { Self::Gone }
    }

    /// Encodes an answer with this state and these replies.
    pub(crate) fn with(self, replies: &[u8]) -> Bytes {
        let mut answer = BytesMut::with_capacity(1 + replies.len());
        let state = STATES.iter().position(|state| *state == self).and_then(|at| u8::try_from(at).ok());
        answer.put_u8(state.expect("there are fewer than 256 states"));
        answer.put_slice(replies);
        answer.freeze()
    }

    /// Parses an answer; `None` if it is malformed.
    pub(crate) fn parse(mut answer: Bytes) -> Option<(Self, Bytes)> {
        let state = STATES.get(usize::from(answer.try_get_u8().ok()?))?;
        Some((*state, answer))
    }
}

impl Run {
    pub(crate) fn encode(&self) -> Bytes {
        let Self { number, client_context, must_exist, knows_writers, replies, wait_ms, address, commands } = self;
        let request = &client_context.request;
        let mut out = BytesMut::with_capacity(96 + client_context.user.len() + address.len() + commands.len());
        out.put_u8(if request.wants_markers { RUN_WITH_MARKERS } else { RUN });
        out.put_u64(*number);
        let flags = [
            (client_context.protocol == Protocol::Resp3, RESP3),
            (client_context.no_touch, NO_TOUCH),
            (*must_exist, MUST_EXIST),
            (request.id.is_some(), HAS_ID),
            (*knows_writers, KNOWS_WRITERS),
            (request.is_for_follower, FOR_FOLLOWER),
        ];
        out.put_u8(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum());
        out.put_u8(client_context.database);
        out.put_u128(client_context.shard.0);
        out.put_u32(*replies);
        out.put_u32(*wait_ms);
        put_text(&mut out, &client_context.user);
        put_text(&mut out, address.as_bytes());
        if request.wants_markers {
            if let Some(id) = request.id {
                out.put_slice(&id.to_bytes());
                out.put_u32(request.lifetime_ms.unwrap_or_default());
            }
            out.put_u32(request.commands_before_last_write);
            encode_preconditions(&request.watched, &mut out);
        }
        out.put_slice(commands);
        out.freeze()
    }

    /// Parses what follows the kind of the request.
    fn decode(mut bytes: Bytes, wants_markers: bool) -> Option<Self> {
        let (number, flags) = (bytes.try_get_u64().ok()?, bytes.try_get_u8().ok()?);
        let has = |flag| flags & flag != 0;
        let database = bytes.try_get_u8().ok()?;
        let shard = ShardId(bytes.try_get_u128().ok()?);
        let (replies, wait_ms) = (bytes.try_get_u32().ok()?, bytes.try_get_u32().ok()?);
        let user = take_text(&mut bytes)?.to_vec();
        let address = String::from_utf8(take_text(&mut bytes)?.to_vec()).ok()?;
        let mut request =
            RequestContext { wants_markers, is_for_follower: has(FOR_FOLLOWER), ..RequestContext::default() };
        if wants_markers {
            if has(HAS_ID) {
                (request.id, request.lifetime_ms) = (Some(take_id(&mut bytes)?), Some(bytes.try_get_u32().ok()?));
            }
            request.commands_before_last_write = bytes.try_get_u32().ok()?;
            request.watched = decode_preconditions(&mut bytes)?;
        }
        let protocol = if has(RESP3) { Protocol::Resp3 } else { Protocol::Resp2 };
        let client_context = ClientContext { shard, user, database, protocol, no_touch: has(NO_TOUCH), request };
        Some(Self {
            number,
            client_context,
            must_exist: has(MUST_EXIST),
            knows_writers: has(KNOWS_WRITERS),
            replies,
            wait_ms,
            address,
            commands: bytes,
        })
    }
}

impl Request {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            Self::Run(run) => return run.encode(),
            Self::Continue { number, wait_ms } => {
                out.put_u8(CONTINUE);
                out.put_u64(*number);
                out.put_u32(*wait_ms);
            }
            Self::End { number } => {
                out.put_u8(END);
                out.put_u64(*number);
            }
            Self::Unblock { number, is_error } => {
                out.put_u8(UNBLOCK);
                out.put_u64(*number);
                out.put_u8(u8::from(*is_error));
            }
            Self::Recover { shard, id, wait_ms } => {
                out.put_u8(RECOVER);
                out.put_u128(shard.0);
                out.put_slice(&id.to_bytes());
                out.put_u32(*wait_ms);
            }
            Self::Release { shard, ids } => {
                out.put_u8(RELEASE);
                out.put_u128(shard.0);
                ids.iter().for_each(|id| out.put_slice(&id.to_bytes()));
            }
        }
        out.freeze()
    }

    /// Parses a request; `None` if it is malformed.
    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let number = |bytes: &mut Bytes| bytes.try_get_u64().ok();
        let shard = |bytes: &mut Bytes| bytes.try_get_u128().ok().map(ShardId);
        Some(match bytes.try_get_u8().ok()? {
            kind @ (RUN | RUN_WITH_MARKERS) => Self::Run(Box::new(Run::decode(bytes, kind == RUN_WITH_MARKERS)?)),
            CONTINUE => Self::Continue { number: number(&mut bytes)?, wait_ms: bytes.try_get_u32().ok()? },
            END => Self::End { number: number(&mut bytes)? },
            UNBLOCK => Self::Unblock { number: number(&mut bytes)?, is_error: bytes.try_get_u8().ok()? == 1 },
            RECOVER => Self::Recover {
                shard: shard(&mut bytes)?,
                id: take_id(&mut bytes)?,
                wait_ms: bytes.try_get_u32().ok()?,
            },
            RELEASE => {
                Self::Release { shard: shard(&mut bytes)?, ids: std::iter::from_fn(|| take_id(&mut bytes)).collect() }
            }
            _ => return None,
        })
    }
}

/// Writes watched keys with their state.
pub fn encode_preconditions(watched: &[Precondition], out: &mut impl BufMut) {
    out.put_u16(u16::try_from(watched.len()).expect("WATCH is bounded to 65535 keys a session"));
    for Precondition { database, key, mark } in watched {
        out.put_slice(&[*database, u8::from(mark.present)]);
        out.put_u64(mark.revision);
        put_text(out, key);
    }
}

/// Reads what [`encode_preconditions`] wrote; `None` if it is malformed.
pub(crate) fn decode_preconditions(bytes: &mut Bytes) -> Option<Vec<Precondition>> {
    let count = bytes.try_get_u16().ok()?;
    let precondition = |_| {
        let (database, present) = (bytes.try_get_u8().ok()?, bytes.try_get_u8().ok()? == 1);
        let mark = WatchMark { present, revision: bytes.try_get_u64().ok()? };
        Some(Precondition { database, key: take_text(bytes)?.to_vec(), mark })
    };
    (0..count).map(precondition).collect()
}

fn take_id(bytes: &mut Bytes) -> Option<RequestId> {
    let mut encoded = [0; RequestId::BYTES];
    bytes.try_copy_to_slice(&mut encoded).ok()?;
    Some(RequestId::from_bytes(encoded))
}

/// Writes the length of a text, and then the text.
fn put_text(out: &mut impl BufMut, text: &[u8]) {
    out.put_u32(u32::try_from(text.len()).expect("a name is far below 4 GiB"));
    out.put_slice(text);
}

fn take_text(bytes: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(bytes.try_get_u32().ok()?).ok()?;
    (length <= bytes.len()).then(|| bytes.split_to(length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_come_back_as_they_were_and_nonsense_does_not() {
        let client_context = ClientContext {
            shard: ShardId(7 << 100),
            user: b"alice".to_vec(),
            database: 3,
            protocol: Protocol::Resp3,
            no_touch: true,
            request: RequestContext::default(),
        };
        let run = Run {
            number: u64::MAX,
            client_context,
            must_exist: true,
            knows_writers: true,
            replies: 2,
            wait_ms: 5000,
            address: "[::1]:1".to_owned(),
            commands: Bytes::from_static(b"*1\r\n$4\r\nPING\r\n"),
        };
        let id = RequestId { session: shard::SessionId { proxy: 1, number: 2 }, sequence: 3, deadline_ms: 4 };
        let mut with_id = run.clone();
        with_id.client_context.request = RequestContext {
            is_for_follower: true,
            wants_markers: true,
            id: Some(id),
            lifetime_ms: Some(5),
            commands_before_last_write: 6,
            watched: vec![Precondition {
                database: 7,
                key: b"k".to_vec(),
                mark: WatchMark { present: true, revision: 8 },
            }],
        };
        for request in [
            Request::Run(Box::new(run)),
            Request::Run(Box::new(with_id)),
            Request::Recover { shard: ShardId(9), id, wait_ms: 10 },
            Request::Release { shard: ShardId(9), ids: vec![id; 2] },
            Request::Continue { number: 1, wait_ms: 2 },
            Request::End { number: 3 },
            Request::Unblock { number: 4, is_error: true },
        ] {
            let bytes = request.encode();
            assert_eq!(Request::decode(bytes.clone()), Some(request));
            assert_eq!(Request::decode(bytes.slice(..5)), None);
        }
        assert_eq!(Request::decode(Bytes::from_static(&[9; 20])), None);
        for state in STATES {
            assert_eq!(Progress::parse(state.with(b"+OK\r\n")), Some((state, Bytes::from_static(b"+OK\r\n"))));
        }
        assert_eq!(Progress::parse(Bytes::from_static(&[9])), None);
    }
}
