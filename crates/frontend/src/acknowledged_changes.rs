//! Which changes of cluster-wide state this node has acknowledged to a client.
//!
//! Redis Cluster keeps functions and users on each node, so cluster clients send their changes to every node. Cairn
//! stores them once for the cluster. The first node makes the change, and the other nodes find it already made. Each
//! node acknowledges the change once, as it would in Redis; a second command on the same node gets the usual error.

use std::collections::BTreeMap;
use std::sync::Arc;

use acl::Users;
use config::Config;
use parking_lot::Mutex;

/// For each function library, the version of its newest change that this node has acknowledged to a client.
#[derive(Default)]
pub(crate) struct FunctionChanges(Mutex<BTreeMap<String, u64>>);

impl FunctionChanges {
    /// Marks the last change of each named library as acknowledged. `changed_in` has the versions of those changes.
    /// Returns whether every named library had a change that this node had not acknowledged yet.
    pub(crate) fn acknowledge(&self, names: &[&str], changed_in: &BTreeMap<String, u64>) -> bool {
        let mut acknowledged = self.0.lock();
        let is_new = |name: &&str| {
            changed_in.get(*name).is_some_and(|last| acknowledged.get(*name).is_none_or(|known| known < last))
        };
        let are_new = names.iter().all(is_new);
        acknowledged.retain(|name, _| changed_in.contains_key(name));
        let changes = names.iter().filter_map(|name| changed_in.get_key_value(*name));
        acknowledged.extend(changes.map(|(name, version)| (name.clone(), *version)));
        are_new
    }
}

/// Tracks the last change of the ACL users, and whether this node has acknowledged it to a client.
pub(crate) struct UserChanges(Mutex<LastChange>);

struct LastChange {
    /// The users before the change; `None` once the change is acknowledged.
    before: Option<Arc<Users>>,
    after: Arc<Users>,
}

impl UserChanges {
    /// Starts to track changes of the users.
    pub(crate) fn new(config: &Config) -> Arc<Self> {
        let own = Arc::new(Self(Mutex::new(LastChange { before: None, after: config.users() })));
        let changes = Arc::downgrade(&own);
        config.watch_users(move |users| {
            if let Some(changes) = changes.upgrade() {
                let mut last = changes.0.lock();
                if !Arc::ptr_eq(&last.after, users) {
                    last.before = Some(std::mem::replace(&mut last.after, Arc::clone(users)));
                }
            }
        });
        own
    }

    /// The users before the last change, unless this node has acknowledged that change to a client.
    pub(crate) fn before_unacknowledged(&self) -> Option<Arc<Users>> {
        self.0.lock().before.clone()
    }

    /// Marks the last change as acknowledged to a client, if that change resulted in `users`.
    pub(crate) fn acknowledge(&self, users: &Users) {
        let mut last = self.0.lock();
        if *last.after == *users {
            last.before = None;
        }
    }
}
