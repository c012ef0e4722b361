//! [`Edit`]: a mutable borrow of a collection that updates its key when it is dropped.

use std::ops::{Deref, DerefMut};

use triomphe::Arc;

use crate::changes::events::EventClass;
use crate::context::Context;
use crate::error::DataError;
use crate::keyspace::{KeyLocation, Keyspace};
use crate::labels::Labels;
use crate::layout::record::Body;
use crate::layout::stored::NewBody;
use crate::values::collection::{Collection, CollectionValue};

/// If a command removes fewer elements than this, they are freed at once, not on a background thread.
const FREED_AT_ONCE_MAX: usize = 10_000;

/// A collection that a command has borrowed from the keyspace to read and change it.
///
/// Reading the collection (`Deref`) has no effect. The first mutable use (`DerefMut`) copies the collection if a frozen
/// view shares it. That use counts as a change even if nothing is modified, so WATCH would report it. A command must
/// therefore first check whether there is anything to do.
///
/// When the edit is dropped, the keyspace updates the key. A collection that has become empty is removed together with
/// its key. A changed collection gets the command's revision, and its memory is counted again. A new collection is
/// stored if it has any element. Then the keyspace events are reported: see [`Edit::report`].
pub struct Edit<'a, T: CollectionValue> {
    keyspace: &'a mut Keyspace,
    location: KeyLocation,
    key: &'a [u8],
    /// The borrowed collection. Always `Some` until `drop` takes it.
    value: Option<Arc<T>>,
    /// Where the value is stored; `None` if the key does not exist yet.
    home: Option<ValueStorage>,
    changed: bool,
    /// The class of the `hexpired` event, if expired fields were removed.
    expired: Option<EventClass>,
    /// The keyspace events to report when the edit ends: see [`Edit::report`].
    events: &'static [&'static str],
    /// Set once a field is recorded for subkey notifications.
    subkeys: Option<Box<Subkeys>>,
}

/// The fields of a hash that the events of an edit concern.
#[derive(Default)]
struct Subkeys {
    expired: Vec<Box<[u8]>>,
    changed: Vec<Box<[u8]>>,
}

/// Where the value is stored.
enum ValueStorage {
    /// Inline, in the record of its key. The edit works on a copy.
    Record,
    /// Out of line, at index `location` among the values of the key's partition. `bytes` is the memory that was counted
    /// for the value.
    OutOfLine { location: u32, bytes: usize, cold_bytes: usize, expires_at_ms: Option<u64>, labels: Option<Labels> },
}

