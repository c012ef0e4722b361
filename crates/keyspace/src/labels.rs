//! The labels of values, and the index that finds keys by label.
//!
//! The index is derived state. Each database keeps its own up to date with every write, as it does its expiry index.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What a label takes besides its text: two boxes, and its share of the index.
const LABEL_OVERHEAD_BYTES: usize = 64;

type Text = Box<[u8]>;
type KeySet = BTreeSet<Arc<[u8]>>;

/// The pairs of a name and a value that describe a value, in the order in which they were given. Cheap to clone.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Labels {
    pairs: Arc<[(Text, Text)]>,
    text_bytes: usize,
}

impl Labels {
    /// Copies the pairs.
    pub fn new(pairs: &[(&[u8], &[u8])]) -> Self {
        let text_bytes = pairs.iter().map(|(name, value)| name.len() + value.len()).sum();
        Self { pairs: pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect(), text_bytes }
    }

    /// The names and the values.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &[u8])> {
        self.pairs.iter().map(|(name, value)| (&name[..], &value[..]))
    }

    /// An estimate of the memory, with that in the index.
    pub fn allocated_bytes(&self) -> usize {
        self.text_bytes + self.pairs.len() * LABEL_OVERHEAD_BYTES
    }
}

/// The keys of one database, by the name and the value of each of their labels.
#[derive(Default, PartialEq, Eq)]
pub(crate) struct LabelIndex {
    keys: BTreeMap<Text, BTreeMap<Text, KeySet>>,
    /// Set in a copy of a database, which has no index. A lookup then reads all keys.
    pub(crate) is_absent: bool,
}

impl LabelIndex {
    pub(crate) const ABSENT: Self = Self { keys: BTreeMap::new(), is_absent: true };

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Records that the labels of a key have changed.
    #[inline]
    pub(crate) fn change(&mut self, key: &[u8], before: Option<&Labels>, after: Option<&Labels>) {
        if before != after && !self.is_absent {
            before.into_iter().for_each(|labels| self.remove(key, labels));
            after.into_iter().for_each(|labels| self.insert(&key.into(), labels));
        }
    }

    fn insert(&mut self, key: &Arc<[u8]>, labels: &Labels) {
        for (name, value) in labels.iter() {
            self.keys.entry(name.into()).or_default().entry(value.into()).or_default().insert(Arc::clone(key));
        }
    }

    fn remove(&mut self, key: &[u8], labels: &Labels) {
        for (name, value) in labels.iter() {
            let Some(values) = self.keys.get_mut(name) else { continue };
            if values.get_mut(value).is_some_and(|keys| keys.remove(key) && keys.is_empty()) {
                values.remove(value);
            }
            if values.is_empty() {
                self.keys.remove(name);
            }
        }
    }

    /// The keys for each of the values that a label has.
    pub(crate) fn sets<'a>(&'a self, name: &[u8], values: &[&[u8]]) -> Vec<&'a KeySet> {
        values.iter().filter_map(|value| self.keys.get(name)?.get(*value)).collect()
    }
}
