//! Active expiry: removes expired keys and hash fields before the commands of a log entry run.

use slot::Slot;

use crate::changes::effects::{Expired, TouchedKey};
use crate::changes::events::EventClass;
use crate::context::Semantics;
use crate::keyspace::{KeyLocation, Keyspace};
use crate::layout::database::Database;
use crate::layout::expiry_index::ExpiryIndex;
use crate::layout::records::StoredRecord;
use crate::values::collection::CollectionValue;
use crate::values::hash::HashValue;

/// How much of hashes one entry visits for their expired fields, because a replica may have to load them all.
const EXPIRING_HASH_BYTES_MAX: usize = 32 << 20;

/// The next expiry time, and the location of its key. Several keys with the same hash share a location.
type NextExpiry = (u64, KeyLocation);

impl Keyspace {
    /// Pins or unpins a key. Pins are in no snapshot: their owner must set them again after loading one.
    pub fn set_pinned(&mut self, key: &[u8], is_pinned: bool) {
        let location = self.location(0, key);
        let position = (location.slot.number(), location.hash);
        if is_pinned {
            self.pinned.keys.insert(position);
        } else {
            self.pinned.keys.remove(&position);
        }
    }

    /// Pins or unpins all keys at once, independently of [`Self::set_pinned`].
    pub fn set_all_pinned(&mut self, is_pinned: bool) {
        self.pinned.is_all = is_pinned;
    }

    /// Records an expired key or field in the effects, if changes are tracked.
    pub(crate) fn record_expired(&mut self, location: KeyLocation, key: &[u8], field: Option<&[u8]>) {
        if self.tracks_changes {
            let key = TouchedKey { database: location.database, key: key.into() };
            self.effects.expired.push(Expired { key, field: field.map(Into::into) });
        }
    }

    /// Begins to apply a log entry. Advances the log clock, which never goes back, and removes up to `count_max`
    /// expired keys and hash fields. Keys come first, ordered by (expiry time, database, slot, hash, key). Fields
    /// follow in the same order, and then by name. Returns how many were removed. The next command must begin with
    /// [`Keyspace::begin_command`].
    pub fn remove_expired(&mut self, now_ms: u64, count_max: usize) -> usize {
        self.remove_expired_as(Semantics::V3, now_ms, count_max)
    }

    /// As [`Self::remove_expired`], for an entry with these semantics. From V3 on, the hash that exceeds
    /// `EXPIRING_HASH_BYTES_MAX` is the last one. All its expired fields go next, so that large hashes keep pace.
    pub fn remove_expired_as(&mut self, semantics: Semantics, now_ms: u64, count_max: usize) -> usize {
        self.clock_ms = self.clock_ms.max(now_ms);
        self.begin_command();
        let count_max = if self.expires_actively() { count_max } else { 0 };
        let mut count = 0;
        while count < count_max
            && let Some((expires_at_ms, location)) = self.next_expiring(|database| &database.expiries)
            && expires_at_ms <= self.clock_ms
        {
            let key = self.first_key(location, |_, record| record.expires_at_ms == Some(expires_at_ms));
            self.expire(location, &key);
            count += 1;
        }
        let first_event = self.effects.events.len();
        let mut loaded_bytes = 0;
        let mut room_bytes = if semantics >= Semantics::V3 { EXPIRING_HASH_BYTES_MAX } else { usize::MAX };
        while count < count_max
            && room_bytes > 0
            && let Some((expires_at_ms, location)) = self.next_expiring(|database| &database.field_expiries)
            && expires_at_ms <= self.clock_ms
        {
            let key = self.first_key(location, |keyspace, record| {
                keyspace.part(location).expect("the key is there").field_expiry_ms(&record) == Some(expires_at_ms)
            });
            count += self.change_within_memory(location, &key, &mut loaded_bytes, |keyspace| {
                keyspace.expire_fields(location, &key, expires_at_ms, count_max - count, &mut room_bytes)
            });
        }
        // Consecutive expired fields of one hash produce a single event.
        if self.effects.events.len() > first_event {
            let mut expired = self.effects.events.split_off(first_event);
            expired.dedup();
            self.effects.events.append(&mut expired);
        }
        count
    }

    /// Whether only keys expire until `now_ms`, no hash fields, and `accepts` is true for the database and the name of each.
    pub fn expires_only(&self, now_ms: u64, mut accepts: impl FnMut(usize, &[u8]) -> bool) -> bool {
        let mut accepts_hash = |database, slot, hash| {
            let slot = Slot::new(slot).expect("the expiry index has only valid slots");
            let part =
                self.part(KeyLocation { database, slot, hash }).expect("an indexed expiry time belongs to a key");
            part.with_hash(self.settings().hash_key, slot, hash).all(|record| accepts(database, record.key))
        };
        self.next_expiring(|database| &database.field_expiries).is_none_or(|(at_ms, _)| at_ms > now_ms)
            && self.databases.iter().enumerate().all(|(database, found)| {
                let entries = found.iter().flat_map(|found| self.pinned.unpinned(&found.expiries));
                entries.take_while(|entry| entry.0 <= now_ms).all(|(_, slot, hash)| accepts_hash(database, slot, hash))
            })
    }

