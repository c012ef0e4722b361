//! A frozen view of the whole keyspace at one moment, and its digest.

use std::borrow::Cow;

use slot::Slot;
use triomphe::Arc;

use crate::changes::deletions::Deletions;
use crate::digest::Digest;
use crate::keyspace::{Found, Keyspace};
use crate::layout::database::Database;
use crate::layout::part::{HashedRecord, Partition};
use crate::layout::record::Record;
use crate::layout::span::SlotSpan;
use crate::layout::stored::Content;
use crate::settings::Settings;
use crate::values::strings::StringRef;
use crate::{Collection, StreamValue, Value, ValueType};

/// The state at the moment when [`Keyspace::freeze`] was called. It shares all data with the keyspace, copy-on-write: a
/// later write copies only the keyspace partition that it changes.
pub struct Frozen {
    /// The settings of the shard.
    pub settings: Settings,
    /// The log clock.
    pub clock_ms: u64,
    /// The revision of the last command that changed anything.
    pub revision: u64,
    /// Whether active expiry is on: see [`Keyspace::expires_actively`].
    pub expires_actively: bool,
    /// The recent deletions, which WATCH needs.
    pub deletions: Deletions,
    /// How often databases were swapped in this process.
    pub(crate) swap_count: u64,
    /// The spans of sixteen slots that hold keys, in order of (database, slot).
    pub(crate) spans: Vec<FrozenSpan>,
}

/// The keys of sixteen consecutive slots of one database, in a frozen state.
pub(crate) struct FrozenSpan {
    pub(crate) database: usize,
    /// Its number in the database.
    pub(crate) number: usize,
    pub(crate) span: Arc<SlotSpan>,
}

/// A key of a frozen state.
pub struct FrozenKey<'a> {
    /// The key's database. A number >= [`crate::DATABASE_COUNT`] marks an importing key, which no command sees. Only
    /// [`Keyspace::freeze_all`] includes such keys.
    pub database: usize,
    /// Its name.
    pub key: &'a [u8],
    /// Its value if that is a string. Either `string` or `collection` is set.
    pub string: Option<StringRef<'a>>,
    /// Its value if that is a collection.
    pub collection: Option<Cow<'a, Collection>>,
    /// When it expires, in ms since 1970.
    pub expires_at_ms: Option<u64>,
    /// The revision of the command that changed it last.
    pub revision: u64,
}

impl Frozen {
    /// The number of spans that hold keys, over all databases, in order of (database, slot). A span is sixteen
    /// neighbouring slots of one database.
    pub fn span_count(&self) -> usize {
        self.spans.len()
    }

    /// The number of partitions in the slot span with this index. A partition holds about a hundred keys.
    pub fn part_count(&self, index: usize) -> usize {
        self.spans[index].span.part_count()
    }

    /// The keys of one partition of a slot span, in (slot, hash, key) order. They come before those of the next
    /// partition, so a caller can pause between two partitions without sorting the earlier keys again.
    pub fn keys_of_part(&self, index: usize, part: usize) -> impl Iterator<Item = FrozenKey<'_>> {
        let FrozenSpan { database, span, .. } = &self.spans[index];
        self.keys_of(*database, span.part_at(part))
    }

    fn keys_of<'a>(&self, database: usize, part: &'a Partition) -> impl Iterator<Item = FrozenKey<'a>> + use<'a> {
        let sorted = part.sorted_from(self.settings.hash_key, Slot::FIRST, 0).into_iter();
        sorted.map(move |HashedRecord { record, .. }| FrozenKey::of(database, Found { record, part }))
    }

    /// Every key, in the order of the keyspace.
    pub fn keys(&self) -> impl Iterator<Item = FrozenKey<'_>> {
        let parts = self.spans.iter().flat_map(|held| held.span.parts_from(0).map(|part| (held.database, part)));
        parts.flat_map(|(database, part)| self.keys_of(database, part))
    }

    /// Finds the first key whose value is a stream that passes `test`. This is much faster than filtering
    /// [`Self::keys`].
    pub fn find_stream(&self, test: impl Fn(&StreamValue) -> bool) -> Option<FrozenKey<'_>> {
        self.find_collection(ValueType::Stream, |value| matches!(value, Collection::Stream(stream) if test(stream)))
    }

    /// As [`Self::find_stream`], for a type whose values are stored out of line.
    pub fn find_collection(&self, value_type: ValueType, test: impl Fn(&Collection) -> bool) -> Option<FrozenKey<'_>> {
        let passes =
            |found: Found<'_>| matches!(found.content_of(value_type), Ok(Content::OutOfLine(value)) if test(value));
        let mut parts = self.spans.iter().flat_map(|held| held.span.parts_from(0).map(|part| (held.database, part)));
        let (database, part) = parts.find(|(_, part)| part.places().any(|record| passes(Found { record, part })))?;
        let sorted = part.sorted_from(self.settings.hash_key, Slot::FIRST, 0);
        let found = sorted.into_iter().map(|key| Found { record: key.record, part }).find(|found| passes(*found))?;
        Some(FrozenKey::of(database, found))
    }

    /// Computes a digest of everything that a snapshot stores. Replicas that applied the same entries have the same
    /// digest.
    pub fn digest(&self) -> u64 {
        let mut head = Digest::new();
        head.number(self.clock_ms);
        head.number(self.revision);
        head.number(u64::from(self.expires_actively));
        let (forgotten, ring) = self.deletions.parts();
        head.number(forgotten);
        ring.for_each(|(revision, _)| head.number(revision));
        self.keys().fold(head.finish(), |sum, key| sum.wrapping_add(key.digest()))
    }
}

