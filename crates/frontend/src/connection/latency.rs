//! Measures the latency that a client sees: from the socket read that completes its commands until their replies are
//! written. All commands of a pipeline get the time of the whole pipeline.

use tokio::time::Instant;

use super::Connection;

/// The beginning of the commands that have no replies yet.
#[derive(Clone, Copy)]
pub(super) struct Arrival {
    at: Instant,
    /// The client's count of commands at that time.
    commands: u64,
}

impl Connection {
    /// Begins a measurement.
    pub(super) fn arrival(&self) -> Arrival {
        Arrival { at: Instant::now(), commands: self.session.client.traffic.commands.get() }
    }

    /// Records the latency of the commands since `arrival`. The proxy measures the commands of a backend connection.
    pub(super) fn record_latency(&self, arrival: Arrival) {
        let count = self.session.client.traffic.commands.get() - arrival.commands;
        if count > 0 && !self.session.client.is_backend() {
            self.counts().latency.record(arrival.at.elapsed(), count);
        }
    }
}
