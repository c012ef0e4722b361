//! Compares the replicas of a shard while they run, like etcd's corruption check and CockroachDB's consistency checker.
//!
//! ```text
//! leader:    begin ........ asks all members for their digests, and for keys where they differ ........ end
//! replicas:    `-- freeze the data, and digest it in the background (check/digest.rs)                    `-- record.rs
//! ```
//!
//! Both `begin` and `end` are log entries. So all replicas digest the same state, and all learn the result, even after a
//! restart. The index of `begin` is the id of the check. The crate `control` drives a check on the leader.
//!
//! Clients have seen the leader's data, so the leader is the reference, and a majority repairs nothing. A follower that
//! differs is *fenced*: it votes and stores the log, but serves no client. Nobody is fenced unless the leader's data has
//! more independent copies than any other ([`Origin`]), because a false alarm must not cause an outage. For the same
//! count, a follower that differs takes over by itself only if its data has the most ([`Dissent`]).

pub(crate) mod digest;
pub(crate) mod record;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use raft::{GroupId, LogId, LogStore, ReplicaId};
use tokio::sync::Notify;

use digest::{Digests, KeyDigest};
use record::{CheckRecord, Dissent};

/// What the leader asks a member about a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckQuery {
    /// The answer is [`CheckReply::Digest`].
    Digest,
    /// The answer is [`CheckReply::Buckets`].
    Buckets,
    /// The answer is [`CheckReply::Keys`], for the keys in these buckets.
    Keys(Vec<u16>),
}

/// A member's answer to a [`CheckQuery`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckReply {
    /// Ask again.
    Running(CheckProgress),
    /// The member has no result, for this reason.
    Abandoned(String),
    /// The digest of all data, the error if one of the member's files could not be read, and the id of its [`Origin`].
    Digest(u64, Option<String>, Option<ReplicaId>),
    /// The digest of each bucket.
    Buckets(Arc<[u64]>),
    /// The keys of the buckets that were asked for.
    Keys(Vec<KeyDigest>),
}

/// How far a replica has come with a check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckProgress {
    /// The keys that have a digest.
    pub done_keys: u64,
    /// All keys.
    pub total_keys: u64,
    /// Grows with any work, also on files.
    pub steps: u64,
}

/// Whose memory a replica's data comes from, since the last check in which all replicas agreed. A snapshot passes a
/// corruption on, so two replicas of the same origin that agree prove nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The replica has applied the log itself.
    #[default]
    Own,
    /// It has loaded a snapshot, which names this origin.
    Of(ReplicaId),
    /// It has loaded a snapshot whose format names no origin.
    Unknown,
}

/// This replica's work on the newest check that it has applied.
#[derive(Default)]
struct Run {
    id: u64,
    progress: CheckProgress,
    digests: Option<Digests>,
    /// Set when the files were read.
    files: Option<io::Result<()>>,
    /// Why the frozen data is gone.
    abandoned: Option<&'static str>,
    /// The buckets whose keys the leader wants, and those keys once they are listed.
    listing: Option<(Vec<u16>, Option<Vec<KeyDigest>>)>,
    /// The leader has asked since the digest task last looked.
    was_asked: bool,
}

/// The checks of one replica.
#[derive(Default)]
pub struct Checks {
    /// Replicated state: only apply changes it.
    record: Mutex<Option<CheckRecord>>,
    run: Mutex<Run>,
    origin: Mutex<Origin>,
    local: OnceLock<(GroupId, ReplicaId)>,
    is_fenced: AtomicBool,
    is_disputed: AtomicBool,
    is_suspect: AtomicBool,
    /// A check that has found a difference, and whose result was in the log at the start but not known to be committed.
    held_id: OnceLock<u64>,
    /// Notified when a check begins.
    pub begun: Notify,
    /// Notified when the result of a check arrives, in an entry or a snapshot.
    pub ended: Notify,
}

