//! A log entry: its log id and its bytes. The bytes are encoded once, and are the same in memory, in the log and in
//! messages. The first byte tells the kind of entry:
//!
//! - A *blank* entry has no bytes. It is the first entry that a new leader commits.
//! - A *proposal* begins with a byte up to `0xfe`. Its bytes are the proposed payload, unchanged.
//! - A *membership* entry begins with `0xff`, followed by the members as `member.rs` encodes them. Only Raft writes
//!   such entries: `Group::propose` rejects payloads that begin with `0xff`.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use openraft::entry::{RaftEntry, RaftPayload};

use crate::bindings::types::{CommittedLeaderId, Membership, RaftLogId, log_id, raft_log_id};
use crate::log_store::StoredEntry;
use crate::member::{put_membership, read_membership};
use crate::protocol::codec::Reader;

/// The first byte of a membership entry.
pub(crate) const MEMBERSHIP: u8 = 0xff;

/// Turns a membership entry into an empty entry, and leaves other entries unchanged. Used to copy a log into another
/// group.
pub(crate) fn without_membership(entry: StoredEntry) -> StoredEntry {
    if entry.bytes.first() == Some(&MEMBERSHIP) { StoredEntry { bytes: Bytes::new(), ..entry } } else { entry }
}

/// The encoded content of an entry.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Body(pub(crate) Bytes);

/// An entry in the form that openraft handles.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) id: RaftLogId,
    pub(crate) body: Body,
    /// The body is left out, and is still in the store; see `Log::complete`.
    pub(crate) is_stub: bool,
}

impl Entry {
    /// Creates an entry from bytes that came from the disk or a peer. `None` if they are a membership entry that cannot
    /// be decoded.
    pub(crate) fn checked(id: RaftLogId, bytes: Bytes) -> Option<Self> {
        let body = Body(bytes);
        if body.is_membership() && body.decode_membership().is_none() {
            return None;
        }
        Some(Self::new(id, body))
    }

    pub(crate) fn from_stored(stored: StoredEntry) -> Option<Self> {
        Self::checked(raft_log_id(stored.id), stored.bytes)
    }

    /// Leaves out the payload of a proposal that is longer than `bytes_max`.
    pub(crate) fn stub_if_longer(self, bytes_max: usize) -> Self {
        match self.body.0.len() > bytes_max && !self.is_membership() {
            true => Self { id: self.id, body: Body::blank(), is_stub: true },
            false => self,
        }
    }

    pub(crate) fn to_stored(&self) -> StoredEntry {
        StoredEntry { id: log_id(&self.id), bytes: self.body.0.clone() }
    }

    pub(crate) fn is_membership(&self) -> bool {
        self.body.is_membership()
    }

    pub(crate) fn membership(&self) -> Option<Membership> {
        self.body.get_membership()
    }

    /// The size of the entry, as counted against byte limits.
    pub(crate) fn weight_bytes(&self) -> usize {
        self.body.0.len() + size_of::<Self>()
    }

    /// Returns the proposed payload; `None` for Raft's internal entries (blank, membership).
    pub(crate) fn into_payload(self) -> Option<Bytes> {
        assert!(!self.is_stub, "entry {} is applied without its payload", self.id);
        let raft = self.body.0.is_empty() || self.body.is_membership();
        (!raft).then_some(self.body.0)
    }
}

impl Body {
    fn is_membership(&self) -> bool {
        self.0.first() == Some(&MEMBERSHIP)
    }

    fn decode_membership(&self) -> Option<Membership> {
        let mut reader = Reader::new(self.0.slice(1..));
        let membership = read_membership(&mut reader)?;
        reader.end()?;
        Some(membership)
    }
}

impl RaftPayload for Body {
    type D = Self;
    type Membership = Membership;

    fn blank() -> Self {
        Self(Bytes::new())
    }

    fn with_normal(self, data: Self) -> Self {
        data
    }

    fn with_membership(self, membership: Membership) -> Self {
        let mut out = BytesMut::new();
        out.put_u8(MEMBERSHIP);
        put_membership(&mut out, &membership);
        Self(out.freeze())
    }

    fn get_membership(&self) -> Option<Membership> {
        self.is_membership().then(|| self.decode_membership().expect("memberships are checked when they arrive"))
    }
}

impl RaftEntry for Entry {
    type CommittedLeaderId = CommittedLeaderId;
    type Payload = Body;

    fn new(id: RaftLogId, body: Body) -> Self {
        Self { id, body, is_stub: false }
    }

    fn log_id_parts(&self) -> (&CommittedLeaderId, u64) {
        (&self.id.leader_id, self.id.index)
    }

    fn get_membership(&self) -> Option<Membership> {
        self.body.get_membership()
    }
}

impl fmt::Display for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.0.len(), self.is_membership()) {
            (0, _) => f.write_str("blank"),
            (_, true) => f.write_str("membership"),
            (length, false) => write!(f, "{length} bytes"),
        }
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.id, self.body)
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
