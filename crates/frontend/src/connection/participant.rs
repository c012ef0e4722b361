//! Runs the steps of transactions across shards (`proxy/transaction/step.rs`) on a backend connection. The connection
//! keeps the reservation and the workspace of one attempt at a time.

mod runner;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keyspace::Semantics;
use platform::DynStream;
use platform::tasks::{self, LocalFuture};
use proxy::transaction::step::{AttemptId, RunReply, RunStep, Step, UNSUPPORTED, WATCH_FAILED};
use resp::{ArgumentRanges, Reply};
use shard::{
    Admission, BUSY, CORRECTIONS_FORMAT, Claim, ClaimState, Data, KeyRefusal, KeySet, LOCKED, LogStep, MISCONF, Marker,
    MemoryReservation, NODE_OOM, Part, PlaceInLine, Replica, RequestState, Shard, TRANSACTIONS_FORMAT, TransactionId,
    TransitClaim, WaiterClaim, Workspace,
};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::{Connection, SHARD_TIMEOUT};
use crate::replication::good_replicas::GoodReplicas;
use crate::service::Service;
use crate::session::{is_behind_script, is_busy_for_long, too_few_replicas};
use runner::Runner;

/// A reservation that is not granted within this time is answered, so that the coordinator shows that it still lives.
const RESERVE_FOR: Duration = Duration::from_millis(400);
/// A shard accepts the time that a coordinator proposes, if its own clock is at most this far ahead.
const TIME_BEHIND_MAX_MS: u64 = 25;
/// How long a woken client stays first in its line, unless its transaction ends sooner.
const FIRST_IN_LINE_FOR: Duration = Duration::from_secs(1);
const SCRIPT_POLL_EVERY: Duration = Duration::from_millis(5);
/// A workspace may grow by this much without any headroom, so that scripts with `allow-oom` can run.
const GROWTH_BYTES_MIN: u64 = 1 << 20;

/// What a backend connection holds for a transaction.
#[derive(Default)]
pub(super) struct Participation {
    attempt: u64,
    reservation: Option<Claim>,
    /// With a reservation of all keys: the time at which the log clock stands.
    stopped_clock_ms: Option<u64>,
    workspace: Option<Workspace>,
    replies: Option<TransitClaim>,
    /// Dropping this gives up the place of a woken client in its line.
    first_in_line: Option<oneshot::Sender<()>>,
}

