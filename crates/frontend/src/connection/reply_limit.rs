//! The limit of a client's replies while they are built: here, in apply, or in the proxy.
//!
//! A client that exceeds the limit is closed, as in Valkey. It must get no error, because its writes have happened.

use std::io;
use std::sync::atomic::Ordering;

use shard::REPLY_BYTES_MIN;

use super::Connection;
use super::socket_io::OUTPUT_BYTES_UNCOUNTED;

impl Connection {
    /// How many bytes of replies may be built for the client at once.
    pub(super) fn reply_bytes_max(&self) -> usize {
        self.output_bytes_max().min(self.memory_bytes_max())
    }

    /// What the hard limit of `client-output-buffer-limit` allows.
    fn output_bytes_max(&self) -> usize {
        match usize::try_from(self.output_limit().hard_bytes) {
            Ok(0) | Err(_) => usize::MAX,
            Ok(bytes) => bytes.saturating_add(OUTPUT_BYTES_UNCOUNTED),
        }
    }

    /// What `maxmemory-clients` and the node's free memory allow.
    fn memory_bytes_max(&self) -> usize {
        let free_bytes = self.session.replica.shard.limits.reply_bytes_max();
        // The backend and the proxy make further copies, perhaps both on this node.
        let free_bytes = if self.route.is_backend { (free_bytes / 2).max(REPLY_BYTES_MIN) } else { free_bytes };
        let clients_bytes = self.io.node.clients.limit.limit_bytes.load(Ordering::Relaxed);
        let clients_bytes = usize::try_from(clients_bytes).unwrap_or(usize::MAX).max(REPLY_BYTES_MIN);
        if free_bytes <= clients_bytes || self.session.client.summary.lock().no_evict {
            free_bytes
        } else {
            clients_bytes
        }
    }

    /// Logs and counts a client whose reply was dropped, and makes the error that closes the connection.
    #[cold]
    pub(super) fn over_reply_limit(&mut self) -> io::Error {
        if self.output_bytes_max() <= self.memory_bytes_max() {
            return self.over_output_limit();
        }
        tracing::warn!("Evicting client: {} (its reply exceeds the memory for clients)", self.session.line());
        self.io.node.clients.limit.evicted.fetch_add(1, Ordering::Relaxed);
        self.give_up("the reply exceeds the memory for clients")
    }
}
