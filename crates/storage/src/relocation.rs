//! Finds the entries that keep a mostly unused segment of the journal alive, so that they can be written again.
//!
//! All groups share the segments. A busy group soon purges its entries, but an idle one would pin a whole segment with
//! each of its own. TiKV's raft-engine calls the remedy a rewrite.

use std::io;
use std::path::Path;

use bytes::BytesMut;
use raft::{LogId, StoredEntry};

use crate::journal::{PayloadReader, Relocation};
use crate::keys::{self, FirstPart};

/// One step takes at most this many rows, and stops after this many bytes of payloads. Writes wait for a step.
const STEP_ROWS_MAX: usize = 1024;
const STEP_BYTES: usize = 1 << 20;

/// Reads the first entries of a relocation. Also returns the index at which the next step begins. `tree` must hold all
/// changes of the log.
pub(crate) fn next_step(tree: &sled::Tree, journal: &Path, work: &Relocation) -> io::Result<(Vec<StoredEntry>, u64)> {
    let Relocation { segment, group, indexes } = work;
    let (mut entries, mut taken_bytes, mut reader) = (Vec::new(), 0, PayloadReader::new(journal));
    let rows = tree.range(keys::entry_key(*group, indexes.start, 0)..keys::entry_key(*group, indexes.end, 0));
    for (count, row) in rows.enumerate() {
        let (key, value) = row?;
        let Some((index, 0)) = keys::index_and_part(&key) else { continue };
        if count >= STEP_ROWS_MAX || taken_bytes >= STEP_BYTES {
            return Ok((entries, index));
        }
        let damaged = |kind, why: String| io::Error::new(kind, format!("entry {index} of group {group}: {why}"));
        match keys::open(&key, &value).and_then(keys::decode_first) {
            Some((term, FirstPart::Pointer(pointer))) if pointer.segment == *segment => {
                let mut bytes = BytesMut::with_capacity(pointer.length);
                let read = reader.read(pointer, |piece| bytes.extend_from_slice(piece));
                read.map_err(|error| damaged(error.kind(), error.to_string()))?;
                taken_bytes += bytes.len();
                entries.push(StoredEntry { id: LogId { term, index }, bytes: bytes.freeze() });
            }
            Some(_) => (),
            None => return Err(damaged(io::ErrorKind::InvalidData, "its checksum does not match".into())),
        }
    }
    Ok((entries, indexes.end))
}
