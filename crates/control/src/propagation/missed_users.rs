//! The changes of the ACL users that a node has missed while it was down.
//!
//! The log brings them only once the node has loaded its data. So a starting node fetches the users from the other nodes,
//! and accepts clients only afterwards. If none of them answers, the users that it has saved apply.

use std::time::Duration;

use raft::{GroupId, PeerAddress};

use crate::control_plane::ControlPlane;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask_all;

/// How long the other nodes may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// Activates the newest users of `others`, if they are newer than this node's. `group` stores the users.
pub(crate) async fn fetch(node: &ControlPlane, group: GroupId, others: &[PeerAddress]) {
    let Some(transport) = node.transport().filter(|_| node.config.saves_users()) else { return };
    let mut newest = node.config.newest_users().map_or(0, |(version, _)| version);
    let mut answers = ask_all(transport, others, &Request::NewerUsers { group, version: newest }, ANSWER_WITHIN);
    let mut answer_count = 0;
    // A majority of the others overlaps every majority that has stored a change.
    while answer_count * 2 <= others.len()
        && let Some(answer) = answers.next().await
    {
        match answer {
            Some(Answer::Users { version, stored }) => {
                if version > newest && node.config.use_saved_users(version, &stored) {
                    newest = version;
                }
            }
            Some(Answer::Accepted(_)) => (),
            _ => continue,
        }
        answer_count += 1;
    }
}

/// Answers a starting node whose users have this version.
pub(crate) fn answer(node: &ControlPlane, group: GroupId, version: u64) -> Answer {
    if node.shared_group() != Some(group) || node.superseded_by().is_some() {
        return Answer::NotNow;
    }
    let newer = node.config.newest_users().filter(|(own, _)| *own > version);
    newer.map_or(Answer::Accepted(None), |(version, stored)| Answer::Users { version, stored })
}
