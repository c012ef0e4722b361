//! Logs that a replica makes no progress, and that it continues.

use raft::GroupId;

use crate::shard::Stall;

/// Logs a stall at its start, and whenever its length has doubled.
#[derive(Default)]
pub(super) struct StallLog {
    /// The length of the current stall when it was last logged; 0 if there is none.
    logged_seconds: u64,
}

impl StallLog {
    pub(super) fn record(&mut self, shard: GroupId, stall: Option<Stall>) {
        match stall {
            Some(Stall { seconds, command, client }) if seconds >= 2 * self.logged_seconds => {
                tracing::warn!(%shard, seconds, %command, client, "the shard makes no progress");
                self.logged_seconds = seconds;
            }
            None if self.logged_seconds > 0 => {
                tracing::info!(%shard, "the shard makes progress again");
                self.logged_seconds = 0;
            }
            _ => (),
        }
    }
}
