//! The state under the lock of the open batch: the batches of a shard that have no replies yet. Decides which batch is
//! sealed next.

use std::collections::VecDeque;
use std::sync::Arc;

use super::fault_timer::FaultTimer;
use super::{IN_FLIGHT_MAX, OutstandingBatch, SealContext};
use crate::batch::Batch;
use crate::blocked::BlockedId;
use crate::limits::flow_control::FlowControl;
use crate::op::BATCH_BYTES_MAX;

/// A batch with this many commands is large. A large batch does not wait for the replies to earlier batches, which may
/// need a network round trip.
pub(super) const LARGE_BATCH_COMMANDS: usize = 32;
/// A batch with this many bytes also counts as large, whatever its number of commands.
const LARGE_BATCH_BYTES: usize = 8 * 1024;
/// The size at which a batch counts as large if this replica is the only voter. Its disk does one sync at a time
/// anyway, so more entries would only cost more wake-ups.
const LARGE_BATCH_ALONE_BYTES: usize = BATCH_BYTES_MAX / 2;

/// The batches of a shard that have no replies yet: the open batch, the sealed batches, and the batches that are held
/// to be proposed again.
#[derive(Default)]
pub(super) struct PendingBatches {
    pub(super) batch: Batch,
    /// Blocked commands to retry. They join the next new batch, never one that is sealed again.
    pub(super) due_blocked: Vec<BlockedId>,
    pub(super) held: VecDeque<Batch>,
    /// Evictions, which are sealed before the open batch.
    pub(super) evictions: Option<Batch>,
    /// Steps of slot migrations, which are sealed in order before the open batch. If a step's `bool` is true, the open
    /// batch is sealed before that step.
    pub(super) steps: VecDeque<(Batch, bool)>,
    pub(super) tickets: VecDeque<Arc<OutstandingBatch>>,
    pub(super) in_flight: u32,
    /// How many entries may be in flight on top of [`IN_FLIGHT_MAX`].
    pub(super) extra_in_flight: u32,
    /// How many sealed batches are outstanding: they have no replies yet and are not held to be proposed again.
    pub(super) unanswered: u32,
    /// How many entries of this term are not yet rejected, applied or lost, even if their clients already got an error.
    /// While there are any, the next sequence number cannot be derived from the last applied entry.
    pub(super) undecided: u32,
    pub(super) leadership: u64,
    /// How many batches were sealed so far. Sealing a batch again does not count.
    pub(super) sealed: u64,
    pub(super) next_sequence: u64,
    /// The term and the sequence number of the last entry that apply accepted.
    pub(super) applied: (u64, Option<u64>),
    /// The ordinal of the last batch whose effects are visible.
    pub(super) applied_ordinal: u64,
    pub(super) last_now_ms: u64,
    /// The version of the node's subscriber counts that the replicated state will have once all sealed entries are
    /// applied; `None` if that is not certain.
    pub(super) subscribers_version: Option<u64>,
    pub(super) fault_timer: FaultTimer,
    pub(super) flow: FlowControl,
    pub(super) paused: bool,
    /// This replica is the only voter.
    pub(super) is_alone: bool,
    /// Raft rejected a batch. Nothing is proposed until the serving state changes or the sealer's timer fires.
    pub(super) is_rejected: bool,
    /// The last sealed batch is being evaluated. Its number of entries is not known yet.
    pub(super) is_evaluating: bool,
    /// A held batch waits for a roll call.
    pub(super) awaits_roll_call: bool,
    /// The clients of that roll call, until the sealer begins it.
    pub(super) roll: Vec<u64>,
    /// How many entries without clients may still go ahead of an open batch that needs evaluation.
    background_turns: u32,
}

impl PendingBatches {
    pub(super) fn is_due(&self) -> bool {
        if self.paused || self.is_rejected || self.is_evaluating || self.awaits_roll_call {
            return false;
        }
        if !self.held.is_empty() {
            return self.unanswered == 0 && self.undecided == 0;
        }
        if (self.evictions.is_some() || !self.steps.is_empty()) && self.has_window() {
            return true;
        }
        if self.flow.is_paused() {
            return false;
        }
        if self.batch.needs_evaluation() {
            return self.is_all_applied();
        }
        if self.batch.is_empty() && self.due_blocked.is_empty() {
            return false;
        }
        self.in_flight == 0 && self.unanswered == 0 || self.has_window() && self.is_batch_large()
    }

    /// Holds the batch that was to be sealed next, until these clients have answered a roll call.
    pub(super) fn hold_for_roll_call(&mut self, batch: Batch, clients: Vec<u64>) {
        self.held.push_front(batch);
        self.awaits_roll_call = true;
        self.roll = clients;
    }

    /// Whether another entry may be in flight.
    fn has_window(&self) -> bool {
        self.in_flight < IN_FLIGHT_MAX + self.extra_in_flight
    }

    fn is_all_applied(&self) -> bool {
        self.unanswered == 0 && self.undecided == 0
    }

    /// Counts an entry that is about to be proposed.
    pub(super) fn count_entry(&mut self) {
        self.next_sequence += 1;
        self.in_flight += 1;
        self.undecided += 1;
    }

    fn is_batch_large(&self) -> bool {
        match self.is_alone {
            true => self.batch.bytes() >= LARGE_BATCH_ALONE_BYTES,
            false => self.batch.commands() >= LARGE_BATCH_COMMANDS || self.batch.bytes() >= LARGE_BATCH_BYTES,
        }
    }

    pub(super) fn next_batch(&mut self, context: SealContext) -> Option<Batch> {
        if self.is_evaluating || self.awaits_roll_call {
            return None;
        }
        if self.held.is_empty() && self.batch.needs_evaluation() {
            return self.next_before_evaluation(context);
        }
        if self.is_due() {
            let first = self.held.pop_front().or_else(|| self.evictions.take()).or_else(|| self.next_step());
            return Some(first.unwrap_or_else(|| std::mem::take(&mut self.batch)));
        }
        if self.paused || !self.held.is_empty() {
            return None;
        }
        if context.is_expiry_behind && !self.is_rejected && self.has_window() && !self.flow.is_paused() {
            return Some(std::mem::take(&mut self.batch));
        }
        (context.tick && self.in_flight == 0).then(Batch::default)
    }

    /// The open batch needs a moment without entries in flight. So it takes turns with evictions, migration steps and
    /// expiry, and neither side starves.
    fn next_before_evaluation(&mut self, context: SealContext) -> Option<Batch> {
        if self.paused || self.is_rejected {
            return None;
        }
        if self.flow.is_paused() {
            return (context.tick && self.in_flight == 0).then(Batch::default);
        }
        if self.background_turns > 0 && self.has_window() {
            let step = || self.steps.pop_front_if(|(_, is_behind)| !*is_behind).map(|(step, _)| step);
            let background =
                self.evictions.take().or_else(step).or_else(|| context.is_expiry_behind.then(Batch::default));
            if background.is_some() {
                self.background_turns -= 1;
                return background;
            }
        }
        self.is_all_applied().then(|| {
            self.background_turns = IN_FLIGHT_MAX - 1;
            self.steps.iter_mut().for_each(|(_, is_behind)| *is_behind = false);
            std::mem::take(&mut self.batch)
        })
    }

    /// Takes the next queued step of a slot migration. Returns `None` if the open batch must be sealed first.
    fn next_step(&mut self) -> Option<Batch> {
        let (_, is_behind) = self.steps.front_mut()?;
        if std::mem::take(is_behind) && !self.batch.is_empty() {
            return None;
        }
        self.steps.pop_front().map(|(step, _)| step)
    }
}
