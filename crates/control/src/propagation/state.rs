//! What a node remembers about changes that have not finished propagating: new ACL users, shared settings, and the
//! restart of a change feed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use raft::{GroupId, NodeId};
use shard::FeedChange;
use shard::ModuleTable;

use crate::propagation::applied_settings::AppliedSettings;
use crate::propagation::shared_settings::state::SharedSettings;

/// The node's propagation state, which the modules in `propagation/` maintain.
#[derive(Default)]
pub(crate) struct PropagationState {
    pub(super) outdated_users: OutdatedUsers,
    /// When the lease of `users_lease.rs` ends, by the monotonic clock.
    pub(super) users_lease_end_ns: AtomicU64,
    /// The last payload of the topology's functions that was parsed, and its modules.
    pub(super) parsed_modules: Mutex<(Arc<[u8]>, ModuleTable)>,
    pub(crate) feed_restarts: FeedRestarts,
    pub(crate) shared_settings: SharedSettings,
    pub(crate) applied_settings: AppliedSettings,
    /// Held while the edits in the node's configuration are given to its shard.
    pub(super) sharing_edits: tokio::sync::Mutex<()>,
}

/// The version of the last change of ACL users that this node made, and the nodes that may still have older users.
#[derive(Default)]
pub(super) struct OutdatedUsers(Mutex<(u64, BTreeSet<NodeId>)>);

impl OutdatedUsers {
    /// The recorded version of the users, and the nodes that have not confirmed it.
    pub(super) fn current(&self) -> (u64, BTreeSet<NodeId>) {
        self.0.lock().clone()
    }

    /// Records the nodes that have not confirmed this version, unless a newer version is recorded.
    pub(super) fn record(&self, version: u64, nodes: BTreeSet<NodeId>) {
        let mut recorded = self.0.lock();
        if recorded.0 <= version {
            *recorded = (version, nodes);
        }
    }
}

/// The groups whose change feed needs another id: how it gets that, and the id once it is generated.
#[derive(Default)]
pub(crate) struct FeedRestarts(Mutex<BTreeMap<GroupId, (FeedChange, Option<String>)>>);

impl FeedRestarts {
    /// Records that the log of a group may be truncated, so its feed must restart.
    pub(crate) fn require(&self, group: GroupId) {
        self.0.lock().insert(group, (FeedChange::Restart, None));
    }

    /// Records that the feed of a group must fork at this offset, unless it must restart anyway.
    pub(super) fn require_fork(&self, group: GroupId, offset: u64) {
        self.0.lock().entry(group).or_insert((FeedChange::Fork(offset), None));
    }

    /// Whether the feed of a group still needs another id. That is over once `current_id` returns the new id.
    pub(super) fn is_pending(&self, group: GroupId, current_id: impl FnOnce() -> Option<String>) -> bool {
        let mut restarts = self.0.lock();
        let Some((_, new_id)) = restarts.get(&group) else { return false };
        let has_restarted = new_id.is_some() && current_id() == *new_id;
        if has_restarted {
            restarts.remove(&group);
        }
        !has_restarted
    }

    /// The pending change of a group's feed, and the new id. The first call generates the id with `draw`.
    pub(super) fn change(&self, group: GroupId, draw: impl FnOnce() -> String) -> Option<(FeedChange, String)> {
        self.0.lock().get_mut(&group).map(|(change, id)| (*change, id.get_or_insert_with(draw).clone()))
    }
}
