//! The coordinator of a transaction: makes attempts until one succeeds, or the client must get an error.

use std::sync::atomic::Ordering;
use std::time::Duration;

use adapters::DOWN;
use bytes::Bytes;
use resp::Protocol;
use shard::{Operation, PubSubMessage, UNCERTAIN};
use tokio::time::Instant;

use super::attempt::{Attempt, RUN_TIME_MAX, UsedKeys};
use super::execute::Executor;
use super::script::Scripts;
use super::sender::StepSender;
use super::{Stop, blocking};
use crate::proxy::forward::Forwarder;
use crate::proxy::patience::Patience;
use crate::proxy::queue::{error, null_array};
use crate::proxy::watch::Watch;

/// How long a transaction may be silent before it loses its reservations, and before its locks are resolved without it.
/// A transaction that takes longer gets a longer lease for its next attempt.
const LEASE_MIN: Duration = Duration::from_millis(1500);
/// After this many conflicts, a transaction reserves all keys. That also stops expiry and scripts with undeclared keys.
const CONFLICTS_BEFORE_ALL_KEYS: u32 = 6;
/// A transaction gives up if it still meets conflicts after this time.
const CONFLICTS_TIME_MAX: Duration = Duration::from_secs(60);

const TOO_MANY_CONFLICTS: &str =
    "TRYAGAIN a transaction across shards has met conflicts for 60 seconds: nothing was changed";

/// What a client has sent.
pub(crate) enum Work<'a> {
    /// The RESP array of one command.
    Command(Bytes),
    /// The RESP arrays from MULTI to EXEC, and the watched keys.
    Multi(Bytes, Option<&'a mut Watch>),
}

/// How a transaction has ended.
pub(crate) enum Coordinated {
    /// With this reply.
    Reply(Bytes),
    /// With this error of the proxy, because a shard is unavailable.
    Failed(Bytes),
    /// Without an effect, because a shard has a member whose version knows no transactions.
    Unsupported,
}

/// Runs the transactions of one client.
pub(super) struct Coordinator<'a> {
    pub(super) sender: StepSender<'a>,
    pub(super) client: u64,
    tracks_reads: bool,
    /// The client does not wait for a shard without a leader.
    has_waited: bool,
    scripts: Scripts,
    published: Vec<PubSubMessage>,
    /// Whether the last attempt has used more than one shard.
    spans_shards: bool,
}

impl Forwarder {
    /// Runs a command or a MULTI as a transaction across shards.
    pub(crate) async fn coordinate(&mut self, mut work: Work<'_>) -> Coordinated {
        let (node, client_context, address) = (&*self.node, &self.client_context, &self.client.address);
        let mut coordinator = Coordinator {
            sender: StepSender { node, links: &mut self.links, client_context, address, timeout: self.timeout },
            client: self.client.id,
            tracks_reads: self.forward_queue.tracks_reads,
            has_waited: self.has_waited,
            scripts: Scripts::new(self.caller.clone()),
            published: Vec::new(),
            spans_shards: false,
        };
        let result = match (&mut work, &self.ending) {
            (Work::Command(raw), Some(ending)) => blocking::run(&mut coordinator, raw.clone(), ending.clone()).await,
            (work, _) => coordinator.run(work).await,
        };
        self.published.append(&mut coordinator.published);
        let spans_shards = coordinator.spans_shards;
        match result {
            Ok(reply) => {
                if let (Work::Command(raw), false) = (&work, spans_shards) {
                    self.links.spanning_scripts.remove(raw);
                }
                Coordinated::Reply(reply)
            }
            Err(Stop::Refused(reply)) => Coordinated::Reply(reply),
            Err(Stop::Unsupported) => Coordinated::Unsupported,
            Err(Stop::Unavailable(cause)) => Coordinated::Failed(cause.unwrap_or_else(|| error(DOWN))),
            Err(Stop::Conflict | Stop::NeedsAllKeys) => Coordinated::Reply(error(TOO_MANY_CONFLICTS)),
            Err(Stop::Uncertain) => {
                self.node.request_ids.uncertain.fetch_add(1, Ordering::Relaxed);
                Coordinated::Failed(error(UNCERTAIN))
            }
        }
    }
}

impl Coordinator<'_> {
    pub(super) fn protocol(&self) -> Protocol {
        self.sender.client_context.protocol
    }

    /// The client's command, in the form that a shard runs.
    pub(super) fn operation(&self, raw: Bytes) -> Operation {
        let (database, protocol) = (self.sender.client_context.database, self.protocol());
        Operation { database, protocol, is_in_script: false, is_trial: false, event: None, raw }
    }

    /// Makes attempts until one succeeds. If `work` is a blocking XREAD, replaces each `$` in it.
    pub(super) async fn run(&mut self, work: &mut Work<'_>) -> Result<Bytes, Stop> {
        let (node, began, timeout) = (self.sender.node, Instant::now(), self.sender.timeout);
        let (mut used, mut lease, mut conflicts) = (UsedKeys::default(), LEASE_MIN, 0);
        let (pauses, mut unavailable_for) = (Patience::new(timeout), Duration::ZERO);
        loop {
            let (result, run_time, progressed) = self.attempt(work, &mut used, lease, conflicts > 0).await;
            lease = lease.max((2 * run_time).min(RUN_TIME_MAX));
            match result {
                Ok(reply) => {
                    node.transactions.completed.fetch_add(1, Ordering::Relaxed);
                    return Ok(reply);
                }
                Err(Stop::NeedsAllKeys) => used.is_all = true,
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
        attempt.tracking_client = self.tracks_reads.then_some(self.client);
        let mut executor = Executor { attempt, scripts: &mut self.scripts, results: Vec::new() };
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
            (self.spans_shards, committing) = (executor.attempt.spans_shards(), Some(Instant::now()));
            executor.attempt.commit().await?;
            fixed.into_iter().for_each(|raw| *work = Work::Command(raw));
            Ok(reply)
        }
        .await;
        let Executor { attempt, results, .. } = executor;
        for mut script in results.into_iter().filter(|_| result.is_ok()) {
            script.report_denied();
            self.published.append(&mut script.published);
        }
        // A commit that fails for a conflict may have been too slow for its lease.
        let commit_time = committing.filter(|_| result == Err(Stop::Conflict)).map(|since| since.elapsed());
        let (run_time, progressed) = (attempt.run_time() + commit_time.unwrap_or_default(), attempt.progressed);
        attempt.end().await;
        (result, run_time, progressed)
    }
}
