//! Commands of proxy clients wait while the requests and replies of other such clients take the node's memory.

use std::time::Duration;

use crate::session::{Exchange, Next, Session};

/// A command waits at most ten seconds.
const PAUSE: Duration = Duration::from_millis(25);
const WAITS_MAX: u16 = 400;

/// How often the next command has waited.
#[derive(Default)]
pub(crate) struct ProxyTraffic {
    waits: u16,
}

impl ProxyTraffic {
    /// How often the next command has waited in [`Self::wait_for_others`]. The count starts again.
    pub(crate) fn take_waits(&mut self) -> u16 {
        std::mem::take(&mut self.waits)
    }

    /// What the next command waits for. `None` if it has waited too often.
    pub(crate) fn wait_for_others(&mut self, waits: u16, exchange: &Exchange) -> Option<Next> {
        if exchange.must_wait() {
            return Some(Next::Replies);
        }
        (waits < WAITS_MAX).then(|| {
            self.waits = waits + 1;
            Next::Memory(0)
        })
    }

    /// The pause before the next attempt, if the next command waits for other proxy clients.
    pub(super) fn pause(&self) -> Option<Duration> {
        (self.waits > 0).then_some(PAUSE)
    }
}

impl Session {
    /// Checks that the proxy has the memory to forward a command or a transaction of this length. The error says what
    /// to wait for; `None` if the wait is over.
    #[inline]
    pub(crate) fn ask_to_forward(&mut self, bytes: usize, exchange: &mut Exchange) -> Result<(), Option<Next>> {
        let waits = self.limits.proxy_traffic.take_waits();
        match exchange.forward_queue.claim(&self.node.stats.memory, bytes) {
            true => Ok(()),
            false => Err(self.limits.proxy_traffic.wait_for_others(waits, exchange)),
        }
    }
}
