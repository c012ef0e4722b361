//! Implements openraft's state machine trait on top of a [`crate::StateMachine`]. It passes on the committed entries with
//! their proposal owners, and it writes and installs snapshots.
//!
//! The state machine lives only in memory, so it is empty after a start. openraft then installs the newest snapshot and
//! applies the log from there to the commit index.

use std::io;
use std::sync::Arc;
use std::time::Duration;
use std::vec;

use futures_util::{FutureExt, Stream, StreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine, Snapshot};
use openraft::{Instant, RaftSnapshotBuilder};
use parking_lot::Mutex;

use crate::bindings::entry::Entry;
use crate::bindings::log::Log;
use crate::bindings::responder::{DynOwner, Owners};
use crate::bindings::runtime::LocalInstant;
use crate::bindings::snapshot::{SnapshotData, Snapshots};
use crate::bindings::types::{
    CommittedLeaderId, Membership, RaftLogId, RaftSnapshotMeta, StoredMembership, Types, log_id, raft_log_id,
};
use crate::erased::DynStateMachine;
use crate::group::progress::Progress;
use crate::log_store::SnapshotMeta;
use crate::member::{decode_stored, encode_stored};
use crate::state_machine::{CommittedEntry, Frozen};

/// The most entries and bytes in one call of [`crate::StateMachine::apply`]; a single larger entry is still passed.
const APPLY_ENTRIES_MAX: usize = 256;
const APPLY_BYTES_MAX: usize = 1 << 20;
/// How often a long replay logs its progress.
const REPORT_EVERY: Duration = Duration::from_secs(10);

type RaftSnapshot = Snapshot<CommittedLeaderId, Membership, SnapshotData>;

/// Adapts a [`crate::StateMachine`] to openraft's state machine trait.
pub(crate) struct StateMachineAdapter {
    /// openraft requires `Sync`, but a state machine is only `Send`. The lock is never taken, because the code uses
    /// `get_mut`.
    machine: Mutex<DynStateMachine>,
    log: Log,
    snapshots: Snapshots,
    owners: Arc<Owners>,
    progress: Arc<Progress>,
    applied: Option<RaftLogId>,
    membership: StoredMembership,
    /// A snapshot is due, and waits for [`crate::StateMachine::can_freeze`].
    is_freeze_deferred: bool,
    /// The deferred snapshot, frozen, until openraft asks for it. By then the state machine may refuse again.
    frozen: Option<Builder>,
    /// When the replay at the start has begun, or has last logged its progress.
    reported: Option<LocalInstant>,
}

impl StateMachineAdapter {
    pub(crate) fn new(
        machine: DynStateMachine,
        log: Log,
        snapshots: Snapshots,
        owners: Arc<Owners>,
        progress: Arc<Progress>,
    ) -> Self {
        Self {
            machine: Mutex::new(machine),
            log,
            snapshots,
            owners,
            progress,
            applied: None,
            membership: StoredMembership::default(),
            is_freeze_deferred: false,
            frozen: None,
            reported: None,
        }
    }

    /// Logs the progress of a long replay at the start.
    fn maybe_report_replay(&mut self, index: u64, now: LocalInstant) {
        let log = self.log.state();
        if log.is_opening() && now - *self.reported.get_or_insert(now) >= REPORT_EVERY {
            self.reported = Some(now);
            let last = log.last().map_or(index, |last| last.index);
            tracing::info!(group = %self.snapshots.group, "replaying the log: entry {index} of {last}");
        }
    }

    /// Ends the wait of a deferred snapshot. Returns the snapshot if it is frozen already.
    fn take_deferred(&mut self) -> Option<Builder> {
        self.is_freeze_deferred = false;
        self.progress.set_frozen(false);
        self.frozen.take()
    }
}

/// The entries for one call of [`crate::StateMachine::apply`], with the responders to notify and the membership to record
/// afterwards.
struct Batch {
    entries: Vec<CommittedEntry<DynOwner>>,
    responders: Vec<ApplyResponder<Types>>,
    membership: Option<(RaftLogId, Membership)>,
    last: RaftLogId,
    bytes: usize,
}

