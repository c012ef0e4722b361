//! The two ways in which a [`Reply`] stops growing.
//!
//! The **limit** covers all that is written. Past it the encoder has *overflowed*: it discards everything, and its bytes
//! are no valid RESP. Commands do not notice that, so a write runs to its end. The owner of the encoder handles it.
//! An encoder with a limit also overflows if its [`BufferMemory`] has no room for a larger buffer.
//!
//! The **bound** covers the bulk strings of a read. Past it the read fails, and the encoder stays valid.

use std::fmt;
use std::sync::Arc;

use super::{Mark, Protocol, Reply};

/// More than the framing of any value.
const FRAMING_BYTES: usize = 64;
/// From this size on, a failed allocation is an overflow.
const FALLIBLE_BYTES: usize = 256 << 10;
/// Up to this size, a buffer grows without asking its [`BufferMemory`].
const UNCHECKED_BYTES: usize = 4 << 20;
/// From this size on, the limit decides how the buffer grows.
const LARGE_BYTES: usize = 16 << 20;

/// The memory that the encoders of several threads share. Each has a limit of its own, but together they could exceed it.
pub trait BufferMemory: Send + Sync {
    /// Calls `allocate` if there is room for this many bytes. Returns whether the allocation has succeeded.
    fn try_allocate(&self, bytes: usize, allocate: &mut dyn FnMut() -> bool) -> bool;
}

impl fmt::Debug for dyn BufferMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BufferMemory")
    }
}

/// Whether a [`Reply`] writes, or why it does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Writing,
    /// Nobody needs the replies.
    Discarding,
    /// The running call of [`Reply::bounded`] fails.
    PastBound,
    Overflowed,
}

impl Reply {
    /// Creates an encoder that asks `memory` before it allocates a large buffer, as long as it has a limit.
    pub fn with_memory(protocol: Protocol, memory: Arc<dyn BufferMemory>) -> Self {
        Self { memory: Some(memory), ..Self::new(protocol) }
    }

    /// Lets the buffer grow by `bytes_max` from its current length, plus the framing of one value. `usize::MAX` removes
    /// the limit. An earlier overflow remains.
    pub const fn set_limit(&mut self, bytes_max: usize) {
        self.limit = self.buffer.len().saturating_add(bytes_max);
    }

    /// How many more bytes the limit allows.
    pub const fn room(&self) -> usize {
        if self.has_overflowed() { 0 } else { self.limit.saturating_sub(self.buffer.len()) }
    }

    /// Whether something was discarded because of the limit.
    pub const fn has_overflowed(&self) -> bool {
        matches!(self.state, State::Overflowed)
    }

    /// Stands for a reply that has overflowed another encoder.
    pub const fn overflow(&mut self) {
        if !self.is_discarding() {
            self.state = State::Overflowed;
        }
    }

    /// Calls `write` with room for at least `bytes_min` bytes, even after an overflow, and applies the limit afterwards.
    /// So `write` can decide by the start of its reply, whatever the limit is.
    pub fn with_room<T>(&mut self, bytes_min: usize, write: impl FnOnce(&mut Self) -> T) -> T {
        debug_assert!(self.memory.is_none(), "the memory could refuse the room");
        let start = self.mark();
        let limit = self.limit;
        let room = self.room();
        self.set_limit(room.max(bytes_min));
        if start.has_overflowed {
            self.state = State::Writing;
        }
        let result = write(self);
        self.limit = limit;
        if start.has_overflowed || self.buffer.len() > limit {
            // Keep what fits, so that the caller still recognizes an error.
            self.buffer.truncate(start.length + room);
            self.overflow();
        }
        result
    }

    /// Calls `write`, which appends one reply. If its bulk strings take the reply past `bytes_max`, nothing is appended and
    /// the result is `None`. The buffer stops growing at that point.
    ///
    /// A larger limit raises `bytes_max`, because it says that there is memory for more. A sixteenth of the limit stays
    /// free for errors and for the replies to writes.
    #[inline]
    pub fn bounded<T>(&mut self, bytes_max: usize, write: impl FnOnce(&mut Self) -> T) -> Option<T> {
        let mark = self.mark();
        let below_limit = if self.limit == usize::MAX { 0 } else { self.limit - self.limit / 16 };
        self.length_max = self.bound_start.unwrap_or(mark).length.saturating_add(bytes_max).max(below_limit);
        let result = write(self);
        self.length_max = usize::MAX;
        if self.state != State::PastBound {
            return Some(result);
        }
        self.state = State::Writing;
        self.rollback(mark);
        None
    }

    /// Makes [`Self::bounded`] count from this mark, so that the replies of a transaction or a pipeline share one bound.
    pub const fn set_bound_start(&mut self, start: Option<Mark>) {
        self.bound_start = start;
    }

    /// Whether this many bytes are written.
    #[inline]
    pub(super) fn accepts(&mut self, bytes: usize) -> bool {
        let length = self.buffer.len() + bytes;
        if length > self.limit {
            self.overflow();
        } else if length > FALLIBLE_BYTES && length + FRAMING_BYTES > self.buffer.capacity() && !self.is_discarding() {
            self.grow(length + FRAMING_BYTES);
        }
        !self.is_discarding()
    }

