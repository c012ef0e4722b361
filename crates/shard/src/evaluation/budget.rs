//! How much an evaluated batch may write, so that every voter can hold its entries and its data.

use std::sync::atomic::Ordering::Relaxed;

use super::overlay::Overlay;
use crate::shard::Shard;
use crate::shard::refusals::WriteRefusal;

/// The most bytes of effects. Their parts are proposed at once, and Raft takes 1024 proposals.
const LOG_BYTES_MAX: usize = 3 << 30;
/// How often a voter may hold the effects in memory: as entries, in messages, and in the buffers of its log.
const LOG_COPIES: u64 = 3;
/// How many times its length a reply takes on every voter, if the change feed parses it.
pub(super) const FEED_REPLY_COPIES: u64 = 8;
/// What a batch may use on a node without free memory, so that scripts can still delete. It comes out of the node's margin.
const BYTES_MIN: u64 = 4 << 20;
/// The same for the VM.
const VM_BYTES_MIN: u64 = 8 << 20;
/// A batch takes no further item when it has used this share of its budget.
const BATCH_SHARE: u64 = 8;

const NO_MEMORY: &str = "OOM the script was undone: its writes need more memory than a node of the shard has free";
const TOO_MANY_WRITES: &str = "ERR the script was undone: its write commands may have 3gb in all";

/// The memory that one batch may use.
pub(super) struct Budget {
    free_bytes: u64,
    /// How much of that may remain as data after a script.
    growth_bytes: u64,
    /// The memory of the batch's notices.
    pub(super) noted_bytes: u64,
}

impl Budget {
    pub(super) fn new(shard: &Shard) -> Self {
        let free_bytes = shard.headroom.free_bytes().max(BYTES_MIN);
        Self { free_bytes, growth_bytes: shard.headroom.script_growth_bytes(), noted_bytes: 0 }
    }

    fn used_bytes(&self, overlay: &Overlay<'_>) -> u64 {
        overlay.held_bytes() + LOG_COPIES * overlay.log.end().bytes as u64 + self.noted_bytes
    }

    /// Whether the batch may allocate this much more.
    pub(super) fn fits(&self, overlay: &Overlay<'_>, bytes: u64) -> bool {
        self.used_bytes(overlay).saturating_add(bytes) <= self.free_bytes
    }

    /// Whether the batch may add this much more data.
    pub(super) fn may_grow_by(&self, overlay: &Overlay<'_>, bytes: u64) -> bool {
        bytes <= self.growth_bytes.saturating_sub(overlay.grown_bytes())
    }

    /// How much memory a write may use for its work.
    pub(super) fn working_bytes_max(&self) -> usize {
        usize::try_from(self.free_bytes).unwrap_or(usize::MAX)
    }

    /// The longest reply that the change feed may parse.
    pub(super) fn feed_reply_bytes_max(&self) -> usize {
        usize::try_from(self.free_bytes / FEED_REPLY_COPIES).unwrap_or(usize::MAX)
    }

    pub(super) fn is_much_used(&self, overlay: &Overlay<'_>) -> bool {
        self.used_bytes(overlay) > self.free_bytes / BATCH_SHARE
    }

    /// The error for a script that has ended, and has added data that does not fit. The batch had grown the data by
    /// `grown_before` when the script began.
    pub(super) fn growth_refusal(&self, overlay: &Overlay<'_>, grown_before: u64) -> Option<&'static str> {
        (overlay.grown_bytes() > self.growth_bytes.max(grown_before)).then_some(NO_MEMORY)
    }

    /// The error for a script that has written too much, or whose next command needs `bytes` that are not there.
    pub(super) fn script_refusal(&self, shard: &Shard, overlay: &Overlay<'_>, bytes: u64) -> Option<&'static str> {
        match overlay.log.end().bytes {
            _ if !self.fits(overlay, bytes) => Some(NO_MEMORY),
            LOG_BYTES_MAX.. => Some(TOO_MANY_WRITES),
            logged => (!shard.disk.fits_log(logged)).then(|| WriteRefusal::TooLongForDisk.error()),
        }
    }
}

impl Shard {
    /// Whether the change feed is on, and the voters may lack the memory to parse a reply with much of the data.
    #[inline]
    pub fn limits_replies_for_feed(&self) -> bool {
        self.has_feed.load(Relaxed)
            && self.data_bytes.load(Relaxed).saturating_mul(FEED_REPLY_COPIES) > self.headroom.free_bytes()
    }

    /// How much memory the VM of a script may use on this node now.
    pub fn script_memory_bytes(&self) -> usize {
        usize::try_from((self.headroom.local_free_bytes() / 2).max(VM_BYTES_MIN)).unwrap_or(usize::MAX)
    }
}
