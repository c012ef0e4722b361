//! Drives slot migrations. The leader of each shard proposes the outcomes of the shard's migrations to its log. The
//! leader of the source also copies the keys.
//!
//! The source's leader takes three steps:
//!
//! 1. It freezes the data and sends the keys of the slots. Then it freezes the data again and sends what has changed,
//!    and repeats this until few changes are left. It also sends the scripts that clients have loaded.
//! 2. It closes the slots with an entry in the source's log. Commands on these slots now wait.
//! 3. It sends the last changes. The topology then assigns the slots to the target.
//!
//! All durable state of a migration is in the logs and the topology. A new leader of the source starts the copy again.
//! If the slots are already closed, the new leader first has them reopened: it reports the migration as interrupted,
//! and the migration restarts. The topology decides which outcome applies. A new leader also copies nothing if the
//! source's log already has the outcome, even if its own topology still shows the migration as running.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use platform::tasks;
use raft::{Class, Clock, Group, GroupId, Transport};
use shard::{
    Chunk, Export, FrozenKeys, ImportHead, KeysImport, MigrationOutcome, Replica, SLOT_MIGRATION_FORMAT, SlotAssignment,
};
use tokio::sync::mpsc;
use tokio::time::Instant;
use topology::{Change, MigrationPhase, MigrationResult, ShardId, SlotMigration, Standing, Topology};

use super::throttle::CopyThrottle;
use super::{POLL_EVERY, Reconciler, report_changes};
use crate::migration::requests::import_keys;
use crate::migration::scripts;
use crate::migration::scripts::load_scripts;
use crate::peer::addresses::peer;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::extra_time_for;
use crate::propagation::topology_changes::change_topology;
use crate::upgrade::negotiation;

/// A proposal that is not applied after this time may be lost, and is repeated.
const PROPOSE_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The delay before the migration outcomes that a shard has applied are reported to the topology, so that one topology
/// change covers several.
const SETTLE_AFTER: Duration = Duration::from_millis(500);
/// The size of one chunk of migrating keys. Applying a chunk takes a few ms.
const CHUNK_BYTES: usize = 256 << 10;
/// The most copy rounds before the slots are closed to commands, however fast their keys change.
const ROUNDS_MAX: usize = 20;
/// A copy round that is shorter than this leaves so few changes that the slots can be closed to commands.
const SHORT_ROUND: Duration = Duration::from_millis(20);
/// If the slots have at most this many keys, they are closed to commands after the first copy round.
const FEW_KEYS: usize = 200;
/// How long the target may be silent before the migration is undone.
const SILENT_MAX: Duration = Duration::from_secs(30);
/// How long the slots may stay closed to commands before the migration is interrupted.
const CLOSED_MAX: Duration = Duration::from_secs(2);
/// How long a migration waits for a new target shard to get its replicas.
const REPLICATED_WITHIN: Duration = Duration::from_secs(15);
/// How long the target may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);
/// The pause before another attempt.
const AGAIN_AFTER: Duration = Duration::from_millis(10);

/// Why a migration stops.
enum StopReason {
    /// The migration is undone, for this reason.
    Undone(String),
    /// The migration restarts.
    Interrupted,
}

/// The migrations that a task on this node is driving, by migration number.
type DrivenMigrations = Rc<RefCell<BTreeSet<u64>>>;

