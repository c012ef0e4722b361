//! Links between the keys of one database, such as the source and the destination of a compaction rule.
//!
//! A command on a key may also use the keys that its value links to. A link is in force only while both values name each
//! other. In a cluster, linked keys are in one slot, so they migrate together.

use slot::{Slot, SlotSet};

use crate::context::Context;
use crate::error::DataError;
use crate::keyspace::Keyspace;
use crate::values::collection::{Collection, Value};
use crate::values::module::ModuleValue;

impl Keyspace {
    /// The slots that the shard serves; `None` outside a cluster.
    pub fn served_slots(&self) -> Option<&SlotSet> {
        self.served_slots.as_deref()
    }

    /// Sets what [`Self::served_slots`] returns. The shard calls this whenever its fence changes.
    pub fn set_served_slots(&mut self, slots: Option<SlotSet>) {
        self.served_slots = slots.map(Into::into);
    }

    /// Whether two keys may be linked.
    pub fn may_link(&self, one: &[u8], other: &[u8]) -> bool {
        self.served_slots.is_none() || Slot::of_key(one) == Slot::of_key(other)
    }

    /// Checks that a key may hold a value with its links.
    pub fn check_links(&self, key: &[u8], value: &Value) -> Result<(), DataError> {
        let Value::Collection(Collection::Module(value)) = value else { return Ok(()) };
        let is_allowed = value.linked_keys().iter().all(|other| self.may_link(key, other));
        if is_allowed { Ok(()) } else { Err(DataError::LinkAcrossSlots) }
    }

    /// The keys that the value of a key names, whether or not they link back.
    pub fn linked_keys(&self, context: &Context, key: &[u8]) -> Vec<Vec<u8>> {
        let value = self.peek(context, key).and_then(|found| found.value::<ModuleValue>().ok());
        value.map(ModuleValue::linked_keys).into_iter().flatten().map(<[u8]>::to_vec).collect()
    }

    /// Removes the links of a key that are no longer in force.
    pub fn prune_links(&mut self, context: &Context, key: &[u8]) {
        for other in self.linked_keys(context, key) {
            if !self.links_to(context, &other, key) {
                self.relink(context, key, &other, None);
            }
        }
    }

    /// Prepares a key for a new name: the keys that are linked with it get that name.
    pub fn rename_links(&mut self, context: &Context, from: &[u8], to: &[u8]) -> Result<(), DataError> {
        let mut linked = self.linked_keys(context, from);
        linked.retain(|other| self.links_to(context, other, from));
        if !linked.iter().all(|other| self.may_link(to, other)) {
            return Err(DataError::LinkAcrossSlots);
        }
        self.prune_links(context, from);
        linked.iter().for_each(|other| self.relink(context, other, from, Some(to)));
        Ok(())
    }

    /// Removes all links of a key, which is a new copy of another one.
    pub fn clear_links(&mut self, context: &Context, key: &[u8]) {
        self.linked_keys(context, key).iter().for_each(|other| self.relink(context, key, other, None));
    }

    fn links_to(&self, context: &Context, key: &[u8], other: &[u8]) -> bool {
        self.linked_keys(context, key).iter().any(|linked| linked == other)
    }

    fn relink(&mut self, context: &Context, key: &[u8], from: &[u8], to: Option<&[u8]>) {
        if let Ok(Some(mut value)) = self.edit::<ModuleValue>(context, key) {
            value.relink(from, to);
        }
    }
}
