//! Decodes a client's bytes into commands, one at a time, regardless of how the bytes were split into socket reads.
//!
//! The caller owns the buffer. It passes all bytes starting at the current command, and drops those that were consumed.
//! The decoder stores only positions, plus the bytes of an inline command, which it rewrites as an array. So a command
//! that arrives in many reads is scanned only once:
//!
//! ```text
//!            at (next byte to parse)   scanned (no line end before it)
//!            v                         v
//! [*3 $3 SET $100000 ..................        ]   left = 2: arguments still to come
//! ```
//!
//! Invariant: the result does not depend on how the bytes were split.

use crate::arguments::{ArgumentRanges, Arguments, push_bulk};
use crate::error::ProtocolError;
use crate::inline;
use crate::number::{integer, push_line, short_length};
use std::fmt;

/// The limits before a client has authenticated. // redis: networking.c processMultibulkBuffer
const UNAUTHENTICATED_ARGS_MAX: usize = 10;
const UNAUTHENTICATED_BULK_MAX_BYTES: usize = 16384;

/// If the scratch buffer is larger than this, it is freed at the next command.
const SCRATCH_RETAINED_BYTES: usize = 4096;

/// What a client may send. The limits may change between commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The longest argument in bytes: `proto-max-bulk-len`.
    pub bulk_max_bytes: usize,
    /// The most arguments of a command, its name included.
    pub args_max: usize,
    /// The longest line in bytes: an inline command, or a header line with a count or a length.
    pub inline_max_bytes: usize,
    /// Whether the client has authenticated or needs no authentication. If false, a command may have at most 10
    /// arguments of 16384 bytes.
    pub authenticated: bool,
}

impl Default for Limits {
    /// The limits of Redis: 512 MiB per argument, 64 KiB per line, and as many arguments as a C int can count;
    /// authenticated.
    fn default() -> Self {
        Self {
            bulk_max_bytes: 512 * 1024 * 1024,
            args_max: i32::MAX as usize,
            inline_max_bytes: 64 * 1024,
            authenticated: true,
        }
    }
}

/// What [`RequestDecoder::decode`] found at the start of the bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decoded {
    /// A command of `consumed` bytes. [`RequestDecoder::arguments`] returns its arguments.
    Command {
        /// The length of the command in bytes. The next command starts after these bytes.
        consumed: usize,
    },
    /// `consumed` bytes without a command: an empty line, an empty array or a skipped piece. The caller drops them and sends no reply.
    Nothing {
        /// How many bytes to drop.
        consumed: usize,
    },
    /// The command is not complete. Call again with the same bytes and more.
    Incomplete {
        /// At least this many more bytes are missing (1 or more). A hint for the size of the next read. The number
        /// comes from the client, so do not reserve memory for it without a limit.
        needed: usize,
    },
}

/// Reads the commands of one connection.
///
/// ```
/// use resp::{Decoded, Limits, RequestDecoder};
///
/// let (mut decoder, limits) = (RequestDecoder::new(), Limits::default());
/// let buffer = b"*2\r\n$4\r\nECHO\r\n$2\r\nhi\r\nPING\r\n*1\r\n$4\r\nPI";
/// let (mut start, mut names) = (0, Vec::new());
/// loop {
///     match decoder.decode(&buffer[start..], &limits).unwrap() {
///         Decoded::Command { consumed } => {
///             names.push(decoder.arguments(&buffer[start..]).name().to_vec());
///             start += consumed;
///         }
///         Decoded::Nothing { consumed } => start += consumed,
///         Decoded::Incomplete { needed } => break assert_eq!(needed, 4),
///     }
/// }
/// assert_eq!(names, [b"ECHO", b"PING"]);
/// ```
#[derive(Default)]
pub struct RequestDecoder {
    ranges: ArgumentRanges,
    /// An inline command rewritten as an array.
    scratch: Vec<u8>,
    /// Where the RESP array of the decoded command is: in `scratch`, or at the start of the caller's buffer.
    decoded: Source,
    /// How many arguments of the current command are missing; 0 between commands.
    left: usize,
    /// The next byte to parse.
    at: usize,
    /// The line that begins at `at` has no line end before this position.
    scanned: usize,
    /// Set while a command is being skipped: how many bytes of its current argument are missing.
    skipped_bytes: Option<usize>,
}

