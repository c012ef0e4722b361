//! `leader-zone`: a leader outside of that zone transfers its leadership to a voter inside.
//!
//! Each node decides by its own settings whether it is in the zone. A node inside never hands over for this reason, so
//! different settings cause no cycle. The voter must have been ready for a while, and that time doubles with each
//! transfer, so a node that fails again and again gets the leadership ever more rarely.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::{Group, GroupId, Member, ReplicaId};
use shard::Replica;
use tokio::time::Instant;

use super::promotion::{is_held_up, is_voting_candidate};
use super::successor::choose_successor;
use crate::control_plane::ControlPlane;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask_each;

/// How long a voter must have been ready before the first transfer.
const READY_FOR: Duration = Duration::from_secs(10);
/// That time doubles at most this often, to about ten minutes.
const DOUBLINGS_MAX: u32 = 6;
/// After this time without a transfer, [`READY_FOR`] applies again.
const FORGET_AFTER: Duration = Duration::from_secs(30 * 60);

/// The transfers into the zone that this node has made or is waiting for.
#[derive(Default)]
pub(super) struct LeaderZone {
    backoffs: BTreeMap<GroupId, Backoff>,
}

/// Decides when the leadership of one shard is transferred.
#[derive(Default)]
struct Backoff {
    /// The voter that is ready, and since when.
    candidate: Option<(ReplicaId, Instant)>,
    transfer_count: u32,
    transferred_at: Option<Instant>,
}

impl LeaderZone {
    /// Call it about once a second.
    pub(super) async fn maybe_hand_over(&mut self, node: &ControlPlane, transport: &PeerTransport, timeout: Duration) {
        if node.config.current().leader_zone.is_empty() || is_inside(node) {
            return self.backoffs.clear();
        }
        let replicas = node.replicas();
        self.backoffs.retain(|group, _| replicas.iter().any(|replica| replica.group().map(Group::id) == Some(*group)));
        for replica in &replicas {
            let Some(group) = replica.group().map(Group::id) else { continue };
            let ready = ready_voters(node, (replica, group), transport, timeout).await;
            let backoff = self.backoffs.entry(group).or_default();
            let best = || choose_successor(node, replica, |member| ready.contains(&member.replica));
            let candidate =
                backoff.candidate.map(|(voter, _)| voter).filter(|voter| ready.contains(voter)).or_else(best);
            if candidate.is_some() {
                // Only a replica that has something to apply can tell whether it is held up.
                replica.shard.batches.propose_tick();
            }
            if let Some(to) = backoff.take_due(candidate, Instant::now()) {
                tracing::info!(%group, "transferring leadership to a voter in leader-zone");
                replica.transfer_leadership(|member| member.replica == to).await;
            }
        }
    }
}

impl Backoff {
    /// Records which voter is ready now. Returns it if the transfer is due.
    fn take_due(&mut self, ready: Option<ReplicaId>, now: Instant) -> Option<ReplicaId> {
        if self.transferred_at.take_if(|at| now - *at >= FORGET_AFTER).is_some() {
            self.transfer_count = 0;
        }
        self.candidate.take_if(|(voter, _)| Some(*voter) != ready);
        let (voter, since) = *self.candidate.get_or_insert((ready?, now));
        if now - since < READY_FOR * (1 << self.transfer_count.min(DOUBLINGS_MAX)) {
            return None;
        }
        *self =
            Self { candidate: None, transfer_count: self.transfer_count.saturating_add(1), transferred_at: Some(now) };
        Some(voter)
    }
}

fn is_inside(node: &ControlPlane) -> bool {
    let settings = node.config.current();
    !settings.leader_zone.is_empty() && settings.leader_zone == settings.availability_zone
}

/// The shards that this node is ready to lead, if it is in its `leader-zone`.
pub(super) fn preferred_groups(node: &ControlPlane) -> Vec<GroupId> {
    if !is_inside(node) || node.check_clock() {
        return Vec::new();
    }
    let is_ready = |replica: &Replica| replica.is_fit_to_lead() && !is_held_up(node, replica);
    let ready = node.replicas().into_iter().filter(|replica| is_ready(replica));
    ready.filter_map(|replica| replica.group().map(Group::id)).collect()
}

/// On the leader: the voters in the zone that have caught up, and that clients would be shown.
async fn ready_voters(
    node: &ControlPlane,
    (replica, group): (&Replica, GroupId),
    transport: &PeerTransport,
    timeout: Duration,
) -> Vec<ReplicaId> {
    let status = replica.status();
    if !replica.leads() || status.is_joint() {
        return Vec::new();
    }
    let suits = |voter: &&Member| {
        voter.node != node.id()
            && status.caught_up.contains(&voter.replica)
            && replica.hears(voter.replica)
            && replica.shard.checks.dissent_of(voter.replica).is_none()
            && node.is_visible(group, voter)
            && is_voting_candidate(node, replica, &status, voter)
    };
    let voters: Vec<&Member> = status.voters.values().filter(suits).collect();
    let addresses: Vec<_> = voters.iter().copied().map(Member::address).collect();
    let answers = ask_each(transport, &addresses, &Request::Candidacy, timeout).await;
    let is_ready =
        |answer: &_| matches!(answer, Some(Answer::Candidacy(said)) if said.preferred_groups.contains(&group));
    voters.iter().zip(answers).filter(|(_, answer)| is_ready(answer)).map(|(voter, _)| voter.replica).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTER: Option<ReplicaId> = Some(ReplicaId(1));

    /// The seconds at which transfers are due, if `ready` says for each second which voter is ready.
    fn transfers(seconds: u64, ready: impl Fn(u64) -> Option<ReplicaId>) -> Vec<u64> {
        let start = Instant::now();
        let mut backoff = Backoff::default();
        (0..seconds).filter(|at| backoff.take_due(ready(*at), start + Duration::from_secs(*at)).is_some()).collect()
    }

    #[test]
    fn a_voter_must_stay_ready() {
        assert_eq!(transfers(100, |at| VOTER.filter(|_| at % 10 != 0)), [0; 0]);
        assert_eq!(transfers(100, |at| Some(ReplicaId(at / 5 % 2))), [0; 0]);
    }

    #[test]
    fn the_wait_doubles_up_to_a_limit_and_is_forgotten() {
        assert_eq!(transfers(2000, |_| VOTER), [10, 31, 72, 153, 314, 635, 1276, 1917]);
        assert_eq!(transfers(2020, |at| VOTER.filter(|_| !(40..2000).contains(&at))), [10, 31, 2010]);
    }
}
