//! Numbers the items that apply runs, for the crash marker and for an operator's skips. A test may also have all
//! values spilled between two items.
//!
//! A skipped item runs as usual, but each of its commands fails. So it uses the same seeds, and keeps its place in its
//! request and in the caches of scripts and callers. Later items depend on all of these.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use keyspace::{Keyspace, Spill};

use crate::crash_marker::CrashMarker;
use crate::entry::item_id::ItemId;

/// The reply that a proxy gets if it asks for a skipped command again.
pub(super) const SKIPPED: &str = "ERR an operator has skipped this command";

/// All fields are set before the first entry is applied, or never.
#[derive(Default)]
pub(super) struct ItemHooks {
    pub(super) marker: OnceLock<Box<dyn CrashMarker>>,
    pub(super) skipped: OnceLock<BTreeSet<ItemId>>,
    pub(super) spills_all_to: OnceLock<Spill>,
}

/// The item that apply is running.
pub(super) struct ItemCursor<'a> {
    hooks: &'a ItemHooks,
    id: ItemId,
    pub(super) is_skipped: bool,
}

impl<'a> ItemCursor<'a> {
    pub(super) fn new(hooks: &'a ItemHooks) -> Self {
        Self { hooks, id: ItemId::default(), is_skipped: false }
    }

    pub(super) fn begin_entry(&mut self, index: u64) {
        self.begin(ItemId { index, number: 0 });
    }

    pub(super) fn begin_next_item(&mut self) {
        self.begin(ItemId { number: self.id.number + 1, ..self.id });
    }

    #[inline]
    pub(super) fn maybe_spill_all(&self, keyspace: &mut Keyspace) {
        if let Some(spill) = self.hooks.spills_all_to.get() {
            keyspace.spill_all(spill);
        }
    }

    fn begin(&mut self, id: ItemId) {
        self.id = id;
        self.is_skipped = self.hooks.skipped.get().is_some_and(|skipped| skipped.contains(&id));
        if let Some(marker) = self.hooks.marker.get() {
            marker.begin(id);
        }
    }
}
