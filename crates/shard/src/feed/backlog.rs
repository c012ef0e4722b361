//! The backlog: the most recent bytes of the change feed ([`crate::feed`]), from which feed consumers read.
//!
//! ```text
//!        start                                        end
//! ... ---- chunk | chunk | chunk | chunk | chunk | chunk      <- apply appends
//!                    ^ consumer               ^ consumer
//! ```
//! The backlog always retains `repl-backlog-size` bytes, and more if a consumer still needs them. A consumer that lags
//! by more than its limit is disconnected, so it never delays apply and never pins more memory than that limit. A
//! consumer is also disconnected before it gets a hash field TTL that it cannot store. The reason is that Redis and
//! Valkey replicas skip a failed command and still acknowledge it.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use commands::StreamState;
use parking_lot::{Mutex, MutexGuard};
use rdb::FieldTtls;
use tokio::sync::Notify;

use crate::feed::Feed;

/// Small appends are merged into chunks of this size.
const CHUNK_BYTES: usize = 64 << 10;
/// How many bytes are retained until the node sets `repl-backlog-size`.
const DEFAULT_RETAINED_BYTES: u64 = 10 << 20;
/// How long to wait for a feed entry to take effect before proposing another one.
const PROPOSE_AGAIN_NS: u64 = 1_000_000_000;
/// The latest expiry time that Redis accepts for a hash field.
const REDIS_FIELD_EXPIRY_MS_MAX: u64 = (1 << 46) - 1;

/// The most recent bytes of the change feed, and the positions of its consumers.
pub struct Backlog {
    buffer: Mutex<Buffer>,
    /// Notified whenever something was appended, or the feed has ended.
    pub advanced: Notify,
    /// When this replica last proposed a feed entry, by the monotonic clock.
    proposed_ns: AtomicU64,
}

struct Buffer {
    /// The id of the feed; `None` if the shard has no feed.
    id: Option<String>,
    /// The id before the last fork, and the offset up to which that feed is the same as this one.
    forked_from: Option<(String, u64)>,
    chunks: VecDeque<Chunk>,
    end: u64,
    /// The last log index that the stream covers.
    index: u64,
    retained_bytes: u64,
    /// The stream offset just after the last hash field TTL, and just after the last one that is too far in the future
    /// for Redis. Each is 0 if there is no such TTL.
    field_ttl_end: u64,
    far_field_ttl_end: u64,
    consumers: Vec<ConsumerPosition>,
    /// The counter from which new consumers get their `number`.
    next: u64,
}

struct Chunk {
    /// The offset of the chunk's first byte.
    start: u64,
    bytes: Vec<u8>,
    /// The last log index that the chunk covers.
    index: u64,
    /// The ranges of `bytes`, in order, with changes to stream keys that only Redis 8.8 can store.
    stream_states: Vec<(Range<usize>, StreamState)>,
}

impl Chunk {
    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    /// Appends the chunk's bytes, starting at `from`, to `out`. If the consumer loses Redis 8.8 state of a stream key
    /// with these bytes, returns that key.
    fn read(&self, from: usize, out: &mut Vec<u8>, keeps_stream_state: bool) -> Option<Box<[u8]>> {
        let (mut at, mut lost) = (from, None);
        let first = self.stream_states.partition_point(|(range, _)| range.end <= from);
        for (range, state) in &self.stream_states[first..] {
            if !(keeps_stream_state && state.is_in_feed) {
                lost = Some(&state.key);
            }
            if !keeps_stream_state {
                let start = range.start.max(at);
                out.extend_from_slice(&self.bytes[at..start]);
                out.extend_from_slice(
                    &commands::without_stream_state(&self.bytes[range.clone()])[start - range.start..],
                );
                at = range.end;
            }
        }
        out.extend_from_slice(&self.bytes[at..]);
        lost.cloned()
    }
}

/// The position of a consumer in the feed.
struct ConsumerPosition {
    number: u64,
    offset: u64,
    /// How many bytes the consumer may lag; 0 means no limit.
    behind_max: u64,
    cut: Option<CutOff>,
}

