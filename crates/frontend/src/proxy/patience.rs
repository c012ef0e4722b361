//! How long a proxy client waits for a shard that makes no progress, and the pauses between two attempts.

use std::cell::Cell;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// The first pause between two attempts. It doubles each time.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The timer of `proxy-timeout` for one batch of commands. It starts again at each sign of a working leader.
pub(crate) struct Patience {
    timeout: Duration,
    until: Cell<Instant>,
    pause: Cell<Duration>,
}

impl Patience {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { timeout, until: Cell::new(Instant::now() + timeout), pause: Cell::new(PAUSE_MIN) }
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// When the client gets an error, unless the timer starts again.
    pub(crate) fn until(&self) -> Instant {
        self.until.get()
    }

    pub(crate) fn is_over(&self) -> bool {
        Instant::now() >= self.until.get()
    }

    /// Starts the timer again.
    pub(crate) fn restart(&self) {
        self.until.set(self.until.get().max(Instant::now() + self.timeout));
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
