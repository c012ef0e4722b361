//! Decides which thread runs the [`Writer`]. That is the log thread, unless the thread of an append may block
//! ([`inline::defer_blocking`]). That thread then writes and syncs by itself, while the disk is quick and the journal
//! has room. Everything that may wait for sled or for free space stays on the log thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use raft::LogChange;
use raft::inline::{self, Blocking};

use crate::queue::Work;
use crate::writer::{Shared, Thread, Writer, now};

/// The disk counts as quick after this many rounds in a row that were no longer than [`QUICK_MAX`].
const QUICK_ROUNDS_MIN: u32 = 16;
const QUICK_MAX: Duration = Duration::from_millis(5);

pub(crate) struct LogThread {
    shared: Arc<Shared>,
    /// `None` once the log is closed. Work is taken and acknowledged under this lock, so both happen in order.
    writer: Mutex<Option<Writer>>,
    quick_rounds: AtomicU32,
}

impl LogThread {
    pub(crate) fn new(writer: Writer) -> Self {
        Self { shared: Arc::clone(&writer.shared), writer: Mutex::new(Some(writer)), quick_rounds: AtomicU32::new(0) }
    }

    /// Works until the queue is closed and empty, and then closes the log.
    pub(crate) fn run(&self) {
        let mut timeout = Some(Duration::ZERO);
        while self.shared.queue.wait(timeout) {
            let mut writer = self.writer.lock();
            let writer = writer.as_mut().expect("only this function closes it");
            let work = if writer.has_postponed_round() { Vec::new() } else { self.shared.queue.take_round() };
            self.round(writer, work, Thread::Log);
            writer.idle_work();
            self.shared.health.record_round(None);
            timeout = writer.timeout();
        }
        self.writer.lock().take().expect("only this function closes it").close();
    }

    /// Queues work. Returns it as an error once the queue is closed.
    pub(crate) fn submit(self: &Arc<Self>, work: Work) -> Result<(), Work> {
        let is_append = matches!(work, Work::Change(_, LogChange::Append(_), _));
        let log = (is_append && self.quick_rounds.load(Relaxed) >= QUICK_ROUNDS_MIN).then(|| Arc::clone(self));
        match log.is_some_and(|log| inline::defer_blocking(move || log.append_inline())) {
            true => self.shared.queue.push_quietly(work),
            false => self.shared.queue.push(work),
        }
    }

    fn append_inline(&self) {
        if let Some(writer) = self.writer.try_lock().as_deref_mut().and_then(Option::as_mut)
            && !writer.has_postponed_round()
            && let Some(work) = self.shared.queue.take_appends(|bytes| writer.disk.has_room_for(bytes))
        {
            self.round(writer, work, Thread::Inline);
            self.shared.health.record_round(None);
        }
        self.shared.queue.maybe_wake();
    }

    fn round(&self, writer: &mut Writer, work: Vec<Work>, thread: Thread) {
        let began = now();
        let writes = !work.iter().all(Work::is_lazy);
        self.shared.health.record_round(Some(began));
        let acknowledge = writer.round(work, thread);
        if writes {
            let count = if now() - began <= QUICK_MAX { self.quick_rounds.load(Relaxed).saturating_add(1) } else { 0 };
            self.quick_rounds.store(count, Relaxed);
        }
        // Under load the next write comes first, and the Raft thread works beside it.
        if self.shared.queue.is_busy() { acknowledge() } else { inline::run(Blocking::Forbidden, acknowledge) }
    }
}