impl Keyspace {
    /// Borrows the collection of type `T` at a key, to change it. `None` if the key does not exist.
    pub fn edit<'a, T: CollectionValue>(
        &'a mut self,
        context: &Context,
        key: &'a [u8],
    ) -> Result<Option<Edit<'a, T>>, DataError> {
        let edit = self.edit_or_new(context, key)?;
        Ok(if edit.home.is_some() { Some(edit) } else { None })
    }

    /// Like `edit`, for a command that also reads: a missing key is reported as `keymiss`.
    pub fn edit_or_miss<'a, T: CollectionValue>(
        &'a mut self,
        context: &Context,
        key: &'a [u8],
    ) -> Result<Option<Edit<'a, T>>, DataError> {
        let location = self.locate_for_write(context, key);
        if self.reports() && self.find(location, key).is_none() {
            self.report(location, EventClass::KeyMiss, "keymiss", key);
        }
        let edit = self.edit_at(location, key)?;
        Ok(if edit.home.is_some() { Some(edit) } else { None })
    }

    /// Borrows the collection of type `T` at a key, or a new empty one, which is stored when it has an element.
    pub fn edit_or_new<'a, T: CollectionValue>(
        &'a mut self,
        context: &Context,
        key: &'a [u8],
    ) -> Result<Edit<'a, T>, DataError> {
        let location = self.locate_for_write(context, key);
        self.edit_at(location, key)
    }

    /// Borrows the collection of type `T` at a location, or a new one. The key may have expired.
    pub(crate) fn edit_at<'a, T: CollectionValue>(
        &'a mut self,
        location: KeyLocation,
        key: &'a [u8],
    ) -> Result<Edit<'a, T>, DataError> {
        let Some(found) = self.find(location, key) else {
            return Ok(Edit {
                keyspace: self,
                location,
                key,
                value: Some(Arc::new(T::empty())),
                home: None,
                changed: false,
                expired: None,
                events: &[],
                subkeys: None,
            });
        };
        let (value, home) = match found.record.body {
            Body::OutOfLine { value_type, location: at } if value_type == T::TYPE => {
                let lifted = self.part_mut(location).lift(at);
                let labels = lifted.labels().cloned();
                let cold_bytes = lifted.cold_chunks().freed_bytes();
                let value = T::from_collection(lifted).expect("the key's tag names the type");
                let (bytes, expires_at_ms) = (value.allocated_bytes(), value.next_expiry_ms());
                (value, ValueStorage::OutOfLine { location: at, bytes, cold_bytes, expires_at_ms, labels })
            }
            Body::PackedHash { block } => {
                (Arc::new(T::of_block(block).ok_or(DataError::WrongType)?), ValueStorage::Record)
            }
            Body::Cold { value_type, .. } if value_type == T::TYPE => {
                self.warm(location, key);
                return self.edit_at(location, key);
            }
            _ => return Err(DataError::WrongType),
        };
        let (value, home) = (Some(value), Some(home));
        Ok(Edit {
            keyspace: self,
            location,
            key,
            value,
            home,
            changed: false,
            expired: None,
            events: &[],
            subkeys: None,
        })
    }
}

