//! Commands about all keys, on a node that leads several shards: DBSIZE, KEYS, SCAN, RANDOMKEY, FLUSHALL, FLUSHDB.
//!
//! A node leads a second shard for a while if no home node of that shard is alive. Clients then see one node with the
//! slots of both shards. So the command is sent to one shard after the other, and their replies are merged into one.
//!
//! SCAN goes through the slots in order, and each slot belongs to one shard. Each call asks the shard of the next slot.
//! The next call continues where that shard's keys end, or where a slot of another shard begins, whichever comes first.
//! Keys that exist during the whole scan are returned. If a shard's slots are not contiguous, the keys in its later
//! slots may be returned twice, which SCAN allows.

use std::sync::Arc;

use commands::{Args, Handler, Spec};
use keyspace::{Random, SCAN_DONE, scan_from, scan_slot};
use resp::{Arguments, Reply};
use shard::{Replica, Shortage, Staged};
use slot::Slot;

/// The error for a command about all keys inside MULTI, on a node that leads several shards.
pub(crate) const SEVERAL_SHARDS: &str = "ERR This node serves the slots of another master, too, until that or a replica of it is back: commands \
     about all keys cannot be part of a transaction here, send them outside of MULTI";

/// Whether a command is about the keys of all slots that a node serves.
pub(crate) fn is_about_all_keys(spec: &Spec) -> bool {
    matches!(
        spec.name,
        "DBSIZE" | "KEYS" | "FLUSHALL" | "FLUSHDB" | "RANDOMKEY" | "SCAN" | "SCRIPT|LOAD" | "SCRIPT|FLUSH"
    )
}

/// A command about all keys that runs on several local replicas, one after the other.
pub(crate) struct FanOut {
    merge: Merge,
    /// Whether the command changes data.
    writes: bool,
    /// Whether the command is SCRIPT LOAD or SCRIPT FLUSH.
    has_scripts: bool,
    database: u8,
    raw: Vec<u8>,
    replicas: Vec<Arc<Replica>>,
    replies: Vec<Vec<u8>>,
}

/// How the replies of the shards are merged into one.
#[derive(Clone, Copy)]
enum Merge {
    /// The sum of the shards' integer replies.
    Sum,
    /// The concatenation of the shards' array replies.
    Join,
    /// The last reply.
    Last,
    /// A page of SCAN. Its cursor stops at `bound`, the first slot of another shard.
    Page { bound: Option<Slot> },
}

impl FanOut {
    /// Plans the fan-out; `None` if the command is about the data of a single shard.
    pub(crate) fn new(
        spec: &'static Spec,
        arguments: Arguments<'_>,
        database: usize,
        mut replicas: Vec<Arc<Replica>>,
        seed: u64,
    ) -> Option<Self> {
        if !is_about_all_keys(spec) {
            return None;
        }
        let mut raw = arguments.raw().to_vec();
        let merge = match spec.name {
            "DBSIZE" => Merge::Sum,
            "KEYS" => Merge::Join,
            "FLUSHALL" | "FLUSHDB" | "SCRIPT|LOAD" | "SCRIPT|FLUSH" => Merge::Last,
            "RANDOMKEY" => {
                replicas = vec![one_at_random(&replicas, database, seed)?];
                Merge::Last
            }
            "SCAN" => {
                let cursor = Args::new(arguments, 1).cursor().ok()?;
                let (replica, cursor, bound) = next_of_scan(&replicas, cursor)?;
                let words = arguments.iter().enumerate();
                let cursor = cursor.to_string();
                let words: Vec<&[u8]> =
                    words.map(|(at, word)| if at == 1 { cursor.as_bytes() } else { word }).collect();
                raw.clear();
                resp::write_command(&mut raw, words);
                replicas = vec![replica];
                Merge::Page { bound }
            }
            _ => return None,
        };
        let writes = spec.is_logged();
        Some(Self {
            merge,
            writes,
            has_scripts: matches!(spec.handler, Handler::Script(_)),
            database: u8::try_from(database).ok()?,
            raw,
            replicas,
            replies: Vec::new(),
        })
    }

    /// The next replica to ask.
    pub(crate) fn next(&mut self) -> Option<Arc<Replica>> {
        self.replicas.get(self.replies.len()).cloned()
    }

