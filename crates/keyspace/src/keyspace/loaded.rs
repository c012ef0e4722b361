//! The cold values that reads have loaded.
//!
//! A read borrows its value from the keyspace, so the value must stay until the keyspace is changed. It stays here, and
//! not with its key, because a frozen view shares the key and would keep every value that is read during its life.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use triomphe::Arc;

use crate::keyspace::Keyspace;
use crate::layout::stored::ColdValue;
use crate::values::collection::Value;

/// A map from cold values to their content, to which several readers can add: a trie over the address of the handle.
#[derive(Default)]
pub(crate) struct Loaded {
    root: Slot,
    bytes: AtomicUsize,
}

type Slot = OnceLock<Box<Node>>;

struct Node {
    key: ColdKey,
    children: [Slot; 4],
}

/// A key with a cold value, which can be loaded without the keyspace.
#[derive(Clone)]
pub struct ColdKey {
    name: Box<[u8]>,
    cold: Arc<ColdValue>,
    value: OnceLock<Value>,
}

impl ColdKey {
    /// The size of the value.
    pub fn bytes(&self) -> usize {
        self.cold.bytes
    }

    /// Announces [`Self::load`], so that the disk can read several values at once.
    pub fn read_ahead(&self) {
        self.cold.spilled.read_ahead();
    }

    /// Reads the value from its store.
    pub fn load(&self) -> &Value {
        self.value.get_or_init(|| self.cold.load())
    }
}

impl Loaded {
    /// The size of the values.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub(crate) fn contains(&self, cold: &Arc<ColdValue>) -> bool {
        self.get(cold).is_some()
    }

    pub(crate) fn get(&self, cold: &Arc<ColdValue>) -> Option<&Value> {
        self.find(cold, OnceLock::get)?.value.get()
    }

    /// The value of a cold key, which is read from its store only once.
    #[cold]
    pub(crate) fn load(&self, name: &[u8], cold: &Arc<ColdValue>) -> &Value {
        self.insert(cold, || ColdKey { name: name.into(), cold: cold.clone(), value: OnceLock::new() }).load()
    }

    fn insert(&self, cold: &Arc<ColdValue>, new: impl Fn() -> ColdKey) -> &ColdKey {
        let node = || {
            self.bytes.fetch_add(cold.bytes.max(1), Relaxed);
            Box::new(Node { key: new(), children: Default::default() })
        };
        self.find(cold, |slot| Some(slot.get_or_init(node))).expect("it was inserted")
    }

    fn find<'a>(
        &'a self,
        cold: &Arc<ColdValue>,
        visit: impl Fn(&'a Slot) -> Option<&'a Box<Node>>,
    ) -> Option<&'a ColdKey> {
        let mut path = (Arc::as_ptr(cold).addr() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut node = visit(&self.root)?;
        while !Arc::ptr_eq(&node.key.cold, cold) {
            path = path.rotate_left(2);
            node = visit(&node.children[(path % 4) as usize])?;
        }
        Some(&node.key)
    }

    /// The keys, by name.
    fn into_keys(self) -> Vec<ColdKey> {
        let (mut keys, mut open) = (Vec::new(), Vec::from_iter(self.root.into_inner()));
        while let Some(node) = open.pop() {
            keys.push(node.key);
            open.extend(node.children.into_iter().filter_map(OnceLock::into_inner));
        }
        keys.sort_by(|one, other| one.name.cmp(&other.name));
        keys
    }
}

impl Keyspace {
    /// The size of the cold values that reads have loaded since [`Self::keep_loaded`].
    #[inline]
    pub fn loaded_bytes(&self) -> usize {
        self.loaded.bytes()
    }

    /// The key, if its whole value is cold and not loaded.
    pub fn cold_key(&self, database: usize, key: &[u8]) -> Option<ColdKey> {
        let cold = self.find(self.location(database, key), key)?.cold().filter(|cold| !self.loaded.contains(cold))?;
        Some(ColdKey { name: key.into(), cold: cold.clone(), value: OnceLock::new() })
    }

    /// Takes the values that reads have loaded. Those of a copy are for [`Self::add_loaded`] of its original.
    pub fn take_loaded(&mut self) -> Vec<ColdKey> {
        std::mem::take(&mut self.loaded).into_keys()
    }

    /// Lets reads use values that were loaded elsewhere. A value that was replaced meanwhile is never used.
    pub fn add_loaded(&self, keys: &[ColdKey]) {
        for key in keys {
            self.loaded.insert(&key.cold, || key.clone());
        }
    }

    /// Makes the values resident that reads have loaded.
    pub fn keep_loaded(&mut self) {
        for ColdKey { name, cold, value } in self.take_loaded() {
            let is_its = |location: &_| {
                self.find(*location, &name).and_then(|found| found.cold()).is_some_and(|own| Arc::ptr_eq(own, &cold))
            };
            let databases = (0..self.databases.len()).filter(|database| self.key_count(*database) > 0);
            let location = databases.map(|database| self.location(database, &name)).find(is_its);
            if let Some((location, value)) = location.zip(value.into_inner()) {
                self.make_resident(location, &name, &value);
            }
        }
    }
}
