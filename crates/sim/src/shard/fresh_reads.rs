//! Reads on a follower whose clock is ahead, and on one that is cut off. Random clients seldom stay on such a follower,
//! because they leave a node at its first error.

use resp::Value;

use super::plan::FaultTarget;
use super::run::Run;
use crate::client::command;
use crate::host_fault::HostFault;

/// The TTL of a key. The follower's clock is ahead by twice that time.
const TTL_MS: i64 = 60_000;
/// Longer than a follower waits for its leader.
const CUT_OFF_MS: u64 = 4000;

impl Run {
    pub(super) async fn read_on_troubled_follower(&mut self) -> Result<(), String> {
        let (leader, follower) = (self.whom(FaultTarget::Leader), self.whom(FaultTarget::Follower));
        let faults =
            [("early", HostFault::ClockJump(follower, 2 * TTL_MS)), ("late", HostFault::Isolate(follower, CUT_OFF_MS))];
        for (key, fault) in faults {
            self.injector.inject(fault);
            let written = self.ask(leader, command(["SET", key, "1", "PX", &TTL_MS.to_string()])).await?;
            let read = self.ask(follower, command(["EXISTS", key])).await?;
            if written.as_error().is_none() && read == Value::Integer(0) {
                return Err(format!("host {follower} lacks an acknowledged key after {fault:?}"));
            }
        }
        Ok(())
    }
}
