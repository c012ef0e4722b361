//! The data directory, apart from the log store: new files and free space.

use std::io;

/// A file that atomically replaces another file when it is complete. It is deleted unless [`Self::keep`] is called.
pub trait NewFile: io::Write + Send {
    /// Syncs the file and gives it its final name. Fails if less than `free_bytes_min` would be free on its disk afterwards.
    fn keep(self: Box<Self>, free_bytes_min: u64) -> io::Result<()>;
}

/// Creates a file in the data directory, given its name. The calls block.
pub type CreateFile = dyn Fn(&str) -> io::Result<Box<dyn NewFile>> + Send + Sync;

/// Reads a regular file, given its path, up to a number of bytes. The call blocks.
pub type ReadFile = fn(&[u8], usize) -> io::Result<Vec<u8>>;

/// A file that discards its contents, for the simulator.
#[derive(Clone, Copy, Debug)]
pub struct NoFile;

impl io::Write for NoFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl NewFile for NoFile {
    fn keep(self: Box<Self>, _free_bytes_min: u64) -> io::Result<()> {
        Ok(())
    }
}

/// The free space on the disk of the data directory, without what the log store keeps in reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// How many bytes snapshots may use now.
    pub free_bytes: u64,
    /// How many bytes unfinished snapshots have used so far.
    pub unfinished_bytes: u64,
    /// The log waits for free space: no write is acknowledged until there is some.
    pub is_full: bool,
}
