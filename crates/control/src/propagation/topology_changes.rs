//! Proposes changes of the topology to the metadata group, once all nodes can read them.

use bytes::Bytes;
use raft::GroupId;
use topology::Change;

use crate::cluster::{Decision, Meta, Undecided, decode_change};
use crate::control_plane::ControlPlane;
use crate::upgrade::negotiation;

impl ControlPlane {
    /// Applies these topology changes atomically.
    ///
    /// # Errors
    /// [`Undecided`] if the result is not known in time.
    pub async fn change_topology(&self, changes: Vec<Change>) -> Result<Decision, Undecided> {
        self.change_topology_by(&[changes]).await?.pop().ok_or(Undecided)
    }

    /// Proposes several commands in one log entry. Each command is a list of topology changes, and is applied
    /// atomically.
    ///
    /// # Errors
    /// [`Undecided`] if the result is not known in time.
    pub async fn change_topology_by(&self, commands: &[Vec<Change>]) -> Result<Vec<Decision>, Undecided> {
        let cluster = self.cluster().ok_or(Undecided)?;
        let meta = cluster.meta().ok_or(Undecided)?;
        self.change_topology_of(&meta, commands).await
    }

    /// Like [`Self::change_topology_by`], but always proposes to `meta`, even if the node joins another cluster
    /// meanwhile.
    pub(crate) async fn change_topology_of(
        &self,
        meta: &Meta,
        commands: &[Vec<Change>],
    ) -> Result<Vec<Decision>, Undecided> {
        let transport = self.transport().ok_or(Undecided)?;
        if let Err(refusal) = negotiation::check_all_read(self, meta, commands).await {
            return Ok(vec![Err(refusal); commands.len()]);
        }
        meta.change(self.random.next_u64(), commands, transport).await
    }

    /// Proposes a topology change on behalf of another node. Returns false if this node does not lead the metadata
    /// group.
    pub(crate) fn propose_for_peer(&self, group: GroupId, payload: Bytes) -> bool {
        let Some(meta) = self.meta_of(group) else { return false };
        // Decode the changes only if their format alone does not allow them.
        let may_write = payload.first().is_some_and(|format| negotiation::may_write(self, &meta, *format))
            || decode_change(&payload)
                .is_some_and(|commands| negotiation::check_changes(self, &meta, &commands).is_ok());
        may_write && meta.propose_for_peer(payload)
    }
}
