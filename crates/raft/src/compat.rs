//! The released formats of a [`Member`] have no field for `is_vote_only`. They store it as a prefix of the client address.

use crate::ids::{NodeId, ReplicaId};
use crate::member::Member;

const VOTE_ONLY_PREFIX: &str = "voter ";

impl Member {
    /// Builds a member from the fields of a log entry or a message.
    pub fn from_stored(replica: ReplicaId, node: NodeId, peer_address: String, client_address: &str) -> Self {
        let of_voter = client_address.strip_prefix(VOTE_ONLY_PREFIX);
        let client_address = of_voter.unwrap_or(client_address).to_owned();
        Self { replica, node, peer_address, client_address, is_vote_only: of_voter.is_some() }
    }

    /// The client address as log entries and messages have it.
    pub fn stored_client_address(&self) -> String {
        format!("{}{}", if self.is_vote_only { VOTE_ONLY_PREFIX } else { "" }, self.client_address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_marks_a_vote_only_member() {
        for (stored, is_vote_only) in [("voter a:1", true), ("a:1", false)] {
            let member = Member::from_stored(ReplicaId(1), NodeId([2; 20]), "a:1".to_owned(), stored);
            assert_eq!((&*member.client_address, member.is_vote_only), ("a:1", is_vote_only));
            assert_eq!(member.stored_client_address(), stored);
        }
    }
}
