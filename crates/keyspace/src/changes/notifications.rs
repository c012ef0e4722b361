//! Reports keyspace events, if their classes are enabled: see [`crate::Effects::events`].
//!
//! The keyspace itself reports that a key is `new`, that it has `expired`, and changes of its TTL. Commands report all
//! other events: through [`Keyspace::notify`], [`crate::Edit::report`], and the functions here that remove or store a
//! value.

use crate::changes::events::{Event, EventClass, EventClasses};
use crate::context::Context;
use crate::keyspace::{KeyLocation, Keyspace};
use crate::values::collection::Value;

impl Keyspace {
    /// Selects the event classes that are collected in [`crate::Effects::events`]. By default none are collected.
    pub fn report_events(&mut self, classes: EventClasses) {
        self.reported = classes;
    }

    /// Whether any events are enabled.
    #[inline]
    pub(crate) fn reports(&self) -> bool {
        self.reported != EventClasses::NONE
    }

    /// Reports an event of a command, if its class is enabled.
    #[inline]
    pub fn notify(&mut self, context: &Context, class: EventClass, name: &'static str, key: &[u8]) {
        if self.reports() {
            self.report_misses(context);
            self.push_event(context.database, class, name, key);
        }
    }

    /// Like `notify`, for a key whose location is known.
    #[inline]
    pub(crate) fn report(&mut self, location: KeyLocation, class: EventClass, name: &'static str, key: &[u8]) {
        if self.reports() {
            self.push_event(location.database, class, name, key);
        }
    }

    #[cold]
    fn push_event(&mut self, database: usize, class: EventClass, name: &'static str, key: &[u8]) {
        self.report_subkeys(database, class, name, key, &[]);
    }

    /// Reports an event that concerns these fields of a hash, if its class is enabled.
    pub(crate) fn report_subkeys(
        &mut self,
        database: usize,
        class: EventClass,
        name: &'static str,
        key: &[u8],
        subkeys: &[Box<[u8]>],
    ) {
        if self.reported.contains(class) {
            let database = u8::try_from(database).expect("there are 16 databases");
            self.effects.events.push(Event { class, name, database, key: key.into(), subkeys: subkeys.into() });
        }
    }

    /// Reports a `keymiss` event for each key that the running command has not found since the last call. For commands
    /// that run in a log entry.
    #[inline]
    pub(crate) fn report_misses(&mut self, context: &Context) {
        if self.reported.contains(EventClass::KeyMiss) {
            for key in context.take_missed() {
                self.push_event(context.database, EventClass::KeyMiss, "keymiss", &key);
            }
        }
    }

    /// Reports `new` if a write has created the key, preceded by `expired` if it has replaced an expired key.
    /// `replaced` is the previous expiry time if the key existed.
    #[inline]
    pub(crate) fn report_put(&mut self, location: KeyLocation, key: &[u8], replaced: Option<Option<u64>>) {
        if !self.reports() {
            return;
        }
        let was_expired = replaced.flatten().is_some_and(|expires_at_ms| expires_at_ms <= self.clock_ms);
        if was_expired {
            self.report(location, EventClass::Expired, "expired", key);
        }
        if was_expired || replaced.is_none() {
            self.report(location, EventClass::New, "new", key);
        }
    }

    /// Runs `put`, which gives a key a whole new value. Then reports `overwritten` if the key had a value, and
    /// `type_changed` if that had another type.
    #[inline]
    pub fn overwrite(&mut self, context: &Context, key: &[u8], put: impl FnOnce(&mut Self)) {
        let is_wanted = |class| self.reported.contains(class);
        let type_of = |keyspace: &Self| keyspace.inspect(context, key).map(|found| found.type_name().to_owned());
        let before =
            if is_wanted(EventClass::Overwritten) || is_wanted(EventClass::TypeChanged) { type_of(self) } else { None };
        put(self);
        if let Some(before) = before
            && let Some(after) = type_of(self)
        {
            self.push_event(context.database, EventClass::Overwritten, "overwritten", key);
            if after != before {
                self.push_event(context.database, EventClass::TypeChanged, "type_changed", key);
            }
        }
    }

