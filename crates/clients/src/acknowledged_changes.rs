//! Which changes of cluster-wide state this node has acknowledged to a client.
//!
//! Redis Cluster keeps functions on each node, so cluster clients send FUNCTION LOAD and DELETE to every master. Cairn keeps them once.
//! The first master makes the change, and the others find it made. Each of them acknowledges it once, as it would in Redis; a second
//! command on the same node gets the usual error.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// For each library, the newest version of the functions in which this node has acknowledged a change of it.
#[derive(Default)]
pub(crate) struct AcknowledgedChanges(Mutex<BTreeMap<String, u64>>);

impl AcknowledgedChanges {
    /// Notes that a client was told of the last changes of these names. `changed_in` has the version of each name's last change.
    /// Returns whether all of them were changed, and no client of this node was told before.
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