/// Why a consumer is cut off from the feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CutOff {
    /// The consumer lags too far behind.
    TooSlow,
    /// The feed has ended.
    Ended,
    /// The feed contains a hash field TTL that the consumer cannot store.
    FieldTtl,
}

/// The state of a backlog, for INFO.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BacklogState {
    /// The id of the feed; `None` if the shard has no feed.
    pub id: Option<String>,
    /// The lowest offset at which a consumer can resume.
    pub start: u64,
    /// The offset of the end of the stream.
    pub end: u64,
    /// How many bytes are always retained.
    pub retained_bytes: u64,
}

impl Default for Backlog {
    fn default() -> Self {
        let (chunks, consumers) = (VecDeque::new(), Vec::new());
        let buffer = Buffer {
            id: None,
            forked_from: None,
            chunks,
            end: 0,
            index: 0,
            retained_bytes: DEFAULT_RETAINED_BYTES,
            field_ttl_end: 0,
            far_field_ttl_end: 0,
            consumers,
            next: 0,
        };
        Self { buffer: Mutex::new(buffer), advanced: Notify::new(), proposed_ns: AtomicU64::new(0) }
    }
}

impl Buffer {
    fn start(&self) -> u64 {
        self.chunks.front().map_or(self.end, |chunk| chunk.start)
    }

    /// Cuts off the consumers that are too slow, and drops the chunks that are no longer needed.
    fn trim(&mut self) {
        let (end, retained_bytes) = (self.end, self.retained_bytes);
        let mut needed = end.saturating_sub(retained_bytes);
        for consumer in self.consumers.iter_mut().filter(|consumer| consumer.cut.is_none()) {
            // Allow at least `retained_bytes` of lag. Otherwise a consumer that resumes at the start of the backlog
            // would be cut off at once.
            let behind_max = consumer.behind_max.max(retained_bytes);
            if consumer.behind_max > 0 && end - consumer.offset > behind_max {
                consumer.cut = Some(CutOff::TooSlow);
            } else {
                needed = needed.min(consumer.offset);
            }
        }
        while self.chunks.front().is_some_and(|chunk| chunk.end() <= needed) {
            self.chunks.pop_front();
        }
    }

    /// The lowest offset after which the feed has no hash field TTL that a consumer cannot store. `ttls` is `None` if
    /// the consumer cannot store any such TTLs.
    fn readable_from(&self, ttls: Option<FieldTtls>) -> u64 {
        match ttls {
            None => self.field_ttl_end,
            Some(FieldTtls::Redis) => self.far_field_ttl_end,
            Some(FieldTtls::Valkey | FieldTtls::Dropped) => 0,
        }
    }

    fn join(&mut self, offset: u64) -> u64 {
        self.next += 1;
        self.consumers.push(ConsumerPosition { number: self.next, offset, behind_max: 0, cut: None });
        self.next
    }
}

impl Backlog {
    /// Empties the backlog and cuts off all consumers. If there is a `feed`, the backlog continues at its current
    /// offset.
    pub(crate) fn restart(&self, feed: Option<&Feed>) {
        let mut buffer = self.buffer.lock();
        buffer.id = feed.map(|feed| feed.id.clone());
        buffer.end = feed.map_or(0, |feed| feed.offset);
        buffer.chunks.clear();
        (buffer.field_ttl_end, buffer.far_field_ttl_end, buffer.forked_from) = (0, 0, None);
        self.cut_all(buffer);
    }

    /// Gives the feed another id; see [`crate::FeedChange::Fork`]. Cuts off all consumers, so that they learn the id.
    pub(crate) fn fork(&self, id: &str, offset: u64) {
        let mut buffer = self.buffer.lock();
        buffer.forked_from = buffer.id.replace(id.to_owned()).map(|former| (former, offset));
        self.cut_all(buffer);
    }

