//! Gives one follower another value than the other replicas have. A check must fence that follower and no other replica,
//! although the follower that agrees with the leader loses its power meanwhile.

use std::time::Duration;

use resp::Value;
use tokio::time;

use super::plan::FaultTarget;
use super::run::Run;
use crate::client::{Command, Connection, command};
use crate::host_fault::HostFault;
use crate::run::CHECK_EVERY;

/// No other client has this number.
const CLIENT: usize = 20;
const REPLY_WITHIN: Duration = Duration::from_secs(20);
/// Long enough for a whole check.
const CHECKED_WITHIN: Duration = Duration::from_secs(10);

impl Run {
    /// Makes a follower differ, and waits until it is fenced. The replicas stay different, so this is the last phase.
    pub(super) async fn diverge(&mut self) -> Result<(), String> {
        // A replica that has loaded a snapshot of the leader is a witness only after all have agreed in a check.
        time::sleep(CHECKED_WITHIN).await;
        let odd = self.whom(FaultTarget::Follower);
        let reply = self.ask(odd, command(["DEBUG", "SET-LOCAL", "diverged", "yes"])).await?;
        if matches!(reply, Value::Error(_)) {
            return Err(format!("host {odd} did not change its replica: {reply:?}"));
        }
        let draw_ms = |what| self.harness.seed.of(what, 0) % 2000 + 1;
        let (after_ms, down_ms) = (draw_ms("power cut during a check"), draw_ms("time without a witness"));
        time::sleep(Duration::from_millis(after_ms)).await;
        self.injector.inject(HostFault::PowerCut((odd + 1) % self.plan.voters, down_ms));
        self.injector.returning().all_on().await?;
        while !self.is_fenced_alone(odd)? {
            time::sleep(CHECK_EVERY).await;
        }
        match self.ask(odd, command(["GET", "diverged"])).await? {
            Value::Error(_) => Ok(()),
            reply => Err(format!("host {odd} is fenced, and has answered a read with {reply:?}")),
        }
    }

    /// Whether the replica of this host is fenced. Fails if another one is.
    fn is_fenced_alone(&self, odd: usize) -> Result<bool, String> {
        let hosts = self.harness.hosts.borrow();
        hosts.check()?;
        let is_fenced = |host: &usize| hosts.all[*host].node().is_some_and(|node| node.check_result().1);
        match (0..hosts.count()).filter(is_fenced).find(|host| *host != odd) {
            Some(host) => Err(format!("host {host} is fenced, although only host {odd} differs")),
            None => Ok(is_fenced(&odd)),
        }
    }

    pub(super) async fn ask(&self, host: usize, command: Command) -> Result<Value, String> {
        let stream = self.harness.hosts.borrow().connect(host, CLIENT).ok_or("a running node refuses a client")?;
        let mut replies = Vec::new();
        let called = Connection::new(stream).call(&[command], REPLY_WITHIN, &mut replies).await;
        called.map_err(|why| format!("host {host} did not reply: {why:?}"))?;
        Ok(replies.remove(0))
    }
}
