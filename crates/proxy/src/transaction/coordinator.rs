//! The coordinator of a transaction: makes attempts until one succeeds, or the client must get an error.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use resp::Protocol;
use shard::{Caller, HUNG_UP, Operation, TransactionId};
use tokio::time::Instant;
use topology::ShardId;

use super::attempt::{Attempt, UsedKeys};
use super::execute::{Executed, Executor};
use super::script::Scripts;
use super::sender::StepSender;
use super::step::Step;
use super::{RUN_TIME_MAX, Stop, TrackingClient, Work};
use crate::encoded::each;
use crate::node::ProxyNode;
use crate::patience::Patience;
use crate::permission;
use crate::queue::null_array;

/// How long a transaction may be silent before it loses its reservations, and before its locks are resolved without it.
/// A transaction that takes longer gets a longer lease for its next attempt.
const LEASE_MIN: Duration = Duration::from_millis(1500);
/// After this many conflicts, a transaction reserves all keys. That also stops expiry and scripts with undeclared keys.
const CONFLICTS_BEFORE_ALL_KEYS: u32 = 6;
/// A transaction gives up if it still meets conflicts after this time.
const CONFLICTS_TIME_MAX: Duration = Duration::from_secs(60);

/// Runs the transactions of one client.
pub(crate) struct Coordinator<'a> {
    pub(super) sender: StepSender<'a>,
    pub(super) client: u64,
    pub(crate) tracking_client: Option<TrackingClient>,
    /// The client does not wait for a shard without a leader.
    pub(crate) has_waited: bool,
    /// The work is a blocking command that must not take an element for a client that has left.
    pub(crate) pops: bool,
    scripts: Scripts,
    /// What the last successful attempt has run.
    pub(crate) executed: Executed,
    /// Its transaction and its shards, unless it has written nothing.
    pub(crate) written: Option<(TransactionId, Vec<ShardId>)>,
    /// Whether the last attempt has used more than one shard.
    pub(crate) spans_shards: bool,
    /// The shards on which the committed attempt may have woken a blocked client.
    filled: BTreeSet<ShardId>,
}

impl<'a> Coordinator<'a> {
    /// `caller` is the user of the client's scripts, if that user is restricted.
    pub(crate) fn new(sender: StepSender<'a>, client: u64, caller: Caller) -> Self {
        Self {
            sender,
            client,
            tracking_client: None,
            has_waited: false,
            pops: false,
            scripts: Scripts::new(client, caller),
            executed: Executed::default(),
            written: None,
            spans_shards: false,
            filled: BTreeSet::new(),
        }
    }

    pub(super) fn protocol(&self) -> Protocol {
        self.sender.client_context.protocol
    }

    /// The client's command, in the form that a shard runs.
    pub(super) fn operation(&self, raw: Bytes) -> Operation {
        let (database, protocol) = (self.sender.client_context.database, self.protocol());
        Operation { database, protocol, is_in_script: false, is_trial: false, event: None, raw }
    }

    /// Makes attempts until one succeeds. If `work` is a blocking XREAD, replaces each `$` in it.
    pub(crate) async fn run(&mut self, work: &mut Work<'_>) -> Result<Bytes, Stop> {
        let (node, began, timeout) = (self.sender.node, Instant::now(), self.sender.timeout);
        let (mut used, mut lease, mut conflicts) = (UsedKeys::default(), LEASE_MIN, 0);
        let (pauses, mut unavailable_for) = (Patience::new(timeout), Duration::ZERO);
        loop {
            let (result, run_time, progressed) = self.attempt(work, &mut used, lease, conflicts > 0).await;
            lease = lease.max((2 * run_time).min(RUN_TIME_MAX));
            match result {
                Ok(reply) => {
                    let count = if let Work::Group(_) = work { each(&reply).count() } else { 1 };
                    node.transactions.completed.fetch_add(count as u64, Ordering::Relaxed);
                    return Ok(reply);
                }
                Err(Stop::NeedsAllKeys) => used.is_all = true,
                Err(Stop::Mispredicted) => {
                    node.transactions.mispredictions.fetch_add(1, Ordering::Relaxed);
                    used.has_mispredicted = true;
                }
                Err(Stop::LateShard | Stop::NeedsMemory | Stop::Paused) => (),
                Err(Stop::Conflict) if began.elapsed() < CONFLICTS_TIME_MAX => {
                    node.transactions.conflicts.fetch_add(1, Ordering::Relaxed);
                    conflicts += 1;
                    used.is_all |= conflicts >= CONFLICTS_BEFORE_ALL_KEYS;
                }
                Err(Stop::Unavailable(_)) if !self.has_waited && unavailable_for + progressed.elapsed() < timeout => {
                    pauses.pause(node.control.watch_leaders()).await;
                    unavailable_for += progressed.elapsed();
                }
                Err(stop) => return Err(stop),
            }
        }
    }