    fn cut_all(&self, mut buffer: MutexGuard<'_, Buffer>) {
        for consumer in &mut buffer.consumers {
            consumer.cut.get_or_insert(CutOff::Ended);
        }
        drop(buffer);
        self.advanced.notify_waiters();
    }

    /// Appends the changes of the log entries up to `index`. `field_expiry_ms` is the latest expiry time that these
    /// changes give a hash field. `stream_state` is set if they include changes to a stream key that only Redis 8.8 can
    /// store.
    pub(crate) fn append(
        &self,
        bytes: Vec<u8>,
        index: u64,
        field_expiry_ms: Option<u64>,
        stream_state: Option<StreamState>,
    ) {
        let mut buffer = self.buffer.lock();
        let (start, length) = (buffer.end, bytes.len());
        match buffer.chunks.back_mut().filter(|last| last.bytes.len() + length <= CHUNK_BYTES) {
            Some(last) => {
                last.bytes.extend_from_slice(&bytes);
                last.index = index;
            }
            None => buffer.chunks.push_back(Chunk { start, bytes, index, stream_states: Vec::new() }),
        }
        if let (Some(state), Some(last)) = (stream_state, buffer.chunks.back_mut()) {
            last.stream_states.push((last.bytes.len() - length..last.bytes.len(), state));
        }
        buffer.end += length as u64;
        buffer.index = index;
        if let Some(expiry_ms) = field_expiry_ms {
            buffer.field_ttl_end = buffer.end;
            if expiry_ms > REDIS_FIELD_EXPIRY_MS_MAX {
                buffer.far_field_ttl_end = buffer.end;
            }
        }
        buffer.trim();
        drop(buffer);
        self.advanced.notify_waiters();
    }

    /// Sets how many bytes are always retained: `repl-backlog-size`.
    pub(crate) fn set_retained_bytes(&self, bytes: u64) {
        self.buffer.lock().retained_bytes = bytes;
    }

    /// Rate-limits feed entries: returns true at most once per `PROPOSE_AGAIN_NS`. Retries are needed because the last
    /// entry may be lost.
    pub fn may_propose(&self, now_ns: u64) -> bool {
        let last_ns = self.proposed_ns.load(Ordering::Relaxed);
        let may = last_ns == 0 || now_ns.saturating_sub(last_ns) >= PROPOSE_AGAIN_NS;
        may && self.proposed_ns.compare_exchange(last_ns, now_ns.max(1), Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }

    /// The state of the backlog, for INFO.
    pub fn state(&self) -> BacklogState {
        let buffer = self.buffer.lock();
        BacklogState {
            id: buffer.id.clone(),
            start: buffer.start(),
            end: buffer.end,
            retained_bytes: buffer.retained_bytes,
        }
    }

    /// The last log index that the feed covers up to this offset; 0 if that is not known.
    pub fn index_at(&self, offset: u64) -> u64 {
        let buffer = self.buffer.lock();
        if offset >= buffer.end {
            return buffer.index;
        }
        buffer.chunks.iter().take_while(|chunk| chunk.end() <= offset).last().map_or(0, |chunk| chunk.index)
    }
}

/// A consumer of the change feed on this node.
pub struct FeedConsumer {
    backlog: Arc<Backlog>,
    number: u64,
    id: String,
}

impl FeedConsumer {
    /// The id that the feed had when the consumer was registered. A later id may belong to another history.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Registers a consumer that starts at the current end of the feed.
    pub(crate) fn at_end(backlog: &Arc<Backlog>) -> Self {
        let mut buffer = backlog.buffer.lock();
        let end = buffer.end;
        Self { backlog: Arc::clone(backlog), number: buffer.join(end), id: buffer.id.clone().unwrap_or_default() }
    }

