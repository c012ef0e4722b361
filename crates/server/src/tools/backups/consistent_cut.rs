//! Finds where the logs of a backup must end, so that no transaction across shards is restored in part.
//!
//! The logs are copied one after the other, so one log may have a step of a transaction while another lacks the step
//! before it. Such a step happened after the copy began, and the restore drops it with the rest of its log.

use std::collections::BTreeMap;

use node::{TransactionEvent, TransactionHistory, TransactionId, TransactionStep};

/// The transaction histories of the shards of a backup, by shard id, and where each log is cut.
pub(super) struct Cut<'a> {
    shards: BTreeMap<u128, ShardCut<'a>>,
}

struct ShardCut<'a> {
    history: &'a TransactionHistory,
    /// The index of the entry that has prepared or committed each transaction.
    began_at: BTreeMap<TransactionId, u64>,
    /// The first entry that is not restored.
    end: u64,
}

impl<'a> Cut<'a> {
    /// Begins with all logs uncut.
    pub(super) fn new(histories: impl IntoIterator<Item = (u128, &'a TransactionHistory)>) -> Self {
        let of_shard = |(id, history): (u128, &'a TransactionHistory)| {
            let first_steps = history.events.iter().filter(|event| event.step != TransactionStep::Finished);
            let began_at = first_steps.map(|event| (event.id, event.index)).collect();
            (id, ShardCut { history, began_at, end: u64::MAX })
        };
        Self { shards: histories.into_iter().map(of_shard).collect() }
    }

    /// Cuts the logs until no restored step lacks the step before it.
    pub(super) fn make_consistent(&mut self) {
        // An event with index 0 is part of a snapshot, which cannot be cut.
        while let Some((shard, index)) = { self.incomplete().find(|(_, index)| *index > 0) } {
            self.shards.get_mut(&shard).expect("the shard was just listed").end = index;
        }
    }

    /// The restored steps whose earlier step is missing, each as its shard and its index.
    pub(super) fn incomplete(&self) -> impl Iterator<Item = (u128, u64)> {
        self.shards.iter().flat_map(move |(id, shard)| {
            let restored = shard.history.events.iter().take_while(|event| event.index < shard.end);
            restored.filter(|event| !self.has_earlier_steps(event)).map(|event| (*id, event.index))
        })
    }

    fn has_earlier_steps(&self, event: &TransactionEvent) -> bool {
        let has_step = |shard: &u128| {
            // A shard that the backup lacks was dissolved, or is reported with its missing slots.
            let Some(shard) = self.shards.get(shard) else { return true };
            // If the transaction ended before the shard's snapshot, the history does not have it.
            shard.began_at.get(&event.id).map_or(event.time_ms <= shard.history.snapshot_ms, |index| *index < shard.end)
        };
        match &event.step {
            TransactionStep::Prepared => true,
            TransactionStep::Committed(participants) => participants.iter().all(has_step),
            TransactionStep::Finished => has_step(&event.id.deciding_shard),
        }
    }

    /// The first entry of a shard that is not restored.
    pub(super) fn end_of(&self, shard: u128) -> u64 {
        self.shards.get(&shard).map_or(u64::MAX, |shard| shard.end)
    }

    /// Whether the restored log of a transaction's deciding shard has its commit.
    pub(super) fn is_committed(&self, id: TransactionId) -> bool {
        let deciding = self.shards.get(&id.deciding_shard);
        deciding.is_some_and(|shard| shard.began_at.get(&id).is_some_and(|index| *index < shard.end))
    }
}

#[cfg(test)]
mod tests {
    use node::RequestId;

    use super::*;

    /// A transaction that `deciding_shard` decides.
    fn id(deciding_shard: u128, number: u8) -> TransactionId {
        TransactionId { deciding_shard, request: RequestId::from_bytes([number; RequestId::BYTES]) }
    }

    /// A history after a snapshot at time 100. Its entries have the indexes from 1 on, and the times from 101 on.
    fn history(steps: Vec<(TransactionId, TransactionStep)>) -> TransactionHistory {
        let event = |(index, (id, step))| TransactionEvent { index, time_ms: 100 + index, id, step };
        TransactionHistory { snapshot_ms: 100, events: (1..).zip(steps).map(event).collect() }
    }

    #[test]
    fn a_step_without_the_step_before_it_is_dropped_with_all_that_depends_on_it() {
        use TransactionStep::{Committed, Finished, Prepared};
        let (open, late, dependent) = (id(1, 1), id(1, 2), id(1, 3));
        let first =
            history(vec![(open, Committed(vec![2])), (late, Committed(vec![2])), (dependent, Committed(vec![3]))]);
        let second = history(vec![(open, Prepared)]);
        let third = history(vec![(dependent, Prepared), (dependent, Finished)]);
        let mut cut = Cut::new([(1, &first), (2, &second), (3, &third)]);
        assert_eq!(cut.incomplete().collect::<Vec<_>>(), [(1, 2)]);
        cut.make_consistent();
        assert_eq!([1, 2, 3].map(|shard| cut.end_of(shard)), [2, u64::MAX, 2]);
        assert_eq!([open, late, dependent].map(|id| cut.is_committed(id)), [true, false, false]);
    }

    #[test]
    fn a_transaction_that_ended_before_a_snapshot_is_whole() {
        let first = history(vec![(id(1, 1), TransactionStep::Committed(vec![2]))]);
        let second = TransactionHistory { snapshot_ms: 101, events: Vec::new() };
        assert_eq!(Cut::new([(1, &first), (2, &second)]).incomplete().count(), 0);
    }
}
