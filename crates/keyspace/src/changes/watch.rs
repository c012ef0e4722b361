//! WATCH: records the state of a watched key, and detects later changes. FLUSHDB and SWAPDB are here too, because WATCH
//! must detect them.
//!
//! An existing key has the revision of its last change. An absent key has none, so the recorded deletions show whether
//! it existed in the meantime. An expired key counts as absent, whether it was removed or not, and its removal is not a
//! change. So its deletion is recorded with the revision of its last change ([`Keyspace::expire`]).

use crate::changes::deletions::Deleted;
use crate::context::Context;
use crate::keyspace::{Found, KeyLocation, Keyspace};

/// Before a database is flushed or swapped, up to this many expired keys are removed, because the database may then be
/// empty.
const EXPIRED_KEYS_MAX: usize = 1000;

/// What WATCH remembers of a key: see [`Keyspace::watch_mark`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchMark {
    /// Whether the key existed.
    pub present: bool,
    /// The key's revision if the key existed, otherwise the keyspace's revision.
    pub revision: u64,
}

impl Keyspace {
    /// Returns what WATCH stores for a key: the key's revision, or the fact that it is absent at the current revision
    /// of the keyspace. A key that has expired by the log clock or by the wall clock counts as absent.
    pub fn watch_mark(&self, context: &Context, key: &[u8]) -> WatchMark {
        match self.live(context, self.location(context.database, key), key) {
            Some(found) => WatchMark { present: true, revision: found.record.revision },
            None => WatchMark { present: false, revision: self.revision() },
        }
    }

    /// Whether a key has certainly not changed since [`Keyspace::watch_mark`].
    pub fn is_unchanged(&self, context: &Context, key: &[u8], mark: WatchMark) -> bool {
        let location = self.location(context.database, key);
        if let Some(found) = self.live(context, location, key) {
            return mark.present && found.record.revision == mark.revision;
        }
        let KeyLocation { database, slot, hash } = location;
        // An expired key that is not removed yet may have been created after WATCH.
        let came = self.find(location, key).is_some_and(|found| found.record.revision > mark.revision);
        !mark.present && !came && !self.deletions.any_since(mark.revision, database, slot.number(), hash)
    }

    /// Finds a key that has expired neither by the log clock nor by the wall clock.
    fn live(&self, context: &Context, location: KeyLocation, key: &[u8]) -> Option<Found<'_>> {
        self.find(location, key).filter(|found| found.record.expires_at_ms.is_none_or(|at_ms| at_ms > context.wall_ms))
    }

    /// Records a deletion for WATCH, and in the undo log if that is on.
    pub(crate) fn remember_deletion(&mut self, revision: u64, deleted: Deleted) {
        let pushed = self.deletions.push(revision, deleted);
        if self.undo_log.is_running() {
            self.undo_log.save_deletion(pushed, &self.deletions);
        }
    }

    /// Empties a database; returns whether it held a key. The caller of `take_effects` frees the keys.
    pub fn flush(&mut self, database: usize) -> bool {
        let held = self.key_count(database) > 0;
        self.remove_expired_keys_of(database, EXPIRED_KEYS_MAX);
        if self.key_count(database) > 0 {
            let revision = self.assign_revision();
            self.remember_deletion(revision, Deleted::Database(database));
        }
        self.indexing.record_replaced(database);
        let emptied = self.databases[database].take();
        self.discard_database(database, emptied);
        held
    }

    /// Removes the expired keys of two databases, and exchanges the others.
    pub fn swap(&mut self, left: usize, right: usize) {
        for database in [left, right].into_iter().filter(|_| left != right) {
            self.remove_expired_keys_of(database, EXPIRED_KEYS_MAX);
        }
        self.swap_with_expired(left, right);
    }

    /// Exchanges all keys of two databases.
    pub fn swap_with_expired(&mut self, left: usize, right: usize) {
        if left == right {
            return;
        }
        let revision = self.assign_revision();
        if self.key_count(left) + self.key_count(right) > 0 {
            self.remember_deletion(revision, Deleted::Database(left));
            self.remember_deletion(revision, Deleted::Database(right));
        }
        self.indexing.record_replaced(left.min(right));
        self.effects.swapped = true;
        self.swap_count += 1;
        self.databases.swap(left, right);
        self.undo_log.swap(left, right);
    }
}
