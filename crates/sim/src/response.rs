//! The replies that a client got, and what they say about its commands.

use resp::Value;

use crate::oracle::{NEVER, Outcome, Span};

/// The replies of one call. Some may be missing.
pub(crate) struct Response {
    pub(crate) replies: Vec<Value>,
    pub(crate) span: Span,
    /// Whether a leader served the reads, or a replica that is as fresh. `None` if the connection does not tell; then only a reply to INFO can.
    pub(crate) by_leader: Option<bool>,
    /// The host that answered.
    pub(crate) host: usize,
    /// The client's timeout passed before all replies came. The node may have continued to work on the commands for a
    /// while.
    pub(crate) gave_up: bool,
}

impl Response {
    /// Classifies the reply at `position` as the outcome of a write.
    pub(crate) fn outcome(&self, position: usize) -> Outcome {
        match self.replies.get(position) {
            None => Outcome::Unknown,
            Some(Value::Error(line)) if line.starts_with(b"UNCERTAIN") => Outcome::Unknown,
            Some(Value::Error(line)) if is_definite(line) => Outcome::Refused,
            Some(Value::Error(line)) => panic!("an error that no client expects: {}", line.escape_ascii()),
            Some(_) => Outcome::Done,
        }
    }

    /// When the write at `position` was sent and answered. If its outcome is unknown, the span never ends.
    pub(crate) fn write_span(&self, position: usize) -> Span {
        match self.outcome(position) {
            Outcome::Unknown => Span { start: self.span.start, end: NEVER },
            _ => self.span,
        }
    }

    pub(crate) fn integer(&self, position: usize) -> Option<i64> {
        self.replies.get(position).and_then(Value::as_integer)
    }

    /// The length of the list in the reply to the push at this position; 0 without a reply.
    pub(crate) fn length(&self, position: usize) -> usize {
        self.integer(position).and_then(|length| usize::try_from(length).ok()).unwrap_or(0)
    }

    /// The reply at this position, if it exists and is not an error.
    pub(crate) fn ok_reply(&self, position: usize) -> Option<&Value> {
        self.replies.get(position).filter(|reply| reply.as_error().is_none())
    }

    /// Whether a leader answered the read just before `position`. Uses `by_leader` if it is known, and otherwise the
    /// reply to INFO at `position`.
    pub(crate) fn was_leader(&self, position: usize) -> bool {
        let says_so = || {
            let info = self.ok_reply(position).and_then(Value::as_bytes).unwrap_or_default();
            info.windows(11).any(|window| window == b"role:master")
        };
        self.by_leader.unwrap_or_else(says_so)
    }
}

/// Whether a reply is an error that reports the shard as unavailable or the outcome as unknown, without a redirection.
pub(crate) fn is_unavailable(reply: &Value) -> bool {
    let codes: [&[u8]; 5] = [b"NOREPLICAS", b"UNCERTAIN", b"MISCONF", b"MASTERDOWN", b"CLUSTERDOWN"];
    reply.as_error().is_some_and(|line| codes.iter().any(|code| line.starts_with(code)))
}

/// Whether the error promises that the command has no effect, now or later.
fn is_definite(line: &[u8]) -> bool {
    let codes: [&[u8]; 16] = [
        b"READONLY",
        b"NOREPLICAS",
        b"MISCONF",
        b"OOM",
        b"LOADING",
        b"MASTERDOWN",
        b"EXECABORT",
        b"ERR max number of clients",
        b"MOVED",
        b"ASK ",
        b"TRYAGAIN",
        b"CLUSTERDOWN",
        b"UNBLOCKED",
        b"NOSCRIPT",
        b"ERR Function not found",
        b"ERR scripts that write need a newer version",
    ];
    codes.iter().any(|code| line.starts_with(code))
}

/// Parses a number that was sent as text.
pub(crate) fn number(value: &Value) -> Option<u64> {
    std::str::from_utf8(value.as_bytes()?).ok()?.parse().ok()
}
