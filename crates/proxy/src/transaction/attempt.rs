//! One attempt of a transaction: reserves keys, runs commands in the workspaces of the leaders, and commits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use commands::Handler;
use control::ShardMap;
use resp::ArgumentRanges;
use shard::{KeySet, Operation, Precondition, TransactionId};
use slot::Slot;
use tokio::time::Instant;
use topology::ShardId;

use super::prediction::{Deferred, Expected};
use super::sender::{StepSender, count_of, is_status, latest_time};
use super::step::{AttemptId, Decision, RunReply, RunStep, Step, WATCH_FAILED};
use super::{BYTES_MAX, KEYS_MAX, RUN_TIME_MAX, Stop, TOO_MANY_BYTES, TOO_MANY_KEYS, TOO_SLOW, TrackingClient};
use crate::group::Handovers;
use crate::predictor::CallSite;
use crate::queue::null_array;

/// Time stands still in a workspace. So that all shards have about the same time, an attempt opens its workspaces within
/// this time, or starts again.
const OPEN_WITHIN: Duration = Duration::from_millis(100);
/// An attempt that is late for more shards than this opens all shards at the start of the next one.
const LATE_SHARDS_MAX: usize = 2;
const SAMPLED_KEYS_MAX: usize = 64;

/// The keys that the attempts of a transaction have used.
#[derive(Default)]
pub(super) struct UsedKeys {
    pub(super) named: BTreeSet<Bytes>,
    /// The next attempt works on all keys of all shards.
    pub(super) is_all: bool,
    /// The shards that an attempt has needed too late. The next attempts open them first.
    late_shards: BTreeSet<ShardId>,
    /// An attempt has mispredicted a reply, so the next ones predict none.
    pub(super) has_mispredicted: bool,
}

/// One attempt of a transaction.
pub(super) struct Attempt<'t, 'a> {
    pub(super) sender: &'t mut StepSender<'a>,
    pub(super) shard_map: ShardMap,
    pub(super) used: &'t mut UsedKeys,
    pub(super) tracking_client: Option<TrackingClient>,
    /// The watched keys of each shard, until they are checked.
    pub(super) watched: BTreeMap<ShardId, Vec<Precondition>>,
    /// Whether the transaction is refused if it adds data to a shard at its memory limit.
    pub(super) checks_memory: bool,
    /// Whether a command of the client may add data. RENAME and SMOVE only move data, although their parts add some.
    pub(super) adds_data: bool,
    /// The shards on which a command may serve a blocked client.
    pub(super) filled: BTreeSet<ShardId>,
    /// Set for a group.
    pub(super) handovers: Option<Handovers>,
    /// While hot keys are tracked: the first keys of the running client's commands.
    pub(super) sampled_keys: Option<BTreeSet<Bytes>>,
    /// Once the attempt is committed: its transaction and its shards, unless it has written nothing.
    pub(super) written: Option<(TransactionId, Vec<ShardId>)>,
    pub(super) deferred: Deferred,
    id: AttemptId,
    /// The time that the attempt proposes to each shard, in ms since 1970.
    time_ms: u64,
    /// The shards that hold anything for the attempt, each with its workspace if it has one.
    shards: BTreeMap<ShardId, Option<RunReply>>,
    began: Instant,
    /// When the attempt opened its first workspaces.
    opened: Instant,
    /// When a step last succeeded.
    pub(super) progressed: Instant,
}

impl<'t, 'a> Attempt<'t, 'a> {
    /// Creates an attempt that may be silent for `lease` without losing its reservations and locks.
    pub(super) fn new(
        sender: &'t mut StepSender<'a>,
        shard_map: ShardMap,
        used: &'t mut UsedKeys,
        lease: Duration,
    ) -> Self {
        let (control, now) = (&sender.node.control, Instant::now());
        let lease_ms = u64::try_from(lease.as_millis()).expect("a lease takes seconds");
        Self {
            id: AttemptId { number: control.random.next_u64(), lease_ms },
            time_ms: control.time_ms(),
            sender,
            shard_map,
            used,
            tracking_client: None,
            watched: BTreeMap::new(),
            checks_memory: true,
            adds_data: false,
            filled: BTreeSet::new(),
            handovers: None,
            sampled_keys: None,
            written: None,
            deferred: Deferred::default(),
            shards: BTreeMap::new(),
            began: now,
            opened: now,
            progressed: now,
        }
    }

    /// The shard that owns a key.
    pub(super) fn shard_of(&self, key: &[u8]) -> Result<ShardId, Stop> {
        self.shard_map.shard_of(Slot::of_key(key)).ok_or(Stop::Unavailable(None))
    }

