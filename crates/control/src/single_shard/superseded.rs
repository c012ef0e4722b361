//! Stops the members of a shard that one of its servers has continued without them. They may return with their
//! directories, and could elect a second master among themselves.
//!
//! The id of the survivor's group shows which group it continues, and why:
//!
//! - After a recovery ([`GroupId::successor`]) the former members stop in any case.
//! - After REPLICAOF NO ONE ([`GroupId::promoted`]) they stop only if their shard was down, and its log had ended before
//!   the promotion. As in Redis, a replica that is cut off and promoted cannot stop a master that keeps running. Both
//!   report each other then (second_master.rs).
//!
//! A replica asks the other members for their group before it opens its own, and later those that it does not hear. Its
//! data stays untouched, because it may have writes that the survivor lacks.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use platform::DynLogStore;
use raft::{Clock as _, Group, GroupId, LogChange, LogStore as _, Member, NodeId, PeerAddress};

use crate::control_plane::ControlPlane;
use crate::lifecycle::Failure;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ANSWER_WITHIN, ask_each};
use crate::single_shard::conflict::Rival;
use crate::single_shard::join;

pub(super) const ASK_EVERY: Duration = Duration::from_secs(2);
/// A round that takes this long shows that the process was paused. REPLICAOF NO ONE waits as long for a master.
const PAUSED_NS: u64 = 4_000_000_000;

/// The group of each peer; `None` if it has none, or does not answer.
pub(super) async fn ask_groups(transport: &PeerTransport, peers: &[PeerAddress]) -> Vec<Option<GroupId>> {
    let answers = ask_each(transport, peers, &Request::Probe, ANSWER_WITHIN).await;
    answers.into_iter().map(|answer| if let Answer::Node { group, .. } = answer? { group } else { None }).collect()
}

/// The groups that members have reported in one round of requests.
struct Survey<'a> {
    own: GroupId,
    groups: Vec<(&'a Member, GroupId)>,
}

impl<'a> Survey<'a> {
    async fn take(transport: &PeerTransport, own: GroupId, members: &[&'a Member]) -> Self {
        let addresses: Vec<_> = members.iter().map(|member| member.address()).collect();
        let answers = ask_groups(transport, &addresses).await;
        let groups = members.iter().zip(answers).filter_map(|(member, group)| Some((*member, group?)));
        Self { own, groups: groups.collect() }
    }

    /// A member that has continued the shard after a recovery, or after a promotion for whose time `counts` holds.
    fn survivor(&self, counts: impl Fn(&Member, u64) -> bool) -> Option<&'a Member> {
        let has_continued = |(member, group): &&(&Member, GroupId)| {
            group.recoveries_since(self.own).is_some()
                || group.promoted_from_at_ms(self.own).is_some_and(|at_ms| counts(member, at_ms))
        };
        self.groups.iter().find(has_continued).map(|(member, _)| *member)
    }

    /// Whether a member has continued the shard after a recovery.
    fn is_recovered(&self) -> bool {
        self.groups.iter().any(|(_, group)| group.recoveries_since(self.own).is_some())
    }

    /// Whether one of the members that are still in the group is its master.
    async fn has_master(&self, transport: &PeerTransport) -> bool {
        let staying = self.groups.iter().filter(|(_, group)| *group == self.own);
        let addresses: Vec<_> = staying.map(|(member, _)| member.address()).collect();
        let answers = ask_each(transport, &addresses, &Request::Profile, ANSWER_WITHIN).await;
        answers.iter().any(|answer| matches!(answer, Some(Answer::Profile(profile)) if profile.serving_term > 0))
    }
}

