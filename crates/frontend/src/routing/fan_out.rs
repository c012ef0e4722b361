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

use bytes::Bytes;
use commands::{AcrossShards, Args, Handler, ReplyMerge, Spec};
use keyspace::{Random, scan_from, scan_slot};
use proxy::merge::Merge;
use resp::{Arguments, Reply};
use shard::{Replica, Shortage, Staged};
use slot::Slot;

/// The error for a command about all keys inside MULTI, on a node that leads several shards.
pub(crate) const SEVERAL_SHARDS: &str = "ERR This node serves the slots of another master, too, until that or a replica of it is back: commands \
     about all keys cannot be part of a transaction here, send them outside of MULTI";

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
    replies: Vec<Bytes>,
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
        let merge = match spec.across_shards {
            AcrossShards::All(merge) if spec.fans_out() => merge,
            _ => return None,
        };
        let mut raw = arguments.raw().to_vec();
        let merge = match merge {
            ReplyMerge::Random => {
                replicas = vec![one_at_random(&replicas, database, seed)?];
                Merge::Last
            }
            ReplyMerge::Page => {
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
            merge => merge.into(),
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
        self.replies.push(reply.into());
    }

    /// Writes the merged reply. If any shard has replied with an error, writes the first error instead.
    pub(crate) fn write(&self, reply: &mut Reply) {
        self.merge.write(&self.replies, 0, reply);
    }
}

/// Picks a replica at random, in proportion to its number of keys.
fn one_at_random(replicas: &[Arc<Replica>], database: usize, seed: u64) -> Option<Arc<Replica>> {
    let counts: Vec<usize> =
        replicas.iter().map(|replica| replica.shard.applied.summary().databases[database].keys).collect();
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
    let fences: Vec<_> = replicas.iter().map(|replica| replica.shard.applied.summary().fence).collect();
    let owner = |slot: Slot| fences.iter().position(|fence| fence.serves(slot));
    let mut owned = Slot::all().skip(from.index()).filter_map(|slot| Some((slot, owner(slot)?)));
    let Some((first, position)) = owned.next() else { return Some((Arc::clone(replicas.first()?), cursor, None)) };
    let bound = owned.find(|(_, other)| *other != position).map(|(slot, _)| slot);
    let start = if first == from { cursor } else { scan_from(first) };
    Some((Arc::clone(&replicas[position]), start, bound))
}
