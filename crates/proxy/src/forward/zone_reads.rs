//! `proxy-reads own-zone`: sends a request that only reads keys to a follower in this node's zone.
//!
//! The follower answers after a read point, so the reads stay linearizable. What it does not answer goes to the leader
//! in the next round.

use std::sync::atomic::Ordering::Relaxed;

use commands::{Flags, Handler, Spec};

use super::{Forwarder, Round, ShardParts};
use crate::request::Outcome;

impl Forwarder {
    /// Redirects these parts to a follower, if there is one that can answer all of them.
    pub(super) fn maybe_choose_follower(&self, parts: &mut ShardParts) {
        let suits = |(position, _): &(usize, usize)| suits_follower(self.forward_queue.items[*position].spec);
        if self.reads_in_zone
            && parts.parts.iter().all(suits)
            && let Some(follower) = self.node.control.zone_readers.choose(parts.shard, parts.node, self.client.id())
        {
            parts.node = follower;
            parts.is_for_follower = true;
        }
    }

    /// Stores the replies of a follower. If it has failed, the next round begins at once, without followers.
    pub(super) fn store_follower_outcome(&mut self, parts: &ShardParts, outcome: &Outcome, round: &mut Round) {
        let mut attempt = Round::default();
        self.store_outcome(parts, outcome, &mut attempt);
        let is_answered = |(position, at): &&(usize, usize)| self.forward_queue.items[*position].replies[*at].is_some();
        self.node.zone_reads.fetch_add(parts.parts.iter().filter(is_answered).count() as u64, Relaxed);
        if attempt.must_wait || !attempt.has_progressed {
            self.node.zone_read_fallbacks.fetch_add(1, Relaxed);
            self.node.control.zone_readers.suspend(parts.shard, parts.node);
            self.reads_in_zone = false;
        }
        round.has_progressed = true;
    }
}

/// Whether a command reads keys, and has the same reply and effect on every replica. The access times that count are
/// those of the leader, which evicts.
fn suits_follower(spec: &Spec) -> bool {
    matches!(spec.handler, Handler::Read(_))
        && spec.has_keys()
        && !spec.is_query()
        && spec.waits.is_none()
        && spec.stores_result.is_none()
        && !spec.flags.contains(Flags::TOUCHES)
        && !spec.flags.contains(Flags::SHOWS_ACCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_reads_of_keys_suit_a_follower() {
        let suits = |name: &str| suits_follower(commands::lookup(name.as_bytes()).unwrap());
        for name in ["GET", "MGET", "HGETALL", "ZRANGE", "TTL", "JSON.GET"] {
            assert!(suits(name), "{name}");
        }
        for name in ["SET", "GETEX", "EXEC", "WATCH", "EVAL_RO", "XREAD", "PFCOUNT", "TOUCH", "SCAN", "FT.SEARCH"] {
            assert!(!suits(name), "{name}");
        }
    }
}
