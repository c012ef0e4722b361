//! Writes and reads a file in whole blocks, with direct I/O.
//!
//! ```text
//! file    |  block  |  block  |  block  |
//!         |......................|            written so far: `at` bytes
//!                   |.....head...| record |0| the next write: the last block again from its beginning,
//!                                             then the record, then zeros
//! ```
//! A direct write plus a flush of the drive costs the kernel a third of the CPU time of a sync through the page cache.
//! The last block is rewritten with the same bytes as before, as the page cache would do too.
//!
//! If the file system does not support direct I/O, the same blocks go through the page cache.

use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use rustix::fs::OFlags;
use rustix::io::Errno;

use crate::files;

/// The alignment of direct writes, in the file and in memory. No drive has longer sectors.
pub(super) const BLOCK_BYTES: usize = 4096;

/// The longest single write. Longer appends are split, so that the buffer stays small.
const WRITE_BYTES_MAX: usize = 4 << 20;

/// The size of a new buffer. A buffer that is longer than `BUFFER_BYTES_RETAINED` is replaced at the next turn.
const BUFFER_BYTES_MIN: usize = 64 << 10;
const BUFFER_BYTES_RETAINED: usize = 1 << 20;

/// While no file descriptor is free, an open is retried for ten seconds.
const DESCRIPTOR_TRIES_MAX: usize = 10_000;
const DESCRIPTOR_PAUSE: Duration = Duration::from_millis(1);

/// Opens a file for direct writes, if the file system supports them.
pub(super) fn open_to_write(path: &Path) -> io::Result<File> {
    open(OpenOptions::new().read(true).write(true), path)
}

/// Opens a file for direct reads, if the file system supports them. A read through the page cache could leave a
/// stale block there, if a direct write changes that block at the same time.
pub(super) fn open_to_read(path: &Path) -> io::Result<File> {
    open(OpenOptions::new().read(true), path)
}

fn open(options: &OpenOptions, path: &Path) -> io::Result<File> {
    let flags = i32::try_from(OFlags::DIRECT.bits()).expect("flags of open are few bits");
    // Some file systems refuse direct I/O only at its first use.
    let probe = |file: File| file.read_at(Buffer::new(BLOCK_BYTES).blocks(BLOCK_BYTES), 0).map(|_| file);
    match open_patiently(options.clone().custom_flags(flags), path).and_then(probe) {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => open_patiently(options, path),
        opened => opened,
    }
}

/// Opens a file. If clients have taken all file descriptors, waits for a while until one is free.
pub(super) fn open_patiently(options: &OpenOptions, path: &Path) -> io::Result<File> {
    for _ in 0..DESCRIPTOR_TRIES_MAX {
        match options.open(path) {
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) => {
                files::pause(DESCRIPTOR_PAUSE);
            }
            opened => return opened,
        }
    }
    options.open(path)
}

/// Reads a range of a file, and writes it again if `is_whole` accepts its bytes.
pub(super) fn rewrite(file: &File, range: Range<u64>, is_whole: impl FnOnce(&[u8]) -> bool) -> io::Result<()> {
    let offset = range.start - range.start % BLOCK_BYTES as u64;
    let [start, end] = [range.start, range.end].map(|at| usize::try_from(at - offset).expect("it was in memory"));
    let length = end.next_multiple_of(BLOCK_BYTES);
    let mut buffer = Buffer::new(length);
    let blocks = buffer.blocks(length);
    file.read_exact_at(blocks, offset)?;
    if !is_whole(&blocks[start..end]) {
        return Err(io::Error::other("a failed sync has lost the newest records of the journal"));
    }
    file.write_all_at(blocks, offset)
}

/// Appends to a file in whole blocks. The buffer begins with the bytes already written to the last, incomplete block,
/// because that block is written again.
pub(super) struct Writer {
    buffer: Buffer,
    /// Where the next bytes go, in bytes from the beginning of the file.
    at: u64,
}

impl Writer {
    /// Starts at the beginning of a file.
    pub(super) fn new() -> Self {
        Self { buffer: Buffer::new(BUFFER_BYTES_MIN), at: 0 }
    }

    /// The file offset of the next append.
    pub(super) fn at(&self) -> u64 {
        self.at
    }

    /// Moves the write position back to offset 0. The next append may go to a different file.
    pub(super) fn rewind(&mut self) {
        self.at = 0;
        if self.buffer.len() > BUFFER_BYTES_RETAINED {
            self.buffer = Buffer::new(BUFFER_BYTES_MIN);
        }
    }

