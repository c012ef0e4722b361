//! Counts the session's commands for INFO, COMMANDLOG and LATENCY. Commands that run in a log entry are counted by
//! apply instead.

use std::sync::Arc;

use commands::{RowNumber, Spec};
use raft::Clock;
use resp::{ArgumentRanges, Arguments, parse_stored};
use shard::{ExecutedCommand, Tally};

use crate::service::Service;
use crate::session::{Deferred, Session};

/// Counts the commands of one session.
pub(crate) struct CommandStats {
    /// The counters of the session's I/O thread.
    pub(crate) tally: Arc<Tally>,
    client_id: u64,
    /// The deferred command that the connection is finishing.
    unfinished: Option<Box<UnfinishedCommand>>,
}

impl CommandStats {
    pub(super) fn new(tally: Arc<Tally>, client_id: u64) -> Self {
        Self { tally, client_id, unfinished: None }
    }

    /// Returns the start time of a command by the monotonic clock, or `None` if the statistics do not time this call.
    pub(crate) fn start_ns(&self, node: &Service, row: RowNumber) -> Option<u64> {
        node.stats.times(&self.tally, row).then(|| node.clock.monotonic_ns())
    }

    /// Counts a command that has its reply.
    pub(crate) fn count(
        &self,
        node: &Service,
        spec: &Spec,
        arguments: Arguments<'_>,
        nanoseconds: Option<u64>,
        reply: &[u8],
    ) {
        let position = commands::row_number(spec);
        self.count_at(node, position, spec, arguments, nanoseconds, reply);
    }

    /// Counts a command like [`Self::count`], for a caller that already knows the command's row in the command table.
    pub(crate) fn count_at(
        &self,
        node: &Service,
        position: RowNumber,
        spec: &Spec,
        arguments: Arguments<'_>,
        nanoseconds: Option<u64>,
        reply: &[u8],
    ) {
        let ran = ExecutedCommand { position, spec, arguments, nanoseconds, reply, client: self.client_id };
        node.stats.ran(&self.tally, &ran, || node.clock.wall_ms());
    }

    /// Remembers a deferred command, so that it can be counted when it is finished.
    pub(crate) fn count_deferred(
        &mut self,
        node: &Service,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        deferred: &Deferred,
        start_ns: Option<u64>,
    ) {
        let time = match (deferred, start_ns) {
            (Deferred::Sleep(_) | Deferred::Query(_) | Deferred::Read(_), Some(start_ns)) => Time::Since(start_ns),
            _ => Time::Known(start_ns.map(|start_ns| passed_ns(node, start_ns))),
        };
        self.unfinished = Some(Box::new(UnfinishedCommand { spec, raw: arguments.raw().to_vec(), time }));
    }

    /// Counts a blocking command after its wait. Call it only if apply has not counted the command.
    pub(crate) fn count_waited(&self, node: &Service, spec: &Spec, reply: &[u8]) {
        let (position, failed) = (commands::row_number(spec), reply.first() == Some(&b'-'));
        let is_ended = failed && shard::is_unblock_reply(reply);
        self.tally.called(position, None, failed && !is_ended);
        // As in Valkey, a command that was unblocked with an error counts both as called and as rejected.
        if is_ended {
            self.tally.rejected(position);
        }
        if failed {
            node.stats.error(reply);
        }
    }

    /// Counts the error that a refused command got; `reply` is empty if it was not refused.
    pub(crate) fn count_refusal(&self, node: &Service, spec: Option<&Spec>, reply: &[u8]) {
        if !reply.is_empty() {
            node.stats.error(reply);
            if let Some(spec) = spec {
                self.tally.rejected(commands::row_number(spec));
            }
        }
    }
}

/// A deferred command. It is counted when the connection has finished it.
struct UnfinishedCommand {
    spec: &'static Spec,
    raw: Vec<u8>,
    time: Time,
}

/// The duration of a deferred command, for the statistics.
enum Time {
    /// The time in nanoseconds, without waits for the log or for other nodes.
    Known(Option<u64>),
    /// The command delays other commands until it is finished, so the whole time counts. Holds its start, by the
    /// monotonic clock.
    Since(u64),
}

impl Session {
    /// Counts the command that the connection has finished, and shows it to monitors.
    pub(crate) fn count_finished(&mut self, reply: &[u8]) {
        let Some(unfinished) = self.record.stats.unfinished.take() else { return };
        let mut ranges = ArgumentRanges::default();
        let arguments = parse_stored(&unfinished.raw, &mut ranges).expect("the command was decoded before");
        let nanoseconds = match unfinished.time {
            Time::Known(nanoseconds) => nanoseconds,
            Time::Since(start_ns) => Some(passed_ns(&self.node, start_ns)),
        };
        self.record.stats.count(&self.node, unfinished.spec, arguments, nanoseconds, reply);
        self.show(unfinished.spec, arguments);
    }
}

/// The nanoseconds since a moment of the monotonic clock.
pub(crate) fn passed_ns(node: &Service, start_ns: u64) -> u64 {
    node.clock.monotonic_ns().saturating_sub(start_ns)
}
