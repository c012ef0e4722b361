//! The whole state of a shard: what apply changes, and what a snapshot contains.

pub(crate) mod data;
pub(crate) mod settings;
pub(crate) mod users;

use keyspace::Keyspace;

use crate::check::record::CheckRecord;
use crate::exactly_once::table::ReplyTable;
use crate::feed::Feed;
use crate::fence::Fence;
use crate::import::Import;
use crate::scripts::Scripts;
use crate::slot_migration::SlotMigrations;
use crate::state::settings::ShardSettings;
use crate::transaction::table::TransactionTable;

/// The term and sequence number of the last entry that apply accepted. Apply ignores an entry that is not the next in
/// sequence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LastAccepted {
    /// The term of that entry.
    pub(crate) term: u64,
    /// The sequence number of that entry; `None` before the first entry of a shard.
    pub(crate) sequence: Option<u64>,
}

impl LastAccepted {
    /// Accepts an entry if it is the next in sequence. Returns whether it was accepted.
    pub(crate) fn accept(&mut self, term: u64, sequence: u64) -> bool {
        let expected = if term == self.term { self.sequence.map_or(0, |last| last + 1) } else { 0 };
        if term < self.term || sequence != expected {
            return false;
        }
        *self = Self { term, sequence: Some(sequence) };
        true
    }
}

/// The whole state of a shard.
pub(crate) struct ShardState {
    pub(crate) keyspace: Keyspace,
    pub(crate) fence: Fence,
    pub(crate) scripts: Scripts,
    pub(crate) import: Option<Import>,
    pub(crate) migrations: SlotMigrations,
    pub(crate) feed: Option<Feed>,
    pub(crate) check: Option<CheckRecord>,
    /// See [`crate::check::Origin`].
    pub(crate) origin: Option<raft::ReplicaId>,
    pub(crate) reply_table: ReplyTable,
    pub(crate) transactions: TransactionTable,
    pub(crate) settings: ShardSettings,
    pub(crate) last_accepted: LastAccepted,
    /// An entry format that the group has written.
    pub(crate) entry_format: u8,
}
mod validation;
