//! Counts the commands that apply or evaluation runs for a client of this node.

use std::sync::atomic::Ordering;

use commands::{Flags, Handler, Spec};
use keyspace::Context;
use raft::{Clock, DynClock};
use resp::Arguments;

use super::Shard;
use crate::stats::ExecutedCommand;

impl Shard {
    /// Reads the clock, if this run of a command is timed.
    #[inline]
    pub(crate) fn start_timing(&self, spec: &Spec, clock: &DynClock) -> Option<u64> {
        let is_timed =
            !spec.flags.contains(Flags::INTERNAL) && self.stats.times(&self.tally, commands::row_number(spec));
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
        self.stats.ran(&self.tally, &ran, || clock.wall_ms());
    }

    /// Counts the keyspace hits and misses of a read.
    #[inline]
    pub(crate) fn count_lookups(&self, spec: &Spec, context: &Context) {
        if matches!(spec.handler, Handler::Read(_)) && !spec.flags.contains(Flags::INTERNAL) {
            self.stats.of_apply().hits.fetch_add(context.hits.get().into(), Ordering::Relaxed);
            self.stats.of_apply().misses.fetch_add(context.misses.get().into(), Ordering::Relaxed);
        }
    }
}