/// Returns once the replica may be opened, which is never if the shard has continued without it. The result is the
/// time of the last entry in its log.
///
/// # Errors
/// If the manifest or the log cannot be written.
pub(crate) async fn wait_unless_current(
    node: &ControlPlane,
    store: &DynLogStore,
    transport: &PeerTransport,
    group: GroupId,
    others: &[Member],
) -> io::Result<u64> {
    // Opening the group reports a log that cannot be read.
    let end_ms = shard::newest_entry_time_ms(store, group).await.unwrap_or_default().unwrap_or(0);
    let others = Vec::from_iter(others);
    let mut known = marked_survivor(node, group);
    loop {
        let survey = Survey::take(transport, group, &others).await;
        known = survey.survivor(|_, at_ms| at_ms >= end_ms).map(|member| member.client_address.clone()).or(known);
        let is_recovered = survey.is_recovered();
        let Some(survivor) = &known else { return Ok(end_ms) };
        if !is_recovered && survey.has_master(transport).await {
            node.expect_single_shard().conflicts.clear();
            return mark(node, None).map(|()| end_ms);
        }
        if node.expect_single_shard().conflicts.supersede(Rival::master(survivor)) {
            tracing::error!(
                "{survivor} has continued the shard without this server, which serves nothing any more. If it has \
                 writes that are missing there, stop it and run `cairn-admin recover --dir DIR --output BACKUP`"
            );
            mark(node, Some((group, survivor)))?;
        }
        if is_recovered && !store.load(group)?.may_be_truncated {
            // The quarantine remains even if the mark is cleared.
            store.submit_and_wait(group, LogChange::Quarantine).await?;
        }
        join::offer_vote(node, transport, group, &others).await;
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// Names the survivor, if an earlier process has found the group superseded.
fn marked_survivor(node: &ControlPlane, group: GroupId) -> Option<String> {
    let manifest = node.local.manifest();
    match manifest.peering {
        Some(peering) => (peering.abandoned == Some(group)).then(|| "another server".to_owned()),
        None => manifest.superseded.filter(|(marked, _)| *marked == group).map(|(_, survivor)| survivor),
    }
}

/// Stores the superseded group and the client address of its survivor, or clears that mark.
fn mark(node: &ControlPlane, superseded: Option<(GroupId, &str)>) -> io::Result<()> {
    node.local.change_manifest(|manifest| match &mut manifest.peering {
        Some(peering) => peering.abandoned = superseded.map(|(group, _)| group),
        None => manifest.superseded = superseded.map(|(group, survivor)| (group, survivor.to_owned())),
    })
}

/// Restarts the node if the shard turns out to have continued without it. `end_ms` is the time of the last
/// entry before the start. Ends when the group stops.
pub(crate) async fn watch(node: Arc<ControlPlane>, group: Group, transport: PeerTransport, mut end_ms: u64) {
    let home = node.home();
    // The members that have not answered since this shard was down. `None` stands for all of them.
    let mut unheard: Option<BTreeSet<NodeId>> = None;
    let mut last_round_ns = node.clock.monotonic_ns();
    loop {
        tokio::time::sleep(node.until_next(ASK_EVERY)).await;
        let status = home.status();
        if status.stopped.is_some() {
            return;
        }
        let now_ns = node.clock.monotonic_ns();
        let was_paused = now_ns - std::mem::replace(&mut last_round_ns, now_ns) >= PAUSED_NS;
        if was_paused || !home.is_in_touch() {
            unheard = None;
        } else if status.leader.as_ref().is_some_and(|leader| leader.node != node.id() && !leader.is_vote_only) {
            // The master decides.
            unheard = Some(BTreeSet::new());
        }
        let others = || status.voters.values().chain(status.learners.values()).filter(|other| other.node != node.id());
        let unheard = unheard.get_or_insert_with(|| others().map(|other| other.node).collect());
        let is_silent = |other: &Member| status.leads() && !home.hears(other.replica);
        let asked: Vec<&Member> = others().filter(|other| unheard.contains(&other.node) || is_silent(other)).collect();
        let survey = Survey::take(&transport, group.id(), &asked).await;
        if let Some(survivor) = survey.survivor(|member, at_ms| unheard.contains(&member.node) && at_ms >= end_ms) {
            let marked = mark(&node, Some((group.id(), &survivor.client_address)));
            if survey.is_recovered() {
                drop(group.quarantine().await);
            }
            let superseded = |()| Failure::Superseded(survivor.client_address.clone());
            return node.process.lifecycle.fail(marked.map_or_else(|why| Failure::Fatal(why.to_string()), superseded));
        }
        unheard.retain(|node| survey.groups.iter().all(|(member, _)| member.node != *node));
        if unheard.is_empty() {
            end_ms = node.clock.wall_ms();
        }
        // A master that was paused may still have its majority, and in a pair it needs none. So it serves again only when
        // it has asked the others whether one has continued the shard. It asks twice, in case a link was broken.
        if unheard.is_empty() || !was_paused {
            home.shard.serve_until(others().next().map(|_| now_ns + PAUSED_NS));
        }
    }
}
