//! Detects at startup whether a replica has lost acknowledged entries because its directory was replaced by an older
//! copy.
//!
//! The replica cannot detect such a loss by itself. So before its group is opened, the replica asks the other voters
//! for the highest log id that it had acknowledged (acknowledged.rs). The replica then compares the highest answer with
//! the end of its log and with the term of its Raft vote:
//!
//! - If the log ends at that id or later, the log is complete.
//! - If the log ends earlier but the vote has a later term, the log is complete too: a new leader removed uncommitted
//!   entries.
//! - If the log ends earlier and the vote has no later term, the directory is an older copy. The replica is
//!   quarantined.
//! - If the group has replaced the replica, the directory is an older copy as well. The replica is quarantined.
//! - If the directory is known to be a copy, and a voter does not answer, the replica is quarantined too: that voter may
//!   be the only one that knows of later acknowledgements.
//!
//! The replica waits until a majority of the voters has answered, itself included. (Without a majority the group could
//! not work anyway.) The replica then waits a moment longer for the other voters, because the leader has the newest
//! information. A node of an earlier version answers that it knows nothing, which counts as an answer.
//!
//! The limits of the detection:
//!
//! - A snapshot of a block device is not known to be a copy. It is detected if some answering node knows of an
//!   acknowledgement that is newer than the copy. The leader informs the other voters once a second, and a power cut may
//!   destroy the last half minute of what a node has saved about others. So a copy that is younger than that goes
//!   undetected if the leader does not answer. It also goes undetected if the answering nodes have heard nothing from
//!   the leader since the copy was made, or if all of them were restored too.
//! - If the group had a single voter when the copy was made, there is no voter to ask; see outdated_sole_voter.rs.
//! - A lost vote for a candidate that was not elected is not detected, because no other node tracks it.

use std::io;
use std::time::Duration;

use platform::DynLogStore;
use raft::{LogId, LogStore, Member, PeerAddress, StoredMembers};
use tokio::time::Instant;

use crate::control_plane::ControlPlane;
use crate::peer::addresses::{PeerTransport, any_node_at};
use crate::peer::messages::{Answer, Identity, Request};
use crate::peer::request::{ConcurrentRequests, ask};

/// The pause before a node that has not answered is asked again.
const ASK_EVERY: Duration = Duration::from_millis(50);
/// How long to wait for further answers once enough nodes have answered.
const HEAR_WITHIN: Duration = Duration::from_millis(300);
/// Replaces [`HEAR_WITHIN`] for a copied directory, which is quarantined unless all voters answer.
const HEAR_ALL_WITHIN: Duration = Duration::from_secs(1);
/// After this time without enough answers, the node logs that it is waiting.
const LOG_AFTER: Duration = Duration::from_secs(2);

/// What a replica has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The replica had acknowledged the log up to this id, and its log is now shorter.
    Entries(LogId),
    /// The replica has lost its membership: the group has replaced it with another replica.
    Membership,
    /// The directory is a copy, and a voter that may know of a loss does not answer.
    Unknown,
}

/// The state of a replica's own log.
#[derive(Clone, Copy, Debug)]
struct LogPosition {
    /// The last entry of the log or of a snapshot.
    last: Option<LogId>,
    /// The term of the replica's stored Raft vote.
    term: Option<u64>,
}

impl LogPosition {
    /// Whether this position is consistent with having acknowledged the log up to `acknowledged`, so that no entry was
    /// lost.
    fn follows(&self, acknowledged: LogId) -> bool {
        self.last >= Some(acknowledged) || self.term > Some(acknowledged.term)
    }
}

/// The answer of one node.
#[derive(Clone, Copy, Debug, Default)]
struct VoterAnswer {
    acknowledged: Option<LogId>,
    is_no_member: bool,
}

/// The nodes to ask, and the voter sets that decide when enough of them have answered.
#[derive(Default)]
struct Quorums {
    asked: Vec<PeerAddress>,
    /// For each known set of voters: the indexes of the other voters in `asked`, and whether this replica is in the
    /// set. A majority of any of these sets is enough, because it is not known which set is the newest.
    all: Vec<(Vec<usize>, bool)>,
}

