//! Quarantine: decides whether a replica that may have lost acknowledged entries can participate in its group again.
//!
//! A replica is *quarantined* if its log is possibly truncated. This happens in two ways:
//!
//! - With `appendfsync everysec` or `no`, a voter acknowledges entries that are not on its disk yet, and a power cut
//!   destroys them.
//! - A voter's directory is replaced by an older copy, so everything after that copy is lost (stale_directory.rs).
//!
//! If such a replica voted and acknowledged as before, it could help a majority to overwrite entries that are committed
//! and that other replicas have applied. So the replica's group is not opened until one of two decisions is made:
//!
//! - **Superseded**: a majority follows a leader without this replica. The replica's log is dropped, and a fresh
//!   replica takes its place.
//! - **Usable**: all other voters are accounted for (see below), and those with complete logs do not form a majority.
//!   This replica is needed for a majority, because its log is among the longest. The log is used unchanged, and a
//!   warning says that writes may be lost.
//!
//! A voter is *accounted for* when its node has given one of three answers: the voter's log is complete; the voter is
//! quarantined too, with the end of its log; or the node no longer holds that replica. In the last case the voter never
//! votes again, so no replica waits for it. Outside of a cluster the same applies if an empty node answers at the
//! voter's address: the operator has replaced a lost disk. So a group always recovers, however often the power fails:
//!
//! - When a replica is superseded, a majority of the voters is running and not quarantined. So the voters that remain
//!   are a majority at any later time too, and once all of their nodes are back they can elect a leader.
//! - As few quarantined replicas as possible continue with their logs, so every majority includes the longest of the
//!   quarantined logs. So no entry that one of these replicas has applied is undone. The other quarantined replicas
//!   wait for the leader, and are superseded.
//!
//! While the node of some voter does not answer, the replica waits and logs that voter's address: the voter may have
//! entries that the others have lost.
//!
//! A *withdrawn* replica is quarantined too, because an operator has skipped items of its log ([`raft::withdraw`]). It
//! never becomes usable: it is superseded, or a recovery continues the shard from it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use platform::DynLogStore;
use raft::{
    Group, GroupId, GroupLog, LogChange, LogId, LogStore, Member, NodeId, PeerAddress, ReplicaId, StoredMembers,
};

use crate::control_plane::ControlPlane;
use crate::identity::manifest::ReplicaManifest;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Identity, LogState, ReplicaLog, Request};
use crate::peer::request::ask;
use crate::quarantine::outdated_sole_voter::stop_outdated_leader;
use crate::quarantine::stale_directory::{self, Loss};

/// The pause between two rounds of requests.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// How long a leader waits for its followers to confirm its leadership. This is shorter than the requesting node's
/// timeout.
const CONFIRM_WITHIN: Duration = Duration::from_millis(500);

/// The decision that ends the quarantine of a replica.
pub(crate) enum QuarantineDecision {
    /// The log may be used as it is.
    Usable,
    /// The log must not be used: the group continues without this replica. The value holds the members that the log
    /// lists.
    Superseded(StoredMembers),
}

/// What other nodes have reported about their replicas in one round of requests.
struct Answers {
    /// This node's id.
    local: NodeId,
    /// Each node's replica of the group; `None` if the node no longer holds one.
    held: BTreeMap<NodeId, (PeerAddress, Option<ReplicaLog>)>,
    /// The peer addresses at which a node answered that has either no replicas or a replica of this group. A voter
    /// counts as replaced if it was known at such an address and its own node has not answered.
    replaced: BTreeSet<String>,
}

impl Answers {
    /// The state of a voter's log; `None` if the answers say nothing about that voter.
    fn of(&self, voter: &Member) -> Option<VoterLog> {
        // The voter was on this node, which now holds a different replica of the group.
        if voter.node == self.local {
            return Some(VoterLog::Gone);
        }
        let Some((_, held)) = self.held.get(&voter.node) else {
            return self.replaced.contains(&voter.peer_address).then_some(VoterLog::Gone);
        };
        let log = held.as_ref().filter(|held| held.replica == voter.replica);
        Some(log.map_or(VoterLog::Gone, |held| match held.state {
            LogState::Complete { .. } => VoterLog::Complete,
            LogState::PossiblyTruncated { last } => VoterLog::PossiblyTruncated(last),
        }))
    }

    /// The client addresses of the other voters about which the answers say nothing.
    fn silent(&self, members: &StoredMembers, local: ReplicaId) -> Vec<String> {
        let others = members.voters().filter(|voter| voter.replica != local);
        others.filter(|voter| self.of(voter).is_none()).map(|voter| voter.client_address.clone()).collect()
    }

    fn is_led(&self) -> bool {
        let leads = |held: &ReplicaLog| matches!(held.state, LogState::Complete { leads: true });
        self.held.values().any(|(_, held)| held.as_ref().is_some_and(leads))
    }

