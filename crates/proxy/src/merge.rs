//! Merges the shards' replies to a command that was split into parts.

use bytes::Bytes;
use commands::{InPlace, KeyPositions, QueryHost, ReplyMerge};
use keyspace::{Random, SCAN_DONE, scan_from};
use resp::Reply;
use shard::exec_abort;
use slot::Slot;

use crate::command_log;
use crate::encoded::{each, line};
use crate::info::LocalSections;

/// How the replies to the parts of a split command are merged. Where the parts can fail independently, the first
/// error is the reply.
#[derive(Debug, PartialEq, Eq)]
pub enum Merge {
    /// The reply of the only part.
    First,
    /// The reply of the last part.
    Last,
    /// The sum of the parts' integer replies.
    Sum,
    /// The concatenation of the parts' array replies.
    Join,
    /// One array in the order of the command's keys. For each part, the list holds the positions of its elements in
    /// that array.
    Positions(Vec<Vec<usize>>),
    /// The minimum of the parts' integer replies; for array replies, the minimum at each position.
    Least,
    /// As [`Self::Least`], with the maximum.
    Greatest,
    /// The first reply that is not an error.
    AnySuccess,
    /// RANDOMKEY: each part replies its key count and one random key. One of these keys is chosen, weighted by the
    /// counts.
    Random,
    /// A page of SCAN.
    Page {
        /// The first slot of another shard, at which the cursor stops.
        bound: Option<Slot>,
    },
    /// The reply to this query, from the records that each shard has found.
    Query(Vec<u8>),
    /// The end of a SCAN, which needs no shard.
    EndOfScan,
    /// The reply to EXEC, taken from the replies to MULTI, the queued commands and EXEC.
    Transaction,
    /// The proxy node's own INFO text, completed by all leaders. Without replies, the text names the missing sections.
    Info(Box<LocalSections>),
    /// The newest entries of the nodes' command logs.
    CommandLog {
        /// The entries of the proxy's node.
        local: Bytes,
        /// How many entries are shown; `None` if the reply is their number.
        count_max: Option<usize>,
    },
}

impl From<ReplyMerge> for Merge {
    /// For parts that are in the order of the command's keys and slots.
    fn from(merge: ReplyMerge) -> Self {
        match merge {
            ReplyMerge::Last => Self::Last,
            ReplyMerge::Sum => Self::Sum,
            ReplyMerge::Join | ReplyMerge::KeyOrder => Self::Join,
            ReplyMerge::Least => Self::Least,
            ReplyMerge::Greatest => Self::Greatest,
            ReplyMerge::AnySuccess => Self::AnySuccess,
            ReplyMerge::Random => Self::Random,
            ReplyMerge::Page => Self::Page { bound: None },
        }
    }
}

impl Merge {
    /// The merge for a command whose `keys` are divided. Each part lists the positions of its keys.
    pub(crate) fn of_split<'a>(
        merge: ReplyMerge,
        keys: &KeyPositions,
        parts: impl Iterator<Item = &'a Vec<usize>>,
    ) -> Self {
        let indexes = |positions: &Vec<usize>| positions.iter().map(|at| (at - keys.next) / keys.step).collect();
        if merge == ReplyMerge::KeyOrder { Self::Positions(parts.map(indexes).collect()) } else { merge.into() }
    }

    /// Writes the merged reply. `replies` has one element for each part of the command. Not for a query.
    pub fn write(&self, replies: &[Bytes], seed: u64, reply: &mut Reply) {
        self.write_for(&InPlace { working_bytes_max: usize::MAX }, replies, seed, reply);
    }

    /// Like [`Self::write`]. `host` bounds the merge of a query, and keeps its cursor.
    pub(crate) fn write_for(&self, host: &dyn QueryHost, replies: &[Bytes], seed: u64, reply: &mut Reply) {
        let error = replies.iter().find(|one| one.starts_with(b"-"));
        match (self, error) {
            (Self::Transaction, _) => write_transaction(replies.first().map_or(b"", |all| all), reply),
            (Self::AnySuccess, _) => {
                let success = replies.iter().find(|one| !one.starts_with(b"-"));
                success.or(error).into_iter().for_each(|one| reply.raw(one));
            }
            (_, Some(error)) => reply.raw(error),
            (Self::First | Self::Last, None) => replies.last().into_iter().for_each(|one| reply.raw(one)),
            (Self::Sum, None) => {
                reply.integer(replies.iter().filter_map(|one| line(one, b':')).map(|(number, _)| number).sum());
            }
            (Self::Join, None) => {
                let parts: Vec<(i64, &[u8])> = replies.iter().filter_map(|one| line(one, b'*')).collect();
                reply.array(parts.iter().filter_map(|(count, _)| usize::try_from(*count).ok()).sum());
                parts.iter().for_each(|(_, elements)| reply.raw(elements));
            }
            (Self::Positions(positions), None) => write_positions(positions, replies, reply),
            (Self::Least, None) => write_reduced(replies, i64::min, reply),
            (Self::Greatest, None) => write_reduced(replies, i64::max, reply),
            (Self::Random, None) => write_random(replies, seed, reply),
            (Self::Page { bound }, None) => replies.iter().for_each(|one| write_page(one, *bound, reply)),
            (Self::Info(local), None) if replies.is_empty() => reply.verbatim(b"txt", local.without_leaders()),
            (Self::Info(local), None) => reply.verbatim(b"txt", local.completed(replies)),
            (Self::CommandLog { local, count_max }, None) => {
                let entries = command_log::merged(replies.iter().chain([local]));
                match count_max {
                    Some(count_max) => command_log::write_newest(&entries, *count_max, reply),
                    None => reply.count(entries.len()),
                }
            }
            (Self::Query(raw), None) => {
                let mut ranges = resp::ArgumentRanges::default();
                let arguments = resp::parse_stored(raw, &mut ranges).expect("it was written as a command");
                commands::merge_parts(
                    commands::resolve(arguments).expect("it was resolved"),
                    arguments,
                    replies,
                    host,
                    reply,
                );
            }
            (Self::EndOfScan, None) => {
                reply.array(2);
                reply.bulk("0");
                reply.array(0);
            }
        }
    }
}

