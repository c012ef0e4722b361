//! The audit log: who connected, logged in, was refused, and changed what. One JSON object a line.
//!
//! ```text
//! session/record/audit.rs ──> Line ──> AuditTrail ──> a thread of `server` writes the lines
//!                                          └── if full: counts the dropped lines, and the count becomes a line
//! ```
//! No client waits for the writer thread. A line contains neither values nor secrets.
//!
//! The session begins a command's audit line before the command runs, and adds the result once the reply is known.

mod line;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use commands::Spec;
use parking_lot::{Condvar, Mutex};
use resp::Arguments;

use crate::client::registry::Client;
pub use line::Line;

/// The most bytes of lines that may wait to be written.
const WAITING_BYTES_MAX: usize = 8 << 20;

/// The queue of audit lines between the sessions and the thread that writes the audit log.
#[derive(Default)]
pub struct AuditTrail {
    /// `audit-log-file` is set.
    is_on: AtomicBool,
    /// The last attempt to write failed.
    is_failing: AtomicBool,
    /// How many lines were dropped since the start.
    dropped: AtomicU64,
    waiting: Mutex<Waiting>,
    wakeup: Condvar,
}

#[derive(Default)]
struct Waiting {
    lines: Vec<u8>,
    /// How many lines were dropped after the queued ones.
    dropped: u64,
    is_woken: bool,
}

impl AuditTrail {
    /// Whether the audit log is enabled.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Enables or disables the audit log.
    pub fn switch(&self, is_on: bool) {
        self.is_on.store(is_on, Ordering::Relaxed);
    }

    /// Queues a line, or drops it if the queue is full. Never waits for the writer.
    pub fn add(&self, line: Line) {
        if !self.is_on() {
            return;
        }
        let line = line.end();
        let mut waiting = self.waiting.lock();
        // After one dropped line, all lines are dropped until the writer empties the queue. So the count of dropped
        // lines marks a single gap.
        if waiting.dropped > 0 || waiting.lines.len() + line.len() > WAITING_BYTES_MAX {
            waiting.dropped += 1;
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let is_first = waiting.lines.is_empty();
        waiting.lines.extend_from_slice(&line);
        drop(waiting);
        if is_first {
            self.wakeup.notify_one();
        }
    }

    /// Waits until there are lines or [`Self::wake`] is called, at most for `timeout`. Replaces the contents of `lines`
    /// with the waiting lines, and returns how many were dropped after them.
    pub fn take(&self, lines: &mut Vec<u8>, timeout: Duration) -> u64 {
        lines.clear();
        let mut waiting = self.waiting.lock();
        if waiting.lines.is_empty() && !waiting.is_woken {
            self.wakeup.wait_for(&mut waiting, timeout);
        }
        waiting.is_woken = false;
        std::mem::swap(&mut waiting.lines, lines);
        std::mem::take(&mut waiting.dropped)
    }

    /// Waits until [`Self::wake`] is called, at most for `timeout`.
    pub fn wait_for_wake(&self, timeout: Duration) {
        let mut waiting = self.waiting.lock();
        if !waiting.is_woken {
            self.wakeup.wait_while_for(&mut waiting, |waiting| !waiting.is_woken, timeout);
        }
        waiting.is_woken = false;
    }

    /// Wakes the writer thread for a reason other than new lines.
    pub fn wake(&self) {
        self.waiting.lock().is_woken = true;
        self.wakeup.notify_one();
    }

    /// Records whether the last write has failed.
    pub fn set_failing(&self, is_failing: bool) {
        self.is_failing.store(is_failing, Ordering::Relaxed);
    }

    /// Whether the lines cannot be written at the moment.
    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing.load(Ordering::Relaxed)
    }

    /// How many lines were dropped since the start.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }
}

impl Client {
    /// Begins an audit line with this client's id, address and certificate name.
    pub(crate) fn audit_line(&self, now_ms: u64, event: &str) -> Line {
        let line = Line::new(now_ms, event).number("client", self.id).text("address", &self.address);
        line.text_unless_empty("certificate", self.certificate.get().map_or("", String::as_str))
    }
}

/// The names of the keys of a command.
pub(crate) fn names_of_keys<'a>(spec: &Spec, arguments: Arguments<'a>) -> impl Iterator<Item = &'a [u8]> {
    spec.keys(arguments).into_iter().flatten().filter_map(move |position| arguments.get(position))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(trail: &AuditTrail) -> (usize, u64) {
        let mut lines = Vec::new();
        let dropped = trail.take(&mut lines, Duration::ZERO);
        (lines.iter().filter(|&&byte| byte == b'\n').count(), dropped)
    }

    #[test]
    fn lines_that_nobody_writes_are_counted() {
        let trail = AuditTrail::default();
        trail.add(Line::new(0, "off"));
        assert_eq!(taken(&trail), (0, 0));
        trail.switch(true);
        let length = Line::new(0, "x").end().len();
        let fitting = WAITING_BYTES_MAX / length;
        (0..fitting + 3).for_each(|_| trail.add(Line::new(0, "x")));
        assert_eq!((taken(&trail), trail.dropped()), ((fitting, 3), 3));
        trail.add(Line::new(0, "x"));
        assert_eq!((taken(&trail), trail.dropped()), ((1, 0), 3));
    }

    #[test]
    fn who_is_woken_does_not_wait() {
        let trail = AuditTrail::default();
        trail.wake();
        trail.wait_for_wake(Duration::from_secs(3600));
        trail.wake();
        assert_eq!(trail.take(&mut Vec::new(), Duration::from_secs(3600)), 0);
    }
}
