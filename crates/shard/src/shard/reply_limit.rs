//! Limits the replies that apply builds.
//!
//! A command whose reply is too large runs to its end. A placeholder takes the place of the reply, and the connection
//! closes. Limits differ between replicas, so nothing that is replicated may depend on them.
//!
//! That would lose what a pop has removed. So the leader evaluates a pop whose reply may not fit, and refuses it if the
//! reply does not. Blocked pops of long elements are served a few at a time (`batch/placing.rs`).

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use commands::{Flags, Group, Spec};
use resp::{Arguments, Mark, Reply};

use crate::blocked::PopLimit;
use crate::exactly_once::marker::Marker;
use crate::route::Route;
use crate::shard::{Limits, Shard};

/// The placeholder for the reply to a command that has run. The audit log sees it, but the client is closed instead.
pub const REPLY_DROPPED: &str = "UNCERTAIN the reply exceeds the limits of the client";

/// Every command has this much room, so that a marker, a null or an error code is always recognized.
pub(crate) const SHORT_REPLY_BYTES: usize = 1024;

/// A lack of memory drops replies of less than this size only if many are built at once.
pub const REPLY_BYTES_MIN: usize = 4 << 20;

/// Replies may take the free memory divided by this number. Their buffer doubles as it grows, and is copied.
const FREE_MEMORY_DIVISOR: u64 = 3;

/// A reply may be twice as long as the stored elements, and the proxy gets half of the limit.
const POPPED_FACTOR: usize = 4;
/// A pop is expected to share the memory for replies with this many pops of other clients.
const CONCURRENT_POPS: usize = 16;

/// About the longest element or string that a replica has had. It is not replicated, and never falls.
#[derive(Default)]
pub(crate) struct LongestElement(AtomicUsize);

impl LongestElement {
    /// Any element counts as this long. That covers its framing, and spares short commands a look at their arguments.
    const BYTES_MIN: usize = 256;

    #[inline]
    fn bytes(&self) -> usize {
        self.0.load(Relaxed).max(Self::BYTES_MIN)
    }

    pub(crate) fn record(&self, bytes: usize) {
        self.0.fetch_max(bytes, Relaxed);
    }

    /// Records the arguments of a write. Those of a stream's command may together be one entry.
    #[inline]
    pub(crate) fn record_arguments(&self, spec: &Spec, arguments: Arguments<'_>) {
        let length = arguments.raw().len();
        if length > self.bytes() && spec.flags.contains(Flags::DENYOOM) {
            let longest = || arguments.iter().map(<[u8]>::len).max().unwrap_or(0);
            // The whole length also keeps the next such command from coming here.
            let is_one_element = arguments.len() <= 3 || commands::group_of(spec) == Group::Stream;
            self.record(if is_one_element { length } else { longest() });
        }
    }
}

impl Shard {
    /// Whether the node may lack the memory for the reply to a pop, if `earlier_count` commands of its
    /// client share that memory.
    #[inline]
    pub fn may_lose_popped(&self, spec: &Spec, arguments: Arguments<'_>, earlier_count: usize) -> bool {
        self.may_exceed_replies(usize::MAX)
            && self.may_exceed_replies(
                commands::popped_count_max(spec, arguments).saturating_mul(earlier_count + CONCURRENT_POPS),
            )
    }

    /// The limit of the blocked pops in the next batch; `None` if all data would fit into their replies.
    pub(crate) fn pop_limit(&self) -> Option<PopLimit> {
        self.may_exceed_replies(usize::MAX).then(|| {
            let element_bytes_max = self.limits.reply_bytes_max();
            let count_max = element_bytes_max / POPPED_FACTOR / self.limits.longest_element.bytes();
            PopLimit { count_max: count_max.max(1), element_bytes_max }
        })
    }

    fn may_exceed_replies(&self, element_count: usize) -> bool {
        let popped_bytes = self.limits.longest_element.bytes().saturating_mul(element_count);
        let bytes = popped_bytes.min(usize::try_from(self.used_bytes()).unwrap_or(usize::MAX));
        bytes.saturating_mul(POPPED_FACTOR) > self.limits.reply_bytes_max()
    }

    /// The room for one client's replies, when replies of this size were built for others at the same time.
    #[inline]
    pub(crate) fn reply_room_bytes(&self, built_bytes: usize) -> usize {
        let bytes_max = self.limits.reply_bytes_max();
        // Their buffer doubles as it grows, and is copied.
        let has_memory = built_bytes < bytes_max || self.stats.node.memory.has_room_for_buffer(2 * built_bytes);
        bytes_max.saturating_sub(built_bytes).max(if has_memory { REPLY_BYTES_MIN } else { SHORT_REPLY_BYTES })
    }
}

impl Limits {
    /// How many bytes of replies the node's free memory allows.
    pub fn reply_bytes_max(&self) -> usize {
        let bytes = self.headroom.reply_bytes() / FREE_MEMORY_DIVISOR;
        usize::try_from(bytes).unwrap_or(usize::MAX).max(REPLY_BYTES_MIN)
    }

    /// How much memory the node's free memory allows one command for its work, such as sorting.
    pub fn working_bytes_max(&self) -> usize {
        usize::try_from(self.headroom.reply_bytes() / 2).unwrap_or(usize::MAX).max(2 * REPLY_BYTES_MIN)
    }
}

impl Route {
    /// Replaces the reply that began at `start`, and has overflowed, with a placeholder. Leaves room only for short
    /// replies.
    pub fn drop_reply(self, start: Mark, reply: &mut Reply) {
        reply.rollback(start);
        reply.set_limit(SHORT_REPLY_BYTES);
        if self.is_backend { Marker::TooLarge.write(reply) } else { reply.error(REPLY_DROPPED) }
    }
}
