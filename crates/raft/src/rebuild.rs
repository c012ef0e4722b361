//! Writes the log of a new group from the data of another group: a backup, or the last copy of a shard that has lost
//! its majority. The new group has a single voter; others join it later.
//!
//! The new log begins with the snapshot, if there is one. The entries follow, with the former memberships removed. The
//! last entry is a membership that names the new voter.
//!
//! The new group is separate from the former one, so no message from a former member can change it.
//!
//! [`force_sole_voter`] continues a log in place instead, for a group that must keep its id. [`withdraw`] can
//! give that log other data first.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use openraft::entry::RaftPayload;

use crate::bindings::entry::{Body, without_membership};
use crate::bindings::log::Log;
use crate::bindings::types::{Membership, RaftVote, StoredMembership, raft_log_id};
use crate::erased::DynLogStore;
use crate::ids::{GroupId, LogId, ReplicaId};
use crate::log_store::{LogChange, LogStore, NOBODY, SnapshotMeta, SnapshotReader, SnapshotWriter, StoredEntry};
use crate::member::{Member, encode_stored};
use crate::protocol::codec::encode_vote;
use crate::stored::StoredMembers;

/// Writes the initial snapshot and log of a new group. The group must not be open meanwhile.
pub struct RebuiltLog<L> {
    store: L,
    group: GroupId,
    me: Member,
    last: Option<LogId>,
}

impl<L: LogStore> RebuiltLog<L> {
    /// Begins the log of a new group, with `me` as its only voter. The group must not exist in the store yet.
    pub fn new(store: L, group: GroupId, me: Member) -> Self {
        Self { store, group, me, last: None }
    }

    /// Writes the snapshot with which the log begins.
    ///
    /// # Errors
    /// If the snapshot cannot be read or written.
    pub async fn snapshot<R: SnapshotReader>(&mut self, last: LogId, chunks: R) -> io::Result<()> {
        assert!(self.last.is_none(), "a log begins with its snapshot");
        replace_log(&self.store, self.group, (last, sole_voter(&self.me)), chunks).await?;
        self.last = Some(last);
        Ok(())
    }

    /// Adds entries, which must follow the last one. Raft's internal entries are stored empty.
    ///
    /// # Errors
    /// If the entries cannot be written.
    pub async fn append(&mut self, entries: Vec<StoredEntry>) -> io::Result<()> {
        let entries: Vec<StoredEntry> = entries.into_iter().map(without_membership).collect();
        self.last = entries.last().map(|entry| entry.id).or(self.last);
        self.store.submit_and_wait(self.group, LogChange::Append(entries)).await
    }

    /// Appends the membership with the new voter, and makes the log durable. The whole log is then committed, and the
    /// group can be opened.
    ///
    /// # Errors
    /// If the log cannot be written.
    pub async fn finish(self) -> io::Result<()> {
        let (term, index) = self.last.map_or((1, 0), |last| (last.term, last.index + 1));
        let end = LogId { term, index };
        let body = Body::blank().with_membership(sole_voter(&self.me));
        let vote = RaftVote::new(term, self.me.replica.0);
        for change in [
            LogChange::Append(vec![StoredEntry { id: end, bytes: body.0 }]),
            LogChange::Vote(encode_vote(&vote)),
            LogChange::Committed(end),
            LogChange::Sync,
        ] {
            self.store.submit_and_wait(self.group, change).await?;
        }
        Ok(())
    }
}

/// Makes `me` the only voter of a group that is not open, without the consent of its majority. The log stays, and so
/// does its uncommitted end, which may have been acknowledged. The group continues in `term_min` or later.
///
/// `me` needs a new replica id, because the former members must not reach it. The call may be repeated after a crash.
///
/// # Errors
/// If the log is damaged or cannot be written.
pub async fn force_sole_voter<L: LogStore>(store: &L, group: GroupId, me: &Member, term_min: u64) -> io::Result<()> {
    store.submit_and_wait(group, LogChange::Sync).await?;
    // Finish an interrupted installation of a snapshot, so that the log ends at the snapshot or later.
    drop(Log::open(DynLogStore::new(store.clone()), group, 0).await?);
    let (log, snapshot) = (store.load(group)?, store.newest_snapshot(group)?.map(|(meta, _)| meta.last));
    let ahead = snapshot.filter(|snapshot| log.last.is_none_or(|last| last.index < snapshot.index));
    let last = ahead.or(log.last);
    let term = log.term().max(last.map(|last| last.term)).map_or(0, |term| term + 1).max(term_min);
    let id = LogId { term, index: last.map_or(0, |last| last.index + 1) };
    let entry = StoredEntry { id, bytes: Body::blank().with_membership(sole_voter(me)).0 };
    // The vote comes first, because no entry may have a later term than the vote.
    let vote = LogChange::Vote(encode_vote(&RaftVote::new(term, me.replica.0)));
    let changes = [vote, LogChange::Append(vec![entry]), LogChange::Sync, LogChange::MarkComplete];
    for change in ahead.map(LogChange::Purge).into_iter().chain(changes) {
        store.submit_and_wait(group, change).await?;
    }
    Ok(())
}

/// Replaces the log of a replica that is not open by a snapshot whose data differs from that of the other replicas.
/// `last` must lie beyond the end of the log, so that no reader of the log continues.
///
/// The replica is then *withdrawn*: it is quarantined, and its vote is for nobody. Only [`force_sole_voter`] ends that.
///
/// # Errors
/// If the log is damaged or cannot be written. The old log then remains, but the replica may be withdrawn.
pub async fn withdraw<L: LogStore>(
    store: &L,
    group: GroupId,
    last: LogId,
    chunks: impl SnapshotReader,
) -> io::Result<()> {
    let membership = StoredMembers::read(store, group).await?.to_membership()?;
    let term = store.load(group)?.term().unwrap_or(0).max(last.term) + 1;
    for change in [LogChange::Quarantine, LogChange::Vote(encode_vote(&RaftVote::new(term, NOBODY)))] {
        store.submit_and_wait(group, change).await?;
    }
    replace_log(store, group, (last, membership), chunks).await?;
    store.submit_and_wait(group, LogChange::Sync).await
}