    /// Removes a key, which is reported as `del`. Returns whether it existed.
    pub fn delete(&mut self, context: &Context, key: &[u8]) -> bool {
        let was_there = self.remove(context, key);
        if was_there {
            self.notify(context, EventClass::Generic, "del", key);
        }
        was_there
    }

    /// Removes a key to free memory, which is reported as `evicted`. Returns whether it existed.
    pub fn evict(&mut self, context: &Context, key: &[u8]) -> bool {
        let was_there = self.remove(context, key);
        if was_there {
            self.notify(context, EventClass::Evicted, "evicted", key);
        }
        was_there
    }

    /// Stores the result of a command at a key, and replaces any previous value. An empty result removes the key.
    /// Reports the event `name` with the class of the value, or `del`.
    pub fn store(&mut self, context: &Context, key: &[u8], value: Value, name: &'static str) {
        let class = match &value {
            Value::Collection(collection) if collection.is_empty() => {
                self.delete(context, key);
                return;
            }
            Value::Collection(collection) => collection.value_type().event_class(),
            Value::String(..) => EventClass::String,
        };
        self.overwrite(context, key, |keyspace| keyspace.put(context, key, value, None));
        self.notify(context, class, name, key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ExpiryChange, HashValue, Settings};

    fn keyspace(letters: &str) -> (Keyspace, Context) {
        let mut keyspace = Keyspace::new(Settings::new([1, 2]));
        keyspace.report_events(EventClasses::parse(letters.as_bytes()).unwrap());
        (keyspace, Context::of_entry(0, 1, 0))
    }

    fn names(keyspace: &mut Keyspace) -> Vec<&'static str> {
        keyspace.take_effects().events.iter().map(|event| event.name).collect()
    }

    #[test]
    fn only_wanted_events_are_reported() {
        for (letters, reported) in [("", &[][..]), ("KE", &[]), ("EA", &["evicted"]), ("EAn", &["new", "evicted"])] {
            let (mut keyspace, now) = keyspace(letters);
            keyspace.set_string(&now, b"key", b"", ExpiryChange::Clear);
            assert!(keyspace.evict(&now, b"key") && !keyspace.evict(&now, b"key"));
            assert_eq!(names(&mut keyspace), reported, "{letters}");
        }
    }

    #[test]
    fn events_of_a_script_wait_for_its_end() {
        for is_kept in [true, false] {
            let (mut keyspace, now) = keyspace("EAn");
            keyspace.begin_undo();
            keyspace.set_string(&now, b"key", b"", ExpiryChange::Clear);
            assert_eq!(names(&mut keyspace), [""; 0]);
            keyspace.delete(&now, b"key");
            if is_kept {
                keyspace.keep_changes()
            } else {
                keyspace.undo_changes()
            }
            assert_eq!(names(&mut keyspace), if is_kept { &["new", "del"][..] } else { &[] });
        }
    }

    /// Tests both with and without active expiry.
    #[test]
    fn what_has_expired_is_reported_once() {
        for is_active in [true, false] {
            let (mut keyspace, now) = keyspace("EAnm");
            let settings = *keyspace.settings();
            keyspace.set_expires_actively(is_active);
            for key in [&b"string"[..], b"other"] {
                keyspace.set_string(&now, key, b"", ExpiryChange::At(5));
            }
            let mut hash = keyspace.edit_or_new::<HashValue>(&now, b"hash").unwrap();
            for (field, expires_at_ms) in [(b"a", 5), (b"b", 6), (b"c", 9)] {
                hash.insert(field, b"", ExpiryChange::At(expires_at_ms), &settings);
            }
            drop(hash);
            keyspace.take_effects();
            keyspace.remove_expired(7, 100);
            let now = Context::of_entry(0, 7, 0);
            keyspace.set_string(&now, b"string", b"", ExpiryChange::Clear);
            assert!(!keyspace.exists(&now, b"other"));
            keyspace.end_command(&now);
            let expected = if is_active {
                &["expired", "expired", "hexpired", "new", "keymiss"][..]
            } else {
                &["expired", "new", "expired", "keymiss"]
            };
            assert_eq!(names(&mut keyspace), expected);
        }
    }
}
