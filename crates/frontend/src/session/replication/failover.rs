//! FAILOVER, on a replicated server without a cluster: the master makes one of its replicas the master.
//!
//! FAILOVER replies OK at once, and a task takes these steps:
//!
//! 1. In the state `waiting-for-sync`, the task waits until the replica answers and has nearly the whole log. Clients
//!    can write meanwhile.
//! 2. The task holds new writes, and waits until the accepted ones have their replies.
//! 3. In the state `failover-in-progress`, the task transfers the leadership.
//! 4. The task releases the held writes. They are now refused, or sent to the new master.
//!
//! With TIMEOUT, the failover gives up after that time. With FORCE as well, the master first holds writes for up to
//! five more seconds so that the replica can catch up, provided that the replica answers. A replica that lacks an
//! acknowledged write never becomes the master.

use std::sync::Arc;
use std::time::Duration;

use commands::{Args, CommandError};
use platform::tasks;
use raft::{Member, ReplicaId};
use resp::{Arguments, ErrorLine, Reply};
use shard::{Replica, ReplicaHost as _, ServingState};
use tokio::time::Instant;

use crate::replication::failover::AbortOutcome;
use crate::replication::roles::is_master;
use crate::service::Service;

/// How often the master checks whether a replica can take over.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// A replica that has been silent for longer than this is not asked to take over. A leader sends heartbeats more often
/// than this.
const HEARD_WITHIN_MS: u64 = 500;
/// The limit for each of two waits during which writes are held: for the replies to accepted writes, and for the next
/// leader to get ready.
const HOLD_MAX: Duration = Duration::from_secs(1);
/// With FORCE: the total time for which writes are held while the replica catches up.
const FORCED_WITHIN: Duration = Duration::from_secs(5);
/// After this time, every thread has noticed that writes are held.
const NOTICED_AFTER: Duration = Duration::from_millis(2);
/// How often the master checks whether all accepted writes have their replies.
const IDLE_POLL_EVERY: Duration = Duration::from_millis(1);

/// The parsed arguments of FAILOVER.
#[derive(Debug, PartialEq, Eq)]
enum FailoverArgs {
    Abort,
    Begin { to: Option<(String, i64)>, timeout: Option<Duration>, is_forced: bool },
}

fn parse(arguments: Arguments<'_>) -> Result<FailoverArgs, ErrorLine> {
    let mut args = Args::new(arguments, 1);
    if args.remaining() == 1 && args.keyword("ABORT") {
        return Ok(FailoverArgs::Abort);
    }
    let (mut to, mut timeout, mut is_forced) = (None, None, false);
    while !args.is_empty() {
        if timeout.is_none() && args.remaining() > 1 && args.keyword("TIMEOUT") {
            let ms = u64::try_from(args.integer()?).ok().filter(|&ms| ms > 0);
            timeout = Some(Duration::from_millis(ms.ok_or("ERR FAILOVER timeout must be greater than 0")?));
        } else if to.is_none() && args.remaining() > 2 && args.keyword("TO") {
            let host = String::from_utf8_lossy(args.bytes()?).into_owned();
            to = Some((host, args.integer()?));
        } else if !is_forced && args.keyword("FORCE") {
            is_forced = true;
        } else {
            return Err(CommandError::Syntax.into());
        }
    }
    Ok(FailoverArgs::Begin { to, timeout, is_forced })
}

/// Whether `address`, a node's client address as ROLE shows it, matches `host` and `port`. An IPv6 `host` may have
/// brackets.
fn is_at(address: &str, host: &str, port: i64) -> bool {
    hostport::host(address).eq_ignore_ascii_case(hostport::without_brackets(host))
        && hostport::port(address).map(i64::from) == Some(port)
}

/// A failover that has begun.
struct RunningFailover {
    node: Arc<Service>,
    home: Arc<Replica>,
    number: u64,
    /// The replica that FAILOVER TO names. If `None`, the replica with the best priority takes over; the most complete
    /// log breaks a tie.
    target: Option<ReplicaId>,
    timeout: Option<Duration>,
    is_forced: bool,
}

impl RunningFailover {
    async fn run(self) {
        let pause = &self.node.pause;
        let until = self.timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let mut is_over = self.try_until(until).await;
        if !is_over
            && self.is_forced
            && self.target.is_some_and(|target| self.hears(target))
            && self.node.replication.failover.is_on(self.number)
        {
            pause.hold();
            is_over = self.try_until(Some(Instant::now() + FORCED_WITHIN)).await;
            pause.release();
        }
        control::until_voters_are_odd(&self.node.control).await;
        match is_over {
            true => tracing::info!("FAILOVER: another node is the master now"),
            false => tracing::warn!("FAILOVER: it was aborted, or no replica could take over in time"),
        }
        self.node.replication.failover.end(self.number);
    }

