//! Proposes changes of the topology to the metadata group, once all nodes can read them.

use bytes::Bytes;
use raft::GroupId;
use topology::Change;

use crate::cluster::{Decision, Meta, Undecided, decode_change};
use crate::control_plane::ControlPlane;
use crate::upgrade::negotiation;

/// Applies these topology changes atomically.
///
/// # Errors
/// [`Undecided`] if the result is not known in time.
pub async fn change_topology(node: &ControlPlane, changes: Vec<Change>) -> Result<Decision, Undecided> {
    change_topology_by(node, &[changes]).await?.pop().ok_or(Undecided)
}

/// Proposes several commands in one log entry. Each command is a list of topology changes, and is applied
/// atomically.
///
/// # Errors
/// [`Undecided`] if the result is not known in time.
pub async fn change_topology_by(node: &ControlPlane, commands: &[Vec<Change>]) -> Result<Vec<Decision>, Undecided> {
    let cluster = node.cluster().ok_or(Undecided)?;
    let meta = cluster.meta().ok_or(Undecided)?;
    change_topology_of(node, &meta, commands).await
}

/// Like [`change_topology_by`], but always proposes to `meta`, even if the node joins another cluster
/// meanwhile.
pub(crate) async fn change_topology_of(
    node: &ControlPlane,
    meta: &Meta,
    commands: &[Vec<Change>],
) -> Result<Vec<Decision>, Undecided> {
    let transport = node.transport().ok_or(Undecided)?;
    if let Err(refusal) = negotiation::check_all_read(node, meta, commands).await {
        return Ok(vec![Err(refusal); commands.len()]);
    }
    meta.change(node.random.next_u64(), commands, transport).await
}

/// Proposes a topology change on behalf of another node. Returns false if this node does not lead the metadata
/// group.
pub(crate) fn propose_for_peer(node: &ControlPlane, group: GroupId, payload: Bytes) -> bool {
    let Some(meta) = node.meta_of(group) else { return false };
    // Decode the changes only if their format alone does not allow them.
    let may_write = payload.first().is_some_and(|format| negotiation::may_write(node, &meta, *format))
        || decode_change(&payload).is_some_and(|commands| negotiation::check_changes(node, &meta, &commands).is_ok());
    may_write && meta.propose_for_peer(payload)
}
