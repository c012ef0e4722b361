//! Iterates over keys: SCAN, KEYS, RANDOMKEY.
//!
//! ```text
//! cursor: [ slot 14 bits | upper 31 bits of a hash | MARK 8 bits ]        0 begins, and 0 is the end
//! ```
//!
//! A cursor names the position where the scan continues: every key at or after it, in the order (slot, hash), is still
//! to come. Keys with the same upper 31 bits come in one page. So a key that exists during the whole scan is returned
//! once, however many others are added and removed, and a cursor stays valid on every replica and across restarts.
//!
//! Cursors are below 2^53: many clients keep them in a double or in a signed 64-bit integer.
//!
//! Each shard has its own hash key, so a position within a slot means nothing after the slot has migrated. A scan
//! through the proxy therefore uses **tagged cursors**, which also name the order that they belong to:
//!
//! ```text
//! cursor: [ slot 14 bits | bucket - 1, 14 bits | tag 17 bits | MARK 8 bits ]
//! ```
//!
//! A bucket is the upper 14 bits of a hash, and the keys of a bucket come in one page. The tag is derived from
//! [`Keyspace::order_id`], and is never 0. A shard with another tag starts the slot again. Read as an ordinary cursor, a
//! tagged one points into the bucket before its own, so an earlier version repeats keys and skips none.
//!
//! Earlier versions returned `[ slot 14 bits | upper 50 bits of a hash ]`. Such a cursor still works. It is recognized
//! by its size or, in the first eight slots, because its lowest bits are not `MARK`. One in 256 old cursors in those
//! slots ends in `MARK` by chance, and continues at a wrong position.

use std::hash::Hasher;

use siphasher::sip::SipHasher13;
use slot::Slot;

use crate::context::Context;
use crate::keyspace::Keyspace;
use crate::layout::part::HashedRecord;
use crate::random::Random;
use crate::values::collection::ValueType;

/// The cursor that begins a scan, and the one that ends it.
pub const SCAN_DONE: u64 = 0;

/// How many of a hash's upper bits a cursor contains.
const HASH_BITS: u32 = 31;
const MARK_BITS: u32 = 8;
/// The lowest bits of every cursor except 0. They distinguish it from a cursor of an earlier version.
const MARK: u64 = 0b1010_0101;
const CURSOR_BITS: u32 = 14 + HASH_BITS + MARK_BITS;
/// How many of a hash's upper bits a tagged cursor contains.
const BUCKET_BITS: u32 = 14;
const TAG_BITS: u32 = HASH_BITS - BUCKET_BITS;
/// How many bits of a hash a cursor of an earlier version has.
const OLD_HASH_BITS: u32 = 50;

/// How often RANDOMKEY retries after drawing an expired key. Redis has the same limit.
const DRAWS_MAX: usize = 100;

/// Returns the cursor that starts a scan at the first key of this slot.
pub const fn scan_from(slot: Slot) -> u64 {
    cursor_at(slot, 0)
}

/// The slot that a cursor points into.
pub fn scan_slot(cursor: u64) -> Slot {
    position_of(cursor).0
}

const fn cursor_at(slot: Slot, hash: u64) -> u64 {
    ((slot.number() as u64) << HASH_BITS | hash >> (u64::BITS - HASH_BITS)) << MARK_BITS | MARK
}

/// Decodes a cursor into the slot and the hash at which the scan continues.
fn position_of(cursor: u64) -> (Slot, u64) {
    let is_marked = cursor >> CURSOR_BITS == 0 && cursor & ((1 << MARK_BITS) - 1) == MARK;
    let (place, hash_bits) = if is_marked { (cursor >> MARK_BITS, HASH_BITS) } else { (cursor, OLD_HASH_BITS) };
    let slot = u16::try_from(place >> hash_bits).ok().and_then(Slot::new);
    (slot.expect("both have 14 bits for it"), place << (u64::BITS - hash_bits))
}

