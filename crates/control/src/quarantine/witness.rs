//! Tracks what the voters of this node's groups have acknowledged, sends that to the other voters, and answers their
//! requests; see acknowledged.rs.

use std::sync::Arc;
use std::time::Duration;

use raft::{Group, GroupId, LogId, Member, ReplicaId, Status};
use tokio::time::Instant;

use crate::control_plane::ControlPlane;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask_all;
use crate::quarantine::acknowledged::Acknowledged;
use crate::quarantine::outdated_sole_voter;

/// The pause between two announcements to the other voters, and between two saves.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(1);
/// How long the other voters may take to answer.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_millis(500);
/// A voter that has not answered the leader for this long is silent.
const SILENT_MS: u64 = 1000;
/// Announced for a voter that is not known to have acknowledged anything.
const NOTHING: LogId = LogId { term: 0, index: 0 };

/// Saves new acknowledgements to disk, as long as the node runs.
pub(crate) async fn save_loop(node: Arc<ControlPlane>) {
    let Acknowledged { changed, voters_changed, .. } = &node.quarantine.acknowledged;
    loop {
        tokio::select! {
            biased;
            () = voters_changed.notified() => (),
            () = changed.notified() => (),
        }
        let Some(manifest) = node.local.loaded_manifest() else { continue };
        node.quarantine.acknowledged.save(|group| manifest.identity(group).is_some());
        tokio::select! {
            biased;
            () = voters_changed.notified() => voters_changed.notify_one(),
            () = tokio::time::sleep(ANNOUNCE_EVERY) => (),
        }
    }
}

/// Tracks the acknowledgements of one group and, while this replica leads, sends them to the other voters. Ends when
/// the group stops.
pub(crate) async fn track_acknowledgements(node: Arc<ControlPlane>, group: Group) {
    let (mut status, mut told, mut due) = (group.status(), Vec::new(), Instant::now());
    node.quarantine.acknowledged.forget_copied(|copied| copied == group.id());
    loop {
        let now = status.borrow_and_update().clone();
        if now.stopped.is_some() {
            return;
        }
        node.quarantine.acknowledged.record_voters(group.id(), &now);
        // Announcements are rate-limited, so a leader wakes at `due` to send the changes that it has held back.
        let mut is_behind = now.leads();
        if now.leads() && Instant::now() >= due {
            let voters = of_leader(&group).filter(|(replica, _)| now.voters.contains_key(replica));
            node.quarantine.acknowledged.record(group.id(), voters);
            is_behind = !announce(&node, &group, &now, &mut told).await;
            due = Instant::now() + ANNOUNCE_EVERY;
        }
        tokio::select! {
            biased;
            changed = status.changed() => if changed.is_err() { return },
            () = tokio::time::sleep_until(due), if is_behind => (),
        }
    }
}

/// On the leader: the last log id that each member holds, including the leader itself. Only log ids of the current term
/// are returned. Empty on other replicas.
fn of_leader(group: &Group) -> impl Iterator<Item = (ReplicaId, LogId)> + use<> {
    let status = group.status();
    let term = Some(&*status.borrow()).filter(|status| status.leads()).map(|status| status.term);
    // For the leader's own log, use only entries that would survive a power cut.
    let local = (group.me().replica, group.synced());
    let all = group.matched().into_iter().chain([local]);
    all.filter_map(move |(replica, upto)| Some((replica, upto.filter(|upto| Some(upto.term) == term)?)))
}

/// Sends the acknowledgements to the other voters, if they have changed or a voter is silent. Returns whether all voters
/// have answered, and none is silent.
async fn announce(node: &ControlPlane, group: &Group, status: &Status, told: &mut Vec<(ReplicaId, LogId)>) -> bool {
    let Some(transport) = node.transport() else { return true };
    let upto = |replica: &ReplicaId| node.quarantine.acknowledged.upto(group.id(), *replica).unwrap_or(NOTHING);
    let known: Vec<_> = status.voters.keys().map(|replica| (*replica, upto(replica))).collect();
    let others = status.voters.values().filter(|voter| voter.replica != group.me().replica);
    // A voter that answers announcements but no appends may run on an outdated directory.
    let heard_ms_ago = group.heard_ms_ago();
    let mut is_heard = others.clone().all(|voter| heard_ms_ago.get(&voter.replica).is_some_and(|ms| *ms < SILENT_MS));
    if is_heard && known == *told {
        return true;
    }
    let others: Vec<_> = others.map(Member::address).collect();
    let message = Request::Acknowledged { group: group.id(), voters: known.clone() };
    let mut answers = ask_all(transport, &others, &message, ANNOUNCE_TIMEOUT);
    while let Some(answer) = answers.next().await {
        // A refusal counts as an answer: a node of an earlier release refuses the message, and would do so again.
        is_heard &= matches!(answer, Some(Answer::Accepted(_) | Answer::Refused(_)));
    }
    if is_heard {
        *told = known;
    }
    is_heard
}

/// Records the acknowledgements that the leader of a group has sent.
pub(crate) fn told(node: &ControlPlane, group: GroupId, voters: Vec<(ReplicaId, LogId)>) -> Answer {
    let Some(manifest) = node.local.loaded_manifest() else { return Answer::NotNow };
    if manifest.identity(group).is_none() {
        return Answer::Refused("it holds no replica of the group".to_owned());
    }
    if let Some(open) = node.groups().iter().find(|open| open.id() == group) {
        outdated_sole_voter::check_announcement(node, open, &voters);
    }
    node.quarantine.acknowledged.record(group, voters.into_iter().filter(|(_, upto)| *upto != NOTHING));
    Answer::Accepted(None)
}

/// Answers a starting replica with the highest log id that it had acknowledged. The answer comes from memory, because
/// the groups on this node may not be open either. A leader also includes its latest match index, and logs an entry.
pub(crate) fn last_acknowledged(node: &ControlPlane, group: GroupId, replica: ReplicaId) -> Answer {
    let upto = |(of, upto): (ReplicaId, LogId)| (of == replica).then_some(upto);
    let now = match (node.meta_of(group), node.replica_of(group)) {
        (Some(meta), _) => meta.group().and_then(|open| of_leader(open).find_map(upto)),
        (None, Some(of)) => {
            // Give the replica an entry to acknowledge, even if no client writes. The other voters can then detect any
            // copy of its directory that predates this start.
            if of.leads() {
                of.shard.batches.propose_tick();
            }
            of.group().filter(|open| open.id() == group).and_then(|open| of_leader(open).find_map(upto))
        }
        (None, None) => None,
    };
    Answer::Acknowledged(now.max(node.quarantine.acknowledged.upto(group, replica)))
}
