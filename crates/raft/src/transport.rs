//! The interface to the network: ordered messages between nodes, as bytes.
//!
//! `raft` encodes its messages, and a transport carries them without interpreting them. Requests of one [`Class`] to
//! one node arrive in the order in which they were sent, or not at all. Each is answered once, or fails at its timeout
//! or when the connection breaks. A request that failed may still have arrived.

use std::collections::VecDeque;
use std::fmt;
use std::future::Future;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::ids::NodeId;

/// The classes of messages. Each class has its own stream, so that messages of different classes do not wait for each
/// other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Class {
    /// Heartbeats, votes, leader transfers and queries between nodes: small and urgent.
    Control,
    /// Log entries.
    Log,
    /// Snapshot chunks.
    Snapshot,
    /// Pub/Sub messages for the subscribers on other nodes. Peers of version 0.1.0 do not know this class, so such
    /// requests to them fail as unreachable.
    Publish,
    /// Commands that the proxy forwards to the leaders of their shards. Peers of version 0.1.0 do not know this class
    /// either.
    Commands,
}

/// A message that consists of several byte buffers (pieces), so that large contents need not be copied into one buffer.
#[derive(Clone, Debug, Default)]
pub struct Pieces {
    first: Bytes,
    more: VecDeque<Bytes>,
}

impl Pieces {
    /// Adds a piece at the end.
    pub fn push(&mut self, piece: Bytes) {
        if self.is_empty() {
            self.first = piece;
        } else if !piece.is_empty() {
            self.more.push_back(piece);
        }
    }

    /// The first piece; empty if there is none.
    pub fn first(&self) -> &Bytes {
        &self.first
    }

    /// The length of all pieces in bytes.
    pub fn len(&self) -> usize {
        self.first.len() + self.more.iter().map(Bytes::len).sum::<usize>()
    }

    /// Whether the message has no bytes.
    pub fn is_empty(&self) -> bool {
        // Later pieces are never empty, and the first one is empty only if it is the only one.
        self.first.is_empty()
    }

    /// Moves this many bytes, or all if there are fewer, from the front of the message to the end of `out`.
    pub fn move_to(&mut self, out: &mut BytesMut, mut bytes: usize) {
        while bytes > 0 && !self.is_empty() {
            let part = self.first.split_to(bytes.min(self.first.len()));
            bytes -= part.len();
            out.extend_from_slice(&part);
            if self.first.is_empty() {
                self.first = self.more.pop_front().unwrap_or_default();
            }
        }
    }

    /// Joins the pieces into one contiguous buffer. Copies only if there are several pieces.
    pub fn into_bytes(mut self) -> Bytes {
        if self.more.is_empty() {
            return self.first;
        }
        let mut out = BytesMut::with_capacity(self.len());
        self.move_to(&mut out, usize::MAX);
        out.freeze()
    }
}

impl From<Bytes> for Pieces {
    fn from(first: Bytes) -> Self {
        Self { first, more: VecDeque::new() }
    }
}

/// The address of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PeerAddress {
    /// The id of the node. It is all zeros while only the address is known, before the group is bootstrapped.
    pub node: NodeId,
    /// `host:port` for other nodes.
    pub address: String,
}

/// Why a request has no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransportError {
    /// There is no connection, so nothing was sent. The text says why (refused, wrong secret, another cluster, …).
    Unreachable(String),
    /// The request may have arrived, but no answer came before the timeout, or the connection broke.
    Lost,
}

impl fmt::Display for TransportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable(why) => write!(f, "unreachable: {why}"),
            Self::Lost => f.write_str("no answer before the deadline"),
        }
    }
}

impl std::error::Error for TransportError {}

/// A connection between this node and another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerLink {
    /// The other node's id, which the handshake has authenticated.
    pub node: NodeId,
    /// Whether this node has opened the connection.
    pub is_outgoing: bool,
    /// When it was opened, in ms since 1970.
    pub since_ms: u64,
    /// How many bytes wait to be sent.
    pub queued_bytes: u64,
    /// Whether the connection could not be opened again, as after a change of a certificate or of a firewall.
    pub is_irreplaceable: bool,
    /// Incoming: whether the other node has connected with a former secret. The connections of proxy-only nodes are
    /// listed only in that case. Outgoing: whether the other node accepts only a former secret.
    pub has_old_secret: bool,
    /// Outgoing: whether the connection uses TLS, which it does only if one side refuses plaintext.
    pub needs_encryption: bool,
}

/// The traffic that this node has sent to all peers, or received from them, since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Messages of [`Class::Control`]. One message may carry many requests or answers.
    pub control: u64,
    /// Messages of [`Class::Log`].
    pub log: u64,
    /// Messages of [`Class::Snapshot`].
    pub snapshot: u64,
    /// Messages of [`Class::Publish`].
    pub publish: u64,
    /// Messages of [`Class::Commands`].
    pub commands: u64,
    /// The bytes of all messages.
    pub bytes: u64,
}

/// Sends requests to other nodes. Cheap to clone.
pub trait Transport: Clone + Send + Sync + 'static {
    /// Sends a request at once, in the order of the calls. The returned future waits for the answer; dropping it does
    /// not cancel the request. The queue per node and class is bounded: if it is full, the result is
    /// [`TransportError::Unreachable`] at once.
    fn request(
        &self,
        to: &PeerAddress,
        class: Class,
        message: Pieces,
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, TransportError>> + Send + use<Self>;

    /// How far the wall clocks of other nodes differ from this node's, in ms; positive if they are ahead. Includes only
    /// nodes that were heard from recently. Empty if the transport does not measure offsets.
    fn clock_offsets_ms(&self) -> Vec<i64> {
        Vec::new()
    }

    /// Lists the open peer connections; `None` if the transport cannot list them.
    fn links(&self) -> Option<Vec<PeerLink>> {
        None
    }

    /// The traffic that was sent, and the traffic that was received. Zeros if the transport does not count.
    fn traffic(&self) -> (Traffic, Traffic) {
        (Traffic::default(), Traffic::default())
    }

    /// Changes the id of this node. The transport closes its outgoing connections, and authenticates with the new id
    /// when it reconnects. Unanswered requests fail as if the connection had broken. Does nothing if the transport does
    /// not authenticate node ids.
    fn rename(&self, _: NodeId) {}
}

/// The receiving side, implemented by `node`: answers the requests of authenticated peers.
pub trait PeerService: Clone + Send + Sync + 'static {
    /// Answers one request. It is called in the order of arrival per connection and class, without waiting for earlier
    /// answers. If the order matters, the implementation must queue the message before its first await. `from` is the
    /// node that the handshake has authenticated.
    fn serve(&self, from: NodeId, class: Class, message: Bytes) -> impl Future<Output = Bytes> + Send;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_give_the_same_bytes_however_they_are_taken() {
        let all = Bytes::from_static(b"onetwothree");
        for taken in 1..=all.len() + 1 {
            let mut pieces = Pieces::default();
            [&b""[..], b"one", b"two", b"", b"three"].iter().for_each(|piece| pieces.push(Bytes::from_static(piece)));
            assert_eq!((pieces.len(), pieces.clone().into_bytes()), (all.len(), all.clone()));
            let mut out = BytesMut::new();
            while !pieces.is_empty() {
                let before = (out.len(), pieces.len());
                pieces.move_to(&mut out, taken);
                assert_eq!(out.len() - before.0, taken.min(before.1));
            }
            assert_eq!((out.freeze(), pieces.len()), (all.clone(), 0));
        }
        assert_eq!(Pieces::from(all.clone()).into_bytes(), all);
    }
}
