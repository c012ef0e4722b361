//! Values of the types that modules add, such as JSON documents.
//!
//! The keyspace knows such a value only through [`ModuleData`]: it can clone the value, size it, and list its
//! [`Field`]s. Snapshots, DUMP, the change feed and digests all derive from those fields, so a new type needs no change
//! in any of them.

use std::any::Any;
use std::borrow::Cow;

use crate::error::DataError;
use crate::labels::Labels;

/// A module's data type, as RDB identifies it.
pub struct ModuleType {
    /// The reply to TYPE. RDB type 7 needs nine letters, digits, `-` or `_`.
    pub name: &'static str,
    /// The reply to OBJECT ENCODING.
    pub encoding: &'static str,
    /// The encoding version of [`ModuleData::save`], below 1024.
    pub version: u16,
    /// The encoding versions that `load` reads. They include every version that a release has written.
    pub versions: &'static [u16],
    /// Rebuilds a value from its encoding version and its fields, which may be arbitrary.
    pub load: LoadFn,
}

impl ModuleType {
    /// Describes a type. The arguments are the fields of the same names.
    pub const fn new(name: &'static str, version: u16, versions: &'static [u16], load: LoadFn) -> Self {
        Self { name, encoding: "raw", version, versions, load }
    }
}

type LoadFn = fn(u16, &[Field<'_>]) -> Result<ModuleValue, &'static str>;

/// One item of a saved value, as `RedisModule_SaveUnsigned` and its siblings write it.
#[derive(Clone, Debug, PartialEq)]
pub enum Field<'a> {
    /// A signed or an unsigned integer. Redis writes both alike.
    Integer(u64),
    /// A 32-bit float.
    Float(f32),
    /// A 64-bit float.
    Double(f64),
    /// A string of at most [`crate::STRING_BYTES_MAX`] bytes.
    Bytes(Cow<'a, [u8]>),
    /// The name of the value's key, which Redis needs in a file. Elsewhere it is an empty string. It loads as `Bytes`.
    KeyName,
}

impl Field<'_> {
    /// Copies the bytes of a string, if the field has borrowed them.
    pub fn into_owned(self) -> Field<'static> {
        match self {
            Self::Integer(number) => Field::Integer(number),
            Self::Float(number) => Field::Float(number),
            Self::Double(number) => Field::Double(number),
            Self::Bytes(bytes) => Field::Bytes(Cow::Owned(bytes.into_owned())),
            Self::KeyName => Field::KeyName,
        }
    }
}

/// What the value of a module's type must offer. `clone` must be cheap however large the value is, because the first
/// write after a snapshot, a COPY or the start of a script clones the value.
pub trait ModuleData: Clone + Send + Sync + 'static {
    /// The value's type.
    fn module_type() -> &'static ModuleType;
    /// The memory that the value owns, in bytes. Must be O(1).
    fn allocated_bytes(&self) -> usize;
    /// Lists the fields from which [`ModuleType::load`] rebuilds the value. No command may be able to tell the two
    /// values apart, except by their memory usage: one replica has the first, and a restarted one has the second.
    fn save(&self, write: &mut dyn FnMut(Field<'_>));

    /// The name of the value's type, and the encoding version of [`Self::save`].
    fn name_and_version(&self) -> (&str, u16) {
        (Self::module_type().name, Self::module_type().version)
    }

    /// The labels by which [`crate::Keyspace::labelled_keys`] finds the value.
    fn labels(&self) -> Option<&Labels> {
        None
    }

    /// The other keys that commands on this value may use: see `links.rs`.
    fn linked_keys(&self) -> Vec<&[u8]> {
        Vec::new()
    }

    /// Replaces one of the [`Self::linked_keys`], or removes it.
    fn relink(&mut self, _from: &[u8], _to: Option<&[u8]>) {}
}

/// The object-safe form of [`ModuleData`].
trait Erased: Any + Send + Sync {
    fn clone_box(&self) -> Box<dyn Erased>;
    fn module_type(&self) -> &'static ModuleType;
    fn name_and_version(&self) -> (&str, u16);
    fn allocated_bytes(&self) -> usize;
    fn save(&self, write: &mut dyn FnMut(Field<'_>));
    fn labels(&self) -> Option<&Labels>;
    fn linked_keys(&self) -> Vec<&[u8]>;
    fn relink(&mut self, from: &[u8], to: Option<&[u8]>);
}

impl<T: ModuleData> Erased for T {
    fn clone_box(&self) -> Box<dyn Erased> {
        Box::new(self.clone())
    }

    fn module_type(&self) -> &'static ModuleType {
        T::module_type()
    }

    fn name_and_version(&self) -> (&str, u16) {
        ModuleData::name_and_version(self)
    }

    fn allocated_bytes(&self) -> usize {
        size_of::<T>() + ModuleData::allocated_bytes(self)
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        ModuleData::save(self, write);
    }

    fn labels(&self) -> Option<&Labels> {
        ModuleData::labels(self)
    }

    fn linked_keys(&self) -> Vec<&[u8]> {
        ModuleData::linked_keys(self)
    }

    fn relink(&mut self, from: &[u8], to: Option<&[u8]>) {
        ModuleData::relink(self, from, to);
    }
}

/// A value of any module's type. It is `None` only while an edit finds that its key does not exist.
pub struct ModuleValue(Option<Box<dyn Erased>>);

impl ModuleValue {
    /// Wraps a value.
    pub fn new(data: impl ModuleData) -> Self {
        Self(Some(Box::new(data)))
    }

    /// The value's type.
    pub fn module_type(&self) -> &'static ModuleType {
        self.data().module_type()
    }

    /// See [`ModuleData::name_and_version`].
    pub fn name_and_version(&self) -> (&str, u16) {
        self.data().name_and_version()
    }

    /// Lists the value's fields: see [`ModuleData::save`].
    pub fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        self.data().save(write);
    }

    fn data(&self) -> &dyn Erased {
        self.0.as_deref().expect("the keyspace stores no empty value")
    }

    pub(crate) const ABSENT: Self = Self(None);

    pub(crate) fn is_absent(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn data_bytes(&self) -> usize {
        self.0.as_deref().map_or(0, Erased::allocated_bytes)
    }

    pub(crate) fn labels(&self) -> Option<&Labels> {
        self.0.as_deref()?.labels()
    }

    /// See [`ModuleData::linked_keys`].
    pub fn linked_keys(&self) -> Vec<&[u8]> {
        self.data().linked_keys()
    }

    pub(crate) fn relink(&mut self, from: &[u8], to: Option<&[u8]>) {
        self.0.iter_mut().for_each(|data| data.relink(from, to));
    }

    /// The value, if it has the type `T`.
    pub fn downcast<T: ModuleData>(&self) -> Result<&T, DataError> {
        (self.data() as &dyn Any).downcast_ref().ok_or(DataError::WrongType)
    }

    pub(crate) fn downcast_mut<T: ModuleData>(&mut self) -> Option<&mut T> {
        (self.0.as_deref_mut()? as &mut dyn Any).downcast_mut()
    }
}

impl Clone for ModuleValue {
    fn clone(&self) -> Self {
        Self(self.0.as_deref().map(Erased::clone_box))
    }
}