impl StateMachineAdapter {
    /// Waits for the next entry, and batches it with the following entries that are ready.
    async fn next_batch<S>(&self, entries: &mut S, ahead: &mut vec::IntoIter<Entry>) -> io::Result<Option<Batch>>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let Some(first) = entries.next().await else { return Ok(None) };
        let mut next = first?;
        let mut batch =
            Batch { entries: Vec::new(), responders: Vec::new(), membership: None, last: next.0.id, bytes: 0 };
        loop {
            let (mut entry, responder) = next;
            if entry.is_stub {
                entry = Box::pin(self.log.complete(&entry, ahead)).await?;
            }
            batch.responders.extend(responder);
            batch.last = entry.id;
            batch.bytes += entry.weight_bytes();
            if let Some(membership) = entry.get_membership() {
                batch.membership = Some((entry.id, membership));
            }
            let id = log_id(&entry.id);
            batch.entries.push(CommittedEntry { id, payload: entry.into_payload(), owner: self.owners.take(id) });
            // A deferred snapshot must get its chance after each entry.
            if self.is_freeze_deferred || batch.entries.len() >= APPLY_ENTRIES_MAX || batch.bytes >= APPLY_BYTES_MAX {
                return Ok(Some(batch));
            }
            match entries.next().now_or_never().flatten() {
                Some(more) => next = more?,
                None => return Ok(Some(batch)),
            }
        }
    }
}

