//! Tracks which of a node's replicas a recovery has superseded. The marks are not stored: a starting node asks again.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use raft::ReplicaId;

/// The marks of a node's replicas.
#[derive(Default)]
pub(crate) struct SupersededMarks(Mutex<BTreeMap<ReplicaId, Mark>>);

#[derive(Clone, Copy, Default)]
struct Mark {
    state: State,
    /// How often the mark was cleared.
    reuse_count: u32,
    /// Whether the replica was ever superseded by a recovery that has not lasted.
    was_reinstated: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    Usable,
    Superseded,
    /// Still out of service, but the recovery has given way to a history that counts on the replica.
    Reinstated,
}

impl SupersededMarks {
    /// Marks a replica as superseded. Returns whether it was usable.
    pub(crate) fn supersede(&self, replica: ReplicaId) -> bool {
        std::mem::replace(&mut self.0.lock().entry(replica).or_default().state, State::Superseded) == State::Usable
    }

    /// Asks for a superseded replica to be opened again. It stays superseded until [`Self::reuse`].
    pub(crate) fn reinstate(&self, replica: ReplicaId) {
        if let Some(mark) = self.0.lock().get_mut(&replica).filter(|mark| mark.state == State::Superseded) {
            (mark.state, mark.was_reinstated) = (State::Reinstated, true);
        }
    }

    /// Clears the mark, so that a replica can be opened with this id.
    pub(crate) fn reuse(&self, replica: ReplicaId) {
        if let Some(mark) = self.0.lock().get_mut(&replica).filter(|mark| mark.state != State::Usable) {
            (mark.state, mark.reuse_count) = (State::Usable, mark.reuse_count + 1);
        }
    }

    pub(crate) fn is_superseded(&self, replica: ReplicaId) -> bool {
        self.get(replica).state != State::Usable
    }

    pub(crate) fn is_reinstated(&self, replica: ReplicaId) -> bool {
        self.get(replica).state == State::Reinstated
    }

    /// Whether this process has ever reinstated a replica.
    pub(crate) fn has_reinstated(&self) -> bool {
        self.0.lock().values().any(|mark| mark.was_reinstated)
    }

    /// Returns a closure that tells whether the replica has been superseded at any time since this call. The task that
    /// opens the replica must then end, because the task that clears the mark opens the replica itself.
    pub(crate) fn watch(&self, replica: ReplicaId) -> impl Fn() -> bool {
        let reuse_count = self.get(replica).reuse_count;
        move || self.is_superseded(replica) || self.get(replica).reuse_count != reuse_count
    }

    fn get(&self, replica: ReplicaId) -> Mark {
        self.0.lock().get(&replica).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLICA: ReplicaId = ReplicaId(7);

    #[test]
    fn a_reinstated_replica_stays_superseded_until_it_is_reused() {
        let marks = SupersededMarks::default();
        marks.reinstate(REPLICA);
        assert!(!marks.is_superseded(REPLICA) && !marks.has_reinstated());
        assert!(marks.supersede(REPLICA));
        marks.reinstate(REPLICA);
        assert!(marks.is_superseded(REPLICA) && marks.is_reinstated(REPLICA));
        marks.reuse(REPLICA);
        assert!(!marks.is_superseded(REPLICA) && !marks.is_reinstated(REPLICA) && marks.has_reinstated());
    }

    #[test]
    fn another_recovery_cancels_a_reinstatement() {
        let marks = SupersededMarks::default();
        marks.supersede(REPLICA);
        marks.reinstate(REPLICA);
        assert!(!marks.supersede(REPLICA));
        assert!(!marks.is_reinstated(REPLICA));
    }

    #[test]
    fn a_watcher_notices_a_mark_that_is_already_cleared() {
        let marks = SupersededMarks::default();
        let was_superseded = marks.watch(REPLICA);
        marks.reuse(REPLICA);
        assert!(!was_superseded());
        marks.supersede(REPLICA);
        marks.reuse(REPLICA);
        assert!(was_superseded());
        assert!(!marks.watch(REPLICA)());
    }
}
