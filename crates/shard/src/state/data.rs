//! The data of a shard, with everything that the same lock protects.

use std::collections::BTreeMap;

use std::ops::{Deref, DerefMut};

use commands::{CommandError, Spec};
use keyspace::{Context, DATABASE_COUNT, Keyspace, Semantics};
use resp::Arguments;
use slot::{Slot, SlotSet};

use crate::feed::Feed;
use crate::fence::{Fence, FencedSlots};
use crate::import::Import;
use crate::scripts::Scripts;
use crate::slot_migration::SlotMigrations;
use crate::transaction::table::TransactionTable;

/// How many keys [`Data::least_bytes_of`] measures.
const MEASURED_KEYS_MAX: usize = 500;

/// The data of a shard, and the slots that it serves: everything under one lock.
pub struct Data {
    /// The data.
    pub keyspace: Keyspace,
    /// The slots that are served.
    pub fence: Fence,
    /// The script cache and the function libraries.
    pub scripts: Scripts,
    /// The unfinished import, if there is one.
    pub import: Option<Import>,
    /// The slot migrations in which the shard participates.
    pub migrations: SlotMigrations,
    /// The change feed, while it has consumers.
    pub feed: Option<Feed>,
    /// The locks and the decisions of transactions across shards.
    pub transactions: TransactionTable,
}

impl Data {
    /// The data of a new shard.
    pub(crate) fn new(keyspace: Keyspace, fence: Fence) -> Self {
        let (scripts, migrations) = (Scripts::default(), SlotMigrations::default());
        let mut data = Self {
            keyspace,
            fence,
            scripts,
            import: None,
            migrations,
            feed: None,
            transactions: TransactionTable::default(),
        };
        data.publish_fence();
        data
    }

    /// Tells the keyspace which slots are served. Call it after the fence or the keyspace was replaced.
    pub(crate) fn publish_fence(&mut self) {
        self.keyspace.set_served_slots(self.fence.version().map(|_| self.open_slots()));
    }