impl RaftStateMachine<Types> for StateMachineAdapter {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<RaftLogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let (mut entries, mut ahead) = (entries.fuse(), vec::IntoIter::default());
        while let Some(batch) = self.next_batch(&mut entries, &mut ahead).await? {
            let begun = LocalInstant::now();
            self.maybe_report_replay(batch.entries[0].id.index, begun);
            self.machine.get_mut().apply(batch.entries).await;
            self.progress.add_apply_time(LocalInstant::now() - begun);
            self.progress.advance(log_id(&batch.last), batch.bytes as u64);
            if let Some((id, membership)) = batch.membership {
                self.membership = StoredMembership::new(Some(id), membership);
                self.progress.changed.notify_one();
            }
            self.applied = Some(batch.last);
            batch.responders.into_iter().for_each(|responder| responder.send(()));
            if self.is_freeze_deferred && self.machine.get_mut().can_freeze() {
                self.is_freeze_deferred = false;
                self.frozen = Some(self.get_snapshot_builder().await);
                self.progress.set_frozen(true);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Builder> {
        self.applied?;
        if let Some(frozen) = self.take_deferred() {
            return Some(frozen);
        }
        self.is_freeze_deferred = !self.machine.get_mut().can_freeze();
        if self.is_freeze_deferred { None } else { Some(self.get_snapshot_builder().await) }
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let frozen = self.machine.get_mut().freeze().await;
        Builder {
            frozen: Mutex::new(frozen),
            snapshots: self.snapshots.clone(),
            progress: self.progress.clone(),
            log_bytes: self.progress.log_bytes(),
            apply_time: self.progress.apply_time(),
            last: self.applied,
            membership: self.membership.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &RaftSnapshotMeta, data: SnapshotData) -> io::Result<()> {
        let id = meta.last_log_id.ok_or_else(|| invalid("a snapshot of nothing"))?;
        let source = match data {
            SnapshotData::Stored(source, _) => source,
            SnapshotData::Received(sink, meta) => {
                let (group, bytes) = (self.snapshots.group, meta.length_bytes);
                tracing::info!(%group, bytes, "loading the leader's snapshot, because its log lacks what this replica needs");
                sink.finish(meta).await?;
                self.snapshots.newest()?.ok_or_else(|| invalid("the received snapshot is gone"))?.1
            }
            SnapshotData::Abandoned => return Err(invalid("a snapshot that was given up")),
        };
        drop(self.take_deferred());
        let begun = LocalInstant::now();
        self.machine.get_mut().install(log_id(&id), source).await?;
        self.applied = Some(id);
        self.membership = meta.last_membership.clone();
        *self.progress.applied.lock() = Some(log_id(&id));
        if let Some((stored, _)) = self.snapshots.newest()? {
            self.progress.snapshot_installed(&stored, LocalInstant::now() - begun);
        }
        self.progress.changed.notify_one();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        match newest(&self.snapshots) {
            Err(damage) if self.applied.is_some() && damage.kind() == io::ErrorKind::InvalidData => {
                // An error would stop the replica, which has the only good copy of its state in memory.
                if self.machine.get_mut().can_freeze() {
                    self.get_snapshot_builder().await.write(LocalInstant::now()).await?;
                }
                newest(&self.snapshots)
            }
            newest => newest,
        }
    }
}

/// Opens the newest snapshot, and converts it to openraft's snapshot type.
fn newest(snapshots: &Snapshots) -> io::Result<Option<RaftSnapshot>> {
    let Some((meta, source)) = snapshots.newest()? else { return Ok(None) };
    let last_membership =
        decode_stored(meta.membership.clone()).ok_or_else(|| invalid("the membership of a snapshot cannot be read"))?;
    let raft_meta = RaftSnapshotMeta { last_log_id: Some(raft_log_id(meta.last)), last_membership };
    Ok(Some(Snapshot { meta: raft_meta, snapshot: SnapshotData::Stored(source, meta) }))
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}

/// Writes one frozen state to the store, while the state machine continues.
pub(crate) struct Builder {
    /// The mutex is never locked. It only makes this type `Sync`, which openraft requires.
    frozen: Mutex<Box<dyn Frozen>>,
    snapshots: Snapshots,
    progress: Arc<Progress>,
    /// How many bytes of entries were applied between the previous snapshot and this frozen state.
    log_bytes: u64,
    /// How long it took to apply those entries.
    apply_time: Duration,
    last: Option<RaftLogId>,
    membership: StoredMembership,
}

impl Builder {
    /// Writes the snapshot, unless a newer one was received in the meantime.
    async fn write(&mut self, begun: LocalInstant) -> io::Result<()> {
        let last = log_id(&self.last.ok_or_else(|| invalid("nothing was applied yet"))?);
        let mut sink = self.snapshots.create().await?;
        sink.write_all(&mut **self.frozen.get_mut()).await?;
        // This snapshot replaces one that cannot be read.
        if self.snapshots.newest().is_ok_and(|newest| newest.is_some_and(|(meta, _)| meta.last > last)) {
            return Ok(());
        }
        let meta =
            SnapshotMeta { last, membership: encode_stored(&self.membership), length_bytes: sink.length_bytes() };
        sink.finish(meta.clone()).await?;
        let left = self.progress.log_bytes().saturating_sub(self.log_bytes);
        self.progress.snapshot_written(&meta, left, self.apply_time, LocalInstant::now() - begun);
        Ok(())
    }
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotData;

    /// Abandons a snapshot that cannot be written or read back, without returning an error. An error would make openraft
    /// stop the group, although the replica has its state in memory.
    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let begun = LocalInstant::now();
        let written = self.write(begun).await.and_then(|()| newest(&self.snapshots));
        match written.and_then(|newest| newest.ok_or_else(|| invalid("the snapshot just written is gone"))) {
            Ok(snapshot) => Ok(snapshot),
            Err(error) => {
                tracing::warn!(%error, "a snapshot was given up, and is tried again later; the log keeps what it would have held");
                self.progress.snapshot_abandoned(&error, LocalInstant::now() - begun);
                // Return a snapshot without a log id. It counts as older than any other, so openraft only records that
                // the attempt has ended.
                Ok(Snapshot { meta: RaftSnapshotMeta::default(), snapshot: SnapshotData::Abandoned })
            }
        }
    }
}
