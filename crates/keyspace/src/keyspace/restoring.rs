//! Fills a keyspace from a snapshot or a frozen view. Each key keeps its revision.

use super::{KeyLocation, Keyspace};
use crate::changes::deletions::Deletions;
use crate::context::DATABASE_COUNT;
use crate::layout::record::REVISION_MAX;
use crate::layout::stored::NewBody;
use crate::settings::Settings;
use crate::snapshot::frozen::FrozenKey;
use crate::values::collection::Value;

impl Keyspace {
    /// Creates an empty keyspace with this clock and revision, to be filled by [`Keyspace::restore_key`]. This reverses
    /// what [`crate::Frozen`] captures.
    pub fn restore(settings: Settings, clock_ms: u64, revision: u64, deletions: Deletions) -> Self {
        Self { clock_ms, revision, deletions, ..Self::new(settings) }
    }

    /// Restores a key from a frozen state with its own revision, even if it has expired. Returns `false` and stores
    /// nothing if the value is empty or too long, or if its revision is newer than the keyspace's.
    pub fn restore_key(
        &mut self,
        database: usize,
        key: &[u8],
        value: Value,
        expires_at_ms: Option<u64>,
        revision: u64,
    ) -> bool {
        let is_sound = match &value {
            Value::String(bytes, _) => bytes.len() <= crate::STRING_BYTES_MAX,
            Value::Collection(collection) => !collection.is_empty(),
        };
        is_sound
            && self.restore_with(database, key, revision, |keyspace, location| match value {
                Value::String(bytes, raw) => keyspace.put_string_at(location, key, &bytes, raw, expires_at_ms),
                Value::Collection(collection) => {
                    keyspace.put_at(location, key, NewBody::OutOfLine(collection), expires_at_ms);
                }
            })
    }

    /// [`Keyspace::restore_key`] for a string, copied directly from the buffer that it was read into.
    pub fn restore_string(
        &mut self,
        database: usize,
        key: &[u8],
        bytes: &[u8],
        raw: bool,
        expires_at_ms: Option<u64>,
        revision: u64,
    ) -> bool {
        bytes.len() <= crate::STRING_BYTES_MAX
            && self.restore_with(database, key, revision, |keyspace, location| {
                keyspace.put_string_at(location, key, bytes, raw, expires_at_ms);
            })
    }

    fn restore_with(
        &mut self,
        database: usize,
        key: &[u8],
        revision: u64,
        put: impl FnOnce(&mut Self, KeyLocation),
    ) -> bool {
        if revision > self.revision.min(REVISION_MAX) || database >= 2 * DATABASE_COUNT {
            return false;
        }
        if let Some(database) = database.checked_sub(DATABASE_COUNT) {
            return self.with_importing(|keyspace| keyspace.restore_with(database, key, revision, put));
        }
        let location = self.location(database, key);
        let now_at = std::mem::replace(&mut self.revision, revision);
        self.has_revision = true;
        put(self, location);
        self.revision = now_at;
        self.begin_command();
        true
    }

    /// Replaces the keys with those of `read_back`, a copy of this keyspace that was serialized and loaded again.
    /// `load` rebuilds each value. Returns `false` and changes nothing if the copy differs from this keyspace.
    pub fn reload(&mut self, read_back: Self, load: impl Fn(&FrozenKey<'_>) -> Value) -> bool {
        if read_back.freeze().digest() != self.freeze().digest() || read_back.settings != self.settings {
            return false;
        }
        let mut loaded = Self::restore(self.settings, self.clock_ms, self.revision, Deletions::default());
        for key in read_back.freeze().keys() {
            let is_sound = loaded.restore_key(key.database, key.key, load(&key), key.expires_at_ms, key.revision);
            assert!(is_sound, "a value was there");
        }
        let old = std::mem::replace(&mut self.databases, loaded.databases);
        self.indexing.record_replaced(0);
        old.into_iter().enumerate().for_each(|(database, held)| self.discard_database(database, held));
        self.effects.flushed.extend(read_back.databases.into_iter().flatten());
        true
    }
}
