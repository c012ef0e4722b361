//! Stores, reads and edits the values of modules.

use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};

use super::Keyspace;
use crate::changes::edit::Edit;
use crate::context::Context;
use crate::digest::Digest;
use crate::error::DataError;
use crate::labels::Labels;
use crate::values::collection::{CollectionValue, StoredOutOfLine, Value, ValueType, collection_variant};
use crate::values::module::{Field, ModuleData, ModuleValue};

impl StoredOutOfLine for ModuleValue {}

impl CollectionValue for ModuleValue {
    const TYPE: ValueType = ValueType::Module;

    fn empty() -> Self {
        Self::ABSENT
    }

    fn is_empty(&self) -> bool {
        self.is_absent()
    }

    fn allocated_bytes(&self) -> usize {
        size_of::<(usize, Self)>() + self.data_bytes()
    }

    fn encoding(&self) -> &'static str {
        self.module_type().encoding
    }

    fn digest(&self, digest: &mut Digest) {
        digest.bytes(self.name_and_version().0.as_bytes());
        self.save(&mut |field| match field {
            Field::Integer(number) => digest.number(number),
            Field::Float(number) => digest.number(number.to_bits().into()),
            Field::Double(number) => digest.number(number.to_bits()),
            Field::Bytes(bytes) => digest.bytes(&bytes),
            Field::KeyName => (),
        });
    }

    collection_variant!(Module);
}

/// An [`Edit`] of a value of the module type `T`.
pub struct ModuleEdit<'a, T>(Edit<'a, ModuleValue>, PhantomData<T>);

impl<T: ModuleData> Deref for ModuleEdit<'_, T> {
    type Target = T;
    fn deref(&self) -> &T {
        self.0.downcast().expect("`edit_module` has checked the type")
    }
}

impl<T: ModuleData> DerefMut for ModuleEdit<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.downcast_mut().expect("`edit_module` has checked the type")
    }
}

impl Keyspace {
    /// The value of the module type `T` at a key. `None`: no such key.
    pub fn read_module<T: ModuleData>(&self, context: &Context, key: &[u8]) -> Result<Option<&T>, DataError> {
        self.read(context, key)?.map(ModuleValue::downcast).transpose()
    }

    /// Borrows the value of the module type `T` at a key, to change it. `None`: no such key.
    pub fn edit_module<'a, T: ModuleData>(
        &'a mut self,
        context: &Context,
        key: &'a [u8],
    ) -> Result<Option<ModuleEdit<'a, T>>, DataError> {
        let Some(edit) = self.edit::<ModuleValue>(context, key)? else { return Ok(None) };
        edit.downcast::<T>()?;
        Ok(Some(ModuleEdit(edit, PhantomData)))
    }

    /// Like [`Self::read_module`], but does not count as an access. `None` also for a key of another type.
    pub fn peek_module<T: ModuleData>(&self, context: &Context, key: &[u8]) -> Option<&T> {
        self.peek(context, key)?.value::<ModuleValue>().ok()?.downcast().ok()
    }

    /// The keys whose label `name` has one of these values, in ascending order. Keys that have expired are among them.
    pub fn labelled_keys(&self, context: &Context, name: &[u8], values: &[&[u8]]) -> Vec<&[u8]> {
        let Some(database) = &self.databases[context.database] else { return Vec::new() };
        let mut keys: Vec<&[u8]> = if database.labels.is_absent {
            let has_label = |labels: &Labels| labels.iter().any(|label| label.0 == name && values.contains(&label.1));
            let labelled = database.spans().flat_map(|(_, span)| span.labelled());
            labelled.filter(|(_, labels)| has_label(labels)).map(|(key, _)| key).collect()
        } else {
            database.labels.sets(name, values).into_iter().flatten().map(|key| &key[..]).collect()
        };
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// A quick estimate of how many keys [`Self::labelled_keys`] returns.
    pub fn count_labelled(&self, context: &Context, name: &[u8], values: &[&[u8]]) -> usize {
        let sets = self.databases[context.database].iter().flat_map(|database| database.labels.sets(name, values));
        sets.map(|keys| keys.len()).sum()
    }

    /// The names of the types that loaded modules add.
    pub fn loaded_types(&self) -> &[String] {
        &self.loaded_types
    }

    /// Sets [`Self::loaded_types`]. The shard calls this whenever its modules change.
    pub fn set_loaded_types(&mut self, names: Vec<String>) {
        self.loaded_types = names.into();
    }

    /// Counts the keys of a module's type in all databases. It visits every key.
    pub fn count_of_module_type(&self, name: &[u8]) -> usize {
        let spans = self.databases.iter().flatten().flat_map(|database| database.spans());
        let values =
            spans.flat_map(|(_, span)| span.values()).filter_map(|(_, value)| ModuleValue::of_collection(value));
        values.filter(|value| value.name_and_version().0.as_bytes() == name).count()
    }

    /// Stores a value at a key, and keeps the key's TTL.
    pub fn replace_module(&mut self, context: &Context, key: &[u8], data: impl ModuleData) {
        let expires_at_ms = self.expiry_for_write(context, key).flatten();
        self.put(context, key, Value::of(ModuleValue::new(data)), expires_at_ms);
    }

    /// Stores a value at a key, without a TTL. It replaces any previous value.
    pub fn put_module(&mut self, context: &Context, key: &[u8], data: impl ModuleData) {
        self.put(context, key, Value::of(ModuleValue::new(data)), None);
    }
}
