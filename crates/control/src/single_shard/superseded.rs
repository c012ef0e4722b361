//! Fences the voters that a recovery has given up. They may return with their directories, and could elect a second
//! master among themselves.
//!
//! The id of the recovered group shows which group it continues ([`GroupId::successor`]). A replica asks the other
//! members for their group before it opens its own, and later those that it does not hear. Its data stays untouched,
//! because it may have writes that the survivor lacks.

use std::sync::Arc;
use std::time::Duration;

use platform::DynLogStore;
use raft::{Group, GroupId, LogChange, LogStore as _, Member, StoredMembers};

use crate::control_plane::ControlPlane;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ANSWER_WITHIN, ask_each};

const ASK_EVERY: Duration = Duration::from_secs(2);

/// Returns once the replica may be opened, which is never if its group was recovered without it.
pub(crate) async fn wait_unless_current(
    node: &ControlPlane,
    store: &DynLogStore,
    transport: &PeerTransport,
    group: GroupId,
) {
    // Opening the group reports a log that cannot be read.
    let Ok(members) = StoredMembers::read(store, group).await else { return };
    let others: Vec<&Member> = members.members().filter(|member| member.node != node.id()).collect();
    if let Some(why) = ask_members(transport, group, &others).await {
        tracing::error!("{why}");
        // The quarantine holds after a restart too, while the survivor does not answer.
        drop(store.submit_and_wait(group, LogChange::Quarantine).await);
        std::future::pending::<()>().await;
    }
}

/// Stops the node if its group turns out to be recovered without it. Ends when the group stops.
pub(crate) async fn watch(node: Arc<ControlPlane>, group: Group, transport: PeerTransport) {
    let home = node.home();
    loop {
        tokio::time::sleep(node.until_next(ASK_EVERY)).await;
        let status = home.status();
        if status.stopped.is_some() {
            return;
        }
        let is_silent = |member: &&Member| match status.leads() {
            true => !home.hears(member.replica),
            false => member.node != node.id() && !home.is_in_touch(),
        };
        let silent: Vec<&Member> = status.voters.values().chain(status.learners.values()).filter(is_silent).collect();
        if let Some(why) = ask_members(&transport, group.id(), &silent).await {
            drop(group.quarantine().await);
            return node.fail(why);
        }
    }
}

/// Returns the message for the operator if one of these members has continued the group alone.
async fn ask_members(transport: &PeerTransport, group: GroupId, members: &[&Member]) -> Option<String> {
    let addresses: Vec<_> = members.iter().map(|member| member.address()).collect();
    let answers = ask_each(transport, &addresses, &Request::Probe, ANSWER_WITHIN).await;
    let has_continued = |answer: &Option<Answer>| matches!(answer, Some(Answer::Node { group: Some(other), .. }) if other.recoveries_since(group).is_some());
    let survivor = &members[answers.iter().position(has_continued)?].client_address;
    Some(format!(
        "{survivor} has continued the shard without this server, which serves nothing any more. Stop it, keep its \
         directory if it has writes that are missing there, and start it with an empty one"
    ))
}
