//! The histories of a shard, which are like PostgreSQL's timelines.
//!
//! A history is one unbroken log. A recovery or a restore begins another at a *fork*, from a prefix of its parent's
//! log:
//!
//! ```text
//! parent  --a--b--c--d--x              clients were told of c and d
//! child   --a--b             e--f-->
//!              |<--- gap --->|
//!           left_ms       began_ms
//! ```
//!
//! Before the gap both logs agree, and after it the child serves. Only a backup of the parent knows a moment within it.
//!
//! In a cluster a shard keeps its id, and the term shows a fork: see `topology/recovery.rs`. A server gets a new shard
//! id, and an entry marks the fork. Either way the hash key stays, unless the shard restarts without data.

use topology::generation_of;

use crate::{Error, LogReader, Manifest, ShardCopy};

/// The point at which a history has left its parent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fork {
    /// The first term of the new history.
    pub term: u64,
    /// The time of the last write that was taken over from the parent; 0 if the shard restarted empty.
    pub left_ms: u64,
    /// The time from which the new history is known to serve.
    pub began_ms: u64,
}

/// A change of the term in a log. Most are elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermChange {
    /// The fork that this is, or would be.
    pub fork: Fork,
    /// Whether the log shows that it is a fork.
    pub is_fork: bool,
    /// The index of the first write after it, or the end of the log.
    next_write: u64,
}

impl Fork {
    /// Whether this time lies in the gap.
    pub fn hides(&self, time_ms: u64) -> bool {
        self.left_ms < time_ms && time_ms < self.began_ms
    }
}

impl TermChange {
    /// Reads the log of `shard`, which is complete up to `reaches_ms`. `marks_fork` recognises the entry with which a
    /// server's new history begins.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn find_all(
        mut log: LogReader,
        shard: &ShardCopy,
        reaches_ms: u64,
        marks_fork: fn(&[u8]) -> bool,
    ) -> Result<Vec<Self>, Error> {
        let (mut term, mut left_ms) = shard.snapshot.map_or((0, 0), |snapshot| (snapshot.term, shard.since_ms));
        let mut changes: Vec<Self> = Vec::new();
        for index in shard.first().. {
            let Some(record) = log.read()? else { break };
            if record.term != term {
                let is_fork = generation_of(record.term) != generation_of(term) || marks_fork(&record.payload);
                term = record.term;
                let fork = Fork { term, left_ms, began_ms: reaches_ms };
                changes.push(Self { fork, is_fork, next_write: shard.next });
            }
            if record.time_ms > 0 {
                left_ms = record.time_ms;
                for change in changes.iter_mut().rev().take_while(|change| change.next_write > index) {
                    change.next_write = index;
                    change.fork.began_ms = record.time_ms.min(reaches_ms);
                }
            }
        }
        Ok(changes)
    }

    /// Whether this may be a fork that the log of `shard` does not show, given the copy in the last backup before it.
    /// Cairn 0.3.0 did not mark the recovery of a server, and nothing marks a disk that was rolled back.
    pub fn may_be_fork(&self, shard: &ShardCopy, earlier: &ShardCopy) -> bool {
        if earlier.id == shard.id {
            earlier.generation() == shard.generation() && earlier.next > self.next_write
        } else {
            shard.forks.is_empty()
        }
    }
}

impl ShardCopy {
    /// Whether the two copies may have writes in common.
    pub fn is_related_to(&self, other: &Self) -> bool {
        self.hash_key == other.hash_key
    }

    /// Whether an entry with this term continues the history of the copy.
    pub fn is_continued_by(&self, term: u64) -> bool {
        generation_of(term) == self.generation()
    }

    /// How often a cluster has recovered the shard.
    pub(crate) fn generation(&self) -> u64 {
        let first_term = self.snapshot.map_or(0, |snapshot| snapshot.term);
        generation_of(self.forks.last().map_or(first_term, |fork| fork.term))
    }
}

impl Manifest {
    /// The periods that can be restored, each as its first and last ms.
    pub fn periods(&self) -> Vec<(u64, u64)> {
        let mut forks: Vec<&Fork> = self.forks().filter(|fork| fork.left_ms < fork.began_ms).collect();
        forks.sort_by_key(|fork| fork.left_ms);
        let mut from_ms = self.earliest_ms();
        let mut periods = Vec::new();
        for fork in forks {
            periods.push((from_ms, fork.left_ms));
            from_ms = from_ms.max(fork.began_ms);
        }
        periods.push((from_ms, self.reaches_ms));
        periods.retain(|(from_ms, to_ms)| from_ms <= to_ms);
        periods
    }

    /// Whether a history of this backup has ended before the `later` one was taken.
    pub fn ends_before(&self, later: &Self) -> bool {
        let is_recovered = |own: &ShardCopy, other: &ShardCopy| {
            own.id == other.id
                && (own.generation() != other.generation() || !own.is_related_to(other) || own.next > other.next)
        };
        !self.shares_shard(later) || self.any_pair(later, is_recovered)
    }

    /// Whether two backups that cover a time come from different servers or clusters, which both ran then.
    pub(crate) fn rivals(&self, other: &Self, time_ms: u64) -> bool {
        let forked_ms = self.forks().chain(other.forks()).map(|fork| fork.began_ms).max();
        let is_common_past = self.any_pair(other, ShardCopy::is_related_to)
            && time_ms < forked_ms.unwrap_or_else(|| self.begun_ms.max(other.begun_ms));
        !self.shares_shard(other) && !is_common_past
    }

    pub(crate) fn forks(&self) -> impl Iterator<Item = &Fork> {
        self.shards.iter().flat_map(|shard| &shard.forks)
    }

    fn shares_shard(&self, other: &Self) -> bool {
        self.any_pair(other, |own, other| own.id == other.id)
    }

    fn any_pair(&self, other: &Self, holds: impl Fn(&ShardCopy, &ShardCopy) -> bool) -> bool {
        self.shards.iter().any(|own| other.shards.iter().any(|other| holds(own, other)))
    }
}
