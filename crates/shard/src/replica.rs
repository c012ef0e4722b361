//! One shard's replica on this node: its data and its open batch ([`Shard`]), the thread that applies entries
//! ([`StateMachine`]), and its Raft group, once that is open.
//!
//! # Leader transfers
//!
//! Three methods transfer leadership. Each builds on the one before:
//!
//! 1. `pause_and_transfer_leadership` pauses the shard and transfers to one of the chosen voters. The caller resumes
//!    the shard. Leaders that are hidden from clients use this method.
//! 2. `transfer_leadership` also resumes the shard. CLUSTER FAILOVER and topology changes use this method.
//! 3. `transfer_leadership_to_any` transfers to any voter that accepts. A node uses this method when it shuts down, its
//!    disk is full or fails, or its clock is wrong.

pub(crate) mod contact;
pub(crate) mod follower_reads;
mod health;
pub(crate) mod host;
pub(crate) mod migrate_locks;
pub(crate) mod probe;
pub(crate) mod read_points;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use keyspace::{Keyspace, Settings as KeyspaceSettings};
use parking_lot::Mutex;
use platform::tasks::Workers;
use raft::{DynClock, Group, GroupId, LogId, Member, ReplicaId, Role, Status};
use tokio::sync::watch;

use crate::fence::Fence;
use crate::inbox::Inbox;
use crate::replica::follower_reads::ReadTimeouts;
use crate::replica::host::ReplicaHost;
use crate::replica::migrate_locks::MigrateLocks;
use crate::replica::read_points::ReadPoints;
use crate::shard::{ServingState, Shard};
use crate::state_machine::{OnSettings, StateMachine};
use crate::stats::Stats;

/// How long a leader transfer waits for the outcome of the proposals in flight. After this timeout the replica
/// continues to lead.
const ANSWERS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long this replica may take to notice that it has lost its leadership.
const STEP_DOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// In a leader transfer, a voter that has been silent for longer than this is asked last.
const HEARD_WITHIN_MS: u64 = 1000;
/// The pause between two rounds of asking all voters to take over leadership.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// How often to check whether a large entry may be proposed.
const CAPACITY_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often to check whether the clients of all sealed batches have their replies.
const ANSWERS_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// How suitable a voter is as the next leader. The voter with the greatest value is asked first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Successor {
    /// The voter has answered recently, and has not reported that it could not lead.
    is_healthy: bool,
    /// The voter is visible to clients, and has answered recently.
    is_preferred: bool,
    /// The voter has answered recently.
    is_reachable: bool,
    matched: Option<LogId>,
}

/// One replica of a shard on this node.
pub struct Replica {
    /// The state that this replica shares with client connections.
    pub shard: Arc<Shard>,
    /// Applies entries.
    pub machine: StateMachine,
    /// The term in which this replica leads. Raft refuses proposals that name another term.
    pub leading_term: AtomicU64,
    group: OnceLock<Group>,
    status: watch::Sender<Status>,
    /// The log index up to which each other member has synced its log. Only WAITAOF updates it.
    stored: Mutex<BTreeMap<ReplicaId, u64>>,
    /// When this replica first saw its newest snapshot, by the wall clock; 0 if there is no snapshot.
    snapshot_ms: AtomicU64,
    /// Locked while [`Self::transfer_leadership_to_any`] runs.
    transferring: tokio::sync::Mutex<()>,
    pub(crate) read_timeouts: ReadTimeouts,
    pub(crate) read_points: ReadPoints,
    /// The keys that MIGRATE is sending from here.
    pub migrating: MigrateLocks,
}

impl Replica {
    /// Creates a replica without data, whose Raft group is not open yet. Spawns its background tasks on the node's
    /// worker threads.
    pub fn new(
        fence: Fence,
        inboxes: Arc<[Inbox]>,
        clock: DynClock,
        on_settings: OnSettings,
        stats: Arc<Stats>,
        workers: &Workers,
    ) -> io::Result<Self> {
        let keyspace = Keyspace::new(KeyspaceSettings::new([0; 2]));
        let shard = Arc::new(Shard::new(keyspace, fence, inboxes, stats));
        let (machine, apply, reclaim) = StateMachine::new(Arc::clone(&shard), clock, on_settings);
        workers.apply.submit(Box::new(move || Box::pin(apply)))?;
        workers.reclaim.submit(Box::new(move || Box::pin(reclaim)))?;
        Ok(Self {
            shard,
            machine,
            leading_term: AtomicU64::new(0),
            group: OnceLock::new(),
            status: watch::Sender::new(Status::default()),
            stored: Mutex::default(),
            snapshot_ms: AtomicU64::new(0),
            transferring: tokio::sync::Mutex::default(),
            read_timeouts: ReadTimeouts::default(),
            read_points: ReadPoints::default(),
            migrating: MigrateLocks::default(),
        })
    }

