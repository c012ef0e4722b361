//! Writes the reply of XREAD and XREADGROUP: a map of streams, or in RESP2 an array of pairs.
//!
//! MAXSIZE decides which entries XREADGROUP delivers, so all replicas must measure the same size. Their encoders differ:
//! the leader's has the client's protocol, and a follower's discards its bytes. So the size is always that in RESP2.

use resp::{Deferred, Protocol, Reply};

/// The limits of a whole reply: the maximum number of entries from all streams together (MAXCOUNT), and the size in
/// bytes after which no further entry is added (MAXSIZE).
#[derive(Clone, Copy)]
pub(super) struct Bounds {
    pub(super) count: usize,
    pub(super) bytes: usize,
}

/// The header of an array with fewer than ten elements.
const ARRAY_HEADER_BYTES: usize = 4;

/// A reply that is being written.
pub(super) struct Streams<'r> {
    reply: &'r mut Reply,
    open: Option<Deferred>,
    stream_count: usize,
    entry_count: usize,
    bounds: Bounds,
    /// The size so far. It is complete only with MAXSIZE.
    bytes: usize,
}

impl<'r> Streams<'r> {
    pub(super) const fn new(bounds: Bounds, reply: &'r mut Reply) -> Self {
        Self { reply, open: None, stream_count: 0, entry_count: 0, bounds, bytes: ARRAY_HEADER_BYTES }
    }

    /// Whether one more stream entry may be added. The first one always may, whatever its size.
    pub(super) const fn has_capacity(&self) -> bool {
        (self.entry_count == 0 || self.bytes < self.bounds.bytes) && self.entry_count < self.bounds.count
    }

    /// Begins one stream's part of the reply: writes the key, and opens the array for its entries.
    pub(super) fn begin(&mut self, key: &[u8]) -> Deferred {
        let is_map = self.reply.protocol() == Protocol::Resp3;
        if self.open.is_none() {
            self.open = Some(if is_map { self.reply.map_deferred() } else { self.reply.array_deferred() });
        }
        self.stream_count += 1;
        if !is_map {
            self.reply.array(2);
        }
        self.bytes += 2 * ARRAY_HEADER_BYTES;
        self.append(|reply| reply.bulk(key));
        self.reply.array_deferred()
    }

    /// Takes and writes stream entries while the limits allow it. Returns their number.
    pub(super) fn write<T>(&mut self, mut entries: impl Iterator<Item = T>, write: impl Fn(&mut Reply, &T)) -> usize {
        let count_before = self.entry_count;
        while self.has_capacity()
            && let Some(entry) = entries.next()
        {
            self.append(|reply| write(reply, &entry));
            self.entry_count += 1;
        }
        self.entry_count - count_before
    }

    /// Ends the part of a stream, which has `count` entries.
    pub(super) fn finish(&mut self, array: Deferred, count: usize) {
        self.bytes += count.max(1).ilog10() as usize;
        self.reply.finish(array, count);
    }

    pub(super) fn end(self) {
        match self.open {
            Some(open) => self.reply.finish(open, self.stream_count),
            None => self.reply.null_array(),
        }
    }

    fn append(&mut self, write: impl Fn(&mut Reply)) {
        write(self.reply);
        if self.bounds.bytes != usize::MAX {
            let mut measured = Reply::new(Protocol::Resp2);
            write(&mut measured);
            self.bytes += measured.len();
        }
    }
}
