//! The commands of an entry that cannot run because of a transaction across shards.
//!
//! The leader seals no command on a key that it knows to be locked. But a script may use undeclared keys, and a batch may
//! be sealed again after another leader has locked a key. So apply checks too. **The first command or transaction on a
//! locked key has no effect, and neither have the later ones of its entry.** Only the proposer knows which of them share a
//! connection. It returns them to their connections, which submit them again in their order.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use resp::ArgumentRanges;

use super::Turn;
use crate::batch::outcome::Outcome;
use crate::entry::keys::visit_item_keys;
use crate::entry::{EntryError, Item, Reader};
use crate::exactly_once::RequestTag;
use crate::transaction::{KeySet, Obstacle};

/// What apply knows about conflicts in the current entry.
#[derive(Default)]
pub(super) struct Conflicts {
    /// An earlier item of the entry was deferred.
    pub(super) is_entry_stopped: bool,
    /// The running item comes from a proxy, which can run it across shards.
    pub(super) is_proxied: bool,
    /// Why a script of the running item was halted.
    pub(super) obstacle: Option<Obstacle>,
    pub(super) script_undo: ScriptUndo,
    /// On the leader: the items for which the entry has only a placeholder.
    pub(super) deferred_by_dry_run: VecDeque<Outcome>,
}

/// Who undoes a script that is halted.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ScriptUndo {
    /// The script is its own item, and undoes itself.
    #[default]
    Own,
    /// The script's transaction is undone as a whole.
    Shared { has_fresh_vms: bool },
    /// As [`Self::Shared`], after a script has exceeded a limit.
    SharedAndHalted { is_out_of_memory: bool },
    /// The script undoes itself, but its transaction cannot be undone. So an obstacle gives the script an error.
    OwnInTransaction,
}

impl ScriptUndo {
    pub(super) const fn is_shared(self) -> bool {
        matches!(self, Self::Shared { .. })
    }
}

/// An item that has not run, and that its connection must submit again.
pub(super) struct DeferredItem<'a> {
    pub(super) tag: Option<RequestTag>,
    /// The encoded item, after its tag.
    pub(super) item: Cow<'a, [u8]>,
    /// The keys that the item waits for; `None` if it only follows another deferred item.
    pub(super) locked: Option<KeySet>,
}

impl Turn<'_> {
    /// Whether any item may have to be deferred.
    #[inline]
    pub(super) fn may_defer(&self) -> bool {
        self.data.transactions.has_locks() || self.conflicts.is_entry_stopped
    }

    /// Checks the keys that the next item declares. Returns `None` if the item may run, and otherwise
    /// [`DeferredItem::locked`].
    pub(super) fn must_defer(&self, reader: &Reader<'_>) -> Result<Option<Option<KeySet>>, EntryError> {
        let mut ranges = ArgumentRanges::default();
        if matches!(reader.fork(&mut ranges).item()?, Item::Close(_) | Item::Step(_)) {
            return Ok(None);
        }
        let modules = self.data.scripts.functions.modules.table();
        let (mut is_locked, mut keys) = (false, KeySet::default());
        visit_item_keys(&mut reader.fork(&mut ranges), modules, &mut |key| {
            is_locked |= self.data.transactions.is_locked(key)
        })?;
        if is_locked {
            visit_item_keys(&mut reader.fork(&mut ranges), modules, &mut |key| keys.insert(key))?;
        }
        Ok((is_locked || self.conflicts.is_entry_stopped).then(|| is_locked.then_some(keys)))
    }

    /// Records that a blocked command was not retried because of a lock.
    pub(super) fn skip_blocked(&self) {
        self.shard.blocked.has_skipped.store(true, Ordering::Relaxed);
    }

    /// Retries the blocked commands after a lock was released, if any was skipped.
    pub(super) fn retry_skipped_blocked(&mut self) {
        if self.shard.blocked.has_skipped.swap(false, Ordering::Relaxed) {
            self.touched.extend(self.shard.blocked.with(|blocked| blocked.all_keys()));
        }
    }
}
