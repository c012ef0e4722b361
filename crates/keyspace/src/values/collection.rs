//! Values that are stored out of line, outside the record of their key, and the trait that all of them implement.
//!
//! A [`Collection`] is one `Arc`. Snapshots and the COPY command clone only the `Arc`; the next write clones the value
//! with `Arc::make_mut`. So cloning a value must be cheap even if the value is large: a small value is one block of
//! bytes, and a large one is a sequence of chunks behind `Arc`s.

use triomphe::Arc;

use crate::changes::effects::DISCARD_BYTES_MIN;
use crate::changes::events::EventClass;
use crate::digest::Digest;
use crate::values::big_string::BigString;
use crate::values::hash::HashValue;
use crate::values::list::ListValue;
use crate::values::module::ModuleValue;
use crate::values::set::SetValue;
use crate::values::sorted_set::SortedSetValue;
use crate::values::stream::StreamValue;

/// The type of a value, as the commands see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum ValueType {
    /// A string of bytes.
    String = 0,
    /// A sequence of elements.
    List = 1,
    /// A set of members.
    Set = 2,
    /// Members ordered by score.
    SortedSet = 3,
    /// Fields with values.
    Hash = 4,
    /// Entries with ids, and consumer groups that read them.
    Stream = 5,
    /// Any type of a module.
    Module = 6,
}

impl ValueType {
    /// The name that TYPE replies, except that each type of a module has its own.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Hash => "hash",
            Self::Stream => "stream",
            Self::Module => "module",
        }
    }

    /// The keyspace event class of this type's commands.
    pub(crate) fn event_class(self) -> EventClass {
        match self {
            Self::String => EventClass::String,
            Self::List => EventClass::List,
            Self::Set => EventClass::Set,
            Self::SortedSet => EventClass::SortedSet,
            Self::Hash => EventClass::Hash,
            Self::Stream => EventClass::Stream,
            Self::Module => EventClass::Module,
        }
    }

    pub(crate) fn from_tag(tag: u8) -> Self {
        match tag {
            0 => Self::String,
            1 => Self::List,
            2 => Self::Set,
            3 => Self::SortedSet,
            4 => Self::Hash,
            5 => Self::Stream,
            6 => Self::Module,
            _ => unreachable!("only `as u8` of a type is ever stored"),
        }
    }
}

/// A value that is stored out of line: a collection, or a long string.
#[derive(Clone)]
pub enum Collection {
    /// A string over [`crate::INLINE_BYTES_MAX`] bytes, as a list of chunks.
    String(Arc<BigString>),
    /// A list.
    List(Arc<ListValue>),
    /// A set.
    Set(Arc<SetValue>),
    /// A sorted set.
    SortedSet(Arc<SortedSetValue>),
    /// A hash.
    Hash(Arc<HashValue>),
    /// A stream.
    Stream(Arc<StreamValue>),
    /// A value of a module's type.
    Module(Arc<ModuleValue>),
}

/// The functions that every type of value must have. All of them are O(1), except `digest`.
pub trait CollectionValue: Clone {
    /// The type that TYPE replies.
    const TYPE: ValueType;
    /// Creates an empty value. It exists only inside an [`crate::Edit`], because the keyspace has no empty collections.
    fn empty() -> Self;
    /// Whether it is empty, so that the key must be removed.
    fn is_empty(&self) -> bool;
    /// The memory that the value uses, with its chunks and indexes, in bytes.
    fn allocated_bytes(&self) -> usize;
    /// Whether freeing the value is slow. A background thread then frees it, not the apply thread.
    fn is_slow_to_free(&self) -> bool {
        self.allocated_bytes() >= DISCARD_BYTES_MIN
    }
    /// The reply to OBJECT ENCODING.
    fn encoding(&self) -> &'static str;
    /// The earliest expiry time of its elements, in ms since 1970, if any expires.
    fn next_expiry_ms(&self) -> Option<u64> {
        None
    }
    /// Adds the content to a digest, with everything else that a snapshot stores (the order of a packed collection, the
    /// encoding).
    fn digest(&self, digest: &mut Digest);
    /// Copies a value out of the bytes in its key's record. Only packed hashes are stored that way; other types return
    /// `None`.
    fn of_block(_block: &[u8]) -> Option<Self> {
        None
    }
    /// Wraps the value in a [`Collection`].
    fn into_collection(this: Arc<Self>) -> Collection;
    /// Unwraps the value; `None` if the collection has another type.
    fn from_collection(collection: Collection) -> Option<Arc<Self>>;
    /// Borrows the value; `None` if the collection has another type.
    fn of_collection(collection: &Collection) -> Option<&Self>;
}

