//! WAIT and WAITAOF: count the replicas that have what a connection wrote.
//!
//! An acknowledged write is committed: a majority has the write, and has synced it unless the shard's durability is
//! relaxed. But a commit does not say which nodes these are. So the two commands count for themselves:
//!
//! - WAIT counts the other replicas that are known to *hold* the write.
//! - WAITAOF counts the replicas that have *stored* the write, so that the write would survive a power cut there,
//!   whatever `appendfsync` says. Replicas report that only on request. So this node syncs its own log, and asks the
//!   others to sync theirs. The local replica remembers what the others have stored.
//!
//! A replica counts only once it knows that the write is committed. From then on its reads see the write, even if the
//! leader fails.
//!
//! Hidden replicas do not count. If a connection wrote to several shards, the reply is the count of the shard with the
//! fewest copies of the writes.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use platform::tasks::{LocalFuture, next};
use raft::{Member, ReplicaId};
use shard::Replica;

use crate::service::Service;

/// A member that did not answer, or has not stored enough, is asked again after this time.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// The first pause between two checks of the other replicas' progress. Each pause is twice as long as the one before.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
/// The longest pause between two checks. After reaching it, the counter waits for changes of the group's status
/// instead, which is updated about as often.
const LAST_PAUSE: Duration = Duration::from_millis(64);

/// What a connection wrote: for each shard, the log index of the last reply that the connection got.
#[derive(Default)]
pub(crate) struct WrittenIndexes(Vec<(Weak<Replica>, u64)>);

/// One shard's share of a wait: its local replica, and the log index that other replicas must have reached.
pub(crate) type ShardWrite = (Arc<Replica>, u64);

/// When a replica counts as having a copy of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Copies {
    /// WAIT: a replica holds the write.
    Held,
    /// WAITAOF: a replica has the write on its disk. If `here` is set, this node must have it on disk too.
    Stored { here: bool },
}

/// A call of WAIT or WAITAOF.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WaitCall {
    pub(crate) copies: Copies,
    /// How many replicas must have the write, besides this node's.
    pub(crate) others: usize,
    /// How long to wait; `None` means forever.
    pub(crate) timeout: Option<Duration>,
}

/// How many copies of the client's writes exist: the result of WAIT or WAITAOF.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Count {
    /// Whether this node has stored the write.
    pub(crate) here: bool,
    pub(crate) others: usize,
}

/// The error of a wait whose replica no longer leads, and so does not know the progress of the other replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Demoted;

/// Counts the replicas that have the client's writes, for one call of WAIT or WAITAOF.
pub(crate) struct CopyCounter {
    node: Arc<Service>,
    parts: Vec<ShardWrite>,
    call: WaitCall,
}

impl WrittenIndexes {
    /// Records that a shard has replied at this index of its log.
    pub(crate) fn record(&mut self, replica: &Arc<Replica>, index: u64) {
        let known = self.0.iter_mut().find(|(known, _)| std::ptr::eq(known.as_ptr(), Arc::as_ptr(replica)));
        match known {
            Some((_, last)) => *last = (*last).max(index),
            None => {
                // Drop the replicas that no longer exist. A node has few replicas, so the list stays short.
                self.0.retain(|(known, _)| known.strong_count() > 0);
                self.0.push((Arc::downgrade(replica), index));
            }
        }
    }

    /// Returns the replica and the log index to wait for on each shard that the client wrote to; index 0 of `home` if
    /// it wrote nothing. If this node no longer leads one of the shards, returns an error once and forgets that shard.
    pub(crate) fn parts(&mut self, home: &Arc<Replica>) -> Result<Vec<ShardWrite>, Demoted> {
        let parts = self.0.iter().filter_map(|(replica, index)| Some((replica.upgrade()?, *index)));
        let parts: Vec<ShardWrite> = parts.filter(|(replica, _)| replica.leads()).collect();
        if parts.len() < self.0.len() {
            self.0 = parts.iter().map(|(replica, index)| (Arc::downgrade(replica), *index)).collect();
            return Err(Demoted);
        }
        Ok(if parts.is_empty() { vec![(Arc::clone(home), 0)] } else { parts })
    }
}

impl WaitCall {
    /// Whether this node itself must have stored the write.
    pub(crate) fn needs_log(&self) -> bool {
        self.copies == Copies::Stored { here: true }
    }
}

impl Copies {
    /// The command's name in the command table.
    pub(crate) fn command(self) -> &'static str {
        match self {
            Self::Held => "WAIT",
            Self::Stored { .. } => "WAITAOF",
        }
    }
}