    /// Registers a consumer that resumes the feed `id` at `offset` (a partial resync). Returns `None` if there is no
    /// such feed, or if the offset is not in the backlog. Also returns `None` if a hash field TTL follows that a
    /// consumer with these `ttls` cannot store.
    pub fn resume(backlog: &Arc<Backlog>, id: &str, offset: u64, ttls: Option<FieldTtls>) -> Option<Self> {
        let mut buffer = backlog.buffer.lock();
        let is_before_fork = buffer.forked_from.as_ref().is_some_and(|(former, end)| former == id && offset <= *end);
        let is_available = (buffer.id.as_deref() == Some(id) || is_before_fork)
            && (buffer.start().max(buffer.readable_from(ttls))..=buffer.end).contains(&offset);
        let id = buffer.id.clone().filter(|_| is_available)?;
        Some(Self { backlog: Arc::clone(backlog), number: buffer.join(offset), id })
    }

    /// Sets how many bytes the consumer may lag: the hard limit of `client-output-buffer-limit replica`.
    pub fn limit(&self, behind_max: u64) {
        let mut buffer = self.backlog.buffer.lock();
        buffer.consumers.iter_mut().filter(|cursor| cursor.number == self.number).for_each(|cursor| {
            cursor.behind_max = behind_max;
        });
    }

    /// Appends the next bytes of the feed to `out`, at most one chunk. `ttls` says how the consumer stores hash field
    /// TTLs; it is `None` if the consumer must not get any. `keeps_stream_state` says whether the consumer stores
    /// stream keys as Redis 8.8 does. If the consumer loses state of a stream key with these bytes, returns that key.
    ///
    /// # Errors
    /// If the consumer is cut off.
    pub fn read(
        &self,
        out: &mut Vec<u8>,
        ttls: Option<FieldTtls>,
        keeps_stream_state: bool,
    ) -> Result<Option<Box<[u8]>>, CutOff> {
        let buffer = &mut *self.backlog.buffer.lock();
        let readable_from = buffer.readable_from(ttls);
        let cursor = buffer.consumers.iter_mut().find(|cursor| cursor.number == self.number).ok_or(CutOff::Ended)?;
        if cursor.offset < readable_from {
            cursor.cut.get_or_insert(CutOff::FieldTtl);
        }
        if let Some(why) = cursor.cut {
            return Err(why);
        }
        let at = buffer.chunks.partition_point(|chunk| chunk.end() <= cursor.offset);
        let Some(chunk) = buffer.chunks.get(at) else { return Ok(None) };
        let from = usize::try_from(cursor.offset - chunk.start).expect("within a chunk");
        cursor.offset = chunk.end();
        Ok(chunk.read(from, out, keeps_stream_state))
    }