    /// Retries the transfer until this node no longer leads. Returns false if the failover was aborted, or `until` has
    /// passed.
    async fn try_until(&self, until: Option<Instant>) -> bool {
        loop {
            if let Some(successor) = self.successor() {
                self.attempt(successor).await;
            }
            if !self.home.leads() {
                return true;
            }
            let poll_at = Instant::now() + POLL_EVERY;
            let poll_at = until.map_or(poll_at, |until| until.min(poll_at));
            let is_aborted =
                tokio::time::timeout_at(poll_at, self.node.replication.failover.aborted(self.number)).await.is_ok();
            if is_aborted || until.is_some_and(|until| until <= Instant::now()) {
                return false;
            }
        }
    }

    /// Chooses a replica that can take over right now, if there is one.
    fn successor(&self) -> Option<ReplicaId> {
        let (control, status) = (&self.node.control, self.home.status());
        let can_take_over = |member: &Member| {
            let is_selected = match self.target {
                Some(target) => target == member.replica,
                // Skip the members that would give the leadership back.
                None => self.home.group().is_some_and(|group| control.may_serve(group.id(), member)),
            };
            let can_vote = control::chooses_voters(control) || status.voters.contains_key(&member.replica);
            is_selected && can_vote && status.caught_up.contains(&member.replica)
        };
        // Wait during a joint configuration: the successor might be a voter that is about to be removed.
        if status.is_joint() { None } else { control::choose_successor(control, &self.home, can_take_over) }
    }

    /// Whether a replica answers at the moment.
    fn hears(&self, replica: ReplicaId) -> bool {
        let heard_ms = self.home.group().and_then(|group| group.heard_ms_ago().get(&replica).copied());
        heard_ms.is_some_and(|ms| ms <= HEARD_WITHIN_MS)
    }

    /// Holds writes, and transfers leadership to this replica.
    async fn attempt(&self, successor: ReplicaId) {
        let (failover, home) = (&self.node.replication.failover, &self.home);
        if let Err(why) = control::prepare_promotion(&self.node.control, successor, self.target.is_some()).await {
            return tracing::debug!(%why, "FAILOVER: the replica cannot take over yet");
        }
        self.node.pause.hold();
        let is_acknowledged = tokio::select! {
            biased;
            () = failover.aborted(self.number) => false,
            answered = tokio::time::timeout(HOLD_MAX, self.all_acknowledged()) => answered.is_ok(),
        };
        if is_acknowledged && failover.proceed(self.number) {
            home.transfer_leadership(|member| member.replica == successor).await;
            drop(tokio::time::timeout(HOLD_MAX, self.next_leader()).await);
            if home.leads() {
                failover.retreat(self.number);
            }
        }
        self.node.pause.release();
    }

    /// Waits until all writes that were accepted have their replies.
    async fn all_acknowledged(&self) {
        tokio::time::sleep(NOTICED_AFTER).await;
        while !self.home.shard.is_idle() {
            tokio::time::sleep(IDLE_POLL_EVERY).await;
        }
    }

    /// Waits until the next leader is known here and answers, so that clients can go there at once.
    async fn next_leader(&self) {
        let control = &self.node.control;
        let answers = async |home: &Replica| {
            home.confirm_reading(async |leader, group| control::ask_read_index(control, leader, group).await).await
        };
        loop {
            match self.home.shard.role.serving_state() {
                ServingState::Leading => return,
                ServingState::Following if answers(&self.home).await => return,
                _ => tokio::time::sleep(IDLE_POLL_EVERY).await,
            }
        }
    }
}

pub(crate) fn failover_command(node: &Arc<Service>, arguments: Arguments<'_>, reply: &mut Reply) {
    if node.control.cluster().is_some() {
        return reply.error("ERR FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead.");
    }
    match parse(arguments).and_then(|call| begin_or_abort(node, call)) {
        Ok(()) => reply.ok(),
        Err(why) => reply.error(why),
    }
}

