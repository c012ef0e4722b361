//! How long a proxy client waits for a shard that makes no progress, and the pauses between two attempts.

use std::cell::Cell;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// The first pause between two attempts. It doubles each time.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// A waiting request checks the timer at least this often.
pub(crate) const CHECK_EVERY: Duration = Duration::from_millis(250);
/// A longer time between two checks means that the proxy itself was paused.
const CHECK_GAP_MAX: Duration = Duration::from_secs(1);

/// The timer of `proxy-timeout` for one batch of commands. It starts again at each sign of a working leader, and does
/// not count the time for which the proxy itself was paused.
pub(crate) struct Patience {
    timeout: Duration,
    until: Cell<Instant>,
    checked: Cell<Instant>,
    pause: Cell<Duration>,
}

impl Patience {
    pub(crate) fn new(timeout: Duration) -> Self {
        let now = Instant::now();
        Self { timeout, until: Cell::new(now + timeout), checked: Cell::new(now), pause: Cell::new(PAUSE_MIN) }
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// When the client gets an error, unless the timer starts again.
    pub(crate) fn until(&self) -> Instant {
        let now = Instant::now();
        let gap = now - self.checked.replace(now);
        if gap > CHECK_GAP_MAX {
            self.until.set(self.until.get() + gap);
        }
        self.until.get()
    }

    pub(crate) fn is_over(&self) -> bool {
        self.until() <= self.checked.get()
    }

    /// Starts the timer again.
    pub(crate) fn restart(&self) {
        let now = Instant::now();
        self.until.set(now + self.timeout);
        self.checked.set(now);
        self.pause.set(PAUSE_MIN);
    }

    /// Waits before the next attempt. The pause ends early if a leader changes.
    pub(crate) async fn pause(&self, mut leaders: watch::Receiver<u64>) {
        let pause = self.pause.replace((self.pause.get() * 2).min(PAUSE_MAX));
        tokio::select! {
            Ok(()) = leaders.changed() => (),
            () = sleep_until(Instant::now() + pause) => (),
        }
    }
}
