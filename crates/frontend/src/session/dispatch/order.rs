//! Orders a command after the earlier commands of its pipeline, and before the work that must follow it.

use commands::Spec;

use crate::session::{Deferred, Exchange, Next, Session};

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
    pub(super) fn take_turn(&self, spec: &Spec, exchange: &Exchange) -> Option<FollowUp> {
        if self.waits_for_held(spec, &exchange.held) {
            None
        } else if self.flushes_indexes(spec) {
            (!exchange.must_wait()).then_some(FollowUp::DropIndexes)
        } else {
            Some(FollowUp::Nothing)
        }
    }

    /// Adds the follow-up of an accepted command to what the connection does next, and ends the command's wait.
    #[inline]
    pub(super) fn follow_up(&mut self, follow_up: FollowUp, next: Next, exchange: &Exchange) -> Next {
        if !matches!(next, Next::Index | Next::ReadBarrier | Next::Busy | Next::Locked(_)) {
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
