//! The guarantees of the graph, on seeded random vectors.

use std::collections::BTreeSet;

use hnsw::{Filtering, Graph};
use keyspace::{Field, ModuleValue, Random, Semantics};

use crate::filter::Filter;
use crate::set::VectorSet;
use crate::vector::{Quantization, Space, Vector};

const DIMENSIONS: usize = 24;

fn new_set(quantization: Quantization, degree: usize) -> VectorSet {
    VectorSet::new(Graph::new(Space { dimensions: DIMENSIONS, quantization }, degree), None)
}

/// A vector near one of twenty centres.
fn clustered(set: &VectorSet, random: &mut Random, spread: f32) -> Vector {
    let (mut centre, signed) = (Random::new(random.bits() % 20), |of: &mut Random| of.below(2001) as f32 - 1000.0);
    set.graph.space.quantize(&[(); DIMENSIONS].map(|()| signed(&mut centre) + spread * signed(random))).unwrap()
}

fn saved(value: &ModuleValue) -> Vec<Field<'static>> {
    let mut fields = Vec::new();
    value.save(&mut |field| fields.push(field.into_owned()));
    fields
}

fn reloaded(set: &VectorSet) -> ModuleValue {
    let value = ModuleValue::new(set.clone());
    (value.module_type().load)(0, &saved(&value)).unwrap()
}

/// Adds, replaces or removes one of 400 elements.
fn change(set: &mut VectorSet, random: &mut Random, spread: f32, removals_in_ten: usize, semantics: Semantics) {
    let name = random.below(400).to_le_bytes();
    match set.slot(&name) {
        Some(slot) if random.below(10) < removals_in_ten && set.len() > 1 => drop(set.remove(slot, semantics)),
        None if removals_in_ten == 10 => (),
        _ => {
            let zero = set.graph.space.quantize(&[[0.0, -0.0][random.below(2)]; DIMENSIONS]).unwrap();
            let vector = if random.below(10) == 0 { zero } else { clustered(set, random, spread) };
            set.put(&name, vector, Some(&name[..random.below(2)]), 20, semantics);
        }
    }
}

/// Loading checks that each link has its reverse. A spread of 0 gives many equal vectors.
#[test]
fn every_element_stays_reachable_and_a_reloaded_set_changes_as_its_original_does() {
    for seed in 0..18 {
        let (mut set, mut random) = (new_set(Quantization::ALL[seed % 3], 4), Random::new(seed as u64));
        let spread = [0.0, 0.3][seed % 2];
        for (at, removals_in_ten) in [0, 3, 10, 10, 3].into_iter().enumerate() {
            let semantics = if at < [0, 1, 5][seed / 6] { Semantics::V2 } else { Semantics::V3 };
            change(&mut set, &mut random, spread, 0, semantics);
            let mut twin = reloaded(&set).downcast::<VectorSet>().unwrap().clone();
            let round = random.bits();
            for set in [&mut set, &mut twin] {
                let mut random = Random::new(round);
                (0..500).for_each(|_| change(set, &mut random, spread, removals_in_ten, semantics));
            }
            assert!(saved(&reloaded(&twin)) == saved(&ModuleValue::new(set.clone())), "{seed}");
            assert_eq!(twin.allocated_bytes(), set.allocated_bytes());
            let mut reached = BTreeSet::new();
            let accepts = &mut |slot| {
                reached.extend(set.graph.copies_of(slot).chain([slot]));
                false
            };
            set.graph.search(&set.graph.nodes[0].vector, 1, &mut Filtering { accepts, effort: usize::MAX });
            assert_eq!(reached.len(), set.len(), "{seed}");
            assert!((0..set.elements.len()).all(|slot| set.slot(&set.elements[slot].name) == Some(slot)));
        }
    }
}

#[test]
fn a_search_finds_the_nearest_elements_also_after_most_were_removed() {
    let (mut set, mut random) = (new_set(Quantization::Int8, 8), Random::new(1));
    for number in 0..3000usize {
        set.put(&number.to_le_bytes(), clustered(&set, &mut random, 0.5), None, 60, Semantics::V3);
    }
    for _ in 0..2 {
        let mut hits = 0;
        for query in (0..100).map(|_| clustered(&set, &mut random, 0.5)) {
            let found = set.graph.search(&query, 40, &mut Filtering { accepts: &mut |_| true, effort: usize::MAX });
            hits += set.graph.scan(&query, 10, &mut |_| true).iter().filter(|link| found.contains(link)).count();
        }
        assert!(hits >= 970, "{hits} of 1000 among {}", set.len());
        (0..set.len() * 4 / 5).for_each(|_| drop(set.remove(random.below(set.len()) as u32, Semantics::V3)));
    }
}

#[test]
fn zeros_and_copies_take_no_links_of_other_elements() {
    for quantization in Quantization::ALL {
        let (mut set, mut random) = (new_set(quantization, 4), Random::new(1));
        let zero = set.graph.space.quantize(&[0.0; DIMENSIONS]).unwrap();
        let repeated = clustered(&set, &mut random, 0.5);
        for number in 0..1800usize {
            let vector = [&zero, &repeated, &clustered(&set, &mut random, 0.5)][number % 3].clone();
            set.put(&number.to_le_bytes(), vector, None, 60, Semantics::V3);
        }
        for original in [0usize, 1] {
            set.remove(set.slot(&original.to_le_bytes()).unwrap(), Semantics::V3);
        }
        let is_repeated = |slot: &u32| {
            set.elements[*slot].name.as_chunks().0.iter().any(|bytes| usize::from_le_bytes(*bytes) % 3 < 2)
        };
        let linked_count = (0..set.elements.len()).filter(is_repeated).filter(|slot| !set.graph.is_copy(*slot)).count();
        assert_eq!((linked_count, set.needs_scan()), (2, false), "{quantization:?}");
    }
}

#[test]
fn a_filter_that_is_nested_deeply_is_refused_and_a_long_one_works() {
    for nesting in ["(", "!", "2**"] {
        assert!(Filter::parse(format!("{}1", nesting.repeat(10_000)).as_bytes()).is_err());
    }
    let alternatives: Vec<_> = (0..3000).map(|number| format!(".id == {number}")).collect();
    assert!(Filter::parse(alternatives.join(" or ").as_bytes()).unwrap().accepts(br#"{"id":2999}"#));
}
