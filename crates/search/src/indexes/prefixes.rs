//! Finds the indexes of a key by its name. Every write does that, so the time must not grow with the number of indexes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::catalog::Catalog;
use crate::index::indexing_factor;

#[derive(Default)]
pub(super) struct Prefixes {
    /// The names of the indexes that have each prefix.
    names: BTreeMap<Vec<u8>, Vec<Arc<[u8]>>>,
    lengths: BTreeSet<usize>,
    /// The highest sum of [`indexing_factor`] over the indexes of one key.
    pub(super) factor_max: usize,
}

impl Prefixes {
    pub(super) fn of(catalog: &Catalog) -> Self {
        let mut all = Self::default();
        let mut factors = BTreeMap::new();
        for definition in catalog.definitions() {
            factors.insert(&definition.name[..], indexing_factor(definition));
            // Of two prefixes of one key only the shorter is kept, so that the key is indexed once.
            let mut prefixes: Vec<&Vec<u8>> = definition.prefixes.iter().collect();
            prefixes.sort_unstable();
            prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
            for prefix in prefixes {
                all.names.entry(prefix.clone()).or_default().push(definition.name[..].into());
                all.lengths.insert(prefix.len());
            }
        }
        let factor_of = |prefix: &Vec<u8>| all.indexes_of(prefix).map(|name| factors[&name[..]]).sum::<usize>();
        all.factor_max = all.names.keys().map(factor_of).max().unwrap_or(0);
        all
    }

    pub(super) fn indexes_of(&self, key: &[u8]) -> impl Iterator<Item = &Arc<[u8]>> {
        self.lengths.range(..=key.len()).filter_map(|length| self.names.get(&key[..*length])).flatten()
    }
}