impl Quorums {
    fn add(&mut self, others: impl Iterator<Item = PeerAddress>, votes: bool) {
        let mut places = Vec::new();
        for address in others {
            let known = self.asked.iter().position(|asked| *asked == address);
            let place = known.unwrap_or_else(|| {
                self.asked.push(address);
                self.asked.len() - 1
            });
            places.push(place);
        }
        if !places.is_empty() {
            self.all.push((places, votes));
        }
    }

    fn is_enough(&self, has_answered: &[bool]) -> bool {
        let is_majority = |(places, votes): &(Vec<usize>, bool)| {
            let heard = places.iter().filter(|place| has_answered[**place]).count() + usize::from(*votes);
            heard * 2 > places.len() + usize::from(*votes)
        };
        self.all.is_empty() || self.all.iter().any(is_majority)
    }
}

/// Asks the other voters whether a replica has lost entries or its membership. `None` if they know of no loss. Asks
/// `others` in addition to the voters that this node knew last.
///
/// # Errors
/// If the log or a snapshot is damaged or cannot be read.
pub(crate) async fn detect_loss(
    node: &ControlPlane,
    store: &DynLogStore,
    transport: &PeerTransport,
    identity: &Identity,
    others: &[PeerAddress],
) -> io::Result<Option<Loss>> {
    let (group, local) = (identity.group, identity.replica);
    let is_empty = store.load(group)?.last.is_none();
    let mut voters = node.quarantine.acknowledged.voters(group);
    // The notes may list the voters from before a recovery, which has given this replica a new id.
    if voters.is_empty() || voters.iter().any(|voter| voter.node == node.id() && voter.replica != local) {
        let stored: Vec<Member> = StoredMembers::read(store, group).await?.voters().cloned().collect();
        if voters.is_empty() || stored.iter().any(|voter| voter.replica == local) {
            voters = stored;
        }
    }
    // Outside of a cluster, whichever node is at a member's address counts as that member.
    let is_by_address = node.cluster().is_none();
    let address = |voter: &Member| if is_by_address { any_node_at(&voter.peer_address) } else { voter.address() };
    let mut quorums = Quorums::default();
    let is_other = |voter: &&Member| voter.replica != local && voter.node != node.id();
    quorums.add(voters.iter().filter(is_other).map(address), voters.iter().any(|voter| voter.replica == local));
    let other_voter_count = quorums.asked.len();
    quorums.add(others.iter().cloned(), true);
    let is_copied = node.quarantine.acknowledged.is_copied(group);
    let hear_within = if is_copied { HEAR_ALL_WITHIN } else { HEAR_WITHIN };
    let answers = ask_voters(transport, identity, &quorums, is_by_address && !is_empty, hear_within).await;
    let said: Vec<&VoterAnswer> = answers.iter().flatten().collect();
    // Read the log AFTER the other nodes have answered: the group may be open by then, and its replica may have
    // acknowledged more.
    let log = store.load(group)?;
    // Check the snapshot store too: the log may record a new snapshot only a moment after it was written.
    let snapshot = store.newest_snapshot(group)?.map(|(meta, _)| meta.last);
    let position = LogPosition { last: log.last.max(snapshot), term: log.term() };
    let known =
        said.iter().filter_map(|said| said.acknowledged).chain(node.quarantine.acknowledged.upto(group, local)).max();
    if let Some(acknowledged) = known.filter(|acknowledged| !position.follows(*acknowledged)) {
        return Ok(Some(Loss::Entries(acknowledged)));
    }
    if said.iter().any(|said| said.is_no_member) {
        return Ok(Some(Loss::Membership));
    }
    Ok((is_copied && answers[..other_voter_count].iter().any(Option::is_none)).then_some(Loss::Unknown))
}