    /// Finds the row of a command in a log entry.
    pub(crate) fn resolve(
        &self,
        semantics: Semantics,
        arguments: Arguments<'_>,
    ) -> Result<&'static Spec, CommandError> {
        commands::resolve_under(semantics, arguments, || self.scripts.functions.modules.lookup(arguments.name()))
    }

    /// Gives the keyspace the search indexes and the types of the modules. Call it after the functions or the keyspace
    /// were replaced. Returns the indexes that were dropped.
    pub(crate) fn publish_definitions(&mut self) -> Option<keyspace::Garbage> {
        self.keyspace.set_loaded_types(self.scripts.functions.modules.table().types());
        let Scripts { functions, skipped_scans, .. } = &mut self.scripts;
        // A new shard may get its first slots' keys before the definitions, and those keys may be newer than an index.
        let has_slots = !matches!(&self.fence, Fence::Slots(fenced) if fenced.slots.is_empty());
        skipped_scans.follow(&functions.indexes, if has_slots { self.keyspace.revision() } else { 0 });
        search::define_indexes(&mut self.keyspace, &functions.indexes, skipped_scans)
    }

    /// See [`search::idle_indexes`].
    pub fn idle_indexes(&self, since_ms: u64, now_ms: u64) -> Vec<std::sync::Arc<[u8]>> {
        search::idle_indexes(&self.keyspace, since_ms, now_ms)
    }

    /// Figures about the search indexes.
    pub fn index_stats(&self) -> search::IndexStats {
        search::index_stats(&self.keyspace)
    }

    /// The version of the libraries of functions; 0 if there never were any.
    pub fn functions_version(&self) -> u64 {
        self.scripts.functions.version
    }

    /// Whether an import has loaded only a part of the data.
    pub fn is_incomplete(&self) -> bool {
        self.import.as_ref().is_some_and(Import::is_copying)
    }

    /// The slots that the shard serves.
    pub fn open_slots(&self) -> SlotSet {
        match &self.fence {
            Fence::All => SlotSet::all(),
            Fence::Slots(fenced) => fenced.slots.clone(),
        }
    }

    /// The number of keys in each non-empty database, including keys that have expired and are not removed yet.
    pub fn key_counts(&self) -> BTreeMap<u8, u64> {
        let counts = (0..).zip((0..DATABASE_COUNT).map(|database| self.keyspace.key_count(database) as u64));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    /// How many keys these slots have, in all databases.
    pub fn keys_of(&self, slots: &SlotSet) -> usize {
        self.keyspace.count_of(slots)
    }

    /// Whether this shard, as the source, may begin to copy the keys of a migration: its log has neither closed the
    /// slots nor applied the outcome.
    ///
    /// A new copy replaces the keys that the target has imported. Once the slots are closed, those keys may be
    /// complete, and the topology may have given the slots to the target. After that outcome the source has no keys.
    pub fn may_begin_copy(&self, number: u64) -> bool {
        let is_undecided = self.fence.version().is_some_and(|version| self.migrations.accepts(number, version));
        is_undecided && !self.migrations.has_closed(number)
    }

    /// Whether transactions across shards allow these slots to be closed for a migration.
    pub(crate) fn may_close(&self, slots: &SlotSet) -> bool {
        self.transactions.may_close(slots, &self.open_slots())
    }

    /// A low estimate of the memory that the keys of these slots use. Some keys are measured, and every other key is
    /// assumed to be as small as the smallest of those.
    pub fn least_bytes_of(&self, slots: &SlotSet) -> u64 {
        let mut measured = Vec::new();
        for database in (0..DATABASE_COUNT).filter(|database| self.keyspace.key_count(*database) > 0) {
            let context = Context::of_read(database, self.keyspace.clock_ms(), 0, 0);
            let has_keys = |slot: &Slot| self.keyspace.slot_key_count(&context, *slot) > 0;
            let keys = slots.iter().filter(has_keys).flat_map(|slot| self.keyspace.slot_keys(&context, slot));
            let keys = keys.take(MEASURED_KEYS_MAX - measured.len());
            measured.extend(keys.filter_map(|key| self.keyspace.key_bytes(&context, key)));
        }
        let others = self.keys_of(slots).saturating_sub(measured.len());
        (measured.iter().sum::<usize>() + others * measured.iter().min().unwrap_or(&0)) as u64
    }

    /// Whether any slot is served.
    pub fn serves_any(&self) -> bool {
        match &self.fence {
            Fence::All => true,
            Fence::Slots(fenced) => !fenced.slots.is_empty(),
        }
    }

    /// Whether commands on this slot are accepted.
    pub fn serves(&self, slot: Slot) -> bool {
        self.fence.serves(slot)
    }
}

impl Deref for Data {
    type Target = Keyspace;

    fn deref(&self) -> &Keyspace {
        &self.keyspace
    }
}

impl DerefMut for Data {
    fn deref_mut(&mut self) -> &mut Keyspace {
        &mut self.keyspace
    }
}

/// Applies one FENCE or KEY command of a fence entry. Returns false if this version does not understand the command.
pub(crate) fn change_fence(data: &mut Data, words: Arguments<'_>) -> bool {
    if words.name() != b"KEY" {
        let Some(mut next) = FencedSlots::parse(words) else { return false };
        data.migrations.subtract_closed(&mut next.slots);
        data.fence.change(next);
        data.publish_fence();
        return true;
    }
    let number = |index| std::str::from_utf8(words.get(index)?).ok()?.parse().ok();
    let (Some(first), Some(second)) = (number(1), number(2)) else { return false };
    if data.keyspace.settings().hash_key == [0; 2] && data.keyspace.revision() == 0 {
        let (mut settings, clock_ms) = (*data.keyspace.settings(), data.keyspace.clock_ms());
        let accesses = data.keyspace.accesses();
        settings.hash_key = [first, second];
        data.keyspace = Keyspace::new(settings);
        data.publish_fence();
        data.keyspace.set_accesses(accesses);
        data.keyspace.remove_expired(clock_ms, 0);
        data.publish_definitions();
    }
    true
}
