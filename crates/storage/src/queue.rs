//! The queue of the log thread, and how that thread sleeps.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use raft::{Done, GroupId, LogChange, LogId};
use tokio::sync::oneshot;

use crate::trial::CopyRequest;

/// The most bytes of entries that the log thread writes in one round (one journal record and one sync); a single larger
/// change is still taken. The limit bounds how long a vote waits for its sync.
const ROUND_BYTES_MAX: usize = 1 << 20;

/// The most changes that the log thread takes from the queue at once.
pub(crate) const ROUND_CHANGES_MAX: usize = 4096;

/// One task for the log thread. Tasks are done in order.
pub(crate) enum Work {
    /// A change of a group's log.
    Change(GroupId, LogChange, Done),
    /// Records that a snapshot up to this log id is complete.
    Snapshot(GroupId, LogId),
    /// Writes the file `marks` anew, and continues the journal in another segment. Only a start reads them, so their
    /// damage would otherwise stay hidden.
    Refresh,
    /// Looks for segments of the journal that another program has added, truncated, replaced or deleted.
    CheckSegments,
    /// Stop relying on the journal's records, because another program has overwritten some.
    RepairJournal,
    /// Opens sled again if one of its own threads has found the disk full.
    CheckSled,
    /// Passes the request on to the thread `sled`.
    CopySled(CopyRequest),
    /// Completes when everything queued before it is visible to readers.
    Barrier(oneshot::Sender<io::Result<()>>),
}

impl Work {
    fn bytes(&self) -> usize {
        match self {
            Self::Change(_, LogChange::Append(entries), _) => entries.iter().map(|entry| entry.bytes.len()).sum(),
            _ => 0,
        }
    }

    /// Whether this work can wait for the log thread's next wake-up, if that comes soon anyway.
    pub(crate) fn is_lazy(&self) -> bool {
        matches!(self, Self::Change(_, LogChange::Committed(_), _) | Self::Snapshot(..))
    }
}

/// Whether the log thread is awake, sleeps with a timeout, or sleeps until it is woken.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sleep {
    Awake,
    /// The thread sleeps with a timeout, so it soon wakes by itself.
    Nap,
    Deep,
}

struct QueueState {
    work: VecDeque<Work>,
    sleep: Sleep,
    closing: bool,
}

/// The queue. Only the holder of the writer takes work from it. Its length is limited by the callers: `raft` sends only a few appends
/// ahead.
pub(crate) struct Queue {
    state: Mutex<QueueState>,
    wake: Condvar,
}

impl Queue {
    pub(crate) fn new() -> Self {
        let state = QueueState { work: VecDeque::new(), sleep: Sleep::Awake, closing: false };
        Self { state: Mutex::new(state), wake: Condvar::new() }
    }

    /// Adds work. Returns the work as an error once the queue is closed.
    pub(crate) fn push(&self, work: Work) -> Result<(), Work> {
        self.push_quietly(work).map(|()| self.maybe_wake())
    }

    /// Adds work that the caller is going to do itself. It must call [`Self::maybe_wake`] afterwards.
    pub(crate) fn push_quietly(&self, work: Work) -> Result<(), Work> {
        let mut state = self.state.lock();
        if state.closing {
            return Err(work);
        }
        state.work.push_back(work);
        Ok(())
    }

    /// Wakes the log thread if the queued work cannot wait.
    pub(crate) fn maybe_wake(&self) {
        let mut state = self.state.lock();
        let wake = match state.sleep {
            Sleep::Awake => false,
            Sleep::Nap => !state.work.iter().rev().all(Work::is_lazy),
            Sleep::Deep => !state.work.is_empty(),
        };
        if wake {
            state.sleep = Sleep::Awake;
            drop(state);
            self.wake.notify_one();
        }
    }

    /// Whether the queue has work that cannot wait.
    pub(crate) fn is_busy(&self) -> bool {
        !self.state.lock().work.iter().all(Work::is_lazy)
    }

    /// Refuses further work. The log thread ends after the work that is already queued.
    pub(crate) fn close(&self) {
        self.state.lock().closing = true;
        self.wake.notify_one();
    }

    /// Sleeps until there is work, for at most `timeout` (`None`: without limit). Returns false when the queue is closed
    /// and empty.
    pub(crate) fn wait(&self, timeout: Option<Duration>) -> bool {
        let mut state = self.state.lock();
        match timeout {
            _ if state.closing => (),
            Some(timeout) if !timeout.is_zero() && state.work.iter().all(Work::is_lazy) => {
                state.sleep = Sleep::Nap;
                self.wake.wait_for(&mut state, timeout);
            }
            None if state.work.is_empty() => {
                state.sleep = Sleep::Deep;
                self.wake.wait_while(&mut state, |state| state.sleep == Sleep::Deep && !state.closing);
            }
            _ => (),
        }
        state.sleep = Sleep::Awake;
        !state.closing || !state.work.is_empty()
    }

    /// Takes all work if it is only appends, and `accepts` their length. The log thread must be about to wake by itself,
    /// because it does the background work that follows.
    pub(crate) fn take_appends(&self, accepts: impl FnOnce(usize) -> bool) -> Option<Vec<Work>> {
        let mut state = self.state.lock();
        let is_append =
            |work: &Work| matches!(work, Work::Change(_, LogChange::Append(_) | LogChange::Committed(_), _));
        let bytes = state.work.iter().map(Work::bytes).sum();
        (state.sleep == Sleep::Nap && state.work.iter().all(is_append) && bytes <= ROUND_BYTES_MAX && accepts(bytes))
            .then(|| state.work.drain(..).collect())
    }

    /// Takes the work for one round, which may be none.
    pub(crate) fn take_round(&self) -> Vec<Work> {
        let mut state = self.state.lock();
        let (mut bytes, mut count) = (0, 0);
        while count < ROUND_CHANGES_MAX
            && let Some(work) = state.work.get(count)
        {
            bytes += work.bytes();
            if count > 0 && bytes > ROUND_BYTES_MAX {
                break;
            }
            count += 1;
        }
        state.work.drain(..count).collect()
    }
}
