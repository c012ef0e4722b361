//! Cold values: a key keeps its name, type, TTL and revision in memory, and its value moves to a [`SpillStore`].
//!
//! Whether a value is cold is no replicated state, and no command can tell. There is one way back:
//!
//! * A read gets a value through `Found::content`. That loads a cold value, which then stays with its key until the
//!   key is spilled again.
//! * A change in place begins with [`Keyspace::warm`], which makes the value resident.
//! * Replacing or removing a key, and reading or changing its TTL, load nothing.
//!
//! Values of modules and hashes with field TTLs stay resident, because the keyspace indexes their content.

use triomphe::Arc;

use crate::keyspace::{Found, KeyLocation, Keyspace};
use crate::layout::part::Stamp;
use crate::layout::record::{Body, Record};
use crate::layout::records::allocated_bytes;
use crate::layout::stored::{ColdValue, Content, NewBody, SpilledValue, Stored};
use crate::settings::Settings;
use crate::snapshot::frozen::FrozenKey;
use crate::values::collection::Collection;

/// Keeps values outside of the keyspace.
pub trait SpillStore: Send + Sync {
    /// Stores the value of a key. `None` if there is no room; the value then stays resident.
    fn spill(&self, key: &FrozenKey<'_>, settings: &Settings) -> Option<Box<dyn SpilledValue>>;
}

impl Found<'_> {
    /// Whether spilling the key would take its value out of memory.
    fn can_spill(self) -> bool {
        match self.record.body {
            Body::Inline { .. } | Body::PackedHash { .. } => true,
            Body::OutOfLine { location, .. } => {
                let value = self.part.value(location);
                !matches!(value, Collection::Module(_)) && value.next_expiry_ms().is_none()
            }
            Body::Cold { location, .. } => self.part.cold_value(location).is_loaded(),
        }
    }

    fn stamp(self) -> Stamp {
        let Record { revision, expires_at_ms, .. } = *self.record;
        Stamp { revision, expires_at_ms, access_mark: self.record.access_mark(), keeps_mark: false }
    }
}

impl Keyspace {
    /// Spills every value that can be spilled, also those of importing keys, and returns how many. It visits every key,
    /// so it is for tests.
    pub fn spill_all(&mut self, store: &dyn SpillStore) -> usize {
        let importing_count = match self.importing_count() {
            0 => 0,
            _ => self.with_importing(|keyspace| keyspace.spill_databases(store)),
        };
        self.spill_databases(store) + importing_count
    }

    fn spill_databases(&mut self, store: &dyn SpillStore) -> usize {
        let mut keys: Vec<(usize, Box<[u8]>)> = Vec::new();
        for (number, database) in self.databases.iter().enumerate() {
            let spans = database.iter().flat_map(|database| database.spans());
            for part in spans.flat_map(|(_, span)| span.parts_from(0)) {
                let found = (0..part.len()).map(|index| Found { record: part.record(index), part });
                keys.extend(found.filter(|found| found.can_spill()).map(|found| (number, found.record.key.into())));
            }
        }
        keys.iter().filter_map(|(database, key)| self.spill(self.location(*database, key), key, store)).count()
    }

    /// Moves a key's value to the store. That is no change of the key: it gets no revision, and WATCH sees nothing.
    fn spill(&mut self, location: KeyLocation, key: &[u8], store: &dyn SpillStore) -> Option<()> {
        let found = self.find(location, key)?;
        let spilled = store.spill(&FrozenKey::of(location.database, found), self.settings())?;
        let value_type = found.record.value_type();
        let record = Record { body: Body::Cold { value_type, location: 0 }, ..*found.record };
        let bytes = found.allocated_bytes().saturating_sub(allocated_bytes(&record));
        let cold = Arc::new(ColdValue::new(value_type, bytes, spilled));
        let stamp = found.stamp();
        self.store_at(location, key, NewBody::Cold(cold), &stamp);
        Some(())
    }

    /// Makes the value of a key resident, if it is cold. Like spilling, that is no change of the key.
    #[cold]
    pub(crate) fn warm(&mut self, location: KeyLocation, key: &[u8]) {
        let Some(found) = self.find(location, key) else { return };
        let Some(Stored::Cold(cold)) = found.record.place().map(|place| found.part.stored(place)) else { return };
        let value = cold.to_value();
        let stamp = found.stamp();
        self.store_at(location, key, Content::of(&value).into(), &stamp);
    }
}
