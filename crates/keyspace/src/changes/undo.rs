//! Undoes all changes since a starting point, for a script that exceeds its budget.
//!
//! All changes of keys go through three functions of the keyspace, or through an [`crate::Edit`]. While the undo log is
//! on, each of them first calls [`Keyspace::save_for_undo`], which saves the key's state before its first change. A
//! saved value is shared copy-on-write, so changing a large value copies only the changed chunks: see
//! [`Keyspace::begin_undo`].

use crate::changes::undo_log::{Form, KeyToRestore, SavedMetadata, StartCounters};
use crate::keyspace::{Found, KeyLocation, Keyspace};
use crate::layout::part::{Partition, Stamp};
use crate::layout::stored::{Content, NewBody};
use crate::values::collection::Collection;
use crate::{Database, Effects};

impl Keyspace {
    /// Starts the undo log, so that the keyspace can return to its current state. [`Keyspace::keep_changes`] or
    /// [`Keyspace::undo_changes`] must follow. For each changed key the log needs about 100 bytes, its name and its old
    /// value, however often the key changes.
    ///
    /// Of a chunked value only the changed chunks are copied. In addition, one pointer is copied for each 16 KiB of a
    /// string, each few thousand elements of a list, or each 200 members of a set, a sorted set or a hash. That takes a
    /// few µs for 100,000 elements. A value in one block of bytes is copied as a whole: a `listpack`, whose size the
    /// shard's settings limit, an `intset`, and a string of up to [`crate::INLINE_BYTES_MAX`].
    ///
    /// The undo log does not cover [`Effects`]. The caller should call `take_effects` before this call, and collect the
    /// effects of the commands that follow: see [`Keyspace::keep_changes`] and [`Keyspace::undo_changes`].
    pub fn begin_undo(&mut self) {
        assert!(!self.undo_log.is_running(), "the changes since the last begin_undo were neither kept nor undone");
        self.undo_log.begin(StartCounters {
            revision: self.revision,
            has_revision: self.has_revision,
            clock_ms: self.clock_ms,
            expires_actively: self.expires_actively,
        });
    }

    /// Whether the undo log is on.
    pub fn has_undo_log(&self) -> bool {
        self.undo_log.is_running()
    }

    /// Stops the undo log and keeps the changes. Old values that are slow to free go to `Effects::discarded`. A
    /// database that was flushed since [`Keyspace::begin_undo`] appears in the effects only now.
    pub fn keep_changes(&mut self) {
        let effects = &mut self.effects;
        effects.changed |= self.undo_log.has_databases();
        let Effects { discarded, flushed, .. } = effects;
        self.undo_log.forget(
            |value| {
                if value.is_slow_to_free() {
                    discarded.push(value);
                }
            },
            |database| flushed.push(database),
        );
    }

    /// Stops the undo log, and restores all counts and everything that a digest covers to their state at
    /// [`Keyspace::begin_undo`]. The settings, and the LRU/LFU data that reads have updated, are not restored.
    ///
    /// Afterwards the effects contain only values and databases to free. The caller must discard the effects that it
    /// has taken since the start, except for the values to free: no key was touched, and none has expired. Expired keys
    /// that were removed exist again, and reads still treat them as absent. Results that were read in between are
    /// invalid, including WATCH marks.
    pub fn undo_changes(&mut self) {
        let mut log = std::mem::take(&mut self.undo_log);
        let (start, was_tracking) = (log.start(), std::mem::take(&mut self.tracks_changes));
        let mut emptied = Vec::new();
        log.restore_databases(&mut self.databases, |database| emptied.push(database));
        log.undo_deletions(&mut self.deletions);
        log.into_keys(|undone| self.put_back(undone));
        self.tracks_changes = was_tracking;
        (self.revision, self.has_revision) = (start.revision, start.has_revision);
        (self.clock_ms, self.expires_actively) = (start.clock_ms, start.expires_actively);
        let Effects { discarded, mut flushed, indexes, .. } = self.take_effects();
        flushed.extend(emptied);
        self.effects = Effects { discarded, flushed, indexes, ..Effects::default() };
    }

