//! The file `notes`, in which this node records how much of the log other nodes have acknowledged. Those nodes need
//! that information at their start; this crate does not interpret it.
//!
//! ```text
//! 0          512 KiB     1 MiB
//! | slot 0     | slot 1    |         the valid slot is the one with a good checksum and the higher generation
//!
//! slot:  "CAIRNOTE"  version u32  generation u64  length u32  bytes  crc u32
//! ```
//! Numbers are little-endian; `crc` covers everything before it. The files thread writes the file, so the caller does
//! not wait. One slot is overwritten [`WRITES_PER_SYNC`] times, then it is synced and the other slot is used. So a
//! power cut leaves at least one slot intact, which may be that many writes old. Older versions of Cairn ignore this
//! file.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut};
use parking_lot::Mutex;

use crate::files;
use crate::files_thread::FilesThread;
use crate::origin::Origin;
use crate::watchdog::Repair;

const MAGIC: &[u8; 8] = b"CAIRNOTE";
const FORMAT: u32 = 1;
const SLOT_BYTES: usize = 512 << 10;
const HEAD_BYTES: usize = 8 + 4 + 8 + 4;

/// The most bytes of content that the file `notes` can hold.
const NOTES_BYTES_MAX: usize = SLOT_BYTES - HEAD_BYTES - 4;

/// How many writes go to one slot before it is synced. At one write per second, the file is synced every 30 seconds.
const WRITES_PER_SYNC: u32 = 30;

/// A handle of the file `notes`, in which this node records what other nodes have acknowledged. Cheap to clone.
#[derive(Clone)]
pub struct Notes {
    origin: Arc<Mutex<Origin>>,
    files: FilesThread,
    /// The bytes that the next write stores in the file.
    next: Arc<Mutex<Option<Vec<u8>>>>,
    /// The file. It is locked while the files thread writes, so a latency-critical thread must not take this lock.
    slots: Arc<Mutex<Slots>>,
}

impl Notes {
    pub(crate) fn new(dir: &Path, files: FilesThread) -> Self {
        let slots = Arc::new(Mutex::new(Slots::new(dir.join("notes"))));
        Self { origin: Arc::new(Mutex::new(Origin::of(dir))), files, next: Arc::default(), slots }
    }

    /// Whether the directory was copied since the last [`Self::mark_original`]. Blocks, so call it only at the start.
    pub fn is_copy(&self) -> bool {
        self.origin.lock().was_copied()
    }

    /// Schedules the record that the directory is an original, and returns without waiting.
    pub fn mark_original(&self) {
        let origin = Arc::clone(&self.origin);
        self.files.run_later(move || {
            if let Err(why) = origin.lock().renew() {
                tracing::warn!(%why, "cannot write the file `origin`");
            }
        });
    }

    /// Returns the function that writes the files `origin` and `notes` anew if they are damaged.
    pub(crate) fn repairer(&self) -> Repair {
        let (origin, slots) = (Arc::clone(&self.origin), Arc::clone(&self.slots));
        Box::new(move || {
            origin.lock().maybe_repair()?;
            slots.lock().maybe_repair()
        })
    }

    /// Reads the content of the file; empty if nothing can be read. After a power cut it may not be the newest version.
    /// Blocks, so call it only at the start.
    pub fn read(&self) -> Vec<u8> {
        self.slots.lock().read()
    }

    /// Schedules a write that replaces the content of the file, and returns without waiting.
    pub fn write(&self, bytes: Vec<u8>) {
        *self.next.lock() = Some(bytes);
        let (next, slots) = (Arc::clone(&self.next), Arc::clone(&self.slots));
        self.files.run_later(move || {
            // `None` if an earlier job has already written these bytes.
            let Some(bytes) = next.lock().take() else { return };
            let mut slots = slots.lock();
            let written = slots.write(&bytes);
            if let (Err(why), false) = (&written, slots.has_failed) {
                tracing::warn!(file = %slots.path.display(), %why, "cannot save what other replicas have acknowledged");
            }
            slots.has_failed = written.is_err();
        });
    }
}

/// The file `notes`, and which of its two slots is being overwritten.
struct Slots {
    path: PathBuf,
    /// `None` before the first write.
    file: Option<File>,
    generation: u64,
    /// The slot that is being overwritten: 0 or 1.
    current: u64,
    /// How often the `current` slot was written since its last sync.
    writes: u32,
    has_failed: bool,
    /// The content of the `current` slot; `None` if none was read or written.
    newest: Option<Vec<u8>>,
}