    /// Sets the hash function key of the keyspace. Call it before the Raft group is opened, while there is no data.
    pub fn begin(&self, hash_key: [u64; 2]) {
        let mut data = self.shard.data.blocking().write();
        data.keyspace = Keyspace::new(KeyspaceSettings::new(hash_key));
        data.publish_fence();
    }

    /// Stores the Raft group after it was opened.
    pub fn opened(&self, group: Group) {
        self.shard.checks.set_local(group.id(), group.me().replica);
        assert!(self.group.set(group).is_ok(), "a replica opens its group once");
    }

    /// The Raft group, if it is open.
    pub fn group(&self) -> Option<&Group> {
        self.group.get()
    }

    /// The status of the Raft group.
    pub fn status(&self) -> Status {
        self.status.borrow().clone()
    }

    /// Whether this replica leads and may serve clients.
    pub fn leads(&self) -> bool {
        self.shard.role.serving_state() == ServingState::Leading
    }

    /// Whether the lease allows reads at this moment of the monotonic clock.
    pub fn holds_lease(&self, now_ns: u64) -> bool {
        self.group.get().is_some_and(|group| group.lease().holds(now_ns)) && !self.shard.is_past_deadline(now_ns)
    }

    /// How many ms the lease still holds; 0 without one.
    pub fn lease_left_ms(&self, now_ns: u64) -> u64 {
        let until_ns = self.group.get().map_or(0, |group| group.lease().valid_until_ns());
        until_ns.saturating_sub(now_ns) / 1_000_000
    }

    /// Waits until no large entry is in flight or being written by the log store. Small commands may overtake the
    /// caller meanwhile.
    pub async fn wait_for_large_capacity(&self) {
        let is_writing_large = || self.group.get().is_some_and(Group::is_writing_large);
        while self.leads() && (self.shard.batches.has_large_in_flight() || is_writing_large()) {
            tokio::time::sleep(CAPACITY_POLL_INTERVAL).await;
        }
    }

    /// A receiver that can wait for changes of the group's status.
    pub fn watch_status(&self) -> watch::Receiver<Status> {
        self.status.subscribe()
    }

    /// On the leader: the other members that are known to hold the log up to this index. If a node's replica is being
    /// replaced, only its new replica counts.
    pub fn members_holding(&self, index: u64) -> Vec<Member> {
        let Some(group) = self.group.get() else { return Vec::new() };
        let status = self.status.borrow();
        let matched = group.matched().into_iter();
        let level = matched.filter(|(_, matched)| matched.is_some_and(|id| id.index >= index));
        let level = level.filter(|(replica, _)| !status.is_replaced(*replica));
        level.filter_map(|(replica, _)| status.member(replica).cloned()).collect()
    }

    /// Whether this node is known to have synced the log up to this index. True for index 0 even if nothing was
    /// written.
    pub fn has_stored(&self, index: u64) -> bool {
        index == 0 || self.group.get().and_then(Group::synced).is_some_and(|id| id.index >= index)
    }

    /// Syncs the log of this replica, unless it is known to be synced up to this index. Returns the synced index, or
    /// `None` if the sync failed.
    pub async fn sync_log(&self, index: u64) -> Option<u64> {
        let group = self.group.get()?;
        if group.synced().is_none_or(|id| id.index < index) {
            group.sync().await.ok()?;
        }
        Some(group.synced().map_or(0, |id| id.index))
    }

    /// On the leader: records that a member has synced its log up to this index.
    pub fn record_stored_by(&self, member: ReplicaId, index: u64) {
        let Some(group) = self.group.get() else { return };
        let matched = group.matched();
        // Count only entries that are applied and that this leader knows the member to hold. No later leader removes
        // those entries, so the record stays true.
        let held = matched.get(&member).copied().flatten().map_or(0, |id| id.index);
        let index = index.min(held).min(self.shard.applied.index());
        let mut stored = self.stored.lock();
        stored.retain(|replica, _| matched.contains_key(replica));
        let known = stored.entry(member).or_default();
        *known = (*known).max(index);
    }

    /// On the leader: whether a member is known to have synced the log up to this index.
    pub fn has_been_stored_by(&self, member: ReplicaId, index: u64) -> bool {
        self.stored.lock().get(&member).is_some_and(|stored| *stored >= index)
    }

