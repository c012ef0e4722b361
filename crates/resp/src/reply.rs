//! The encoder for replies.
//!
//! A reply is written with a sequence of calls in the order of its bytes: `array(2)`, then the two elements. A command
//! calls the function for the logical type (a map, a double, a null), and the encoder chooses the encoding for the
//! client's protocol. The encoder does not check that the announced number of elements follows; the golden scripts and
//! [`skip_value`](crate::skip_value) do.
//!
//! | call                | RESP2           | RESP3        |
//! |---------------------|-----------------|--------------|
//! | `null`              | `$-1`           | `_`          |
//! | `null_array`        | `*-1`           | `_`          |
//! | `boolean(true)`     | `:1`            | `#t`         |
//! | `double("1.5")`     | `$3` `1.5`      | `,1.5`       |
//! | `big_number("123")` | `$3` `123`      | `(123`       |
//! | `verbatim(b"txt")`  | `$` its text    | `=` its text |
//! | `map(n)`            | `*` 2n          | `%n`         |
//! | `set(n)`            | `*n`            | `~n`         |
//! | `push(n)`           | `*n`            | `>n`         |
//! | `attribute(n)`      | left out        | <code>\|n</code> |

mod limit;

use std::sync::Arc;

use crate::arguments::push_bulk;
use crate::error::ProtocolError;
use crate::number::{Decimal, push_line};
pub use limit::BufferMemory;
use limit::State;

/// The version of the protocol that a client uses. `HELLO` changes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// RESP2, with which every connection begins.
    #[default]
    Resp2,
    /// RESP3, which has dedicated types for values that RESP2 sends as strings and arrays.
    Resp3,
}

/// Writes replies to a growable buffer. The table in the module documentation shows what each call writes.
///
/// The functions are named after the types of RESP. Counts are numbers of elements (of pairs for maps); texts are
/// bytes.
#[derive(Debug)]
pub struct Reply {
    buffer: Vec<u8>,
    protocol: Protocol,
    state: State,
    /// The length at which the buffer overflows. See [`Self::set_limit`].
    limit: usize,
    /// The length that the buffer may reach inside of [`Self::bounded`].
    length_max: usize,
    /// Where the replies begin that share one bound.
    bound_start: Option<Mark>,
    memory: Option<Arc<dyn BufferMemory>>,
}

/// A position in a [`Reply`] to which it can be rolled back.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    length: usize,
    has_overflowed: bool,
}

/// An array, map or set whose length [`Reply::finish`] writes later. Without that call the reply is invalid, unless it
/// is rolled back to a position before the aggregate.
#[must_use = "an aggregate is invalid until `finish` writes its length"]
#[derive(Debug)]
pub struct Deferred {
    at: usize,
    kind: Aggregate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aggregate {
    Array,
    Map,
    Set,
}

/// The temporary header of an aggregate whose length is written later. It is as long as a real header for fewer than
/// ten elements.
const PLACEHOLDER: &[u8] = b"*?\r\n";

impl Reply {
    /// Creates an encoder with an empty buffer.
    pub const fn new(protocol: Protocol) -> Self {
        Self::over(Vec::new(), protocol)
    }

    /// Creates an encoder that appends to `buffer`. [`Reply::into_bytes`] returns the buffer.
    pub const fn over(buffer: Vec<u8>, protocol: Protocol) -> Self {
        Self {
            buffer,
            protocol,
            state: State::Writing,
            limit: usize::MAX,
            length_max: usize::MAX,
            bound_start: None,
            memory: None,
        }
    }

    /// Creates an encoder that discards everything, for commands whose replies nobody needs.
    pub const fn discarding(protocol: Protocol) -> Self {
        Self {
            buffer: Vec::new(),
            protocol,
            state: State::Discarding,
            limit: usize::MAX,
            length_max: usize::MAX,
            bound_start: None,
            memory: None,
        }
    }

    /// The protocol that the encoder writes.
    pub const fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Changes the protocol for everything that is written from now on.
    pub const fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    /// Whether everything is discarded. Then a command can skip work that only its reply needs.
    pub const fn is_discarding(&self) -> bool {
        !matches!(self.state, State::Writing)
    }

    /// How many bytes the buffer holds.
    pub const fn len(&self) -> usize {
        self.buffer.len()
    }

    /// The capacity of the buffer in bytes.
    pub const fn capacity(&self) -> usize {
        self.buffer.capacity()
    }

    /// Whether the buffer is empty.
    pub const fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    /// The bytes that were written so far.
    pub fn as_bytes(&self) -> &[u8] {
        &self.buffer
    }

    /// Returns the buffer.
    pub fn into_bytes(self) -> Vec<u8> {
        self.buffer
    }