    /// On a fresh [`Self::copy_to_read`] of `original`: removes the keys that [`Self::remove_expired`] would remove
    /// from the original at this copy's clock. Expired fields stay.
    pub fn remove_expired_keys_like(&mut self, original: &Self, count_max: usize) {
        let mut expired = Vec::new();
        for (database, found) in original.databases.iter().enumerate().filter(|_| original.expires_actively()) {
            let entries = found.iter().flat_map(|found| original.pinned.unpinned(&found.expiries));
            let due = entries.take_while(|entry| entry.0 <= self.clock_ms).take(count_max);
            expired.extend(due.map(|(expires_at_ms, slot, hash)| (expires_at_ms, database, slot, hash)));
        }
        expired.sort_unstable();
        for (expires_at_ms, database, slot, hash) in expired.into_iter().take(count_max) {
            let slot = Slot::new(slot).expect("the expiry index has only valid slots");
            let location = KeyLocation { database, slot, hash };
            let key = self.first_key(location, |_, record| record.expires_at_ms == Some(expires_at_ms));
            self.expire(location, &key);
        }
    }

    /// Removes up to this many expired keys of a database, ordered by (expiry time, slot, hash, key).
    pub(crate) fn remove_expired_keys_of(&mut self, database: usize, count_max: usize) {
        for _ in 0..count_max {
            let first = self.databases[database].as_ref().and_then(|found| found.expiries.first());
            let Some((expires_at_ms, slot, hash)) = first.filter(|first| first.0 <= self.clock_ms) else { return };
            let location =
                KeyLocation { database, slot: Slot::new(slot).expect("the expiry index has only valid slots"), hash };
            let key = self.first_key(location, |_, record| record.expires_at_ms == Some(expires_at_ms));
            self.expire(location, &key);
        }
    }

    /// The earliest expiry time of any key or field that is not pinned, in ms since 1970. `None` if nothing has a TTL,
    /// or if active expiry is off.
    pub fn next_expiry_ms(&self) -> Option<u64> {
        if !self.expires_actively() {
            return None;
        }
        let key = self.next_expiring(|database| &database.expiries);
        let field = self.next_expiring(|database| &database.field_expiries);
        [key, field].into_iter().flatten().map(|expiring| expiring.0).min()
    }

    fn next_expiring(&self, expiries: impl Fn(&Database) -> &ExpiryIndex) -> Option<NextExpiry> {
        let databases = self.databases.iter().enumerate();
        let firsts = databases.filter_map(|(database, found)| {
            let (expires_at_ms, slot, hash) = self.pinned.first_unpinned(expiries(found.as_ref()?))?;
            let slot = Slot::new(slot).expect("the expiry index has only valid slots");
            Some((expires_at_ms, KeyLocation { database, slot, hash }))
        });
        firsts.min_by_key(|expiring| (expiring.0, expiring.1.database))
    }

    /// Returns the smallest name among the keys with this slot and hash for which `applies` is true.
    fn first_key(&self, location: KeyLocation, applies: impl Fn(&Self, StoredRecord<'_>) -> bool) -> Vec<u8> {
        let part = self.part(location).expect("an indexed expiry time belongs to a key");
        let expiring = part
            .with_hash(self.settings().hash_key, location.slot, location.hash)
            .filter(|record| applies(self, *record));
        expiring.map(|record| record.key).min().expect("an indexed expiry time belongs to a key").to_vec()
    }

    /// Removes up to `count_max` fields of a hash that expire at `expires_at_ms`, or all expired ones if the hash uses up
    /// `room_bytes`. Returns how many were removed.
    fn expire_fields(
        &mut self,
        location: KeyLocation,
        key: &[u8],
        expires_at_ms: u64,
        count_max: usize,
        room_bytes: &mut usize,
    ) -> usize {
        let clock_ms = self.clock_ms;
        let mut hash = self.edit_at::<HashValue>(location, key).expect("only hashes have fields that expire");
        *room_bytes = room_bytes.saturating_sub(sampled_bytes(&hash));
        let until_ms = if *room_bytes == 0 { clock_ms } else { expires_at_ms };
        let mut count = 0;
        while count < count_max
            && let Some(expiring) = hash.next_expiring().filter(|expiring| expiring.expires_at_ms <= Some(until_ms))
        {
            let field = expiring.field.to_vec();
            hash.record_expired_field(&field);
            hash.remove(&field);
            count += 1;
        }
        debug_assert!(hash.next_expiry_ms() > Some(expires_at_ms) || count == count_max || hash.expiring_count() == 0);
        hash.record_expired_fields(count, EventClass::Expired);
        count
    }
}

/// Estimates the size of a hash from a few fields. Unlike its allocated size, that is the same on every replica.
fn sampled_bytes(hash: &HashValue) -> usize {
    const SAMPLES_MAX: usize = 8;
    const FIELD_OVERHEAD_BYTES: usize = 64;
    let count = hash.len().min(SAMPLES_MAX);
    let samples = (0..count).map(|sample| hash.field_at(sample * hash.len() / count));
    let bytes: usize = samples.map(|timed| FIELD_OVERHEAD_BYTES + timed.field.len() + timed.value.len()).sum();
    bytes.checked_div(count).unwrap_or(0).saturating_mul(hash.len())
}
