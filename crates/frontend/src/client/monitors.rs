//! The clients that have called MONITOR, and what they are sent: a line for each command that any client runs.
//!
//! ```text
//! +1339518083.107412 [0 127.0.0.1:60866] "set" "key" "value"
//! +1339518083.107431 [0 lua] "get" "key"
//! ```
//! Without monitors, a command costs one read of a counter. Otherwise the line goes into each monitor's buffer, from
//! which the monitor's connection takes it. A monitor whose buffer overflows is disconnected, and so are all monitors
//! when the node has no memory for a line.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use commands::{Flags, REDACTED, secrets};
use config::is_secret;
use parking_lot::Mutex;
use resp::Arguments;
use shard::{CallLog, NodeMemory};
use tokio::sync::Notify;

use crate::client::registry::Client;

/// The most bytes that may wait for the connection of a monitor.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// The node's memory is measured whenever the monitors have got this much together.
const MEASURE_EVERY_BYTES: usize = 2 << 20;
/// How often a line is copied on its way to the socket.
const COPIES: usize = 4;

/// The MONITOR clients of this node.
#[derive(Default)]
pub(crate) struct Monitors {
    memory: Arc<NodeMemory>,
    unmeasured_bytes: AtomicUsize,
    count: AtomicUsize,
    list: Mutex<Vec<Arc<Monitor>>>,
}

/// The pending lines for one monitor.
#[derive(Default)]
pub(crate) struct Monitor {
    waiting: Mutex<Waiting>,
    wakeup: Notify,
}

#[derive(Default)]
struct Waiting {
    lines: Vec<u8>,
    has_overflowed: bool,
}

/// A guard that keeps a client registered as a monitor until it is dropped.
pub(crate) struct MonitorGuard {
    all: Arc<Monitors>,
    monitor: Arc<Monitor>,
}

impl Monitors {
    pub(crate) fn new(memory: Arc<NodeMemory>) -> Self {
        Self { memory, ..Self::default() }
    }

    /// Whether there is any monitor.
    pub(crate) fn is_any(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
    }

    /// Adds a monitor.
    pub(crate) fn add(self: &Arc<Self>) -> MonitorGuard {
        let monitor = Arc::new(Monitor::default());
        let mut list = self.list.lock();
        list.push(Arc::clone(&monitor));
        self.count.store(list.len(), Ordering::Relaxed);
        MonitorGuard { all: Arc::clone(self), monitor }
    }

    /// Sends lines to all monitors.
    pub(crate) fn send(&self, line: &[u8]) {
        if line.is_empty() {
            return;
        }
        let list = self.list.lock();
        let has_room = self.has_room(line.len().saturating_mul(list.len()));
        for monitor in list.iter() {
            monitor.waiting.lock().add(line, has_room);
            monitor.wakeup.notify_one();
        }
    }

    /// Called under the lock of `list`.
    fn has_room(&self, bytes: usize) -> bool {
        if self.unmeasured_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes < MEASURE_EVERY_BYTES {
            return true;
        }
        let needed_bytes = self.unmeasured_bytes.swap(0, Ordering::Relaxed).saturating_mul(COPIES);
        self.memory.measure();
        self.memory.has_room_for_buffer(needed_bytes)
    }
}

impl Waiting {
    fn add(&mut self, line: &[u8], has_room: bool) {
        self.has_overflowed |= !has_room || self.lines.len() + line.len() > WAITING_BYTES_MAX;
        if self.has_overflowed {
            self.lines = Vec::new();
        } else {
            self.lines.extend_from_slice(line);
        }
    }
}

impl Monitor {
    /// Takes the pending lines. Returns `None` if the buffer has overflowed.
    pub(crate) fn take(&self) -> Option<Vec<u8>> {
        let mut waiting = self.waiting.lock();
        let lines = std::mem::take(&mut waiting.lines);
        (!waiting.has_overflowed).then_some(lines)
    }

    /// Waits for a line.
    pub(crate) async fn wakeup(&self) {
        self.wakeup.notified().await;
    }
}

impl MonitorGuard {
    pub(crate) const fn monitor(&self) -> &Arc<Monitor> {
        &self.monitor
    }
}

impl Drop for MonitorGuard {
    fn drop(&mut self) {
        let mut list = self.all.list.lock();
        list.retain(|monitor| !Arc::ptr_eq(monitor, &self.monitor));
        self.all.count.store(list.len(), Ordering::Relaxed);
    }
}

/// Formats the MONITOR line for a client's command.
pub(crate) fn client_line(now_us: u64, database: usize, client: &Client, arguments: Arguments<'_>) -> Vec<u8> {
    let kind = if client.is_unix() { "unix:" } else { "" };
    line(now_us, format_args!("{database} {kind}{}", client.address), arguments)
}

/// Formats the MONITOR lines for the commands that scripts have called.
pub(crate) fn script_lines(now_us: u64, calls: &CallLog) -> Vec<u8> {
    let mut lines = Vec::new();
    calls.for_each(|call| {
        if !call.spec.flags.contains(Flags::ADMIN) {
            lines.extend(line(now_us, format_args!("{} lua", call.database), call.arguments));
        }
    });
    lines
}

/// Formats the MONITOR line for a command, with its secrets redacted. `origin` names the database and the sender.
fn line(now_us: u64, origin: fmt::Arguments<'_>, arguments: Arguments<'_>) -> Vec<u8> {
    let mut line = format!("+{}.{:06} [{origin}]", now_us / 1_000_000, now_us % 1_000_000);
    let hidden = secrets(arguments, is_secret);
    for (position, argument) in arguments.iter().enumerate() {
        let shown = if hidden.contains(&position) { REDACTED.as_bytes() } else { argument };
        line.push(' ');
        quote(shown, &mut line);
    }
    line.push_str("\r\n");
    line.into_bytes()
}

/// Writes bytes in double quotes. // redis: sds.c sdscatrepr
fn quote(bytes: &[u8], out: &mut String) {
    out.push('"');
    for &byte in bytes {
        match byte {
            b'"' | b'\\' => out.extend(['\\', char::from(byte)]),
            b'\n' => out.push_str("\\n"),
            b'\r' => out.push_str("\\r"),
            b'\t' => out.push_str("\\t"),
            0x07 => out.push_str("\\a"),
            0x08 => out.push_str("\\b"),
            b' '..=b'~' => out.push(char::from(byte)),
            _ => out.extend(['\\', 'x', hex_digit(byte >> 4), hex_digit(byte & 15)]),
        }
    }
    out.push('"');
}

fn hex_digit(value: u8) -> char {
    char::from(b"0123456789abcdef"[usize::from(value)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_text_is_escaped() {
        let mut out = String::new();
        quote(b"a \x00\xc3\n\r\t\x07\x08\"\\~\x7f", &mut out);
        assert_eq!(out, r#""a \x00\xc3\n\r\t\a\b\"\\~\x7f""#);
    }

    #[test]
    fn a_monitor_that_takes_nothing_holds_little() {
        let monitors = Arc::new(Monitors::default());
        assert!(!monitors.is_any());
        let (slow, quick) = (monitors.add(), monitors.add());
        let line = vec![b'x'; WAITING_BYTES_MAX / 2];
        for _ in 0..3 {
            monitors.send(&line);
            assert_eq!(quick.monitor().take().unwrap().len(), line.len());
        }
        assert_eq!(slow.monitor().take(), None);
        assert_eq!(slow.monitor().waiting.lock().lines.capacity(), 0);
        drop(slow);
        assert!(monitors.is_any());
        drop(quick);
        assert!(!monitors.is_any());
    }
}
