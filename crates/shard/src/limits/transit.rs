//! Bounds the sum of the large requests and replies that pass through a node for the proxy, and of the results of its
//! queries. Each has a limit of its own, but many are under way at once, and each has several copies that no client's
//! buffer counts.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::node_memory::NodeMemory;

/// The replies of one direction may take this fraction of the memory for replies.
const SHARE: u64 = 6;
/// The fraction for the only request of a proxy, which collects the replies of several masters.
const LONE_INCOMING_SHARE: u64 = 4;
/// A single request may always take this much, like the replies of any client.
const LONE_BYTES_MIN: u64 = 4 << 20;

/// The directions count apart, so that one request does not compete with itself.
#[derive(Clone, Copy)]
pub enum Transit {
    /// From a master of this node to a proxy.
    Outgoing,
    /// From a master to the proxy of this node.
    Incoming,
    /// From the data of this node into the result of a query.
    Query,
    /// Commands from the proxy of this node to the masters.
    Commands,
    /// The replies that a master of this node collects for a proxy. They exist already, so they are only counted.
    Collected,
}

impl NodeMemory {
    /// Whether proxies must fetch replies before this node builds more for them. One reply alone never causes that.
    #[inline]
    pub fn is_congested(&self) -> bool {
        let bytes = self.transit_bytes[Transit::Collected as usize].load(Relaxed);
        bytes > 0 && bytes > (self.reply_bytes() / 2).max(2 * LONE_BYTES_MIN)
    }
}

/// The replies of one request, which count until this is dropped.
pub struct TransitClaim {
    node: Arc<NodeMemory>,
    direction: Transit,
    bytes: u64,
    /// The limit of this request if it is the only one. It is set when the claim begins to count.
    bytes_max: u64,
    is_refused: bool,
}

impl TransitClaim {
    /// A claim up to this size is neither counted nor refused.
    pub const SMALL_BYTES: u64 = 256 << 10;

    /// Creates an empty claim.
    pub fn new(node: &Arc<NodeMemory>, direction: Transit) -> Self {
        Self { node: Arc::clone(node), direction, bytes: 0, bytes_max: 0, is_refused: false }
    }

    /// Adds replies. Returns false, now and later, if the node has no room for them.
    pub fn grow(&mut self, bytes: usize) -> bool {
        let counted_before = self.counted_bytes();
        self.bytes += bytes as u64;
        if self.counted_bytes() == 0 {
            return true;
        }
        let all_bytes = &self.node.transit_bytes[self.direction as usize];
        let others_bytes = all_bytes.fetch_add(self.counted_bytes() - counted_before, Relaxed) - counted_before;
        // The node's limit may have fallen since the last measurement.
        let must_measure =
            others_bytes + counted_before <= LONE_BYTES_MIN && others_bytes + self.bytes > LONE_BYTES_MIN;
        if must_measure {
            self.node.measure();
        }
        if must_measure || counted_before == 0 {
            self.bytes_max = match self.direction {
                // The connection has checked the memory while it received or built them.
                Transit::Commands | Transit::Collected => u64::MAX,
                Transit::Incoming => (self.node.reply_bytes() / LONE_INCOMING_SHARE).max(LONE_BYTES_MIN),
                Transit::Outgoing | Transit::Query => (self.node.reply_bytes() / SHARE).max(LONE_BYTES_MIN),
            };
        }
        self.is_refused |= others_bytes > 0 && others_bytes + self.bytes > self.node.reply_bytes() / SHARE;
        self.is_refused |= self.bytes > self.bytes_max;
        !self.is_refused
    }

    /// As [`Self::grow`], up to this size. A claim never shrinks.
    pub fn grow_to(&mut self, bytes: usize) -> bool {
        match (bytes as u64).checked_sub(self.bytes) {
            Some(more @ 1..) => self.grow(more as usize),
            _ => !self.is_refused,
        }
    }

    /// This claim's part of the node's sum.
    const fn counted_bytes(&self) -> u64 {
        if self.bytes > Self::SMALL_BYTES { self.bytes } else { 0 }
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
        if self.counted_bytes() > 0 {
            self.node.transit_bytes[self.direction as usize].fetch_sub(self.bytes, Relaxed);
        }
    }
}