#[derive(Clone, Copy, Debug, Default)]
enum Source {
    #[default]
    None,
    Scratch,
    Buffer {
        end: usize,
    },
}

/// The result of reading a header line: its number (`None` if it is invalid), or that the line is incomplete.
enum Line {
    Number(Option<i64>),
    Incomplete,
}

impl RequestDecoder {
    /// Creates a decoder for a new connection, without allocating.
    pub fn new() -> Self {
        Self::default()
    }

    /// Looks for one command at the start of `buffer`.
    ///
    /// After [`Decoded::Incomplete`] the next call must pass the same bytes again, followed by more; they may have
    /// moved in memory. After the other results it must pass what follows the consumed bytes.
    ///
    /// # Errors
    ///
    /// The client's protocol violation, with the error text of Redis. The connection sends the error and closes.
    ///
    /// # Panics
    ///
    /// If `buffer` no longer has the bytes of the incomplete command that the last call saw.
    pub fn decode(&mut self, buffer: &[u8], limits: &Limits) -> Result<Decoded, ProtocolError> {
        debug_assert!(
            self.at <= buffer.len() && self.scanned <= buffer.len(),
            "bytes of a command in progress are gone"
        );
        let decoded = self.advance(buffer, limits);
        if decoded.is_err() {
            *self = Self::default();
        }
        decoded
    }

    /// Returns the command that [`RequestDecoder::decode`] found last. `buffer` must hold the same bytes as in that
    /// call.
    ///
    /// # Panics
    ///
    /// If the last call of `decode` found no command, or `buffer` is shorter than the command.
    pub fn arguments<'a>(&'a self, buffer: &'a [u8]) -> Arguments<'a> {
        match self.decoded {
            Source::Scratch => self.ranges.view(&self.scratch),
            Source::Buffer { end } => self.ranges.view(&buffer[..end]),
            Source::None => panic!("arguments are asked for where no command was decoded"),
        }
    }

    /// After [`Decoded::Incomplete`]: how many bytes belong to complete arguments of the current command.
    pub const fn parsed_bytes(&self) -> usize {
        self.at
    }

    /// After [`Decoded::Incomplete`]: gives up the current command, and frees its memory. [`RequestDecoder::decode`]
    /// then reports its bytes as [`Decoded::Nothing`], piece by piece. Returns false, and does nothing, if the command
    /// is no array or its count has not arrived.
    pub fn skip_command(&mut self) -> bool {
        if self.left > 0 {
            self.ranges = ArgumentRanges::new();
            self.skipped_bytes = Some(0);
        }
        self.left > 0
    }

    /// How many bytes are allocated.
    pub const fn held_bytes(&self) -> usize {
        self.ranges.held_bytes() + self.scratch.capacity()
    }

    fn advance(&mut self, buffer: &[u8], limits: &Limits) -> Result<Decoded, ProtocolError> {
        if let Some(missing) = self.skipped_bytes {
            return self.skip(missing, buffer, limits);
        }
        if self.left == 0 {
            self.forget();
            match buffer.first() {
                Some(b'*') => match self.count(buffer, limits)? {
                    None => return Ok(Decoded::Incomplete { needed: 1 }),
                    Some(0) => return Ok(self.finish(Source::None)),
                    Some(count) => self.left = count,
                },
                Some(_) => return self.inline(buffer, limits),
                None => return Ok(Decoded::Incomplete { needed: 1 }),
            }
        }
        while self.left > 0 {
            if let Some(needed) = self.argument(buffer, limits)? {
                return Ok(Decoded::Incomplete { needed });
            }
        }
        Ok(self.finish(Source::Buffer { end: self.at }))
    }

