//! Forwards changes of a shard's settings from a follower to the leader, which proposes them. So CONFIG SET works on
//! every node.

use std::time::Duration;

use bytes::Bytes;
use raft::{Clock, GroupId};
use shard::{EvictionPolicy, LRM_FORMAT, NEW_SETTINGS_FORMAT, Replica, ShardSettings};

use crate::control_plane::ControlPlane;
use crate::not_done::NotDone;
use crate::peer::messages::{Answer, Request};
use crate::peer::queries::ask_read_index;
use crate::peer::request::ask;
use crate::propagation::applied_settings::Pair;

/// How long settings that the leader has proposed may take to arrive here.
const APPLIED_WITHIN: Duration = Duration::from_secs(2);
const POLL_EVERY: Duration = Duration::from_millis(2);

const UNCERTAIN: NotDone = NotDone::Uncertain("the settings were proposed, and may or may not have been applied");

/// Whether every member of the replica's group can read this setting.
fn is_readable(replica: &Replica, (name, value): &Pair) -> bool {
    let formats = &replica.shard.formats;
    (ShardSettings::is_known_to_0_3(name) || formats.allows(NEW_SETTINGS_FORMAT))
        && (!value.parse().is_ok_and(EvictionPolicy::is_lrm) || formats.allows(LRM_FORMAT))
}

/// Checks that a shard's log may contain these settings.
///
/// # Errors
/// If a member of the group cannot read one of them.
pub fn check_settings_format(replica: &Replica, pairs: &[Pair]) -> Result<(), NotDone> {
    let Some((name, value)) = pairs.iter().find(|pair| !is_readable(replica, pair)) else { return Ok(()) };
    Err(format!("{name} {value} needs a newer version on some node of the cluster, or hold-formats is set").into())
}

/// Proposes settings on a leader. A value that some member cannot read waits for [`maybe_propose_postponed`]. That
/// includes the first moments of a new group, before all members have named their formats.
pub(crate) fn propose_readable(node: &ControlPlane, replica: &Replica, pairs: Vec<Pair>) {
    let (readable, postponed): (Vec<_>, Vec<_>) = pairs.into_iter().partition(|pair| is_readable(replica, pair));
    for (directive, value) in &postponed {
        tracing::warn!(directive, value, "this applies only once all nodes are known to run a version that has it");
    }
    node.propagation.applied_settings.postpone(replica, postponed);
    if !readable.is_empty() {
        replica.shard.batches.propose_settings(&readable, node.clock.monotonic_ns());
    }
}

/// Proposes what [`propose_readable`] has left out, once all members can read it.
pub(crate) fn maybe_propose_postponed(node: &ControlPlane, replica: &Replica) {
    let postponed = node.propagation.applied_settings.postponed(replica);
    if replica.leads() && !postponed.is_empty() && check_settings_format(replica, &postponed).is_ok() {
        replica.shard.batches.propose_settings(&postponed, node.clock.monotonic_ns());
    }
}

/// Changes settings of this replica's shard through the leader. The replica first catches up, then asks the leader
/// to propose the values that differ, and waits until they are applied here.
///
/// # Errors
/// If no leader accepts the settings, or they are not applied here in time.
pub async fn set_by_leader(node: &ControlPlane, replica: &Replica, pairs: &[Pair]) -> Result<(), NotDone> {
    if pairs.is_empty() {
        return Ok(());
    }
    // Otherwise the edits might come second, and undo this change.
    share_setting_edits(node).await?;
    propose_by_leader(node, replica, pairs).await
}

/// Gives the node's shard the directives that were edited in the node's configuration, unless it has them already.
///
/// # Errors
/// As [`set_by_leader`].
pub async fn share_setting_edits(node: &ControlPlane) -> Result<(), NotDone> {
    let _sharing = node.propagation.sharing_edits.lock().await;
    let mut edits = node.config.shard_edits();
    if !edits.is_empty() {
        let home = node.home();
        if !await_current_settings(node, &home).await {
            return Err(NotDone::NoMajority);
        }
        // The node may have been down since the edit, and have missed a later command.
        if let Some(edited_ms) = node.config.edited_ms() {
            edits.retain(|(name, _)| !node.propagation.applied_settings.has_changed_since(&home, name, edited_ms));
        }
        propose_by_leader(node, &home, &edits).await?;
        for (directive, value) in &edits {
            tracing::info!(directive, value, "set for the shard by an edit of this node's configuration");
        }
        node.config.record_shard_settings();
    }
    Ok(())
}

