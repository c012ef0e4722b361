//! Runs an exchange with other nodes only while clients need it.
//!
//! A command calls [`Demand::request`], and waits while that returns false. The exchange then starts. It stops once it
//! has had no request and no client for a while.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::sleep;

/// The longest time that commands wait for an exchange to start.
const START_WITHIN: Duration = Duration::from_secs(2);
/// An exchange runs for at least this long after a request.
const LINGER: Duration = Duration::from_secs(10);

/// Whether clients need an exchange, and whether it runs.
#[derive(Default)]
pub(crate) struct Demand {
    is_requested: AtomicBool,
    is_ready: AtomicBool,
    requested: Notify,
}

impl Demand {
    /// Asks for the exchange. Returns whether it has started, or has had enough time to start.
    pub(crate) fn request(&self) -> bool {
        // Write only if the flag changes, so that I/O threads share its cache line.
        if !self.is_requested.load(Ordering::SeqCst) {
            self.is_requested.store(true, Ordering::SeqCst);
            self.requested.notify_one();
        }
        self.is_ready.load(Ordering::SeqCst)
    }

    /// Lets the waiting commands run. The exchange calls this when it has started.
    pub(crate) fn set_ready(&self) {
        self.is_ready.store(true, Ordering::SeqCst);
    }

    /// Runs `exchange` whenever it is requested, forever. It is not stopped while `has_clients` returns true.
    pub(crate) async fn serve(&self, has_clients: impl Fn() -> bool, exchange: impl AsyncFn()) {
        loop {
            while !self.is_requested.load(Ordering::SeqCst) {
                self.requested.notified().await;
            }
            tokio::select! {
                biased;
                () = self.until_unused(&has_clients) => (),
                () = exchange() => (),
            }
        }
    }

    async fn until_unused(&self, has_clients: impl Fn() -> bool) {
        sleep(START_WITHIN).await;
        loop {
            self.set_ready();
            self.is_requested.store(false, Ordering::SeqCst);
            sleep(LINGER).await;
            if !has_clients() && !self.is_requested.load(Ordering::SeqCst) {
                // Check again AFTER clearing the flag: a request that has just found the exchange ready relies on it.
                self.is_ready.store(false, Ordering::SeqCst);
                if !self.is_requested.load(Ordering::SeqCst) {
                    return;
                }
            }
        }
    }
}