    /// On the leader: up to which index a node's replica is known to hold the log; 0 if unknown.
    pub fn matched_index(&self, node: raft::NodeId) -> u64 {
        let status = self.status.borrow();
        let of_node = |replica: &ReplicaId| status.member(*replica).is_some_and(|member| member.node == node);
        let matched = status.matched.iter().find(|(replica, _)| of_node(replica));
        matched.and_then(|(_, at)| *at).map_or(0, |id| id.index)
    }

    /// On the leader: the log index that each recently responsive node has reached, including this node.
    pub fn offsets(&self) -> Vec<(raft::NodeId, u64)> {
        let status = self.status.borrow();
        let own = self.group.get().map(|group| (group.me().node, self.shard.applied.index()));
        let heard = status.matched.iter().filter(|(id, _)| self.hears(**id));
        let others = heard.filter_map(|(id, at)| Some((status.member(*id)?.node, at.as_ref()?.index)));
        others.chain(own).collect()
    }

    /// When this replica first saw its newest snapshot, in ms since 1970; 0 if there is no snapshot.
    pub fn snapshot_ms(&self) -> u64 {
        self.snapshot_ms.load(Ordering::Relaxed)
    }

    /// Waits until reads here see everything that was acknowledged before this call. A leader runs a read barrier. A
    /// follower gets the read index from its leader with `ask`, and waits until it has applied that index.
    pub async fn confirm_reading(&self, ask: impl AsyncFnOnce(&Member, GroupId) -> Option<u64>) -> bool {
        let Some(group) = self.group.get() else { return false };
        if self.leads() {
            return group.read_barrier().await.is_ok();
        }
        let leader = self.status.borrow().leader.clone();
        let Some(leader) = leader else { return false };
        let Some(index) = ask(&leader, group.id()).await else { return false };
        self.shard.applied.reaches(index).await;
        self.shard.role.caught_up_with_leader();
        true
    }

    /// Transfers leadership to the most up-to-date voter that `suits` accepts, and returns whether that voter now
    /// leads. First pauses the shard and waits for the outcome of the proposals in flight. The pause lasts until the
    /// caller ends it with `Batches::pause`, even if the transfer failed.
    pub async fn pause_and_transfer_leadership(&self, suits: impl Fn(&Member) -> bool) -> bool {
        let status = self.status();
        let Some(group) = self.group.get().filter(|_| status.leads()) else { return false };
        let Some(successor) = status.most_up_to_date(suits) else { return false };
        self.shard.batches.pause(true);
        // Wait for the proposals in flight. If leadership ended first, their outcome would be uncertain.
        if tokio::time::timeout(ANSWERS_TIMEOUT, self.all_answered()).await.is_err() {
            tracing::warn!("leadership was not transferred: what was proposed is not committed in time");
            return false;
        }
        // Another election has happened in the meantime. The caller's request applied only to the earlier term.
        if self.status().term != status.term {
            return false;
        }
        let transferred = group.transfer_leader(successor).await;
        if let Err(why) = &transferred
            && self.shard.health.is_transfer_warning_due()
        {
            tracing::warn!(%why, "leadership was not transferred");
        }
        transferred.is_ok()
    }

    /// As [`Self::pause_and_transfer_leadership`], but ends the pause. Must not be called by the task that calls
    /// [`Self::observe`], because it waits for that task.
    pub async fn transfer_leadership(&self, suits: impl Fn(&Member) -> bool) -> bool {
        let is_over = self.pause_and_transfer_leadership(suits).await;
        if is_over {
            // Stay paused until this replica has stepped down. Otherwise the outcome of new proposals would be
            // uncertain.
            drop(tokio::time::timeout(STEP_DOWN_TIMEOUT, self.stepped_down()).await);
        }
        self.shard.batches.pause(false);
        is_over
    }

    /// Waits until connections see that this replica no longer leads.
    async fn stepped_down(&self) {
        // The wait fails only if the sender is dropped, and `self` owns the sender.
        let _ = self.status.subscribe().wait_for(|status| !status.leads()).await;
    }

    /// Waits until no sealed batch is outstanding: each has its replies, or is held to be proposed again.
    async fn all_answered(&self) {
        while !self.shard.batches.is_all_answered() {
            tokio::time::sleep(ANSWERS_POLL_INTERVAL).await;
        }
    }

