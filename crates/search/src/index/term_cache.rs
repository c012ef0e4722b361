//! Remembers the ids of recent terms by their hashes. That spares most words the search in the ordered map of terms.
//!
//! ```text
//! bucket: [ entry ][ entry ][ entry ][ entry ]     the newest first
//! entry:  [ 8 bits of the hash | 24 bits of the id ]
//! ```
//!
//! An answer is only a guess: the id may belong to another term by now.

use hnsw::Table;

pub(crate) type TermId = u32;

const WAYS: usize = 4;
const ID_BITS: u32 = 24;
const ID_MASK: u32 = (1 << ID_BITS) - 1;
/// With more terms for each bucket, many buckets would overflow.
const TERMS_PER_BUCKET_MAX: u32 = 2;
const BUCKETS_MAX: u32 = 1 << 18;

type Bucket = [u32; WAYS];

#[derive(Clone, Default)]
pub(super) struct TermCache {
    /// Their number is 0 or a power of two.
    buckets: Table<Bucket>,
}

impl TermCache {
    /// The most bytes for each term.
    pub(super) const TERM_BYTES_MAX: usize = 2 * size_of::<Bucket>() / TERMS_PER_BUCKET_MAX as usize;

    pub(super) fn guess(&self, hash: u64) -> Option<TermId> {
        let bucket = self.buckets.get(self.bucket_of(hash))?;
        bucket.iter().find(|entry| *entry & !ID_MASK == tag_of(hash)).map(|entry| entry & ID_MASK)
    }

    /// Remembers an id. Ids are dense, so the highest tells how many terms there are.
    pub(super) fn insert(&mut self, hash: u64, id: TermId) {
        while self.buckets.len() <= (id / TERMS_PER_BUCKET_MAX).min(BUCKETS_MAX - 1) {
            // Each entry belongs into one of the two copies of its bucket.
            for at in 0..self.buckets.len().max(1) {
                self.buckets.push(self.buckets.get(at).copied().unwrap_or_default());
            }
        }
        if id <= ID_MASK {
            let at = self.bucket_of(hash);
            let bucket = &mut self.buckets[at];
            bucket.rotate_right(1);
            bucket[0] = tag_of(hash) | id;
        }
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.buckets.len() as usize * size_of::<Bucket>()
    }

    fn bucket_of(&self, hash: u64) -> u32 {
        hash as u32 & self.buckets.len().wrapping_sub(1)
    }
}

fn tag_of(hash: u64) -> u32 {
    (hash >> 32) as u32 & !ID_MASK
}

#[cfg(test)]
mod tests {
    use keyspace::murmur64;

    use super::*;

    #[test]
    fn most_terms_are_remembered_while_the_cache_grows() {
        let (mut cache, count) = (TermCache::default(), 20_000);
        let hash = |id: TermId| murmur64(&id.to_le_bytes(), 0);
        assert_eq!(cache.guess(hash(0)), None);
        (0..count).for_each(|id| cache.insert(hash(id), id));
        let missed: Vec<TermId> = (0..count).filter(|id| cache.guess(hash(*id)) != Some(*id)).collect();
        assert!(missed.len() < count as usize / 3, "{}", missed.len());
        assert!(cache.allocated_bytes() <= count as usize * TermCache::TERM_BYTES_MAX);
    }
}
