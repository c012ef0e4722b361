//! [`Group`]: the handle of one replica of a Raft group.
//!
//! All tasks of the group run on the runtime where [`Group::open`] was called. The handle is cheap to clone and may be
//! used from any thread; its async functions need a tokio runtime with time enabled.

mod commits;
mod error;
mod log_readers;
pub(crate) mod observer;
pub(crate) mod progress;
pub(crate) mod reads;
mod retention;
mod roles;
mod stored;
pub(crate) mod timers;
mod transfer;

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{AsyncRuntime, ChangeMembers, Instant, Raft};
use tokio::sync::{Mutex, watch};
use tokio::task::coop::unconstrained;

use crate::bindings::entry::{Body, MEMBERSHIP};
use crate::bindings::log::{Log, LogState};
use crate::bindings::responder::{DynOwner, Owners, ProposalResponder};
use crate::bindings::runtime::{self, LocalInstant, SeededRuntime, TaskState};
use crate::bindings::snapshot::Snapshots;
use crate::bindings::state::StateMachineAdapter;
use crate::bindings::types::{Types, log_id};
use crate::config::{GroupConfig, PROPOSALS_MAX};
use crate::erased::{DynClock, DynLogStore, DynStateMachine, DynTransport};
use crate::group::observer::{ClockPair, CommitHistory, Observer};
use crate::group::progress::{Progress, SnapshotAttempts};
use crate::group::reads::{ReadError, Reads};
use crate::group::retention::Retention;
use crate::group::timers::LeaderContact;
use crate::ids::{GroupId, LogId, ReplicaId};
use crate::lease::Lease;
use crate::log_store::{LogChange, LogStore};
use crate::member::{Member, next_voters};
use crate::protocol::network::Network;
use crate::protocol::serve::Server;
use crate::state_machine::{ProposalOwner, Rejection, StateMachine};
use crate::status::Status;
use crate::transport::Class;
pub use error::GroupError;
use error::{not_opened, refused, stopped};
pub use stored::StoredSnapshot;

/// One replica of a Raft group. It runs until [`Group::stop`]; dropping the handles does not stop it.
#[derive(Clone)]
pub struct Group {
    inner: Arc<Inner>,
}

struct Inner {
    raft: Raft<Types, StateMachineAdapter>,
    server: Arc<Server>,
    config: GroupConfig,
    log: Arc<LogState>,
    store: DynLogStore,
    transport: DynTransport,
    /// The type of [`StateMachine::Owner`].
    owner_type: TypeId,
    owners: Arc<Owners>,
    progress: Arc<Progress>,
    lease: Arc<Lease>,
    reads: Arc<Reads>,
    withholds_snapshot: Arc<AtomicBool>,
    /// Whether this replica may vote and be elected. False for some time after a restart.
    may_vote: watch::Receiver<bool>,
    /// Whether this replica may ask for votes; see [`Group::stand_for_election`].
    may_stand: watch::Sender<bool>,
    status: watch::Receiver<Status>,
    stopping: watch::Sender<bool>,
}