impl<'a> FrozenKey<'a> {
    pub(crate) fn of(database: usize, found: Found<'a>) -> Self {
        let collection = match found.content() {
            Content::Inline { .. } => None,
            Content::PackedHash { block } => Some(Cow::Owned(Collection::of_block(block))),
            Content::OutOfLine(collection) => Some(Cow::Borrowed(collection)),
        };
        let Record { key, expires_at_ms, revision, .. } = *found.record;
        Self { database, key, string: found.string().ok(), collection, expires_at_ms, revision }
    }

    /// Returns the key's value in the form that [`Keyspace::restore_key`] takes. An out-of-line value is shared, not
    /// copied.
    pub fn to_value(&self) -> Value {
        match (self.string, &self.collection) {
            (Some(StringRef::Inline(bytes, raw)), _) => Value::String(bytes.to_vec(), raw),
            (_, Some(collection)) => Value::Collection(Collection::clone(collection)),
            (_, None) => unreachable!("a value is a string or a collection"),
        }
    }

    fn digest(&self) -> u64 {
        self.digest_with(Some(self.revision))
    }

    /// A digest of the name, the value and the expiry times. It leaves out the revision, because one command that ran
    /// differently shifts the revisions of all later ones.
    pub fn content_digest(&self) -> u64 {
        self.digest_with(None)
    }

    fn digest_with(&self, revision: Option<u64>) -> u64 {
        let mut digest = Digest::new();
        digest.number(self.database as u64);
        digest.bytes(self.key);
        revision.into_iter().for_each(|revision| digest.number(revision));
        digest.number(self.expires_at_ms.map_or(0, |expires_at_ms| expires_at_ms.saturating_add(1)));
        match (self.string, &self.collection) {
            (Some(StringRef::Inline(bytes, raw)), _) => {
                digest.number(u64::from(raw));
                digest.bytes(bytes);
            }
            (_, Some(collection)) => {
                digest.number(2 + collection.value_type() as u64);
                collection.digest(&mut digest);
            }
            (_, None) => unreachable!("a value is a string or a collection"),
        }
        digest.finish()
    }
}

impl Keyspace {
    /// Freezes the data that commands see, so that it can be encoded while the keyspace keeps changing. Takes one step
    /// per span of sixteen slots.
    pub fn freeze(&self) -> Frozen {
        self.freeze_some(self.databases.iter().enumerate())
    }

    /// Freezes the whole state, with the importing keys after all others.
    pub fn freeze_all(&self) -> Frozen {
        self.freeze_some(self.databases.iter().chain(&self.importing).enumerate())
    }

    fn freeze_some<'a>(&'a self, databases: impl Iterator<Item = (usize, &'a Option<Box<Database>>)>) -> Frozen {
        let spans = databases.flat_map(|(at, database)| {
            let spans = database.iter().flat_map(|database| database.spans());
            spans.map(move |(number, span)| FrozenSpan { database: at, number, span: span.clone() })
        });
        Frozen {
            settings: *self.settings(),
            clock_ms: self.clock_ms(),
            revision: self.revision(),
            expires_actively: self.expires_actively(),
            deletions: self.deletions.clone(),
            swap_count: self.swap_count,
            spans: spans.collect(),
        }
    }

    /// Computes the digest of the whole state: see [`Frozen::digest`].
    pub fn digest(&self) -> u64 {
        self.freeze_all().digest()
    }
}
