//! Remembers which files of a group a running store has found damaged, until they are replaced.

use std::collections::BTreeMap;
use std::io;
use std::time::SystemTime;

use parking_lot::Mutex;
use raft::{Damage, GroupId, LogId};

/// The known damage of all groups.
#[derive(Default)]
pub(crate) struct KnownDamage {
    groups: Mutex<BTreeMap<GroupId, Damage>>,
    /// The mtime of each group's newest snapshot. That file never changes once it has its name.
    snapshot_times: Mutex<BTreeMap<GroupId, (LogId, SystemTime)>>,
}

impl KnownDamage {
    /// Records that the newest snapshot of a group could not be read.
    pub(crate) fn record_snapshot(&self, group: GroupId, error: &io::Error) {
        self.record(group, error, |damage| damage.has_snapshot = true);
    }

    /// Records that an entry up to this index could not be read.
    pub(crate) fn record_log(&self, group: GroupId, index: u64, error: &io::Error) {
        self.record(group, error, |damage| damage.log_index = damage.log_index.max(Some(index)));
    }

    fn record(&self, group: GroupId, error: &io::Error, change: impl FnOnce(&mut Damage)) {
        // These say that the store is stopping, that a file was just replaced, or that its format is newer.
        let is_harmless =
            matches!(error.kind(), io::ErrorKind::Other | io::ErrorKind::WouldBlock | io::ErrorKind::Unsupported);
        if is_harmless || crate::files::lacks_descriptors(error) {
            return;
        }
        let mut groups = self.groups.lock();
        if !groups.contains_key(&group) {
            // Log it here, because a snapshot may end the damage before anybody polls for it.
            tracing::error!(%group, "{error}");
        }
        let damage = groups.entry(group).or_default();
        change(damage);
        damage.error = error.to_string();
    }

    /// Records that a group has a new snapshot, with this mtime.
    pub(crate) fn snapshot_replaced(&self, group: GroupId, last: LogId, modified: SystemTime) {
        self.snapshot_times.lock().insert(group, (last, modified));
        self.groups.lock().entry(group).and_modify(|damage| damage.has_snapshot = false);
    }

    /// Whether a snapshot was written to after it was finished. For a file from an earlier run, the first call records
    /// the mtime.
    pub(crate) fn is_written_since_finish(&self, group: GroupId, last: LogId, modified: SystemTime) -> bool {
        let (known, finished) = *self.snapshot_times.lock().entry(group).or_insert((last, modified));
        known == last && modified > finished
    }

    /// Forgets the damage of a group whose files are removed.
    pub(crate) fn forget(&self, group: GroupId) {
        self.groups.lock().remove(&group);
        self.snapshot_times.lock().remove(&group);
    }

    /// The damage that remains, now that the group's log begins at the index that `first_index` returns.
    pub(crate) fn of(&self, group: GroupId, first_index: impl FnOnce() -> u64) -> Option<Damage> {
        let mut groups = self.groups.lock();
        let damage = groups.get_mut(&group)?;
        damage.log_index = damage.log_index.filter(|index| *index >= first_index());
        if damage.has_snapshot || damage.log_index.is_some() {
            return Some(damage.clone());
        }
        groups.remove(&group);
        None
    }
}