impl Group {
    /// Opens a replica: loads its newest snapshot into the state machine, applies the log up to the commit index, and
    /// joins the group. A new replica waits for [`Group::initialize`] or for a leader.
    ///
    /// After a restart, a replica that has voted before neither votes nor asks for votes for 1.1 times the length of a
    /// lease. It may have granted a lease before the restart, and no longer knows to which leader. A sole voter need
    /// not wait, and elects itself at once.
    ///
    /// # Errors
    /// If the log or the snapshot is damaged, or the state machine rejected the snapshot. The text says which and why.
    pub fn open<M: StateMachine>(
        config: GroupConfig,
        store: DynLogStore,
        transport: DynTransport,
        clock: DynClock,
        machine: M,
    ) -> BoxFuture<'static, io::Result<Self>> {
        Self::open_erased(config, store, transport, clock, Box::new(machine))
    }

    /// Neither generic nor `async`: each crate that calls such a function compiles its body, and here that is all of openraft.
    fn open_erased(
        config: GroupConfig,
        store: DynLogStore,
        transport: DynTransport,
        clock: DynClock,
        machine: DynStateMachine,
    ) -> BoxFuture<'static, io::Result<Self>> {
        let local = TaskState::new(config.seed, config.clock_rate_ppm, config.tick_schedule());
        Box::pin(runtime::scope(local, Box::pin(Self::open_here(config, store, transport, clock, machine))))
    }

    async fn open_here(
        config: GroupConfig,
        store: DynLogStore,
        transport: DynTransport,
        clock: DynClock,
        machine: DynStateMachine,
    ) -> io::Result<Self> {
        let (group, me) = (config.group, config.me.replica);
        let log = Log::open(store.clone(), group, config.tail_bytes_max).await?;
        let snapshots = Snapshots { store: store.clone(), group };
        let (owner_type, owners) = (machine.owner_type(), Arc::new(Owners::new()));
        let progress = Arc::new(Progress::new(config.snapshot_log_bytes, config.long_log_bytes_max));
        let state = StateMachineAdapter::new(machine, log.clone(), snapshots.clone(), owners.clone(), progress.clone());
        let network = Network::new(transport.clone(), log.state().clone(), &config);
        let (commits, withholds_snapshot) = (network.commits.clone(), network.withholds_snapshot.clone());
        let voted = log.has_voted();
        let raft_config = Arc::new(config.to_raft()?);
        let log_state = log.state().clone();
        let raft = Raft::build(me.0, raft_config, network, log, state).await.map_err(|error| not_opened(&error))?;
        log_state.record_opened();
        let (may_vote, lease) = (watch::Sender::new(!voted), Arc::new(Lease::default()));
        let (status, status_seen) = watch::channel(Status::default());
        let inner = Inner {
            server: Arc::new(Server {
                raft: raft.clone(),
                group,
                me,
                snapshots,
                may_vote: may_vote.subscribe(),
                declines_leadership: AtomicBool::new(false),
                holds_lost_writes: AtomicBool::new(false),
                led_alone_at: AtomicU64::new(u64::MAX),
                log: log_state.clone(),
                heartbeat_disk_wait: config.heartbeat_disk_wait(),
                receiving: Mutex::new(None),
                contact: LeaderContact::default(),
                commits,
            }),
            log: log_state.clone(),
            store,
            transport,
            owner_type,
            owners,
            progress: progress.clone(),
            lease: lease.clone(),
            reads: Arc::default(),
            withholds_snapshot,
            may_vote: may_vote.subscribe(),
            may_stand: watch::Sender::new(!voted && config.catch_up_to.is_none()),
            status: status_seen,
            stopping: watch::Sender::new(false),
            raft: raft.clone(),
            config,
        };
        let group = Self { inner: Arc::new(inner) };
        group.spawn(async move { log_state.report().await });
        group.spawn(group.inner.reads.clone().run(raft.clone(), group.inner.config.answer_timeout()));
        group.spawn(group.clone().send_commit_queries());
        raft.run();
        group.spawn(group.clone().run_timers());
        let observer = Observer {
            server: group.inner.server.clone(),
            config: group.inner.config.clone(),
            clock,
            lease,
            progress,
            store: group.inner.store.clone(),
            status,
            clocks: ClockPair::new(),
            history: CommitHistory::default(),
            retention: Retention::new(group.inner.config.retention_time),
        };
        // `stop` does not cancel the observer task. The task exits when openraft does, and records the reason in the
        // status.
        drop(SeededRuntime::spawn(observer.run()));
        group.begin_elections(voted, may_vote).await;
        Ok(group)
    }

    /// Lets a replica take part in elections that could not do so from its start.
    async fn begin_elections(&self, has_voted: bool, may_vote: watch::Sender<bool>) {
        if has_voted {
            let me = self.inner.config.me.replica.0;
            let alone_at = self.inner.raft.with_raft_state(move |state| {
                let membership = state.membership_state.effective();
                membership.log_id().as_ref().map(|id| id.index).filter(|_| membership.voter_ids().eq([me]))
            });
            let alone_at = alone_at.await.ok().flatten();
            // Set this BEFORE the first message arrives: the replica is about to elect itself.
            if let Some(index) = alone_at.filter(|_| self.inner.config.catch_up_to.is_none()) {
                self.inner.server.led_alone_at.store(index, Ordering::Relaxed);
            }
            self.spawn(self.clone().delay_voting(may_vote, alone_at.is_some()));
        } else if self.inner.config.catch_up_to.is_some() {
            self.spawn(self.clone().stand_for_election());
        }
    }

    /// Spawns a task that runs `future`, and cancels it when the group stops.
    fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) {
        let mut stopping = self.inner.stopping.subscribe();
        drop(SeededRuntime::spawn(async move {
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => {}
                () = future => {}
            }
        }));
    }

    /// Allows this replica to vote again once every lease that it may have granted before its restart has expired.
    async fn delay_voting(self, may_vote: watch::Sender<bool>, alone: bool) {
        if !alone {
            SeededRuntime::sleep(self.inner.config.vote_delay()).await;
        }
        may_vote.send_replace(true);
        self.clone().stand_for_election().await;
        if alone {
            // A sole voter has granted no lease to another leader, so it starts an election at once. This call fails
            // only while the group is stopping.
            let _ = self.inner.raft.trigger().elect(true).await;
        }
    }

    /// Allows this replica to ask for votes, now or as soon as it has caught up.
    async fn stand_for_election(self) {
        if self.caught_up().await {
            self.inner.may_stand.send_replace(true);
        }
    }

    /// Waits until the log reaches [`GroupConfig::catch_up_to`]. False if the group stops first.
    pub async fn caught_up(&self) -> bool {
        let Some(upto) = self.inner.config.catch_up_to else { return true };
        let mut status = self.status();
        let reached = status.wait_for(|status| status.stopped.is_some() || status.last >= Some(upto)).await;
        reached.is_ok_and(|status| status.stopped.is_none())
    }

    /// Waits until this replica may be elected. After a restart, a replica that has voted before must wait for 1.1
    /// times the length of a lease.
    pub async fn eligible(&self) {
        // This fails when the group stops, and then there is nothing to wait for.
        let _ = self.inner.may_vote.clone().wait_for(|may_vote| *may_vote).await;
    }

    /// The id of the Raft group.
    pub fn id(&self) -> GroupId {
        self.inner.config.group
    }

    /// This replica's id and addresses.
    pub fn me(&self) -> &Member {
        &self.inner.config.me
    }

    /// The state of the group as seen by this replica. The receiver can also wait for changes.
    pub fn status(&self) -> watch::Receiver<Status> {
        self.inner.status.clone()
    }

    /// The leader's lease, which any thread may check before a read.
    pub fn lease(&self) -> Arc<Lease> {
        self.inner.lease.clone()
    }

    /// Proposes a payload from any thread, without waiting. Proposals enter the log in the order of these calls or not
    /// at all, and only while this replica leads in `term`.
    ///
    /// The state machine of every replica gets the payload unchanged. The payload must not be empty, and its first byte
    /// (for example a format version) must not be `0xff`.
    ///
    /// `owner` learns the outcome. After [`ProposalOwner::committed`] it is passed to [`StateMachine::apply`] together
    /// with its entry. After [`ProposalOwner::rejected`] the proposal never takes effect. If `owner` is dropped, the
    /// outcome is unknown.
    ///
    /// # Panics
    /// If `O` is not the [`StateMachine::Owner`] of this group's state machine.
    pub fn propose<O: ProposalOwner>(&self, payload: Bytes, owner: O, term: u64) {
        assert!(TypeId::of::<O>() == self.inner.owner_type, "the owner belongs to another state machine");
        self.propose_erased(payload, Box::new(owner), term);
    }

    fn propose_erased(&self, payload: Bytes, owner: DynOwner, term: u64) {
        assert!(payload.first().is_some_and(|&first| first != MEMBERSHIP), "an empty or reserved payload");
        let inner = &*self.inner;
        if *inner.stopping.borrow() || inner.status.borrow().stopped.is_some() {
            return owner.rejected(Rejection::Stopping);
        }
        if inner.owners.proposals() >= PROPOSALS_MAX {
            return owner.rejected(Rejection::NoLease);
        }
        let responder = ProposalResponder::new(owner, inner.owners.clone());
        let handing_over = inner.raft.write(Body(payload)).responder(responder).with_leader(term).into_future();
        // One poll enqueues the proposal, because `PROPOSALS_MAX` is far below the length of openraft's queue. If the
        // queue were full or the group had just stopped, `owner` would be dropped, which means "outcome unknown".
        let _handed_over = unconstrained(handing_over).now_or_never();
    }

    /// Waits until reads on this replica see every write that was acknowledged before this call (Raft's ReadIndex). It
    /// asks a majority, and concurrent callers share one round of messages. Used for reads when there is no lease.
    ///
    /// # Errors
    /// See [`ReadError`]. The caller then redirects the client, or answers that the group is down.
    pub async fn read_barrier(&self) -> Result<(), ReadError> {
        if *self.inner.stopping.borrow() {
            return Err(ReadError::Stopping);
        }
        self.inner.reads.barrier().await
    }

    /// Bootstraps the group with these voters. Call it once, on one of the voters, while all their logs are empty. That
    /// replica asks for votes at once.
    ///
    /// # Errors
    /// `Refused` if this replica's log is not empty, or if `members` does not include this replica.
    pub async fn initialize(&self, members: Vec<Member>) -> Result<(), GroupError> {
        let members: BTreeMap<u64, Member> = members.into_iter().map(|member| (member.replica.0, member)).collect();
        self.inner.raft.initialize(members).await.map_err(|error| match error {
            RaftError::Fatal(fatal) => stopped(&fatal),
            RaftError::APIError(error) => GroupError::Refused(error.to_string()),
        })
    }

    /// Adds a member that replicates without voting. Returns when the change is committed; [`Status::matched`] shows
    /// when the member has caught up.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn add_learner(&self, member: Member) -> Result<(), GroupError> {
        let changed = self.inner.raft.add_learner(member.replica.0, member, false).await;
        changed.map(drop).map_err(|error| self.change_error(error))
    }

    /// Changes the addresses of a member.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn set_member(&self, member: Member) -> Result<(), GroupError> {
        let members = BTreeMap::from([(member.replica.0, member)]);
        let changed = self.inner.raft.change_membership(ChangeMembers::SetNodes(members), true).await;
        changed.map(drop).map_err(|error| self.change_error(error))
    }

    /// Makes these members the voters. They must already be learners or voters. Former voters stay as learners if
    /// `retain` is set, otherwise they leave. This replica must be one of the new voters: to remove a leader, transfer
    /// its leadership first. The change goes through joint consensus only if an old and a new majority can be
    /// disjoint.
    ///
    /// # Errors
    /// See [`GroupError`]. After `Unknown`, or if leadership is lost, the group may remain in joint consensus
    /// ([`Status::is_joint`]). Calling this again on the new leader finishes the change.
    pub async fn change_voters(&self, voters: BTreeSet<ReplicaId>, retain: bool) -> Result<(), GroupError> {
        if self.inner.status.borrow().leads() && !voters.contains(&self.me().replica) {
            return Err(refused("the leader cannot remove itself: transfer leadership first"));
        }
        let voters: BTreeSet<u64> = voters.into_iter().map(|voter| voter.0).collect();
        let changed = self.inner.raft.change_membership(voters, retain).await;
        changed.map(drop).map_err(|error| self.change_error(error))
    }

    /// Finishes a change of voters that an earlier leader has left in joint consensus ([`Status::is_joint`]). The new
    /// voter set stays. Voters outside it become learners if `retain` is set, otherwise they leave. Does nothing if the
    /// group is not in joint consensus.
    ///
    /// # Errors
    /// See [`GroupError`]. `Refused` if this replica is not one of [`Status::next_voters`]: transfer leadership to one
    /// of those voters, which can finish the change.
    pub async fn finish_change(&self, retain: bool) -> Result<(), GroupError> {
        let newer = next_voters(self.inner.raft.server_metrics().borrow_watched().membership_config.membership());
        if newer.is_empty() { Ok(()) } else { self.change_voters(newer, retain).await }
    }

    /// On the leader: the last entry that each other member is known to hold (Raft's match index). With relaxed
    /// [`Durability`](crate::Durability) the member may not have synced that entry yet; see [`Self::synced`].
    pub fn matched(&self) -> BTreeMap<ReplicaId, Option<LogId>> {
        let data = self.inner.raft.data_metrics().borrow_watched().clone();
        let me = self.inner.config.me.replica.0;
        let others = data.replication.into_iter().flatten().filter(|(id, _)| *id != me);
        others.map(|(id, matched)| (ReplicaId(id), matched.as_ref().map(log_id))).collect()
    }

    /// The last entry of this replica's log that is known to survive a power cut, whatever the group's
    /// [`Durability`](crate::Durability). It may be older than the last committed entry, which other replicas may have
    /// synced first.
    pub fn synced(&self) -> Option<LogId> {
        self.inner.store.synced(self.id())
    }

    /// Syncs everything that this replica's log holds now.
    ///
    /// # Errors
    /// If the log store failed. The group then stops.
    pub async fn sync(&self) -> io::Result<()> {
        self.inner.store.submit_and_wait(self.id(), LogChange::Sync).await
    }

    /// Marks the log as possibly truncated, so that the next start replaces this replica.
    ///
    /// # Errors
    /// If the log store failed. The group then stops.
    pub async fn quarantine(&self) -> io::Result<()> {
        self.inner.store.submit_and_wait(self.id(), LogChange::Quarantine).await
    }

    /// Whether the log store is still writing a large change. Other large writes should wait.
    pub fn is_writing_large(&self) -> bool {
        self.inner.store.is_writing_large()
    }

    /// On the leader: how many ms ago each other member last answered. Members that never answered are missing.
    pub fn heard_ms_ago(&self) -> BTreeMap<ReplicaId, u64> {
        let data = self.inner.raft.data_metrics().borrow_watched().clone();
        let ago = |at: LocalInstant| u64::try_from((LocalInstant::now() - at).as_millis()).unwrap_or(u64::MAX);
        let heard = data.heartbeat.into_iter().flatten();
        heard.filter_map(|(id, at)| Some((ReplicaId(id), ago(at?.into_inner())))).collect()
    }

    /// How many ms ago this replica last heard from a majority (as a leader) or from its leader (as a follower). `None`
    /// if it never did.
    pub fn silent_ms(&self) -> Option<u64> {
        let server = self.inner.raft.server_metrics().borrow_watched().clone();
        let is_deposed = self.inner.server.contact.leader_after(&server.vote).is_some();
        let silent_for = if server.state.is_leader() && !is_deposed {
            let me = self.inner.config.me.replica.0;
            if server.membership_config.voter_ids().eq([me]) {
                return Some(0);
            }
            self.inner.raft.data_metrics().borrow_watched().last_quorum_acked.map(|acked| acked.into_inner().elapsed())
        } else {
            self.inner.server.contact.silent_for()
        };
        silent_for.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
    }

    /// On the leader: allows this member's log to be shorter than before, because the member had a power cut. The
    /// leader then sends the missing entries again. Without this call openraft would treat the shorter log as an error
    /// and stop. Must be called before the member participates again. Does nothing on followers, which do not track the
    /// logs of members.
    ///
    /// # Errors
    /// `Stopped` if the group has stopped.
    pub async fn allow_log_revert(&self, member: ReplicaId) -> Result<(), GroupError> {
        // Ignore a refusal by openraft. It means that this replica does not lead or has no such member, so it does not
        // track the member's log.
        self.inner.raft.trigger().allow_next_revert(&member.0, true).await.map(drop).map_err(|fatal| stopped(&fatal))
    }

    /// Removes learners from the group.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn remove_learners(&self, learners: BTreeSet<ReplicaId>) -> Result<(), GroupError> {
        let learners = learners.into_iter().map(|learner| learner.0).collect();
        let changed = self.inner.raft.change_membership(ChangeMembers::RemoveNodes(learners), true).await;
        changed.map(drop).map_err(|error| self.change_error(error))
    }

    fn change_error(&self, error: RaftError<Types, ClientWriteError<Types>>) -> GroupError {
        match error {
            RaftError::Fatal(fatal) => stopped(&fatal),
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => self.not_leader(),
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => GroupError::Unknown,
            RaftError::APIError(ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
            )) => GroupError::InProgress,
            RaftError::APIError(error) => GroupError::Refused(error.to_string()),
        }
    }

    fn not_leader(&self) -> GroupError {
        GroupError::NotLeader(self.inner.status.borrow().leader.clone())
    }

    /// On the leader: sends the commit index to the other members at once. Otherwise they learn it, and apply the
    /// entries, only with the next entry or heartbeat.
    pub async fn broadcast_commit_index(&self) {
        // Ignore the result: the heartbeat trigger fails only if the group has stopped.
        drop(self.inner.raft.trigger().heartbeat().await);
    }

    /// Writes a snapshot of the current applied state, or of a slightly later one, and waits until it is complete. Soon
    /// afterwards the log that the snapshot covers is purged, except for the entries that are kept for other members.
    ///
    /// # Errors
    /// `Refused` if nothing was applied yet, or if the snapshot could not be written. The group then continues with the
    /// previous snapshot.
    pub async fn take_snapshot(&self) -> Result<LogId, GroupError> {
        let inner = &*self.inner;
        let applied = inner.progress.applied().ok_or_else(|| refused("nothing was applied yet"))?;
        let mut attempts = inner.progress.attempts.subscribe();
        let abandoned_count = attempts.borrow().abandoned_count;
        let mut status = inner.status.clone();
        loop {
            let seen = attempts.borrow_and_update().clone();
            if let Some(newest) = seen.newest.filter(|newest| *newest >= applied) {
                return Ok(newest);
            }
            if seen.abandoned_count != abandoned_count {
                return Err(GroupError::Refused(seen.failure.unwrap_or_default()));
            }
            // openraft ignores the trigger while another snapshot is being written. If that snapshot turns out to be
            // too old, the loop triggers again.
            inner.raft.trigger().snapshot().await.map_err(|fatal| stopped(&fatal))?;
            tokio::select! {
                biased;
                _ = attempts.changed() => {}
                _ = status.wait_for(|status| status.stopped.is_some()) => {
                    return Err(GroupError::Stopped(inner.status.borrow().stopped.clone().unwrap_or_default()));
                }
            }
        }
    }

    /// The results of this replica's attempts to write snapshots.
    pub fn snapshot_attempts(&self) -> SnapshotAttempts {
        self.inner.progress.attempts.borrow().clone()
    }

    /// Requests a snapshot soon, however short the log is. Called when the disk is getting full. The usual retry delay
    /// after a failed attempt still applies.
    pub fn request_snapshot_soon(&self) {
        self.inner.progress.request_soon();
    }

    /// Sets an additional limit on the log: a snapshot is also taken whenever the log since the last snapshot exceeds
    /// `bytes_max`.
    pub fn limit_log(&self, bytes_max: u64) {
        self.inner.progress.limit_log(bytes_max);
    }

    /// Answers a message that another replica of this group sent through [`crate::Transport::request`]. Call this in the order
    /// in which the messages arrived. The message is queued when the call returns, before the future is polled. Use
    /// [`crate::group_of`] to find the group that a message is addressed to.
    pub fn serve(&self, class: Class, message: Bytes) -> BoxFuture<'static, Bytes> {
        self.inner.server.serve(class, message)
    }

    /// Stops the replica: withdraws the lease, drops all proposal owners (outcome unknown) and ends all tasks. It
    /// writes nothing, but changes that were submitted to the log store may still become durable.
    pub async fn stop(&self) {
        let inner = &*self.inner;
        inner.stopping.send_replace(true);
        // Ignore the error: it means that openraft panicked, which the status already reports.
        let _ = inner.raft.shutdown().await;
        inner.lease.publish(u64::MAX, 0);
        inner.log.clear();
        inner.owners.clear();
        inner.reads.clear();
    }
}