    /// Stages the command for the next replica.
    pub(crate) fn stage(&self, staged: &mut Staged) {
        if self.has_scripts {
            staged.write_script(self.database, &self.raw, false, false, Shortage::None);
        } else if self.writes {
            staged.write(self.database, &self.raw);
        } else {
            staged.read(self.database, &self.raw);
        }
    }

    /// Stores the reply of the replica that was asked last.
    pub(crate) fn answered(&mut self, reply: Vec<u8>) {
        self.replies.push(reply);
    }

    /// Writes the merged reply. If any shard has replied with an error, writes the first error instead.
    pub(crate) fn write(&self, reply: &mut Reply) {
        if let Some(error) = self.replies.iter().find(|one| one.starts_with(b"-")) {
            return reply.raw(error);
        }
        match self.merge {
            Merge::Sum => {
                reply.integer(self.replies.iter().filter_map(|one| line(one, b':')).map(|(sum, _)| sum).sum())
            }
            Merge::Join => {
                let parts: Vec<(i64, &[u8])> = self.replies.iter().filter_map(|one| line(one, b'*')).collect();
                reply.array(parts.iter().filter_map(|(count, _)| usize::try_from(*count).ok()).sum());
                parts.iter().for_each(|(_, elements)| reply.raw(elements));
            }
            Merge::Last => self.replies.last().into_iter().for_each(|one| reply.raw(one)),
            Merge::Page { bound } => self.replies.last().into_iter().for_each(|one| write_page(one, bound, reply)),
        }
    }
}

/// Parses a RESP header line that has the type byte `mark` and a number. Returns the number and the bytes after the
/// line.
pub(crate) fn line(reply: &[u8], mark: u8) -> Option<(i64, &[u8])> {
    let rest = reply.strip_prefix(&[mark])?;
    let end = rest.windows(2).position(|pair| pair == b"\r\n")?;
    let number = std::str::from_utf8(&rest[..end]).ok()?.parse().ok()?;
    Some((number, &rest[end + 2..]))
}

/// Writes a shard's SCAN reply, and caps its cursor at the start of the slot `bound`.
pub(crate) fn write_page(page: &[u8], bound: Option<Slot>, reply: &mut Reply) {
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

/// Picks a replica at random, in proportion to its number of keys.
fn one_at_random(replicas: &[Arc<Replica>], database: usize, seed: u64) -> Option<Arc<Replica>> {
    let counts: Vec<usize> = replicas.iter().map(|replica| replica.shard.summary().databases[database].keys).collect();
    let all = counts.iter().sum::<usize>().max(1) as u64;
    let mut left = usize::try_from(Random::new(seed).bits() % all).expect("below a count");
    for (replica, count) in replicas.iter().zip(counts) {
        if left < count {
            return Some(Arc::clone(replica));
        }
        left -= count;
    }
    replicas.first().cloned()
}

/// Plans the next page of a SCAN. Returns the replica to ask, the cursor to send to it, and the next slot that belongs
/// to another shard.
fn next_of_scan(replicas: &[Arc<Replica>], cursor: u64) -> Option<(Arc<Replica>, u64, Option<Slot>)> {
    let from = scan_slot(cursor);
    let fences: Vec<_> = replicas.iter().map(|replica| replica.shard.summary().fence).collect();
    let owner = |slot: Slot| fences.iter().position(|fence| fence.serves(slot));
    let mut owned = Slot::all().skip(from.index()).filter_map(|slot| Some((slot, owner(slot)?)));
    let Some((first, position)) = owned.next() else { return Some((Arc::clone(replicas.first()?), cursor, None)) };
    let bound = owned.find(|(_, other)| *other != position).map(|(slot, _)| slot);
    let start = if first == from { cursor } else { scan_from(first) };
    Some((Arc::clone(&replicas[position]), start, bound))
}

#[cfg(test)]
mod tests {
    use super::*;
    use resp::Protocol;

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

    #[test]
    fn lines_are_read_and_nonsense_is_not() {
        assert_eq!(line(b":12\r\n", b':'), Some((12, &b""[..])));
        assert_eq!(line(b"*2\r\n:1\r\n", b'*'), Some((2, &b":1\r\n"[..])));
        assert_eq!(line(b":12", b':'), None);
        assert_eq!(line(b"$1\r\nk\r\n", b'*'), None);
    }
}