    /// Returns the written bytes, and continues with an empty buffer without capacity.
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.buffer)
    }

    /// Swaps the encoder's buffer with `buffer`, so that the full buffer can be sent while the encoder uses the other
    /// one.
    pub const fn swap(&mut self, buffer: &mut Vec<u8>) {
        std::mem::swap(&mut self.buffer, buffer);
    }

    /// Removes the written bytes and keeps the capacity. Ends an overflow.
    pub fn clear(&mut self) {
        self.rollback(Mark { length: 0, has_overflowed: false });
    }

    /// Frees the capacity that removed bytes have left behind, for a reply that is kept for a while.
    pub fn release_spare(&mut self) {
        const KEPT_BYTES: usize = 4096;
        self.buffer.shrink_to(KEPT_BYTES.max(2 * self.buffer.len()));
    }

    /// Returns the current end of the buffer, for a later `rollback` or `since`.
    pub const fn mark(&self) -> Mark {
        Mark { length: self.buffer.len(), has_overflowed: self.has_overflowed() }
    }

    /// Removes everything that was written after the mark, which must belong to the current buffer. Ends an overflow that
    /// began after the mark.
    pub fn rollback(&mut self, mark: Mark) {
        debug_assert!(mark.length <= self.buffer.len(), "the mark is of another buffer");
        self.buffer.truncate(mark.length);
        if self.has_overflowed() && !mark.has_overflowed {
            self.state = State::Writing;
        }
    }

    /// The bytes that were written after the mark; empty if the buffer was rolled back beyond it.
    pub fn since(&self, mark: Mark) -> &[u8] {
        self.buffer.get(mark.length..).unwrap_or_default()
    }

    /// Appends bytes that are already encoded replies.
    pub fn raw(&mut self, replies: &[u8]) {
        if self.accepts(replies.len()) {
            self.buffer.extend_from_slice(replies);
        }
    }

    /// Writes `+OK`.
    pub fn ok(&mut self) {
        self.raw(b"+OK\r\n");
    }

    /// Writes a simple string, which is one line, such as a status. CR and LF become spaces.
    pub fn simple(&mut self, text: impl AsRef<[u8]>) {
        self.text_line(b'+', text.as_ref());
    }

    /// Writes an error. `line` is a code such as `ERR` or `WRONGTYPE`, a space and a message. CR and LF become spaces.
    pub fn error(&mut self, line: impl AsRef<[u8]>) {
        self.text_line(b'-', line.as_ref());
    }

    /// Writes the error for a client that violated the protocol. It is that client's last reply.
    pub fn protocol_error(&mut self, error: ProtocolError) {
        self.text_line(b'-', &error.line());
    }

    /// Writes an integer.
    #[inline]
    pub fn integer(&mut self, value: i64) {
        if self.accepts(1) {
            push_line(&mut self.buffer, b':', value < 0, value.unsigned_abs());
        }
    }

    /// Writes a length or another count as an integer.
    pub fn count(&mut self, count: usize) {
        self.header(b':', count);
    }

    /// Writes a bulk string, which may hold any bytes.
    #[inline]
    pub fn bulk(&mut self, bytes: impl AsRef<[u8]>) {
        if self.accepts_bulk(bytes.as_ref().len()) {
            push_bulk(&mut self.buffer, bytes.as_ref());
        }
    }

    /// Writes the concatenation of `parts` as one bulk string.
    pub fn bulk_parts<'a>(&mut self, parts: impl Iterator<Item = &'a [u8]> + Clone) {
        let length = parts.clone().map(<[u8]>::len).sum();
        if self.accepts_bulk(length) {
            push_line(&mut self.buffer, b'$', false, length as u64);
            parts.for_each(|part| self.buffer.extend_from_slice(part));
            self.buffer.extend_from_slice(b"\r\n");
        }
    }

    /// Writes an integer as a bulk string.
    pub fn bulk_integer(&mut self, value: i64) {
        self.bulk(Decimal::new(value));
    }

    /// Writes a null, which stands for a missing value.
    pub fn null(&mut self) {
        self.either(b"$-1\r\n", b"_\r\n");
    }

    /// Writes a null array, which EXEC and blocking commands return.
    pub fn null_array(&mut self) {
        self.either(b"*-1\r\n", b"_\r\n");
    }

    /// Writes a boolean.
    pub fn boolean(&mut self, value: bool) {
        if value { self.either(b":1\r\n", b"#t\r\n") } else { self.either(b":0\r\n", b"#f\r\n") }
    }

    /// Writes a double that is already formatted as text: `1.5`, `inf`.
    pub fn double(&mut self, text: impl AsRef<[u8]>) {
        self.bulk_or_line(b',', text.as_ref());
    }

    /// Writes an integer of any size, given as text.
    pub fn big_number(&mut self, text: impl AsRef<[u8]>) {
        self.bulk_or_line(b'(', text.as_ref());
    }

    /// Writes a verbatim string, which is text for people. `format` is `txt` or `mkd`.
    pub fn verbatim(&mut self, format: &[u8; 3], text: impl AsRef<[u8]>) {
        let text = text.as_ref();
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => {
                self.header(b'=', text.len() + 4);
                self.raw(format);
                self.raw(b":");
                self.raw(text);
                self.raw(b"\r\n");
            }
        }
    }

    /// Writes the header of an array. Its `count` elements must follow.
    #[inline]
    pub fn array(&mut self, count: usize) {
        self.header(b'*', count);
    }

    /// Writes the header of a map. `pairs` key-value pairs must follow.
    pub fn map(&mut self, pairs: usize) {
        self.aggregate(Aggregate::Map, pairs);
    }

    /// Writes the header of a set. Its `count` members must follow.
    pub fn set(&mut self, count: usize) {
        self.aggregate(Aggregate::Set, count);
    }

    /// Writes the header of a push message, which is not a reply to a command. Its `count` elements must follow; the
    /// first is the message's name.
    pub fn push(&mut self, count: usize) {
        self.header(if self.protocol == Protocol::Resp3 { b'>' } else { b'*' }, count);
    }

    /// Writes the header of the attributes for the next reply, if the client's protocol has attributes. If this returns
    /// `true`, `pairs` pairs must follow. Otherwise nothing was written, and no pairs may follow.
    #[must_use = "the pairs may be written only if this is true"]
    pub fn attribute(&mut self, pairs: usize) -> bool {
        let readable = self.protocol == Protocol::Resp3;
        if readable {
            self.header(b'|', pairs);
        }
        readable
    }

    /// Begins an array whose length is given later, to [`Reply::finish`].
    pub fn array_deferred(&mut self) -> Deferred {
        self.deferred(Aggregate::Array)
    }

    /// Begins a map whose number of pairs is given later, to [`Reply::finish`].
    pub fn map_deferred(&mut self) -> Deferred {
        self.deferred(Aggregate::Map)
    }

    /// Begins a set whose length is given later, to [`Reply::finish`].
    pub fn set_deferred(&mut self) -> Deferred {
        self.deferred(Aggregate::Set)
    }

    /// Writes the length of a deferred aggregate: the number of elements, or of pairs in a map, that were written since
    /// it began. Nested aggregates must be finished first. For ten or more elements the header grows, so the bytes
    /// after it are moved.
    #[expect(clippy::needless_pass_by_value, reason = "a length is written only once")]
    pub fn finish(&mut self, deferred: Deferred, count: usize) {
        if self.is_discarding() {
            return;
        }
        let Deferred { at, kind } = deferred;
        debug_assert!(self.buffer[at..].starts_with(PLACEHOLDER), "an outer aggregate was finished first");
        let mut header = Vec::with_capacity(24);
        let (kind, count) = self.spelling(kind, count);
        push_line(&mut header, kind, false, count as u64);
        self.buffer.splice(at..at + PLACEHOLDER.len(), header);
    }

    fn deferred(&mut self, kind: Aggregate) -> Deferred {
        let at = self.buffer.len();
        self.raw(PLACEHOLDER);
        Deferred { at, kind }
    }

    fn aggregate(&mut self, kind: Aggregate, count: usize) {
        let (kind, count) = self.spelling(kind, count);
        self.header(kind, count);
    }

    /// The type byte and the number that announce an aggregate in this protocol.
    const fn spelling(&self, kind: Aggregate, count: usize) -> (u8, usize) {
        match (kind, self.protocol) {
            (Aggregate::Map, Protocol::Resp2) => (b'*', count * 2),
            (Aggregate::Map, Protocol::Resp3) => (b'%', count),
            (Aggregate::Set, Protocol::Resp3) => (b'~', count),
            (Aggregate::Array | Aggregate::Set, _) => (b'*', count),
        }
    }

    #[inline]
    fn header(&mut self, kind: u8, count: usize) {
        if self.accepts(1) {
            push_line(&mut self.buffer, kind, false, count as u64);
        }
    }

    fn either(&mut self, resp2: &[u8], resp3: &[u8]) {
        self.raw(if self.protocol == Protocol::Resp3 { resp3 } else { resp2 });
    }

    fn bulk_or_line(&mut self, kind: u8, text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => self.text_line(kind, text),
        }
    }

    fn text_line(&mut self, kind: u8, text: &[u8]) {
        // The type comes first, so that an error is recognized even if its text overflows.
        self.raw(&[kind]);
        if !self.accepts(text.len()) {
            return;
        }
        self.buffer.reserve(text.len() + 2);
        let line_safe = |&byte: &u8| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte };
        self.buffer.extend(text.iter().map(line_safe));
        self.buffer.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests;
