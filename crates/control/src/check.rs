//! Schedules the comparisons of a shard's replicas, and reads a replica's files when one begins. `check.rs` in the crate
//! `shard` describes the mechanism.

mod comparison;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft::{Clock, Group, GroupId, IndexVerdict};
use shard::{CHECK_FORMAT, CheckQuery, CheckRecord, Replica};
use tokio::time::{Instant, sleep};

use crate::check_report::{CheckReport, Lineup};
use crate::control_plane::ControlPlane;
use crate::peer::messages::Answer;

/// A node begins no check of its own accord in its first minutes, when its clients and its peers need it most.
const QUIET_AFTER_START: Duration = Duration::from_secs(600);
/// A check that has missed a member, or has failed, is repeated after this time.
const RETRY_AFTER: Duration = Duration::from_secs(3600);
/// How often a leader looks whether a check is due.
const POLL_EVERY: Duration = Duration::from_secs(10);
/// How often it looks while the last check has left a dispute.
const POLL_DISPUTE_EVERY: Duration = Duration::from_millis(200);
/// The pause after each piece of a file.
const FILE_PAUSE: Duration = Duration::from_millis(5);
const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// On the leader: reports on a check that began after this log index. Begins one if there is none, and returns
/// `None` then.
///
/// # Errors
/// If the group cannot write the entries of a check.
pub fn request_check(node: &ControlPlane, replica: &Replica, after: u64) -> Result<Option<CheckReport>, &'static str> {
    let group = replica.group().filter(|_| replica.shard.formats.allows(CHECK_FORMAT));
    let group =
        group.ok_or("a node of it runs a version without checks, has hold-formats set, or was never reached")?;
    let report = node.checks.with(group.id(), |led| {
        let report = Some(led.report.clone()).filter(|report| report.id > after);
        if report.is_none() {
            led.requested_after = led.requested_after.max(Some(after));
        }
        report
    });
    node.checks.requested.notify_waiters();
    Ok(report)
}

/// On the leader: whether several running followers differ from it, and none agrees. No further node gets a copy then:
/// that copy would outvote the followers in the next check, or replace one of them.
pub(crate) fn is_outvoted(replica: &Replica) -> bool {
    let Some((record, group)) = replica.shard.checks.record().zip(replica.group()) else { return false };
    record.disputing(group.id()).filter(|follower| replica.hears(*follower)).count() > 1
}

/// On the leader: whether the last check may blame the wrong replicas. It has only told who differs from its leader,
/// so a dispute is compared again whenever the leader or the voters have changed.
pub(crate) fn is_outdated(node: &ControlPlane, replica: &Replica, group: GroupId) -> bool {
    let is_compared = || {
        let lineup = Some(Lineup::of(&replica.status()));
        node.checks.with(group, |led| led.compared == lineup)
    };
    replica.shard.checks.is_disputed() && !is_compared()
}

/// Why the last check has not opened a copy of sled's file, if it has not.
pub fn skipped_trial(node: &ControlPlane) -> Option<String> {
    node.checks.skipped_trial.lock().clone()
}

/// Answers a leader's question about a check.
pub(crate) fn answer_check(node: &ControlPlane, group: GroupId, id: u64, query: &CheckQuery) -> Answer {
    let replica = node.replica_of(group).filter(|replica| replica.group().is_some_and(|open| open.id() == group));
    replica.map_or(Answer::NotNow, |replica| {
        Answer::Check(replica.shard.checks.answer(id, query, replica.shard.applied.index()))
    })
}

/// Takes part in the checks of a shard, and leads them while the replica leads. Ends when the group stops.
pub(crate) async fn run(node: Arc<ControlPlane>, replica: Arc<Replica>, group: Group) {
    let mut status = group.status();
    tokio::select! {
        biased;
        _ = status.wait_for(|status| status.stopped.is_some()) => (),
        () = verify_files(&node, &replica, &group) => (),
        () = lead(&node, &replica, &group) => (),
    }
    node.checks.groups.lock().remove(&group.id());
}

