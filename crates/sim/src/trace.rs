//! Hashes everything that happens in a simulation run into one number. The same seed must give the same hash.
//!
//! The hash contains everything that could differ, with its virtual time: what clients sent and received, what reached
//! a disk, what crossed a link, the faults, and the digests of the replicas. On request each event is also printed.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The category of an event. It is included in the trace's hash.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Topic {
    /// A client sent commands or received a reply.
    Client,
    /// A change was given to a disk, or became durable.
    Disk,
    /// A message left or arrived.
    Net,
    /// A planned fault was injected.
    Fault,
    /// A replica was checked.
    Replica,
}

/// Receives one event as a line of text.
pub type Show = fn(&str);

/// A run with more events than this is assumed to loop forever.
const EVENTS_MAX: u64 = 20_000_000;

/// The trace of one run. Clones share it.
#[derive(Clone)]
pub(crate) struct Trace {
    inner: Arc<Mutex<Inner>>,
    /// Set in a run whose hosts spill values. It counts the loads.
    pub(crate) spill_store: Option<Arc<node::SpillToMemory>>,
}

struct Inner {
    start: Instant,
    hash: u64,
    events: u64,
    show: Option<Show>,
}

impl Trace {
    /// Creates an empty trace that begins now.
    pub(crate) fn new(show: Option<Show>) -> Self {
        let inner = Inner { start: Instant::now(), hash: 0xcbf2_9ce4_8422_2325, events: 0, show };
        Self { inner: Arc::new(Mutex::new(inner)), spill_store: None }
    }

    /// Records an event of host or client `who`. `bytes` is its content.
    pub(crate) fn record(&self, topic: Topic, who: usize, what: &str, bytes: &[u8]) {
        let mut inner = self.inner.lock();
        let at = inner.start.elapsed();
        inner.mix(&(topic as u64).to_le_bytes());
        inner.mix(&(who as u64).to_le_bytes());
        inner.mix(&at.as_nanos().to_le_bytes());
        inner.mix(what.as_bytes());
        inner.mix(bytes);
        inner.events += 1;
        assert!(inner.events < EVENTS_MAX, "a run without end");
        if let Some(show) = inner.show {
            show(&format!("{:>12.6} {topic:?} {who} {what} {}", at.as_secs_f64(), BytesPreview(bytes)));
        }
    }

    /// The hash of all events so far.
    pub(crate) fn hash(&self) -> u64 {
        self.inner.lock().hash
    }
}

impl Inner {
    /// Adds bytes to the hash, with FNV-1a over 64-bit words. The length is hashed first, so that field boundaries
    /// affect the hash.
    fn mix(&mut self, bytes: &[u8]) {
        self.mix_word(bytes.len() as u64);
        let (words, rest) = bytes.as_chunks();
        words.iter().for_each(|&word| self.mix_word(u64::from_le_bytes(word)));
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        self.mix_word(u64::from_le_bytes(last));
    }

    fn mix_word(&mut self, word: u64) {
        // The rotation moves the high bits, which differ most after a multiplication, to the place where the next word
        // is added.
        self.hash = ((self.hash ^ word).wrapping_mul(0x0000_0100_0000_01b3)).rotate_left(29);
    }
}

/// Displays the first 200 bytes of a byte string, with escapes.
pub(crate) struct BytesPreview<'a>(pub(crate) &'a [u8]);

impl fmt::Display for BytesPreview<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN_MAX: usize = 200;
        write!(f, "{}", self.0[..self.0.len().min(SHOWN_MAX)].escape_ascii())?;
        if self.0.len() > SHOWN_MAX { write!(f, "… ({} bytes)", self.0.len()) } else { Ok(()) }
    }
}
