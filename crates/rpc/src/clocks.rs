//! Measures how far the wall clocks of the peers differ from this node's.
//!
//! Every message carries its sender's wall clock. On arrival, that clock minus this node's clock is the true offset
//! minus the travel time. So the **largest** recent sample is the most accurate: a stall on either side only makes a
//! sample smaller. As a consequence, it takes up to [`WINDOW`] to notice that a peer's clock was set back.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use raft::NodeId;
use tokio::time::Instant;

/// How long a sample stays valid.
const WINDOW: Duration = Duration::from_secs(10);
/// The most peers in the table. A full table admits a new peer only if it can remove one that was not heard from for
/// [`WINDOW`].
const PEERS_MAX: usize = 4096;

/// The clock of one peer, compared with this node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockOffset {
    /// The peer.
    pub node: NodeId,
    /// The peer's wall clock minus this node's, in ms: positive if the peer's is ahead.
    pub offset_ms: i64,
}

/// The clock offsets of all peers that were heard from recently.
pub(crate) struct Clocks {
    peers: Mutex<BTreeMap<NodeId, Samples>>,
}

/// One peer's largest clock offsets in the current half of [`WINDOW`] and in the previous half.
struct Samples {
    since: Instant,
    latest: Instant,
    current_ms: i64,
    before_ms: Option<i64>,
}

impl Clocks {
    pub(crate) fn new() -> Self {
        Self { peers: Mutex::new(BTreeMap::new()) }
    }

    /// Adds a sample: a message that this peer sent at `peer_ms` by its clock arrived at `local_ms` by this node's
    /// clock. Ignores proxy-only nodes, whose clocks must not outvote those of the members.
    pub(crate) fn sample(&self, node: NodeId, peer_ms: u64, local_ms: u64) {
        if node.is_proxy_only() {
            return;
        }
        let now = Instant::now();
        let offset_ms = i64::try_from(i128::from(peer_ms) - i128::from(local_ms)).unwrap_or(i64::MAX);
        let mut peers = self.peers.lock();
        if let Some(samples) = peers.get_mut(&node) {
            samples.add(offset_ms, now);
            return;
        }
        if peers.len() >= PEERS_MAX {
            peers.retain(|_, samples| now - samples.latest < WINDOW);
        }
        if peers.len() < PEERS_MAX {
            peers.insert(node, Samples { since: now, latest: now, current_ms: offset_ms, before_ms: None });
        }
    }

    /// The offsets of the peers that were heard from within [`WINDOW`], ordered by node.
    pub(crate) fn offsets(&self) -> Vec<ClockOffset> {
        let now = Instant::now();
        let peers = self.peers.lock();
        let heard = peers.iter().filter(|(_, samples)| now - samples.latest < WINDOW);
        heard.map(|(&node, samples)| ClockOffset { node, offset_ms: samples.largest() }).collect()
    }
}

impl Samples {
    fn add(&mut self, offset_ms: i64, now: Instant) {
        if now - self.since < WINDOW / 2 {
            self.current_ms = self.current_ms.max(offset_ms);
        } else {
            self.before_ms = (now - self.since < WINDOW).then_some(self.current_ms);
            self.current_ms = offset_ms;
            self.since = now;
        }
        self.latest = now;
    }

    fn largest(&self) -> i64 {
        self.before_ms.map_or(self.current_ms, |before| before.max(self.current_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId([1; 20]);

    #[tokio::test(start_paused = true)]
    async fn the_largest_sample_of_the_window_counts() {
        let clocks = Clocks::new();
        clocks.sample(PEER, 10_000, 10_300);
        clocks.sample(PEER, 10_100, 10_101);
        clocks.sample(PEER, 10_200, 10_900);
        assert_eq!(clocks.offsets(), [ClockOffset { node: PEER, offset_ms: -1 }]);
        for _ in 0..4 {
            tokio::time::advance(WINDOW / 2).await;
            clocks.sample(PEER, 50_000, 55_000);
        }
        assert_eq!(clocks.offsets(), [ClockOffset { node: PEER, offset_ms: -5000 }]);
        tokio::time::advance(WINDOW).await;
        assert_eq!(clocks.offsets(), []);
    }

    #[tokio::test(start_paused = true)]
    async fn absurd_clocks_do_not_overflow() {
        let clocks = Clocks::new();
        clocks.sample(PEER, u64::MAX, 0);
        clocks.sample(PEER, 0, u64::MAX);
        assert_eq!(clocks.offsets(), [ClockOffset { node: PEER, offset_ms: i64::MAX }]);
    }
}
