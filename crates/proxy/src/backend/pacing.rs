//! Spaces out the copies of large replies. The backend shares its thread with Raft, so the copies for many proxy clients
//! at once would delay the heartbeats.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// A smaller copy does not wait.
const LARGE_BYTES: usize = 256 << 10;
/// The pause after a large copy. Any timer lets the thread run its other tasks and poll its sockets.
const PAUSE: Duration = Duration::from_millis(1);

/// When the next large copy may begin. This is a time and not a lock, so a stalled request cannot block the others.
#[derive(Default)]
pub(super) struct Pacing(Mutex<Option<Instant>>);

impl Pacing {
    /// Runs `copy`, which moves about this many bytes.
    pub(super) async fn run<T>(&self, bytes: usize, copy: impl FnOnce() -> T) -> T {
        if bytes < LARGE_BYTES {
            return copy();
        }
        while let Some(until) = self.pause_end() {
            sleep_until(until).await;
        }
        let copied = copy();
        *self.0.lock() = Some(Instant::now() + PAUSE);
        copied
    }

    fn pause_end(&self) -> Option<Instant> {
        self.0.lock().filter(|until| *until > Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn large_copies_take_turns() {
        let pacing = Pacing::default();
        let copy = |bytes| pacing.run(bytes, Instant::now);
        let (first, second) = tokio::join!(copy(LARGE_BYTES), copy(LARGE_BYTES));
        assert!(first.max(second) >= first.min(second) + PAUSE);
    }
}