/// Writes a shard's SCAN reply, and caps its cursor at the start of the slot `bound`.
fn write_page(page: &[u8], bound: Option<Slot>, reply: &mut Reply) {
    let parts = line(page, b'*').and_then(|(_, rest)| {
        let (length, rest) = line(rest, b'$')?;
        let (cursor, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
        Some((std::str::from_utf8(cursor).ok()?.parse::<u64>().ok()?, rest.strip_prefix(b"\r\n")?))
    });
    let Some((cursor, keys)) = parts else { return reply.raw(page) };
    let next = match bound.map(scan_from) {
        Some(bound) if cursor == SCAN_DONE => bound,
        Some(bound) => bound.min(cursor),
        None => cursor,
    };
    reply.array(2);
    reply.bulk(next.to_string());
    reply.raw(keys);
}

fn write_transaction(replies: &[u8], reply: &mut Reply) {
    let mut refusal = None;
    let mut last: &[u8] = b"";
    for one in each(replies) {
        refusal = refusal.or_else(|| last.strip_prefix(b"-"));
        last = one;
    }
    // The proxy has already replied QUEUED to each command, so only the reply to EXEC can carry the reason.
    match refusal.filter(|_| last.starts_with(b"-EXECABORT")) {
        Some(why) => reply.error(exec_abort(why.trim_ascii_end())),
        None => reply.raw(last),
    }
}

fn write_positions(positions: &[Vec<usize>], replies: &[Bytes], reply: &mut Reply) {
    let mut elements: Vec<&[u8]> = vec![b"$-1\r\n"; positions.iter().map(Vec::len).sum()];
    for (positions, one) in positions.iter().zip(replies) {
        let Some((_, all)) = line(one, b'*') else { continue };
        positions.iter().zip(each(all)).for_each(|(position, element)| elements[*position] = element);
    }
    reply.array(elements.len());
    elements.iter().for_each(|element| reply.raw(element));
}

fn number(reply: &[u8]) -> Option<i64> {
    line(reply, b':').map(|(number, _)| number)
}

fn write_reduced(replies: &[Bytes], reduce: fn(i64, i64) -> i64, reply: &mut Reply) {
    let numbers = |one: &Bytes| -> Vec<i64> {
        match line(one, b'*') {
            Some((_, all)) => each(all).filter_map(number).collect(),
            None => number(one).into_iter().collect(),
        }
    };
    let reduced = replies
        .iter()
        .map(numbers)
        .reduce(|reduced, next| reduced.iter().zip(next).map(|(one, other)| reduce(*one, other)).collect());
    let reduced = reduced.unwrap_or_default();
    if replies.first().is_some_and(|one| one.starts_with(b"*")) {
        reply.array(reduced.len());
    }
    reduced.iter().for_each(|number| reply.integer(*number));
}

fn write_random(replies: &[Bytes], seed: u64, reply: &mut Reply) {
    let counted = |one| {
        let (count, key) = line(one, b':')?;
        Some((u64::try_from(count).ok()?, key))
    };
    let counted: Vec<(u64, &[u8])> = replies.iter().filter_map(|one| counted(one)).collect();
    let all: u64 = counted.iter().map(|(count, _)| count).sum();
    let mut left = Random::new(seed).bits() % all.max(1);
    for (count, key) in counted {
        if left < count {
            return reply.raw(key);
        }
        left -= count;
    }
    reply.null();
}

#[cfg(test)]
mod tests {
    use resp::Protocol;

    use super::*;

    fn merged(merge: &Merge, replies: &[&'static str]) -> String {
        let replies: Vec<Bytes> = replies.iter().map(|one| Bytes::from_static(one.as_bytes())).collect();
        let mut reply = Reply::new(Protocol::Resp2);
        merge.write(&replies, 7, &mut reply);
        String::from_utf8(reply.into_bytes()).unwrap()
    }

    #[test]
    fn replies_become_one() {
        let positions = Merge::Positions(vec![vec![0, 2], vec![1]]);
        for (merge, replies, expected) in [
            (Merge::First, vec!["$1\r\na\r\n"], "$1\r\na\r\n"),
            (Merge::Sum, vec![":2\r\n", ":3\r\n"], ":5\r\n"),
            (Merge::Sum, vec![":2\r\n", "-OOM no\r\n"], "-OOM no\r\n"),
            (Merge::Join, vec!["*1\r\n$1\r\na\r\n", "*0\r\n", "*1\r\n$1\r\nb\r\n"], "*2\r\n$1\r\na\r\n$1\r\nb\r\n"),
            (positions, vec!["*2\r\n$1\r\na\r\n$-1\r\n", "*1\r\n$1\r\nb\r\n"], "*3\r\n$1\r\na\r\n$1\r\nb\r\n$-1\r\n"),
            (Merge::Least, vec![":2\r\n", ":1\r\n"], ":1\r\n"),
            (Merge::Least, vec!["*2\r\n:1\r\n:0\r\n", "*2\r\n:1\r\n:1\r\n"], "*2\r\n:1\r\n:0\r\n"),
            (Merge::AnySuccess, vec!["-NOTBUSY no\r\n", "+OK\r\n"], "+OK\r\n"),
            (Merge::AnySuccess, vec!["-NOTBUSY no\r\n", "-NOTBUSY no\r\n"], "-NOTBUSY no\r\n"),
            (Merge::Random, vec![":0\r\n$-1\r\n", ":3\r\n$1\r\nb\r\n"], "$1\r\nb\r\n"),
            (Merge::Random, vec![":0\r\n$-1\r\n"], "$-1\r\n"),
            (Merge::EndOfScan, vec![], "*2\r\n$1\r\n0\r\n*0\r\n"),
        ] {
            assert_eq!(merged(&merge, &replies), expected, "{merge:?}");
        }
    }

    #[test]
    fn exec_says_why_a_queued_command_was_refused() {
        let transaction = |replies| merged(&Merge::Transaction, &[replies]);
        assert_eq!(transaction("+OK\r\n+QUEUED\r\n*1\r\n:1\r\n"), "*1\r\n:1\r\n");
        assert_eq!(transaction("+OK\r\n+QUEUED\r\n*-1\r\n"), "*-1\r\n");
        assert_eq!(
            transaction("+OK\r\n-OOM no room\r\n+QUEUED\r\n-EXECABORT Transaction discarded\r\n"),
            "-EXECABORT Transaction discarded because of: OOM no room\r\n"
        );
    }

    fn page(page: &str, bound: Option<u16>) -> String {
        let mut reply = Reply::new(Protocol::Resp2);
        write_page(page.as_bytes(), bound.and_then(Slot::new), &mut reply);
        String::from_utf8(reply.into_bytes()).unwrap()
    }

    #[test]
    fn a_page_continues_where_the_next_shard_begins() {
        let keys = "*1\r\n$1\r\nk\r\n";
        let of = |cursor: u64| format!("*2\r\n${}\r\n{cursor}\r\n{keys}", cursor.to_string().len());
        let bound = scan_from(Slot::new(7).unwrap());
        assert_eq!(page(&of(0), None), of(0));
        assert_eq!(page(&of(0), Some(7)), of(bound));
        assert_eq!(page(&of(bound - 1), Some(7)), of(bound - 1));
        assert_eq!(page(&of(bound + 1), Some(7)), of(bound));
        assert_eq!(page(&of(bound + 1), None), of(bound + 1));
    }
}