    /// Passes over the bytes of a command that was given up. `missing` bytes of its current argument are still to come.
    #[cold]
    fn skip(&mut self, mut missing: usize, buffer: &[u8], limits: &Limits) -> Result<Decoded, ProtocolError> {
        loop {
            let passed = missing.min(buffer.len() - self.at);
            self.at += passed;
            missing -= passed;
            if missing > 0 || self.left == 0 {
                break;
            }
            let Line::Number(length) = self.line(buffer, b'$', limits, ProtocolError::BulkLineTooBig)? else { break };
            let length = length.and_then(|length| usize::try_from(length).ok());
            missing =
                length.filter(|&length| length <= limits.bulk_max_bytes).ok_or(ProtocolError::InvalidBulkLength)? + 2;
            self.left -= 1;
        }
        self.skipped_bytes = (missing > 0 || self.left > 0).then_some(missing);
        Ok(if self.at == 0 { Decoded::Incomplete { needed: 1 } } else { self.finish(Source::None) })
    }

    /// Removes the data of the previous command.
    fn forget(&mut self) {
        self.decoded = Source::None;
        self.ranges.clear();
        self.scratch.clear();
        self.scratch.shrink_to(SCRATCH_RETAINED_BYTES);
    }

    /// Completes a command or an empty line that is `self.at` bytes long, and resets the scan positions.
    fn finish(&mut self, decoded: Source) -> Decoded {
        let consumed = std::mem::take(&mut self.at);
        self.scanned = 0;
        self.decoded = decoded;
        match decoded {
            Source::None => Decoded::Nothing { consumed },
            _ => Decoded::Command { consumed },
        }
    }

    /// Reads the number of arguments after `*`; `None` while the line is incomplete.
    fn count(&mut self, buffer: &[u8], limits: &Limits) -> Result<Option<usize>, ProtocolError> {
        let count = match self.line(buffer, b'*', limits, ProtocolError::CountLineTooBig)? {
            Line::Incomplete => return Ok(None),
            // A negative number counts as zero. // redis: processMultibulkBuffer
            Line::Number(number) => number.map(|count| usize::try_from(count).unwrap_or(0)),
        };
        let count = count.filter(|&count| count <= limits.args_max).ok_or(ProtocolError::InvalidCount)?;
        if !limits.authenticated && count > UNAUTHENTICATED_ARGS_MAX {
            return Err(ProtocolError::UnauthenticatedCount);
        }
        Ok(Some(count))
    }

    /// Reads the next argument. If it is incomplete, returns how many more bytes it needs at least.
    #[inline]
    fn argument(&mut self, buffer: &[u8], limits: &Limits) -> Result<Option<usize>, ProtocolError> {
        let line_start = self.at;
        let length = match self.line(buffer, b'$', limits, ProtocolError::BulkLineTooBig)? {
            Line::Incomplete => return Ok(Some(1)),
            Line::Number(number) => number.and_then(|length| usize::try_from(length).ok()),
        };
        let length =
            length.filter(|&length| length <= limits.bulk_max_bytes).ok_or(ProtocolError::InvalidBulkLength)?;
        if !limits.authenticated && length > UNAUTHENTICATED_BULK_MAX_BYTES {
            return Err(ProtocolError::UnauthenticatedBulkLength);
        }
        let end = self.at.saturating_add(length);
        match buffer.get(end..end.saturating_add(2)) {
            Some(b"\r\n") => {
                self.ranges.push(self.at, end);
                self.left -= 1;
                self.at = end + 2;
                self.scanned = self.at;
                Ok(None)
            }
            Some(_) => Err(ProtocolError::InvalidLineEnd),
            None => {
                // Rewind to the length line, which is parsed again when more bytes arrive. It is short, so that costs
                // little.
                self.at = line_start;
                Ok(Some(end.saturating_add(2) - buffer.len()))
            }
        }
    }

