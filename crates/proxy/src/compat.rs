//! Translates for nodes of Cairn 0.2, which know no [`Marker`]. Such a node takes certain error texts to mean that a
//! command was not run.

use adapters::{DOWN, NOT_SERVED};
use bytes::Bytes;
use resp::{Protocol, Reply};
use shard::{MASTERDOWN, Marker, NOREPLICAS, READONLY, UNCERTAIN};

use crate::encoded::each;

/// The error that such a backend replies instead of a redirection.
const ELSEWHERE: &str = "MOVED to another leader";
/// The error that such a backend replies if its node does not know the user yet.
const UNKNOWN_USER: &str = "NOPERM the host does not know the user yet";
/// The errors that mean "not run".
const NOT_RUN: [&str; 7] = [ELSEWHERE, UNKNOWN_USER, DOWN, NOT_SERVED, READONLY, NOREPLICAS, MASTERDOWN];

/// Converts one reply of an older backend: an error that means "not run" becomes a marker.
pub(crate) fn with_marker(reply: Bytes) -> Bytes {
    let line = reply.strip_prefix(b"-").and_then(|line| line.strip_suffix(b"\r\n")).unwrap_or_default();
    if !NOT_RUN.iter().any(|error| error.as_bytes() == line) && !line.starts_with(b"LOADING ") {
        return reply;
    }
    let mut marker = Reply::new(Protocol::Resp2);
    Marker::NotRun(b"").write(&mut marker);
    marker.into_bytes().into()
}

/// Converts the replies for an older proxy: markers become errors. An incomplete last reply is dropped.
pub(crate) fn without_markers(replies: &[u8]) -> Vec<u8> {
    let mut converted = Reply::new(Protocol::Resp2);
    for reply in each(replies) {
        match Marker::of(reply) {
            None => converted.raw(reply),
            Some(Marker::NotRun(_) | Marker::Resend(_) | Marker::Coordinate) => converted.error(ELSEWHERE),
            Some(Marker::Unknown | Marker::Watched(_) | Marker::TooLarge) => converted.error(UNCERTAIN),
        }
    }
    converted.into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_not_run(reply: &[u8]) -> bool {
        matches!(Marker::of(&with_marker(Bytes::copy_from_slice(reply))), Some(Marker::NotRun(_)))
    }

    #[test]
    fn only_refusals_mean_that_a_command_was_not_run() {
        for error in NOT_RUN {
            assert!(is_not_run(format!("-{error}\r\n").as_bytes()), "{error}");
        }
        assert!(is_not_run(b"-LOADING Redis is loading the dataset in memory\r\n"));
        for reply in ["+OK\r\n", "-READONLY mode of a script\r\n", "-UNCERTAIN it may be\r\n", "$2\r\n-M\r\n", ""] {
            assert!(!is_not_run(reply.as_bytes()), "{reply}");
        }
    }

    #[test]
    fn an_older_proxy_gets_the_errors_that_it_knows() {
        let mut replies = Reply::new(Protocol::Resp2);
        replies.integer(1);
        for marker in [Marker::Unknown, Marker::NotRun(b"MISCONF"), Marker::Resend(b"")] {
            marker.write(&mut replies);
        }
        let expected = format!(":1\r\n-{UNCERTAIN}\r\n-{ELSEWHERE}\r\n-{ELSEWHERE}\r\n");
        assert_eq!(String::from_utf8(without_markers(replies.as_bytes())).unwrap(), expected);
    }
}
