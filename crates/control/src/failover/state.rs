//! The node's failover state: the profiles and Sentinel ports of other nodes, and this node's own promotions.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use raft::{Clock, GroupId, NodeId};

use crate::failover::profile::{Candidacy, DEFAULT_PRIORITY, Profile};
use crate::peer::announced::Sentinels;

/// A member that has been silent for longer than this cannot become the next leader. The heartbeat interval is shorter.
pub(crate) const HEARD_WITHIN_MS: u64 = 500;
/// For how long an operator's request to promote this node applies. Longer than any command waits for the promotion.
const REQUESTED_FOR_NS: u64 = 6_000_000_000;

/// The node's failover state, which the modules in `failover/` maintain.
#[derive(Default)]
pub(crate) struct FailoverState {
    pub(super) profiles: Profiles,
    /// A peer has asked for this node's profile since the last round.
    pub(super) was_asked: AtomicBool,
    pub(super) promotions: Promotions,
    /// The Sentinel addresses of other nodes.
    pub(super) sentinels: Mutex<Sentinels>,
    pub(super) candidacies: Mutex<BTreeMap<NodeId, Candidacy>>,
    /// The `tls-port` of each other server that has answered; `None` for one that announces none.
    pub(super) tls_ports: Mutex<BTreeMap<NodeId, Option<u16>>>,
}

impl FailoverState {
    pub(crate) fn is_interim_leader(&self, group: GroupId) -> bool {
        self.promotions.leadership(group) == Some(Leadership::Interim)
    }
}

/// The last profile of each other node, with the monotonic time at which it arrived.
#[derive(Default)]
pub(super) struct Profiles {
    known: Mutex<BTreeMap<NodeId, (Profile, u64)>>,
    /// The nodes that have missed the last round, how many rounds in a row, and the time of the first of those.
    missed: Mutex<BTreeMap<NodeId, (u32, u64)>>,
}

impl Profiles {
    /// Records a round of requests: each node that was asked, with its profile if it has answered. Forgets all other
    /// nodes.
    pub(super) fn record(&self, round: Vec<(NodeId, Option<Profile>)>, clock: &impl Clock) {
        let (mut known, now_ns) = (self.known.lock(), clock.monotonic_ns());
        known.retain(|node, _| round.iter().any(|(asked, _)| asked == node));
        let mut missed = self.missed.lock();
        let silent = round.iter().filter(|(_, profile)| profile.is_none());
        *missed = silent
            .map(|(node, _)| {
                (
                    *node,
                    missed.get(node).map_or((1, now_ns), |(rounds, since_ns)| (rounds.saturating_add(1), *since_ns)),
                )
            })
            .collect();
        known.extend(round.into_iter().filter_map(|(node, profile)| Some((node, (profile?, now_ns)))));
    }

    /// The last profile of a node; the default profile if it has reported none.
    pub(super) fn of(&self, node: NodeId) -> Profile {
        self.known.lock().get(&node).map(|(profile, _)| profile.clone()).unwrap_or_default()
    }

    pub(super) fn priority(&self, node: NodeId) -> u32 {
        self.known.lock().get(&node).map_or(DEFAULT_PRIORITY, |(profile, _)| profile.priority)
    }

    /// When a node has begun to miss the rounds; `None` unless it has missed the last one.
    pub(super) fn missed_since_ns(&self, node: NodeId) -> Option<u64> {
        self.missed.lock().get(&node).map(|(_, since_ns)| *since_ns)
    }

    pub(super) fn unreached(&self) -> Vec<NodeId> {
        const MISSED_ROUNDS_MIN: u32 = 5;
        let known = self.known.lock();
        // After a restart, a node counts as reached only once it has answered.
        let is_unreached =
            |(node, (rounds, _)): &(&NodeId, &(u32, u64))| *rounds >= MISSED_ROUNDS_MIN || !known.contains_key(node);
        self.missed.lock().iter().filter(is_unreached).map(|(node, _)| *node).collect()
    }

    /// When a node last answered, by the monotonic clock.
    pub(super) fn heard_ns(&self, node: NodeId) -> Option<u64> {
        self.known.lock().get(&node).map(|(_, heard_ns)| *heard_ns)
    }
}

/// Whether a leader serves the clients of its shard.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Leadership {
    Serving,
    /// It serves because an operator has asked for that.
    Requested,
    Interim,
}

impl Leadership {
    pub(super) const fn serves(self) -> bool {
        !matches!(self, Self::Interim)
    }
}

/// When an elected replica may serve clients.
#[derive(Clone, Copy)]
pub(super) enum Eligibility {
    Always,
    /// Only if an operator has requested its promotion.
    OnRequest,
    Never,
}

/// The groups in which this node was elected, and the promotion that an operator has requested.
#[derive(Default)]
pub(super) struct Promotions(Mutex<PromotionState>);

#[derive(Default)]
struct PromotionState {
    /// The groups whose last known leader is this node.
    led: BTreeMap<GroupId, Leadership>,
    /// The group that an operator wants this node to lead, and the monotonic time at which that request expires.
    requested: Option<(GroupId, u64)>,
}

impl Promotions {
    /// Whether this node is the group's serving or interim leader. `None` if it is not the last known leader.
    pub(super) fn leadership(&self, group: GroupId) -> Option<Leadership> {
        self.0.lock().led.get(&group).copied()
    }

    /// Records that an operator wants this node to lead the group, whatever its priority.
    pub(super) fn request(&self, group: GroupId, now_ns: u64) {
        self.0.lock().requested = Some((group, now_ns + REQUESTED_FOR_NS));
    }

    /// Records that this node leads the group, and decides whether it serves clients. That uses up a request.
    pub(super) fn lead(&self, group: GroupId, eligibility: Eligibility, clock: &impl Clock) -> Leadership {
        let (mut state, now_ns) = (self.0.lock(), clock.monotonic_ns());
        let request = state.requested.take_if(|(of, _)| *of == group);
        let leadership = match eligibility {
            Eligibility::Never => Leadership::Interim,
            _ if request.is_some_and(|(_, until_ns)| now_ns < until_ns) => Leadership::Requested,
            Eligibility::Always => Leadership::Serving,
            Eligibility::OnRequest => Leadership::Interim,
        };
        let before = state.led.insert(group, leadership);
        if !leadership.serves() && before.is_none() {
            tracing::warn!(
                %group,
                "this replica was elected, but replica-priority 0 or cluster-replica-no-failover keeps it from being promoted, \
                 or it differs from the others: it waits for another voter. `cairn-admin status` says how to promote it"
            );
        }
        leadership
    }

    /// Records that this node no longer leads the group.
    pub(super) fn step_down(&self, group: GroupId) {
        let mut state = self.0.lock();
        if state.led.remove(&group).is_some_and(Leadership::serves) {
            // The operator may have repeated the promotion request while it was carried out. Drop that request, so that
            // it does not apply to the next election.
            state.requested.take_if(|(of, _)| *of == group);
        }
    }

    /// Forgets all groups except `groups`.
    pub(super) fn retain(&self, groups: &[GroupId]) {
        self.0.lock().led.retain(|group, _| groups.contains(group));
    }
}
