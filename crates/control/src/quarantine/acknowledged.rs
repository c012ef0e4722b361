//! Tracks the highest log id that each voter of a group has acknowledged. Every voter of the group stores this on disk.
//!
//! At most once a second, the leader sends each voter's highest acknowledged log id to the other voters (`witness.rs`).
//! The voters keep these ids in memory, and soon save them through [`Notes`]. After a restart, a replica asks the other
//! voters for its own id (`stale_directory.rs`).
//!
//! Only entries of the leader's current term are tracked, because only their acknowledgements advance the commit index.
//! So the term in a tracked log id is also the term in which the entry was acknowledged.
//!
//! The format on disk, integers big-endian:
//!
//! ```text
//! u8 0xfe | u8 version, 1 | u16 count | groups
//! group   u128 | u16 count, voters as members | u16 count, replicas u64, each with a log id
//! ```

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use raft::{GroupId, LogId, Member, ReplicaId, Status};
use tokio::sync::Notify;

use crate::peer::messages::{Reader, Writer};

const VERSION: u8 = 1;
/// The most replicas that are remembered for one group. Beyond that, the replica with the shortest log is dropped: a
/// group has few voters, so that replica was replaced long ago.
const REPLICAS_MAX: usize = 64;
/// The most groups that are remembered. A node holds replicas of far fewer.
const GROUPS_MAX: usize = 1024;

/// Disk storage (the `notes` file) for the log ids that other voters have acknowledged. If this data is lost, a replica
/// that was restored from an older copy may start unnoticed. Nothing else depends on the data.
pub trait Notes: Send {
    /// Returns the most recently saved bytes, or those of an earlier save. Empty before the first save.
    fn load(&self) -> Vec<u8>;
    /// Replaces the saved bytes asynchronously, without waiting for the disk.
    fn save(&mut self, bytes: Vec<u8>);
    /// Whether the data directory is known to be a copy that was made since the last [`Self::mark_original`].
    fn is_copy(&self) -> bool {
        false
    }
    /// Records asynchronously that the data directory is up to date.
    fn mark_original(&mut self) {}
}

/// The voters of each group on this node, and the highest log id that each replica has acknowledged.
pub(crate) struct Acknowledged {
    notes: Mutex<Box<dyn Notes>>,
    groups: Mutex<BTreeMap<GroupId, KnownGroup>>,
    /// If the data directory is a copy: the groups that have not been opened since.
    copied: Mutex<BTreeSet<GroupId>>,
    pub(crate) changed: Notify,
    /// Notified when the voters of a group have changed. Such a change is saved at once: a replica that wrongly
    /// believes it is the only voter would ask no other node at its next start.
    pub(crate) voters_changed: Notify,
}

/// The voters of one group, and what its replicas have acknowledged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct KnownGroup {
    /// The voters, including the incoming voters of a membership change in progress.
    voters: Vec<Member>,
    upto: BTreeMap<ReplicaId, LogId>,
}

impl KnownGroup {
    /// Records an acknowledgement. Returns whether it is higher than the known one.
    fn record(&mut self, replica: ReplicaId, upto: LogId) -> bool {
        if self.upto.get(&replica).is_some_and(|known| *known >= upto) {
            return false;
        }
        self.upto.insert(replica, upto);
        if self.upto.len() > REPLICAS_MAX {
            let shortest = self.upto.iter().min_by_key(|(_, upto)| **upto).map(|(replica, _)| *replica);
            shortest.and_then(|replica| self.upto.remove(&replica));
        }
        true
    }
}

impl Acknowledged {
    /// Loads the saved state.
    pub(crate) fn new(mut notes: Box<dyn Notes>) -> Self {
        let bytes = notes.load();
        let groups = decode(&bytes).unwrap_or_else(|| {
            tracing::warn!("what other replicas have acknowledged was written down by a newer version, or is damaged");
            BTreeMap::new()
        });
        let copied: BTreeSet<GroupId> =
            if notes.is_copy() { groups.keys().copied().collect() } else { BTreeSet::new() };
        if copied.is_empty() {
            notes.mark_original();
        }
        Self {
            copied: Mutex::new(copied),
            notes: Mutex::new(notes),
            groups: Mutex::new(groups),
            changed: Notify::new(),
            voters_changed: Notify::new(),
        }
    }

