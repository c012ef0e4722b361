//! Runs the writes of proxy clients exactly once, by storing their replies as state of the shard. The model is RIFL
//! (Lee and others, SOSP 2015).
//!
//! A proxy sends commands in **requests**. A request with writes has a [`RequestId`], and its commands carry that id in
//! the log. Apply stores their replies in the [`table`] on every replica, and snapshots contain the table.
//!
//! If the proxy gets no answer, it sends the id again to the same shard, even if the slots have migrated since. The
//! leader then **closes** the request with an item in the log, and returns the stored replies. No command of a closed
//! request runs, so a first attempt that arrives late has no effect. The proxy sends the commands without a stored
//! reply as a new request, to whichever shard now has their slots.
//!
//! Three rules make the stored replies a complete record of a request:
//!
//! - **The logged commands are a prefix of the request.** A backend logs a read that lies between two writes. After a
//!   reply that is not in the log, it runs no further write, and the proxy resends the rest.
//! - **The id is checked before the fence, and a refusal by the fence closes the request.** So the later commands of a
//!   pipeline do not overtake the refused one, and nothing has to travel with a migrating slot.
//! - **A request has a deadline in log time.** Its commands do not run after the deadline, and the table remembers the
//!   request at least until then. So safety depends on no clock but the log's.
//!
//! A backend tells the proxy with a [`marker`] that a command has no reply. The text of an error never means that.

pub(crate) mod marker;
pub(crate) mod table;

use resp::Protocol;

/// Identifies a session: a series of requests of which at most one is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionId {
    /// A random number that identifies the proxy's process.
    pub proxy: u64,
    /// The session's number in that process.
    pub number: u32,
}

/// Identifies a request of a proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId {
    /// The session that sends the request.
    pub session: SessionId,
    /// Rises with each request of the session.
    pub sequence: u64,
    /// The log time after which no command of the request runs, in ms since 1970.
    pub deadline_ms: u64,
}

impl RequestId {
    /// The length of an encoded id.
    pub const BYTES: usize = 28;

    /// Encodes the id as `proxy u64 | number u32 | sequence u64 | deadline u64`, little-endian.
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&self.session.proxy.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.session.number.to_le_bytes());
        bytes[12..20].copy_from_slice(&self.sequence.to_le_bytes());
        bytes[20..].copy_from_slice(&self.deadline_ms.to_le_bytes());
        bytes
    }

    /// The inverse of [`Self::to_bytes`].
    pub fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        let word = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        let number = u32::from_le_bytes(bytes[8..12].try_into().expect("four bytes"));
        Self { session: SessionId { proxy: word(0), number }, sequence: word(12), deadline_ms: word(20) }
    }
}

/// Says which command of which request an item of an entry is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestTag {
    pub(crate) id: RequestId,
    /// The protocol in which every replica encodes the reply.
    pub(crate) protocol: Protocol,
    /// How many commands of the request come before this one. A transaction counts as one command.
    pub(crate) index: u32,
    /// The command blocks if it finds nothing, so it may be in the log many times before it has an effect.
    pub(crate) may_block: bool,
}

impl RequestTag {
    /// The tag of a blocking command, which is the only command of its request.
    pub(crate) const fn of_blocking(id: RequestId, protocol: Protocol) -> Self {
        Self { id, protocol, index: 0, may_block: true }
    }

    /// The tag of the request's next command.
    pub(crate) const fn next(self) -> Self {
        Self { index: self.index + 1, ..self }
    }
}