    /// How many bytes the consumer lags.
    ///
    /// # Errors
    /// If the consumer is cut off.
    pub fn behind(&self) -> Result<u64, CutOff> {
        let buffer = self.backlog.buffer.lock();
        let cursor = buffer.consumers.iter().find(|cursor| cursor.number == self.number).ok_or(CutOff::Ended)?;
        cursor.cut.map_or_else(|| Ok(buffer.end - cursor.offset.min(buffer.end)), Err)
    }
}

impl Drop for FeedConsumer {
    fn drop(&mut self) {
        self.backlog.buffer.lock().consumers.retain(|cursor| cursor.number != self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::feed::tests::feed;

    fn backlog() -> Arc<Backlog> {
        let backlog = Arc::new(Backlog::default());
        backlog.restart(Some(&feed("id", 100)));
        backlog
    }

    fn all(consumer: &FeedConsumer) -> Result<Vec<u8>, CutOff> {
        let mut out = Vec::new();
        while consumer.behind()? > 0 {
            consumer.read(&mut out, None, true)?;
        }
        Ok(out)
    }

    #[test]
    fn consumers_resume_at_any_offset_in_the_backlog() {
        let backlog = backlog();
        backlog.set_retained_bytes(1000);
        let first = FeedConsumer::resume(&backlog, "id", 100, None).unwrap();
        for number in 0..20_u8 {
            backlog.append(vec![number; 60_000], number.into(), None, None);
        }
        let mut expected: Vec<u8> = (0..20).flat_map(|number| vec![number; 60_000]).collect();
        // The first consumer has kept the whole stream in the backlog.
        assert_eq!(backlog.state().start, 100);
        assert!(FeedConsumer::resume(&backlog, "id", 60_100, None).is_some());
        assert!(all(&first) == Ok(expected.clone()));
        backlog.append(b"more".to_vec(), 20, None, None);
        assert_eq!(backlog.state().start, 100 + 19 * 60_000);
        assert!(
            FeedConsumer::resume(&backlog, "id", 60_100, None).is_none()
                && FeedConsumer::resume(&backlog, "other", 100, None).is_none()
        );
        let end = backlog.state().end;
        assert!(FeedConsumer::resume(&backlog, "id", end + 1, None).is_none());
        let late = FeedConsumer::resume(&backlog, "id", end - 1000, None).unwrap();
        expected.extend(b"more");
        assert!(all(&late).unwrap() == expected[expected.len() - 1000..]);
        assert_eq!((backlog.index_at(end), backlog.index_at(end - 1)), (20, 0));
        backlog.restart(None);
        assert_eq!(all(&first), Err(CutOff::Ended));
    }

    #[test]
    fn no_consumer_gets_a_field_ttl_that_it_cannot_store() {
        let (backlog, kinds) = (backlog(), [None, Some(FieldTtls::Redis), Some(FieldTtls::Valkey)]);
        let far = Some(REDIS_FIELD_EXPIRY_MS_MAX + 1);
        for (expiry_ms, served) in [(None, [true; 3]), (Some(5), [false, true, true]), (far, [false, false, true])] {
            let (start, consumers) = (backlog.state().end, kinds.map(|ttls| (FeedConsumer::at_end(&backlog), ttls)));
            backlog.append(b"change".to_vec(), 1, expiry_ms, None);
            assert_eq!(consumers.map(|(consumer, ttls)| consumer.read(&mut Vec::new(), ttls, true).is_ok()), served);
            assert_eq!(kinds.map(|ttls| FeedConsumer::resume(&backlog, "id", start, ttls).is_some()), served);
            assert!(FeedConsumer::resume(&backlog, "id", backlog.state().end, None).is_some());
        }
    }

    #[test]
    fn each_consumer_learns_which_stream_state_it_loses() {
        let (mut record, mut delete) = (Vec::new(), Vec::new());
        resp::write_command(&mut record, ["XIDMPRECORD", "s", "p", "1", "1-1"]);
        resp::write_command(&mut delete, ["DEL", "k"]);
        let state = |is_in_feed| Some(StreamState { key: b"s"[..].into(), is_in_feed });
        let backlog = backlog();
        let read = |offset, keeps| {
            let mut out = Vec::new();
            let lost = FeedConsumer::resume(&backlog, "id", offset, None).unwrap().read(&mut out, None, keeps);
            (out, lost.unwrap().is_some())
        };
        for (bytes, state) in [(&delete, None), (&record, state(true)), (&delete, None)] {
            backlog.append(bytes.clone(), 1, None, state);
        }
        let whole = [&delete[..], &record, &delete].concat();
        let masked = commands::without_stream_state(&whole);
        for from in 0..whole.len() {
            assert_eq!(read(100 + from as u64, true), (whole[from..].to_vec(), false));
            assert_eq!(read(100 + from as u64, false), (masked[from..].to_vec(), from < delete.len() + record.len()));
        }
        backlog.append(delete, 2, None, state(false));
        assert!(read(100, true).1);
    }

    #[test]
    fn a_slow_consumer_is_cut_off_and_retains_nothing() {
        let backlog = backlog();
        backlog.set_retained_bytes(1000);
        let slow = FeedConsumer::at_end(&backlog);
        slow.limit(100_000);
        for number in 0..20 {
            backlog.append(vec![0; 10_000], number, None, None);
        }
        assert_eq!((all(&slow), slow.behind()), (Err(CutOff::TooSlow), Err(CutOff::TooSlow)));
        assert!(backlog.state().start > 100);
    }
}
