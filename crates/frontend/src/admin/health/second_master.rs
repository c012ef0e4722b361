//! The problems of a node that has met another node with other data at a member's address.

use admin_api::{Problem, Warning};
use control::{Rival, RivalRole};

use super::{problem, warning};
use crate::service::Service;

pub(super) fn of_rival(node: &Service) -> Option<Problem> {
    const PROMOTE: &str = "start the other servers, so that the shard fails over. A promotion may lose their last writes. If they are gone for good, send";
    const SAVE: &str = "if it has keys that you need, save them with BGSAVE and move the file out of its dir";
    if let Some(rival) = node.control.superseded_by() {
        let Rival { address, role, .. } = &rival;
        let advice = match role {
            RivalRole::Replica => {
                format!(
                    "{PROMOTE} {address} REPLICAOF NO ONE; if it answers -LOADING, stop it and run `cairn-admin recover --dir` there. Then send NODE REPLICAOF with that address"
                )
            }
            _ => format!("{SAVE}. Then send it REPLICAOF with that address"),
        };
        let text = format!("serves no data, because {rival}");
        return Some(Problem { is_outage: true, ..problem("leader", text, &advice) });
    }
    let Rival { address, member, role } = control::recent_rival(&node.control)?;
    let is_listed = !node.control.is_peered() && !node.config.current().initial_members.is_empty();
    let (text, advice) = match (node.control.home().leads(), role) {
        (_, RivalRole::ForeignReplica) => (
            format!("has lost the member {address} to another shard, so clients read other data there"),
            format!("to get it back, start {address} with an empty dir and with replicaof set to NODE. Otherwise run `cairn-admin remove {address}`"),
        ),
        (_, RivalRole::ForeignMaster) => (
            format!("is also a member in the shard of {address}, whose clients read other data here"),
            format!("if it belongs there, start NODE with an empty dir and with replicaof set to {address}. Otherwise run `cairn-admin remove NODE` against {address}"),
        ),
        (true, RivalRole::Master) => (
            format!("and {address} are both masters, with different data"),
            match is_listed {
                true => "compare their keys, and save the wrong shard with `cairn-admin backup`. Then stop all its servers, and start them with an empty dir: they copy the data of the other",
                false => "compare their keys, and save the wrong one with `cairn-admin backup`. The one that you send REPLICAOF with the address of the other DISCARDS its data",
            }
            .to_owned(),
        ),
        (true, RivalRole::Replica) => (
            format!("has other data than the replica {address}, whose master was at its address"),
            match is_listed {
                true => format!("if NODE has the right data, restart {address} with an empty dir. Otherwise save the keys of NODE that you need, stop all servers of its shard, start them with an empty dir, and ask {address} for the status"),
                false => format!("if NODE has the right data, restart {address} with an empty dir. Otherwise send {address} REPLICAOF NO ONE, and NODE REPLICAOF with that address"),
            },
        ),
        (true, RivalRole::Superseded) => (
            format!("has superseded {address}, which has returned without the data"),
            format!("{SAVE}. Then send {address} REPLICAOF with the address NODE. If it is meant to be another shard, run `cairn-admin remove {address}`, and send it REPLICAOF NO ONE"),
        ),
        (false, _) if node.control.home().is_in_touch() => return None,
        (false, _) => (
            format!("has lost its master: {address} has returned without the data"),
            format!("{PROMOTE} NODE REPLICAOF NO ONE. Save the keys of {address} that you need with BGSAVE, move the file out of its dir, and then send it REPLICAOF with the address NODE. If {address} has initial-members, do this before the promotion instead: stop all listed servers, and start them with an empty dir"),
        ),
    };
    let member = member.map(|id| id.to_string()).unwrap_or_default();
    Some(Problem { node: member, ..problem("leader", text, &advice) })
}

/// A recovered server cannot tell lost members from those that have kept running, so an operator must confirm the loss.
pub(super) fn of_former_members(node: &Service) -> Option<Warning> {
    let former = control::former_member_addresses(&node.control);
    let advice = format!(
        "make sure that no such shard runs, also on servers that have joined it since. Then start them with an empty dir and let them join, or run `cairn-admin remove {}`",
        former.first()?
    );
    let text = format!(
        "the shard was recovered without {}. If they have kept running, there is a second master",
        former.join(" and ")
    );
    Some(warning("replicaof", text, &advice))
}

/// Two clusters claim one address, or a recovery has split this cluster. Or this node is empty, and waits for the cluster
/// that has the data.
pub(super) fn of_other_cluster(node: &Service) -> Option<Problem> {
    let cluster = node.control.cluster()?;
    let displaced = cluster.displaced_members();
    let (text, advice) = if let Some(survivor) = control::awaited_survivor(&node.control) {
        (format!("is empty, and waits to join {survivor}, which has the data"), advice_while_empty(&survivor))
    } else if let Some(survivor) = control::foreign_survivor(&node.control)
        && cluster.assigned_and_unavailable_slots().is_some_and(|(assigned, _)| assigned > 0)
    {
        (
            format!("is also a member in the cluster of {survivor}, which has other data"),
            format!(
                "if the clusters are unrelated, move NODE, or run `cairn-admin remove NODE` against {survivor}. If this one has formed by mistake, back it up, stop all its nodes, and start them with an empty dir"
            ),
        )
    } else if let Some(rival) = control::other_history(&node.control) {
        (
            format!("and {rival} are in two clusters that a recovery has split: both are masters, with different data"),
            "compare their keys, and save the cluster that you give up with `cairn-admin backup`. Then stop all its nodes, and start them only with an empty dir".to_owned(),
        )
    } else if !displaced.is_empty() {
        (
            format!("has lost {} to another cluster, so clients read other data there", displaced.join(" and ")),
            "if that cluster is unrelated, move its node, or replace the member here. If it has formed by mistake, back it up, stop all its nodes, and start them with an empty dir".to_owned(),
        )
    } else {
        return None;
    };
    // If a shard is down, this is the cause, so the status must show it first.
    let is_outage = cluster.assigned_and_unavailable_slots().is_some_and(|(_, unavailable)| unavailable > 0);
    Some(Problem { is_outage, allows_restart: true, ..problem("leader", text, &advice) })
}

/// What to do about an empty node in `initial-members` that `survivor` keeps from bootstrapping.
pub(in crate::admin) fn advice_while_empty(survivor: &str) -> String {
    format!(
        "ask {survivor} for the status, and follow its advice. To start anew without that data, stop all nodes that have it, and then restart the empty ones"
    )
}