/// Makes a replica that is not open hold its next election after `term`. Does nothing for a replica that has never voted.
///
/// # Errors
/// If the log is damaged or cannot be written.
pub async fn skip_to_term<L: LogStore>(store: &L, group: GroupId, me: ReplicaId, term: u64) -> io::Result<()> {
    if term == 0 || store.load(group)?.term().is_none_or(|stored| stored >= term) {
        return Ok(());
    }
    store.submit_and_wait(group, LogChange::Vote(encode_vote(&RaftVote::new(term, me.0)))).await
}

/// Writes a snapshot, and purges the log that it covers.
async fn replace_log<L: LogStore>(
    store: &L,
    group: GroupId,
    (last, membership): (LogId, Membership),
    mut chunks: impl SnapshotReader,
) -> io::Result<()> {
    let mut writer = store.create_snapshot(group).await?;
    let mut length_bytes = 0;
    while let Some(chunk) = chunks.read().await? {
        length_bytes += chunk.len() as u64;
        writer.write(chunk).await?;
    }
    let members = StoredMembership::new(Some(raft_log_id(last)), membership);
    writer.finish(SnapshotMeta { last, membership: encode_stored(&members), length_bytes }).await?;
    store.submit_and_wait(group, LogChange::Purge(last)).await
}

fn sole_voter(me: &Member) -> Membership {
    let id = me.replica.0;
    Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, me.clone())])).expect("the only voter is a member")
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::ids::{NodeId, ReplicaId};
    use crate::memory::MemoryLogStore;

    fn member(id: u64) -> Member {
        let (peer_address, client_address) = (String::new(), format!("127.0.0.1:{id}"));
        Member { replica: ReplicaId(id), node: NodeId([0; 20]), peer_address, client_address, is_vote_only: false }
    }

    struct Chunks(Vec<Bytes>);

    impl SnapshotReader for Chunks {
        async fn read(&mut self) -> io::Result<Option<Bytes>> {
            Ok(self.0.pop())
        }
    }

    #[tokio::test]
    async fn the_new_group_has_the_data_of_the_former_one_and_none_of_its_members() {
        let (store, group) = (MemoryLogStore::new(), GroupId(7));
        let former = sole_voter(&member(1));
        let stored = |index, bytes: Bytes| StoredEntry { id: LogId { term: 3, index }, bytes };
        for snapshot in [None, Some(LogId { term: 2, index: 40 })] {
            store.submit_and_wait(group, LogChange::Forget).await.unwrap();
            let mut log = RebuiltLog::new(store.clone(), group, member(9));
            if let Some(last) = snapshot {
                log.snapshot(last, Chunks(vec![Bytes::from_static(b"state")])).await.unwrap();
            }
            let first = snapshot.map_or(0, |last| last.index + 1);
            let members = Body::blank().with_membership(former.clone()).0;
            log.append(vec![stored(first, members), stored(first + 1, Bytes::from_static(b"\x01set"))]).await.unwrap();
            log.finish().await.unwrap();
            let found = store.load(group).unwrap();
            assert_eq!((found.last, found.committed), (Some(LogId { term: 3, index: first + 2 }), found.last));
            let entries = store.read(group, first, first + 2, 1 << 20).await.unwrap();
            assert_eq!(entries.iter().map(|entry| &entry.bytes[..]).collect::<Vec<_>>(), [&b""[..], b"\x01set"]);
            let members = StoredMembers::read(&store, group).await.unwrap();
            assert_eq!(members.members().collect::<Vec<_>>(), [&member(9)]);
        }
    }

    #[tokio::test]
    async fn a_withdrawn_replica_returns_only_as_a_forced_voter() {
        let (store, group, last) = (MemoryLogStore::new(), GroupId(7), LogId { term: 1, index: 1 });
        RebuiltLog::new(store.clone(), group, member(1)).finish().await.unwrap();
        assert!(!store.load(group).unwrap().is_withdrawn());
        withdraw(&store, group, last, Chunks(vec![Bytes::from_static(b"state")])).await.unwrap();
        let found = store.load(group).unwrap();
        assert!(found.is_withdrawn() && found.may_be_truncated && found.purged == Some(last), "{found:?}");
        assert_eq!(StoredMembers::read(&store, group).await.unwrap().voters().collect::<Vec<_>>(), [&member(1)]);
        force_sole_voter(&store, group, &member(9), 100).await.unwrap();
        let found = store.load(group).unwrap();
        assert!(!found.is_withdrawn() && !found.may_be_truncated, "{found:?}");
    }

    #[tokio::test]
    async fn a_forced_voter_keeps_the_uncommitted_end_of_its_log() {
        let (store, group) = (MemoryLogStore::new(), GroupId(7));
        let entries = (0..3).map(|index| StoredEntry { id: LogId { term: 3, index }, bytes: "\x01set".into() });
        store.submit_and_wait(group, LogChange::Append(entries.collect())).await.unwrap();
        for (term, index) in [(100, 3), (101, 4)] {
            force_sole_voter(&store, group, &member(9), 100).await.unwrap();
            let found = store.load(group).unwrap();
            assert_eq!((found.last, found.term()), (Some(LogId { term, index }), Some(term)));
        }
        let members = StoredMembers::read(&store, group).await.unwrap();
        assert_eq!(members.members().collect::<Vec<_>>(), [&member(9)]);
    }
}