/// Types whose values are always stored out of line, so that they can be borrowed.
pub trait StoredOutOfLine: CollectionValue {}

impl StoredOutOfLine for BigString {}
impl StoredOutOfLine for ListValue {}
impl StoredOutOfLine for SetValue {}
impl StoredOutOfLine for SortedSetValue {}
impl StoredOutOfLine for StreamValue {}

/// Implements the three conversions of [`CollectionValue`] for the variant with the same name.
macro_rules! collection_variant {
    ($variant:ident) => {
        fn into_collection(this: triomphe::Arc<Self>) -> $crate::Collection {
            $crate::Collection::$variant(this)
        }
        fn from_collection(collection: $crate::Collection) -> Option<triomphe::Arc<Self>> {
            if let $crate::Collection::$variant(value) = collection { Some(value) } else { None }
        }
        fn of_collection(collection: &$crate::Collection) -> Option<&Self> {
            if let $crate::Collection::$variant(value) = collection { Some(value) } else { None }
        }
    };
}
pub(crate) use collection_variant;

/// Evaluates an expression with the value inside a collection, whatever its type.
macro_rules! with_value {
    ($collection:expr, $value:ident => $body:expr) => {
        match $collection {
            Collection::String($value) => $body,
            Collection::List($value) => $body,
            Collection::Set($value) => $body,
            Collection::SortedSet($value) => $body,
            Collection::Hash($value) => $body,
            Collection::Stream($value) => $body,
            Collection::Module($value) => $body,
        }
    };
}

impl Collection {
    /// The labels of the value, if its type has any.
    pub(crate) fn labels(&self) -> Option<&crate::labels::Labels> {
        if let Self::Module(value) = self { value.labels() } else { None }
    }

    /// The size of the value if it has a module's type; otherwise 0.
    #[inline]
    pub(crate) fn module_bytes(&self) -> usize {
        if let Self::Module(_) = self { self.allocated_bytes() } else { 0 }
    }

    /// Copies a packed hash out of the bytes in its key's record.
    pub(crate) fn of_block(block: &[u8]) -> Self {
        Self::Hash(Arc::new(HashValue::of_block(block).expect("only small hashes are stored as blocks")))
    }

    /// The type of the value.
    pub fn value_type(&self) -> ValueType {
        fn of<T: CollectionValue>(_: &T) -> ValueType {
            T::TYPE
        }
        with_value!(self, value => of(&**value))
    }

    /// The bytes of memory that the value holds.
    pub fn allocated_bytes(&self) -> usize {
        with_value!(self, value => value.allocated_bytes())
    }

    pub(crate) fn is_slow_to_free(&self) -> bool {
        with_value!(self, value => value.is_slow_to_free())
    }

    /// The reply to OBJECT ENCODING.
    pub fn encoding(&self) -> &'static str {
        with_value!(self, value => value.encoding())
    }

    pub(crate) fn is_empty(&self) -> bool {
        with_value!(self, value => value.is_empty())
    }

    /// The earliest expiry time of a field, in ms since 1970.
    pub fn next_expiry_ms(&self) -> Option<u64> {
        with_value!(self, value => value.next_expiry_ms())
    }

    /// Adds everything that a snapshot stores of the value to the digest.
    pub fn digest(&self, digest: &mut Digest) {
        with_value!(self, value => value.digest(digest));
    }
}

/// A value outside the keyspace, for COPY, RENAME, MOVE and RESTORE.
#[derive(Clone)]
pub enum Value {
    /// A string of at most [`crate::INLINE_BYTES_MAX`] bytes, and whether OBJECT ENCODING must report `raw`.
    String(Vec<u8>, bool),
    /// Any other value.
    Collection(Collection),
}

impl Value {
    /// Wraps a new collection in a [`Value`].
    pub fn of<T: CollectionValue>(value: T) -> Self {
        Self::Collection(T::into_collection(Arc::new(value)))
    }
}
