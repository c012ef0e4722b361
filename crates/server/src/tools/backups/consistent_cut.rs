//! Finds where the logs of a backup must end, so that no transaction across shards is restored in part.
//!
//! The logs are copied one after the other, so one log may have a step of a transaction while another lacks the step
//! before it. Such a step happened after the copy began, and the restore drops it with the rest of its log.
//!
//! A step may also be missing because a recovery has lost it. The cluster has continued with the other steps then, so no
//! log is cut for it: that would drop all later writes.

use std::collections::BTreeMap;

use node::{TransactionEvent, TransactionHistory, TransactionId, TransactionStep};

/// How much the clocks of two shards may differ. No log is cut for a missing step that is older.
const CLOCK_SKEW_MS: u64 = 10_000;

/// The transaction histories of the shards of a backup, by shard id, and where each log is cut.
pub(super) struct Cut<'a> {
    shards: BTreeMap<u128, ShardCut<'a>>,
}

/// The state of the step before another one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EarlierStep {
    Restored,
    CutOff,
    Missing,
}

struct ShardCut<'a> {
    history: &'a TransactionHistory,
    /// The index of the entry that has prepared or committed each transaction.
    began_at: BTreeMap<TransactionId, u64>,
    /// The first entry that is not restored.
    end: u64,
    /// When the shard's last restored history began; 0 if it has only one.
    recovered_ms: u64,
}

impl<'a> Cut<'a> {
    /// Begins with all logs uncut. Each shard comes with its id, and the time of its last recovery or 0.
    pub(super) fn new(histories: impl IntoIterator<Item = (u128, &'a TransactionHistory, u64)>) -> Self {
        let of_shard = |(id, history, recovered_ms): (u128, &'a TransactionHistory, u64)| {
            let first_steps = history.events.iter().filter(|event| event.step != TransactionStep::Finished);
            let began_at = first_steps.map(|event| (event.id, event.index)).collect();
            (id, ShardCut { history, began_at, end: u64::MAX, recovered_ms })
        };
        Self { shards: histories.into_iter().map(of_shard).collect() }
    }

    /// Cuts the logs, which are all complete up to `complete_ms`, until no restored step lacks a step that the cluster
    /// still had.
    pub(super) fn make_consistent(&mut self, complete_ms: u64) {
        let must_cut = |event: &TransactionEvent, other: &ShardCut<'_>| match other.step_before(event) {
            EarlierStep::Restored => false,
            EarlierStep::CutOff => true,
            EarlierStep::Missing => {
                event.time_ms > other.recovered_ms && event.time_ms.saturating_add(CLOCK_SKEW_MS) >= complete_ms
            }
        };
        // An event with index 0 is part of a snapshot, which cannot be cut.
        while let Some((shard, index)) = { self.steps_where(&must_cut).find(|(_, index)| *index > 0) } {
            self.shards.get_mut(&shard).expect("the shard was just listed").end = index;
        }
    }

    /// The restored steps whose earlier step is not restored, each as its shard and its index.
    pub(super) fn incomplete(&self) -> impl Iterator<Item = (u128, u64)> {
        self.steps_where(&|event, other| other.step_before(event) != EarlierStep::Restored)
    }

    /// The restored steps for which `holds` is true with one of the shards that must have an earlier step.
    fn steps_where<'s>(
        &'s self,
        holds: &'s dyn Fn(&TransactionEvent, &ShardCut<'_>) -> bool,
    ) -> impl Iterator<Item = (u128, u64)> {
        let is_wanted = move |event: &&TransactionEvent| {
            let earlier = match &event.step {
                TransactionStep::Prepared => &[][..],
                TransactionStep::Committed(participants) => participants,
                TransactionStep::Finished => std::slice::from_ref(&event.id.deciding_shard),
            };
            // A shard that the backup lacks was dissolved, or is reported with its missing slots.
            earlier.iter().filter_map(|id| self.shards.get(id)).any(|other| holds(event, other))
        };
        self.shards.iter().flat_map(move |(id, shard)| {
            let restored = shard.history.events.iter().take_while(|event| event.index < shard.end);
            restored.filter(is_wanted).map(|event| (*id, event.index))
        })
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

impl ShardCut<'_> {
    /// What this shard has of the step that precedes an event of another shard.
    fn step_before(&self, event: &TransactionEvent) -> EarlierStep {
        match self.began_at.get(&event.id) {
            Some(index) if *index < self.end => EarlierStep::Restored,
            Some(_) => EarlierStep::CutOff,
            // If the transaction ended before the shard's snapshot, the history does not have it.
            None if event.time_ms <= self.history.snapshot_ms => EarlierStep::Restored,
            None => EarlierStep::Missing,
        }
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
        let mut cut = Cut::new([(1, &first, 0), (2, &second, 0), (3, &third, 0)]);
        assert_eq!(cut.incomplete().collect::<Vec<_>>(), [(1, 2)]);
        cut.make_consistent(100);
        assert_eq!([1, 2, 3].map(|shard| cut.end_of(shard)), [2, u64::MAX, 2]);
        assert_eq!([open, late, dependent].map(|id| cut.is_committed(id)), [true, false, false]);
    }

    #[test]
    fn a_step_that_was_lost_cuts_no_log() {
        let (first, second) = (history(vec![(id(1, 1), TransactionStep::Committed(vec![2]))]), history(Vec::new()));
        for (recovered_ms, complete_ms, end) in [(0, 200, 1), (150, 200, u64::MAX), (0, 60_000, u64::MAX)] {
            let mut cut = Cut::new([(1, &first, 0), (2, &second, recovered_ms)]);
            cut.make_consistent(complete_ms);
            assert_eq!((cut.end_of(1), cut.incomplete().count()), (end, usize::from(end > 1)));
        }
    }

    #[test]
    fn a_transaction_that_ended_before_a_snapshot_is_whole() {
        let first = history(vec![(id(1, 1), TransactionStep::Committed(vec![2]))]);
        let second = TransactionHistory { snapshot_ms: 101, events: Vec::new() };
        assert_eq!(Cut::new([(1, &first, 0), (2, &second, 0)]).incomplete().count(), 0);
    }
}
