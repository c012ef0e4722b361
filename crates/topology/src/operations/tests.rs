//! Tests the draining of nodes.

use super::*;
use crate::fixture::{World, meet, node, shard, single};
use crate::{MigrationResult, Outcome, Refusal};

const ID: MigrationId = MigrationId([7; 20]);

fn drain(number: u8, force: bool) -> Change {
    begin(7, OperationKind::Drain, number, force)
}

fn begin(id: u8, kind: OperationKind, number: u8, force: bool) -> Change {
    Change::BeginOperation { id: MigrationId([id; 20]), kind, node: node(number), force, at_ms: 5 }
}

/// Runs the operations until nothing is left to do. Returns how many slots went to each shard.
fn run_operations(world: &mut World) -> Vec<(ShardId, usize)> {
    let (mut given, mut drawn) = (Vec::new(), u8::try_from(world.topology.past_migrations().len()).unwrap());
    for _ in 0..9 {
        world.converge();
        let mut draw = || {
            drawn += 1;
            MigrationId([100 + drawn; 20])
        };
        for change in next_steps(&world.topology, 9, &mut draw).into_iter().flatten() {
            world.apply(&change);
            let Change::BeginMigration(new) = change else { continue };
            given.push((new.target.shard, new.slots.len()));
            let number = world.topology.migrations().last().unwrap().number;
            world.apply(&Change::EndMigration { id: new.id, ending: MigrationResult::Moved(number), at_ms: 9 });
            let operation = world.topology.operations().last().unwrap();
            let waits = |now_ms| awaits_source(&world.topology, operation, now_ms);
            assert_eq!((waits(9), waits(9 + SETTLED_WITHIN_MS)), (operation.kind.drains(), false));
            for shard in [new.source.shard, new.target.shard] {
                world.apply(&Change::MigrationsSettled { shard, numbers: vec![number] });
            }
        }
    }
    given
}

#[test]
fn a_master_without_replicas_gives_its_slots_and_votes_away() {
    let mut world = World::create(4, 0);
    world.converge();
    assert_eq!(world.apply(&drain(4, false)), Outcome::Changed);
    assert_eq!(world.topology.apply(&drain(4, false)), Ok(Outcome::Unchanged));
    let before = world.topology.remaining(node(4));
    assert!(before.slots == 4096 && before.votes > 1, "{before:?}");
    world.converge();
    assert!(world.voters(Group::Shard(shard(4))).contains(&node(4)), "the master serves its slots until they migrate");
    let given = run_operations(&mut world);
    assert_eq!(given.iter().map(|(_, count)| count).sum::<usize>(), 4096);
    assert!(given.iter().all(|(_, count)| (1364..=1367).contains(count)), "{given:?}");
    assert_eq!(world.topology.operations()[0].state, OperationState::Done);
    assert!(world.topology.remaining(node(4)).is_nothing());
    world.apply(&Change::Forget { node: node(4) });
    assert_eq!(world.topology.operations()[0].state, OperationState::Left);
}

#[test]
fn slots_stay_with_a_replica_that_stays() {
    let mut world = World::create(6, 1);
    world.converge();
    world.apply(&drain(1, false));
    assert!(run_operations(&mut world).is_empty());
    let remaining = world.topology.remaining(node(1));
    assert_eq!((remaining.slots, remaining.votes), (0, 0), "{remaining:?}");
    let heir = world.topology.nodes().iter().find(|(id, known)| **id != node(1) && known.home == shard(1)).unwrap().0;
    assert!(remaining.leads, "the leader hands over by itself");
    world.apply(&Change::LeaderChanged { shard: shard(1), term: 99, node: *heir });
    run_operations(&mut world);
    assert_eq!(world.topology.operations()[0].state, OperationState::Done);
}

#[test]
fn what_would_cost_copies_is_refused_and_a_drain_can_be_cancelled() {
    let mut world = World::create(3, 0);
    world.converge();
    assert_eq!(world.topology.apply(&drain(9, false)), Err(Refusal::UnknownNode(node(9))));
    assert_eq!(world.topology.apply(&drain(3, false)), Err(Refusal::TooFewNodes(2)));
    world.apply(&drain(3, true));
    assert!(world.topology.is_draining(node(3)));
    world.apply(&world.topology.operations()[0].update(OperationState::Cancelled, "", 6));
    assert!(!world.topology.is_draining(node(3)) && run_operations(&mut world).is_empty());
}

