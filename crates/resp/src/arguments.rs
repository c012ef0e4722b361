//! The arguments of one command, as positions in its bytes, and the encoding of a command.
//!
//! ```text
//! raw:      * 3 CRLF  $ 3 CRLF  S E T CRLF  $ 1 CRLF  k CRLF  $ 2 CRLF  v v CRLF
//! ranges:                       [   0   ]             [1]               [ 2 ]
//! ```

use crate::number::{push_line, short_length};
use std::fmt;

/// If a command had more arguments than this, the memory for their ranges is freed at the next command.
const RANGES_RETAINED_MAX: usize = 1024;

/// The position of one argument, counted from the first byte of the command's array.
#[derive(Clone, Copy, Debug)]
struct Range {
    start: usize,
    end: usize,
}

/// The positions of one command's arguments. The memory is reused for the next command.
#[derive(Clone, Debug, Default)]
pub struct ArgumentRanges(Vec<Range>);

/// A view of one complete command: its arguments, the name first, and its bytes as an array of bulk strings.
///
/// Cheap to copy and to pass on. It borrows the bytes that were decoded and the ranges found in them.
#[derive(Clone, Copy)]
pub struct Arguments<'a> {
    raw: &'a [u8],
    ranges: &'a [Range],
}

/// The error when stored bytes are not one complete array of bulk strings in the canonical encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MalformedCommand;

impl ArgumentRanges {
    /// Creates an empty list of ranges, without allocating.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Removes the ranges. Keeps their memory for the next command, unless it is unusually large.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
        if self.0.capacity() > RANGES_RETAINED_MAX {
            self.0.shrink_to(0);
        }
    }

    pub(crate) fn push(&mut self, start: usize, end: usize) {
        debug_assert!(start <= end);
        self.0.push(Range { start, end });
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// How many bytes are allocated.
    pub(crate) const fn held_bytes(&self) -> usize {
        self.0.capacity() * size_of::<Range>()
    }

    /// Combines these ranges with `raw`, the command's RESP array, into a view of the command.
    pub(crate) fn view<'a>(&'a self, raw: &'a [u8]) -> Arguments<'a> {
        debug_assert!(self.0.last().is_none_or(|last| last.end + 2 == raw.len()));
        Arguments { raw, ranges: &self.0 }
    }
}

impl<'a> Arguments<'a> {
    /// How many arguments there are, the name included: at least 1.
    #[expect(clippy::len_without_is_empty, reason = "a command has a name")]
    pub const fn len(self) -> usize {
        self.ranges.len()
    }

    /// The argument at a position, where 0 is the name; `None` after the last one.
    #[inline]
    pub fn get(self, position: usize) -> Option<&'a [u8]> {
        self.ranges.get(position).map(|range| &self.raw[range.start..range.end])
    }

    /// The command's name as the client spelled it.
    pub fn name(self) -> &'a [u8] {
        self.get(0).expect("a decoded command has at least one argument")
    }

    /// The whole command as one array of bulk strings, even if the client sent it inline.
    pub const fn raw(self) -> &'a [u8] {
        self.raw
    }

    /// The arguments in order, the name first.
    pub fn iter(self) -> impl ExactSizeIterator<Item = &'a [u8]> + DoubleEndedIterator + Clone {
        self.between(0..self.len())
    }

    /// The arguments at a range of positions. The range must not end beyond the number of arguments. Skipping the
    /// earlier arguments takes no time.
    pub fn between(
        self,
        places: std::ops::Range<usize>,
    ) -> impl ExactSizeIterator<Item = &'a [u8]> + DoubleEndedIterator + Clone {
        self.ranges[places].iter().map(move |range| &self.raw[range.start..range.end])
    }
}

/// Shows only the name and the size of the command, because arguments may be passwords.
impl fmt::Debug for Arguments<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Arguments({} of {}, {} bytes)", self.name().escape_ascii(), self.len(), self.raw.len())
    }
}

