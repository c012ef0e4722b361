//! Reads the errors that reach a session only as text: replies from apply or from another node.
//! Other code asks here, and does not compare the text of an error.

use std::ops::Range;

use adapters::DOWN;
use resp::ReplyEnds;
use shard::{DEMOTED, FUNCTIONS_CHANGED, MASTERDOWN, NOREPLICAS, UNCERTAIN};

/// The reply to a command that needs data which the node is still loading.
pub(crate) const LOADING: &str = "LOADING Redis is loading the dataset in memory";

/// Why a server serves no data after `rival` has superseded it. The text has no error code.
pub(crate) fn superseded(rival: &control::Rival) -> String {
    format!(
        "{rival}, and this server has other data. REPLICAOF with the master's address replaces that data. \
         REPLICAOF NO ONE makes this server a separate master. With initial-members, restart it with an empty dir \
         instead. To keep the data, first stop it and run `cairn-admin recover --dir DIR --output BACKUP`"
    )
}

/// The errors which say that a command's shard has no leader with a majority.
const UNAVAILABLE: [&str; 4] = [UNCERTAIN, DOWN, NOREPLICAS, MASTERDOWN];

/// The errors on which a session or a connection acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    /// The user may not run the command.
    NoPermission,
    /// A wait has ended because the replica no longer leads.
    Demoted,
    /// Another client has changed the libraries of functions meanwhile.
    FunctionsChanged,
    /// EXEC has discarded the transaction.
    ExecAbort,
    /// The command may or may not have run.
    Uncertain,
    Other,
}

impl ErrorKind {
    /// The kind of an encoded reply; `None` if the reply is not an error.
    pub(crate) fn of(reply: &[u8]) -> Option<Self> {
        let line = reply.strip_prefix(b"-")?;
        let begins = |text: &str| line.starts_with(text.as_bytes());
        Some(match error_code(reply)? {
            b"UNCERTAIN" => Self::Uncertain,
            _ if begins("NOPERM") => Self::NoPermission,
            _ if begins("EXECABORT") => Self::ExecAbort,
            _ if begins(DEMOTED) => Self::Demoted,
            _ if begins(FUNCTIONS_CHANGED) => Self::FunctionsChanged,
            _ => Self::Other,
        })
    }
}

/// The first word of an encoded error; `None` if the reply is not an error.
pub(crate) fn error_code(reply: &[u8]) -> Option<&[u8]> {
    reply.strip_prefix(b"-")?.split(u8::is_ascii_whitespace).next()
}

/// Finds the first of these replies which says that a shard is unavailable, and returns its offset. Skips the
/// replies in the ranges `results`.
pub(crate) fn first_unavailable(replies: &[u8], results: &[Range<usize>]) -> Option<usize> {
    let (mut ends, mut start) = (ReplyEnds::default(), 0);
    while let Some(end) = ends.next(replies) {
        if let Some(line) = replies[start..end - 2].strip_prefix(b"-")
            && UNAVAILABLE.iter().any(|error| error.as_bytes() == line)
            && !results.iter().any(|range| range.contains(&start))
        {
            return Some(start);
        }
        start = end;
    }
    None
}

/// Continues a sentence about a server whose files are lost, and that was asked to continue without its majority.
pub(crate) fn lost_at_restart(cause: &str) -> String {
    format!(
        "would have to restart, and could not: {cause}. Choose another server, or stop this one with SIGTERM, which \
         saves its keys as rescued-TIME-ID.rdb"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_reply_says_that_a_shard_is_unavailable() {
        let harmless = format!("+OK\r\n${}\r\n-{DOWN}\r\n-CLUSTERDOWN Hash slot not served\r\n", DOWN.len() + 1);
        assert_eq!(first_unavailable(harmless.as_bytes(), &[]), None);
        let replies = format!("{harmless}-{UNCERTAIN}\r\n:1\r\n");
        assert_eq!(first_unavailable(replies.as_bytes(), &[]), Some(harmless.len()));
        assert_eq!(first_unavailable(replies.as_bytes(), &[0..5, harmless.len()..replies.len()]), None);
    }

    #[test]
    fn errors_have_a_kind() {
        let kind = |line: &str| ErrorKind::of(format!("-{line}\r\n").as_bytes());
        assert_eq!(kind("NOPERM No permissions to access a key"), Some(ErrorKind::NoPermission));
        assert_eq!(kind(DEMOTED), Some(ErrorKind::Demoted));
        assert_eq!(kind(FUNCTIONS_CHANGED), Some(ErrorKind::FunctionsChanged));
        assert_eq!(kind(UNCERTAIN), Some(ErrorKind::Uncertain));
        assert_eq!(kind(shard::UNBLOCKED), Some(ErrorKind::Other));
        assert_eq!(ErrorKind::of(b"+NOPERM\r\n"), None);
    }
}
