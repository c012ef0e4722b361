//! The changes of the ACL users and of the shared settings that a node has missed while it was down.
//!
//! In the usual way they arrive only once the node has loaded its data. So a starting node fetches them from the other
//! nodes, and accepts clients only afterwards. If none of them answers, what the node has saved applies.

use std::time::Duration;

use raft::{GroupId, PeerAddress};

use crate::control_plane::ControlPlane;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask_all;
use crate::propagation::shared_settings::member::adopt_node_settings;
use crate::propagation::users_lease;

/// How long the other nodes may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// Activates the users and settings of `others` that are newer than this node's. All of them share `group`.
pub(crate) async fn fetch(node: &ControlPlane, group: GroupId, others: &[PeerAddress]) {
    let Some(transport) = node.transport().filter(|_| node.config.saves_users()) else { return };
    let mut users_version = node.config.newest_users().map_or(0, |(version, _)| version);
    let mut answers = ask_all(transport, others, &Request::MissedChanges { group, users_version }, ANSWER_WITHIN);
    let mut answer_count = 0;
    // A majority of the others overlaps every majority that has stored a change.
    let is_majority = |count: usize| count * 2 > others.len() || others.is_empty();
    while !is_majority(answer_count)
        && let Some(answer) = answers.next().await
    {
        let Some(Answer::MissedChanges { users, settings }) = answer else { continue };
        if let Some((version, stored)) = users
            && version > users_version
            && node.config.use_saved_users(version, &stored)
        {
            users_version = version;
        }
        adopt_node_settings(node, group, settings);
        answer_count += 1;
    }
    if !is_majority(answer_count) {
        users_lease::revoke(node);
    }
}

/// Answers a starting node whose users have this version.
pub(crate) fn answer(node: &ControlPlane, group: GroupId, users_version: u64) -> Answer {
    if node.shared_group() != Some(group) || node.superseded_by().is_some() {
        return Answer::NotNow;
    }
    let users = node.config.newest_users().filter(|(version, _)| *version > users_version);
    Answer::MissedChanges { users, settings: node.config.shared_values(group.0) }
}
