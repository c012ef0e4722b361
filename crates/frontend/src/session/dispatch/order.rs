//! Orders a command after the earlier commands of its pipeline, and before the work that must follow it.

use commands::Spec;
use resp::{ArgumentRanges, Arguments, parse_stored};
use tokio::time::Instant;

use crate::session::{Deferred, Exchange, Next, Session, command_kind};

/// What the connection must do between a command and the next one.
#[derive(Clone, Copy)]
pub(super) enum FollowUp {
    Nothing,
    /// A flush drops the search indexes, as in Redis.
    DropIndexes,
}

impl Session {
    /// Returns `None` if the command must wait for the replies to the earlier ones.
    #[inline]
    pub(super) fn take_turn(&self, spec: &Spec, exchange: &mut Exchange) -> Option<FollowUp> {
        let follows_wakeup = std::mem::take(&mut exchange.may_wake) && exchange.must_wait();
        if follows_wakeup || self.waits_for_held(spec, &exchange.held) {
            None
        } else if self.flushes_indexes(spec) {
            (!exchange.must_wait()).then_some(FollowUp::DropIndexes)
        } else {
            Some(FollowUp::Nothing)
        }
    }

    /// Whether a command may wake a client that was blocked on several shards by this time.
    pub(super) fn may_wake(&self, spec: &Spec, arguments: Arguments<'_>, blocked_by: Instant) -> bool {
        if command_kind::is_exec(spec) {
            let mut ranges = ArgumentRanges::default();
            return self.multi.queued().into_iter().flat_map(|all| all.proposed()).any(|(spec, raw)| {
                let arguments = parse_stored(raw, &mut ranges).expect("a queued command was decoded before");
                self.may_wake(spec, arguments, blocked_by)
            });
        }
        let keys = || spec.keys(arguments).into_iter().flatten().filter_map(|position| arguments.get(position));
        (commands::may_serve_blocked(spec) || spec.may_write_by_script())
            && keys().any(|key| self.replica.shard.blocked.key_waiters.has_waiter(key, blocked_by))
    }

    /// Adds the follow-up of an accepted command to what the connection does next, and ends the command's wait.
    #[inline]
    pub(super) fn follow_up(&mut self, follow_up: FollowUp, next: Next, exchange: &Exchange) -> Next {
        if !matches!(next, Next::Index | Next::ReadBarrier(_) | Next::Busy | Next::Locked(_)) {
            self.awaits_index_since_ns = None;
        }
        match (follow_up, next) {
            (FollowUp::DropIndexes, Next::Command) if exchange.must_wait() => Next::Deferred(Deferred::Flush(None)),
            (FollowUp::DropIndexes, Next::Deferred(Deferred::FanOut(fan_out))) => {
                Next::Deferred(Deferred::Flush(Some(fan_out)))
            }
            (_, next) => next,
        }
    }
}
