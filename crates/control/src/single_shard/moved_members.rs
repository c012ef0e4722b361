//! Stores the new address of a moved server in the membership of its group.
//!
//! A moved server announces its address (`identity/single_process.rs`), but the others keep that only in memory. After a
//! restart they have nothing but the membership.

use raft::{Member, Status};

use crate::control_plane::ControlPlane;

/// Finds a member whose stored peer address is outdated, and returns it with its current addresses. `local` is the
/// leader itself. Its stored address is empty if it began as a single server.
pub(super) fn find(node: &ControlPlane, status: &Status, local: &Member) -> Option<Member> {
    let addresses = node.transport()?.addresses();
    let moved = addresses.moved();
    let current = |known: &Member| {
        if known.replica == local.replica {
            return (known.peer_address != local.peer_address).then(|| local.clone());
        }
        let (_, peer_address) =
            moved.iter().find(|(id, address)| *id == known.node && *address != known.peer_address)?.clone();
        let client_address = if known.is_vote_only { peer_address.clone() } else { addresses.client_address(known) };
        Some(Member { peer_address, client_address, ..known.clone() })
    };
    status.voters.values().chain(status.learners.values()).find_map(current)
}