/// Drives the shard's migrations while this replica leads. Runs as long as the replica is open.
pub(super) async fn reconcile_migrations(reconciler: Reconciler, shard: ShardId, replica: Arc<Replica>, group: Group) {
    let cluster = reconciler.cluster();
    let (mut route_changes, mut status) = (cluster.watch_routes(), group.status());
    let driven = DrivenMigrations::default();
    // The Raft term and the fence version of the last proposal.
    let (mut proposed, mut again_at) = ((0, 0), Instant::now());
    loop {
        let is_open = tokio::select! {
            biased;
            changed = route_changes.changed() => changed.is_ok(),
            changed = status.changed() => changed.is_ok(),
            () = tokio::time::sleep(POLL_EVERY) => true,
        };
        if !is_open || status.borrow_and_update().stopped.is_some() {
            return;
        }
        let Some(topology) = cluster.topology().filter(|_| replica.leads()) else { continue };
        let Some(lost) = lost_outcomes(&replica, &topology, shard) else { continue };
        if topology.migrations_of(shard).next().is_none() && lost.is_empty() {
            continue;
        }
        let term = replica.leading_term.load(Ordering::Acquire);
        // The shard may have left the topology while the other shard of a migration still has to apply the outcome.
        let Some(mut desired) = slots_of(&topology, shard) else { continue };
        desired.migrations.extend(lost);
        // Wait for the routes, which redirect clients and lag slightly behind the topology.
        let is_shown = cluster.routes().view().is_some_and(|view| view.version() >= desired.version);
        let is_due = proposed != (term, desired.version) || Instant::now() >= again_at;
        if is_shown && is_due && is_behind(&replica, desired.version) && may_write(&reconciler, &replica).await {
            replica.shard.batches.propose_slots(&desired, reconciler.node.clock.monotonic_ns());
            (proposed, again_at) = ((term, desired.version), Instant::now() + PROPOSE_AGAIN_AFTER);
        }
        let can_go = |known: &&Arc<SlotMigration>| known.is_running() || known.phase == MigrationPhase::Gathering;
        let leaving = topology.migrations_of(shard).filter(|known| known.source.shard == shard).filter(can_go);
        for known in leaving {
            if driven.borrow_mut().insert(known.number) {
                let drive = MigrationDriver {
                    reconciler: reconciler.clone(),
                    replica: Arc::clone(&replica),
                    known: Arc::clone(known),
                    term,
                    driven: Rc::clone(&driven),
                };
                tasks::spawn(drive.run());
            }
        }
    }
}

/// Reports to the topology the migrations whose outcome the shard's log has applied. Runs as long as the replica is
/// open.
pub(super) async fn settle_migrations(reconciler: Reconciler, shard: ShardId, replica: Arc<Replica>) {
    let cluster = reconciler.cluster();
    let mut route_changes = cluster.watch_routes();
    while cluster.replica(shard).is_some_and(|current| Arc::ptr_eq(&current, &replica)) {
        let topology = cluster.topology().filter(|_| replica.leads());
        let ended = topology.iter().flat_map(|topology| topology.migrations_of(shard));
        let unsettled: Vec<_> = ended.filter(|known| known.is_unsettled_at(shard)).collect();
        if unsettled.is_empty() {
            drop(tokio::time::timeout(POLL_EVERY, route_changes.changed()).await);
            continue;
        }
        tokio::time::sleep(SETTLE_AFTER).await;
        // A drain ends when its last migration is settled, and the shard may then be dissolved. Until the replies in
        // the shard's table are freed, a proxy may still need them.
        let is_drained = |topology: &Arc<Topology>| {
            topology.is_draining(cluster.me()) && topology.shard(shard).is_some_and(topology::Shard::is_vacant)
        };
        if topology.as_ref().is_some_and(is_drained) && replica.shard.reply_table_usage().1 > 0 {
            continue;
        }
        let version = replica.shard.applied.summary().fence.version().unwrap_or(0);
        let settled = unsettled.iter().filter(|known| known.phase_version <= version);
        let numbers: Vec<u64> = settled.map(|known| known.number).collect();
        if !numbers.is_empty() {
            report_changes(&reconciler.node, vec![Change::MigrationsSettled { shard, numbers }]).await;
        }
    }
}

