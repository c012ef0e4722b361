//! Reads the payloads of entries from the segments of the journal.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::blocks::{self, BLOCK_BYTES, Buffer};
use super::path_of;
use crate::keys::Pointer;

/// How many bytes are read at once. Direct I/O has no read-ahead, and most payloads have a few KiB.
const WINDOW_BYTES: usize = 256 << 10;

/// Reads payloads. It buffers parts of a segment, so it may miss payloads that are written after its creation.
pub(crate) struct PayloadReader {
    dir: PathBuf,
    window_bytes: usize,
    window: Option<Window>,
}

/// The bytes that were last read from one segment.
struct Window {
    segment: u32,
    file: File,
    buffer: Buffer,
    offset: u64,
    length: usize,
}

impl PayloadReader {
    /// Creates a reader for the journal in `dir`.
    pub(crate) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_path_buf(), window_bytes: WINDOW_BYTES, window: None }
    }

    /// Creates a reader for short pieces that lie far apart.
    pub(super) fn for_samples(dir: &Path) -> Self {
        Self { window_bytes: BLOCK_BYTES, ..Self::new(dir) }
    }

    /// Passes a payload to `take`, piece by piece. The pieces are valid only if the call succeeds.
    ///
    /// # Errors
    /// `InvalidData` if the segment is missing, too short or has other bytes.
    pub(crate) fn read(&mut self, pointer: Pointer, mut take: impl FnMut(&[u8])) -> io::Result<()> {
        let Pointer { segment, mut offset, length, checksum } = pointer;
        let damaged = |why| {
            let path = path_of(&self.dir, segment);
            io::Error::new(io::ErrorKind::InvalidData, format!("its payload in {} {why}", path.display()))
        };
        let window = match self.window.take().filter(|window| window.segment == segment) {
            Some(window) => window,
            None => match blocks::open_to_read(&path_of(&self.dir, segment)) {
                Ok(file) => Window { segment, file, buffer: Buffer::new(self.window_bytes), offset: 0, length: 0 },
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    return Err(damaged("is missing with the file"));
                }
                Err(error) => return Err(error),
            },
        };
        let (window, end, mut hasher) = (self.window.insert(window), offset + length as u64, crc32fast::Hasher::new());
        while offset < end {
            let bytes = window.bytes_at(offset)?;
            let piece = &bytes[..bytes.len().min(usize::try_from(end - offset).unwrap_or(usize::MAX))];
            if piece.is_empty() {
                return Err(damaged("is cut off"));
            }
            hasher.update(piece);
            take(piece);
            offset += piece.len() as u64;
        }
        if hasher.finalize() == checksum { Ok(()) } else { Err(damaged("does not match its checksum")) }
    }
}

impl Window {
    /// Some bytes of the file from `offset` on; none if the file ends before.
    fn bytes_at(&mut self, offset: u64) -> io::Result<&[u8]> {
        if !(self.offset..self.offset + self.length as u64).contains(&offset) {
            (self.offset, self.length) = (offset - offset % BLOCK_BYTES as u64, 0);
            let window_bytes = self.buffer.len();
            self.length = self.file.read_at(self.buffer.blocks(window_bytes), self.offset)?;
        }
        let skipped = usize::try_from(offset - self.offset).expect("the offset is in the window");
        Ok(self.buffer.blocks(self.length).get(skipped..).unwrap_or_default())
    }
}