    /// Records the log ids that replicas of a group have acknowledged.
    pub(crate) fn record(&self, group: GroupId, replicas: impl IntoIterator<Item = (ReplicaId, LogId)>) {
        let mut groups = self.groups.lock();
        let is_bounded = groups.len() < GROUPS_MAX || groups.contains_key(&group);
        let mut replicas = replicas.into_iter().filter(|_| is_bounded).peekable();
        if replicas.peek().is_none() {
            return;
        }
        let known = groups.entry(group).or_default();
        if replicas.fold(false, |is_new, (replica, upto)| known.record(replica, upto) | is_new) {
            self.changed.notify_one();
        }
    }

    /// Whether the group's log comes from a copy of the data directory, and has not been used since.
    pub(crate) fn is_copied(&self, group: GroupId) -> bool {
        self.copied.lock().contains(&group)
    }

    /// Stops treating these groups as copied. When no copied group is left, marks the directory as an original.
    pub(crate) fn forget_copied(&self, is_forgotten: impl Fn(GroupId) -> bool) {
        let mut copied = self.copied.lock();
        let had_any = !copied.is_empty();
        copied.retain(|group| !is_forgotten(*group));
        if had_any && copied.is_empty() {
            self.notes.lock().mark_original();
        }
    }

    /// Records the voters of a group.
    pub(crate) fn record_voters(&self, group: GroupId, status: &Status) {
        let mut groups = self.groups.lock();
        if status.voters.is_empty() || groups.len() >= GROUPS_MAX && !groups.contains_key(&group) {
            return;
        }
        let known = groups.entry(group).or_default();
        if !known.voters.iter().eq(status.voters.values()) {
            known.voters = status.voters.values().cloned().collect();
            self.voters_changed.notify_one();
        }
    }

    /// The voters of a group as this node last recorded them. Empty if it has no record of the group.
    pub(crate) fn voters(&self, group: GroupId) -> Vec<Member> {
        self.groups.lock().get(&group).map(|known| known.voters.clone()).unwrap_or_default()
    }

    /// The highest log id that a replica is known to have acknowledged.
    pub(crate) fn upto(&self, group: GroupId, replica: ReplicaId) -> Option<LogId> {
        self.groups.lock().get(&group)?.upto.get(&replica).copied()
    }

    /// The highest log id that a replica other than `local` is known to have acknowledged.
    pub(crate) fn newest_of_others(&self, group: GroupId, local: ReplicaId) -> Option<LogId> {
        self.groups.lock().get(&group)?.upto.iter().filter(|(id, _)| **id != local).map(|(_, upto)| *upto).max()
    }

    /// Forgets what a replica had acknowledged. The replica's log may have been truncated, and the members that rely on
    /// it have been informed.
    pub(crate) fn forget(&self, group: GroupId, replica: ReplicaId) {
        let has_changed = self.groups.lock().get_mut(&group).is_some_and(|known| known.upto.remove(&replica).is_some());
        if has_changed {
            self.changed.notify_one();
        }
    }

    /// Saves the state of the groups that this node holds, and forgets the other groups.
    pub(crate) fn save(&self, is_held: impl Fn(GroupId) -> bool) {
        let bytes = {
            let mut groups = self.groups.lock();
            groups.retain(|group, _| is_held(*group));
            encode(&groups)
        };
        self.notes.lock().save(bytes);
        self.forget_copied(|group| !is_held(group));
    }
}

fn encode(groups: &BTreeMap<GroupId, KnownGroup>) -> Vec<u8> {
    let count = |count: usize| u16::try_from(count).expect("they are bounded");
    let mut out = Writer::versioned(VERSION);
    out.u16(count(groups.len()));
    for (group, known) in groups {
        out.group(*group);
        out.u16(count(known.voters.len()));
        known.voters.iter().for_each(|voter| out.member(voter));
        out.u16(count(known.upto.len()));
        for (replica, upto) in &known.upto {
            out.u64(replica.0);
            out.log_id(*upto);
        }
    }
    out.into_bytes()
}

fn decode(bytes: &[u8]) -> Option<BTreeMap<GroupId, KnownGroup>> {
    if bytes.is_empty() {
        return Some(BTreeMap::new());
    }
    let mut read = Reader::versioned(bytes, VERSION)?;
    let mut groups = BTreeMap::new();
    for _ in 0..read.u16()? {
        let group = read.group()?;
        let voters = (0..read.u16()?).map(|_| read.member()).collect::<Option<_>>()?;
        let upto = (0..read.u16()?).map(|_| Some((ReplicaId(read.u64()?), read.log_id()?))).collect::<Option<_>>()?;
        groups.insert(group, KnownGroup { voters, upto });
    }
    read.is_at_end().then_some(groups)
}

#[cfg(test)]
mod tests;
