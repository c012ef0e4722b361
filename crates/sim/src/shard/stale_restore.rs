//! Replaces data directories by older copies. A restored node has lost what it acknowledged after the copy was made,
//! and cannot detect that by itself. The other nodes can detect it, unless the acknowledgement was only a moment ago.
//! So a directory may be replaced only when the other nodes have recorded a later acknowledgement.

use std::time::Duration;

use raft::LogId;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinHandle;
use tokio::time::{self, Instant};

use super::plan::FaultTarget;
use super::run::Run;
use crate::host_fault::HostFault;
use crate::run::CHECK_EVERY;
use crate::tasks;

/// How long the other nodes must have known that a node acknowledged entries beyond its copy, before the copy is
/// restored. They save that knowledge a second later, and a power cut destroys the newest saved version, so they must
/// have saved it twice.
const KNOWN_FOR: Duration = Duration::from_millis(2500);
/// How long one voter misses the writes that the two others acknowledge.
const LEFT_BEHIND_FOR: Duration = Duration::from_millis(150);
/// The numbers of the clients that write between copying and restoring. No other client has them.
const CLIENTS: std::ops::Range<usize> = 12..14;
/// The numbers of the clients that write while one voter is cut off.
const LATER_CLIENTS: std::ops::Range<usize> = 14..16;

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).expect("a run is short")
}

/// A planned restore of an older copy of a data directory, which happens while other faults are injected.
pub(super) struct PendingRestore {
    whom: FaultTarget,
    down_ms: u64,
    copied: Option<CopiedHost>,
}

struct CopiedHost {
    host: usize,
    /// The end of the log in the copy.
    last: Option<LogId>,
    /// Since when all other nodes have known that this node acknowledged entries beyond the copy.
    known_since: Option<Instant>,
}

impl PendingRestore {
    pub(super) fn new(whom: FaultTarget, down_ms: u64) -> Self {
        Self { whom, down_ms, copied: None }
    }
}

/// Which voters get an older copy of their data directory at the end of a run, and which other fault happens at the
/// same time.
#[derive(Clone, Copy, Debug)]
enum RestoreCase {
    /// One voter.
    One,
    /// One voter that does not lead, while the leader loses its power.
    OneAndTheLeaderIsAway,
    /// One voter, while all hosts lose their power.
    OneInABlackout,
    /// All voters except the leader.
    AllButTheLeader,
}

impl Run {
    /// Advances the pending restore: first copies the data directory, and later restores the copy. Each step waits for
    /// the first moment at which the Raft group can survive it.
    pub(super) fn restore_if_known(&mut self) {
        let Some(mut older) = self.older.take() else { return };
        let is_over = match &mut older.copied {
            None => {
                if self.all_vote() {
                    let host = self.whom(older.whom);
                    older.copied = Some(self.copy(host));
                }
                false
            }
            // The host has lost its disk in the meantime, and the copy with it.
            Some(copied) if !self.harness.hosts.borrow().all[copied.host].has_copy() => true,
            Some(copied) => {
                let is_known = self.all_know_more(copied);
                let since = copied.known_since.filter(|_| is_known).or_else(|| is_known.then(Instant::now));
                copied.known_since = since;
                let is_due = self.all_vote() && since.is_some_and(|since| since.elapsed() >= KNOWN_FOR);
                if is_due {
                    self.injector.restore(copied.host, older.down_ms);
                }
                is_due
            }
        };
        self.older = (!is_over).then_some(older);
    }

    fn copy(&self, host: usize) -> CopiedHost {
        let last = self.harness.hosts.borrow().all[host].node().and_then(|node| node.status().last);
        self.harness.hosts.borrow_mut().all[host].copy();
        CopiedHost { host, last, known_since: None }
    }

    /// Whether every other node is running, and knows that the copied node has acknowledged entries beyond the copy.
    fn all_know_more(&self, copied: &CopiedHost) -> bool {
        let hosts = self.harness.hosts.borrow();
        let id = hosts.all[copied.host].id();
        let mut others = hosts.all.iter().enumerate().filter(|(host, _)| *host != copied.host);
        others.all(|(_, host)| host.node().is_some_and(|node| node.knows_acknowledged(id) > copied.last))
    }

