//! The index of a large object: from the hash of a key to the member's position.

use std::sync::Arc;

use keyspace::Digest;

/// A chunk is split when it has more entries.
const CHUNK_ENTRIES_MAX: usize = 512;

/// A sorted set of entries, in copy-on-write chunks. An entry is 32 bits of a key's hash, followed by 32 bits of its
/// position. So the index takes 8 bytes for each member, and the caller compares the keys.
#[derive(Clone)]
pub(super) struct KeyIndex {
    /// No chunk is empty.
    chunks: Vec<Arc<Vec<u64>>>,
}

/// The hash is cryptographic, so many keys with the same hash are too expensive to find.
fn entry(key: &[u8], position: usize) -> u64 {
    let mut digest = Digest::new();
    digest.stream(key);
    digest.finish() << 32 | position as u64
}

impl KeyIndex {
    pub(super) fn of<'a>(keys: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut entries: Vec<u64> = keys.enumerate().map(|(position, key)| entry(key, position)).collect();
        entries.sort_unstable();
        Self { chunks: entries.chunks(CHUNK_ENTRIES_MAX / 2).map(|chunk| Arc::new(chunk.to_vec())).collect() }
    }

    /// The positions at which a key may be.
    pub(super) fn candidates(&self, key: &[u8]) -> impl Iterator<Item = usize> + use<'_> {
        let first = entry(key, 0);
        let chunks = self.chunks[self.chunk_of(first)..].iter();
        let entries = chunks.flat_map(move |chunk| &chunk[chunk.partition_point(|found| *found < first)..]);
        entries.map_while(move |found| u32::try_from(found - first).ok()).map(|position| position as usize)
    }

    pub(super) fn insert(&mut self, key: &[u8], position: usize) {
        let entry = entry(key, position);
        let at = self.chunk_of(entry);
        let Some(chunk) = self.chunks.get_mut(at).map(Arc::make_mut) else {
            return self.chunks.push(Arc::new(vec![entry]));
        };
        chunk.reserve_exact(1);
        chunk.insert(chunk.partition_point(|found| *found < entry), entry);
        if chunk.len() > CHUNK_ENTRIES_MAX {
            let upper = chunk.split_off(CHUNK_ENTRIES_MAX / 2);
            chunk.shrink_to_fit();
            self.chunks.insert(at + 1, Arc::new(upper));
        }
    }

    pub(super) fn remove(&mut self, key: &[u8], position: usize) {
        let entry = entry(key, position);
        let at = self.chunk_of(entry);
        let chunk = Arc::make_mut(&mut self.chunks[at]);
        chunk.remove(chunk.binary_search(&entry).expect("every member has an entry"));
        if chunk.is_empty() {
            self.chunks.remove(at);
        }
    }

    /// The chunk that has an entry, or would get it.
    fn chunk_of(&self, entry: u64) -> usize {
        self.chunks.partition_point(|chunk| chunk[0] <= entry).saturating_sub(1)
    }
}
