//! A batch of commands that were read together from a file or a replication stream.

use resp::{ArgumentRanges, Arguments};

/// A sequence of commands as RESP arrays, each with its database and its offset in the file.
#[derive(Default)]
pub struct Batch {
    bytes: Vec<u8>,
    list: Vec<CommandPosition>,
}

struct CommandPosition {
    database: u8,
    offset: u64,
    end: usize,
}

/// One command of a [`Batch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Command<'a> {
    /// The database in which the command runs.
    pub database: u8,
    /// The file offset of the command, or of the RDB key that the command creates.
    pub offset: u64,
    /// The command, encoded as an RESP array.
    pub raw: &'a [u8],
}

impl Command<'_> {
    /// Calls `read` with the command's arguments.
    pub(crate) fn with_arguments<T>(&self, read: impl FnOnce(Arguments<'_>) -> T) -> T {
        let mut ranges = ArgumentRanges::default();
        read(resp::parse_stored(self.raw, &mut ranges).expect("a batch holds whole commands"))
    }
}

impl Batch {
    /// Appends a command.
    pub(crate) fn push<I>(&mut self, database: u8, offset: u64, arguments: I)
    where
        I: IntoIterator<Item: AsRef<[u8]>, IntoIter: ExactSizeIterator>,
    {
        resp::write_command(&mut self.bytes, arguments);
        self.list.push(CommandPosition { database, offset, end: self.bytes.len() });
    }

    /// Appends a command that is already encoded as an RESP array.
    pub(crate) fn push_raw(&mut self, database: u8, offset: u64, raw: &[u8]) {
        self.bytes.extend_from_slice(raw);
        self.list.push(CommandPosition { database, offset, end: self.bytes.len() });
    }

    /// Moves all commands of another batch to the end of this one.
    pub(crate) fn append(&mut self, other: &mut Self) {
        let start = self.bytes.len();
        self.bytes.append(&mut other.bytes);
        self.list.extend(other.list.drain(..).map(|placed| CommandPosition { end: start + placed.end, ..placed }));
    }

    /// The commands, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Command<'_>> + DoubleEndedIterator {
        self.list.iter().enumerate().map(|(at, placed)| {
            let start = at.checked_sub(1).map_or(0, |before| self.list[before].end);
            let CommandPosition { database, offset, end } = *placed;
            Command { database, offset, raw: &self.bytes[start..end] }
        })
    }

    /// How many bytes the commands take.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Whether the batch has no commands.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Removes all commands. Retains only as much memory as a typical batch needs.
    pub fn clear(&mut self) {
        const RETAINED_BYTES_MAX: usize = 8 << 20;
        self.bytes.clear();
        self.bytes.shrink_to(RETAINED_BYTES_MAX);
        self.list.clear();
    }
}
