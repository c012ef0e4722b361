//! The requests about subscriber counts and change streams, and their answers. All were added in message format 5.
//!
//! ```text
//! request                                          content of the answer
//! u8 0 OFFER                                       none; accepted once the member needs the sender's counts
//! u8 1 PUSH    update                              none; declined if the member needs all counts
//! u8 2 TOTALS  [u64 version]                       update
//! u8 3 RENEW   u8 kind                             none
//! u8 4 READ    u8 kind | u128 shard | start        u8 1 if there is no gap | cursor | changes
//!
//! start    nothing, or u32 age (ms), or a cursor
//! cursor   u64 position | u64 log index
//! answer   u8 1 | content, or u8 0 if the request is declined
//! ```
//! Integers are big-endian. `pubsub/count_table.rs` defines an update. An earlier release sends an empty answer.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use control::ControlPlane;
use raft::NodeId;
use shard::{StreamBatch, StreamCursor, StreamKind};
use topology::ShardId;

/// A member answers [`Request::Offer`] after this time at the latest.
pub(super) const OFFER_WAIT: Duration = Duration::from_secs(10);
/// A member answers [`Request::Totals`] after this time at the latest.
pub(super) const TOTALS_WAIT: Duration = Duration::from_secs(2);
/// A member answers [`Request::Read`] after this time at the latest.
pub(super) const READ_WAIT: Duration = Duration::from_millis(500);

const OFFER: u8 = 0;
const PUSH: u8 = 1;
const TOTALS: u8 = 2;
const RENEW: u8 = 3;
const READ: u8 = 4;

/// The first byte of the answer to an accepted request.
pub(super) const ACCEPTED: u8 = 1;

/// A request to a member. "You" is that member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// I have subscribers, but no proxy clients. Do you need my counts?
    Offer,
    /// Apply this update to your copy of my counts. An empty update only tests the link.
    Push(Bytes),
    /// I have this version of your totals. Send an update when they change.
    Totals(Option<u64>),
    /// Keep this change stream on in all your replicas.
    Renew(StreamKind),
    /// You lead this shard. Send its changes from `start` on.
    Read { kind: StreamKind, shard: ShardId, start: Start },
}

/// Where a read of a change stream starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// At the next change.
    End,
    /// At the oldest change that is at most this old.
    AgeMs(u32),
    /// Where the last read has ended.
    Cursor(StreamCursor),
}

/// Why a request has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unanswered {
    /// The member has declined the request.
    Declined,
    /// No answer has come in time.
    Lost,
    /// The member runs a release that does not know the request.
    Outdated,
}

impl Request {
    /// Sends the request, and returns the content of the answer.
    pub(super) async fn send(
        &self,
        control: &ControlPlane,
        to: NodeId,
        timeout: Duration,
    ) -> Result<Bytes, Unanswered> {
        let answer = control::ask_subscribers(control, to, self.encode(), timeout).await.ok_or(Unanswered::Lost)?;
        match answer.first() {
            Some(&ACCEPTED) => Ok(answer.slice(1..)),
            Some(_) => Err(Unanswered::Declined),
            None => Err(Unanswered::Outdated),
        }
    }

    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        match self {
            Self::Offer => out.put_u8(OFFER),
            Self::Push(update) => {
                out.put_u8(PUSH);
                out.put_slice(update);
            }
            Self::Totals(version) => {
                out.put_u8(TOTALS);
                version.iter().for_each(|version| out.put_u64(*version));
            }
            Self::Renew(kind) => out.extend([RENEW, *kind as u8]),
            Self::Read { kind, shard, start } => {
                out.extend([READ, *kind as u8]);
                out.put_u128(shard.0);
                match *start {
                    Start::End => (),
                    Start::AgeMs(age_ms) => out.put_u32(age_ms),
                    Start::Cursor(cursor) => put_cursor(cursor, &mut out),
                }
            }
        }
        out.into()
    }

    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let request = match bytes.try_get_u8().ok()? {
            OFFER => Self::Offer,
            PUSH => Self::Push(std::mem::take(&mut bytes)),
            TOTALS => Self::Totals(bytes.try_get_u64().ok()),
            RENEW => Self::Renew(take_kind(&mut bytes)?),
            READ => {
                let (kind, shard) = (take_kind(&mut bytes)?, ShardId(bytes.try_get_u128().ok()?));
                let start = match bytes.len() {
                    0 => Start::End,
                    4 => Start::AgeMs(bytes.get_u32()),
                    _ => Start::Cursor(take_cursor(&mut bytes)?),
                };
                Self::Read { kind, shard, start }
            }
            _ => return None,
        };
        bytes.is_empty().then_some(request)
    }
}

/// Appends the content of the answer to [`Request::Read`].
pub(super) fn put_batch(batch: &StreamBatch, out: &mut Vec<u8>) {
    out.put_u8(batch.is_continued.into());
    put_cursor(batch.cursor, out);
    out.put_slice(&batch.changes);
}

/// Decodes what [`put_batch`] has written.
pub(super) fn take_batch(mut content: Bytes) -> Option<StreamBatch> {
    let (is_continued, cursor) = (content.try_get_u8().ok()? == 1, take_cursor(&mut content)?);
    Some(StreamBatch { cursor, is_continued, changes: content.into() })
}

fn put_cursor(cursor: StreamCursor, out: &mut Vec<u8>) {
    out.put_u64(cursor.position);
    out.put_u64(cursor.index);
}

fn take_cursor(bytes: &mut Bytes) -> Option<StreamCursor> {
    Some(StreamCursor { position: bytes.try_get_u64().ok()?, index: bytes.try_get_u64().ok()? })
}

fn take_kind(bytes: &mut Bytes) -> Option<StreamKind> {
    [StreamKind::Events, StreamKind::Keys].get(usize::from(bytes.try_get_u8().ok()?)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_survive_encoding() {
        let cursor = StreamCursor { position: 5, index: 6 };
        for request in [
            Request::Offer,
            Request::Push(Bytes::from_static(b"update")),
            Request::Totals(None),
            Request::Totals(Some(7)),
            Request::Renew(StreamKind::Events),
            Request::Read { kind: StreamKind::Keys, shard: ShardId(4), start: Start::End },
            Request::Read { kind: StreamKind::Events, shard: ShardId(4), start: Start::AgeMs(3) },
            Request::Read { kind: StreamKind::Events, shard: ShardId(4), start: Start::Cursor(cursor) },
        ] {
            assert_eq!(Request::decode(request.encode()), Some(request));
        }
        for malformed in [&[][..], &[9], &[TOTALS, 1], &[RENEW, 2], &[READ, 0, 1]] {
            assert_eq!(Request::decode(Bytes::copy_from_slice(malformed)), None);
        }
    }
}
