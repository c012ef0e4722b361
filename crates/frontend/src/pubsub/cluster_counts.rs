//! The subscriber counts of all nodes, which proxy clients see. [`crate::peers`] exchanges them.
//!
//! ```text
//! any node: own --- push ---> each member: copies --- sum, with own ---> totals --- poll ---> proxy-only node: totals
//! ```
//! Lock order: `own` or `copies`, then `totals`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use commands::Subscribed;
use parking_lot::{Mutex, RwLock};
use raft::NodeId;
use shard::CountSubscribers;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::Name;
use super::count_table::CountTable;
use crate::demand::Demand;

/// How long a member counts the subscribers of a node after the node's last push.
const LEASE: Duration = Duration::from_secs(4);

/// The subscriber counts of this node and of the others.
#[derive(Default)]
pub(crate) struct ClusterCounts {
    /// The subscribers of this node.
    pub(crate) own: Mutex<CountTable>,
    /// The counts of the other nodes that have subscribers, each with the end of its lease.
    copies: Mutex<BTreeMap<NodeId, (CountTable, Instant)>>,
    /// The subscribers of all nodes.
    pub(crate) totals: RwLock<CountTable>,
    /// Set on a proxy-only node, whose `totals` are a copy of a member's.
    pub(crate) are_totals_copied: AtomicBool,
    /// On a proxy-only node: whether clients need the totals.
    pub(crate) member_totals: Demand,
    /// Notified when `own` changes.
    pub(crate) own_changes: watch::Sender<()>,
    /// Notified when `totals` changes.
    pub(crate) total_changes: watch::Sender<()>,
    /// The version of `own` that each member has confirmed; `None` if SUBSCRIBE does not wait for that member.
    pub(crate) members: watch::Sender<BTreeMap<NodeId, Option<u64>>>,
    /// Notified when `members` lacks a member, or has one that has left.
    pub(crate) member_changes: Notify,
    /// The version of `totals` that each proxy-only node has confirmed, and when that node counts as gone.
    pub(crate) proxies: watch::Sender<BTreeMap<NodeId, (u64, Instant)>>,
}

impl CountSubscribers for ClusterCounts {
    fn of_channel(&self, kind: Subscribed, channel: &[u8]) -> usize {
        self.count(|table| table.count(kind, channel) as usize)
    }

    fn receivers(&self, channel: &[u8], is_sharded: bool) -> usize {
        self.count(|table| table.receivers(channel, is_sharded))
    }

    fn pattern_count(&self) -> usize {
        self.count(CountTable::pattern_count)
    }
}

impl ClusterCounts {
    /// Counts in the totals. They lack this node's own subscribers while a proxy-only node reaches no member.
    fn count(&self, count: impl Fn(&CountTable) -> usize) -> usize {
        let own = count(&self.own.lock());
        count(&self.totals.read()).max(own)
    }

    /// Counts a subscriber of this node that has come or left.
    pub(super) fn count_own(&self, kind: Subscribed, name: &Name, by: i64) {
        self.own.lock().add(kind, name, by);
        self.own_changes.send_replace(());
        if !self.are_totals_copied.load(Ordering::Relaxed) {
            self.totals.write().add(kind, name, by);
            self.total_changes.send_replace(());
        }
    }

    /// Applies the update that a node has pushed, and renews its lease. Returns false if the node must send all counts.
    pub(crate) fn update_copy(&self, from: NodeId, update: &[u8], now: Instant) -> bool {
        let mut copies = self.copies.lock();
        let mut copy = copies.remove(&from).map(|(copy, _)| copy).unwrap_or_default();
        let is_applied = copy.apply(update, |kind, name, by| self.totals.write().add(kind, name, by)).is_some();
        if !copy.is_empty() || copy.is_incomplete() {
            copies.insert(from, (copy, now + LEASE));
        }
        drop(copies);
        self.total_changes.send_replace(());
        is_applied
    }

    /// Whether any other node has subscribers.
    pub(crate) fn has_copies(&self) -> bool {
        !self.copies.lock().is_empty()
    }

    /// Stops counting the subscribers of the nodes whose lease has expired.
    pub(crate) fn remove_expired(&self, now: Instant) {
        for (_, (copy, _)) in self.copies.lock().extract_if(.., |_, (_, lease_until)| *lease_until <= now) {
            copy.iter().for_each(|(kind, name, count)| self.totals.write().add(kind, name, -i64::from(count)));
            self.total_changes.send_replace(());
        }
    }

    /// Whether another node may have subscribers of this sharded channel.
    pub(crate) fn has_sharded_on(&self, node: NodeId, channel: &[u8]) -> bool {
        let has = |copy: &CountTable| copy.is_incomplete() || copy.count(Subscribed::ShardedChannel, channel) > 0;
        self.copies.lock().get(&node).is_some_and(|(copy, _)| has(copy))
    }
}