    /// How long the attempt has worked, without its wait for reservations.
    pub(super) fn run_time(&self) -> Duration {
        self.progressed.saturating_duration_since(self.began)
    }

    /// The latest time at which a shard runs the attempt's commands, in ms since 1970.
    pub(super) fn latest_time_ms(&self) -> u64 {
        self.shards.values().flatten().map(|workspace| workspace.time_ms).max().unwrap_or_default()
    }

    /// Whether the attempt has used more than one shard.
    pub(super) fn spans_shards(&self) -> bool {
        self.shards.len() > 1
    }

    /// Records a key, which a later attempt reserves.
    pub(super) fn record_key(&mut self, key: &[u8]) -> Result<(), Stop> {
        if !self.used.is_all && !self.used.named.contains(key) {
            self.used.named.insert(Bytes::copy_from_slice(key));
        }
        if let Some(sampled) = self.sampled_keys.as_mut().filter(|sampled| sampled.len() < SAMPLED_KEYS_MAX) {
            sampled.insert(Bytes::copy_from_slice(key));
        }
        if self.used.named.len() > KEYS_MAX { Err(Stop::refused(TOO_MANY_KEYS)) } else { Ok(()) }
    }

    /// Reserves the keys that earlier attempts have used. Takes the shards in the order of their ids, so that no two
    /// transactions wait for each other.
    pub(super) async fn reserve(&mut self) -> Result<(), Stop> {
        let mut by_shard = BTreeMap::<ShardId, KeySet>::new();
        if self.used.is_all {
            by_shard.extend(self.shard_map.shards().into_iter().map(|shard| (shard, KeySet::All)));
        }
        for key in &self.used.named {
            by_shard.entry(self.shard_of(key)?).or_default().insert(Some(key));
        }
        for (shard, keys) in by_shard {
            self.shards.insert(shard, None);
            while count_of(&self.sender.send(shard, Step::Reserve(self.id, keys.clone())).await?) != Some(1) {
                (self.began, self.progressed) = (Instant::now(), Instant::now());
            }
        }
        (self.began, self.progressed) = (Instant::now(), Instant::now());
        self.time_ms = self.sender.node.control.time_ms();
        Ok(())
    }

    /// Gives the attempt a workspace with all keys on every shard.
    pub(super) async fn open_all_keys(&mut self) -> Result<(), Stop> {
        self.run_on(self.shard_map.shards().into_iter().map(|shard| (shard, Vec::new())).collect()).await?;
        // A slot that is passing between two shards is in no workspace.
        let served: usize = self.shards.values().flatten().map(|workspace| workspace.slot_count).sum();
        let assigned = Slot::all().filter(|slot| self.shard_map.shard_of(*slot).is_some()).count();
        if served == assigned { Ok(()) } else { Err(Stop::Unavailable(None)) }
    }

    /// Runs commands, those of different shards at the same time. Returns their replies in the same order.
    pub(super) async fn run(&mut self, operations: Vec<(ShardId, Operation)>) -> Result<Vec<Bytes>, Stop> {
        let (mut by_shard, mut order) = (BTreeMap::<ShardId, Vec<Operation>>::new(), Vec::new());
        for (shard, operation) in operations {
            self.record_keys_of(shard, &operation)?;
            by_shard.entry(shard).or_default().push(operation);
            order.push(shard);
        }
        let mut replies = self.run_on(by_shard).await?;
        let next_reply = |shard| replies.get_mut(&shard).and_then(Iterator::next).ok_or(Stop::Unavailable(None));
        order.into_iter().map(next_reply).collect()
    }

    /// Runs commands that no client has sent in this form, and that fail only for lack of resources. An error ends the
    /// transaction, so that it is not taken for a missing key, and leaves no half of a change.
    pub(super) async fn run_or_stop(&mut self, operations: Vec<(ShardId, Operation)>) -> Result<Vec<Bytes>, Stop> {
        self.run(operations).await?.into_iter().map(Stop::at_error).collect()
    }

    pub(super) async fn run_one(&mut self, shard: ShardId, operation: Operation) -> Result<Bytes, Stop> {
        Ok(self.run(vec![(shard, operation)]).await?.pop().expect("each command has a reply"))
    }

    /// Runs a script's command, or defers it and returns its predicted reply.
    pub(super) async fn run_or_predict(
        &mut self,
        shard: ShardId,
        operation: Operation,
        site: CallSite,
    ) -> Result<Bytes, Stop> {
        let predictor = &self.sender.node.transactions.predictor;
        if let Some(reply) = predictor.predict(site).filter(|_| !self.used.has_mispredicted) {
            self.defer(shard, operation, Expected::Reply(site, reply.clone())).await?;
            return Ok(reply);
        }
        self.run_one(shard, operation).await.inspect(|reply| predictor.observe(site, reply))
    }

