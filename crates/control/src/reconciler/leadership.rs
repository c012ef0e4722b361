//! Decides what a node does about the leadership of a shard that it holds a replica of.
//!
//! A replica is *hidden* if the shard is not the home of its node. Clients should not be sent there, so a hidden leader
//! first tries to transfer its leadership to a home replica, and serves clients only if that takes too long.
//!
//! | who leads | this node announces its leadership to | this node transfers its leadership |
//! | --- | --- | --- |
//! | nobody, or another node | nobody | no |
//! | this node's home replica, not ready yet | its own connections | no |
//! | this node's home replica, ready | everybody | no |
//! | this node's hidden replica, not ready yet | nobody | no |
//! | this node's hidden replica, for less than 2 s | nobody | to a home voter, with retries |
//! | this node's hidden replica, for longer | everybody | to a home voter that has caught up, every 2 s |
//!
//! If all nodes whose home is the shard are leaving, a hidden leader does not wait for the 2 s.

use raft::{Role, Status};
use topology::NodeId;

/// How long a hidden leader (one whose node has another home shard) tries to transfer its leadership before it serves
/// clients itself. After that, this is the pause between two attempts.
const HIDDEN_FOR_NS: u64 = 2_000_000_000;

/// The inputs of [`decide`] besides the group's Raft status and the time.
pub(super) struct ShardView {
    /// This node's id.
    pub(super) me: NodeId,
    /// Whether this replica leads and is ready to serve clients.
    pub(super) is_ready: bool,
    /// The nodes that have this shard as their home.
    pub(super) homes: Vec<NodeId>,
    /// The nodes that have announced that they are stopping, or that are being replaced as voters.
    pub(super) leaving: Vec<NodeId>,
}

/// The state of a hidden leader between two calls of [`decide`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct HiddenLeaderState {
    /// Since when this node leads. `None` if it is not a hidden leader.
    pub(super) since_ns: Option<u64>,
    /// When it last tried to transfer its leadership.
    tried_ns: u64,
}

/// To whom the node announces that it leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Announce {
    Nobody,
    /// Only this node's connections learn of it, so that their clients wait here and are not redirected to the previous
    /// leader.
    OwnConnections,
    Everybody,
}

/// The result of [`decide`]. The node first announces its leadership, and then transfers it if requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Action {
    pub(super) announce: Announce,
    /// Transfer leadership to a voter on one of these nodes.
    pub(super) transfer_to: Option<Vec<NodeId>>,
}

impl Action {
    const fn only(announce: Announce) -> Self {
        Self { announce, transfer_to: None }
    }
}

/// The node that leads. `None` also while this replica stands for election.
pub(super) fn leader(status: &Status) -> Option<NodeId> {
    status.leader.as_ref().filter(|_| status.role != Role::Candidate).map(|member| NodeId(member.node.0))
}

/// Decides whom to announce the leadership to and whether to transfer it, by the table at the top of this file. Also
/// returns the value of `hidden` for the next call.
pub(super) fn decide(
    status: &Status,
    view: &ShardView,
    hidden: HiddenLeaderState,
    now_ns: u64,
) -> (Action, HiddenLeaderState) {
    let is_home = view.homes.contains(&view.me);
    let visible = HiddenLeaderState { since_ns: None, ..hidden };
    match leader(status) {
        None => (Action::only(Announce::Nobody), hidden),
        Some(leader) if leader != view.me => (Action::only(Announce::Nobody), visible),
        Some(_) if !view.is_ready && is_home => (Action::only(Announce::OwnConnections), hidden),
        Some(_) if !view.is_ready => (Action::only(Announce::Nobody), hidden),
        Some(_) if is_home => (Action::only(Announce::Everybody), visible),
        Some(_) => lead_hidden(status, view, hidden, now_ns),
    }
}

fn lead_hidden(
    status: &Status,
    view: &ShardView,
    hidden: HiddenLeaderState,
    now_ns: u64,
) -> (Action, HiddenLeaderState) {
    let since_ns = hidden.since_ns.unwrap_or(now_ns);
    let successors: Vec<NodeId> = view.homes.iter().filter(|home| !view.leaving.contains(home)).copied().collect();
    let are_all_leaving = successors.is_empty() && !view.homes.is_empty();
    let stays_hidden = now_ns.saturating_sub(since_ns) < HIDDEN_FOR_NS && !are_all_leaving;
    let is_due = now_ns.saturating_sub(hidden.tried_ns) >= HIDDEN_FOR_NS;
    let transfers = stays_hidden || is_due && has_caught_up_voter(status, &successors);
    let announce = if stays_hidden { Announce::Nobody } else { Announce::Everybody };
    let tried_ns = if transfers { now_ns } else { hidden.tried_ns };
    (
        Action { announce, transfer_to: transfers.then_some(successors) },
        HiddenLeaderState { since_ns: Some(since_ns), tried_ns },
    )
}