async fn propose_by_leader(node: &ControlPlane, replica: &Replica, pairs: &[Pair]) -> Result<(), NotDone> {
    // Catch up BEFORE comparing the values: a lagging replica has stale values.
    if !await_current_settings(node, replica).await {
        return Err(NotDone::NoMajority);
    }
    let pairs = &differing_settings(node, replica, pairs);
    if pairs.is_empty() {
        return Ok(());
    }
    check_settings_format(replica, pairs)?;
    let (leader, group) = (replica.status().leader, replica.group().ok_or(NotDone::NoMajority)?.id());
    let (leader, transport) = (leader.ok_or(NotDone::NoMajority)?, node.transport().ok_or(NotDone::NoMajority)?);
    let lines: String = pairs.iter().map(|(name, value)| format!("{name} {value}\n")).collect();
    let answer = match replica.leads() {
        true => Some(propose_settings_of_peer(node, group, &lines.into())),
        false => ask(transport, &leader.address(), &Request::Settings(group, lines.into())).await,
    };
    match answer {
        Some(Answer::Accepted(_)) => (),
        // The leader runs an older release that does not know this request.
        Some(Answer::Refused(_)) => return Err(NotDone::OnlyOnLeader),
        _ => return Err(NotDone::NoMajority),
    }
    let applied = async {
        while !has_settings(node, replica, pairs) {
            tokio::time::sleep(POLL_EVERY).await;
        }
    };
    tokio::time::timeout(APPLIED_WITHIN, applied).await.map_err(|_| UNCERTAIN)
}

/// Waits briefly until a replica has applied the settings that its leader has committed. Returns whether it has.
pub async fn await_current_settings(node: &ControlPlane, replica: &Replica) -> bool {
    let catching_up = replica.confirm_reading(async |leader, group| ask_read_index(node, leader, group).await);
    tokio::time::timeout(APPLIED_WITHIN, catching_up).await == Ok(true)
}

/// Whether a replica has applied all of these settings.
pub fn has_settings(node: &ControlPlane, replica: &Replica, pairs: &[Pair]) -> bool {
    node.propagation.applied_settings.has(replica, pairs)
}

/// Returns the `pairs` whose values differ from the replica's current settings.
fn differing_settings(node: &ControlPlane, replica: &Replica, pairs: &[Pair]) -> Vec<Pair> {
    let present = node.propagation.applied_settings.pairs(replica);
    pairs.iter().filter(|pair| !present.contains(pair)).cloned().collect()
}

/// Proposes settings for a follower, if this node leads the group.
pub(crate) fn propose_settings_of_peer(node: &ControlPlane, group: GroupId, lines: &Bytes) -> Answer {
    let Some(replica) = node.replica_of(group).filter(|replica| replica.leads()) else { return Answer::NotNow };
    match parse(lines).filter(|pairs| check_settings_format(&replica, pairs).is_ok()) {
        Some(pairs) => {
            replica.shard.batches.propose_settings(&pairs, node.clock.monotonic_ns());
            Answer::Accepted(None)
        }
        None => Answer::Refused("settings that this version does not know".to_owned()),
    }
}

/// Reads `name value` lines.
fn parse(lines: &[u8]) -> Option<Vec<Pair>> {
    let asked: Option<Vec<(&str, &str)>> =
        std::str::from_utf8(lines).ok()?.lines().map(|line| line.split_once(' ')).collect();
    let (asked, mut settings) = (asked?, ShardSettings::default());
    settings.take_pairs(asked.iter().copied())?;
    let pairs = settings.to_pairs().into_iter();
    Some(pairs.filter(|(name, _)| asked.iter().any(|(requested, _)| requested == name)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_settings_are_proposed() {
        let pairs = parse(b"maxmemory 1024\nmaxmemory-policy allkeys-lru\n").unwrap();
        assert_eq!(pairs, [("maxmemory", "1024".to_owned()), ("maxmemory-policy", "allkeys-lru".to_owned())]);
        for wrong in [&b"maxmemory"[..], b"maxmemory much\n", b"port 1\n", b"\xff 1\n"] {
            assert_eq!(parse(wrong), None);
        }
    }
}