    /// Whether some answering node still counts the quarantined replica as a voter.
    fn is_counted_on(&self) -> bool {
        self.held.values().any(|(_, held)| held.as_ref().is_some_and(|held| held.counts_on_asker))
    }

    /// The nodes with complete logs. Any of them may lead.
    fn complete(&self) -> impl Iterator<Item = &PeerAddress> {
        self.with(|state| matches!(state, LogState::Complete { .. }))
    }

    fn may_be_truncated(&self) -> impl Iterator<Item = &PeerAddress> {
        self.with(|state| matches!(state, LogState::PossiblyTruncated { .. }))
    }

    fn with(&self, predicate: fn(LogState) -> bool) -> impl Iterator<Item = &PeerAddress> {
        let is_one = move |held: &ReplicaLog| predicate(held.state);
        self.held.values().filter(move |(_, held)| held.as_ref().is_some_and(is_one)).map(|(address, _)| address)
    }
}

/// What the answers say about the log of one voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VoterLog {
    Complete,
    /// The voter is quarantined. The value is the end of its log.
    PossiblyTruncated(Option<LogId>),
    /// The voter's node no longer holds the replica, so the voter never votes again.
    Gone,
}

/// Checks whether a replica may have lost acknowledged entries, according to the log store or to other nodes. If so,
/// quarantines the replica and returns true. Asks `others` in addition to the voters that this node knows.
///
/// # Errors
/// If the log is damaged or cannot be written.
pub(crate) async fn check(
    node: &ControlPlane,
    store: &DynLogStore,
    transport: &PeerTransport,
    identity: &Identity,
    others: &[PeerAddress],
) -> io::Result<bool> {
    let (group, replica) = (identity.group, identity.replica);
    // Ignore a damaged log here: opening the group reports the damage.
    let Ok(log) = store.load(group) else { return Ok(false) };
    if !log.may_be_truncated {
        let detect_loss = || stale_directory::detect_loss(node, store, transport, identity, others);
        let mut loss = detect_loss().await?;
        stop_outdated_leader(node, store, transport, identity).await;
        if loss == Some(Loss::Membership) {
            // Ask again, because that answer may have come from an outdated leader, which has stopped by now.
            loss = detect_loss().await?;
        }
        let Some(loss) = loss else { return Ok(false) };
        // Store the quarantine BEFORE anything else: at the next start, the nodes that know of the loss may be gone.
        store.submit_and_wait(group, LogChange::Quarantine).await?;
        let end = log.last.map_or_else(|| "is empty".to_owned(), |last| format!("ends at {last}"));
        let what = match loss {
            Loss::Entries(upto) => {
                format!("an older copy: it had acknowledged its group's log up to {upto}, and its own {end}")
            }
            Loss::Membership => "an older copy: the group has given this node another one since".to_owned(),
            Loss::Unknown => "a copy, and a voter that may know of later writes does not answer".to_owned(),
        };
        tracing::error!(%group, %replica, "the data directory is {what}. The replica is not used as it is");
    }
    node.quarantine.begin(group, &log);
    Ok(true)
}