    /// Restores a key to its saved state.
    fn put_back(&mut self, undone: KeyToRestore<'_>) {
        let KeyToRestore { database, slot, hash, name, was, bytes, value } = undone;
        let location = KeyLocation { database, slot, hash };
        let Some(SavedMetadata { revision, expires_at_ms, access_mark, form }) = was else {
            if let Some(removed) = self.unlink_at(location, name) {
                self.discard_taken(removed.value);
            }
            return;
        };
        let body = match form {
            Form::Inline { raw } => NewBody::Inline(bytes, raw),
            Form::PackedHash => NewBody::PackedHash(bytes),
            Form::OutOfLine => NewBody::OutOfLine(value.expect("the value was saved with the key")),
        };
        self.store_at(location, name, body, &Stamp { revision, expires_at_ms, access_mark, keeps_mark: false });
    }

    /// Saves the state of a key, or its absence. Called before a key is stored while the undo log is on.
    pub(crate) fn save_or_absent_for_undo(&mut self, location: KeyLocation, key: &[u8]) {
        if !self.save_for_undo(location, key) {
            self.undo_log.save_for_undo((location.database, location.slot, location.hash), key, None, &[], None);
        }
    }

    /// Saves the state of an existing key, unless it is already saved. Called before the key is changed while the undo
    /// log is on. `false`: there is no such key.
    pub(crate) fn save_for_undo(&mut self, location: KeyLocation, key: &[u8]) -> bool {
        self.save_for_undo_with(location, key, |part, at| part.value(at).clone())
    }

    /// Like `save_for_undo`. `out_of_line` returns the key's out-of-line value.
    pub(crate) fn save_for_undo_with(
        &mut self,
        location: KeyLocation,
        key: &[u8],
        out_of_line: impl FnOnce(&Partition, u32) -> Collection,
    ) -> bool {
        let KeyLocation { database, slot, hash } = location;
        if self.undo_log.has(database, slot, hash, key) {
            return true;
        }
        let Self { databases, undo_log, loaded, .. } = self;
        let part = databases[database].as_ref().and_then(|found| found.part(slot, hash));
        let Some(found) = part.and_then(|part| Some(Found { record: part.find(hash, key)?, part, loaded })) else {
            return false;
        };
        let record = found.record;
        // An edit may have lifted the value out of its partition.
        let lifted = record.location().map(|location| out_of_line(found.part, location));
        let (form, bytes, value) = match lifted.as_ref().map_or_else(|| found.content(), Content::OutOfLine) {
            Content::Inline { bytes, raw } => (Form::Inline { raw }, bytes, None),
            Content::PackedHash { block } => (Form::PackedHash, block, None),
            Content::OutOfLine(collection) => (Form::OutOfLine, &[][..], Some(collection.clone())),
        };
        let access_mark = record.access_mark();
        let was = SavedMetadata { revision: record.revision, expires_at_ms: record.expires_at_ms, access_mark, form };
        undo_log.save_for_undo((database, slot, hash), key, Some(was), bytes, value);
        true
    }

    /// Discards all keys of a database. The caller of `take_effects` frees them, unless the undo log needs them.
    pub(crate) fn discard_database(&mut self, database: usize, held: Option<Box<Database>>) {
        let held = if self.undo_log.is_running() { self.undo_log.save_database(database, held) } else { held };
        self.effects.flushed.extend(held);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, ExpiryChange, HashValue, SetValue, Settings};

    fn keyspace() -> (Keyspace, Context) {
        (Keyspace::new(Settings::new([1, 2])), Context::of_entry(0, 1, 0))
    }

