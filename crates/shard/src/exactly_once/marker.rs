//! Markers: what a backend connection writes in place of a reply, to tell the proxy what became of a command.
//!
//! ```text
//! !<length> CRLF <kind u8> <content> CRLF
//! ```
//! A marker has the frame of RESP3's blob error. No command and no script can produce that type of value, so a client
//! cannot forge a marker.

use resp::Reply;

/// What a backend says about a command instead of its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marker<'a> {
    /// The command has not run and will not run. Holds the error for its client, or nothing if the cause is only
    /// that this replica does not serve the command now.
    NotRun(&'a [u8]),
    /// The command may or may not have run.
    Unknown,
    /// The command has not run, and the proxy should send it again at once. Holds the RESP array to send instead, or
    /// nothing if the command stays the same.
    Resend(&'a [u8]),
    /// WATCH has succeeded. Holds the state of the keys, which the proxy sends with EXEC.
    Watched(&'a [u8]),
    /// The command has not run, because its script needs another shard. The proxy must run it as a transaction across
    /// shards.
    Coordinate,
    /// The command has run, but its reply exceeds a limit. The proxy must close its client. An older proxy takes this
    /// marker for [`Self::Unknown`].
    TooLarge,
}

const NOT_RUN: u8 = b'n';
const UNKNOWN: u8 = b'u';
const RESEND: u8 = b'r';
const WATCHED: u8 = b'w';
const COORDINATE: u8 = b'c';
const TOO_LARGE: u8 = b'l';

impl<'a> Marker<'a> {
    /// Parses one complete reply; `None` if it is an ordinary reply.
    pub fn of(reply: &'a [u8]) -> Option<Self> {
        let frame = reply.strip_prefix(b"!")?.strip_suffix(b"\r\n")?;
        let header_bytes = frame.iter().position(|byte| *byte == b'\n')? + 1;
        Some(match frame[header_bytes..].split_first()? {
            (&NOT_RUN, error) => Self::NotRun(error),
            (&RESEND, command) => Self::Resend(command),
            (&WATCHED, keys) => Self::Watched(keys),
            (&COORDINATE, _) => Self::Coordinate,
            (&TOO_LARGE, _) => Self::TooLarge,
            _ => Self::Unknown,
        })
    }

    /// Writes the marker as one reply.
    pub fn write(self, reply: &mut Reply) {
        let (kind, content) = match self {
            Self::NotRun(error) => (NOT_RUN, error),
            Self::Unknown => (UNKNOWN, &[][..]),
            Self::Resend(command) => (RESEND, command),
            Self::Watched(keys) => (WATCHED, keys),
            Self::Coordinate => (COORDINATE, &[][..]),
            Self::TooLarge => (TOO_LARGE, &[][..]),
        };
        reply.raw(format!("!{}\r\n", content.len() + 1).as_bytes());
        [&[kind][..], content, b"\r\n"].into_iter().for_each(|piece| reply.raw(piece));
    }
}

#[cfg(test)]
mod tests {
    use resp::{Protocol, ReplyEnds};

    use super::*;

    #[test]
    fn a_marker_is_one_reply_and_no_error_is_a_marker() {
        for marker in [Marker::NotRun(b"DOWN"), Marker::Unknown, Marker::Resend(b""), Marker::Watched(b"\r\n\0")] {
            let mut reply = Reply::new(Protocol::Resp2);
            marker.write(&mut reply);
            assert_eq!(ReplyEnds::default().next(reply.as_bytes()), Some(reply.len()));
            assert_eq!(Marker::of(reply.as_bytes()), Some(marker));
        }
        let mut forged = Reply::new(Protocol::Resp3);
        forged.error("x\r\n!1\r\nn");
        assert_eq!(ReplyEnds::default().next(forged.as_bytes()), Some(forged.len()));
        assert_eq!(Marker::of(forged.as_bytes()), None);
    }
}