    /// Waits until the blocked clients that the transaction has woken are served. A caller that was blocked itself must
    /// leave its line first, because the clients behind it cannot be served until then.
    pub(crate) async fn await_woken(&mut self) {
        let steps = std::mem::take(&mut self.filled).into_iter().map(|shard| (shard, Step::AwaitWoken));
        // The transaction is committed whatever the answers are.
        drop(self.sender.send_all(steps).await);
    }

    /// Makes one attempt. Also returns how long it has run, and when a step last succeeded.
    async fn attempt(
        &mut self,
        work: &mut Work<'_>,
        used: &mut UsedKeys,
        lease: Duration,
        reserves: bool,
    ) -> (Result<Bytes, Stop>, Duration, Instant) {
        let (template, began) = (self.operation(Bytes::new()), Instant::now());
        let Some(shard_map) = self.sender.node.control.shard_map().filter(|map| !map.shards().is_empty()) else {
            return (Err(Stop::Unavailable(None)), Duration::ZERO, began);
        };
        let mut attempt = Attempt::new(&mut self.sender, shard_map, used, lease);
        attempt.tracking_client = self.tracking_client;
        let mut executor = Executor { attempt, scripts: &mut self.scripts, executed: Executed::default() };
        let mut committing = None;
        let result = async {
            if let Work::Multi(_, Some(watch)) = work {
                watch.follow(&executor.attempt.shard_map);
                if watch.is_lost {
                    return Ok(null_array(template.protocol));
                }
                executor.attempt.watched = watch.by_shard();
                watch.key_names().try_for_each(|key| executor.attempt.record_key(key))?;
            }
            let (reply, fixed) = executor.run(work, &template, reserves).await?;
            if self.pops && executor.attempt.sender.node.clients.is_gone(self.client) {
                return Err(Stop::refused(HUNG_UP));
            }
            check_permissions(executor.attempt.sender.node, self.client, template.database, work)?;
            (self.spans_shards, committing) = (executor.attempt.spans_shards(), Some(Instant::now()));
            executor.attempt.commit().await?;
            self.filled = std::mem::take(&mut executor.attempt.filled);
            fixed.into_iter().for_each(|raw| *work = Work::Command(raw));
            Ok(reply)
        }
        .await;
        let Executor { mut attempt, executed, scripts } = executor;
        let cache_changes = std::mem::take(&mut scripts.cache_changes);
        let result = match result {
            Ok(reply) => {
                self.executed = executed;
                self.written = attempt.written.take();
                Ok(cache_changes.apply(&mut attempt, reply).await)
            }
            // The script might not have got this far with the real replies.
            Err(Stop::Refused(_)) if attempt.deferred.has_unconfirmed() => Err(Stop::Mispredicted),
            stopped => stopped,
        };
        // A commit that fails for a conflict may have been too slow for its lease.
        let commit_time = committing.filter(|_| result == Err(Stop::Conflict)).map(|since| since.elapsed());
        let (run_time, progressed) = (attempt.run_time() + commit_time.unwrap_or_default(), attempt.progressed);
        attempt.end().await;
        (result, run_time, progressed)
    }
}

/// Stops an attempt if one of its clients may no longer run its commands.
fn check_permissions(node: &ProxyNode, client: u64, database: u8, work: &Work<'_>) -> Result<(), Stop> {
    let check = |client, database, raw: &Bytes| {
        permission::refusal(node, client, database, raw).map_or(Ok(()), |refusal| Err(Stop::Killed(client, refusal)))
    };
    match work {
        Work::Command(raw) | Work::Multi(raw, _) => check(client, database, raw),
        Work::Group(members) => {
            members.iter().try_for_each(|member| check(member.client, member.operation.database, &member.operation.raw))
        }
    }
}