/// Asks all nodes in `quorums` what the replica had acknowledged. Returns the answers so far, in the order of
/// `quorums.asked`, at most `hear_within` after enough nodes have answered.
async fn ask_voters(
    transport: &PeerTransport,
    identity: &Identity,
    quorums: &Quorums,
    asks_membership: bool,
    hear_within: Duration,
) -> Vec<Option<VoterAnswer>> {
    let one = |(place, address)| async move { (place, ask_voter(transport, address, identity, asks_membership).await) };
    let mut answers = ConcurrentRequests::new(quorums.asked.iter().enumerate().map(one));
    let mut heard = vec![None; quorums.asked.len()];
    let has_quorum =
        |heard: &[Option<VoterAnswer>]| quorums.is_enough(&Vec::from_iter(heard.iter().map(Option::is_some)));
    let (mut until, mut is_said) = (Instant::now() + LOG_AFTER, false);
    let mut is_enough = has_quorum(&heard);
    if is_enough {
        until = Instant::now() + hear_within;
    }
    loop {
        tokio::select! {
            biased;
            answer = answers.next() => {
                let Some((place, said)) = answer else { break };
                heard[place] = Some(said);
                if !is_enough && has_quorum(&heard) {
                    (is_enough, until) = (true, Instant::now() + hear_within);
                }
            }
            () = tokio::time::sleep_until(until), if is_enough || !is_said => {
                if is_enough {
                    break;
                }
                is_said = true;
                tracing::info!(
                    group = %identity.group,
                    "waiting for a majority of the voters to say what this replica had acknowledged"
                );
            }
        }
    }
    heard
}

/// Asks one node until it answers.
async fn ask_voter(
    transport: &PeerTransport,
    address: &PeerAddress,
    identity: &Identity,
    asks_membership: bool,
) -> VoterAnswer {
    let last_acknowledged = Request::LastAcknowledged { group: identity.group, replica: identity.replica };
    let is_member = Request::IsMember(identity.group, identity.replica);
    loop {
        let address = &transport.addresses().after_moves(address);
        if let Some(answer) = ask(transport, address, &last_acknowledged).await {
            let acknowledged = if let Answer::Acknowledged(upto) = answer { upto } else { None };
            let place = if asks_membership { ask(transport, address, &is_member).await } else { None };
            return VoterAnswer { acknowledged, is_no_member: matches!(place, Some(Answer::Refused(_))) };
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(term: u64, last: (u64, u64)) -> LogPosition {
        LogPosition { last: Some(LogId { term: last.0, index: last.1 }), term: Some(term) }
    }

    #[test]
    fn a_shorter_log_is_older_unless_a_later_leader_cut_it() {
        let acknowledged = LogId { term: 3, index: 90 };
        for (position, follows) in [
            (position(3, (3, 90)), true),
            (position(3, (3, 200)), true),
            (position(4, (4, 85)), true),
            // A later leader has truncated the log, and the next entry was not written yet.
            (position(4, (2, 80)), true),
            (position(3, (3, 89)), false),
            (position(2, (2, 300)), false),
            (LogPosition { last: None, term: None }, false),
        ] {
            assert_eq!(position.follows(acknowledged), follows, "{position:?}");
        }
    }

    #[test]
    fn a_majority_of_either_electorate_is_enough() {
        let address = |number: usize| any_node_at(&format!("127.0.0.1:{number}"));
        let mut quorums = Quorums::default();
        assert!(quorums.is_enough(&[]), "a single voter asks nobody");
        quorums.add([1, 2].into_iter().map(address), true);
        assert!(!quorums.is_enough(&[false, false]));
        assert!(quorums.is_enough(&[false, true]));
        // Two of the five voters have answered, and this replica is not one of the five.
        quorums.add([2, 3, 4, 5, 6].into_iter().map(address), false);
        assert_eq!(quorums.asked.len(), 6);
        assert!(!quorums.is_enough(&[false, false, true, true, false, false]));
        assert!(quorums.is_enough(&[false, false, true, true, true, false]));
    }
}