    /// Lets a command run with the next message to its shard.
    pub(super) async fn defer(&mut self, shard: ShardId, operation: Operation, expected: Expected) -> Result<(), Stop> {
        self.record_keys_of(shard, &operation)?;
        self.deferred.push(shard, operation, expected);
        if self.deferred.is_full() { self.flush().await } else { Ok(()) }
    }

    /// Runs the deferred commands, and checks the watched keys.
    pub(super) async fn flush(&mut self) -> Result<(), Stop> {
        let by_shard: BTreeMap<_, _> = self.deferred.shards().map(|shard| (shard, Vec::new())).collect();
        if by_shard.is_empty() && self.watched.is_empty() { Ok(()) } else { self.run_on(by_shard).await.map(drop) }
    }

    fn record_keys_of(&mut self, shard: ShardId, operation: &Operation) -> Result<(), Stop> {
        let mut ranges = ArgumentRanges::default();
        let Some((spec, arguments)) = operation.parse(&mut ranges) else { return Ok(()) };
        let keys = || spec.keys(arguments).into_iter().flatten().filter_map(|position| arguments.get(position));
        let clients = &self.sender.node.clients;
        match (self.tracking_client, spec.handler) {
            // Track the keys BEFORE they are read, so that no later change is missed.
            (Some(client), Handler::Read(_)) if client.tracks_reads => clients.track_reads(client.id, &mut keys()),
            // The session has invalidated only the keys that a script declares.
            (Some(client), Handler::Write(_)) if operation.is_in_script => {
                clients.invalidate_writes(client.id, &mut keys());
            }
            _ => (),
        }
        if commands::may_serve_blocked(spec) {
            self.filled.insert(shard);
        }
        if let Some(handovers) = &mut self.handovers {
            let key_count = keys().count();
            keys().for_each(|key| handovers.record(spec, key, key_count));
        }
        keys().try_for_each(|key| self.record_key(key))
    }

    /// Sends each shard its commands, after its deferred ones. Also checks the watched keys, if that has not happened yet.
    async fn run_on(
        &mut self,
        mut by_shard: BTreeMap<ShardId, Vec<Operation>>,
    ) -> Result<BTreeMap<ShardId, std::vec::IntoIter<Bytes>>, Stop> {
        if self.run_time() > RUN_TIME_MAX {
            return Err(Stop::refused(TOO_SLOW));
        }
        for shard in self.watched.keys() {
            by_shard.entry(*shard).or_default();
        }
        self.open_in_time(&mut by_shard)?;
        let mut steps = Vec::new();
        let mut expectations = Vec::new();
        for (shard, asked) in by_shard {
            let (mut operations, expected) = self.deferred.take(shard);
            operations.extend(asked);
            expectations.push(expected);
            let begin_ms = self.shards.entry(shard).or_default().is_none().then_some(self.time_ms);
            let (has_all_keys, watched) = (self.used.is_all, self.watched.remove(&shard).unwrap_or_default());
            steps.push((shard, Step::Run(self.id, Box::new(RunStep { begin_ms, has_all_keys, watched, operations }))));
        }
        let mut replies = BTreeMap::new();
        for ((shard, answer), expected) in self.sender.send_all(steps).await.into_iter().zip(expectations) {
            let answer = answer?;
            if is_status(&answer, WATCH_FAILED) {
                return Err(Stop::Refused(null_array(self.sender.client_context.protocol)));
            }
            let (workspace, of_shard) = RunReply::parse(&answer).ok_or(Stop::Unavailable(None))?;
            self.shards.insert(shard, Some(workspace));
            let mut of_shard = of_shard.into_iter();
            self.deferred.confirm(&self.sender.node.transactions.predictor, expected, &mut of_shard)?;
            replies.insert(shard, of_shard);
        }
        self.progressed = Instant::now();
        let write_bytes: usize = self.shards.values().flatten().map(|workspace| workspace.write_bytes).sum();
        if write_bytes > BYTES_MAX { Err(Stop::refused(TOO_MANY_BYTES)) } else { Ok(replies) }
    }

