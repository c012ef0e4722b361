//! Tests every path through the phases of a migration.

use std::assert_matches;

use crate::fixture::{add, meet, node, shard, single, slots};
use crate::{
    Change, MigrationId, MigrationPhase, MigrationResult, MigrationSide, NewMigration, Outcome, Refusal, ReplicaId,
    Topology,
};

const ID: MigrationId = MigrationId([7; 20]);

/// Creates a cluster of two masters, the second without slots.
fn cluster() -> Topology {
    let (mut topology, mut other) = (single(1), single(2));
    topology.apply(&add(1, "0-99")).unwrap();
    meet(&mut topology, &mut other, 9);
    topology
}

fn end(number: u8) -> MigrationSide {
    MigrationSide { shard: shard(number), node: node(number) }
}

fn begin(id: MigrationId, text: &str, manual: bool) -> Change {
    let (source, target) = (end(1), end(2));
    Change::BeginMigration(Box::new(NewMigration { id, slots: slots(text), source, target, manual, at_ms: 5 }))
}

fn give(id: MigrationId, text: &str) -> Change {
    let (source, target) = (end(1), end(2));
    Change::HandOffSlots(Box::new(NewMigration { id, slots: slots(text), source, target, manual: true, at_ms: 5 }))
}

fn ends(ending: MigrationResult) -> Change {
    Change::EndMigration { id: ID, ending, at_ms: 6 }
}

fn settled(topology: &mut Topology, number: u64) {
    for place in [1, 2] {
        let change = Change::MigrationsSettled { shard: shard(place), numbers: vec![number] };
        assert_eq!(topology.apply(&change), Ok(Outcome::Changed));
        assert_eq!(topology.apply(&change), Ok(Outcome::Unchanged));
    }
}

#[test]
fn slots_change_hands_once_and_both_fences_learn_it() {
    let mut topology = cluster();
    assert!(!topology.is_in_use(shard(2)));
    assert_eq!(topology.apply(&begin(ID, "0-9 50", false)), Ok(Outcome::Changed));
    assert!(topology.is_in_use(shard(2)), "it gets replicas before it has the slots");
    let number = topology.migrations()[0].number;
    let fences = [1, 2].map(|place| topology.shard(shard(place)).unwrap().fence());
    assert_eq!(
        topology.apply(&ends(MigrationResult::Moved(number - 1))),
        Ok(Outcome::Unchanged),
        "a step of an earlier move"
    );
    assert_eq!(topology.apply(&ends(MigrationResult::Moved(number))), Ok(Outcome::Changed));
    assert_eq!(
        topology.apply(&ends(MigrationResult::Undone(String::new()))),
        Ok(Outcome::Unchanged),
        "the first end counts"
    );
    let [source, target] = [1, 2].map(|place| topology.shard(shard(place)).unwrap());
    assert_eq!((source.slots.to_string(), target.slots.to_string()), ("10-49 51-99".into(), "0-9 50".into()));
    assert!(source.slots_version > fences[0].version && target.slots_version > fences[1].version);
    assert!(target.config_epoch > source.config_epoch);
    assert_eq!(topology.past_migrations().len(), 0, "it is not settled");
    settled(&mut topology, number);
    assert_eq!((topology.migrations().len(), topology.past_migrations().len()), (0, 1));
    assert_eq!(topology.past_migrations()[0].phase, MigrationPhase::Moved);
}

#[test]
fn a_migration_that_is_cancelled_while_interrupted_does_not_restart() {
    let mut topology = cluster();
    topology.apply(&begin(ID, "0-9", false)).unwrap();
    let number = topology.migrations()[0].number;
    topology.apply(&ends(MigrationResult::Interrupted(number))).unwrap();
    assert_eq!(topology.apply(&ends(MigrationResult::Moved(number))), Ok(Outcome::Unchanged));
    assert_eq!(topology.apply(&ends(MigrationResult::Undone(String::new()))), Ok(Outcome::Changed));
    settled(&mut topology, number);
    assert!(topology.migrations().is_empty());
}

#[test]
fn until_a_migration_is_settled_nothing_else_happens_to_its_slots() {
    let mut topology = cluster();
    topology.apply(&begin(ID, "0-9", false)).unwrap();
    let other = MigrationId([8; 20]);
    for change in [
        begin(other, "9-10", true),
        give(other, "9"),
        Change::DelSlots { node: node(1), slots: slots("5") },
        Change::FlushSlots { node: node(1) },
    ] {
        let refusal = topology.apply(&change);
        assert_matches!(refusal, Err(Refusal::SlotMigrating(_)) | Ok(Outcome::Unchanged), "{change:?}: {refusal:?}");
    }
    let number = topology.migrations()[0].number;
    topology.apply(&ends(MigrationResult::Undone("no longer wanted".into()))).unwrap();
    assert!(topology.apply(&Change::DelSlots { node: node(1), slots: slots("5") }).is_err());
    settled(&mut topology, number);
    topology.apply(&Change::DelSlots { node: node(1), slots: slots("5") }).unwrap();
}

