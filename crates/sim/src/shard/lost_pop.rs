//! The last phase of `--waiting` and `--scripts`: the leader is cut off just after it has proposed one entry with both a push and the
//! blocking pop that the push serves. Only one client waits for that list. So if the entry took effect, that client
//! must get either the element or an error that says that the outcome is unknown.
//!
//! 1. One client sends BLPOP to the leader.
//! 2. Another client sends MULTI, RPUSH, a SET of a marker key, and EXEC. The leader places the pop after these
//!    commands in the same entry.
//! 3. Starting just before the push, the leader receives nothing from its peers. Soon it cannot send either, and
//!    another leader is elected.
//! 4. The marker key shows whether the entry took effect, and the list shows whether the pop did.
//!
//! If the cut is short, the old leader learns the outcome from the next one, so the push must get a definite reply.

use std::rc::Rc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use resp::Value;
use tokio::task::JoinHandle;
use tokio::time;

use super::run::Run;
use super::shard_client::ShardClient;
use crate::client::{Command, command};
use crate::host_fault::HostFault;
use crate::oracle::Outcome;
use crate::response::Response;
use crate::router::Router;
use crate::run::CHECK_EVERY;
use crate::tasks;

/// For each round of the scenario, whether the leader is back while it still waits for the outcome of its entries.
const ROUNDS: [bool; 2] = [true, false];
/// The timeout of the clients, longer than any of these commands takes.
const TIMEOUT: Duration = Duration::from_secs(12);

impl Run {
    /// Repeatedly cuts off the leader just as it proposes an entry with a push and a blocking pop, and checks the
    /// replies of both clients.
    ///
    /// # Errors
    /// If a reply was wrong; the text says which one.
    pub(super) async fn lose_pops(&mut self) -> Result<(), String> {
        let mut random = SmallRng::seed_from_u64(self.harness.seed.of("lost pops", 0));
        for (round, is_short) in ROUNDS.into_iter().enumerate() {
            let (list, mark) = (format!("lost{round}"), format!("lost{round}:mark"));
            let leader = self.stable_leader().await?;
            let waits = self.call(leader, 1, vec![command(["BLPOP", &list, "0"])]);
            while !self.somebody_waits_at(leader).await && !waits.is_finished() {
                time::sleep(CHECK_EVERY).await;
            }
            let lost_ms = if is_short { 1000..2000 } else { 6000..7000 };
            let (lost_ms, mute_ms) = (random.random_range(lost_ms), random.random_range(30..200));
            self.injector.inject(HostFault::Deafen(leader, lost_ms));
            let push =
                [command(["MULTI"]), command(["RPUSH", &list, "1"]), command(["SET", &mark, "1"]), command(["EXEC"])];
            let pushes = self.call(leader, 2, push.to_vec());
            time::sleep(Duration::from_millis(mute_ms)).await;
            self.injector.inject(HostFault::Mute(leader, lost_ms - mute_ms));
            let or_fail = |response: Result<Response, _>| response.map_err(|why| format!("a client: {why}"));
            let (pushed, popped) = (or_fail(pushes.await)?, or_fail(waits.await)?);
            if is_short && pushed.outcome(3) == Outcome::Unknown {
                return Err(format!(
                    "{list}: the leader was back after {lost_ms} ms, and replied {:?}",
                    pushed.replies
                ));
            }
            let mut client = self.client(self.plan.clients + 3);
            let (is_marked, is_there) = (client.finds(&mark).await, client.finds(&list).await);
            verify(&pushed, &popped, is_marked, is_there).map_err(|why| format!("{list}: {why}"))?;
            self.check_invariants()?;
        }
        Ok(())
    }

    /// Waits until all replicas are voters with the same state, and returns the leader's host.
    async fn stable_leader(&self) -> Result<usize, String> {
        loop {
            self.check_invariants()?;
            match self.newest_leader().filter(|_| self.is_converged()) {
                Some(leader) => return Ok(leader),
                None => time::sleep(CHECK_EVERY).await,
            }
        }
    }

    /// Spawns a new client that sends these commands to `host`.
    fn call(&self, host: usize, client: usize, commands: Vec<Command>) -> JoinHandle<Response> {
        let number = self.plan.clients + client;
        let mut random = SmallRng::seed_from_u64(self.harness.seed.of("client", number as u64));
        let mut router = ShardClient::new(number, Rc::clone(&self.harness.hosts), Rc::clone(&self.harness.oracle))
            .beginning_at(host);
        if self.plan.scripts {
            router = router.by_scripts();
        }
        tasks::spawn(async move { router.call(&mut random, "", &commands, TIMEOUT).await })
    }

    async fn somebody_waits_at(&self, host: usize) -> bool {
        let response = self.call(host, 2, vec![command(["INFO", "clients"])]).await;
        let is_so = |response: Response| {
            let info = response.ok_reply(0).and_then(Value::as_bytes).unwrap_or_default();
            String::from_utf8_lossy(info).contains("blocked_clients:1")
        };
        response.is_ok_and(is_so)
    }
}

/// Checks the replies to the pushing and the popping client. `is_marked` says whether the entry with the push took
/// effect. `is_there` says whether the pushed element is still in the list.
fn verify(pushed: &Response, popped: &Response, is_marked: bool, is_there: bool) -> Result<(), String> {
    match pushed.outcome(3) {
        Outcome::Done if !is_marked => return Err("a push that was acknowledged did not happen".to_owned()),
        Outcome::Refused if is_marked => return Err("a push that was refused happened".to_owned()),
        _ => (),
    }
    let is_gone = is_marked && !is_there;
    let found_nothing = popped.replies.first().is_some_and(Value::is_null) || popped.outcome(0) == Outcome::Refused;
    match popped.outcome(0) {
        Outcome::Unknown => Ok(()),
        _ if found_nothing && is_gone => {
            Err(format!("the only blocked client received {:?}, and the element is gone", popped.replies))
        }
        Outcome::Done if !found_nothing && !is_gone => {
            Err(format!("{:?} was popped, and the push and the pop did not both happen", popped.replies))
        }
        _ => Ok(()),
    }
}