    /// Reads the line at `at`, which must consist of `kind` and a number, and advances past it.
    #[inline]
    fn line(&mut self, buffer: &[u8], kind: u8, limits: &Limits, big: ProtocolError) -> Result<Line, ProtocolError> {
        if let Some((&first, rest)) = buffer[self.at..].split_first()
            && first == kind
            && let Some((number, used)) = short_length(rest)
        {
            self.at += 1 + used;
            return Ok(Line::Number(i64::try_from(number).ok()));
        }
        self.unusual_line(buffer, kind, limits, big)
    }

    /// The slow path of `line`, for lines that are incomplete, negative, long or invalid.
    #[cold]
    fn unusual_line(
        &mut self,
        buffer: &[u8],
        kind: u8,
        limits: &Limits,
        big: ProtocolError,
    ) -> Result<Line, ProtocolError> {
        let Some(end) = self.find(buffer, b'\r', limits.inline_max_bytes, big)? else { return Ok(Line::Incomplete) };
        let Some(&behind) = buffer.get(end + 1) else { return Ok(Line::Incomplete) };
        if buffer[self.at] != kind {
            return Err(ProtocolError::ExpectedBulk(buffer[self.at]));
        }
        if behind != b'\n' {
            return Err(ProtocolError::InvalidLineEnd);
        }
        let number = integer(&buffer[self.at + 1..end]);
        self.at = end + 2;
        Ok(Line::Number(number))
    }

    /// Finds the first `end` byte in the line that starts at `self.at`. Returns `None` if that byte has not arrived
    /// yet, and the error `big` if the line is longer than `max`.
    fn find(&mut self, buffer: &[u8], end: u8, max: usize, big: ProtocolError) -> Result<Option<usize>, ProtocolError> {
        let within = buffer.len().min(self.at.saturating_add(max).saturating_add(1));
        let from = self.scanned.clamp(self.at, within);
        if let Some(position) = buffer[from..within].iter().position(|&byte| byte == end) {
            self.scanned = from + position;
            return Ok(Some(from + position));
        }
        self.scanned = within;
        if within - self.at > max { Err(big) } else { Ok(None) }
    }

    /// Reads an inline command and rewrites it as an array.
    fn inline(&mut self, buffer: &[u8], limits: &Limits) -> Result<Decoded, ProtocolError> {
        let big = ProtocolError::InlineTooBig;
        let Some(end) = self.find(buffer, b'\n', limits.inline_max_bytes, big)? else {
            return Ok(Decoded::Incomplete { needed: 1 });
        };
        let line = &buffer[..end];
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        // Two passes, because the number of words must be checked and written before the words.
        let count = split(line, |_| ())?;
        if count > limits.args_max {
            return Err(ProtocolError::InvalidCount);
        }
        if !limits.authenticated && count > UNAUTHENTICATED_ARGS_MAX {
            return Err(ProtocolError::UnauthenticatedCount);
        }
        self.at = end + 1;
        if count == 0 {
            return Ok(self.finish(Source::None));
        }
        push_line(&mut self.scratch, b'*', false, count as u64);
        split(line, |word| {
            push_bulk(&mut self.scratch, word);
            let end = self.scratch.len() - 2;
            self.ranges.push(end - word.len(), end);
        })?;
        debug_assert_eq!(self.ranges.len(), count);
        Ok(self.finish(Source::Scratch))
    }
}

/// Shows only the progress, because an inline command may contain a password.
impl fmt::Debug for RequestDecoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RequestDecoder({} arguments, {} to come, at byte {})", self.ranges.len(), self.left, self.at)
    }
}

/// Calls `take` with each word of an inline command; returns how many there are.
fn split(mut line: &[u8], mut take: impl FnMut(&[u8])) -> Result<usize, ProtocolError> {
    let (mut word, mut count) = (Vec::new(), 0);
    while inline::next_word(&mut line, &mut word).map_err(|_| ProtocolError::UnbalancedQuotes)? {
        take(&word);
        word.clear();
        count += 1;
    }
    Ok(count)
}

#[cfg(test)]
pub(crate) mod tests;
