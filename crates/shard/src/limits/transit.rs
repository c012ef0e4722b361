//! Bounds the sum of the large replies that pass through a node for the proxy. Each reply has a limit of its own, but many
//! are under way at once, and each is copied several times before a client's output buffer counts it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::headroom::NodeMemory;

/// Replies up to this size are never refused.
const SMALL_BYTES: u64 = 256 << 10;
/// The replies of one direction may take this fraction of the memory for replies.
const SHARE: u64 = 6;
/// The fraction for the only request of a proxy, which collects the replies of several masters.
const LONE_INCOMING_SHARE: u64 = 4;
/// A single request may always take this much, like the replies of any client.
const LONE_BYTES_MIN: u64 = 4 << 20;

/// The two directions count apart, so that one request does not compete with itself.
#[derive(Clone, Copy)]
pub enum Transit {
    /// From a master of this node to a proxy.
    Outgoing,
    /// From a master to the proxy of this node.
    Incoming,
}

/// The replies of one request, which count until this is dropped.
pub struct TransitClaim {
    node: Arc<NodeMemory>,
    direction: Transit,
    bytes: u64,
    /// The limit of this request if it is the only one.
    bytes_max: u64,
    is_refused: bool,
}

impl TransitClaim {
    /// Creates an empty claim.
    pub fn new(node: &Arc<NodeMemory>, direction: Transit) -> Self {
        let share = if matches!(direction, Transit::Incoming) { LONE_INCOMING_SHARE } else { SHARE };
        let bytes_max = (node.reply_bytes() / share).max(LONE_BYTES_MIN);
        Self { node: Arc::clone(node), direction, bytes: 0, bytes_max, is_refused: false }
    }

    /// Adds replies. Returns false, now and later, if the node has no room for them.
    pub fn grow(&mut self, bytes: usize) -> bool {
        let others_bytes =
            self.node.transit_bytes[self.direction as usize].fetch_add(bytes as u64, Relaxed) - self.bytes;
        self.bytes += bytes as u64;
        let is_crowded = self.bytes > SMALL_BYTES && others_bytes > SMALL_BYTES;
        self.is_refused |= is_crowded && others_bytes + self.bytes > self.node.reply_bytes() / SHARE;
        self.is_refused |= self.bytes > self.bytes_max;
        !self.is_refused
    }

    /// Whether [`Self::grow`] has failed.
    pub const fn is_refused(&self) -> bool {
        self.is_refused
    }

    /// Keeps the larger of two claims. A transaction holds its largest step, because it frees most of the others.
    pub fn keep_larger(self, kept: &mut Option<Self>) {
        if !self.is_refused && kept.as_ref().is_none_or(|kept| kept.bytes < self.bytes) {
            *kept = Some(self);
        }
    }
}

impl Drop for TransitClaim {
    fn drop(&mut self) {
        self.node.transit_bytes[self.direction as usize].fetch_sub(self.bytes, Relaxed);
    }
}
