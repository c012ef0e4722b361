//! Makes the fresh replica of a server in `initial-members` a voter: the learner keeps asking, and the leader promotes it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raft::{Group, GroupId, Member, PeerAddress, Role};
use tokio::sync::mpsc;

use crate::control_plane::ControlPlane;
use crate::lifecycle::Failure;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Request};
use crate::single_shard::initial_members::InitialMembers;
use crate::single_shard::{join, superseded};

/// How long a fresh replica may take to catch up. After that the leader gives up, and the replica's node asks again.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(60);
/// How often a replica that is still a learner asks to become a voter.
const ASK_TO_BECOME_VOTER_EVERY: Duration = Duration::from_secs(2);
/// How often a leader checks for an unfinished change of voters.
const FINISH_EVERY: Duration = Duration::from_secs(1);

/// Makes sure that a learner becomes a voter, even if the leader that added it is gone.
pub(super) async fn ask_to_become_voter(
    node: Arc<ControlPlane>,
    group: Group,
    listed: InitialMembers,
    transport: PeerTransport,
) {
    let mut status = group.status();
    loop {
        tokio::time::sleep(ASK_TO_BECOME_VOTER_EVERY).await;
        let now = status.borrow_and_update().clone();
        if now.stopped.is_some() || status.has_changed().is_err() {
            return;
        }
        if now.role != Role::Learner || now.voters.contains_key(&group.me().replica) {
            continue;
        }
        // The group may have lost the entry that added this learner. Then no newer leader contacts the learner, so ask
        // all listed nodes.
        let peers = Vec::from_iter(now.leader.iter().map(Member::address).chain(listed.others()));
        // Never ask a recovered group. It would wait for this replica to catch up, and admit no other node meanwhile.
        match find_survivor(&transport, group.id(), &peers).await {
            Some(survivor) if status.borrow().voters.is_empty() => return restart_empty(&node, survivor),
            // The replica may have writes that the survivor lacks, so superseded.rs stops it.
            Some(_) => continue,
            None => (),
        }
        let request = Request::Join { member: group.me().clone() };
        for peer in &peers {
            if let Some(Answer::Accepted(_)) = join::ask_leader(&transport, group.id(), peer, &request).await {
                break;
            }
        }
    }
}

/// The address of a peer that has continued the group `own` after a recovery.
async fn find_survivor(transport: &PeerTransport, own: GroupId, peers: &[PeerAddress]) -> Option<String> {
    let groups = superseded::ask_groups(transport, peers).await;
    peers.iter().zip(groups).find_map(|(peer, group)| group?.recoveries_since(own).map(|_| peer.address.clone()))
}

/// Gives up a fresh replica that has got no entry, because `survivor` has continued its group after a recovery. The
/// next process asks for another one.
fn restart_empty(node: &ControlPlane, survivor: String) {
    let cleared = node.local.change_manifest(|manifest| manifest.shards.clear());
    let failure = cleared.map_or_else(|why| Failure::Fatal(why.to_string()), |()| Failure::Superseded(survivor));
    node.process.lifecycle.fail(failure);
}

/// On the leader: promotes the fresh replicas of nodes in `initial-members` to voters, one after the other, as long as
/// the node runs. Also finishes a joint consensus change that an earlier leader has left unfinished. Until that change
/// ends, the group needs two majorities and cannot add members.
pub(crate) async fn admit_newcomers(group: Group, mut newcomers: mpsc::Receiver<Member>) {
    let mut next = None;
    loop {
        let member = match next.take() {
            Some(member) => member,
            None => tokio::select! {
                biased;
                member = newcomers.recv() => match member {
                    Some(member) => member,
                    None => return,
                },
                () = tokio::time::sleep(FINISH_EVERY) => {
                    finish_change(&group).await;
                    continue;
                }
            },
        };
        finish_change(&group).await;
        let address = member.client_address.clone();
        tokio::select! {
            biased;
            done = make_voter(&group, member.clone()) => match done {
                Ok(()) => tracing::info!(member = address, "a fresh replica votes"),
                // The replica's node will ask again.
                Err(why) => tracing::warn!(member = address, %why, "a fresh replica was not made a voter yet"),
            },
            newer = next_request_of_same_node(&member, &mut newcomers) => next = newer,
        }
    }
}

/// Waits until the node of `member` asks to join with a different replica id. That node has then missed the previous
/// answer, so the previous replica will never exist. Drops all other requests, because their nodes retry.
async fn next_request_of_same_node(member: &Member, newcomers: &mut mpsc::Receiver<Member>) -> Option<Member> {
    loop {
        match newcomers.recv().await {
            Some(newer) if newer.client_address == member.client_address && newer.replica != member.replica => {
                return Some(newer);
            }
            Some(_) => (),
            // The node is stopping. The current change may still finish.
            None => std::future::pending().await,
        }
    }
}

async fn finish_change(group: &Group) {
    let is_mine = {
        let status = group.status();
        let status = status.borrow();
        status.is_joint() && status.leads() && status.ready
    };
    if is_mine && let Err(why) = group.finish_change(false).await {
        tracing::warn!(%why, "a change of voters was not finished yet");
    }
}

/// On the leader: adds a learner, waits until it has caught up, and makes it a voter in place of the node's previous
/// replica.
async fn make_voter(group: &Group, member: Member) -> Result<(), raft::GroupError> {
    let status = group.status().borrow().clone();
    let stale = status.learners.values().filter(|known| known.node != member.node || known.replica != member.replica);
    let stale: BTreeSet<_> =
        stale.filter(|known| known.client_address == member.client_address).map(|known| known.replica).collect();
    if !stale.is_empty() {
        group.remove_learners(stale).await?;
    }
    if !status.learners.contains_key(&member.replica) {
        group.add_learner(member.clone()).await?;
    }
    let mut watching = group.status();
    let level = watching.wait_for(|status| !status.leads() || status.caught_up.contains(&member.replica));
    match tokio::time::timeout(CATCH_UP_WITHIN, level).await {
        Ok(Ok(status)) if status.leads() => (),
        Ok(_) => return Err(raft::GroupError::NotLeader(None)),
        Err(_) => return Err(raft::GroupError::Refused("it did not catch up in time".to_owned())),
    }
    let voters = group.status().borrow().voters.clone();
    let staying = voters.values().filter(|voter| voter.client_address != member.client_address);
    let voters: BTreeSet<_> = staying.map(|voter| voter.replica).chain([member.replica]).collect();
    group.change_voters(voters, false).await
}