/// Waits for the decision on a quarantined replica. Asks `others` in addition to the members in the replica's log.
///
/// # Errors
/// If the log is damaged or cannot be written.
pub(crate) async fn wait_for_decision(
    node: &ControlPlane,
    store: &DynLogStore,
    transport: &PeerTransport,
    identity: &Identity,
    others: &[PeerAddress],
) -> io::Result<QuarantineDecision> {
    let (group, local) = (identity.group, identity.replica);
    let members = StoredMembers::read(store, group).await?;
    let log = store.load(group)?;
    node.quarantine
        .update(group, |quarantine| quarantine.voters = members.voters().map(|voter| voter.replica).collect());
    let why = if log.is_withdrawn() {
        "this replica lacks the items that `cairn-admin log skip` has skipped, and waits for `cairn-admin recover`"
    } else {
        "this replica may have lost acknowledged entries, and is quarantined until the other voters answer: its machine \
         shut down uncleanly while appendfsync was not always, or its directory is an older copy"
    };
    tracing::warn!(%group, "{why}");
    let mut waited_for = None;
    loop {
        let asked = members.members().filter(|member| member.node != node.id()).map(Member::address);
        let asked: Vec<_> = asked.chain(others.iter().cloned()).collect();
        let mut answers = ask_in_turn(node, transport, identity, asked.iter().cloned()).await;
        if answers.is_led() && node.cluster().is_none() {
            stop_outdated_leader(node, store, transport, identity).await;
            answers = ask_in_turn(node, transport, identity, asked.into_iter()).await;
        }
        if answers.is_led() {
            return Ok(QuarantineDecision::Superseded(members));
        }
        let silent = answers.silent(&members, local);
        let may_continue =
            silent.is_empty() && !log.is_withdrawn() && may_keep_log(&members, local, log.last, &answers);
        if may_continue && announce_truncation(transport, identity, &answers).await {
            node.quarantine.acknowledged.forget(group, local);
            store.submit_and_wait(group, LogChange::MarkComplete).await?;
            node.quarantine.end(group);
            node.propagation.feed_restarts.require(group);
            tracing::warn!(
                %group,
                "a majority of the voters shut down uncleanly, or was restored from older copies: what was acknowledged in their \
                 last moments may be lost, or since those copies were made"
            );
            return Ok(QuarantineDecision::Usable);
        }
        if waited_for.as_ref() != Some(&silent) {
            let missing = silent.join(" ");
            if missing.is_empty() {
                tracing::info!(%group, "every voter has answered: waiting for a leader among the others");
            } else {
                tracing::info!(%group, members = missing, "waiting for voters to answer, or for a leader");
            }
            node.quarantine.update(group, |quarantine| quarantine.waits_for.clone_from(&silent));
            waited_for = Some(silent);
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// Whether a quarantined replica may continue with its log, which ends at `last`. Call this only when `answers` covers
/// all other voters.
fn may_keep_log(members: &StoredMembers, local: ReplicaId, last: Option<LogId>, answers: &Answers) -> bool {
    let others = members.voters().filter(|voter| voter.replica != local);
    let known: BTreeMap<_, _> = others.filter_map(|voter| Some((voter.replica, answers.of(voter)?))).collect();
    let can_decide = |these: &BTreeSet<ReplicaId>| members.can_decide(|id| these.contains(&id));
    let mut voters = members.voters().map(|voter| voter.replica).peekable();
    let has_voters = voters.peek().is_some();
    if voters.any(|voter| voter == local) {
        return is_needed((last, local), &known, can_decide);
    }
    // According to its own log this replica does not vote. It is needed only if other replicas count it as a voter and
    // have no majority without it.
    has_voters && answers.is_counted_on() && !can_decide(&complete_logs(&known))
}

fn complete_logs(known: &BTreeMap<ReplicaId, VoterLog>) -> BTreeSet<ReplicaId> {
    known.iter().filter(|(_, known)| **known == VoterLog::Complete).map(|(&replica, _)| replica).collect()
}

/// Whether the local quarantined voter is needed for a majority, and so continues with its log. `local` is the end of
/// that log and the voter's id. Quarantined voters are added to the voters with complete logs, longest log first, until
/// they form a majority. If no log is complete, all logs that tie for the longest continue.
fn is_needed(
    local: (Option<LogId>, ReplicaId),
    others: &BTreeMap<ReplicaId, VoterLog>,
    can_decide: impl Fn(&BTreeSet<ReplicaId>) -> bool,
) -> bool {
    let may_be_truncated = others.iter().filter_map(|(&replica, known)| match known {
        VoterLog::PossiblyTruncated(last) => Some((*last, replica)),
        VoterLog::Complete | VoterLog::Gone => None,
    });
    let mut ranked: Vec<_> = may_be_truncated.chain([local]).collect();
    ranked.sort_unstable_by(|one, other| other.cmp(one));
    let mut together = complete_logs(others);
    let (longest, is_none_complete) = (ranked[0].0, together.is_empty());
    for one in ranked.into_iter().take_while(|one| *one >= local) {
        let is_as_good = is_none_complete && one.0 == longest;
        if can_decide(&together) && !is_as_good {
            return false;
        }
        together.insert(one.1);
    }
    true
}

/// Asks each node in `asked` for the state of its replica's log, one node after the other.
async fn ask_in_turn(
    node: &ControlPlane,
    transport: &PeerTransport,
    identity: &Identity,
    asked: impl Iterator<Item = PeerAddress>,
) -> Answers {
    let mut answers = Answers { local: node.id(), held: BTreeMap::new(), replaced: BTreeSet::new() };
    // Match voters by address only outside of a cluster. In a cluster, another node may have taken over the address of
    // a node that has moved.
    let matches_by_address = node.cluster().is_none();
    let is_meta = node.local.manifest().meta.is_some_and(|meta| meta.group == identity.group);
    let request = Request::ReplicaLog { group: identity.group, replica: identity.replica };
    let mut heard = BTreeSet::new();
    for address in asked {
        if heard.contains(&address.address) {
            continue;
        }
        match ask(transport, &address, &request).await {
            // Nodes of an earlier version give this answer for every metadata group, so ignore it.
            Some(Answer::ReplicaLog { held: None, .. }) if is_meta => (),
            Some(Answer::ReplicaLog { node: other, held, is_empty }) if other != answers.local => {
                heard.insert(address.address.clone());
                let replaces = matches_by_address && (is_empty || held.is_some());
                answers.replaced.extend(replaces.then(|| address.address.clone()));
                answers.held.insert(other, (address, held));
            }
            _ => (),
        }
    }
    answers
}

/// Tells the other nodes that this replica's log may be shorter than what it had acknowledged. Call this before the
/// group is opened; otherwise a leader would still rely on the missing entries. Returns whether all nodes that may lead
/// have accepted the message.
async fn announce_truncation(transport: &PeerTransport, identity: &Identity, answers: &Answers) -> bool {
    let request = Request::Truncated { group: identity.group, replica: identity.replica };
    for address in answers.complete() {
        if ask(transport, address, &request).await != Some(Answer::Accepted(None)) {
            return false;
        }
    }
    for address in answers.may_be_truncated() {
        // If this fails, the replica only has to ask again at its next start.
        ask(transport, address, &request).await;
    }
    true
}

/// Answers a quarantined replica with the state of this node's replica of the same group.
pub(crate) async fn answer(node: &ControlPlane, group: GroupId, asker: ReplicaId) -> Answer {
    let log = |held: Option<ReplicaLog>, is_empty| Answer::ReplicaLog { node: node.id(), held, is_empty };
    let Some(manifest) = node.local.loaded_manifest() else {
        return Answer::Refused("what this node holds was not read yet".to_owned());
    };
    let Some(held) = manifest.identity(group).map(|held| held.replica) else {
        return log(None, manifest == ReplicaManifest::default());
    };
    if let Some(quarantine) = node.quarantine.of(group) {
        let state = LogState::PossiblyTruncated { last: quarantine.last };
        return log(
            Some(ReplicaLog { replica: held, state, counts_on_asker: quarantine.voters.contains(&asker) }),
            false,
        );
    }
    let (meta, replica) = (node.meta_of(group), node.replica_of(group));
    let state = match (&meta, &replica) {
        (Some(meta), _) => match meta.group() {
            Some(open) => log_state(open, held, meta.leads()).await,
            None => None,
        },
        (None, Some(replica)) => match replica.group().filter(|open| open.id() == group) {
            Some(open) => log_state(open, held, replica.leads() || node.is_interim_leader(group)).await,
            None => None,
        },
        (None, None) => None,
    };
    let Some(state) = state else { return not_open() };
    let status = meta.map(|meta| meta.status()).or_else(|| replica.map(|replica| replica.status())).unwrap_or_default();
    log(Some(ReplicaLog { replica: held, state, counts_on_asker: status.voters.contains_key(&asker) }), false)
}

/// Reports an open group's log as complete, and confirms whether its replica leads. `None` if the group was opened with
/// a replica other than `held`.
async fn log_state(open: &Group, held: ReplicaId, leads: bool) -> Option<LogState> {
    if open.me().replica != held {
        return None;
    }
    // A lease is not enough: the requesting replica may have helped to confirm the lease before it stopped. Only a
    // fresh read barrier proves leadership.
    let leads = leads && matches!(tokio::time::timeout(CONFIRM_WITHIN, open.read_barrier()).await, Ok(Ok(())));
    Some(LogState::Complete { leads })
}

/// Records that the log of another node's replica may have become shorter.
pub(crate) async fn on_truncated(node: &ControlPlane, group: GroupId, replica: ReplicaId) -> Answer {
    node.quarantine.acknowledged.forget(group, replica);
    if let Some(meta) = node.meta_of(group) {
        return match meta.group() {
            Some(open) => allow_log_revert(open, replica).await,
            None => not_open(),
        };
    }
    let local = node.replica_of(group);
    match local.as_ref().and_then(|local| local.group()).filter(|open| open.id() == group) {
        Some(open) => allow_log_revert(open, replica).await,
        None => not_open(),
    }
}

async fn allow_log_revert(open: &Group, replica: ReplicaId) -> Answer {
    match open.allow_log_revert(replica).await {
        Ok(()) => Answer::Accepted(None),
        Err(why) => Answer::Refused(why.to_string()),
    }
}

fn not_open() -> Answer {
    Answer::Refused("the group is not open here".to_owned())
}

/// Makes sure that a fresh replica begins with an empty log. An earlier replica on this node may have left something
/// behind.
///
/// # Errors
/// If the log cannot be written.
pub(crate) async fn begin_fresh<L: LogStore>(store: &L, group: GroupId) -> io::Result<()> {
    let is_empty = store.load(group).is_ok_and(|log| log == GroupLog::default());
    if is_empty && store.newest_snapshot(group).is_ok_and(|newest| newest.is_none()) {
        return Ok(());
    }
    store.submit_and_wait(group, LogChange::Forget).await
}

#[cfg(test)]
mod tests;
