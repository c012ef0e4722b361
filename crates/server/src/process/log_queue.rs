//! Passes log lines to a thread that writes them.
//!
//! A write blocks while the disk is busy or nobody reads the pipe. A leader whose Raft thread waits for that sends no
//! heartbeats, and is replaced. So that thread waits only briefly. All others wait until their line is written, so the
//! last line of a process flushes the queue.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// How long the Raft thread waits for its line.
const RAFT_TIMEOUT: Duration = Duration::from_millis(50);
/// While this much is queued, the lines of the Raft thread are dropped and counted.
const QUEUED_BYTES_MAX: usize = 1 << 20;
const STACK_BYTES: usize = 128 << 10;

/// The lines that are not written yet.
#[derive(Default)]
pub(super) struct LogQueue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    lines: Vec<u8>,
    queued_count: u64,
    written_count: u64,
    dropped_count: u64,
    /// The last line for which the Raft thread has waited. Until that is written, it waits for no other.
    awaited_count: u64,
}

impl LogQueue {
    /// Starts the thread that writes to `output`.
    #[expect(clippy::disallowed_methods, reason = "the log belongs to the process, not to the node")]
    pub(super) fn start(mut output: Box<dyn Write + Send>) -> io::Result<Arc<Self>> {
        let queue = Arc::<Self>::default();
        let shared = Arc::clone(&queue);
        thread::Builder::new().name("logging".to_owned()).stack_size(STACK_BYTES).spawn(move || {
            loop {
                shared.write_next(&mut output);
            }
        })?;
        Ok(queue)
    }

    fn write_next(&self, output: &mut dyn Write) {
        let waited = self.changed.wait_while(self.lock(), |state| state.written_count == state.queued_count);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        let mut lines = std::mem::take(&mut state.lines);
        if let dropped @ 1.. = std::mem::take(&mut state.dropped_count) {
            lines.extend(format!("{dropped} lines were dropped while the log was blocked\n").bytes());
        }
        let count = state.queued_count;
        drop(state);
        // There is no place to report an error of the log.
        drop(output.write_all(&lines));
        self.lock().written_count = count;
        self.changed.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Ignore poisoning, because panics are logged too.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let may_block = !raft::inline::holds_raft_lock() || thread::panicking();
        let mut state = self.lock();
        if !may_block && state.lines.len() >= QUEUED_BYTES_MAX {
            state.dropped_count += 1;
            return Ok(line.len());
        }
        state.lines.extend_from_slice(line);
        state.queued_count += 1;
        self.changed.notify_all();
        let count = state.queued_count;
        let is_queued = |state: &mut State| state.written_count < count;
        if may_block {
            drop(self.changed.wait_while(state, is_queued));
        } else if state.written_count >= state.awaited_count {
            state.awaited_count = count;
            drop(self.changed.wait_timeout_while(state, RAFT_TIMEOUT, is_queued));
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
