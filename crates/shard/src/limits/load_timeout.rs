//! `cold-load-timeout`: ends a write, transaction or script that takes too long to load cold values.
//!
//! Apply cannot refuse a command, and the shard's other writes wait for it. So the leader first runs such a write on
//! private copies of its keys, with a [`LoadTimer`]. The way back of a cold value has no errors, so a load that is too late
//! unwinds to that timer. The caller then drops the copies.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use raft::{Clock as _, DynClock};

/// So many loads are never refused, however slow the disk is.
const FREE_LOAD_COUNT: u64 = 16;

/// The time that one write, transaction or script has spent in commands that load, each from its first load on.
#[derive(Clone, Copy, Default)]
pub struct LoadTimer {
    /// 0 means no limit.
    timeout_ns: u64,
    spent_ns: u64,
    load_count: u64,
}

/// A command was ended in the middle. The keyspace on which it ran may be half changed.
#[derive(Debug, PartialEq, Eq)]
pub struct LoadTimedOut;

impl LoadTimedOut {
    /// The error for the client.
    pub const ERROR: &str = "ERR The command would block its shard for too long while it loads cold values, so nothing \
        was changed: split it into smaller ones, or raise cold-load-timeout";
}

struct Running {
    timer: LoadTimer,
    clock: DynClock,
    first_load_ns: Option<u64>,
}

thread_local! {
    static RUNNING: RefCell<Option<Running>> = const { RefCell::new(None) };
}

impl LoadTimer {
    /// A timeout of zero means no limit.
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { timeout_ns: u64::try_from(timeout.as_nanos()).unwrap_or(u64::MAX), ..Self::default() }
    }

    /// Runs one command.
    ///
    /// # Errors
    /// If it wants to load a value after the timeout.
    #[inline]
    pub fn run<T>(&mut self, clock: &DynClock, command: impl FnOnce() -> T) -> Result<T, LoadTimedOut> {
        if self.timeout_ns == 0 {
            return Ok(command());
        }
        RUNNING.set(Some(Running { timer: *self, clock: clock.clone(), first_load_ns: None }));
        let result = catch_unwind(AssertUnwindSafe(command));
        if let Some(running) = RUNNING.take() {
            *self = Self { spent_ns: running.spent_ns(), ..running.timer };
        }
        result.map_err(|payload| *payload.downcast().unwrap_or_else(|panic| resume_unwind(panic)))
    }
}

impl Running {
    fn spent_ns(&self) -> u64 {
        self.timer.spent_ns
            + self.first_load_ns.map_or(0, |first_ns| self.clock.monotonic_ns().saturating_sub(first_ns))
    }

    /// Counts a load, and returns whether it is too late.
    fn count_load(&mut self) -> bool {
        self.first_load_ns.get_or_insert_with(|| self.clock.monotonic_ns());
        self.timer.load_count += 1;
        self.timer.load_count > FREE_LOAD_COUNT && self.spent_ns() > self.timer.timeout_ns
    }
}

/// A store calls this before each read, while it holds no lock. It unwinds if a [`LoadTimer`] of this thread has run out.
pub fn check_load_timeout() {
    // Take the timer, because a destructor that loads a value must not unwind again.
    if RUNNING.with_borrow_mut(|running| running.take_if(Running::count_load)).is_some() {
        resume_unwind(Box::new(LoadTimedOut));
    }
}
