//! Exports the keys of migrating slots to the target shard, in chunks: first all keys, then the changes since the
//! previous pass.

use std::io;
use std::sync::Arc;

use keyspace::{Frozen, FrozenKey};
use slot::{Slot, SlotSet};

/// How often a key is in memory while it is sent: as a payload that doubles as it grows, in a chunk, and in a message.
const COPIES_OF_KEY: u64 = 4;

/// A point-in-time view of a shard's data.
#[derive(Clone)]
pub struct FrozenKeys(Arc<Frozen>);

impl FrozenKeys {
    pub(crate) fn new(frozen: Frozen) -> Self {
        Self(Arc::new(frozen))
    }

    /// The clock of the shard's log when the data was frozen.
    pub fn clock_ms(&self) -> u64 {
        self.0.clock_ms
    }
}

/// A few keys, encoded as the body of an IMPORT entry.
#[derive(Debug, Default)]
pub struct Chunk {
    /// RESP arrays, one for each key.
    pub bytes: Vec<u8>,
    /// The number of keys.
    pub count: u32,
}

/// Iterates over the keys of some slots that differ between two frozen states of the keyspace.
pub struct Export {
    slots: SlotSet,
    earlier: Option<FrozenKeys>,
    now: FrozenKeys,
    /// The keyspace partitions that remain to be read, with the next one last. The export reads the partitions of the
    /// earlier state first, and then those of the present one.
    parts: Vec<(usize, usize)>,
    is_at_present: bool,
    /// How many keys of the current keyspace partition were already read.
    read: usize,
}

impl Export {
    /// Begins an export of the changes since `earlier`, or of all keys if `earlier` is `None`.
    pub fn new(slots: SlotSet, earlier: Option<FrozenKeys>, now: FrozenKeys) -> Self {
        let parts = earlier.as_ref().map(|earlier| parts_of(&earlier.0, &slots)).unwrap_or_default();
        Self { slots, earlier, now, parts, is_at_present: false, read: 0 }
    }

    /// Encodes the next chunk of keys. It has about `bytes_max` bytes, unless a single key is longer. Returns `None` at
    /// the end.
    ///
    /// The values in a chunk are all of one database. The target gives them one revision, and WATCH could not tell two
    /// keys with the same name and revision apart after SWAPDB.
    ///
    /// # Errors
    /// If a key that is not in memory would need more than `free_bytes` to be sent.
    pub fn next_chunk(&mut self, bytes_max: usize, free_bytes: u64) -> io::Result<Option<Chunk>> {
        let (mut chunk, mut chunk_database) = (Chunk::default(), None);
        loop {
            let Some(&part) = self.parts.last() else {
                if self.is_at_present {
                    return Ok((chunk.count > 0).then_some(chunk));
                }
                self.is_at_present = true;
                self.parts = parts_of(&self.now.0, &self.slots);
                continue;
            };
            if self.is_at_present {
                let earlier = self.earlier.as_ref().map(|earlier| &*earlier.0);
                let keys = self.now.0.changed_of_part(part, earlier, &self.slots);
                for key in keys.skip(self.read) {
                    if chunk.bytes.len() >= bytes_max || *chunk_database.get_or_insert(key.database) != key.database {
                        return Ok(Some(chunk));
                    }
                    if key.cold_queue_bytes() as u64 > free_bytes / COPIES_OF_KEY {
                        let (slot, megabytes) = (Slot::of_key(key.key).number(), key.cold_queue_bytes() >> 20);
                        let why = format!(
                            "a key of {megabytes} MB in slot {slot} does not fit into the memory of the source"
                        );
                        return Err(io::Error::new(io::ErrorKind::OutOfMemory, why));
                    }
                    put_key(&mut chunk, &key);
                    self.read += 1;
                }
            } else if let Some(earlier) = &self.earlier {
                // A keyspace partition has few deleted keys, so they all go into the same chunk.
                for (database, key) in earlier.0.gone_of_part(part, &self.now.0, &self.slots) {
                    resp::write_command(&mut chunk.bytes, [database.to_string().as_bytes(), key]);
                    chunk.count += 1;
                }
            }
            self.read = 0;
            self.parts.pop();
            if chunk.bytes.len() >= bytes_max {
                return Ok(Some(chunk));
            }
        }
    }
}

fn parts_of(state: &Frozen, slots: &SlotSet) -> Vec<(usize, usize)> {
    let spans = state.spans_with(slots).into_iter().rev();
    spans.flat_map(|span| (0..state.part_count(span)).rev().map(move |part| (span, part))).collect()
}

fn put_key(chunk: &mut Chunk, key: &FrozenKey<'_>) {
    let deadline = key.expires_at_ms.map(|at_ms| at_ms.to_string()).unwrap_or_default();
    // Pass time 0: the target decides by its own clock which idempotent producer ids (IDMP) of a stream have expired.
    let payload = rdb::dump_with_producers(&key.to_value(), 0);
    let database = key.database.to_string();
    let words = [database.as_bytes(), key.key, deadline.as_bytes(), &payload[..]];
    resp::write_command(&mut chunk.bytes, words);
    chunk.count += 1;
}
