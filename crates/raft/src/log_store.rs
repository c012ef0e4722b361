//! The interface to the disk: the logs of all groups of one node, and their snapshots, as bytes.
//!
//! A store knows nothing of Raft's rules. For each group it stores the entries, a vote, the commit index and the last
//! purged entry. It makes the queued changes durable in order. `raft` caches the tail of each log in memory, so
//! [`LogStore::read`] is needed only at a start and for followers that lag far behind.

use std::future::Future;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::ids::{GroupId, LogId};
use crate::protocol::codec::decode_vote;

/// The candidate in the vote of a withdrawn replica.
pub(crate) const NOBODY: u64 = u64::MAX;

/// One entry as it is stored and sent. It is encoded once, and the bytes are the same in the log, in messages and in
/// memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredEntry {
    /// The log id.
    pub id: LogId,
    /// The encoded payload, which the store does not interpret. Its length is limited only by what a client may send
    /// (`proto-max-bulk-len`).
    pub bytes: Bytes,
}

/// A change to one Raft group's stored data: its entries, its vote or its commit index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogChange {
    /// Adds entries after the last one, without a gap.
    Append(Vec<StoredEntry>),
    /// Replaces the vote, which the store does not interpret.
    Vote(Bytes),
    /// Stores the commit index. Never needs a sync of its own.
    Committed(LogId),
    /// Removes every entry after `keep` (all entries for `None`), because they conflict with the leader's log.
    Truncate {
        /// The last index to keep.
        keep: Option<u64>,
    },
    /// Removes every entry up to and including this one, because a snapshot covers them. It need not be durable when it
    /// is acknowledged.
    Purge(LogId),
    /// Removes all data of the group.
    Forget,
    /// A sync barrier, which changes no data. It is acknowledged when all earlier changes are durable, whatever the
    /// group's [`Durability`].
    Sync,
    /// Declares the log complete: durably clears [`GroupLog::may_be_truncated`].
    MarkComplete,
    /// Declares that entries may be missing: durably sets [`GroupLog::may_be_truncated`].
    Quarantine,
}

/// When the store acknowledges the appends of a group. Other changes are acknowledged as [`LogChange`] says.
/// Acknowledgements always come in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// Acknowledge appends when they are durable.
    #[default]
    Always,
    /// Acknowledge appends when they are written. They become durable about once a second.
    EverySecond,
    /// Acknowledge appends when they are written. They become durable with the next sync that another change needs.
    No,
}

/// The completion callback of a [`LogChange`]. It is called once: on the thread that made the change durable, or with
/// the error that prevented that. It must not block. An error is fatal: the node stops, because a failed fsync must not
/// be retried.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The result of [`LogStore::verify_index`]. The texts are for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IndexVerdict {
    /// The next start could open the index.
    Opens,
    /// The index is damaged, or a file is missing.
    Damaged(String),
    /// The store cannot try now.
    Skipped(String),
    /// The trial has ended without a result.
    Failed(String),
}

/// Gets the result of [`LogStore::verify_index`].
pub type OnIndexVerdict = Box<dyn FnOnce(IndexVerdict) + Send>;

/// The stored state of a group's log, as it is loaded when a replica starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupLog {
    /// The vote as it was last saved.
    pub vote: Option<Bytes>,
    /// The newest commit index that reached the disk. Entries up to it may be applied at the start.
    pub committed: Option<LogId>,
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// The last entry; if the log is empty, the last purged one.
    pub last: Option<LogId>,
    /// True if acknowledged entries may be missing. Either the group's durability was not [`Durability::Always`] and
    /// unsynced data was lost, or [`LogChange::Quarantine`] set the flag. A replica with this flag must neither vote
    /// nor acknowledge anything. The flag stays set until [`LogChange::MarkComplete`].
    pub may_be_truncated: bool,
}

impl GroupLog {
    /// The term of the vote; `None` if the replica has neither voted nor followed a leader.
    pub fn term(&self) -> Option<u64> {
        decode_vote(self.vote.clone()?).map(|vote| vote.leader_id.term)
    }

    /// Whether the replica has left its group by [`crate::withdraw`], and must not be opened.
    pub fn is_withdrawn(&self) -> bool {
        self.vote.clone().and_then(decode_vote).is_some_and(|vote| vote.leader_id.voted_for == NOBODY)
    }
}

/// Describes a complete snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The last entry that was applied to the snapshot's state.
    pub last: LogId,
    /// The membership as of entry `last`, encoded by `raft`. The store does not interpret it.
    pub membership: Bytes,
    /// The length of the content in bytes.
    pub length_bytes: u64,
}

/// Why a store that still runs cannot be relied on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// A write or a sync has not returned for seconds.
    Stalled,
    /// A test write has failed with this error.
    Unwritable(String),
    /// This file is no longer where the next start will look for it.
    Moved(String),
    /// The next start would fail on a file that cannot be written anew. The text names the file.
    Damaged(String),
    /// Another program may have written to `raft/db`. The text says why no copy can verify the file.
    Unverified(String),
}

