//! Counts the commands that apply or evaluation runs for a client of this node, and what else a replica does.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use commands::{Flags, Handler, Spec};
use keyspace::Context;
use raft::{Clock, DynClock};
use resp::Arguments;

use crate::stats::{ExecutedCommand, Stats, Tally};

/// The statistics of one replica.
pub struct ShardStats {
    /// Those of the whole node.
    pub(crate) node: Arc<Stats>,
    /// The statistics of the commands that apply runs. Only one thread at a time writes them.
    pub(crate) tally: Arc<Tally>,
    /// How often an element was popped for a blocked client that had disconnected before its command was applied.
    pub popped_for_nobody: AtomicU64,
    /// How many entries this replica has sealed.
    pub entries: AtomicU64,
    /// How many commands were in the entries that this replica has sealed.
    pub commands: AtomicU64,
    /// Expired keys that apply has removed.
    pub expired: AtomicU64,
    /// Expired hash fields that apply has removed.
    pub expired_fields: AtomicU64,
    /// How many objects wait to be freed by the background thread: large values, and the keys of flushed databases.
    pub freeing: AtomicU64,
    /// How many values and keys the background thread has freed.
    pub freed: AtomicU64,
}

impl ShardStats {
    pub(super) fn new(node: Arc<Stats>) -> Self {
        Self {
            tally: node.tally(),
            node,
            popped_for_nobody: AtomicU64::new(0),
            entries: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            expired: AtomicU64::new(0),
            expired_fields: AtomicU64::new(0),
            freeing: AtomicU64::new(0),
            freed: AtomicU64::new(0),
        }
    }

    pub(super) fn reset(&self) {
        for counter in [&self.expired, &self.expired_fields, &self.freed, &self.popped_for_nobody] {
            counter.store(0, Ordering::Relaxed);
        }
    }

    /// Reads the clock, if this run of a command is timed.
    #[inline]
    pub(crate) fn start_timing(&self, spec: &Spec, clock: &DynClock) -> Option<u64> {
        let is_timed =
            !spec.flags.contains(Flags::INTERNAL) && self.node.times(&self.tally, commands::row_number(spec));
        is_timed.then(|| clock.monotonic_ns())
    }

    #[inline]
    pub(crate) fn count_command(
        &self,
        (spec, arguments): (&Spec, Arguments<'_>),
        reply: &[u8],
        client: u64,
        start_ns: Option<u64>,
        clock: &DynClock,
    ) {
        if spec.flags.contains(Flags::INTERNAL) {
            return;
        }
        let nanoseconds = start_ns.map(|start| clock.monotonic_ns().saturating_sub(start));
        let ran = ExecutedCommand { position: commands::row_number(spec), spec, arguments, nanoseconds, reply, client };
        self.node.ran(&self.tally, &ran, || clock.wall_ms());
    }

    /// Counts the keyspace hits and misses of a read.
    #[inline]
    pub(crate) fn count_lookups(&self, spec: &Spec, context: &Context) {
        if matches!(spec.handler, Handler::Read(_)) && !spec.flags.contains(Flags::INTERNAL) {
            self.node.of_apply().hits.fetch_add(context.hits.get().into(), Ordering::Relaxed);
            self.node.of_apply().misses.fetch_add(context.misses.get().into(), Ordering::Relaxed);
        }
    }
}
