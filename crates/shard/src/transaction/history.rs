//! The steps of transactions that have taken effect during the replay of a backup. A restore compares the histories of
//! the shards, to restore each transaction whole or not at all.

use super::TransactionId;
use super::table::TransactionTable;

/// What a shard has done for transactions across shards, from its snapshot on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionHistory {
    /// The log clock of the snapshot; 0 without one.
    pub snapshot_ms: u64,
    /// The steps in log order.
    pub events: Vec<TransactionEvent>,
}

/// A step that has taken effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionEvent {
    /// The index of the step's entry; 0 if the snapshot has the step's result.
    pub index: u64,
    /// The log clock of the step.
    pub time_ms: u64,
    /// The transaction.
    pub id: TransactionId,
    /// The kind of step.
    pub step: TransactionStep,
}

/// The kind of a [`TransactionEvent`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionStep {
    /// The shard has locked its keys.
    Prepared,
    /// The shard has decided to commit, with these participants.
    Committed(Vec<u128>),
    /// The shard has run the writes that it had prepared.
    Finished,
}

impl TransactionHistory {
    /// Begins a history with the unfinished transactions of a snapshot.
    pub(crate) fn of_snapshot(table: &TransactionTable, snapshot_ms: u64) -> Self {
        let event = |id, time_ms, step| TransactionEvent { index: 0, time_ms, id, step };
        let prepared = table.prepared().map(|(id, _)| event(id, snapshot_ms, TransactionStep::Prepared));
        let commits = table.commits().iter();
        let committed = commits
            .map(|(id, commit)| event(*id, commit.time_ms, TransactionStep::Committed(commit.participants.clone())));
        Self { snapshot_ms, events: prepared.chain(committed).collect() }
    }
}
