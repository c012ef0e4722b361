//! Remembers the nodes that a recovered cluster has removed, because they may still run (`reconciler/other_history.rs`).

use std::collections::VecDeque;

use parking_lot::Mutex;
use raft::PeerAddress;
use topology::Topology;

/// For how long another history is reported after the last contact. It covers two rounds with timeouts.
const REPORTED_NS: u64 = 10_000_000_000;
/// How many addresses a node remembers.
const ADDRESSES_MAX: usize = 64;

/// What a node knows about the nodes that its recovered cluster has removed.
#[derive(Default)]
pub(crate) struct RemovedNodes {
    /// Their peer addresses, the newest last.
    addresses: Mutex<VecDeque<String>>,
    /// The client address of a node of another history, and the monotonic time of the last contact.
    rival: Mutex<Option<(String, u64)>>,
}

impl RemovedNodes {
    /// Remembers those of the `known` nodes that the topology has removed.
    pub(crate) fn follow(&self, known: Vec<PeerAddress>, topology: &Topology) {
        let mut addresses = self.addresses.lock();
        for removed in known.into_iter().filter(|known| topology.has_forgotten(topology::NodeId(known.node.0))) {
            addresses.retain(|address| *address != removed.address);
            if addresses.len() == ADDRESSES_MAX {
                addresses.pop_front();
            }
            addresses.push_back(removed.address);
        }
    }

    pub(crate) fn addresses(&self) -> VecDeque<String> {
        self.addresses.lock().clone()
    }

    pub(crate) fn rival(&self, now_ns: u64) -> Option<String> {
        let (address, heard_ns) = self.rival.lock().clone()?;
        (now_ns.saturating_sub(heard_ns) < REPORTED_NS).then_some(address)
    }

    /// Keeps naming the same node, because the text of a problem must not change while it lasts.
    pub(crate) fn record_rival(&self, address: String, now_ns: u64) {
        if self.rival(now_ns).is_none_or(|named| named == address) {
            *self.rival.lock() = Some((address, now_ns));
        }
    }
}
