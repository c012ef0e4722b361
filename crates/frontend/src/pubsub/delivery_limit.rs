//! Bounds the copies of Pub/Sub messages, of which each subscriber gets its own.

use std::cell::Cell;
use std::sync::Arc;

use shard::NodeMemory;

use crate::client::mailbox::Mailbox;

/// An I/O thread measures the process when its copies may have taken `headroom / UNMEASURED_SHARE`.
const UNMEASURED_SHARE: u64 = 16;
/// Smaller copies never cause a measurement, because they fit into the safety margin.
const UNMEASURED_BYTES_MIN: u64 = 256 << 10;

/// The limits for the deliveries of one I/O thread.
pub(super) struct DeliveryLimit {
    /// The limit of one subscriber's pending messages.
    pub(super) bytes_max: usize,
    memory: Arc<NodeMemory>,
    unmeasured_bytes: Cell<u64>,
}

impl DeliveryLimit {
    pub(super) const fn new(memory: Arc<NodeMemory>) -> Self {
        Self { bytes_max: usize::MAX, memory, unmeasured_bytes: Cell::new(0) }
    }

    /// Copies a message into a mailbox. Closes the connection instead if the node has no memory for the copy.
    #[inline]
    pub(super) fn deliver(&self, message: &[u8], mailbox: &Mailbox) {
        if mailbox.is_over_limit() {
            return;
        }
        // A buffer doubles when it grows.
        if self.has_room(2 * message.len() as u64) {
            mailbox.put_message(message, self.bytes_max);
        } else {
            mailbox.lose_messages();
        }
    }

    #[inline]
    fn has_room(&self, bytes: u64) -> bool {
        let sum = self.unmeasured_bytes.get() + bytes;
        if sum <= UNMEASURED_BYTES_MIN || sum <= self.memory.free_bytes() / UNMEASURED_SHARE {
            self.unmeasured_bytes.set(sum);
            return true;
        }
        let fits = self.memory.measure().is_none_or(|sample| sample.spare_bytes() >= bytes.cast_signed());
        if fits {
            self.unmeasured_bytes.set(0);
        }
        fits
    }
}