/// Whether a voter on one of these nodes has everything that is committed.
fn has_caught_up_voter(status: &Status, nodes: &[NodeId]) -> bool {
    let is_one = |replica: &raft::ReplicaId| {
        status.voters.get(replica).is_some_and(|member| nodes.contains(&NodeId(member.node.0)))
    };
    status.matched.iter().any(|(replica, matched)| *matched >= status.committed && is_one(replica))
}

#[cfg(test)]
mod tests {
    use raft::{LogId, Member, ReplicaId};

    use super::*;

    const ME: NodeId = NodeId([1; 20]);
    const HOME: NodeId = NodeId([2; 20]);
    const S: u64 = 1_000_000_000;
    const NOTHING: Action = Action::only(Announce::Nobody);
    const ANNOUNCE: Action = Action::only(Announce::Everybody);

    fn member(node: NodeId) -> Member {
        let (peer_address, client_address) = (String::new(), String::new());
        Member {
            replica: ReplicaId(u64::from(node.0[0])),
            node: raft::NodeId(node.0),
            peer_address,
            client_address,
            is_vote_only: false,
        }
    }

    /// Builds the status of a group with replicas on `ME` and `HOME`. Nine entries are committed, and the replica on
    /// `HOME` has the log up to `matched`.
    fn led_by(node: Option<NodeId>, matched: u64) -> Status {
        let id = |index| Some(LogId { term: 1, index });
        Status {
            role: if node == Some(ME) { Role::Leader } else { Role::Follower },
            leader: node.map(member),
            voters: [ME, HOME].map(|node| (member(node).replica, member(node))).into(),
            committed: id(9),
            matched: [(member(HOME).replica, id(matched))].into(),
            ..Status::default()
        }
    }

    fn view(home: NodeId, is_ready: bool) -> ShardView {
        ShardView { me: ME, is_ready, homes: vec![home], leaving: Vec::new() }
    }

    fn transfer(announce: Announce) -> Action {
        Action { announce, transfer_to: Some(vec![HOME]) }
    }

    #[test]
    fn a_node_announces_itself_where_it_is_at_home() {
        let own_connections = Action::only(Announce::OwnConnections);
        for (leader, home, is_ready, expected) in [
            (None, ME, false, &NOTHING),
            (Some(HOME), ME, false, &NOTHING),
            (Some(ME), ME, false, &own_connections),
            (Some(ME), ME, true, &ANNOUNCE),
            (Some(ME), HOME, false, &NOTHING),
        ] {
            let (action, hidden) =
                decide(&led_by(leader, 9), &view(home, is_ready), HiddenLeaderState::default(), 5 * S);
            assert_eq!((&action, hidden.since_ns), (expected, None), "{leader:?} {home} {is_ready}");
        }
        let candidate = Status { role: Role::Candidate, ..led_by(Some(ME), 9) };
        assert_eq!(decide(&candidate, &view(ME, false), HiddenLeaderState::default(), 5 * S).0, NOTHING);
    }

    #[test]
    fn a_hidden_leader_first_tries_to_transfer_and_then_announces_itself() {
        let (behind, level, view) = (led_by(Some(ME), 8), led_by(Some(ME), 9), view(HOME, true));
        let mut hidden = HiddenLeaderState::default();
        for (status, at_ns, expected) in [
            (&behind, 5 * S, transfer(Announce::Nobody)),
            (&behind, 7 * S - 1, transfer(Announce::Nobody)),
            (&level, 7 * S, ANNOUNCE),
            (&behind, 9 * S, ANNOUNCE),
            (&level, 9 * S, transfer(Announce::Everybody)),
            (&level, 11 * S - 1, ANNOUNCE),
            (&level, 11 * S, transfer(Announce::Everybody)),
        ] {
            let (action, next) = decide(status, &view, hidden, at_ns);
            assert_eq!(action, expected, "at {at_ns}");
            hidden = next;
        }
        let (_, after) = decide(&led_by(Some(HOME), 9), &view, hidden, 12 * S);
        assert_eq!(after.since_ns, None, "its next leadership begins hidden again");
    }

    #[test]
    fn a_hidden_leader_does_not_wait_for_nodes_that_are_stopping() {
        let view = ShardView { leaving: vec![HOME], ..view(HOME, true) };
        assert_eq!(decide(&led_by(Some(ME), 9), &view, HiddenLeaderState::default(), 5 * S).0, ANNOUNCE);
        let unknown = ShardView { homes: Vec::new(), ..view };
        let (action, _) = decide(&led_by(Some(ME), 9), &unknown, HiddenLeaderState::default(), 5 * S);
        assert_eq!(action, Action { announce: Announce::Nobody, transfer_to: Some(Vec::new()) }, "no topology yet");
    }
}