impl Checks {
    /// The result of the last check that has ended.
    pub fn record(&self) -> Option<CheckRecord> {
        self.record.lock().clone()
    }

    /// Whether this replica must serve no client, because it differs from the others.
    #[inline]
    pub fn is_fenced(&self) -> bool {
        self.is_fenced.load(Relaxed)
    }

    /// Whether the last check has found that this replica differs from its leader, whoever is right. It then answers no
    /// read that must agree with the leader's.
    #[inline]
    pub fn is_suspect(&self) -> bool {
        self.is_suspect.load(Relaxed)
    }

    /// Whether the last check has left open who is right: a replica differs, and is not fenced. It is also true
    /// after a start, until the replica has applied a check in its log that has found a difference.
    #[inline]
    pub fn is_disputed(&self) -> bool {
        self.is_disputed.load(Relaxed)
    }

    /// Whether this replica differs, and only an operator may make it serve as the leader.
    pub fn is_unconfirmed(&self) -> bool {
        self.is_suspect() && self.own_dissent(self.record.lock().as_ref()) == Some(Dissent::Unconfirmed)
    }

    /// `None` unless the last check has found that this member of the replica's group differs.
    pub fn dissent_of(&self, member: ReplicaId) -> Option<Dissent> {
        let (group, _) = self.local.get()?;
        self.record.lock().as_ref()?.dissent_of(*group, member)
    }

    /// Whether the leader has found that this replica differs, or the replica itself has when it replayed its log.
    pub fn differs(&self) -> bool {
        let Some(record) = self.record() else { return false };
        let own = self.with_run(record.id, |run| run.digests.as_ref().map(Digests::total)).flatten();
        self.own_dissent(Some(&record)).is_some()
            || own.is_some_and(|own| record.version == digest::VERSION && own != record.digest)
    }

    /// The id of the check for which this replica still has to read its files.
    pub fn unverified_id(&self) -> Option<u64> {
        let ended = self.record.lock().as_ref().map_or(0, |record| record.id);
        let run = self.run.lock();
        (run.id > ended && run.files.is_none()).then_some(run.id)
    }

    /// Counts a piece of a file that was read for a check.
    pub fn record_file_step(&self, id: u64) {
        self.with_run(id, |run| run.progress.steps += 1);
    }

    /// Records that the files were read for a check.
    pub fn record_files(&self, id: u64, outcome: io::Result<()>) {
        self.with_run(id, |run| run.files = Some(outcome));
    }

    /// The id of the newest check that this replica has begun; 0 if there is none.
    pub fn newest_id(&self) -> u64 {
        self.run.lock().id
    }

    /// Answers the leader. `applied_index` must be read before this call.
    pub fn answer(&self, id: u64, query: &CheckQuery, applied_index: u64) -> CheckReply {
        let missed = || match applied_index < id {
            true => CheckReply::Running(CheckProgress { steps: applied_index, ..CheckProgress::default() }),
            false => CheckReply::Abandoned("it has loaded a snapshot meanwhile".to_owned()),
        };
        let origin = self.origin_id();
        self.with_run(id, |run| run.answer(query, origin)).unwrap_or_else(missed)
    }

    pub(crate) fn origin_id(&self) -> Option<ReplicaId> {
        match *self.origin.lock() {
            Origin::Own => self.local.get().map(|(_, replica)| *replica),
            Origin::Of(replica) => Some(replica),
            Origin::Unknown => None,
        }
    }

    /// Looks for a check in the entries that a start does not apply, because their commit has not reached the disk.
    /// Call it before the group is opened. A log that cannot be read is left for the group to report.
    pub async fn heed_unapplied(&self, store: &impl LogStore, group: GroupId) {
        const READ_BYTES_MAX: usize = 4 << 20;
        let Ok(log) = store.load(group) else { return };
        let after = |id: Option<LogId>| id.map_or(0, |id| id.index + 1);
        let (mut next, end, mut newest) = (after(log.committed).max(after(log.purged)), after(log.last), None);
        while next < end
            && let Ok(entries) = store.read(group, next, end, READ_BYTES_MAX).await
            && let Some(last) = entries.last()
        {
            next = last.id.index + 1;
            newest = entries.iter().rev().find_map(|entry| crate::entry_check(&entry.bytes)).or(newest);
        }
        if let Some(record) = newest.filter(|record| !record.differing.is_empty()) {
            self.held_id.get_or_init(|| record.id);
        }
    }

