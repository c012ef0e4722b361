//! Key lookup for reads: treats expired keys as absent, and updates the LRU/LFU data.

use super::{Found, KeyLocation, Keyspace};
use crate::changes::events::EventClass;
use crate::context::Context;
use crate::error::DataError;
use crate::layout::records::StoredRecord;
use crate::removal::access;
use crate::values::collection::{StoredOutOfLine, Value, ValueType};
use crate::values::hash::LiveHash;

impl Keyspace {
    /// Looks up a key for a read, without updating its LRU/LFU data. An expired key counts as absent.
    pub(crate) fn peek(&self, context: &Context, key: &[u8]) -> Option<Found<'_>> {
        self.peek_at(context, self.location(context.database, key), key)
    }

    fn peek_at(&self, context: &Context, location: KeyLocation, key: &[u8]) -> Option<Found<'_>> {
        let found = self.find(location, key).filter(|found| !self.is_expired_for_read(context, &found.record));
        let counter = if found.is_some() { &context.hits } else { &context.misses };
        counter.set(counter.get() + 1);
        if found.is_none() && self.reported.contains(EventClass::KeyMiss) {
            context.record_missed(key);
        }
        found
    }

    /// Whether a read must treat a key as absent because it has expired. If active expiry is off, also records the key
    /// in the context, so that `end_command` removes it.
    pub(crate) fn is_expired_for_read(&self, context: &Context, record: &StoredRecord<'_>) -> bool {
        let is_expired = context.is_expired(record.expires_at_ms);
        if !self.expires_actively && (is_expired || context.expired_by_wall_clock.get()) {
            context.stores_result.set(true);
            if is_expired {
                context.expired_keys.borrow_mut().push(record.key.into());
            }
        }
        is_expired
    }

    /// Ends a command that ran in a log entry: removes the expired keys that the command has found, and reports its key
    /// misses.
    pub fn end_command(&mut self, context: &Context) {
        for key in context.expired_keys.take() {
            let location = self.location(context.database, &key);
            // The command may have changed the key after it found it expired.
            if self.find(location, &key).is_some_and(|found| context.is_expired(found.record.expires_at_ms)) {
                self.expire(location, &key);
            }
        }
        self.report_misses(context);
        self.maybe_update_indexes();
    }

    /// Looks up a key for a read, and updates its LRU/LFU data. An expired key counts as absent.
    pub(crate) fn look_up(&self, context: &Context, key: &[u8]) -> Option<Found<'_>> {
        let location = self.location(context.database, key);
        let found = self.peek_at(context, location, key).filter(|found| self.may_read(context, *found))?;
        self.mark_access(context, location, found);
        Some(found)
    }

    /// Whether a read may go on to the value of a key: see [`crate::Loading`].
    #[inline]
    pub(crate) fn may_read(&self, context: &Context, found: Found<'_>) -> bool {
        !self.is_tiered || self.admits_read(context, found)
    }

    /// Updates the LRU/LFU data of a key, unless the client has set NO-TOUCH. Consecutive lookups of one key count as
    /// one access.
    pub(crate) fn mark_access(&self, context: &Context, location: KeyLocation, found: Found<'_>) {
        if !context.no_touch && context.marked.replace(Some(location.hash)) != Some(location.hash) {
            let mark = self.accesses.next(found.record.access_mark(), context.wall_ms, context.seed ^ location.hash);
            found.record.mark_access(mark);
        }
    }

    /// Finds a key, expired or not.
    pub(crate) fn find(&self, location: KeyLocation, key: &[u8]) -> Option<Found<'_>> {
        let part = self.part(location)?;
        Some(self.found(part.find(location.hash, key)?, part))
    }

    /// The collection of type `T` at a key, for a command that only reads. `None`: no such key.
    pub fn read<T: StoredOutOfLine>(&self, context: &Context, key: &[u8]) -> Result<Option<&T>, DataError> {
        self.look_up(context, key).map(Found::value).transpose()
    }

    /// The hash at a key, for a command that only reads. `None`: no such key, or all of its fields have expired.
    pub fn read_hash<'a>(&'a self, context: &'a Context, key: &[u8]) -> Result<Option<LiveHash<'a>>, DataError> {
        let hash = self.look_up(context, key).map(Found::hash).transpose()?.map(|hash| hash.live(context));
        Ok(hash.filter(|hash| !hash.is_empty()))
    }

    /// Whether the key exists.
    pub fn exists(&self, context: &Context, key: &[u8]) -> bool {
        self.peek(context, key).is_some()
    }

    /// Like `exists`, for a conditional write: the lookup counts as an access.
    pub fn finds(&self, context: &Context, key: &[u8]) -> bool {
        self.look_up(context, key).is_some()
    }

    /// Updates the LRU/LFU data of a key, even for a client with NO-TOUCH. Returns whether the key exists.
    pub fn touch(&self, context: &Context, key: &[u8]) -> bool {
        let location = self.location(context.database, key);
        let found = self.peek_at(context, location, key);
        if let Some(found) = found {
            let mark = self.accesses.next(found.record.access_mark(), context.wall_ms, context.seed ^ location.hash);
            found.record.mark_access(mark);
        }
        found.is_some()
    }

    /// The type of a key's value.
    pub fn value_type(&self, context: &Context, key: &[u8]) -> Option<ValueType> {
        Some(self.peek(context, key)?.record.value_type())
    }

    /// The name of a key's type, as TYPE replies it.
    pub fn type_name(&self, context: &Context, key: &[u8]) -> Option<&str> {
        self.peek(context, key).map(Found::type_name)
    }

    /// The expiry time of a key. `None`: no such key; `Some(None)`: the key has no TTL.
    pub fn expires_at_ms(&self, context: &Context, key: &[u8]) -> Option<Option<u64>> {
        Some(self.peek(context, key)?.record.expires_at_ms)
    }

    /// Like `expires_at_ms`, for a conditional write: the lookup counts as an access.
    pub fn expiry_for_write(&self, context: &Context, key: &[u8]) -> Option<Option<u64>> {
        Some(self.look_up(context, key)?.record.expires_at_ms)
    }

    /// The seconds since the last access of a key, on this replica.
    pub fn idle_seconds(&self, context: &Context, key: &[u8]) -> Option<u64> {
        let mark = self.peek(context, key)?.record.access_mark();
        Some(u64::from(access::idle_seconds(mark, context.wall_ms)))
    }

    /// How often a key was accessed recently, on this replica, on the logarithmic scale of the LFU policies.
    pub fn frequency(&self, context: &Context, key: &[u8]) -> Option<u8> {
        let mark = self.peek(context, key)?.record.access_mark();
        Some(self.accesses.frequency(mark, context.wall_ms))
    }

    /// Sets the idle time of a key on this replica. Does nothing under an LFU policy.
    pub fn set_idle_seconds(&self, context: &Context, key: &[u8], idle_seconds: u64) {
        if !self.accesses.are_counted()
            && let Some(found) = self.inspect(context, key)
        {
            found.record.mark_access(access::idle_for(idle_seconds, context.wall_ms));
        }
    }

    /// Sets the LFU counter of a key on this replica. Does nothing without an LFU policy.
    pub fn set_frequency(&self, context: &Context, key: &[u8], frequency: u8) {
        if self.accesses.are_counted()
            && let Some(found) = self.inspect(context, key)
        {
            found.record.mark_access(access::counted(frequency, context.wall_ms));
        }
    }

    /// Finds a key for a command that inspects the keyspace. An expired key counts as absent, but is not recorded for
    /// removal.
    pub(crate) fn inspect(&self, context: &Context, key: &[u8]) -> Option<Found<'_>> {
        let found = self.find(self.location(context.database, key), key)?;
        Some(found).filter(|found| !context.is_expired(found.record.expires_at_ms))
    }

    /// The bytes of memory that a key and its value take.
    pub fn key_bytes(&self, context: &Context, key: &[u8]) -> Option<usize> {
        self.inspect(context, key).map(Found::allocated_bytes)
    }

    /// Returns a copy of a key's value, with its expiry time. An out-of-line value is shared, not copied.
    pub fn value(&self, context: &Context, key: &[u8]) -> Option<(Value, Option<u64>)> {
        let found = self.look_up(context, key)?;
        Some((found.to_value(), found.record.expires_at_ms))
    }

    /// Like `value`, for a command that inspects the keyspace: the lookup does not count as an access.
    pub fn inspect_value(&self, context: &Context, key: &[u8]) -> Option<(Value, Option<u64>)> {
        let found = self.inspect(context, key).filter(|found| self.may_read(context, *found))?;
        Some((found.to_value(), found.record.expires_at_ms))
    }
}