/// The tagged cursor that continues with the bucket of this hash.
const fn tagged_cursor_at(slot: Slot, hash: u64, tag: u64) -> u64 {
    match hash >> (u64::BITS - BUCKET_BITS) {
        0 => scan_from(slot),
        bucket => cursor_at(slot, ((bucket - 1) << TAG_BITS | tag) << (u64::BITS - HASH_BITS)),
    }
}

/// Decodes a tagged cursor like [`position_of`]. A cursor without this tag points to the start of its slot.
fn tagged_position_of(cursor: u64, tag: u64) -> (Slot, u64) {
    let (slot, hash) = position_of(cursor);
    let fields = hash >> (u64::BITS - HASH_BITS);
    let bucket = if fields & ((1 << TAG_BITS) - 1) == tag { (fields >> TAG_BITS) + 1 } else { 0 };
    (slot, bucket << (u64::BITS - BUCKET_BITS))
}

/// One step of SCAN.
pub struct ScanPage<'a> {
    /// Where the next step begins; [`SCAN_DONE`] after the last one.
    pub cursor: u64,
    /// The keys of this step, without expired keys.
    pub keys: Vec<ScannedKey<'a>>,
}

/// A key that SCAN has found.
#[derive(Clone, Copy, Debug)]
pub struct ScannedKey<'a> {
    /// Its name.
    pub name: &'a [u8],
    /// The name of its type, as TYPE replies it.
    pub type_name: &'a str,
}