    /// A few deletions are undone one by one, and many are undone at once. Old deletions that were displaced are
    /// restored.
    #[test]
    fn any_number_of_deletions_is_undone() {
        for (before, within) in [(3, 1), (4096, 5), (4090, 1023), (4096, 1024), (10, 9000)] {
            let (mut keyspace, now) = keyspace();
            let delete = |keyspace: &mut Keyspace, count: usize| {
                for number in 0..count {
                    keyspace.begin_command();
                    keyspace.set_string(&now, b"key", b"", ExpiryChange::At(if number % 7 == 0 { 2 } else { 9 }));
                    keyspace.begin_command();
                    // Every seventh key has expired, so its deletion is recorded with the revision of its last change.
                    keyspace.remove(&Context::of_entry(0, 2, 0), b"key");
                }
            };
            delete(&mut keyspace, before);
            let (deletions, digest) = (keyspace.deletions.clone(), keyspace.digest());
            keyspace.begin_undo();
            delete(&mut keyspace, within);
            assert_ne!(keyspace.deletions, deletions);
            keyspace.undo_changes();
            assert!(keyspace.deletions == deletions, "{before} before, {within} within");
            assert_eq!(keyspace.digest(), digest);
        }
    }

    /// A key is saved once, however often it is changed, created and deleted.
    #[test]
    fn the_undo_log_is_bounded_by_the_keys() {
        let (mut keyspace, now) = keyspace();
        keyspace.set_string(&now, b"old", &[0; 1000], ExpiryChange::Clear);
        keyspace.begin_undo();
        for number in 0..1000u32 {
            for key in [&b"old"[..], b"new"] {
                keyspace.begin_command();
                keyspace.append(&now, key, b"more").unwrap();
                keyspace.begin_command();
                keyspace.remove(&now, key);
                keyspace.remove(&now, &number.to_le_bytes());
            }
            keyspace.swap(0, 1);
            keyspace.swap(1, 0);
            keyspace.begin_command();
            let mut set = keyspace.edit_or_new::<SetValue>(&now, b"set").unwrap();
            set.insert(&number.to_le_bytes(), &Settings::new([1, 2]));
        }
        assert_eq!(keyspace.undo_log.size(), (3, 1000 + 9));
        keyspace.undo_changes();
        assert_eq!((keyspace.key_count(0), keyspace.allocated_bytes() > 1000), (1, true));
    }

    /// Large values and flushed databases are handed to the effects to be freed, whether the changes are kept or
    /// undone.
    #[test]
    fn what_takes_long_to_free_is_handed_out() {
        for is_kept in [true, false] {
            let (mut keyspace, now) = keyspace();
            let settings = *keyspace.settings();
            keyspace.set_string(&now, b"string", &[0; 1_000_000], ExpiryChange::Clear);
            keyspace.set_string(&now.in_database(1), b"other", b"", ExpiryChange::Clear);
            let mut hash = keyspace.edit_or_new::<HashValue>(&now, b"hash").unwrap();
            for number in 0..10_000u32 {
                hash.insert(&number.to_le_bytes(), b"value", ExpiryChange::Clear, &settings);
            }
            drop(hash);
            keyspace.take_effects();
            keyspace.track_changes(true);
            keyspace.begin_undo();
            keyspace.edit::<HashValue>(&now, b"hash").unwrap().unwrap().remove(&[0; 4]);
            keyspace.append(&now, b"string", b"more").unwrap();
            keyspace.flush(1);
            let effects = keyspace.take_effects();
            assert!(effects.changed && effects.flushed.is_empty());
            if is_kept {
                keyspace.keep_changes()
            } else {
                keyspace.undo_changes()
            }
            let effects = keyspace.take_effects();
            assert_eq!((effects.changed, effects.flushed.len()), (is_kept, usize::from(is_kept)));
            assert_eq!((effects.discarded.len(), effects.touched.len()), (2, 0));
            assert_eq!(keyspace.key_count(1), usize::from(!is_kept));
        }
    }
}
