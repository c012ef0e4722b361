//! The two ways in which a [`Reply`] stops growing.
//!
//! The **limit** covers all that is written. Past it the encoder has *overflowed*: it discards everything, and its bytes
//! are no valid RESP. Commands do not notice that, so a write runs to its end. The owner of the encoder handles it.
//!
//! The **bound** covers the bulk strings of a read. Past it the read fails, and the encoder stays valid.

use super::{Mark, Reply};

/// More than the framing of any value.
const FRAMING_BYTES: usize = 64;
/// From this size on, the limit decides how the buffer grows.
const LARGE_BYTES: usize = 16 << 20;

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
        } else if length > LARGE_BYTES && length + FRAMING_BYTES > self.buffer.capacity() && !self.is_discarding() {
            self.maybe_grow_to_limit();
        }
        !self.is_discarding()
    }

    /// Replaces the last doublings of the buffer with one step, so that all its allocations take at most twice the limit.
    #[cold]
    fn maybe_grow_to_limit(&mut self) {
        // Many replies with small limits may share a buffer. It must not grow for each of them.
        if self.buffer.capacity() > self.limit / 4 && self.room() > LARGE_BYTES {
            self.buffer.reserve_exact(self.room() + LARGE_BYTES / 4);
        }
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
    use crate::{Protocol, Reply};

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
    fn only_a_larger_limit_raises_the_bound_of_a_read() {
        let fits = |limit, length| limited(limit).bounded(100, |reply| reply.bulk(vec![0; length])).is_some();
        assert_eq!([fits(usize::MAX, 101), fits(1600, 1500), fits(1600, 1501)], [false, true, false]);
    }
}