impl Keyspace {
    /// Runs one step of SCAN: returns the next keys that pass the filter, starting at `cursor`. Visits about `count`
    /// keys, or a few more if several share a cursor position.
    ///
    /// With [`Context::last_slot`], this is a step of a scan through the proxy. It uses tagged cursors, and ends after
    /// that slot with the cursor of the next slot.
    pub fn scan<'a>(
        &'a self,
        context: &Context,
        cursor: u64,
        count: usize,
        is_wanted: impl Fn(ScannedKey<'a>) -> bool,
    ) -> ScanPage<'a> {
        let Some(last_slot) = context.last_slot else {
            return self.scan_until(context, cursor, Slot::LAST, count, is_wanted);
        };
        let tag = u64::from(self.order_id()) % ((1 << TAG_BITS) - 1) + 1;
        let cursor_at = |slot, hash| tagged_cursor_at(slot, hash, tag);
        let mut page = self.page(context, tagged_position_of(cursor, tag), last_slot, count, cursor_at, is_wanted);
        if page.cursor == SCAN_DONE {
            page.cursor = Slot::new(last_slot.number() + 1).map_or(SCAN_DONE, scan_from);
        }
        page
    }

    /// Identifies the order of the keys within a slot. Cursors are valid across keyspaces with the same id.
    pub fn order_id(&self) -> u32 {
        let [first, second] = self.settings().hash_key;
        let mut hasher = SipHasher13::new_with_keys(first, second);
        hasher.write(b"order");
        // Only half of the hash is exposed, which does not reveal the shard's secret hash key.
        u32::try_from(hasher.finish() >> 32).expect("half of the bits")
    }

    /// Like [`Self::scan`] with ordinary cursors, but ends after `last_slot`.
    pub fn scan_until<'a>(
        &'a self,
        context: &Context,
        cursor: u64,
        last_slot: Slot,
        count: usize,
        is_wanted: impl Fn(ScannedKey<'a>) -> bool,
    ) -> ScanPage<'a> {
        self.page(context, position_of(cursor), last_slot, count, cursor_at, is_wanted)
    }

    /// Collects the keys from a slot and a hash on. Keys for which `cursor_at` is the same come in one page.
    fn page<'a>(
        &'a self,
        context: &Context,
        (slot, hash): (Slot, u64),
        last_slot: Slot,
        count: usize,
        cursor_at: impl Fn(Slot, u64) -> u64,
        is_wanted: impl Fn(ScannedKey<'a>) -> bool,
    ) -> ScanPage<'a> {
        let mut page = ScanPage { cursor: SCAN_DONE, keys: Vec::new() };
        let Some(database) = &self.databases[context.database] else { return page };
        let hash_key = self.settings().hash_key;
        let (mut seen, mut last) = (0, None);
        for HashedRecord { slot, hash, record } in
            database.iter_from(hash_key, slot, hash).take_while(|key| key.slot <= last_slot)
        {
            let this = cursor_at(slot, hash);
            if seen >= count && last != Some(this) {
                page.cursor = this;
                return page;
            }
            last = Some(this);
            seen += 1;
            let type_name = match record.value_type() {
                // The record does not say which module's type this is.
                ValueType::Module => {
                    let found = self.find(self.location(context.database, record.key), record.key);
                    found.expect("the key was just listed").type_name()
                }
                value_type => value_type.name(),
            };
            let key = ScannedKey { name: record.key, type_name };
            if is_wanted(key) && !self.is_expired_for_read(context, &record) {
                page.keys.push(key);
            }
        }
        page
    }

    /// Every key of the database, in the order of the keyspace.
    pub fn keys<'a>(&'a self, context: &'a Context) -> impl Iterator<Item = &'a [u8]> {
        let hash_key = self.settings().hash_key;
        let databases = self.databases[context.database].iter();
        let keys =
            databases.flat_map(move |database| database.iter_from(hash_key, Slot::FIRST, 0)).map(|key| key.record);
        keys.filter(|record| !context.is_expired(record.expires_at_ms)).map(|record| record.key)
    }

    /// A random key of the database, each equally likely, chosen by the context's seed. `None`: the database is empty,
    /// or only expired keys were drawn.
    pub fn random_key(&self, context: &Context) -> Option<&[u8]> {
        let database = self.databases[context.database].as_ref()?;
        let mut random = Random::new(context.seed);
        for _ in 0..DRAWS_MAX {
            let total = database.counts.total();
            if total == 0 {
                return None;
            }
            let (slot, rank) = database.counts.locate(random.below(total));
            let slot = u16::try_from(slot).ok().and_then(Slot::new).expect("counts are by slot");
            let record = database.span(slot)?.key_at_rank(self.settings().hash_key, slot, rank)?;
            if !self.is_expired_for_read(context, &record) {
                return Some(record.key);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The greatest integer that a double, and so a JavaScript client, distinguishes from its neighbours.
    const EXACT_MAX: u64 = (1 << 53) - 1;

    #[test]
    fn cursors_are_small_and_name_their_place() {
        for slot in [0, 1, 7, 8, 16383].map(|number| Slot::new(number).unwrap()) {
            for hash in [0, 1 << 33, 1 << 63, u64::MAX] {
                let cursor = cursor_at(slot, hash);
                assert!(cursor != SCAN_DONE && cursor <= EXACT_MAX);
                assert_eq!(position_of(cursor), (slot, hash >> 33 << 33));
            }
        }
        assert_eq!(position_of(SCAN_DONE), (Slot::FIRST, 0));
    }

    #[test]
    fn a_tagged_cursor_continues_only_in_its_own_order() {
        let slot = Slot::LAST;
        for (hash, tag) in [(0, 1), (1 << 50, 1), (1 << 63, 77), (u64::MAX, (1 << TAG_BITS) - 1)] {
            let cursor = tagged_cursor_at(slot, hash, tag);
            assert!((scan_from(slot)..=EXACT_MAX).contains(&cursor));
            assert_eq!(tagged_position_of(cursor, tag), (slot, hash >> 50 << 50));
            assert_eq!(tagged_position_of(cursor, 2), (slot, 0));
            assert!(position_of(cursor) <= (slot, hash >> 50 << 50), "an earlier version skips keys");
        }
    }

    #[test]
    fn cursors_of_earlier_versions_go_on_where_they_say() {
        let old = |slot: u64, hash: u64| slot << 50 | hash >> 14;
        for slot in [1, 7, 8, 16383] {
            let hash = 0xfedc_ba98_7654_3210;
            let place = (Slot::new(u16::try_from(slot).unwrap()).unwrap(), hash >> 14 << 14);
            assert_eq!(position_of(old(slot, hash)), place, "slot {slot}");
        }
    }
}
