//! The sealer: the task on the Raft thread that seals a shard's batches into log entries and proposes them.
//!
//! There is one such task per replica, so proposals keep their order and the clock in entries never goes back. The task
//! wakes when a batch may be ready to seal: after a connection has added commands, after a commit, or when the outcome
//! of an entry is known.

mod disk;
mod lease;
mod stall_log;

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use platform::tasks;
use raft::{Clock, inline};
use tokio::time::Instant;

use crate::replica::Replica;
use crate::replica::host::ReplicaHost;
use crate::shard::{Evaluated, SealContext, Sealed};

/// The wait for the apply thread's evaluation of a batch.
type Evaluation = Pin<Box<dyn Future<Output = (Sealed, Option<Evaluated>)> + Send>>;

/// How often to check for expired keys and overdue replies, if there can be any.
const TICK: Duration = Duration::from_millis(100);

/// How often to check free space, memory and the clock.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Seals the batches of a replica and proposes them, until the node stops.
pub async fn seal_batches<H: ReplicaHost>(node: Arc<H>, replica: Arc<Replica>, group: raft::Group) {
    inline::movable(Box::pin(seal(node, replica, group))).await;
}

async fn seal<H: ReplicaHost>(node: Arc<H>, replica: Arc<Replica>, group: raft::Group) {
    let (mut ticked, mut last_health_check) = (Instant::now(), Instant::now());
    let mut proposed_at_ns = 0;
    let mut stall_log = stall_log::StallLog::default();
    let mut disk_faults = disk::FaultHandler::start(&*node, &replica, &group);
    let mut evaluation: Option<Evaluation> = None;
    let mut next_tick = pin!(tokio::time::sleep_until(ticked + HEALTH_CHECK_INTERVAL));
    loop {
        // A node can hold many idle replicas, so each should wake up rarely.
        if next_tick.deadline() > ticked + TICK && may_be_due(&replica) {
            next_tick.as_mut().reset(ticked + TICK);
        }
        let tick = tokio::select! {
            biased;
            (sealed, result) = async { evaluation.as_mut().expect("there is one").await }, if evaluation.is_some() => {
                evaluation = None;
                for Sealed { payload, owner, term, .. } in replica.shard.end_evaluation(sealed, result) {
                    group.propose(payload, owner, term);
                }
                false
            }
            () = replica.shard.batches.due.notified() => false,
            () = &mut next_tick => true,
        };
        if tick {
            poll_fn(inline::poll_on_raft_thread).await;
        }
        let now_ns = node.clock().monotonic_ns();
        if tick {
            ticked = Instant::now();
            next_tick.as_mut().reset(ticked + HEALTH_CHECK_INTERVAL);
            replica.shard.give_up_overdue(now_ns, replica.leads() && replica.holds_lease(now_ns));
            replica.shard.batches.maybe_withdraw_steps(now_ns);
            lease::check(&replica, now_ns);
            replica.shard.batches.retry();
            replica.shard.batches.expire_quotas(now_ns);
            replica.shard.retry_lock_waiters();
            stall_log.record(group.id(), replica.shard.stall(now_ns));
            if last_health_check.elapsed() >= HEALTH_CHECK_INTERVAL {
                last_health_check = ticked;
                disk::handle_low_space(&node, &replica, &group);
                disk_faults.check(&node, &replica, &group);
                replica.check_warm(&group);
                node.check_memory();
                replica.shard.limits.memory.set_effort(node.eviction_effort());
                replica.shard.changes.backlog.set_retained_bytes(node.backlog_bytes());
                replica.shard.limits.residency.node.set_limit(node.resident_bytes_max());
                replica.shard.limits.residency.node.set_load_timeout(node.cold_load_timeout_ms());
                replica.shard.batches.set_in_flight_max(node.in_flight_max());
                step_down_if_clock_is_wrong(&node, &replica);
                if node.has_linearizable_reads() {
                    lease::check_follower(&replica);
                }
            }
        }
        disk::measure(&*node, &replica.shard, &group);
        let quiet = now_ns.saturating_sub(proposed_at_ns) >= TICK.as_nanos() as u64;
        let evicts = replica.leads() && replica.shard.limits.memory.wants_eviction();
        let wants_tick = replica.shard.batches.take_tick();
        let needs_entry = evicts || wants_tick || tick && quiet && has_expired(&*node, &replica);
        if propose_due(&*node, &replica, &group, needs_entry, &mut evaluation) {
            proposed_at_ns = now_ns;
        }
        if let Some(clients) = replica.shard.take_roll() {
            poll_fn(inline::poll_on_raft_thread).await;
            drop(tasks::spawn(Arc::clone(&replica.shard).call_roll(clients)));
        }
    }
}

/// Seals and proposes all batches that are ready. If `tick` is true, an entry may be proposed even without commands, to
/// advance the shard's clock. Returns whether anything was proposed.
fn propose_due(
    node: &impl ReplicaHost,
    replica: &Replica,
    group: &raft::Group,
    mut tick: bool,
    evaluation: &mut Option<Evaluation>,
) -> bool {
    let mut proposed = false;
    loop {
        let term = replica.leading_term.load(Ordering::Acquire);
        let context = SealContext {
            term,
            now_ns: node.clock().monotonic_ns(),
            wall_ms: node.time_ms(),
            wall_us: node.clock().wall_us(),
            seed: node.random().next_u64(),
            tick: std::mem::take(&mut tick),
            is_expiry_behind: replica.shard.applied.is_removal_behind(node.time_ms()),
        };
        let Some(sealed) = replica.shard.seal(context) else { return proposed };
        if sealed.evaluation.is_some() {
            *evaluation = Some(Box::pin(replica.machine.clone().evaluate(sealed)));
            return true;
        }
        group.propose(sealed.payload, sealed.owner, sealed.term);
        proposed = true;
    }
}

/// Makes a leader whose clock is wrong transfer its leadership, because keys expire by the leader's clock. The leader
/// stays if no other voter is visible to clients, because a hidden replica would only transfer the leadership back.
fn step_down_if_clock_is_wrong<H: ReplicaHost>(node: &Arc<H>, replica: &Arc<Replica>) {
    if node.check_clock()
        && replica.leads()
        && !replica.is_transferring_leadership()
        && replica.has_visible_successor(&**node)
    {
        tracing::warn!("transferring leadership: the clock is too far from those of the other nodes");
        let replica = Arc::clone(replica);
        let node = Arc::clone(node);
        drop(tasks::spawn(async move { replica.transfer_leadership_to_any(&*node).await }));
    }
}

/// Whether the sealer needs its short timer: a reply may time out, a key may expire, or an eviction may become
/// necessary. Also true while entries are in flight, because one of them may set the first TTL.
fn may_be_due(replica: &Replica) -> bool {
    let has_ttls = replica.shard.applied.next_expiry_ms() != u64::MAX;
    let evicts = replica.shard.limits.memory.wants_eviction();
    !replica.shard.is_idle() || (replica.leads() && (has_ttls || evicts)) || lease::is_relied_on(replica)
}

/// Whether a key or a session of the reply table has expired, so that an entry must remove it. The next entry also
/// drops the parts of a batch whose last entry Raft has rejected.
fn has_expired(node: &impl ReplicaHost, replica: &Replica) -> bool {
    let shard = &replica.shard;
    let next_ms = shard.applied.next_expiry_ms().min(shard.reply_table.lock().next_expiry_ms());
    replica.leads() && (next_ms <= node.time_ms() || shard.applied.has_pending_parts.load(Ordering::Relaxed))
}
