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
//!
//! A recovered shard may be removed before a backup has seen it. So a backup has an empty file for each recovery that
//! its own logs cannot show ([`recovery_file`]).

use topology::generation_of;

use crate::{Backup, Error, LogReader, Manifest, ShardCopy};

const RECOVERED: &str = "recovered-";

const ALL_SLOTS_SINCE: &str = "all-slots-since-";

const JOINED: &str = "joined-";

/// The name of the marker file for the time at which the last slots arrived from a shard that the backup does not have.
pub fn all_slots_file(since_ms: u64) -> String {
    format!("{ALL_SLOTS_SINCE}{since_ms}")
}

/// The name of the marker file for the time at which the copied server has replaced its own data with that of another.
pub fn joined_file(joined_ms: u64) -> String {
    format!("{JOINED}{joined_ms}")
}

/// The name of the marker file for the recovery of a group that the backup does not have.
pub fn recovery_file(group_id: &str, generation: u64) -> String {
    format!("{RECOVERED}{group_id}-{generation}")
}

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

/// A change of the term in a log. Most are elections. The snapshot before a log counts as one, because it may hide one.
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
        if shard.snapshot.is_some() {
            let fork = Fork { term, left_ms, began_ms: reaches_ms };
            changes.push(Self { fork, is_fork: false, next_write: shard.next });
        }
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
        if shard.snapshot.is_some_and(|snapshot| snapshot.term == self.fork.term) {
            false
        } else if earlier.id == shard.id {
            earlier.generation() == shard.generation() && earlier.next > self.next_write
        } else {
            shard.forks.is_empty()
        }
    }

    /// Whether the `earlier` backup ends in the gap, and has a write to the shard there. That proves a rollback.
    ///
    /// # Errors
    /// If its log cannot be read.
    pub fn drops_writes_of(&self, shard: &ShardCopy, earlier: &Backup) -> Result<bool, Error> {
        let copy = earlier.manifest.shards.iter().find(|copy| copy.id == shard.id && copy.is_related_to(shard));
        let Some(copy) = copy.filter(|_| self.fork.hides(earlier.manifest.reaches_ms)) else { return Ok(false) };
        let mut log = earlier.log(copy)?;
        while let Some(record) = log.read()? {
            if self.fork.hides(record.time_ms) {
                return Ok(true);
            }
        }
        Ok(copy.snapshot.is_some() && self.fork.hides(copy.since_ms))
    }
}

impl ShardCopy {
    /// Whether the two copies may have writes in common.
    pub fn is_related_to(&self, other: &Self) -> bool {
        // The copy from a stopped node of a cluster has its hash key only in its log.
        let lacks_key = self.id == other.id && [self, other].iter().any(|copy| copy.hash_key == [0; 2]);
        if lacks_key { self.generation() == other.generation() } else { self.hash_key == other.hash_key }
    }

    /// Whether an entry with this term continues the history of the copy.
    pub fn is_continued_by(&self, term: u64) -> bool {
        generation_of(term) == self.generation()
    }

    /// How often a cluster has recovered the shard.
    pub fn generation(&self) -> u64 {
        let first_term = self.snapshot.map_or(0, |snapshot| snapshot.term);
        generation_of(self.forks.last().map_or(first_term, |fork| fork.term))
    }
}

impl Manifest {
    /// The time before which a removed shard had some of the slots, if the logs reach back further.
    pub fn all_slots_since_ms(&self) -> Option<u64> {
        self.marked_time_ms(ALL_SLOTS_SINCE)
    }

    /// When the copied server joined another one, if the log reaches back further. Earlier entries are the other's.
    pub fn joined_ms(&self) -> Option<u64> {
        self.marked_time_ms(JOINED)
    }

    pub(crate) fn marked_time_ms(&self, prefix: &str) -> Option<u64> {
        self.files.iter().find_map(|file| file.path.strip_prefix(prefix)?.parse().ok())
    }

    /// The periods in which all slots can be restored, each as its first and last ms.
    pub fn periods(&self) -> Vec<(u64, u64)> {
        let mut forks: Vec<&Fork> = self.forks().filter(|fork| fork.left_ms < fork.began_ms).collect();
        forks.sort_by_key(|fork| fork.left_ms);
        let marked_ms = self.all_slots_since_ms().max(self.joined_ms()).unwrap_or(0);
        let mut from_ms = self.earliest_ms().max(marked_ms.min(self.reaches_ms));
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
        !self.shares_shard(later)
            || later.shards.iter().any(|shard| self.precedes_recovery_of(shard))
            || self.precedes_unseen_recovery(later)
    }

    /// Whether the cluster has recovered a group between two backups, and the later one lacks that group.
    pub fn precedes_unseen_recovery(&self, later: &Self) -> bool {
        let is_known = |name: &str| {
            self.file(name).is_some() || self.shards.iter().any(|own| recovery_file(&own.id, own.generation()) == name)
        };
        later.files.iter().any(|file| file.path.starts_with(RECOVERED) && !is_known(&file.path))
    }

    /// Whether a shard of a later backup was recovered or rolled back after this backup.
    pub fn precedes_recovery_of(&self, later: &ShardCopy) -> bool {
        let is_left = |own: &ShardCopy, fork: &Fork| fork.hides(self.reaches_ms) && !own.forks.contains(fork);
        match self.shards.iter().find(|own| own.id == later.id) {
            Some(own) => {
                own.generation() != later.generation()
                    || !own.is_related_to(later)
                    || own.next > later.next
                    || later.forks.iter().any(|fork| is_left(own, fork))
            }
            // The shard was added after this backup.
            None if self.is_cluster => later.generation() > 0,
            None => self.shards.iter().any(|own| own.is_related_to(later)),
        }
    }

    /// Whether two backups that cover a time come from different servers or clusters, which both ran then.
    pub(crate) fn rivals(&self, other: &Self, time_ms: u64) -> bool {
        let forked_ms = self.forks().chain(other.forks()).map(|fork| fork.began_ms).max();
        let is_common_past =
            self.is_related_to(other) && time_ms < forked_ms.unwrap_or_else(|| self.begun_ms.max(other.begun_ms));
        !self.shares_shard(other) && !is_common_past
            || self.is_clone_of(other, time_ms)
            || other.is_clone_of(self, time_ms)
    }

    pub(crate) fn forks(&self) -> impl Iterator<Item = &Fork> {
        self.shards.iter().flat_map(|shard| &shard.forks)
    }

    /// Whether the two backups may have writes in common.
    pub fn is_related_to(&self, other: &Self) -> bool {
        self.any_pair(other, ShardCopy::is_related_to)
    }

    /// Whether both backups have one of the shards.
    pub fn shares_shard(&self, other: &Self) -> bool {
        self.any_pair(other, |own, other| own.id == other.id)
    }

    fn any_pair(&self, other: &Self, holds: impl Fn(&ShardCopy, &ShardCopy) -> bool) -> bool {
        self.shards.iter().any(|own| other.shards.iter().any(|other| holds(own, other)))
    }
}