    /// Adds to the attempt's first steps the shards that it is known to need. Later, checks that no new shard is late.
    fn open_in_time(&mut self, by_shard: &mut BTreeMap<ShardId, Vec<Operation>>) -> Result<(), Stop> {
        let late = &mut self.used.late_shards;
        if self.shards.values().all(Option::is_none) {
            self.opened = Instant::now();
            let is_needed = |shard: &ShardId| late.contains(shard) || late.len() > LATE_SHARDS_MAX;
            let needed = self.shard_map.shards().into_iter().filter(is_needed).chain(self.shards.keys().copied());
            for shard in needed.filter(|_| !by_shard.is_empty()).collect::<Vec<_>>() {
                by_shard.entry(shard).or_default();
            }
        } else if self.opened.elapsed() > OPEN_WITHIN
            && let Some(new) = by_shard.keys().find(|shard| !matches!(self.shards.get(shard), Some(Some(_))))
        {
            late.insert(*new);
            return Err(Stop::LateShard);
        }
        Ok(())
    }

    /// Checks that all keys are still as the attempt has read them.
    pub(super) async fn validate(&mut self, is_last: bool) -> Result<(), Stop> {
        self.flush().await?;
        let step = |(shard, workspace): (&ShardId, &Option<RunReply>)| match workspace {
            Some(_) => Some((*shard, Step::Validate { attempt: self.id, is_last })),
            None => is_last.then_some((*shard, Step::End)),
        };
        let steps: Vec<_> = self.shards.iter().filter_map(step).collect();
        if is_last {
            self.shards.clear();
        }
        latest_time(&self.sender.send_all(steps).await).map(drop)
    }

    /// Makes the attempt take effect. If it has written nothing, validates it.
    pub(super) async fn commit(&mut self) -> Result<(), Stop> {
        self.flush().await?;
        let workspaces = || self.shards.iter().filter_map(|(shard, workspace)| Some((*shard, (*workspace)?)));
        // The deciding shard logs its writes once, and the others twice.
        let writers = workspaces().filter(|(_, workspace)| workspace.needs_entry);
        let Some((deciding, _)) = writers.max_by_key(|(_, workspace)| workspace.write_bytes) else {
            return self.validate(true).await;
        };
        let participants: Vec<ShardId> =
            workspaces().map(|(shard, _)| shard).filter(|shard| *shard != deciding).collect();
        let node = self.sender.node;
        let mut lease = node.request_ids.lease(deciding, self.sender.timeout);
        let id = TransactionId { deciding_shard: deciding.0, request: lease.id };
        let (attempt, checks_memory) = (self.id, self.checks_memory && self.adds_data);

        self.shards.retain(|shard, _| !participants.contains(shard));
        let prepares = participants.iter().map(|shard| (*shard, Step::Prepare { attempt, id, checks_memory }));
        let prepared = self.sender.send_all(prepares).await;
        let decided = match latest_time(&prepared) {
            Err(stop) => Err(stop),
            Ok(prepared_ms) => {
                let (finished, finished_ms) = node.transactions.take_finished(deciding.0);
                let participants = participants.iter().map(|shard| shard.0).collect();
                let decision = Box::new(Decision { participants, finished, after_ms: prepared_ms.max(finished_ms) });
                self.shards.remove(&deciding);
                let commit = Step::Commit { attempt, id, checks_memory, decision };
                let answer = self.sender.send_commit(deciding, commit, &mut lease).await;
                answer.and_then(|reply| count_of(&reply).ok_or(Stop::Uncertain))
            }
        };
        drop(lease);
        if decided != Err(Stop::Uncertain) {
            let may_be_locked = prepared.iter().filter(|(_, answer)| match answer {
                Err(Stop::Conflict) => false,
                // FINISH would wait for the script that has kept the shard from preparing.
                Err(Stop::Refused(error)) => !error.starts_with(b"-BUSY "),
                _ => true,
            });
            self.finish(id, may_be_locked.map(|(shard, _)| *shard).collect(), decided.as_ref().ok().copied()).await;
        }
        decided?;
        self.written = Some((id, [&participants[..], &[deciding]].concat()));
        Ok(())
    }

    /// Tells the participants the outcome. `committed_ms` is the time of the commit, if there is one. A participant that
    /// does not get the outcome asks for it.
    async fn finish(&mut self, id: TransactionId, participants: Vec<ShardId>, committed_ms: Option<u64>) {
        let (is_committed, after_ms) = (committed_ms.is_some(), committed_ms.unwrap_or_default());
        let steps = participants.iter().map(|shard| (*shard, Step::Finish { id, is_committed, after_ms }));
        if let Ok(finished_ms) = latest_time(&self.sender.send_all(steps).await)
            && is_committed
            && !participants.is_empty()
        {
            self.sender.node.transactions.record_finished(id, finished_ms);
        }
    }

    /// Frees the reservations and the workspaces that are left.
    pub(super) async fn end(self) {
        // If a step is lost, the reservation ends with its lease.
        drop(self.sender.send_all(self.shards.into_keys().map(|shard| (shard, Step::End))).await);
    }
}
