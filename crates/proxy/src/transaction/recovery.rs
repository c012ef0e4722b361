//! Ends the transactions that their coordinator has left unfinished, on the shards that this node leads.
//!
//! - For an overdue lock, the leader asks the deciding shard to abort, and follows the answer. A lock that a new leader
//!   inherits is overdue at once, because its coordinator may have sent FINISH to the old leader.
//! - For an old commit, the leader has each participant finish it, and then forgets it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use platform::tasks::{self, LocalFuture};
use resp::Protocol;
use shard::{Commit, Replica, TransactionId};
use tokio::time::{Instant, sleep_until};
use topology::ShardId;

use super::Stop;
use super::sender::{StepSender, count_of, latest_time};
use super::step::Step;
use crate::connections::BackendLinks;
use crate::context::{ClientContext, RequestContext};
use crate::node::ProxyNode;

/// How often the node looks for unfinished transactions.
const POLL_EVERY: Duration = Duration::from_millis(250);
/// Usually the coordinator's next COMMIT forgets a commit within this time.
const FORGET_AFTER: Duration = Duration::from_secs(1);
/// How long one step may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);
/// The most transactions that are being recovered at once, of each kind.
const RUNNING_MAX: usize = 64;

/// An unfinished transaction on a shard of this node. `true` stands for a lock, `false` for a commit.
type Unfinished = (ShardId, TransactionId, bool);

/// Recovers transactions as long as the node runs.
pub async fn recover_transactions(node: &Arc<ProxyNode>) {
    if node.control.cluster().is_none() {
        return;
    }
    // For each transaction: when it is overdue.
    let mut seen = BTreeMap::<Unfinished, Instant>::new();
    let (mut busy, mut running) = (BTreeSet::<Unfinished>::new(), Vec::<LocalFuture<'_, Unfinished>>::new());
    let (mut poll_at, mut led) = (Instant::now(), BTreeSet::<ShardId>::new());
    loop {
        tokio::select! {
            biased;
            ended = tasks::next(&mut running) => drop(busy.remove(&ended)),
            () = sleep_until(poll_at) => {
                poll_at = Instant::now() + POLL_EVERY;
                let (earlier, replicas) = (std::mem::take(&mut seen), node.control.replicas());
                let led_before = std::mem::replace(&mut led, replicas.iter().filter_map(|of| led_shard(of)).collect());
                let mut found = Vec::new();
                for replica in &replicas {
                    let Some(shard) = led_shard(replica) else { continue };
                    match replica.shard.data.try_read() {
                        Some(data) => found.extend(unfinished(shard, replica, &data)),
                        // A slow command must not restart the timeouts.
                        None => seen.extend(earlier.iter().filter(|(known, _)| known.0 == shard)),
                    }
                }
                for (unfinished, overdue_after, commit) in found {
                    let due = || {
                        let is_inherited_lock = commit.is_none() && !led_before.contains(&unfinished.0);
                        Instant::now() + if is_inherited_lock { Duration::ZERO } else { overdue_after }
                    };
                    // A commit becomes due sooner when slots are held.
                    let due_at = earlier.get(&unfinished).map_or_else(due, |due_at| due().min(*due_at));
                    seen.insert(unfinished, due_at);
                    let has_capacity = || busy.iter().filter(|other| other.2 == unfinished.2).count() < RUNNING_MAX;
                    if due_at <= Instant::now() && has_capacity() && busy.insert(unfinished) {
                        running.push(Box::pin(recover(node, unfinished, commit)));
                    }
                }
            }
        }
    }
}

/// The shard of a replica that leads.
fn led_shard(replica: &Replica) -> Option<ShardId> {
    replica.group().filter(|_| replica.leads()).map(|group| ShardId(group.id().0))
}

/// The locks and commits of a replica that leads, each with the time after which it is overdue.
fn unfinished(shard: ShardId, replica: &Replica, data: &shard::Data) -> Vec<(Unfinished, Duration, Option<Commit>)> {
    // The last slots of a shard migrate only once its commits are forgotten.
    let forget_after = if replica.shard.held_slots.is_any() { Duration::ZERO } else { FORGET_AFTER };
    let locks = data.transactions.prepared().map(|(id, ms)| ((shard, id, true), Duration::from_millis(ms), None));
    let commits = data.transactions.commits().iter();
    locks.chain(commits.map(|(id, commit)| ((shard, *id, false), forget_after, Some(commit.clone())))).collect()
}

async fn recover(node: &Arc<ProxyNode>, unfinished: Unfinished, commit: Option<Commit>) -> Unfinished {
    let ((shard, id, _), request) = (unfinished, RequestContext::default());
    // Steps need no permissions, and this user always exists.
    let user = b"default".to_vec();
    let client_context =
        &ClientContext { shard, user, database: 0, protocol: Protocol::Resp2, no_touch: true, request };
    let links = &mut BackendLinks::new(node, 0);
    let mut sender = StepSender { node, links, client_context, address: "", timeout: STEP_TIMEOUT, replies: None };
    let result = match commit {
        None => resolve_lock(&mut sender, shard, id).await,
        Some(commit) => complete_commit(&mut sender, shard, id, commit).await,
    };
    if let Err(why) = result {
        tracing::debug!(%shard, ?why, "a transaction across shards is not recovered yet");
    }
    unfinished
}

async fn resolve_lock(sender: &mut StepSender<'_>, shard: ShardId, id: TransactionId) -> Result<(), Stop> {
    let deciding = ShardId(id.deciding_shard);
    // A shard is not dissolved before it has forgotten its commits.
    let after_ms = match is_dissolved(sender.node, deciding).await {
        true => 0,
        false => count_of(&sender.send(deciding, Step::Decide(id)).await?).ok_or(Stop::Unavailable(None))?,
    };
    sender.send(shard, Step::Finish { id, is_committed: after_ms > 0, after_ms }).await?;
    sender.node.transactions.recovered.fetch_add(1, Ordering::Relaxed);
    Ok(())
}

async fn complete_commit(
    sender: &mut StepSender<'_>,
    shard: ShardId,
    id: TransactionId,
    commit: Commit,
) -> Result<(), Stop> {
    let mut steps = Vec::new();
    for participant in commit.participants.into_iter().map(ShardId) {
        // A shard is not dissolved before it has finished its transactions, because locked slots do not migrate.
        if !is_dissolved(sender.node, participant).await {
            steps.push((participant, Step::Finish { id, is_committed: true, after_ms: commit.time_ms }));
        }
    }
    let after_ms = latest_time(&sender.send_all(steps).await)?;
    sender.send(shard, Step::Forget { id, after_ms }).await.map(drop)
}

/// Whether a shard has certainly left the cluster. A topology that lacks the shard may only be stale.
async fn is_dissolved(node: &ProxyNode, shard: ShardId) -> bool {
    let topology = || node.control.cluster().and_then(|cluster| cluster.topology());
    let is_absent = || topology().is_some_and(|topology| topology.shard(shard).is_none());
    is_absent() && control::topology_read_barrier(&node.control, STEP_TIMEOUT).await && is_absent()
}