    /// Makes the buffer large enough for `length`, or overflows. An encoder without a [`BufferMemory`] or a limit does
    /// not double here, because the write may still fit into reserved space.
    #[cold]
    fn grow(&mut self, length: usize) {
        let last_step = self.last_step(length);
        let buffer = &mut self.buffer;
        let Some(memory) = self.memory.as_ref().filter(|_| self.limit != usize::MAX) else {
            return buffer.reserve_exact(last_step.map_or(0, |capacity| capacity - buffer.len()));
        };
        let capacity = last_step.unwrap_or_else(|| length.max(2 * buffer.capacity()));
        let mut try_grow = |capacity: usize| {
            let mut allocate = || buffer.try_reserve_exact(capacity - buffer.len()).is_ok();
            if length > UNCHECKED_BYTES { memory.try_allocate(capacity, &mut allocate) } else { allocate() }
        };
        if !try_grow(capacity) && !try_grow(length + length / 8) {
            self.overflow();
        }
    }

    /// The capacity that replaces the last doublings, so that all allocations take at most twice the limit.
    fn last_step(&self, length: usize) -> Option<usize> {
        // Many replies with small limits may share a buffer. It must not grow for each of them.
        let is_due = length > LARGE_BYTES && self.buffer.capacity() > self.limit / 4 && self.room() > LARGE_BYTES;
        is_due.then(|| self.limit + LARGE_BYTES / 4)
    }

    /// Makes space for replies of a known size, so that a large buffer does not double for the last of them.
    pub fn reserve(&mut self, bytes: usize) {
        self.buffer.reserve(bytes);
    }

    /// Whether a bulk string of this length is written.
    #[inline]
    pub(super) fn accepts_bulk(&mut self, bytes: usize) -> bool {
        if self.buffer.len() + bytes > self.length_max && !self.is_discarding() {
            self.state = State::PastBound;
        }
        self.accepts(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limited(bytes_max: usize) -> Reply {
        let mut reply = Reply::new(Protocol::Resp3);
        reply.set_limit(bytes_max);
        reply
    }

    #[test]
    fn every_type_stops_at_the_limit_until_it_is_rolled_back() {
        let writers: [fn(&mut Reply); 5] =
            [Reply::null, |to| to.integer(1), |to| to.array(0), |to| to.bulk(""), |to| to.double("1")];
        for write in writers {
            let mut reply = limited(100);
            let start = reply.mark();
            (0..100).for_each(|_| write(&mut reply));
            reply.rollback(reply.mark());
            assert!(reply.has_overflowed() && reply.len() < 110);
            reply.rollback(start);
            reply.ok();
            assert_eq!(reply.as_bytes(), b"+OK\r\n");
        }
    }

    #[test]
    fn an_error_is_recognized_after_an_overflow() {
        let mut reply = limited(1000);
        reply.overflow();
        reply.with_room(10, |reply| {
            reply.error([b'x'; 100]);
            assert_eq!(reply.as_bytes(), b"-");
        });
        reply.with_room(10, Reply::ok);
        assert!(reply.has_overflowed() && reply.is_empty());
        let mut reply = limited(3);
        reply.with_room(usize::MAX, |reply| reply.error("ERR long"));
        assert!(reply.has_overflowed() && reply.as_bytes() == b"-ER");
    }

    #[test]
    fn a_buffer_with_a_limit_grows_only_as_far_as_its_memory_allows() {
        struct UpTo(usize);
        impl BufferMemory for UpTo {
            fn try_allocate(&self, bytes: usize, allocate: &mut dyn FnMut() -> bool) -> bool {
                bytes <= self.0 && allocate()
            }
        }
        let write = |limit, megabytes| {
            let mut reply = Reply::with_memory(Protocol::Resp2, Arc::new(UpTo(12 << 20)));
            reply.set_limit(limit);
            (0..megabytes).for_each(|_| reply.bulk(vec![0; 1 << 20]));
            (reply.has_overflowed(), reply.capacity() <= 12 << 20)
        };
        assert_eq!(write(100 << 20, 10), (false, true), "it takes a smaller step if it cannot double");
        assert_eq!(write(100 << 20, 13), (true, true));
        assert_eq!(write(usize::MAX, 13), (false, false));
    }

    #[test]
    fn a_reply_that_fills_reserved_space_does_not_double_it() {
        let mut reply = Reply::new(Protocol::Resp2);
        reply.reserve(1 << 20);
        reply.raw(&vec![0; 1 << 20]);
        assert_eq!(reply.capacity(), 1 << 20);
    }

    #[test]
    fn only_a_larger_limit_raises_the_bound_of_a_read() {
        let fits = |limit, length| limited(limit).bounded(100, |reply| reply.bulk(vec![0; length])).is_some();
        assert_eq!([fits(usize::MAX, 101), fits(1600, 1500), fits(1600, 1501)], [false, true, false]);
    }
}
