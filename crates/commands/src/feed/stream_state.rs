//! Propagates the stream state that only Redis 8.8 stores: IDMP limits, idempotent ids, and entries released by XNACK.
//!
//! Such a change is propagated as two commands. Every feed consumer gets the first command. Only Redis 8.8 gets the
//! second command; other consumers get a PING of the same length instead.
//!
//! ```text
//! the client sends         first command                       second command
//! XADD s IDMP p 1 * f v    XADD s 17-0 f v                     XIDMPRECORD s p 1 17-0
//! XNACK, XCFGSET ...       RESTORE s (format of Redis 7.0)     RESTORE s (format of Redis 8.8)
//! ```
//!
//! The PING keeps the replication offsets the same for all feed consumers. The second command is never part of a
//! transaction: Redis 8.0 to 8.6 cannot be distinguished from 8.8, and would discard a whole transaction that has an
//! unknown command.

use keyspace::Semantics;
use resp::{ArgumentRanges, Arguments, parse_stored, write_command};

use super::{CommandBlock, FeedEncoder};

const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// Records that a section of the feed changes a stream with state that only Redis 8.8 stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamState {
    /// The key of one such stream.
    pub key: Box<[u8]>,
    /// Whether the feed carries that state. Under [`Semantics::V1`] it does not.
    pub is_in_feed: bool,
}

impl FeedEncoder {
    /// Adds a command that carries stream state for Redis 8.8. Under [`Semantics::V1`] it only records that the feed
    /// lacks this state.
    pub(super) fn push_stream_state(&mut self, database: usize, words: &[&[u8]], semantics: Semantics) {
        let is_in_feed = semantics >= Semantics::V2;
        if self.stream_state.as_ref().is_none_or(|previous| previous.is_in_feed && !is_in_feed) {
            self.stream_state = Some(StreamState { key: words[1].into(), is_in_feed });
        }
        if is_in_feed {
            let (mut bytes, databases) = (Vec::new(), (database, database));
            write_command(&mut bytes, words);
            self.groups.push(CommandBlock { bytes, count: 1, databases, is_standalone: true, field_expiry_ms: None });
        }
    }

    /// Takes the record of a changed stream with state that only Redis 8.8 stores; `None` if no such stream has changed
    /// since the last call.
    pub fn take_stream_state(&mut self) -> Option<StreamState> {
        self.stream_state.take()
    }
}

/// Rewrites part of the replication stream for a receiver other than Redis 8.8: PINGs replace the commands that only
/// 8.8 understands. The length stays the same, so replication offsets do not change. The commands must be complete.
pub fn without_stream_state(mut commands: &[u8]) -> Vec<u8> {
    let (mut out, mut ranges) = (Vec::with_capacity(commands.len()), ArgumentRanges::default());
    while !commands.is_empty() {
        let command = parse_stored(commands, &mut ranges).expect("the feed consists of whole commands");
        let length = command.raw().len();
        if has_stream_state(command) {
            write_pings(&mut out, length);
        } else {
            out.extend_from_slice(command.raw());
        }
        commands = &commands[length..];
    }
    out
}

fn has_stream_state(command: Arguments<'_>) -> bool {
    command.name() == b"XIDMPRECORD"
        || command.name() == b"RESTORE" && command.get(3).is_some_and(rdb::is_redis_8_stream)
}

/// Writes one or more padded PINGs that total exactly `length` bytes. `length` must be at least 20.
fn write_pings(out: &mut Vec<u8>, length: usize) {
    // The number of bytes left for the PING's argument and the digits of that argument's length.
    let rest = length - PING.len() - "$\r\n\r\n".len();
    let fits = |padding: &usize| padding + padding.to_string().len() == rest;
    if let Some(padding) = (rest.saturating_sub(20)..rest).find(fits) {
        return write_command(out, [&b"PING"[..], &vec![b' '; padding]]);
    }
    // No single PING has this length: one more byte of padding would also add a length digit. So write a plain PING
    // first.
    out.extend_from_slice(PING);
    write_pings(out, length - PING.len());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_readers_get_pings_of_the_same_length() {
        for length in 0..1100 {
            let mut feed = Vec::new();
            write_command(&mut feed, ["XIDMPRECORD", "s", "p", &"i".repeat(length), "1-1"]);
            write_command(&mut feed, ["DEL", "XIDMPRECORD"]);
            let (masked, mut names, mut at) = (without_stream_state(&feed), Vec::new(), 0);
            while at < masked.len() {
                let mut ranges = ArgumentRanges::default();
                let command = parse_stored(&masked[at..], &mut ranges).unwrap();
                names.push(String::from_utf8_lossy(command.name()).into_owned());
                at += command.raw().len();
            }
            names.dedup();
            assert_eq!((masked.len(), names.join(" ").as_str()), (feed.len(), "PING DEL"));
        }
    }
}
