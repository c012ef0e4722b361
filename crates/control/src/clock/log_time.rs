//! The time by which a node expires keys, and the warnings that it logs about its clock; see skew.rs.

use raft::Transport;

use crate::clock::skew::{SKEW_WARNING_MS, ahead_ms};
use crate::control_plane::ControlPlane;

impl ControlPlane {
    /// The time by which keys expire: the wall clock, capped if it is far ahead of the other nodes' clocks. A
    /// proxy-only node uses the time of the members.
    pub fn time_ms(&self) -> u64 {
        let time_ms = self.clock_check.time_ms(&self.clock);
        self.upstream().map_or(time_ms, |upstream| upstream.time_ms(time_ms))
    }

    /// How many ms this node's clock is ahead of the median of its peers' clocks; negative if it is behind. `None`
    /// without peers.
    pub fn clock_ahead_ms(&self) -> Option<i64> {
        ahead_ms(self.transport()?.clock_offsets_ms())
    }

    /// Compares this node's clock with the peers' clocks, and warns about skew. Returns whether this node's clock
    /// counts as wrong.
    pub(crate) fn check_clock(&self) -> bool {
        let Some(transport) = self.transport() else { return false };
        let is_alone = transport.addresses().all().len() < 2;
        let checked = self.clock_check.check(&self.clock, transport.clock_offsets_ms(), is_alone);
        if let Some(ahead_ms) = checked.warning_ms {
            let (name, seconds) = (self.name_of(self.id()), ahead_ms.unsigned_abs() as f64 / 1000.0);
            let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
            if ahead_ms.unsigned_abs() < SKEW_WARNING_MS {
                tracing::info!("the clock of this node agrees with those of the other nodes again");
            } else {
                tracing::warn!(
                    "the clock of this node, {name}, is {seconds:.1} s {side} those of the other nodes, so keys may expire at \
                     the wrong time: synchronise the clocks of all machines, for example with chrony or another NTP client"
                );
            }
        }
        checked.is_wrong
    }
}
