//! What the metadata group writes, and which versions can read it.

use std::assert_matches;

use topology::{ClusterId, Endpoint, InitialNode, NodeId, ReplicaId, ShardId};

use super::*;

const NODE: NodeId = NodeId([1; 20]);

fn bootstrapped() -> MetaState {
    let first = Topology::single(InitialNode {
        cluster: ClusterId(1),
        node: NODE,
        endpoint: Endpoint::default(),
        meta_replica: ReplicaId(2),
        shard: ShardId(3),
        replica: ReplicaId(4),
    });
    let mut state = MetaState::default();
    assert_eq!(state.apply(&[&[1, BOOTSTRAP][..], &first.encode()].concat()), Ok(None));
    state
}

/// An earlier release asks for an upgrade if an entry's first byte, the format version, is higher than 1.
#[test]
fn only_what_needs_a_newer_version_says_so() {
    let mut state = bootstrapped();
    let bump = encode_change(7, &[vec![Change::BumpEpoch { node: NODE }]]);
    let set = encode_change(8, &[vec![Change::SetFunctions { version: 1, payload: (*b"code").into() }]]);
    let users = encode_change(9, &[vec![Change::SetUsers { version: 1, payload: (*b"users").into() }]]);
    assert_eq!((bump[0], set[0], users[0]), (FIRST_FORMAT, 2, 3));
    for (id, entry) in [(7, bump), (8, set), (9, users)] {
        let decided = state.apply(&entry).unwrap();
        assert_matches!(&decided, Some((of, decisions)) if *of == id && decisions[0].is_ok());
        assert_eq!(state.apply(&entry), Ok(None), "it was made before");
    }
    let read = MetaState::decode(&state.encode()).unwrap();
    assert_eq!((read.topology, read.applied_ids), (state.topology, state.applied_ids));
    assert!(MetaState::default().apply(&[NEWEST_FORMAT + 1, CHANGE]).is_err());
}