    /// Transfers leadership to any other voter, preferably one that is visible to clients and has answered recently.
    /// Asks the voters one after the other. If all refuse, retries for a while, because a voter that has just started
    /// refuses until one lease duration has passed. If no voter accepts, this replica continues to lead.
    pub async fn transfer_leadership_to_any(&self, node: &impl ReplicaHost) {
        let Some(group) = self.group.get() else { return };
        let prefers = |member: &Member| node.is_visible(group.id(), member);
        // Serialize the calls, because otherwise one call would end the pause of another.
        let _alone = self.transferring.lock().await;
        let until = tokio::time::Instant::now() + group.transfer_timeout();
        loop {
            let successors = self.successors(prefers);
            for (_, successor) in &successors {
                if self.transfer_leadership(|member| member.replica == *successor).await || !self.leads() {
                    return;
                }
            }
            if !successors.iter().any(|(rank, _)| rank.is_reachable) || tokio::time::Instant::now() >= until {
                return;
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    }

    /// Whether another voter is visible to clients and has answered recently.
    pub(crate) fn has_visible_successor(&self, node: &impl ReplicaHost) -> bool {
        let Some(group) = self.group.get() else { return false };
        let successors = self.successors(|member| node.is_visible(group.id(), member));
        successors.iter().any(|(successor, _)| successor.is_preferred)
    }

    /// Whether another voter may serve clients, and has reported that it could lead.
    pub(crate) fn has_fit_successor(&self, node: &impl ReplicaHost) -> bool {
        let Some(group) = self.group.get() else { return false };
        let is_fit = |member: &Member| self.report_of(member.replica).is_some_and(|report| report.is_fit);
        let successors = self.successors(|member| is_fit(member) && node.may_serve(group.id(), member));
        successors.iter().any(|(successor, _)| successor.is_preferred)
    }

    /// Whether [`Self::transfer_leadership_to_any`] is running.
    pub(crate) fn is_transferring_leadership(&self) -> bool {
        self.transferring.try_lock().is_err()
    }

    /// The other voters, ordered by how suitable they are as the next leader, the best first.
    fn successors(&self, prefers: impl Fn(&Member) -> bool) -> Vec<(Successor, ReplicaId)> {
        let (heard_ms, status) = (self.group.get().map(Group::heard_ms_ago).unwrap_or_default(), self.status());
        let successor = |(replica, matched): (&ReplicaId, &Option<LogId>)| {
            let member = status.voters.get(replica)?;
            let is_reachable = heard_ms.get(replica).is_some_and(|ms| *ms <= HEARD_WITHIN_MS);
            Some((
                Successor {
                    is_healthy: is_reachable && !self.is_reported_unfit(*replica),
                    is_preferred: is_reachable && prefers(member),
                    is_reachable,
                    matched: *matched,
                },
                *replica,
            ))
        };
        let mut successors: Vec<_> = status.matched.iter().filter_map(successor).collect();
        successors.sort_unstable_by(|left, right| right.cmp(left));
        successors
    }

    /// Stops the tasks of the Raft group.
    pub async fn stop(&self) {
        if let Some(group) = self.group.get() {
            group.stop().await;
        }
    }

    /// Publishes the Raft group's status to connections. `is_shown` says whether the leader is visible to clients.
    /// Returns whether this replica has just begun to lead.
    pub fn observe(&self, status: &Status, is_shown: bool, wall_ms: u64) -> bool {
        let leads = status.leads() && status.ready;
        let serving_state = if leads {
            self.leading_term.store(status.term, Ordering::Release);
            ServingState::Leading
        } else if status.leader.is_some() && status.role != Role::Leader {
            if is_shown { ServingState::Following } else { ServingState::Awaiting }
        } else {
            ServingState::Leaderless
        };
        if serving_state != self.shard.role.serving_state() {
            tracing::info!(?serving_state, term = status.term, "role in the shard's group");
            if leads {
                self.shard.batches.raise_clock(self.shard.applied.clock_ms());
            }
        }
        let has_won = status.leads() && !self.status.borrow().leads();
        if has_won || self.shard.role.serving_state() != ServingState::Leaderless {
            self.shard.role.leaderless_since_ms.store(wall_ms, Ordering::Relaxed);
        }
        let begins = leads && !self.leads();
        self.shard.batches.set_alone(status.voters.len() == 1);
        self.shard.set_serving_state(serving_state);
        if status.snapshot != self.status.borrow().snapshot {
            self.snapshot_ms.store(wall_ms, Ordering::Relaxed);
        }
        let before = self.status.send_replace(status.clone());
        if status.leader.is_some() && (status.term, &status.leader) != (before.term, &before.leader) {
            self.shard.stats.node.leader_changes.fetch_add(1, Ordering::Relaxed);
        }
        begins
    }
}