impl<T: CollectionValue> Edit<'_, T> {
    /// Whether the key did not exist before.
    pub fn is_new(&self) -> bool {
        self.home.is_none()
    }

    /// Call this before removing `removed_count` elements. If they are many, a reference to the current value goes to
    /// `Effects::discarded`, so that a background thread frees the removed elements.
    pub fn free_later(&mut self, removed_count: usize) {
        if removed_count >= FREED_AT_ONCE_MAX {
            let shared = self.value.as_ref().expect("only drop takes it").clone();
            self.keyspace.effects.discarded.push(T::into_collection(shared));
        }
    }

    /// Saves the value in the undo log before it is changed in place. A new key, or one with an inline value, is saved
    /// later, when the edit stores the new value.
    #[cold]
    fn save_for_undo(&mut self) {
        if let (Some(ValueStorage::OutOfLine { .. }), Some(value)) = (&self.home, &self.value) {
            self.keyspace.save_for_undo_with(self.location, self.key, |_, _| T::into_collection(value.clone()));
        }
    }

    /// Borrows the collection for a change of its encoding only, which does not count as a change.
    pub(crate) fn reshape(&mut self) -> &mut T {
        if self.keyspace.undo_log.is_running() {
            self.save_for_undo();
        }
        Arc::make_mut(self.value.as_mut().expect("only drop takes it"))
    }

    /// Records a field that is removed because it has expired.
    pub(crate) fn record_expired_field(&mut self, field: &[u8]) {
        self.keyspace.record_expired(self.location, self.key, Some(field));
        if self.keyspace.reported.wants_subkeys() {
            self.subkeys.get_or_insert_default().expired.push(field.into());
        }
    }

    /// Adds `count` removed fields to the number of expired fields, and schedules an `hexpired` event of this class.
    pub(crate) fn record_expired_fields(&mut self, count: usize, class: EventClass) {
        self.expired = Some(class);
        self.keyspace.effects.expired_fields_count += count;
    }

    /// Schedules these events for the end of the edit. The order is: `new` if the key is new, `hexpired` if fields had
    /// expired, these events, and `del` if the collection has become empty. The given events have the class of the
    /// value's type.
    pub fn report(&mut self, events: &'static [&'static str]) {
        self.events = events;
    }

    /// Adds a field to the subkeys of the events of [`Self::report`].
    #[inline]
    pub fn report_subkey(&mut self, field: &[u8]) {
        if self.keyspace.reported.wants_subkeys() {
            self.subkeys.get_or_insert_default().changed.push(field.into());
        }
    }

    fn report_end(&mut self, was_there: bool, is_there: bool) {
        if self.expired.is_none() && self.events.is_empty() {
            return;
        }
        if !was_there && !is_there {
            // The elements were added with an expiry time in the past.
            self.keyspace.report(self.location, EventClass::New, "new", self.key);
        }
        let Subkeys { expired, changed } = self.subkeys.take().map(|subkeys| *subkeys).unwrap_or_default();
        if let Some(class) = self.expired {
            self.keyspace.report_subkeys(self.location.database, class, "hexpired", self.key, &expired);
        }
        for name in self.events {
            self.keyspace.report_subkeys(self.location.database, T::TYPE.event_class(), name, self.key, &changed);
        }
        if !is_there {
            self.keyspace.report(self.location, EventClass::Generic, "del", self.key);
        }
    }

    /// Writes the collection back to its key, or removes the key if the collection is empty. Returns whether the key
    /// exists afterwards.
    fn put_back(&mut self) -> bool {
        let value = self.value.take().expect("dropped once");
        let (is_empty, after, expires_at_ms) = (value.is_empty(), value.allocated_bytes(), value.next_expiry_ms());
        let (location, key) = (self.location, self.key);
        let collection = T::into_collection(value);
        match self.home.take() {
            None => {
                // A stream without entries stays as it is if nothing was changed.
                let is_stored = !is_empty && self.changed;
                if is_stored {
                    self.keyspace.put_at(location, key, NewBody::OutOfLine(collection), None);
                }
                return is_stored;
            }
            Some(ValueStorage::Record) => {
                if self.changed && !is_empty {
                    let stored = self.keyspace.find(location, key).expect("the key is there").record;
                    self.keyspace.put_at(location, key, NewBody::OutOfLine(collection), stored.expires_at_ms);
                    return true;
                }
            }
            Some(ValueStorage::OutOfLine { location: at, bytes, cold_bytes, expires_at_ms: before_ms, labels }) => {
                self.keyspace.database_mut(location).labels.change(key, labels.as_ref(), collection.labels());
                self.keyspace.indexing.record_labelled(self.changed && labels.is_some());
                let is_of_module = matches!(collection, Collection::Module(_));
                self.keyspace.database_mut(location).account_cold(cold_bytes, collection.cold_chunks().freed_bytes());
                if self.keyspace.is_tiered && after > bytes {
                    self.keyspace.record_grown_queue(location, key, &collection);
                }
                self.keyspace.part_mut(location).put_back(at, collection);
                let database = self.keyspace.database_mut(location);
                if is_of_module {
                    database.large_values.change(location.slot, bytes, after);
                }
                database.account(location.slot, bytes, after);
                database.field_expiries.change(before_ms, expires_at_ms, location.slot.number(), location.hash);
            }
        }
        if is_empty {
            self.keyspace.remove_at(location, key);
        } else if self.changed {
            self.keyspace.stamp_at(location, key);
        }
        !is_empty
    }

    /// Frees elements that were removed from the collection. If that is slow, they go to `Effects::discarded`, for a
    /// background thread.
    pub fn discard(&mut self, taken: T) {
        self.keyspace.discard(T::into_collection(Arc::new(taken)));
    }
}

impl<T: CollectionValue> Deref for Edit<'_, T> {
    type Target = T;
    fn deref(&self) -> &T {
        self.value.as_ref().expect("only drop takes it")
    }
}

impl<T: CollectionValue> DerefMut for Edit<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        if !self.changed && self.keyspace.undo_log.is_running() {
            self.save_for_undo();
        }
        self.changed = true;
        Arc::make_mut(self.value.as_mut().expect("only drop takes it"))
    }
}

impl<T: CollectionValue> Drop for Edit<'_, T> {
    fn drop(&mut self) {
        let was_there = self.home.is_some();
        let is_there = self.put_back();
        if self.keyspace.reports() {
            self.report_end(was_there, is_there);
        }
    }
}
