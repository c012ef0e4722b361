//! An array against a plain model, on seeded random changes.

use std::collections::BTreeMap;

use keyspace::{ModuleData, Random};

use crate::{Array, INDEX_MAX};

#[test]
fn an_array_behaves_as_a_sorted_map_and_its_clones_do_not_change() {
    for seed in 0..24 {
        let (mut random, mut array, mut model) = (Random::new(seed), Array::default(), BTreeMap::new());
        let (span, length_max) = ([50, 2000, INDEX_MAX][seed as usize % 3], [4, 60, 1500, 12][seed as usize % 4]);
        for step in 0..600 {
            let (clone, count) = (array.clone(), model.len());
            let [index, other] = [(); 2].map(|()| INDEX_MAX - random.bits() % span);
            if random.below(25) == 0 {
                let indexes = index..=index.saturating_add(random.bits() % (span / 8));
                model.retain(|at, _| !indexes.contains(at));
                assert_eq!(array.remove(&indexes), (count - model.len()) as u64);
            } else {
                let value = vec![step as u8; random.below(length_max)];
                assert_eq!(array.set(index, &value), model.insert(index, value).is_none());
            }
            let wanted = || model.range(index.min(other)..=index.max(other)).map(|(at, value)| (*at, &value[..]));
            assert!(array.between(index.min(other), index.max(other)).eq(wanted()), "{seed}");
            assert!(array.between(index.max(other), index.min(other)).eq(wanted().rev()), "{seed}");
            assert_eq!(array.get(other), model.get(&other).map(Vec::as_slice));
            assert_eq!(array.len(), model.last_key_value().map_or(0, |(at, _)| at + 1));
            assert_eq!((array.count(), clone.ascending(0..=INDEX_MAX).count()), (model.len() as u64, count));
        }
    }
}

#[test]
fn short_values_take_little_memory_in_any_order_of_writes() {
    const COUNT: u64 = 20_011;
    for step in [1, COUNT - 1, 7919] {
        let mut array = Array::default();
        (0..COUNT).for_each(|number| assert!(array.set(number * step % COUNT, b"21.5")));
        assert!(array.allocated_bytes() < 8 * COUNT as usize, "{step}: {}", array.allocated_bytes());
    }
}