/// What reads have found damaged in the files of a group, and what is not replaced yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Damage {
    /// The error of the latest read that failed.
    pub error: String,
    /// The newest snapshot is damaged or missing.
    pub has_snapshot: bool,
    /// The log is damaged at or before this index.
    pub log_index: Option<u64>,
}

/// The log and the snapshots of all groups of one node. Cheap to clone.
pub trait LogStore: Clone + Send + Sync + 'static {
    /// Loads the stored state of a group. An error means damage or a newer format; its text names the file and the
    /// reason.
    fn load(&self, group: GroupId) -> io::Result<GroupLog>;

    /// Queues a change and returns at once. Changes become durable in the order of these calls, and many share one
    /// sync. `done` is called when this change is durable. For a change that needs no sync of its own, `done` is called
    /// when it is written. The callers limit the size of the queue: openraft waits for each vote and sends only a few
    /// appends ahead.
    fn submit(&self, group: GroupId, change: LogChange, done: Done);

    /// Queues a change at once, like [`LogStore::submit`]. The returned future waits for the acknowledgement.
    fn submit_and_wait(
        &self,
        group: GroupId,
        change: LogChange,
    ) -> impl Future<Output = io::Result<()>> + Send + use<Self> {
        let (sender, done) = oneshot::channel();
        // Ignore a failed send: the caller may have dropped the future.
        self.submit(group, change, Box::new(move |result| drop(sender.send(result))));
        async { done.await.unwrap_or_else(|_| Err(io::Error::other("the log store stopped"))) }
    }

    /// Sets when the group's appends are acknowledged, from the next append on. The setting is not stored: every start
    /// begins with [`Durability::Always`]. A store may ignore this and always use the strictest setting.
    fn set_durability(&self, group: GroupId, durability: Durability) {
        let _ = (group, durability);
    }

    /// The group's current durability setting.
    fn durability(&self, group: GroupId) -> Durability {
        let _ = group;
        Durability::Always
    }

    /// The last entry of a group's log that is known to survive a power cut, whatever the group's [`Durability`].
    /// `None` after a start, until something was synced.
    fn synced(&self, group: GroupId) -> Option<LogId>;

    /// Lets the store change its files to a format that earlier releases cannot read. Until then it keeps their format.
    fn allow_newest_format(&self) {}

    /// Whether the store is still doing background writes for a large change that is already durable. Callers should
    /// then delay other large changes; small changes need not wait.
    fn is_writing_large(&self) -> bool {
        false
    }

    /// How long a small sync takes at present; zero if that is unknown.
    fn sync_time(&self) -> Duration {
        Duration::ZERO
    }

    /// What is wrong with the disk now.
    fn fault(&self) -> Option<DiskFault> {
        None
    }

    /// The known damage of a group's files. A new snapshot and a purge end it.
    fn damage(&self, group: GroupId) -> Option<Damage> {
        let _ = group;
        None
    }

    /// Makes the next reads of a group's files come from the disk, and not from the page cache. Also renews what
    /// only a start reads.
    fn begin_verification(&self, group: GroupId) {
        let _ = group;
    }

    /// Verifies that the next start could open the index of all groups' logs. If not, [`Self::fault`] reports that.
    fn verify_index(&self, _free_memory_bytes: u64, done: OnIndexVerdict) {
        done(IndexVerdict::Opens);
    }

    /// Reads entries `from..to`, as many as fit in `max_bytes` but at least one. The read sees all changes that were
    /// submitted before it.
    fn read(
        &self,
        group: GroupId,
        from: u64,
        to: u64,
        max_bytes: usize,
    ) -> impl Future<Output = io::Result<Vec<StoredEntry>>> + Send;

    /// Starts a new snapshot; several may be written at the same time. It is invisible until
    /// [`SnapshotWriter::finish`].
    fn create_snapshot(&self, group: GroupId) -> impl Future<Output = io::Result<Self::SnapshotWriter>> + Send;

    /// Opens the newest complete snapshot, if there is one. An error means damage; its text names the file and the
    /// reason.
    fn newest_snapshot(&self, group: GroupId) -> io::Result<Option<(SnapshotMeta, Self::SnapshotReader)>>;

    /// Writes one snapshot.
    type SnapshotWriter: SnapshotWriter;
    /// Reads one snapshot. An open snapshot stays readable even after a newer one has replaced it.
    type SnapshotReader: SnapshotReader;
}

/// Writes a snapshot. Dropping it unfinished removes everything it wrote.
pub trait SnapshotWriter: Send + 'static {
    /// Adds a chunk of at most 1 MiB, which gets its own checksum.
    fn write(&mut self, chunk: Bytes) -> impl Future<Output = io::Result<()>> + Send;
    /// Makes the snapshot durable and visible, and removes older ones. `meta.length_bytes` must be correct.
    fn finish(self, meta: SnapshotMeta) -> impl Future<Output = io::Result<()>> + Send;
}

/// Reads a snapshot from its beginning.
pub trait SnapshotReader: Send + 'static {
    /// Reads the next chunk; `None` at the end. A wrong checksum is an error; damaged data is never returned.
    fn read(&mut self) -> impl Future<Output = io::Result<Option<Bytes>>> + Send;
}
