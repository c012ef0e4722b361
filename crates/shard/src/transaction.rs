//! A shard's part in transactions across shards: optimistic concurrency control, with two-phase commit over Raft
//! groups. A proxy coordinates, and holds nothing that recovery needs.
//!
//! ```text
//! each leader      runs the commands in a workspace, on private copies of the keys          no entry
//! participants     PREPARE  validates the keys, locks them, and stores the writes           an entry
//! deciding shard   COMMIT   validates its keys, runs its writes, and records the decision   an entry
//! participants     FINISH   runs the stored writes or drops them, and unlocks               an entry
//! ```
//! A transaction that writes nothing only validates its keys at each leader, without an entry.
//!
//! These rules make transactions atomic and strictly serializable:
//!
//! - **There is one decision.** COMMIT is the only command of a request in the deciding shard's reply table
//!   ([`crate::exactly_once`]). Closing that request aborts the transaction, and the first of the two in the log counts.
//! - **No timeout frees a lock.** A participant with an old lock has the request closed, and follows the decision. The
//!   deciding shard keeps a commit until every participant has finished, so a transaction without a record is aborted.
//! - **No other command reads, writes, expires or evicts a locked key**, and its slot is not closed for a migration.
//!   So the writes have the same result at FINISH as in the workspace: they run with the same time, seeds and settings.
//! - **Entry times follow the protocol.** No COMMIT is before a PREPARE of its transaction, no FINISH before the COMMIT,
//!   and no commit is forgotten before a FINISH. So the logs, cut at any one time, decide every open lock.
//!
//! A lock covers a key's name in all databases. The [`table`] of locks and decisions is replicated state. The [`queue`]
//! is the leader's own: it orders those who wait, and safety does not depend on it.

pub(crate) mod codec;
pub(crate) mod history;
pub(crate) mod part;
pub(crate) mod queue;
pub(crate) mod step;
pub(crate) mod table;

use std::collections::BTreeSet;

use bytes::Bytes;
use commands::Spec;
use resp::Arguments;

use crate::exactly_once::RequestId;

/// The reply to a command that has waited too long for a locked key.
pub const LOCKED: &str = "TRYAGAIN a key is locked by a transaction across shards, whose outcome is not known yet";

/// Identifies a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionId {
    /// The id of the shard whose log decides the transaction.
    pub deciding_shard: u128,
    /// The request that commits the transaction on that shard.
    pub request: RequestId,
}

/// The names of keys, in any database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySet {
    /// These keys.
    Named(BTreeSet<Bytes>),
    /// All keys of the shard, including those that do not exist.
    All,
}

impl Default for KeySet {
    fn default() -> Self {
        Self::Named(BTreeSet::new())
    }
}

impl KeySet {
    /// The keys that a command may use, without the undeclared keys of a script.
    pub fn of_command(spec: &Spec, arguments: Arguments<'_>) -> Self {
        let mut keys = Self::default();
        keys.insert_keys_of(spec, arguments);
        keys
    }

    /// Adds the keys of [`Self::of_command`].
    pub fn insert_keys_of(&mut self, spec: &Spec, arguments: Arguments<'_>) {
        visit_keys(spec, arguments, &mut |key| self.insert(key));
    }

    /// Adds a key; `None` stands for all keys.
    pub fn insert(&mut self, key: Option<&[u8]>) {
        match (&mut *self, key) {
            (Self::Named(keys), Some(key)) if !keys.contains(key) => drop(keys.insert(Bytes::copy_from_slice(key))),
            (_, Some(_)) => (),
            (_, None) => *self = Self::All,
        }
    }
}

/// Why a script cannot continue on this shard now. It is then undone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// One of these keys is locked. The script runs again later.
    Locked(KeySet),
    /// The script of a proxy client needs another shard. The proxy runs it as a transaction across shards.
    OtherShard,
}

/// Calls `visit` for each key of a command, or with `None` if the command may use any key.
pub(crate) fn visit_keys(spec: &Spec, arguments: Arguments<'_>, visit: &mut impl FnMut(Option<&[u8]>)) {
    if commands::uses_unnamed_keys(spec, arguments) {
        return visit(None);
    }
    let positions = spec.keys(arguments).filter(|_| spec.has_keys()).into_iter().flatten();
    positions.filter_map(|position| arguments.get(position)).for_each(|key| visit(Some(key)));
}

#[cfg(test)]
mod tests;