async fn verify_files(node: &ControlPlane, replica: &Arc<Replica>, group: &Group) {
    let checks = &replica.shard.checks;
    loop {
        let Some(id) = checks.unverified_id() else {
            checks.begun.notified().await;
            continue;
        };
        let pace = async || {
            checks.record_file_step(id);
            sleep(FILE_PAUSE).await;
        };
        let mut outcome = group.verify_files(&pace).await;
        // The metadata group has no checks of its own.
        let meta = node.cluster().and_then(crate::Cluster::meta);
        if let Some(meta) = meta.as_ref().and_then(|meta| meta.group()) {
            outcome = outcome.and(meta.verify_files(&pace).await);
        }
        let verdict = group.verify_index(node.resources.stats.memory.free_bytes()).await;
        *node.checks.skipped_trial.lock() = match &verdict {
            IndexVerdict::Skipped(why) | IndexVerdict::Failed(why) => Some(why.clone()),
            IndexVerdict::Opens | IndexVerdict::Damaged(_) => None,
        };
        match verdict {
            IndexVerdict::Opens => (),
            IndexVerdict::Skipped(why) => tracing::warn!("the check does not open a copy of raft/db: {why}"),
            IndexVerdict::Damaged(why) | IndexVerdict::Failed(why) => outcome = Err(io::Error::other(why)),
        }
        checks.record_files(id, outcome);
    }
}

async fn lead(node: &ControlPlane, replica: &Replica, group: &Group) {
    let (opened, mut last_attempt) = (Instant::now(), None::<Instant>);
    loop {
        let (requested, ended) = (node.checks.requested.notified(), replica.shard.checks.ended.notified());
        let interval = Duration::from_secs(node.config.current().replica_check_seconds);
        let is_scheduled = !interval.is_zero()
            && opened.elapsed() >= QUIET_AFTER_START.min(interval)
            && last_attempt.is_none_or(|at| at.elapsed() >= RETRY_AFTER.min(interval))
            && is_due(replica.shard.checks.record().as_ref(), interval, node.clock.wall_ms());
        let is_requested = node.checks.with(group.id(), |led| led.requested_after.take() >= Some(led.report.id));
        let is_repeated = last_attempt.is_none_or(|at| at.elapsed() >= POLL_EVERY)
            && is_outdated(node, replica, group.id())
            && !node.is_interim_leader(group.id());
        if (is_scheduled || is_requested || is_repeated)
            && replica.leads()
            && replica.shard.formats.allows(CHECK_FORMAT)
        {
            last_attempt = Some(Instant::now());
            Box::pin(comparison::run(node, replica, group)).await;
        } else {
            let pause = if interval.is_zero() { POLL_EVERY } else { POLL_EVERY.min(interval) };
            let pause = if replica.shard.checks.is_disputed() { POLL_DISPUTE_EVERY } else { pause };
            tokio::select! {
                biased;
                () = requested => (),
                () = ended => (),
                () = sleep(node.until_next(pause)) => (),
            }
        }
    }
}

fn is_due(last: Option<&CheckRecord>, interval: Duration, now_ms: u64) -> bool {
    last.is_none_or(|last| {
        // A clock that was set back must not postpone the check.
        let age = Duration::from_millis(now_ms.abs_diff(last.time_ms));
        last.release != RELEASE || age >= interval || !last.is_complete && age >= RETRY_AFTER
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_is_due_daily_after_an_upgrade_and_hourly_while_incomplete() {
        let last = |release: &str, is_complete| CheckRecord {
            group: GroupId(1),
            id: 1,
            time_ms: 0,
            release: release.to_owned(),
            version: 1,
            digest: 0,
            is_complete,
            differing: Vec::new(),
        };
        let first_hour = |last: CheckRecord| (0..).find(|hour| is_due(Some(&last), 24 * RETRY_AFTER, hour * 3_600_000));
        let hours = [last(RELEASE, true), last(RELEASE, false), last("0.3.0", true)].map(first_hour);
        assert_eq!(hours, [Some(24), Some(1), Some(0)]);
    }
}
