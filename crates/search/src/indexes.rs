//! All indexes of a replica, and the work that is too slow for apply.
//!
//! Apply indexes each write at once. The rest is background work, in short steps between log entries:
//!
//! 1. A new index scans the keyspace. It follows all writes meanwhile, so it is complete when the scan ends.
//! 2. The documents of slots that have migrated away are removed.
//! 3. Vectors are linked into their HNSW graph, or unlinked. A query searches the waiting vectors exactly.

use std::collections::BTreeMap;
use std::sync::Arc;

use keyspace::{Garbage, IndexChanges, Keyspace, ScanPosition, SecondaryIndexes};
use module_api::Outcome;

use crate::catalog::Catalog;
use crate::index::{Index, ValueIndex};
use crate::vector::GraphChange;

/// A step of background work ends after this many keys, or after values of this size.
const STEP_KEYS: usize = 64;
const STEP_BYTES: usize = 16 << 10;
/// A new index of a keyspace with few keys gets its first steps at once, so that a transaction can use it.
const FIRST_STEPS: usize = 8;

/// The scan that builds an index.
#[derive(Clone, Copy)]
pub(crate) struct Build {
    next: ScanPosition,
    pub(crate) scanned_count: usize,
}

/// An index, and its scan unless the index is complete.
#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) index: Index,
    pub(crate) build: Option<Build>,
}

/// The indexes of a replica. A clone is a snapshot.
#[derive(Clone, Default)]
pub(crate) struct Indexes {
    pub(crate) catalog: Catalog,
    entries: BTreeMap<Arc<[u8]>, Arc<Entry>>,
}

/// The next step of background work.
pub struct IndexWork {
    index: Arc<[u8]>,
    step: Step,
}

enum Step {
    Scan,
    RemoveDropped,
    /// For the vector field at this position of the schema.
    Link(usize, GraphChange),
}

/// Figures for INFO.
#[derive(Clone, Copy, Default)]
pub struct IndexStats {
    /// How many indexes there are.
    pub index_count: usize,
    /// How many of them are being built.
    pub building_count: usize,
    /// How many vectors wait for their place in a graph.
    pub waiting_vector_count: usize,
    /// An estimate of the memory of all indexes.
    pub allocated_bytes: usize,
}

/// Makes the indexes of a keyspace match a catalog. Returns the indexes that were dropped.
pub fn define_indexes(keyspace: &mut Keyspace, catalog: &Catalog) -> Option<Garbage> {
    let mut old = keyspace.take_indexes::<Indexes>().unwrap_or_default();
    let mut indexes = Indexes { catalog: catalog.clone(), entries: BTreeMap::new() };
    for definition in catalog.definitions() {
        let name = &definition.name[..];
        let is_same = old.entries.get(name).is_some_and(|old| old.index.definition.command == definition.command);
        let kept = is_same.then(|| old.entries.remove(name)).flatten();
        let new = || Entry::new(Index::new(Arc::clone(definition)), keyspace, catalog);
        indexes.entries.insert(name.into(), kept.unwrap_or_else(new));
    }
    if !catalog.is_empty() {
        keyspace.put_indexes(Box::new(indexes));
    }
    (!old.entries.is_empty()).then_some(old as Garbage)
}

/// Figures about the indexes of a keyspace.
pub fn index_stats(keyspace: &Keyspace) -> IndexStats {
    let mut stats = IndexStats::default();
    for Entry { index, build } in entries(keyspace).map(|(_, entry)| entry) {
        stats.index_count += 1;
        stats.building_count += usize::from(build.is_some());
        let vectors = index.fields.iter().filter_map(|field| field.vectors());
        stats.waiting_vector_count += vectors.map(|vectors| vectors.waiting_count()).sum::<usize>();
        stats.allocated_bytes += index.memory().total();
    }
    stats
}

fn entries(keyspace: &Keyspace) -> impl Iterator<Item = (&Arc<[u8]>, &Entry)> {
    let all = keyspace.indexes::<Indexes>().into_iter().flat_map(|indexes| &indexes.entries);
    all.map(|(name, entry)| (name, &**entry))
}