#[test]
fn what_is_only_announced_leaves_no_trace() {
    let mut topology = cluster();
    let other = MigrationId([8; 20]);
    topology.apply(&begin(ID, "5", true)).unwrap();
    assert_eq!(topology.apply(&begin(other, "5", true)), Ok(Outcome::Unchanged), "the tool tells both ends");
    assert!(topology.is_in_use(shard(2)) && topology.migrations()[0].is_pending());
    assert_eq!(topology.apply(&ends(MigrationResult::Moved(topology.migrations()[0].number))), Ok(Outcome::Unchanged));
    topology.apply(&ends(MigrationResult::Undone(String::new()))).unwrap();
    assert!(topology.migrations().is_empty() && topology.past_migrations().is_empty() && !topology.is_in_use(shard(2)));
}

#[test]
fn slots_that_are_given_one_by_one_gather_until_the_source_begins() {
    let mut topology = cluster();
    let id = |number| MigrationId([number; 20]);
    topology.apply(&begin(id(1), "1", true)).unwrap();
    assert_eq!(topology.apply(&give(id(2), "1")), Ok(Outcome::Changed));
    assert_eq!(topology.apply(&give(id(3), "1")), Ok(Outcome::Unchanged), "it is given already");
    topology.apply(&begin(id(4), "2", true)).unwrap();
    topology.apply(&give(id(5), "2")).unwrap();
    topology.apply(&give(id(6), "4")).unwrap();
    let known = |topology: &Topology| -> Vec<_> {
        topology.migrations().iter().map(|known| (known.slots.to_string(), known.phase)).collect()
    };
    assert_eq!(known(&topology), [("1-2 4".to_owned(), MigrationPhase::Gathering)]);
    let first = topology.migrations()[0].id;
    topology.apply(&Change::StartMigration(first)).unwrap();
    assert_eq!(topology.migrations()[0].number, topology.version(), "the shards' logs take it for new");
    topology.apply(&give(id(7), "6")).unwrap();
    let waiting = ("6".to_owned(), MigrationPhase::Gathering);
    assert_eq!(known(&topology), [("1-2 4".to_owned(), MigrationPhase::Running), waiting.clone()]);
    let number = topology.migrations()[0].number;
    topology.apply(&Change::EndMigration { id: first, ending: MigrationResult::Moved(number), at_ms: 6 }).unwrap();
    settled(&mut topology, number);
    assert_eq!(known(&topology), [waiting]);
    assert_eq!(topology.past_migrations().len(), 0, "moves by hand leave no trace");
    assert_eq!(topology.owner(crate::fixture::slot(4)), Some(shard(2)));
}

#[test]
fn what_cannot_be_moved_is_refused() {
    let mut topology = cluster();
    let to = |source, target, text: &str| {
        let new = NewMigration {
            id: ID,
            slots: slots(text),
            source: end(source),
            target: end(target),
            manual: false,
            at_ms: 0,
        };
        Change::BeginMigration(Box::new(new))
    };
    for (change, expected) in [
        (to(1, 2, "99-100"), Refusal::SlotUnassigned(crate::fixture::slot(100))),
        (to(2, 1, "4"), Refusal::SlotOfAnother(crate::fixture::slot(4))),
        (to(1, 3, "4"), Refusal::UnknownShard),
        (to(1, 1, "4"), Refusal::OutOfRange),
        (to(1, 2, ""), Refusal::OutOfRange),
    ] {
        assert_eq!(topology.apply(&change), Err(expected));
    }
}

#[test]
fn an_interrupted_migration_restarts_under_another_number() {
    let mut topology = cluster();
    topology.apply(&begin(ID, "0-9", false)).unwrap();
    let number = topology.migrations()[0].number;
    topology.apply(&ends(MigrationResult::Interrupted(number))).unwrap();
    assert!(topology.migrations()[0].is_unsettled_at(shard(1)));
    settled(&mut topology, number);
    let again = &topology.migrations()[0];
    assert!(again.is_running() && again.number > number && again.id == ID);
    assert_eq!(topology.apply(&ends(MigrationResult::Moved(number))), Ok(Outcome::Unchanged));
}

#[test]
fn a_migration_ends_when_its_target_leaves() {
    for forgets in [true, false] {
        let mut topology = cluster();
        topology.apply(&begin(ID, "0-9", false)).unwrap();
        let before = topology.shard(shard(1)).unwrap().slots_version;
        let change = match forgets {
            true => Change::Forget { node: node(2) },
            false => Change::Replicate { node: node(2), shard: shard(1), replica: ReplicaId(77) },
        };
        topology.apply(&change).unwrap();
        let number = topology.migrations()[0].number;
        assert_eq!(topology.migrations()[0].phase, MigrationPhase::Undone { again: false });
        assert!(topology.shard(shard(1)).unwrap().slots_version > before, "the source's log learns it");
        topology.apply(&Change::MigrationsSettled { shard: shard(1), numbers: vec![number] }).unwrap();
        assert!(topology.migrations().is_empty() && !topology.past_migrations()[0].reason.is_empty());
    }
}
