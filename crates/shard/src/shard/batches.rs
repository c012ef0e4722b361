//! The way of a shard's batches between threads: from connections to the sealer, and of their replies back.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::LARGE_BYTES;
use super::evaluating::EvaluatedScript;
use super::open::PendingBatches;
use crate::entry::ALL_DATABASES;
use crate::inbox::{Delivery, Inbox};

/// The batches that have no replies yet.
pub struct Batches {
    pub(super) open: Mutex<PendingBatches>,
    /// Wakes the sealer.
    pub(crate) due: Notify,
    /// Wakes connections that found the open batch full.
    pub capacity_freed: Notify,
    /// How many databases the scripts of a batch may use.
    pub open_databases: AtomicU8,
    pub(super) evaluated_script: EvaluatedScript,
    wants_tick: AtomicBool,
    /// The `ordinal` (serial number) of the last batch that took effect.
    took_effect: AtomicU64,
    pub(super) inboxes: Arc<[Inbox]>,
}

impl Batches {
    pub(super) fn new(inboxes: Arc<[Inbox]>) -> Self {
        Self {
            open: Mutex::default(),
            due: Notify::new(),
            capacity_freed: Notify::new(),
            open_databases: AtomicU8::new(ALL_DATABASES),
            evaluated_script: EvaluatedScript::default(),
            wants_tick: AtomicBool::new(false),
            took_effect: AtomicU64::new(0),
            inboxes,
        }
    }

    /// Wakes the sealer if the open batch needs it.
    pub fn maybe_wake_sealer(&self) {
        let open = self.open.lock();
        // While nothing is in flight, the sealer rarely wakes up by itself. So wake it even while sealing is paused,
        // because it must be able to time the commands out.
        let is_due = open.is_due() || open.unanswered == 0 && !open.batch.is_empty();
        drop(open);
        if is_due {
            self.due.notify_one();
        }
    }

    /// Records that a batch takes effect. Stops the process if that is out of order.
    pub(super) fn record_effect(&self, ordinal: u64) {
        let last = self.took_effect.swap(ordinal, Ordering::Relaxed);
        assert!(last < ordinal, "batch {ordinal} takes effect behind batch {last}");
    }

    pub(super) fn record_applied(&self, term: u64, sequence: Option<u64>) {
        let mut open = self.open.lock();
        open.applied = (term, sequence);
        open.applied_ordinal = self.took_effect.load(Ordering::Relaxed);
    }

    /// The term and the sequence number of the last entry that apply accepted as in sequence.
    pub(crate) fn last_applied(&self) -> (u64, Option<u64>) {
        self.open.lock().applied
    }

    /// Whether a large entry is in flight.
    pub(crate) fn has_large_in_flight(&self) -> bool {
        self.open.lock().tickets.iter().any(|ticket| ticket.bytes.load(Ordering::Relaxed) >= LARGE_BYTES)
    }

    /// Whether no sealed batch is outstanding: each has its replies, or is held to be proposed again. Once true, this
    /// stays true while the shard is paused.
    pub(crate) fn is_all_answered(&self) -> bool {
        self.open.lock().unanswered == 0
    }

    pub(crate) fn deliver(&self, deliveries: impl IntoIterator<Item = Delivery>) {
        for (inbox, delivery) in self.inboxes.iter().zip(deliveries) {
            if !delivery.is_empty() {
                inbox.deliver(delivery);
            }
        }
    }

    pub(crate) fn io_threads(&self) -> usize {
        self.inboxes.len()
    }

    /// Proposes an entry without commands, unless other entries are in flight.
    pub fn propose_tick(&self) {
        self.wants_tick.store(true, Ordering::Relaxed);
        self.due.notify_one();
    }

    /// Whether [`Self::propose_tick`] was called since the last call.
    pub(crate) fn take_tick(&self) -> bool {
        // This runs for every batch, and a load is cheaper than a swap.
        self.wants_tick.load(Ordering::Relaxed) && self.wants_tick.swap(false, Ordering::Relaxed)
    }
}