impl Slots {
    fn new(path: PathBuf) -> Self {
        // Start `writes` at its limit, so that the first write syncs: the slot that was read at the start may not be
        // synced yet.
        Self { path, file: None, generation: 0, current: 0, writes: WRITES_PER_SYNC, has_failed: false, newest: None }
    }

    fn read(&mut self) -> Vec<u8> {
        let bytes = match files::read_if_present(&self.path) {
            Ok(bytes) => bytes.unwrap_or_default(),
            Err(why) => {
                tracing::warn!(%why, "what other replicas have acknowledged cannot be read");
                Vec::new()
            }
        };
        let slots = bytes.chunks(SLOT_BYTES).zip(0..).filter_map(|(slot, index)| Some((decode(slot)?, index)));
        let Some(((generation, newest), index)) = slots.max_by_key(|((generation, _), _)| *generation) else {
            return Vec::new();
        };
        (self.generation, self.current) = (generation, index);
        self.newest.insert(newest.to_vec()).clone()
    }

    fn maybe_repair(&mut self) -> std::io::Result<()> {
        let Some(newest) = self.newest.clone().filter(|_| !self.has_failed) else { return Ok(()) };
        let expected = encode(self.generation, &newest);
        let mut found = vec![0; expected.len()];
        match File::open(&self.path).and_then(|file| file.read_exact_at(&mut found, self.current * SLOT_BYTES as u64)) {
            Ok(()) if found == expected => return Ok(()),
            Err(error) if files::lacks_descriptors(&error) => return Ok(()),
            _ => (),
        }
        files::repair(&self.path, &expected)?;
        (self.file, self.current, self.writes) = (None, 0, WRITES_PER_SYNC);
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        if bytes.len() > NOTES_BYTES_MAX {
            return Err(std::io::Error::other("there is too much of it"));
        }
        let file = match &mut self.file {
            Some(file) => file,
            empty => {
                let file = OpenOptions::new().write(true).create(true).truncate(false).open(&self.path)?;
                empty.insert(file)
            }
        };
        if self.writes >= WRITES_PER_SYNC {
            file.sync_data()?;
            (self.current, self.writes) = (1 - self.current, 0);
        }
        file.write_all_at(&encode(self.generation + 1, bytes), self.current * SLOT_BYTES as u64)?;
        self.generation += 1;
        self.writes += 1;
        self.newest = Some(bytes.to_vec());
        Ok(())
    }
}

fn encode(generation: u64, bytes: &[u8]) -> Vec<u8> {
    let mut slot = Vec::with_capacity(HEAD_BYTES + bytes.len() + 4);
    slot.put_slice(MAGIC);
    slot.put_u32_le(FORMAT);
    slot.put_u64_le(generation);
    slot.put_u32_le(u32::try_from(bytes.len()).expect("it fits in a slot"));
    slot.put_slice(bytes);
    slot.put_u32_le(crc32fast::hash(&slot));
    slot
}

/// Decodes a slot. `None` if it was never written, was cut off, or is of a newer version.
fn decode(slot: &[u8]) -> Option<(u64, &[u8])> {
    let mut head = slot.get(..HEAD_BYTES)?.strip_prefix(MAGIC)?;
    if head.get_u32_le() != FORMAT {
        return None;
    }
    let (generation, length) = (head.get_u64_le(), head.get_u32_le() as usize);
    let end = HEAD_BYTES.checked_add(length)?;
    let crc = slot.get(end..end.checked_add(4)?)?;
    (crc == crc32fast::hash(&slot[..end]).to_le_bytes()).then(|| (generation, &slot[HEAD_BYTES..end]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::TestDir;

    #[test]
    fn the_newest_notes_come_back_and_damage_leaves_older_ones() {
        let dir = TestDir::new();
        let path = dir.data().with_extension("notes");
        assert!(Slots::new(path.clone()).read().is_empty());
        let mut slots = Slots::new(path.clone());
        for number in 0..2 * WRITES_PER_SYNC {
            slots.write(&number.to_le_bytes()).unwrap();
            assert_eq!(Slots::new(path.clone()).read(), number.to_le_bytes());
        }
        // A new process continues with the slots of the last one.
        let mut next = Slots::new(path.clone());
        next.read();
        next.write(b"next").unwrap();
        assert_eq!(Slots::new(path.clone()).read(), b"next");
        // A power cut damages the slot that was being written.
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[usize::try_from(next.current).unwrap() * SLOT_BYTES + HEAD_BYTES] ^= 1;
        std::fs::write(&path, &bytes).unwrap();
        assert_eq!(Slots::new(path.clone()).read(), (2 * WRITES_PER_SYNC - 1).to_le_bytes());
        assert!(next.write(&vec![0; SLOT_BYTES]).is_err());
    }
}
