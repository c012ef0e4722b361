//! Tests that a shard keeps its copies when a node falls silent in the middle of a change of voters.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::fixture::{World, meet, node, shard, single};
use crate::{MigrationId, OperationKind, OperationState};

fn groups(world: &World) -> Vec<Group> {
    world.serving().into_iter().chain([Group::Meta]).collect()
}

fn begin(kind: OperationKind, number: u8, id: u8) -> Change {
    Change::BeginOperation { id: MigrationId([id; 20]), kind, node: node(number), force: true, at_ms: 0 }
}

/// Three masters, of which node 4 is about to replace node 2. No leader has acted on the plan yet.
fn replacing(dead: &[u8]) -> World {
    let mut world = World::create(3, 0);
    world.converge();
    world.dead.extend(dead.iter().copied().map(node));
    meet(&mut world.topology, &mut single(4), 604);
    let replica = world.draw();
    world.apply(&Change::Replicate { node: node(4), shard: shard(2), replica });
    world.apply(&begin(OperationKind::Replace, 2, 1));
    world.plan(&world.liveness());
    world
}

#[test]
fn a_replacement_waits_for_a_new_node_that_falls_silent() {
    for dead in [&[][..], &[2]] {
        let mut world = replacing(dead);
        world.dead.insert(node(4));
        world.converge();
        for group in groups(&world) {
            assert_eq!(world.voters(group), [1, 2, 3].map(node).into(), "{group:?}, dead: {dead:?}");
        }
        world.dead.remove(&node(4));
        world.converge();
        for group in groups(&world) {
            assert_eq!(world.voters(group), [1, 3, 4].map(node).into(), "{group:?}, dead: {dead:?}");
        }
    }
}

#[test]
fn a_replacement_is_cancelled_and_its_dead_node_forgotten() {
    let mut world = replacing(&[]);
    let before = world.serving().into_iter().map(|group| world.groups[&group].voters.clone()).collect::<Vec<_>>();
    world.dead.insert(node(4));
    world.apply(&world.topology.operations()[0].update(OperationState::Cancelled, "", 1));
    world.apply(&Change::Forget { node: node(4) });
    world.converge();
    let after = world.serving().into_iter().map(|group| world.groups[&group].voters.clone()).collect::<Vec<_>>();
    assert_eq!(after, before);
    assert_eq!(world.topology.underreplicated_shards(|_, _| true), 0);
}

#[test]
fn a_node_that_falls_silent_while_its_replica_is_renewed_costs_no_other_voter() {
    let mut world = World::create(3, 0);
    world.converge();
    let (old, replica) = (world.topology.shards()[&shard(1)].replica_on(node(3)).unwrap().id, world.draw());
    world.apply(&Change::Renew { shard: shard(1), old, replica });
    world.dead.insert(node(3));
    world.converge();
    assert_eq!(world.voters(Group::Shard(shard(1))), [1, 2, 3].map(node).into());
}

#[test]
fn a_silent_voter_of_the_metadata_group_can_give_up_its_vote() {
    let mut world = World::create(3, 0);
    world.converge();
    let replica = world.topology.meta().iter().find(|replica| replica.node == node(3)).unwrap().id;
    world.dead.insert(node(3));
    world.apply(&Change::Want { group: Group::Meta, replica, wanted: Standing::Learner });
    world.converge();
    assert!(!world.voters(Group::Meta).contains(&node(3)));
}

#[test]
fn the_survivor_of_a_recovery_keeps_its_copy_while_the_shard_lacks_voters() {
    let mut world = World::create(3, 0);
    world.converge();
    let group = Group::Shard(shard(1));
    world.apply(&Change::Recover { group, generation: 1, node: node(3), replica: ReplicaId(1 << 40) });
    world.groups.remove(&group);
    world.dead.insert(node(2));
    world.converge();
    assert_eq!(world.voters(group), [node(1)].into());
    let kept = *world.topology.shards()[&shard(1)].replica_on(node(3)).expect("the survivor has a copy");
    assert_eq!((kept.is, kept.wanted), (Standing::Learner, Standing::Learner));
    world.dead.clear();
    world.converge();
    assert_eq!(world.voters(group), [1, 2, 3].map(node).into());
    assert_eq!(world.topology.shards()[&shard(1)].replica_on(node(3)).map(|replica| replica.id), Some(kept.id));
}

#[derive(Clone, Debug)]
enum Event {
    /// A new node joins as a master, or else the shard with this number.
    Join(Option<u8>),
    Begin(OperationKind, u8),
    Cancel,
    /// This node is the only silent one, for so many ms.
    Silence(u8, u64),
    /// The leaders act on the plans.
    Converge,
}

fn an_event() -> impl Strategy<Value = Event> {
    let kind = prop_oneof![Just(OperationKind::Drain), Just(OperationKind::Remove)];
    let silent_ms = prop_oneof![Just(0), Just(LIVE_WITHIN_MS + 1), Just(u64::MAX)];
    prop_oneof![
        2 => proptest::option::of(1..4u8).prop_map(Event::Join),
        2 => (kind, 1..6u8).prop_map(|(kind, number)| Event::Begin(kind, number)),
        1 => Just(Event::Cancel),
        4 => (1..6u8, silent_ms).prop_map(|(number, ms)| Event::Silence(number, ms)),
        2 => Just(Event::Converge),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(512) })]

    #[test]
    fn no_group_has_fewer_than_three_voters_while_three_nodes_stay(events in vec(an_event(), 1..14)) {
        let mut world = World::create(3, 0);
        world.converge();
        let mut silent = (node(1), 0);
        for (id, event) in (1..).zip(&events) {
            match *event {
                Event::Join(home) => {
                    let number = u8::try_from(world.topology.nodes().len()).unwrap() + 1;
                    meet(&mut world.topology, &mut single(number), 600 + u64::from(number));
                    if let Some(home) = home {
                        let replica = world.draw();
                        world.apply(&Change::Replicate { node: node(number), shard: shard(home), replica });
                    }
                }
                // The topology refuses unknown nodes and operations that conflict.
                Event::Begin(kind, number) if !kind.removes() || world.topology.staying_count() > 3 => {
                    let _ = world.topology.apply(&begin(kind, number, id));
                }
                Event::Cancel if let Some(last) = world.topology.operations().last() => {
                    world.apply(&last.update(OperationState::Cancelled, "", 1));
                }
                Event::Silence(number, ms) => silent = (node(number), ms),
                _ => (),
            }
            let mut liveness = Liveness::all_live(&world.topology);
            liveness.silent_ms.insert(silent.0, silent.1);
            world.dead = (silent.1 > 0).then_some(silent.0).into_iter().collect();
            match event {
                Event::Converge => world.converge_with(&liveness),
                _ => _ = world.plan(&liveness),
            }
            for group in groups(&world) {
                let replicas = world.topology.replicas(group);
                let wanted_count = replicas.iter().filter(|replica| replica.wanted == Standing::Voter).count();
                prop_assert!(wanted_count >= 3 && world.voters(group).len() >= 3, "{:?}: {:?}", group, replicas);
            }
        }
        world.dead.clear();
        world.converge();
        for group in groups(&world) {
            prop_assert!(world.topology.replicas(group).iter().all(|replica| replica.is == replica.wanted));
        }
    }
}
