//! Proposes entries that no connection has staged. They go ahead of the open batch, and no client gets a reply.
//!
//! Function libraries and ACL users are replaced as a whole, and only by a newer version.

use super::Batches;
use crate::batch::Batch;
use crate::check::record::{BEGIN, CheckRecord};
use crate::feed::FeedChange;
use crate::fence::FencedSlots;

impl Batches {
    /// Proposes settings of the shard.
    pub fn propose_settings(&self, pairs: &[(&'static str, String)], now_ns: u64) {
        self.propose(Batch::of_settings(pairs, now_ns));
    }

    /// Proposes the hash function key of the shard's hash tables. It has an effect only on a shard that never had data.
    pub fn propose_hash_key(&self, key: [u64; 2], now_ns: u64) {
        self.propose(Batch::of_hash_key(key, now_ns));
    }

    /// Proposes a change of the fence.
    pub fn propose_fence(&self, fence: &FencedSlots, now_ns: u64) {
        self.propose(Batch::of_fence(fence, now_ns));
    }

    /// Proposes a replacement of all function libraries.
    pub fn propose_functions(&self, version: u64, payload: &[u8], now_ns: u64) {
        self.propose(Batch::of_functions(version, payload, now_ns));
    }

    /// Proposes an entry that records a consumer of the change feed. The entry begins a feed with this id if there is
    /// none. `idle_timeout_ms`: how long the feed continues without consumers; 0 means forever.
    pub fn propose_feed(&self, id: &str, idle_timeout_ms: u64, change: FeedChange, now_ns: u64) {
        self.propose(Batch::of_feed(change, id, idle_timeout_ms, now_ns));
    }

    /// Proposes the beginning of a check, or its result. The group must allow [`crate::CHECK_FORMAT`].
    pub fn propose_check(&self, result: Option<&CheckRecord>, now_ns: u64) {
        self.propose(Batch::of_check(&result.map_or_else(|| vec![BEGIN.to_owned()], CheckRecord::to_words), now_ns));
    }

    /// Proposes a replacement of all ACL users.
    pub fn propose_users(&self, version: u64, payload: &[u8], now_ns: u64) {
        self.propose(Batch::of_users(version, payload, now_ns));
    }

    pub(crate) fn propose(&self, batch: Batch) {
        self.hold(batch);
        self.due.notify_one();
    }
}
