//! A copy of the keyspace for slow reads on a separate thread, and for transactions over all keys.

use crate::keyspace::Keyspace;

impl Keyspace {
    /// Returns a private copy of the keyspace. The copy shares the data as [`Keyspace::freeze`] does: it clones one
    /// `Arc` per span of sixteen slots. It also copies the key counts by slot, 64 KiB for each database with keys. With
    /// the same context, every read gives the same result on the copy and on the original.
    ///
    /// The copy has no expiry index. So [`Keyspace::next_expiry_ms`] returns `None`, and the copy's expiry totals do
    /// not follow writes to the copy. A read of the copy also updates the key's LRU/LFU data in the
    /// original, until a write to the original copies the partition that holds the key.
    pub fn copy_to_read(&self) -> Self {
        let mut copy = Self::restore(*self.settings(), self.clock_ms(), self.revision(), self.deletions.clone());
        copy.set_accesses(self.accesses());
        copy.set_expires_actively(self.expires_actively());
        copy.reported = self.reported;
        copy.is_tiered = self.is_tiered;
        copy.served_slots.clone_from(&self.served_slots);
        copy.loaded_types.clone_from(&self.loaded_types);
        copy.indexing = self.indexing.frozen();
        for (database, to) in self.databases.iter().zip(&mut copy.databases) {
            let held = database.as_ref().filter(|database| database.key_count() > 0);
            *to = held.map(|database| Box::new(database.copy_to_read()));
        }
        copy
    }
}