impl IndexWork {
    /// Chooses the next step, and does the part of it that only reads. `None` if there is no work.
    pub fn plan(keyspace: &Keyspace) -> Option<Self> {
        let first = |step_of: &dyn Fn(&Entry) -> Option<Step>| {
            entries(keyspace).find_map(|(name, entry)| Some(Self { step: step_of(entry)?, index: Arc::clone(name) }))
        };
        let link = |entry: &Entry| {
            let mut fields = entry.index.fields.iter().enumerate();
            fields.find_map(|(at, field)| Some(Step::Link(at, field.vectors()?.plan()?)))
        };
        first(&|entry| entry.build.map(|_| Step::Scan))
            .or_else(|| first(&|entry| entry.index.has_dropped().then_some(Step::RemoveDropped)))
            .or_else(|| first(&link))
    }

    /// Finishes the step. The keyspace must not have changed since [`Self::plan`].
    pub fn apply(self, keyspace: &mut Keyspace) {
        let mut indexes = keyspace.take_indexes::<Indexes>().expect("the step was planned for an index");
        let entry = Arc::make_mut(indexes.entries.get_mut(&self.index).expect("the step was planned for this index"));
        match self.step {
            Step::Scan => entry.scan(keyspace),
            Step::RemoveDropped => {
                let mut bytes = 0;
                while let Some(removed) = (bytes < STEP_BYTES).then(|| entry.index.remove_dropped()).flatten() {
                    bytes += removed.max(STEP_BYTES / STEP_KEYS);
                }
            }
            Step::Link(field, change) => match &mut entry.index.fields[field].values {
                ValueIndex::Vector(vectors) => vectors.apply(change),
                _ => unreachable!("only a vector field has a graph"),
            },
        }
        keyspace.put_indexes(indexes);
    }
}

impl Entry {
    fn new(index: Index, keyspace: &Keyspace, catalog: &Catalog) -> Arc<Self> {
        let mut entry = Self { index, build: Some(Build { next: ScanPosition::START, scanned_count: 0 }) };
        if keyspace.count_to_index() * catalog.names().len() <= FIRST_STEPS * STEP_KEYS {
            (0..FIRST_STEPS).for_each(|_| entry.scan(keyspace));
        }
        Arc::new(entry)
    }

    /// Indexes the next few keys.
    fn scan(&mut self, keyspace: &Keyspace) {
        let Some(Build { next, mut scanned_count }) = self.build else { return };
        let ((keys, mut next), mut bytes) = (keyspace.scan_to_index(next, STEP_KEYS), 0);
        for same in keys.chunk_by(|one, other| one.0 == other.0) {
            if bytes >= STEP_BYTES {
                next = Some(same[0].0);
                break;
            }
            scanned_count += same.len();
            for (_, key) in same {
                if self.index.definition.has_prefix_of(key) && self.index.id_of(key).is_none() {
                    let stored = keyspace.key_to_index(key);
                    bytes += stored.as_ref().map_or(0, |stored| stored.value.allocated_bytes());
                    self.index.update(key, stored.as_ref(), keyspace.clock_ms());
                }
            }
        }
        self.build = next.map(|next| Build { next, scanned_count });
    }
}

impl Indexes {
    /// The index with this name or alias.
    pub(crate) fn find<'a>(keyspace: &'a Keyspace, name: &[u8]) -> Outcome<&'a Entry> {
        let indexes = keyspace.indexes::<Self>().ok_or_else(|| crate::error::no_index(name))?;
        Ok(indexes.entries.get(&indexes.catalog.get(name)?.name[..]).expect("each definition has an index"))
    }
}

impl SecondaryIndexes for Indexes {
    fn covers(&self, key: &[u8]) -> bool {
        self.entries.values().any(|entry| entry.index.definition.has_prefix_of(key))
    }

    fn update(&mut self, keyspace: &Keyspace, changes: &IndexChanges) -> Option<Garbage> {
        if changes.is_replaced {
            let old = self.entries.clone();
            for entry in self.entries.values_mut() {
                *entry = Entry::new(Index::new(Arc::clone(&entry.index.definition)), keyspace, &self.catalog);
            }
            return Some(Box::new(old));
        }
        if let Some(slots) = &changes.dropped_slots {
            self.entries.values_mut().for_each(|entry| Arc::make_mut(entry).index.drop_slots(slots));
        }
        for key in &changes.keys {
            let stored = keyspace.key_to_index(key);
            for entry in self.entries.values_mut().filter(|entry| entry.index.definition.has_prefix_of(key)) {
                Arc::make_mut(entry).index.update(key, stored.as_ref(), keyspace.clock_ms());
            }
        }
        None
    }

    fn frozen(&self) -> Box<dyn SecondaryIndexes> {
        Box::new(self.clone())
    }
}