/// Reads the command at the beginning of `bytes`, as it is stored in a log entry. The command ends where
/// [`Arguments::raw`] ends; the following bytes are ignored. `ranges` is overwritten.
///
/// Use this only for bytes that a decoder or [`write_command`] has written. It accepts no other encoding, and checks no
/// limits except that every argument is within `bytes`.
///
/// # Errors
///
/// [`MalformedCommand`] if the entry is damaged or was written by something else.
pub fn parse_stored<'a>(bytes: &'a [u8], ranges: &'a mut ArgumentRanges) -> Result<Arguments<'a>, MalformedCommand> {
    ranges.clear();
    let (count, mut at) = length_line(bytes, 0, b'*')?;
    if count == 0 {
        return Err(MalformedCommand);
    }
    for _ in 0..count {
        let (length, start) = length_line(bytes, at, b'$')?;
        let end = start + length;
        if bytes.get(end..end + 2) != Some(b"\r\n") {
            return Err(MalformedCommand);
        }
        ranges.push(start, end);
        at = end + 2;
    }
    Ok(ranges.view(&bytes[..at]))
}

/// Reads the line of this kind at `at`. Returns its length, and where the next line begins.
#[inline(always)]
fn length_line(bytes: &[u8], at: usize, kind: u8) -> Result<(usize, usize), MalformedCommand> {
    let (&first, rest) = bytes.get(at..).and_then(<[u8]>::split_first).ok_or(MalformedCommand)?;
    let (length, used) = short_length(rest).filter(|_| first == kind).ok_or(MalformedCommand)?;
    Ok((length, at + 1 + used))
}

/// Appends a command to `out` as an array of bulk strings. `arguments` holds at least the name.
pub fn write_command<I>(out: &mut Vec<u8>, arguments: I)
where
    I: IntoIterator<Item: AsRef<[u8]>, IntoIter: ExactSizeIterator>,
{
    let arguments = arguments.into_iter();
    debug_assert!(arguments.len() > 0, "a command has a name");
    push_line(out, b'*', false, arguments.len() as u64);
    for argument in arguments {
        push_bulk(out, argument.as_ref());
    }
}

/// Appends one bulk string.
#[inline]
pub(crate) fn push_bulk(out: &mut Vec<u8>, bytes: &[u8]) {
    out.reserve(bytes.len() + 16);
    push_line(out, b'$', false, bytes.len() as u64);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

impl fmt::Display for MalformedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not a complete array of bulk strings")
    }
}

impl std::error::Error for MalformedCommand {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_written_command_is_shown_as_it_was() {
        let mut bytes = Vec::new();
        write_command(&mut bytes, ["SET", "k", ""]);
        assert_eq!(bytes, b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n");
        let end = bytes.len();
        bytes.extend_from_slice(b"*1\r\n$4\r\nPING\r\n and more");

        let mut ranges = ArgumentRanges::new();
        let first = parse_stored(&bytes, &mut ranges).unwrap();
        assert_eq!((first.len(), first.name(), first.raw()), (3, &b"SET"[..], &bytes[..end]));
        assert_eq!(first.iter().collect::<Vec<_>>(), [&b"SET"[..], b"k", b""]);
        assert_eq!((first.get(1), first.get(3)), (Some(&b"k"[..]), None));
        assert_eq!(format!("{first:?}"), "Arguments(SET of 3, 26 bytes)");
        let second = parse_stored(&bytes[end..], &mut ranges).unwrap();
        assert_eq!((second.len(), second.name()), (1, &b"PING"[..]));
    }

    #[test]
    fn a_damaged_command_is_an_error() {
        let mut whole = Vec::new();
        write_command(&mut whole, [&b"GET"[..], b"key"]);
        let mut ranges = ArgumentRanges::new();
        assert!(parse_stored(&whole, &mut ranges).is_ok());
        for end in 0..whole.len() {
            assert!(parse_stored(&whole[..end], &mut ranges).is_err(), "cut at {end}");
        }
        for bytes in [
            &b"*0\r\n"[..],
            b"*-1\r\n",
            b"PING\r\n",
            b"*1\r\n$-1\r\n",
            b"*1\r\n$9999999999\r\nx\r\n",
            b"*1\r\n$1\r\nxyz",
        ] {
            assert_eq!(parse_stored(bytes, &mut ranges).unwrap_err(), MalformedCommand);
        }
    }

    #[test]
    fn the_memory_of_an_unusually_long_command_is_given_back() {
        let mut bytes = Vec::new();
        write_command(&mut bytes, vec!["a"; 100_000]);
        let mut ranges = ArgumentRanges::new();
        assert_eq!(parse_stored(&bytes, &mut ranges).unwrap().len(), 100_000);
        ranges.clear();
        assert!(ranges.0.capacity() <= RANGES_RETAINED_MAX);
    }
}
