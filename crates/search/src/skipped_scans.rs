//! SKIPINITIALSCAN: an index that leaves out the keys which were last written before its creation.
//!
//! Indexes are built anew at each start. So a shard keeps its revision at the creation of such an index in its
//! snapshots, and all replicas leave out the same keys for as long as the index exists.

use std::collections::BTreeMap;

use resp::{ArgumentRanges, parse_stored, write_command};

use crate::catalog::Catalog;

/// For each index with SKIPINITIALSCAN: the shard's revision when it got the index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SkippedScans(BTreeMap<Vec<u8>, u64>);

impl SkippedScans {
    /// Forgets the indexes that skip nothing any more. A new one skips the keys up to `revision`.
    pub fn follow(&mut self, catalog: &Catalog, revision: u64) {
        let known = |name: &Vec<u8>| (name.clone(), self.0.get(name).copied().unwrap_or(revision));
        self.0 = catalog.unscanned.iter().map(known).collect();
    }

    /// The index has only keys with a higher revision.
    pub(crate) fn revision_of(&self, name: &[u8]) -> Option<u64> {
        self.0.get(name).copied()
    }

    /// A RESP array of names and revisions; `None` if no index skips keys.
    pub fn encode(&self) -> Option<Vec<u8>> {
        if self.0.is_empty() {
            return None;
        }
        let words = self.0.iter().flat_map(|(name, revision)| [name.clone(), revision.to_string().into_bytes()]);
        let mut raw = Vec::new();
        write_command(&mut raw, words.collect::<Vec<_>>());
        Some(raw)
    }

    /// Reads what [`Self::encode`] wrote.
    pub fn decode(raw: &[u8]) -> Option<Self> {
        let mut ranges = ArgumentRanges::default();
        let words: Vec<&[u8]> = parse_stored(raw, &mut ranges).ok()?.iter().collect();
        let (pairs, []) = words.as_chunks() else { return None };
        let parse = |[name, revision]: &[&[u8]; 2]| Some((name.to_vec(), str::from_utf8(revision).ok()?.parse().ok()?));
        pairs.iter().map(parse).collect::<Option<_>>().map(Self)
    }
}