#[test]
fn a_rebalance_gives_an_empty_master_its_share() {
    let mut world = World::create(4, 0);
    world.apply(&drain(4, false));
    let rebalance = begin(8, OperationKind::Rebalance, 1, false);
    assert_eq!(world.topology.apply(&rebalance), Err(Refusal::OperationRuns(ID)));
    run_operations(&mut world);
    world.apply(&world.topology.operations()[0].update(OperationState::Cancelled, "", 6));
    world.apply(&rebalance);
    assert_eq!(world.topology.operations()[1].work, 4096);
    assert!(run_operations(&mut world).iter().all(|(target, _)| *target == shard(4)));
    assert!(world.topology.shards().values().all(|shard| shard.slots.len() == 4096));
    assert_eq!(world.topology.operations()[1].state, OperationState::Done);
}

#[test]
fn a_node_that_is_removed_is_forgotten_in_the_end() {
    let mut world = World::create(4, 0);
    world.apply(&drain(4, false));
    assert_eq!(world.apply(&begin(8, OperationKind::Remove, 4, false)), Outcome::Changed);
    run_operations(&mut world);
    assert_eq!(world.topology.node(node(4)), None);
    assert!(world.topology.operations().iter().all(|known| known.is_over()));
    assert_eq!(Topology::decode(&world.topology.encode()).as_ref(), Ok(&world.topology));
}

#[test]
fn a_dead_master_of_four_is_replaced() {
    let mut world = World::create(4, 0);
    world.converge();
    world.dead.insert(node(1));
    meet(&mut world.topology, &mut single(5), 605);
    let replica = world.draw();
    world.apply(&Change::Replicate { node: node(5), shard: shard(1), replica });
    world.apply(&begin(8, OperationKind::Replace, 1, true));
    world.converge();
    world.apply(&Change::LeaderChanged { shard: shard(1), term: 99, node: node(5) });
    run_operations(&mut world);
    assert_eq!(world.topology.node(node(1)), None);
    assert_eq!(world.voters(Group::Meta).len(), 3);
}

#[test]
fn one_of_five_voters_of_the_metadata_group_is_drained() {
    let mut world = World::create(5, 0);
    world.converge();
    assert_eq!(world.voters(Group::Meta).len(), 5);
    world.apply(&drain(5, false));
    run_operations(&mut world);
    assert_eq!(world.topology.operations()[0].state, OperationState::Done);
    assert_eq!(world.voters(Group::Meta).len(), 3);
    world.apply(&world.topology.operations()[0].update(OperationState::Cancelled, "", 6));
    world.converge();
    assert_eq!(world.voters(Group::Meta).len(), 5);
}

#[test]
fn a_forced_removal_from_three_nodes_ends_but_a_forced_drain_keeps_three_voters() {
    let mut world = World::create(3, 0);
    world.converge();
    world.dead.insert(node(3));
    world.apply(&drain(3, true));
    world.converge();
    assert!(world.serving().into_iter().chain([Group::Meta]).all(|group| world.voters(group).len() == 3));
    world.apply(&begin(8, OperationKind::Remove, 3, true));
    run_operations(&mut world);
    assert_eq!(world.topology.node(node(3)), None);
}

#[test]
fn a_draining_node_keeps_its_votes_while_another_voter_is_replaced() {
    let mut world = World::create(3, 0);
    world.converge();
    world.apply(&drain(3, true));
    run_operations(&mut world);
    meet(&mut world.topology, &mut single(4), 604);
    let mut liveness = crate::Liveness::all_live(&world.topology);
    let mut planned = |silent_ms| {
        liveness.silent_ms.insert(node(2), silent_ms);
        crate::plan(&world.topology, &liveness, crate::QUIET_MS, &mut || crate::ReplicaId(u64::MAX)).concat()
    };
    let drops_draining = |change: &Change| match *change {
        Change::Want { group, replica, .. } => {
            world.topology.replicas(group).iter().any(|known| known.id == replica && known.node == node(3))
        }
        _ => false,
    };
    let silences_ms = [0, crate::LIVE_WITHIN_MS + 1, u64::MAX];
    assert_eq!(silences_ms.map(|silent_ms| planned(silent_ms).iter().any(drops_draining)), [true, false, false]);
}
