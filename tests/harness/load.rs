//! Clients that write unique values without pause and remember which writes were acknowledged.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::{Client, wire};

/// How long a writer waits for a reply before it tries another connection.
const REPLY_WITHIN: Duration = Duration::from_millis(1000);

/// How long a writer waits after it was refused.
const AGAIN_AFTER: Duration = Duration::from_millis(10);

/// Several writers. Each sets keys `name-writer-number`, never the same one twice.
pub(crate) struct Load {
    stop: Arc<AtomicBool>,
    writers: Vec<JoinHandle<()>>,
    book: Arc<Mutex<Book>>,
}

/// The results of a load.
#[derive(Default)]
pub(crate) struct Book {
    /// Keys whose write got the reply OK.
    pub(crate) acknowledged: BTreeSet<String>,
    /// The times of the acknowledged writes, in order.
    pub(crate) times: Vec<Instant>,
    /// Keys whose write got a definite error: they must not exist. (DESIGN: a definite error did not and will not
    /// happen.)
    pub(crate) refused: BTreeSet<String>,
}

impl Load {
    /// Starts `count` writers. Each tries one port after another until one takes its writes. `name` makes their keys
    /// unique.
    pub(crate) fn start(name: &str, ports: &[u16], count: usize) -> Self {
        let (stop, book) = (Arc::new(AtomicBool::new(false)), Arc::new(Mutex::new(Book::default())));
        let writers = (0..count).map(|writer| {
            let (stop, book) = (Arc::clone(&stop), Arc::clone(&book));
            let (ports, prefix) = (ports.to_vec(), format!("{name}-{writer}"));
            std::thread::spawn(move || write_until(&stop, &book, &ports, &prefix))
        });
        Self { writers: writers.collect(), stop, book }
    }

    /// How many writes were acknowledged.
    pub(crate) fn acknowledged(&self) -> usize {
        self.book.lock().expect("writers do not panic").acknowledged.len()
    }

    /// When the last write was acknowledged.
    pub(crate) fn last(&self) -> Option<Instant> {
        self.book.lock().expect("writers do not panic").times.last().copied()
    }

    /// Stops the writers and returns the results.
    pub(crate) fn finish(mut self) -> Book {
        self.stop.store(true, Ordering::Relaxed);
        for writer in self.writers.drain(..) {
            writer.join().expect("writers do not panic");
        }
        std::mem::take(&mut *self.book.lock().expect("writers do not panic"))
    }
}

impl Drop for Load {
    /// The writers of a failed test must not run on beside the other tests of the process.
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

impl Book {
    /// The longest time without an acknowledged write.
    pub(crate) fn gap(&self) -> Duration {
        self.times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// Fails unless every acknowledged key exists with its value, and no refused one does.
    ///
    /// Only a value or nil says whether a key exists. Any other reply, such as a redirection, fails the check with a
    /// message of its own, and never counts as a lost write.
    pub(crate) fn check(&self, client: &mut Client) {
        let (mut lost, mut undead, mut unread) = (Vec::new(), Vec::new(), Vec::new());
        for key in self.acknowledged.iter().chain(&self.refused) {
            match (client.call(&[b"GET", key.as_bytes()]), self.acknowledged.contains(key)) {
                (wire::Value::Bulk(value), true) if value == key.as_bytes() => (),
                (wire::Value::Null, false) => (),
                (reply @ (wire::Value::Bulk(_) | wire::Value::Null), true) => lost.push((key, reply)),
                (wire::Value::Bulk(_), false) => undead.push(key),
                (reply, _) => unread.push((key, reply)),
            }
        }
        assert!(
            lost.is_empty(),
            "of {} acknowledged writes {} are lost: {lost:?}",
            self.acknowledged.len(),
            lost.len()
        );
        assert!(undead.is_empty(), "{} refused writes happened: {undead:?}", undead.len());
        assert!(unread.is_empty(), "{} keys could not be read, so they are unchecked: {unread:?}", unread.len());
    }
}

fn write_until(stop: &AtomicBool, book: &Mutex<Book>, ports: &[u16], prefix: &str) {
    let (mut at, mut number) = (0, 0);
    while !stop.load(Ordering::Relaxed) {
        let Ok(mut client) = Client::try_connect(wire::local(ports[at % ports.len()]), REPLY_WITHIN) else {
            at += 1;
            std::thread::sleep(AGAIN_AFTER);
            continue;
        };
        while !stop.load(Ordering::Relaxed) {
            number += 1;
            let key = format!("{prefix}-{number}");
            match client.try_call(&[b"SET", key.as_bytes(), key.as_bytes()]) {
                Ok(reply) if reply == wire::Value::ok() => {
                    let mut book = book.lock().expect("writers do not panic");
                    book.acknowledged.insert(key);
                    book.times.push(Instant::now());
                }
                Ok(reply) if reply.is_error("UNCERTAIN") => (),
                Ok(_) => {
                    book.lock().expect("writers do not panic").refused.insert(key);
                    at += 1;
                    std::thread::sleep(AGAIN_AFTER);
                    break;
                }
                // The outcome is unknown: the write may have been done and only the reply lost.
                Err(_) => {
                    at += 1;
                    break;
                }
            }
        }
    }
}