    /// Appends the pieces, and fills their last block with zeros. After an error the next append begins at the same offset.
    pub(super) fn append<'a>(&mut self, file: &File, pieces: impl Iterator<Item = &'a [u8]>) -> io::Result<()> {
        let (at, mut head) = (self.at, None);
        self.write_pieces(file, pieces, &mut head).inspect_err(|_| {
            self.at = at;
            self.gather(0, &head.unwrap_or_default());
        })
    }

    /// If the pieces need several writes, `head` gets the bytes that their first block had before.
    fn write_pieces<'a>(
        &mut self,
        file: &File,
        pieces: impl Iterator<Item = &'a [u8]>,
        head: &mut Option<Vec<u8>>,
    ) -> io::Result<()> {
        let begun = self.begun();
        let mut end = begun;
        for mut piece in pieces {
            while let Some((now, later)) = piece.split_at_checked(WRITE_BYTES_MAX - end) {
                head.get_or_insert_with(|| self.buffer.blocks(begun).to_vec());
                self.gather(end, now);
                self.write(file, WRITE_BYTES_MAX)?;
                (end, piece) = (0, later);
            }
            self.gather(end, piece);
            end += piece.len();
        }
        self.write(file, end)
    }

    /// Copies bytes into the buffer, after its first `start` bytes.
    fn gather(&mut self, start: usize, bytes: &[u8]) {
        let end = start + bytes.len();
        if self.buffer.len() < end {
            let mut longer = Buffer::new(end.next_power_of_two());
            longer.blocks(start).copy_from_slice(self.buffer.blocks(start));
            self.buffer = longer;
        }
        self.buffer.blocks(end)[start..].copy_from_slice(bytes);
    }

    /// Writes the first `end` bytes of the buffer, and moves those of the incomplete last block to its beginning.
    fn write(&mut self, file: &File, end: usize) -> io::Result<()> {
        let offset = self.at - self.begun() as u64;
        let blocks = self.buffer.blocks(end.next_multiple_of(BLOCK_BYTES));
        blocks[end..].fill(0);
        file.write_all_at(blocks, offset)?;
        blocks.copy_within(end - end % BLOCK_BYTES..end, 0);
        self.at = offset + end as u64;
        Ok(())
    }

    /// How many bytes of the last block are written.
    fn begun(&self) -> usize {
        usize::try_from(self.at % BLOCK_BYTES as u64).expect("it is less than a block")
    }
}

/// Memory whose beginning is aligned to a block.
pub(super) struct Buffer {
    bytes: Vec<u8>,
    start: usize,
}

impl Buffer {
    pub(super) fn new(length: usize) -> Self {
        let bytes = vec![0; length + BLOCK_BYTES];
        let address = bytes.as_ptr().addr();
        Self { start: address.next_multiple_of(BLOCK_BYTES) - address, bytes }
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len() - BLOCK_BYTES
    }

    pub(super) fn blocks(&mut self, length: usize) -> &mut [u8] {
        &mut self.bytes[self.start..self.start + length]
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::tests::TestDir;

    #[test]
    fn only_whole_bytes_are_written_again() {
        let dir = TestDir::new();
        fs::create_dir_all(dir.data()).unwrap();
        let (path, bytes) = (dir.data().join("file"), Vec::from_iter((0..=250).cycle().take(3 * BLOCK_BYTES)));
        fs::write(&path, &bytes).unwrap();
        let file = open_to_write(&path).unwrap();
        rewrite(&file, 5000..9000, |found| found == &bytes[5000..9000]).unwrap();
        assert_eq!(fs::read(&path).unwrap(), bytes);
        assert!(!files::lacks_space(&rewrite(&file, 5000..9000, |_| false).unwrap_err()));
    }

    #[test]
    fn appended_records_are_followed_by_zeros() {
        let dir = TestDir::new();
        fs::create_dir_all(dir.data()).unwrap();
        let path = dir.data().join("file");
        fs::write(&path, vec![0xFF; 64 * BLOCK_BYTES]).unwrap();
        let file = open_to_write(&path).unwrap();
        let (mut writer, mut expected) = (Writer::new(), Vec::new());
        for (number, length) in
            [1, 4095, 4096, 100, 4000, 300_000, 3, 8192, 1, 9_000_001, 5, WRITE_BYTES_MAX, 1].into_iter().enumerate()
        {
            let bytes = vec![u8::try_from(number).unwrap() + 1; length];
            writer.append(&file, bytes.chunks(length / 3 + 1)).unwrap();
            expected.extend(bytes);
            assert_eq!(writer.at(), expected.len() as u64);
            let found = fs::read(&path).unwrap();
            let end = expected.len().next_multiple_of(BLOCK_BYTES);
            assert!(found.starts_with(&expected) && found[expected.len()..end].iter().all(|byte| *byte == 0));
            assert!(found.get(end).is_none_or(|byte| *byte == 0xFF), "nothing is written behind the block");
        }
        writer.rewind();
        assert!(writer.buffer.len() <= BUFFER_BYTES_RETAINED);
        writer.append(&file, [&b"again"[..]].into_iter()).unwrap();
        assert!(fs::read(&path).unwrap().starts_with(b"again\0"));
    }
}
