//! How the frontend stops: the request of SHUTDOWN or of a restart, and the signal that closes connections.

use parking_lot::Mutex;
use tokio::sync::watch;

/// Why the process restarts after it has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// The server has discarded its data, and joins the shard of another server.
    Joined,
    /// The other servers of the shard are gone, so this server continues alone with the data that it has.
    Alone,
    /// As [`Self::Alone`], and an operator has given up the other servers for good.
    Recovered,
    /// An operator has requested a restart, to run the binary that is installed now.
    Upgraded,
}

/// The requests to stop the node, and the signal on which the I/O threads close connections.
#[derive(Default)]
pub(crate) struct Shutdown {
    /// Whether all connections have to close.
    is_closing: watch::Sender<bool>,
    /// Whether a client or an operator has asked the node to stop.
    is_requested: watch::Sender<bool>,
    /// Set if the process has to restart after it has stopped.
    pending_restart: Mutex<Option<Restart>>,
}

impl Shutdown {
    /// SHUTDOWN: asks the node to stop.
    pub(crate) fn request(&self) {
        self.is_requested.send_replace(true);
    }

    /// Stops the process, which then restarts with the same flags.
    pub(crate) fn request_restart(&self, restart: Restart) {
        *self.pending_restart.lock() = Some(restart);
        self.request();
    }

    /// Waits until the node is asked to stop.
    pub(crate) async fn requested(&self) {
        // The wait fails only if the sender is dropped, and `self` owns the sender.
        let _ = self.is_requested.subscribe().wait_for(|is_requested| *is_requested).await;
    }

    /// Why the process has to restart after it has stopped; `None` if it only exits.
    pub(crate) fn pending_restart(&self) -> Option<Restart> {
        *self.pending_restart.lock()
    }

    /// Makes all connections close as soon as they have their replies.
    pub(crate) fn close_connections(&self) {
        self.is_closing.send_replace(true);
    }

    /// Wakes the I/O threads, which then check for individual connections that have to close.
    pub(crate) fn wake_io_threads(&self) {
        self.is_closing.send_modify(|_| ());
    }

    /// Returns a receiver of the flag that all connections have to close. [`Self::wake_io_threads`] also wakes that
    /// receiver.
    pub(crate) fn watch_closing(&self) -> watch::Receiver<bool> {
        self.is_closing.subscribe()
    }
}