    /// Applies the part of a snapshot that concerns checks.
    pub(crate) fn install(&self, record: Option<CheckRecord>, origin: Option<ReplicaId>) {
        *self.origin.lock() = origin.map_or(Origin::Unknown, Origin::Of);
        self.set_record(record);
    }

    /// Applies the end of a check.
    pub(crate) fn end(&self, record: CheckRecord) {
        if record.is_complete && record.differing.is_empty() && self.newest_id() == record.id {
            *self.origin.lock() = Origin::Own;
        }
        self.set_record(Some(record));
    }

    /// Tells the replica who it is, once its group is open.
    pub(crate) fn set_local(&self, group: GroupId, replica: ReplicaId) {
        self.local.get_or_init(|| (group, replica));
        self.publish(&self.record.lock());
    }

    fn set_record(&self, record: Option<CheckRecord>) {
        let mut current = self.record.lock();
        *current = record;
        self.publish(&current);
        self.ended.notify_waiters();
    }

    fn publish(&self, record: &Option<CheckRecord>) {
        let dissent = self.own_dissent(record.as_ref());
        self.is_fenced.store(dissent == Some(Dissent::Fenced), Relaxed);
        self.is_suspect.store(dissent.is_some(), Relaxed);
        let local = record.as_ref().zip(self.local.get());
        let is_open = local.is_some_and(|(record, (group, _))| record.disputing(*group).next().is_some());
        let is_held = self.held_id.get().is_some_and(|id| record.as_ref().is_none_or(|record| record.id < *id));
        self.is_disputed.store(is_open || is_held, Relaxed);
    }

    fn own_dissent(&self, record: Option<&CheckRecord>) -> Option<Dissent> {
        let (group, replica) = self.local.get()?;
        record?.dissent_of(*group, *replica)
    }

    /// Ends the work on any earlier check. The id 0 begins no new one.
    pub(crate) fn begin(&self, id: u64) {
        *self.run.lock() = Run { id, ..Run::default() };
        self.begun.notify_one();
    }

    /// Returns `None` if the check with this id is not the newest.
    fn with_run<T>(&self, id: u64, work: impl FnOnce(&mut Run) -> T) -> Option<T> {
        let mut run = self.run.lock();
        (run.id == id).then(|| work(&mut run))
    }
}

impl Run {
    fn answer(&mut self, query: &CheckQuery, origin: Option<ReplicaId>) -> CheckReply {
        self.was_asked = true;
        let ready = match query {
            CheckQuery::Digest => {
                let both = self.digests.as_ref().zip(self.files.as_ref());
                both.map(|(digests, files)| {
                    CheckReply::Digest(digests.total(), files.as_ref().err().map(ToString::to_string), origin)
                })
            }
            CheckQuery::Buckets => self.digests.as_ref().map(|digests| CheckReply::Buckets(digests.buckets())),
            CheckQuery::Keys(buckets) => {
                self.listing.take_if(|(listed, _)| listed != buckets);
                self.listing.get_or_insert_with(|| (buckets.clone(), None)).1.clone().map(CheckReply::Keys)
            }
        };
        let needs_data = self.digests.is_none() || matches!(query, CheckQuery::Keys(_));
        ready.unwrap_or_else(|| match self.abandoned.filter(|_| needs_data) {
            Some(why) => CheckReply::Abandoned(why.to_owned()),
            None => CheckReply::Running(self.progress),
        })
    }
}