/// Builds the fence and the migration outcomes that a shard's log must contain. `None` if the topology no longer has
/// the shard.
pub(super) fn slots_of(topology: &Topology, shard: ShardId) -> Option<SlotAssignment> {
    let fence = topology.shard(shard)?.fence();
    let outcome = |known: &Arc<SlotMigration>| match known.phase {
        MigrationPhase::Announced | MigrationPhase::Gathering => None,
        MigrationPhase::Running => Some((known.number, MigrationOutcome::Runs)),
        MigrationPhase::Moved => Some((known.number, MigrationOutcome::Moved)),
        MigrationPhase::Undone { .. } => Some((known.number, MigrationOutcome::Undone)),
    };
    let migrations = topology.migrations_of(shard).filter_map(outcome).collect();
    Some(SlotAssignment { version: fence.version, slots: fence.slots, migrations })
}

/// The outcomes of the migrations that a recovered metadata group has lost, if the shard has yet to take that group's
/// first fence. `None` while the data is locked.
pub(super) fn lost_outcomes(
    replica: &Replica,
    topology: &Topology,
    shard: ShardId,
) -> Option<Vec<(u64, MigrationOutcome)>> {
    let recovery = topology
        .recoveries()
        .find(|(group, recovery)| *group == topology::Group::Meta && is_behind(replica, recovery.version));
    let Some((_, recovery)) = recovery else { return Some(Vec::new()) };
    let mut outcomes = forgotten_outcomes(&*replica.shard.data.try_read()?, topology, shard);
    outcomes.retain(|(number, _)| *number < recovery.version);
    Some(outcomes)
}

/// The outcomes of the migrations that the copy takes part in, and that the topology no longer lists.
pub(super) fn forgotten_outcomes(
    data: &shard::Data,
    topology: &Topology,
    shard: ShardId,
) -> Vec<(u64, MigrationOutcome)> {
    let owned = topology.shard(shard).map(|known| known.slots.clone()).unwrap_or_default();
    let mut outcomes = data.migrations.outcomes_by_owner(&owned);
    outcomes.retain(|(number, _)| topology.migrations_of(shard).all(|known| known.number != *number));
    outcomes
}

fn is_behind(replica: &Replica, version: u64) -> bool {
    replica.shard.applied.summary().fence.version().is_some_and(|known| known < version)
}

/// Whether all members of the shard read the entry format for slot migrations.
pub(super) async fn may_write(reconciler: &Reconciler, replica: &Replica) -> bool {
    let is_agreed = || replica.shard.formats.allows(SLOT_MIGRATION_FORMAT);
    if !is_agreed() {
        negotiation::agree_now(&reconciler.node, replica).await;
    }
    is_agreed()
}

/// Drives one migration, on the leader of its source shard.
struct MigrationDriver {
    reconciler: Reconciler,
    replica: Arc<Replica>,
    known: Arc<SlotMigration>,
    term: u64,
    driven: DrivenMigrations,
}

impl Drop for MigrationDriver {
    fn drop(&mut self) {
        self.driven.borrow_mut().remove(&self.known.number);
    }
}

/// The progress of the copy.
struct CopyProgress {
    next_chunk: u64,
    /// The frozen keys of the previous copy round. The next round sends only what has changed since.
    earlier: Option<FrozenKeys>,
    pace: CopyThrottle,
    /// The loaded scripts of the previous copy round.
    scripts: BTreeSet<Bytes>,
}

impl MigrationDriver {
    /// Drives the migration until it has ended, or another replica leads.
    async fn run(self) {
        if self.known.phase == MigrationPhase::Gathering {
            return self.start().await;
        }
        let ending = tokio::select! {
            biased;
            () = self.until_over() => return,
            done = self.migrate() => match done {
                Ok(()) => MigrationResult::Moved(self.known.number),
                Err(StopReason::Undone(reason)) => MigrationResult::Undone(reason),
                Err(StopReason::Interrupted) => MigrationResult::Interrupted(self.known.number),
            },
        };
        if let MigrationResult::Undone(reason) = &ending {
            tracing::warn!(slots = %self.known.slots, reason, "slots were not moved");
        }
        let end = Change::EndMigration { id: self.known.id, ending, at_ms: self.reconciler.node.clock.wall_ms() };
        let ended = async {
            // While the metadata group has no majority, closed slots stay closed.
            while !matches!(change_topology(&self.reconciler.node, vec![end.clone()]).await, Ok(Ok(_))) {
                tokio::time::sleep(AGAIN_AFTER).await;
            }
        };
        tokio::select! {
            biased;
            () = ended => (),
            () = self.until_over() => (),
        }
    }

