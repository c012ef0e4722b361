//! The memory of a master of the source. Redis counts a reply towards `maxmemory`, so one large DUMP can make it evict
//! keys or refuse writes.

use crate::full_sync::spare_bytes;
use crate::remote::info::InfoFields;

/// A reply of this size is always asked for.
const REPLY_BYTES_MIN: u64 = 1 << 20;

/// What the master's INFO has said.
#[derive(Clone, Copy, Default)]
pub(super) struct SourceMemory {
    /// The largest harmless reply; `None` if no value can be larger.
    pub(super) reply_bytes_max: Option<u64>,
    first_evicted_count: Option<u64>,
    /// How many keys the master has evicted during the copy.
    pub(super) evicted_count: u64,
}

impl SourceMemory {
    pub(super) fn observe(&mut self, info: &InfoFields) {
        // A replica evicts nothing, and Cairn counts only its data.
        let counts_replies = info.master_address().is_none() && info.field("cairn_version").is_none();
        let spare = spare_bytes(info).map(|bytes| bytes.max(REPLY_BYTES_MIN));
        self.reply_bytes_max = spare.filter(|bytes| counts_replies && Some(*bytes) < info.number("used_memory"));
        let count = info.number("evicted_keys").unwrap_or(0);
        self.evicted_count = count.saturating_sub(*self.first_evicted_count.get_or_insert(count));
    }

    /// Whether a reply of this size is harmless.
    pub(super) fn fits(&self, bytes: usize) -> bool {
        self.reply_bytes_max.is_none_or(|max| bytes as u64 <= max)
    }
}