fn begin_or_abort(node: &Arc<Service>, call: FailoverArgs) -> Result<(), ErrorLine> {
    let failover = &node.replication.failover;
    let FailoverArgs::Begin { to, timeout, is_forced } = call else {
        return match failover.abort() {
            AbortOutcome::Yes => Ok(()),
            AbortOutcome::NothingToAbort => Err("ERR No failover in progress.".into()),
            AbortOutcome::TooLate => {
                Err("ERR The replica is taking over at this moment. If it cannot, nothing more is tried.".into())
            }
        };
    };
    // The checks are in the same order as in Valkey.
    if failover.is_running() {
        return Err("ERR FAILOVER already in progress.".into());
    }
    if !is_master(node) {
        return Err("ERR FAILOVER is not valid when server is a replica.".into());
    }
    let home = node.control.home();
    let control = &node.control;
    let heard = home.heard().into_iter().map(|(member, _)| member);
    let replicas: Vec<Member> = heard.filter(|member| !member.is_vote_only).collect();
    if replicas.is_empty() {
        return Err("ERR FAILOVER requires connected replicas.".into());
    }
    if is_forced && (to.is_none() || timeout.is_none()) {
        let why = "ERR FAILOVER with force option requires both a timeout and target HOST and IP.";
        return Err(why.into());
    }
    let target = match &to {
        None if replicas.iter().all(|member| control.priority(member.node) == 0) => {
            return Err("ERR FAILOVER requires a replica whose replica-priority is not 0, or a target.".into());
        }
        None => None,
        Some((host, port)) => {
            let is_meant = |member: &&Member| {
                let addresses = [Some(control.client_address(member)), control::tls_address(control, member)];
                addresses.iter().flatten().any(|address| is_at(address, host, *port))
            };
            let target = replicas.iter().find(is_meant);
            let target = target.ok_or("ERR FAILOVER target HOST and PORT is not a replica.")?;
            if !home.status().voters.contains_key(&target.replica) && !control::chooses_voters(control) {
                return Err("ERR FAILOVER target replica is not online.".into());
            }
            control::refuse_fenced(&home, target.replica).map_err(|why| ErrorLine::err(why.to_string()))?;
            Some(target.replica)
        }
    };
    let number = failover.begin().ok_or("ERR FAILOVER already in progress.")?;
    let to = to.map_or_else(|| "any replica".to_owned(), |(host, port)| hostport::join(&host, port));
    tracing::info!(to, timeout_ms = timeout.map(|timeout| timeout.as_millis()), is_forced, "FAILOVER was requested");
    let begun = RunningFailover { node: Arc::clone(node), home, number, target, timeout, is_forced };
    drop(tasks::spawn(begun.run()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use resp::ArgumentRanges;

    use super::*;

    fn parsed(line: &str) -> Result<FailoverArgs, ErrorLine> {
        let (mut raw, mut ranges) = (Vec::new(), ArgumentRanges::default());
        resp::write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
        parse(resp::parse_stored(&raw, &mut ranges).unwrap())
    }

    #[test]
    fn arguments_are_read_as_by_valkey() {
        let begin = |to: Option<(&str, i64)>, ms: Option<u64>, is_forced| {
            let to = to.map(|(host, port)| (host.to_owned(), port));
            Ok(FailoverArgs::Begin { to, timeout: ms.map(Duration::from_millis), is_forced })
        };
        assert_eq!(parsed("FAILOVER"), begin(None, None, false));
        assert_eq!(parsed("FAILOVER abort"), Ok(FailoverArgs::Abort));
        assert_eq!(parsed("FAILOVER force to h 1 timeout 9"), begin(Some(("h", 1)), Some(9), true));
        for (line, why) in [
            ("FAILOVER ABORT FORCE", "ERR syntax error"),
            ("FAILOVER FORCE FORCE", "ERR syntax error"),
            ("FAILOVER TO h", "ERR syntax error"),
            ("FAILOVER TO h 1 TO i 2", "ERR syntax error"),
            ("FAILOVER TO h p", "ERR value is not an integer or out of range"),
            ("FAILOVER TIMEOUT", "ERR syntax error"),
            ("FAILOVER TIMEOUT 0", "ERR FAILOVER timeout must be greater than 0"),
            ("FAILOVER TIMEOUT x", "ERR value is not an integer or out of range"),
        ] {
            assert_eq!(parsed(line), Err(why.into()), "{line}");
        }
    }

    #[test]
    fn replicas_are_known_by_the_address_in_role() {
        assert!(is_at("127.0.0.1:7001", "127.0.0.1", 7001) && is_at("Node-1:7001", "node-1", 7001));
        assert!(is_at("[::1]:7001", "::1", 7001) && is_at("[::1]:7001", "[::1]", 7001));
        assert!(!is_at("127.0.0.1:7001", "127.0.0.1", 7002) && !is_at("127.0.0.1:7001", "127.0.0.2", 7001));
    }
}