    /// Starts a migration that is still gathering handed-off slots. Waits until no other manual migration runs from
    /// this source to this target.
    async fn start(&self) {
        let cluster = self.reconciler.cluster();
        let mut route_changes = cluster.watch_routes();
        loop {
            let Some(topology) = cluster.topology().filter(|_| self.replica.leads()) else { return };
            if !topology
                .migrations()
                .iter()
                .any(|known| known.id == self.known.id && known.phase == MigrationPhase::Gathering)
            {
                return;
            }
            let is_before = |known: &Arc<SlotMigration>| {
                known.manual && known.is_running() && known.target.shard == self.known.target.shard
            };
            if !topology.migrations_of(self.known.source.shard).any(is_before) {
                report_changes(&self.reconciler.node, vec![Change::StartMigration(self.known.id)]).await;
            }
            drop(tokio::time::timeout(POLL_EVERY, route_changes.changed()).await);
        }
    }

    /// Waits until this replica does not lead any more, or the topology says that the migration has ended.
    async fn until_over(&self) {
        let cluster = self.reconciler.cluster();
        let (mut route_changes, mut status) = (cluster.watch_routes(), self.replica.watch_status());
        loop {
            let leads = self.replica.leads() && self.replica.leading_term.load(Ordering::Acquire) == self.term;
            let is_it = |known: &Arc<SlotMigration>| known.number == self.known.number && known.is_running();
            if !leads || cluster.topology().is_some_and(|topology| !topology.migrations().iter().any(is_it)) {
                return;
            }
            tokio::select! {
                changed = route_changes.changed() => if changed.is_err() { return },
                changed = status.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Copies the keys, closes the slots to commands, and sends the remaining changes. The topology can then give the
    /// slots to the target.
    async fn migrate(&self) -> Result<(), StopReason> {
        let (shard, number, slots) = (&self.replica.shard, self.known.number, &self.known.slots);
        // This node's topology may be stale, so the shard's log decides. If the migration has already ended, the
        // topology ignores the interruption.
        if !self.may_begin_copy().await {
            return Err(StopReason::Interrupted);
        }
        self.until_replicated().await;
        if !may_write(&self.reconciler, &self.replica).await {
            return Err(StopReason::Undone("not all nodes run a version that can move slots".to_owned()));
        }
        let pace = CopyThrottle::new(Instant::now(), self.reconciler.node.resources.stats.commands());
        let mut copy = CopyProgress { next_chunk: 0, earlier: None, pace, scripts: BTreeSet::new() };
        // Run at least one round: slots must not be closed for a target that is gone or lacks capacity.
        for _ in 0..ROUNDS_MAX {
            let began = Instant::now();
            self.send_round(&mut copy, false, SILENT_MAX).await?;
            // Do this after every round: SCRIPT LOAD on the proxy port does not reach a shard without slots.
            self.send_scripts(&mut copy.scripts).await;
            if began.elapsed() < SHORT_ROUND || self.key_count() <= FEW_KEYS {
                break;
            }
            copy.pace.next_round();
        }
        // Do not close the slots while the metadata group has no majority: only that group can end the migration.
        while self.reconciler.cluster().meta().is_none_or(|meta| meta.is_cut_off()) {
            tokio::time::sleep(AGAIN_AFTER).await;
        }
        let closing = shard.begin_closing(slots);
        let closed = tokio::time::timeout(CLOSED_MAX, closing.close(number, &self.reconciler.node.clock)).await;
        drop(closing);
        closed.map_err(|_| StopReason::Interrupted)?;
        self.send_round(&mut copy, true, CLOSED_MAX).await.map_err(|_| StopReason::Interrupted)
    }

    /// Whether the shard's log allows a new copy of the keys.
    async fn may_begin_copy(&self) -> bool {
        self.replica.shard.data.read().await.may_begin_copy(self.known.number)
    }

    /// If the target has no slots yet, waits until the target has its voters.
    async fn until_replicated(&self) {
        let is_replicated = |topology: &Topology| {
            let Some(target) = topology.shard(self.known.target.shard) else { return true };
            let voters = target.replicas.iter().filter(|replica| replica.wanted == Standing::Voter);
            let enough = usize::from(topology.replication_factor()).min(topology.nodes().len());
            !target.is_vacant()
                || voters.clone().all(|replica| replica.is == Standing::Voter) && voters.count() + 1 >= enough
        };
        let mut route_changes = self.reconciler.cluster().watch_routes();
        let waiting = async {
            while !self.reconciler.cluster().topology().is_some_and(|topology| is_replicated(&topology)) {
                // This fails only if the node has shut down.
                drop(route_changes.changed().await);
            }
        };
        if tokio::time::timeout(REPLICATED_WITHIN, waiting).await.is_err() {
            tracing::warn!(shard = %self.known.target.shard, "slots move to a shard with fewer replicas than it should have");
        }
    }

    fn key_count(&self) -> usize {
        self.replica.shard.data.try_read().map_or(usize::MAX, |data| data.keys_of(&self.known.slots))
    }

    /// Runs one copy round: sends everything that has changed since the previous round. `silent_max` is how long the
    /// target may take for one chunk.
    async fn send_round(&self, copy: &mut CopyProgress, is_last: bool, silent_max: Duration) -> Result<(), StopReason> {
        let now = loop {
            match self.replica.shard.freeze() {
                Some(now) => break now,
                None => drop(self.replica.shard.data.read().await),
            }
        };
        let export = Export::new(self.known.slots.clone(), copy.earlier.replace(now.clone()), now.clone());
        let mut chunks = self.read(export)?;
        let mut next = chunks.recv().await.transpose()?;
        if next.is_none() && (is_last || copy.next_chunk == 0) {
            next = Some(Chunk::default());
        }
        while let Some(chunk) = next {
            next = chunks.recv().await.transpose()?;
            let head = ImportHead {
                number: self.known.number,
                term: self.term,
                chunk: copy.next_chunk,
                clock_ms: now.clock_ms(),
                is_last: is_last && next.is_none(),
                slots: self.known.slots.clone(),
            };
            let (bytes, sent) = (chunk.bytes.len(), Instant::now());
            self.send(KeysImport::new(head, chunk), silent_max).await?;
            copy.next_chunk += 1;
            if !is_last {
                self.pause(&mut copy.pace, bytes, sent, next.is_some()).await;
            }
        }
        Ok(())
    }

    /// Pauses after a chunk of `bytes`, as long as the migration's throttle settings require. `has_more_chunks` is
    /// false for the last chunk of a round.
    async fn pause(&self, pace: &mut CopyThrottle, bytes: usize, sent: Instant, has_more_chunks: bool) {
        let (node, settings) = (&self.reconciler.node, self.reconciler.node.config.current());
        // Do not slow down a manual migration, because a client may be waiting for the slot.
        let percent = if has_more_chunks && !self.known.manual { settings.cluster_move_busy_percent } else { 100 };
        let for_clients = pace.pause(percent, sent, Instant::now(), node.resources.stats.commands());
        let start = Instant::now();
        loop {
            // Under a low limit the pause takes hours, and the operator may raise the limit meanwhile.
            let for_limit = match node.config.current().cluster_move_bytes_per_second {
                0 => Duration::ZERO,
                per_second => Duration::from_secs_f64(bytes as f64 / per_second as f64),
            };
            let remaining = for_clients.max(for_limit).saturating_sub(start.elapsed());
            if remaining.is_zero() {
                return;
            }
            tokio::time::sleep(remaining.min(POLL_EVERY)).await;
        }
    }

    /// Reads the keys on a background thread, so that clients are not delayed.
    fn read(&self, mut export: Export) -> Result<mpsc::Receiver<Result<Chunk, StopReason>>, StopReason> {
        let (sender, chunks) = mpsc::channel(1);
        let memory = Arc::clone(&self.reconciler.node.resources.stats.memory);
        let reading = async move {
            while let Some(chunk) = export.next_chunk(CHUNK_BYTES, memory.free_bytes()).transpose() {
                if sender.send(chunk.map_err(|why| StopReason::Undone(why.to_string()))).await.is_err() {
                    return;
                }
                tokio::task::yield_now().await;
            }
        };
        let given = self.reconciler.node.resources.workers.reclaim.submit(Box::new(move || Box::pin(reading)));
        given.map_err(|why| StopReason::Undone(why.to_string()))?;
        Ok(chunks)
    }

    /// Sends a chunk until the target's log has it.
    async fn send(&self, import: KeysImport, silent_max: Duration) -> Result<(), StopReason> {
        let (chunk, group) = (import.head.chunk, GroupId(self.known.target.shard.0));
        let bytes = Bytes::from(import.encode());
        let until = Instant::now() + silent_max + extra_time_for(bytes.len());
        let request = Request::Import(group, bytes);
        loop {
            match self.ask_target(&request).await {
                Some(Answer::Index(next)) if next > chunk => return Ok(()),
                Some(Answer::Refused(why)) => {
                    return Err(StopReason::Undone(format!("the new master refuses the keys: {why}")));
                }
                _ if Instant::now() >= until => {
                    return Err(StopReason::Undone("the new master does not answer".to_owned()));
                }
                _ => tokio::time::sleep(AGAIN_AFTER).await,
            }
        }
    }

    /// Sends the scripts of SCRIPT LOAD to the target, except those in `earlier`, and updates `earlier`. Gives up at the
    /// first chunk that the target does not take.
    async fn send_scripts(&self, earlier: &mut BTreeSet<Bytes>) {
        let loaded: BTreeSet<Bytes> = self.replica.shard.data.read().await.scripts.table.loaded().cloned().collect();
        let (mut left, group) = (loaded.difference(earlier).cloned().collect(), GroupId(self.known.target.shard.0));
        *earlier = loaded;
        while let Some(chunk) = scripts::next_chunk(&mut left) {
            let (request, until) = (Request::LoadScripts(group, chunk), Instant::now() + ANSWER_WITHIN);
            loop {
                match self.ask_target(&request).await {
                    Some(Answer::Accepted(_)) => break,
                    Some(Answer::NotNow) | None if Instant::now() < until => tokio::time::sleep(AGAIN_AFTER).await,
                    answer => return tracing::warn!(?answer, "the new master of the slots lacks loaded scripts"),
                }
            }
        }
    }

    /// Sends keys or scripts to the leader of the target, which may be this node.
    async fn ask_target(&self, request: &Request) -> Option<Answer> {
        let cluster = self.reconciler.cluster();
        let leader = cluster.routes().view()?.leader(self.known.target.shard)?.node;
        if leader == cluster.me() {
            return match request {
                Request::Import(group, keys) => Some(import_keys(&self.reconciler.node, *group, keys).await),
                Request::LoadScripts(group, chunk) => {
                    Some(load_scripts(&self.reconciler.node, *group, chunk.clone()).await)
                }
                _ => unreachable!("a migration sends only keys and scripts"),
            };
        }
        let to = peer(leader, &cluster.topology()?.node(leader)?.endpoint);
        let message = request.encode();
        let within = ANSWER_WITHIN + extra_time_for(message.len());
        let answer = self.reconciler.transport.request(&to, Class::Log, message.into(), within).await.ok()?;
        Answer::decode(&answer)
    }
}
