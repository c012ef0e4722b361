use std::sync::Arc;

use raft::NodeId;

use super::*;

const GROUP: GroupId = GroupId(7);

fn id(term: u64, index: u64) -> LogId {
    LogId { term, index }
}

/// Stores the last saved bytes in memory. Clones share them.
#[derive(Clone, Default)]
struct MemoryNotes(Arc<Mutex<Vec<u8>>>);

impl Notes for MemoryNotes {
    fn load(&self) -> Vec<u8> {
        self.0.lock().clone()
    }

    fn save(&mut self, bytes: Vec<u8>) {
        *self.0.lock() = bytes;
    }
}

fn voters(count: u64) -> Status {
    let member = |number: u64| Member {
        replica: ReplicaId(number),
        node: NodeId([1; 20]),
        peer_address: format!("127.0.0.1:{number}"),
        client_address: String::new(),
        is_vote_only: false,
    };
    Status { voters: (0..count).map(|number| (ReplicaId(number), member(number))).collect(), ..Status::default() }
}

#[test]
fn what_is_known_is_there_after_a_start_and_cuts_are_noticed() {
    let paper = MemoryNotes::default();
    let known = Acknowledged::new(Box::new(paper.clone()));
    known.record_voters(GROUP, &voters(3));
    known.record(GROUP, [(ReplicaId(0), id(2, 9)), (ReplicaId(1), id(2, 8))]);
    known.record(GroupId(8), [(ReplicaId(4), id(1, 1))]);
    known.save(|group| group == GROUP);
    let next = Acknowledged::new(Box::new(paper.clone()));
    assert_eq!(next.voters(GROUP).len(), 3);
    assert_eq!((next.upto(GROUP, ReplicaId(0)), next.upto(GROUP, ReplicaId(2))), (Some(id(2, 9)), None));
    assert_eq!(next.upto(GroupId(8), ReplicaId(4)), None, "the group is not held any more");
    let bytes = paper.load();
    assert!((1..bytes.len()).all(|cut| decode(&bytes[..cut]).is_none()));
}

#[test]
fn what_was_acknowledged_never_becomes_less_until_it_is_forgotten() {
    let known = Acknowledged::new(Box::new(MemoryNotes::default()));
    for (upto, expected) in [(id(2, 9), id(2, 9)), (id(2, 8), id(2, 9)), (id(3, 4), id(3, 4)), (id(2, 10), id(3, 4))] {
        known.record(GROUP, [(ReplicaId(1), upto)]);
        assert_eq!(known.upto(GROUP, ReplicaId(1)), Some(expected));
    }
    known.forget(GROUP, ReplicaId(1));
    assert_eq!(known.upto(GROUP, ReplicaId(1)), None);
}

#[test]
fn replicas_that_were_replaced_long_ago_make_room() {
    let known = Acknowledged::new(Box::new(MemoryNotes::default()));
    for number in 0..200 {
        known.record(GROUP, [(ReplicaId(number), id(1, number))]);
    }
    assert_eq!(known.groups.lock()[&GROUP].upto.len(), REPLICAS_MAX);
    assert_eq!(known.upto(GROUP, ReplicaId(199)), Some(id(1, 199)));
}
