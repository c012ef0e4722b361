//! How replies return to connections: each I/O thread has an inbox and is woken once for each batch.
//!
//! Apply writes all replies of an entry for one I/O thread into one buffer, a [`Delivery`]. The I/O thread gives each
//! connection its slice. An inbox needs no size limit, because a connection reads no further commands while its replies
//! are outstanding.

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::changes::Gate;
use crate::pubsub::message::PubSubMessage;
use crate::route::Route;
use crate::staged::Staged;
use crate::transaction::KeySet;

/// The replies of one entry for the connections of one I/O thread.
#[derive(Default)]
pub struct Delivery {
    /// The encoded replies, one connection's after the other.
    pub bytes: Vec<u8>,
    /// The slices of `bytes`: each has a connection and the end offset of its replies. A slice begins where the
    /// previous one ends.
    pub parts: Vec<(Route, usize)>,
    /// Connections whose client is blocked now. Their replies come later.
    pub blocked: Vec<Route>,
    /// Connections with a reply that was dropped, because it exceeded their limit.
    pub overflowed: Vec<Route>,
    /// The commands that have not run because a key was locked. They follow the replies of their connection.
    pub returned: Vec<(Route, Box<Returned>)>,
    /// The Pub/Sub messages that scripts of these connections have published, in order. They are sent before the
    /// replies.
    pub published: Vec<PubSubMessage>,
    /// The connections whose scripts have published.
    pub publishers: Vec<Route>,
    /// The shard's applied index when it sent these replies; 0 if the replies do not come from applying an entry.
    pub index: u64,
    /// Delays the replies until the messages that their commands caused, such as cache invalidations, are written.
    pub(crate) gate: Option<Gate>,
}

/// Commands that apply returns to their connection, which must submit them again.
pub struct Returned {
    /// The commands, in their order.
    pub staged: Staged,
    /// The keys that the first command waits for, if it has found one of them locked.
    pub locked: Option<KeySet>,
}

impl Delivery {
    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.blocked.is_empty()
    }

    /// Adds a reply.
    pub(crate) fn add(&mut self, route: Route, reply: &[u8]) {
        self.bytes.extend_from_slice(reply);
        self.parts.push((route, self.bytes.len()));
    }
}

/// The deliveries that wait for one I/O thread.
#[derive(Default)]
pub struct Inbox {
    queue: Mutex<Vec<Delivery>>,
    arrived: Notify,
}

impl Inbox {
    /// Adds a delivery and wakes the I/O thread.
    pub(crate) fn deliver(&self, delivery: Delivery) {
        let mut queue = self.queue.lock();
        queue.push(delivery);
        let first = queue.len() == 1;
        drop(queue);
        if first {
            self.arrived.notify_one();
        }
    }

    /// Drains the inbox and returns its replies as text, for tests.
    #[cfg(test)]
    pub(crate) fn take(&self) -> String {
        let deliveries = std::mem::take(&mut *self.queue.lock());
        deliveries.iter().map(|delivery| String::from_utf8_lossy(&delivery.bytes).into_owned()).collect()
    }

    /// Drains the inbox and returns the commands that have not run, for tests.
    #[cfg(test)]
    pub(crate) fn take_returned(&self) -> Vec<Staged> {
        self.queue
            .lock()
            .drain(..)
            .flat_map(|delivery| delivery.returned)
            .map(|(_, returned)| returned.staged)
            .collect()
    }

    /// Passes each arriving delivery to `hand_out`, and never returns. Runs as a task of the I/O thread.
    pub async fn distribute(&self, hand_out: impl Fn(Delivery)) {
        let mut taken = Vec::new();
        loop {
            self.arrived.notified().await;
            std::mem::swap(&mut *self.queue.lock(), &mut taken);
            for mut delivery in taken.drain(..) {
                if let Some(gate) = delivery.gate.take() {
                    gate.opened().await;
                }
                hand_out(delivery);
            }
        }
    }
}