impl CopyCounter {
    pub(crate) fn new(node: Arc<Service>, parts: Vec<ShardWrite>, call: WaitCall) -> Self {
        Self { node, parts, call }
    }

    /// Counts the replicas that are known to have the writes now, without waiting.
    pub(crate) fn count(&self) -> Count {
        let here = self.parts.iter().all(|(replica, index)| replica.has_stored(*index));
        let others = self.parts.iter().map(|(replica, index)| self.others(replica, *index).len());
        Count { here, others: others.min().unwrap_or(0) }
    }

    /// Whether `count` satisfies the call.
    pub(crate) fn is_enough(&self, count: Count) -> bool {
        count.others >= self.call.others && (count.here || !self.call.needs_log())
    }

    /// Waits until enough replicas have the writes.
    pub(crate) async fn enough(&self) -> Result<(), Demoted> {
        let mut parts: Vec<LocalFuture<'_, Result<(), Demoted>>> = Vec::new();
        for (replica, index) in &self.parts {
            parts.push(Box::pin(self.enough_others(replica, *index)));
            if self.call.copies != Copies::Held {
                parts.push(Box::pin(self.stored_here(replica, *index)));
            }
        }
        while !parts.is_empty() {
            next(&mut parts).await?;
        }
        Ok(())
    }

    /// Syncs this node's log up to the write. If the call needs a local copy, returns only once the write is stored.
    async fn stored_here(&self, replica: &Replica, index: u64) -> Result<(), Demoted> {
        // This fails only if the log has failed, and then the node stops.
        let is_stored = replica.sync_log(index).await.is_some_and(|stored| stored >= index);
        if is_stored || !self.call.needs_log() { Ok(()) } else { std::future::pending().await }
    }

    async fn enough_others(&self, replica: &Replica, index: u64) -> Result<(), Demoted> {
        let mut status = replica.watch_status();
        let (mut asking, mut asked) = (Vec::new(), BTreeSet::new());
        let mut pause = FIRST_PAUSE;
        loop {
            let Some(group) = replica.group().filter(|_| replica.leads()) else { return Err(Demoted) };
            let acknowledged = group.commit_acknowledged();
            let have = self.others(replica, index);
            if have.len() >= self.call.others {
                return Ok(());
            }
            let lacking = group.matched().into_keys().filter(|member| !have.contains(member));
            lacking.for_each(|member| group.send_commit_notice(member, index));
            if self.call.copies != Copies::Held {
                for member in
                    self.members_with_write(replica, index).into_iter().filter(|member| !have.contains(&member.replica))
                {
                    if asked.insert(member.replica) {
                        asking.push(Box::pin(self.ask(replica, member, index)) as LocalFuture<'_, ReplicaId>);
                    }
                }
            }
            tokio::select! {
                biased;
                answered = next(&mut asking) => {
                    asked.remove(&answered);
                }
                () = acknowledged => (),
                changed = status.changed() => {
                    changed.map_err(|_| Demoted)?;
                }
                () = tokio::time::sleep(pause), if pause <= LAST_PAUSE => pause *= 2,
            }
        }
    }

    /// Asks a member that holds the write to sync its log. Returns the member's id, whatever the member answered.
    async fn ask(&self, replica: &Replica, member: Member, index: u64) -> ReplicaId {
        if let Some(group) = replica.group()
            && let Some(stored) = control::request_log_sync(&self.node.control, &member, group.id(), index).await
            && stored >= index
        {
            replica.record_stored_by(member.replica, stored);
            return member.replica;
        }
        tokio::time::sleep(ASK_AGAIN_AFTER).await;
        member.replica
    }

    /// The other replicas that are known to have the write.
    fn others(&self, replica: &Replica, index: u64) -> BTreeSet<ReplicaId> {
        let members_with_write = self.members_with_write(replica, index).into_iter().map(|member| member.replica);
        match self.call.copies {
            Copies::Held => members_with_write.collect(),
            Copies::Stored { .. } => {
                members_with_write.filter(|member| replica.has_been_stored_by(*member, index)).collect()
            }
        }
    }

    /// The other replicas that hold the write, know that it is committed, and are shown to clients.
    fn members_with_write(&self, replica: &Replica, index: u64) -> Vec<Member> {
        let Some(group) = replica.group() else { return Vec::new() };
        let members = replica.members_holding(index).into_iter();
        let members = members.filter(|member| group.knows_committed(member.replica, index));
        members.filter(|member| self.node.control.is_visible(group.id(), member)).collect()
    }
}
