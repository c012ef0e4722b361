//! The side effects of a command, apart from its reply.

use crate::changes::events::Event;
use crate::layout::database::Database;
use crate::values::collection::Collection;

/// A value of at least this many bytes takes too long to free on the apply thread.
pub(crate) const DISCARD_BYTES_MIN: usize = 64 * 1024;

/// The side effects of the commands since the last `take_effects`. Collecting them allocates nothing, unless change
/// tracking or keyspace events are on, or a large value was removed.
#[derive(Default)]
pub struct Effects {
    /// Whether anything was changed, so that the command has a revision.
    pub changed: bool,
    /// How many keys were removed because they had expired.
    pub expired_count: usize,
    /// How many fields of hashes were removed because they had expired.
    pub expired_fields_count: usize,
    /// The keys that were changed, removed or created, in order. A key may occur several times. Empty unless
    /// [`crate::Keyspace::track_changes`] was called.
    pub touched: Vec<TouchedKey>,
    /// The keys and hash fields that were removed because they had expired, in order. Empty unless
    /// [`crate::Keyspace::track_changes`] was called.
    pub expired: Vec<Expired>,
    /// The keyspace events to publish, in order. Empty unless [`crate::Keyspace::report_events`] was called. The events
    /// of a script appear when its changes are kept, and never if they are undone.
    pub events: Vec<Event>,
    /// Large values that are no longer used. Another thread should drop them.
    pub discarded: Vec<Collection>,
    /// Whether two databases were swapped.
    pub swapped: bool,
    /// Databases that were emptied. Another thread should drop them.
    pub flushed: Vec<Box<Database>>,
    /// Secondary indexes that are no longer used. Another thread should drop them.
    pub indexes: Vec<crate::Garbage>,
}

/// A key or a hash field that was removed because it had expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expired {
    /// The expired key, or the key of the hash with the expired field.
    pub key: TouchedKey,
    /// The field; `None`: the whole key.
    pub field: Option<Box<[u8]>>,
}

/// A key that a command changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TouchedKey {
    /// The key's database.
    pub database: usize,
    /// Its name.
    pub key: Box<[u8]>,
}