    /// Whether this run also restores older copies at its end.
    pub(super) fn restores_in_the_end(&self) -> bool {
        let is_plain = !self.plan.relaxed && !self.plan.waiting && !self.plan.proxied && !self.plan.is_calm();
        is_plain && self.plan.voters > 1 && self.harness.seed.of("older copies in the end", 0).is_multiple_of(3)
    }

    /// Restores older copies on one voter or on a majority, after the plan's faults have ended. Afterwards all replicas
    /// must be voters with the same state, and the oracle must find everything that was acknowledged.
    ///
    /// # Errors
    /// If replicas differ or a node has failed; the text says which.
    pub(super) async fn restore_older(&mut self) -> Result<(), String> {
        let mut random = SmallRng::seed_from_u64(self.harness.seed.of("older copies in the end", 1));
        let copied: Vec<CopiedHost> = (0..self.plan.voters).map(|host| self.copy(host)).collect();
        let clients = self.write_for(KNOWN_FOR, CLIENTS);
        let mut known_since = None;
        while known_since.is_none_or(|since: Instant| since.elapsed() < KNOWN_FOR) {
            self.check_invariants()?;
            let is_known = copied.iter().all(|copied| self.all_know_more(copied));
            known_since = known_since.filter(|_| is_known).or_else(|| is_known.then(Instant::now));
            time::sleep(CHECK_EVERY).await;
        }
        for client in clients {
            client.await.map_err(|why| format!("a client: {why}"))?;
        }
        while !self.is_converged() {
            self.check_invariants()?;
            time::sleep(CHECK_EVERY).await;
        }
        let case = [
            RestoreCase::One,
            RestoreCase::OneAndTheLeaderIsAway,
            RestoreCase::OneInABlackout,
            RestoreCase::AllButTheLeader,
        ][random.random_range(0..4)];
        if matches!(case, RestoreCase::OneAndTheLeaderIsAway | RestoreCase::OneInABlackout) {
            self.leave_one_behind().await?;
        }
        self.restore_copies(case, &mut random);
        self.injector.returning().all_on().await?;
        while !self.is_converged() {
            self.check_invariants()?;
            time::sleep(CHECK_EVERY).await;
        }
        self.client(LATER_CLIENTS.end).read_everything().await;
        Ok(())
    }

    fn write_for(&self, length: Duration, clients: std::ops::Range<usize>) -> Vec<JoinHandle<()>> {
        let begin = |number| {
            let end = Instant::now() + length;
            tasks::spawn(self.client(number).work(move || Instant::now() < end))
        };
        clients.map(begin).collect()
    }

    /// Lets clients write while one follower is cut off. If the other follower is then restored from an old copy and
    /// the leader goes down, no running voter has these writes.
    async fn leave_one_behind(&mut self) -> Result<(), String> {
        let third = (self.whom(FaultTarget::Leader) + 2) % self.plan.voters;
        self.injector.inject(HostFault::Isolate(third, 2 * ms(LEFT_BEHIND_FOR)));
        for client in self.write_for(LEFT_BEHIND_FOR, LATER_CLIENTS) {
            client.await.map_err(|why| format!("a client: {why}"))?;
        }
        self.check_invariants()
    }

    fn restore_copies(&mut self, case: RestoreCase, random: &mut SmallRng) {
        let (count, leader) = (self.plan.voters, self.whom(FaultTarget::Leader));
        let mut down_ms = || random.random_range(1..1500_u64);
        let follower = (leader + 1) % count;
        match case {
            RestoreCase::One => {
                let host = if down_ms().is_multiple_of(2) { leader } else { follower };
                self.injector.restore(host, down_ms());
            }
            RestoreCase::OneAndTheLeaderIsAway => {
                self.injector.inject(HostFault::PowerCut(leader, 2000 + down_ms()));
                self.injector.restore(follower, down_ms());
            }
            RestoreCase::OneInABlackout => {
                self.injector.restore(follower, down_ms());
                (0..count).for_each(|host| self.injector.inject(HostFault::PowerCut(host, down_ms())));
            }
            RestoreCase::AllButTheLeader => {
                (0..count).filter(|host| *host != leader).for_each(|host| self.injector.restore(host, down_ms()));
            }
        }
    }
}
