//! Which keys a script can use on its shard, given the fence and the locks of transactions across shards.

use commands::Spec;
use resp::Arguments;
use slot::SLOT_COUNT;

use crate::fence::Fence;
use crate::transaction::Obstacle;
use crate::transaction::table::TransactionTable;

/// The keys that are available to a script.
#[derive(Clone, Copy)]
pub struct ScriptScope<'a> {
    /// The slots that the shard serves.
    pub fence: &'a Fence,
    /// The locks; `None` for a stale read, which ignores them.
    pub transactions: Option<&'a TransactionTable>,
    /// The script comes from a proxy, which runs it across shards if it needs another shard.
    pub is_proxied: bool,
}

impl<'a> ScriptScope<'a> {
    /// The fence by which the script's commands are checked. The script of a proxy client sees no cluster.
    pub(crate) fn rules_fence(self) -> &'a Fence {
        if self.is_proxied { &Fence::All } else { self.fence }
    }

    /// Whether the script's client sees data that this shard does not have.
    pub fn has_other_shards(self) -> bool {
        self.is_proxied && matches!(self.fence, Fence::Slots(fenced) if fenced.slots.len() < usize::from(SLOT_COUNT))
    }

    /// Why the script cannot run this command here and now; `None` if it can.
    pub(crate) fn obstacle(self, spec: &Spec, command: Arguments<'_>) -> Option<Obstacle> {
        let is_foreign = || match commands::uses_unnamed_keys(spec, command) {
            true => self.has_other_shards(),
            false => spec.has_keys() && !self.fence.admits(spec, command),
        };
        if self.is_proxied && is_foreign() {
            return Some(Obstacle::OtherShard);
        }
        self.transactions?.blocks(spec, command).map(Obstacle::Locked)
    }
}
