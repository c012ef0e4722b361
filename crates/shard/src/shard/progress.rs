//! What the apply thread works on, and since when.
//!
//! The thread records its work beforehand, so other threads can name a command that never returns. Only names and
//! client ids are recorded, because arguments may be secret.

use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::Shard;
use crate::limits::flow_control::ApplyPosition;

/// A replica is stalled once a single entry or job has taken this long.
const STALL_MIN_NS: u64 = 5_000_000_000;

/// The progress of a shard's apply.
#[derive(Default)]
pub(crate) struct Progress(Mutex<State>);

#[derive(Default)]
struct State {
    /// The current work of the apply thread.
    work: Option<Work>,
    position: ApplyPosition,
}

#[derive(Clone, Copy)]
struct Work {
    since_ns: u64,
    command: Option<&'static str>,
    client: Option<u64>,
}

/// Why a replica makes no progress.
#[derive(Default)]
pub struct Stall {
    /// For how long, in whole seconds.
    pub seconds: u64,
    /// The name of the running command. Empty if there is none, as when apply waits for a slow read.
    pub command: String,
    /// The command's client, as `id=7 addr=10.0.0.1:50312`. Empty if another node has accepted the command.
    pub client: String,
}

impl Progress {
    /// Records the command that runs next.
    pub(crate) fn record_command(&self, name: &'static str, client: Option<u64>) {
        let mut state = self.0.lock();
        state.position.step_count += 1;
        if let Some(work) = &mut state.work {
            work.command = Some(name);
            work.client = client;
        }
    }

    /// Records that no command runs.
    pub(crate) fn forget_command(&self) {
        if let Some(work) = &mut self.0.lock().work {
            work.command = None;
            work.client = None;
        }
    }

    /// Records that the next entry of a job begins.
    pub(crate) fn record_entry(&self, index: u64, bytes: usize, now_ns: impl FnOnce() -> u64) {
        let mut state = self.0.lock();
        state.position.index = index;
        state.position.entry_bytes += bytes as u64;
        state.position.step_count += 1;
        if let Some(work) = &mut state.work {
            *work = Work { since_ns: now_ns(), command: None, client: None };
        }
    }

    pub(super) fn is_working(&self) -> bool {
        self.0.lock().work.is_some()
    }

    pub(crate) fn position(&self) -> ApplyPosition {
        self.0.lock().position
    }
}

impl Shard {
    /// The apply thread calls this before a job, without the data lock.
    pub(crate) fn begin_work(&self, now_ns: u64) {
        self.maybe_measure_usage(now_ns);
        self.applied.progress.0.lock().work = Some(Work { since_ns: now_ns, command: None, client: None });
    }

    /// The apply thread calls this after a job, without the data lock.
    pub(crate) fn end_work(&self) {
        self.applied.progress.0.lock().work = None;
        self.retry_lock_waiters();
        self.data.yield_to_readers();
    }

    /// Repeats the calls that have not got the lock.
    pub(crate) fn retry_lock_waiters(&self) {
        if self.data.renews_interest.load(Ordering::Acquire) {
            self.renew_interest();
        }
        if self.data.retries_blocked.swap(false, Ordering::Relaxed) {
            self.retry_servable_blocked();
        }
    }

    /// For how long apply has waited for a slow read, or has done other work than a command; 0 if it does neither. A slow
    /// command delays all replicas alike, but this delay is the replica's own.
    pub fn held_up_ns(&self, now_ns: u64) -> u64 {
        let work = self.applied.progress.0.lock().work.filter(|work| work.command.is_none());
        work.map_or(0, |work| now_ns.saturating_sub(work.since_ns))
    }

    /// Why this replica makes no progress; `None` if it does, or has nothing to do.
    pub fn stall(&self, now_ns: u64) -> Option<Stall> {
        let work = self.applied.progress.0.lock().work?;
        let passed_ns = now_ns.saturating_sub(work.since_ns);
        let describe = |id| match self.stats.node.client_address(id) {
            address if address.is_empty() => format!("id={id}"),
            address => format!("id={id} addr={address}"),
        };
        (passed_ns >= STALL_MIN_NS).then(|| Stall {
            seconds: passed_ns / 1_000_000_000,
            command: work.command.unwrap_or_default().replace('|', " "),
            client: work.client.map(describe).unwrap_or_default(),
        })
    }
}