/// Why a step has failed.
enum Failure {
    Conflict,
    /// This replica does not serve the keys now.
    NotHere,
    /// A status for the coordinator.
    Status(&'static str),
    /// An error for the client.
    Error(&'static str),
}

impl From<KeyRefusal> for Failure {
    fn from(refusal: KeyRefusal) -> Self {
        match refusal {
            KeyRefusal::Conflict => Self::Conflict,
            KeyRefusal::NotServed => Self::NotHere,
            KeyRefusal::NoMemory => Self::Error(NODE_OOM),
            KeyRefusal::LoadsTooLong => Self::Error(shard::LoadTimedOut::ERROR),
        }
    }
}

type Outcome = Result<(), Failure>;

impl Connection {
    /// Runs a step, and writes its reply. `false`: the connection has to close.
    pub(super) async fn run_step(&mut self, step: Step, stream: &mut DynStream) -> bool {
        let (node, replica) = (Arc::clone(&self.io.node), Arc::clone(&self.session.replica));
        let outcome = match step {
            Step::Reserve(attempt, keys) => self.reserve(attempt, keys, &replica.shard).await,
            Step::Run(attempt, run) => self.run_in_workspace(attempt, *run, &replica).await,
            Step::Validate { attempt, is_last } => self.validate(attempt, is_last, &replica).await,
            Step::Prepare { attempt, id, checks_memory } => {
                let step = |part| LogStep::Prepare { id, timeout_ms: attempt.lease_ms, part };
                self.log_workspace(attempt, checks_memory, 0, step).await
            }
            Step::Commit { attempt, id, checks_memory, decision } => {
                let (after_ms, participants, finished) = (decision.after_ms, decision.participants, decision.finished);
                let step = |part| LogStep::Commit { id, participants, finished, part };
                self.log_workspace(attempt, checks_memory, after_ms, step).await
            }
            Step::End => {
                self.participation = None;
                self.exchange.reply.integer(0);
                Ok(())
            }
            Step::Finish { id, is_committed, after_ms } => {
                self.log(&LogStep::Finish { id, is_committed }, after_ms).await
            }
            Step::Forget { id, after_ms } => self.log(&LogStep::Forget(vec![id]), after_ms).await,
            Step::Decide(id) => decide(&node, &replica, id, &mut self.exchange.reply).await,
            Step::CacheScript(body) => self.log(&LogStep::CacheScript(body), 0).await,
            Step::FindScript { hash, wants_body } => {
                find_script(&replica.shard, &hash, wants_body, &mut self.exchange.reply).await
            }
            Step::Functions(known_version) => {
                write_functions(&replica.shard, known_version, &mut self.exchange.reply).await
            }
            Step::Await { database, keys, raw } => return self.await_keys(database, keys, &raw, stream).await,
            Step::WaitedKeys { keys, age_ms } => {
                write_waited(&replica.shard, keys, Duration::from_millis(age_ms), &mut self.exchange.reply);
                Ok(())
            }
            Step::CheckPermission(raw) => return self.check_permission(&raw),
            Step::AwaitWoken => {
                self.await_woken().await;
                self.exchange.reply.integer(0);
                Ok(())
            }
        };
        if let Err(failure) = outcome {
            let reply = &mut self.exchange.reply;
            match failure {
                Failure::Conflict => reply.null(),
                Failure::NotHere => Marker::NotRun(b"").write(reply),
                Failure::Status(status) => reply.simple(status),
                Failure::Error(why) => reply.error(why),
            }
            self.participation = None;
        }
        true
    }

    /// The state of an attempt, whose lease starts again. The state of any other attempt is dropped.
    fn participation(&mut self, attempt: AttemptId) -> &mut Participation {
        self.participation.take_if(|known| known.attempt != attempt.number);
        let new = || Box::new(Participation { attempt: attempt.number, ..Participation::default() });
        let known = self.participation.get_or_insert_with(new);
        known.reservation.iter().for_each(|claim| claim.renew(Duration::from_millis(attempt.lease_ms)));
        known
    }

    async fn reserve(&mut self, attempt: AttemptId, keys: KeySet, shard: &Shard) -> Outcome {
        let (node, is_all, until) = (Arc::clone(&self.io.node), keys == KeySet::All, Instant::now() + RESERVE_FOR);
        let (lease, known) = (Duration::from_millis(attempt.lease_ms), self.participation(attempt));
        let claim =
            known.reservation.get_or_insert_with(|| shard.transactions.lock_queue.queue_reservation(keys, lease));
        let is_granted = loop {
            match claim.wait().await {
                ClaimState::Granted => break true,
                ClaimState::Waiting(lock_age) if is_in_doubt(&node, lock_age) => return Err(Failure::Error(LOCKED)),
                ClaimState::Waiting(_) if Instant::now() >= until => break false,
                ClaimState::Waiting(_) => (),
            }
        };
        if is_granted {
            shard.drain_writes().await;
            known.stopped_clock_ms = is_all.then(|| shard.stop_clock(node.control.time_ms()));
        }
        self.exchange.reply.integer(i64::from(is_granted));
        Ok(())
    }

    async fn run_in_workspace(&mut self, attempt: AttemptId, run: RunStep, replica: &Replica) -> Outcome {
        let (node, shard) = (Arc::clone(&self.io.node), &replica.shard);
        let control = &node.control;
        let touches = !self.session.context.is_no_touch();
        let known = self.participation(attempt);
        // Release the lock BEFORE the commands run: they may take long, and use only the copies.
        let workspace = {
            let data = shard.data.read_unless_script().await.ok_or(Failure::NotHere)?;
            let mut workspace = match run.begin_ms {
                Some(proposed_ms) => {
                    let now_ms = control.time_ms();
                    let time_ms = proposed_ms.clamp(now_ms.saturating_sub(TIME_BEHIND_MAX_MS), now_ms);
                    let (time_ms, seed) = (known.stopped_clock_ms.unwrap_or(time_ms), control.random.next_u64());
                    let semantics =
                        if shard.formats.allows(CORRECTIONS_FORMAT) { Semantics::V3 } else { Semantics::V2 };
                    match run.has_all_keys {
                        true => Workspace::with_all_keys(&data, time_ms, seed, semantics)?,
                        false => Workspace::new(&data, time_ms, seed, semantics),
                    }
                }
                // Without a workspace, the earlier steps have run on another leader or connection.
                None => known.workspace.take().ok_or(Failure::NotHere)?,
            };
            workspace.working_bytes_max = shard.limits.working_bytes_max();
            workspace.follower_load_bytes_max = shard.limits.headroom.follower_load_bytes_max();
            workspace.timely_load_bytes_max = node.stats.tiering.transaction_load_bytes_max();
            open_keys(&mut workspace, shard, &data, &run, touches)?;
            workspace
        };
        let count = run.operations.len();
        let Runner { workspace, replies, claim, .. } =
            Runner::new(&node, shard, workspace, run.operations).run(&node).await?;
        let (time_ms, needs_entry) = (workspace.time_ms(), workspace.needs_entry());
        // Wait now, while the transaction has no locks on other shards.
        if needs_entry && is_behind_script(&node, replica) {
            await_script_end(&node, replica).await?;
        }
        let state =
            RunReply { time_ms, needs_entry, write_bytes: workspace.write_bytes(), slot_count: workspace.slot_count() };
        known.workspace = Some(workspace);
        claim.keep_larger(&mut known.replies);
        state.write(count, replies.as_bytes(), &mut self.exchange.reply);
        Ok(())
    }

    async fn validate(&mut self, attempt: AttemptId, is_last: bool, replica: &Replica) -> Outcome {
        // Confirm the leadership BEFORE the keys are checked: another leader may have changed them.
        let control = &self.io.node.control;
        let barrier =
            || replica.confirm_reading(async |leader, group| control::ask_read_index(control, leader, group).await);
        let is_current = control.holds_lease(replica) && !replica.may_trail_followers();
        if !is_current && timeout(SHARD_TIMEOUT, barrier()).await != Ok(true) {
            return Err(Failure::NotHere);
        }
        let workspace = self.participation(attempt).workspace.as_ref().ok_or(Failure::NotHere)?;
        if !workspace.part().is_valid(&*replica.shard.data.read_unless_script().await.ok_or(Failure::NotHere)?) {
            return Err(Failure::Conflict);
        }
        self.participation.take_if(|_| is_last);
        self.exchange.reply.integer(replica.shard.applied.clock_ms().cast_signed());
        Ok(())
    }

    /// Logs the attempt's workspace as PREPARE or COMMIT.
    async fn log_workspace(
        &mut self,
        attempt: AttemptId,
        checks_memory: bool,
        after_ms: u64,
        step: impl FnOnce(Part) -> LogStep,
    ) -> Outcome {
        let (node, replica) = (Arc::clone(&self.io.node), Arc::clone(&self.session.replica));
        let Participation { reservation, workspace, .. } = std::mem::take(self.participation(attempt));
        self.participation = None;
        let workspace = workspace.ok_or(Failure::NotHere)?;
        check_indexes(&workspace, &replica.shard).await?;
        let grown_bytes = workspace.grown_bytes();
        let (bytes, part, shard) = (workspace.write_bytes(), workspace.into_part(), &replica.shard);
        let _memory = admit(&node, &replica, &part, bytes, grown_bytes, checks_memory).await?;
        // Reserve the keys until apply has locked them, so that no command is sealed behind the step.
        let (lease, keys) = (Duration::from_millis(attempt.lease_ms), part.keys());
        let _reserved =
            shard.transactions.lock_queue.try_reserve(keys, lease, reservation.as_ref()).ok_or(Failure::Conflict)?;
        if shard.held_slots.is_any() && part.uses_slot(|slot| shard.held_slots.holds(slot)) {
            return Err(Failure::NotHere);
        }
        self.log(&step(part), after_ms).await
    }

    /// Proposes a step, and waits for its reply.
    async fn log(&mut self, step: &LogStep, after_ms: u64) -> Outcome {
        let replica = Arc::clone(&self.session.replica);
        check_format(&self.io.node, &replica).await?;
        replica.shard.batches.stage_step(step, after_ms, &mut self.exchange.staged);
        self.await_replies().await;
        Ok(())
    }

    /// Checks a blocking command against this node's users. `false`: it is no command, so the connection has to close.
    fn check_permission(&mut self, raw: &[u8]) -> bool {
        let mut ranges = ArgumentRanges::default();
        let Some(spec) = resp::parse_stored(raw, &mut ranges).ok().and_then(|words| commands::resolve(words).ok())
        else {
            return false;
        };
        match self.session.revoked(spec, raw) {
            Some(error) => self.exchange.reply.error(&error),
            None => self.exchange.reply.integer(0),
        }
        true
    }

    /// Waits until a blocking command could get a reply from one of its keys. `false`: the coordinator has stopped
    /// waiting.
    async fn await_keys(&mut self, database: u8, keys: Vec<Bytes>, raw: &[u8], stream: &mut DynStream) -> bool {
        let (shard, mailbox) = (Arc::clone(&self.session.replica.shard), std::rc::Rc::clone(&self.mailbox));
        let mut ranges = ArgumentRanges::default();
        let Ok(arguments) = resp::parse_stored(raw, &mut ranges) else { return false };
        let Some(spec) = commands::resolve(arguments).ok().filter(|spec| spec.waits.is_some()) else { return false };
        // Without memory for the wait, the coordinator polls.
        let Some(_claim) = WaiterClaim::new(&self.io.node.stats.memory, arguments) else { return false };
        let wait =
            |key| -> LocalFuture<'_, PlaceInLine> { Box::pin(shard.until_servable(database, key, (spec, arguments))) };
        let mut waits: Vec<_> = keys.into_iter().map(wait).collect();
        let woken = mailbox.unless_closed(async {
            tokio::select! {
                biased;
                place = tasks::next(&mut waits) => Some(place),
                _ = self.read_some(stream) => None,
            }
        });
        let Some(Some(place)) = woken.await else { return false };
        let (first_in_line, ended) = oneshot::channel::<()>();
        drop(tasks::spawn(async move {
            drop(timeout(FIRST_IN_LINE_FOR, ended).await);
            drop(place);
        }));
        self.participation.get_or_insert_default().first_in_line = Some(first_in_line);
        self.exchange.reply.integer(0);
        true
    }
}

/// Whether a lock of this age has waited for its decision as long as a client waits for a shard.
pub(super) fn is_in_doubt(node: &Service, lock_age: Duration) -> bool {
    !lock_age.is_zero() && lock_age > Duration::from_millis(node.config.current().proxy_timeout_ms).max(SHARD_TIMEOUT)
}

/// Waits until the slow script that the shard evaluates now has ended, or has exceeded `busy-reply-threshold`.
async fn await_script_end(node: &Service, replica: &Replica) -> Outcome {
    let Some(first) = replica.shard.batches.evaluated_script() else { return Ok(()) };
    while replica.shard.batches.evaluated_script().is_some_and(|script| Arc::ptr_eq(&script, &first)) {
        if is_busy_for_long(node, replica) {
            return Err(Failure::Error(BUSY));
        }
        sleep(SCRIPT_POLL_EVERY).await;
    }
    Ok(())
}

/// Checks the watched keys of a step, and copies them and the keys of its commands into the workspace.
fn open_keys(workspace: &mut Workspace, shard: &Shard, data: &Data, run: &RunStep, touches: bool) -> Outcome {
    for watched in &run.watched {
        workspace.open_key(data, watched.database, &watched.key)?;
        if !workspace.is_unchanged(data, watched) {
            return Err(Failure::Status(WATCH_FAILED));
        }
    }
    let mut ranges = ArgumentRanges::default();
    for operation in &run.operations {
        let command = operation.parse(&mut ranges).ok_or(Failure::Status(UNSUPPORTED))?;
        workspace.open_keys_of(data, operation.database, command, touches)?;
        if !shard.limits.admits_moved_hashes(data, operation.database, command.0, command.1) {
            return Err(Failure::Error(NODE_OOM));
        }
    }
    Ok(())
}

/// Checks that the shard's group may write the steps of transactions.
async fn check_format(node: &Service, replica: &Replica) -> Outcome {
    let is_allowed = || replica.shard.formats.allows(TRANSACTIONS_FORMAT);
    if !is_allowed() {
        control::agree_on_formats(&node.control, replica).await;
    }
    if is_allowed() { Ok(()) } else { Err(Failure::Status(UNSUPPORTED)) }
}

/// Checks that the voters have the memory to index the writes of a workspace.
async fn check_indexes(workspace: &Workspace, shard: &Shard) -> Outcome {
    let free_bytes = shard.limits.headroom.share_bytes().max(GROWTH_BYTES_MIN);
    if shard.limits.headroom.index_bytes_max(workspace.write_bytes()) <= free_bytes || !workspace.part().adds_data() {
        return Ok(());
    }
    let data = shard.data.read_unless_script().await.ok_or(Failure::NotHere)?;
    if workspace.outgrows_indexes(&data, free_bytes) { Err(Failure::Error(NODE_OOM)) } else { Ok(()) }
}

/// Checks the writes of a part against `min-replicas-to-write`, the disk and the memory, and reserves their memory.
async fn admit(
    node: &Service,
    replica: &Arc<Replica>,
    part: &Part,
    bytes: usize,
    grown_bytes: u64,
    checks_memory: bool,
) -> Result<MemoryReservation, Failure> {
    let shard = &replica.shard;
    let mut reserved = MemoryReservation::with_growth(grown_bytes.saturating_sub(bytes as u64));
    match node.good_replicas(replica) {
        GoodReplicas::TooFew if bytes > 0 => return Err(Failure::Error(too_few_replicas(true))),
        GoodReplicas::Undecided if bytes > 0 => return Err(Failure::NotHere),
        _ => (),
    }
    if !(checks_memory && part.adds_data()) {
        return if grown_bytes <= shard.limits.headroom.script_growth_bytes() {
            Ok(reserved)
        } else {
            Err(Failure::Error(NODE_OOM))
        };
    }
    if !shard.limits.disk.has_space(bytes) {
        return Err(Failure::Error(MISCONF));
    }
    let admission = match reserved.ask(shard, bytes) {
        Admission::Soon => {
            reserved.wait(shard, bytes, &node.clock, || node.control.holds_lease(replica), || false).await
        }
        admission => Ok(admission),
    };
    match admission {
        Ok(Admission::Yes) => Ok(reserved),
        Ok(Admission::No) => Err(Failure::Error(reserved.refusal())),
        Ok(Admission::Soon) | Err(_) => Err(Failure::NotHere),
    }
}

/// Closes the request that would commit a transaction, and writes the time of the commit, or 0 if there is none.
async fn decide(node: &Service, replica: &Replica, id: TransactionId, reply: &mut Reply) -> Outcome {
    check_format(node, replica).await?;
    match timeout(SHARD_TIMEOUT, replica.shard.close_request(id.request)).await {
        Ok(RequestState::Closed(_) | RequestState::Forgotten) => (),
        Ok(RequestState::Open) | Err(_) => return Err(Failure::NotHere),
    }
    let data = replica.shard.data.read_unless_script().await.ok_or(Failure::NotHere)?;
    reply.integer(data.transactions.commits().get(&id).map_or(0, |commit| commit.time_ms.max(1).cast_signed()));
    Ok(())
}

/// Writes the keys for which a client has been blocked for at least `age`.
fn write_waited(shard: &Shard, mut keys: Vec<Bytes>, age: Duration, reply: &mut Reply) {
    let blocked_by = Instant::now().checked_sub(age);
    keys.retain(|key| blocked_by.is_some_and(|blocked_by| shard.blocked.has_waiter(key, blocked_by)));
    reply.array(keys.len());
    keys.iter().for_each(|key| reply.bulk(key));
}

async fn find_script(shard: &Shard, hash: &[u8], wants_body: bool, reply: &mut Reply) -> Outcome {
    let data = shard.data.read_unless_script().await.ok_or(Failure::NotHere)?;
    match shard::parse_hash(hash).and_then(|hash| data.scripts.table.get(&hash)) {
        Some(body) => reply.bulk(if wants_body { &body[..] } else { b"" }),
        None => reply.integer(0),
    }
    Ok(())
}

async fn write_functions(shard: &Shard, known_version: Option<u64>, reply: &mut Reply) -> Outcome {
    let data = shard.data.read_unless_script().await.ok_or(Failure::NotHere)?;
    let functions = &data.scripts.functions;
    if known_version == Some(functions.version) {
        reply.integer(0);
    } else {
        reply.array(2);
        reply.bulk_integer(functions.version.cast_signed());
        reply.bulk(&functions.payload);
    }
    Ok(())
}
