//! The guarantees of each type, on seeded random items.

use std::collections::BTreeMap;

use keyspace::{Field, ModuleData, ModuleValue, Random};

use crate::bloom::BloomFilter;
use crate::count_min::CountMinSketch;
use crate::cuckoo::{CuckooFilter, Options, Refusal};
use crate::t_digest::TDigest;
use crate::top_k::TopK;

fn item(number: usize) -> Vec<u8> {
    format!("item:{number}").into_bytes()
}

/// A number whose probability falls with its size.
fn skewed(random: &mut Random) -> usize {
    let bits = random.below(14);
    random.below(1 << bits)
}

fn fields_of(value: &ModuleValue) -> Vec<Field<'static>> {
    let mut fields = Vec::new();
    value.save(&mut |field| fields.push(field.into_owned()));
    fields
}

/// Checks that a value loads as it was saved, and that no damaged field makes the loader panic.
fn check_saved(data: impl ModuleData) {
    let value = ModuleValue::new(data);
    let (of, saved) = (value.module_type(), fields_of(&value));
    assert_eq!(fields_of(&(of.load)(of.version, &saved).unwrap()), saved);
    for at in 0..saved.len().min(30) {
        assert!((of.load)(of.version, &saved[..at]).is_err());
        for field in [Field::Integer(0), Field::Integer(u64::MAX), Field::Double(f64::NAN), Field::Bytes(b"".into())] {
            let mut damaged = saved.clone();
            damaged[at] = field;
            drop((of.load)(of.version, &damaged));
        }
    }
}

#[test]
fn a_bloom_filter_has_no_false_negatives_and_keeps_its_error_rate_as_it_grows() {
    let mut filter = BloomFilter::new(500, 0.01, 2, true).unwrap();
    for item in (0..50_000).map(item) {
        if !filter.contains(&item) {
            filter.insert(&item).unwrap();
        }
    }
    assert!((0..50_000).all(|number| filter.contains(&item(number))));
    assert!((50_000..150_000).filter(|number| filter.contains(&item(*number))).count() < 1100);
    check_saved(filter);
}

#[test]
fn a_cuckoo_filter_keeps_every_item_through_growth_refusals_and_compaction() {
    for (seed, (bucket_size, expansion)) in (1..).zip([(1, 1), (2, 0), (2, 3), (4, 1), (7, 2)]) {
        let mut filter = CuckooFilter::new(256, Options { bucket_size, max_iterations: 20, expansion }).unwrap();
        let (mut random, mut stored) = (Random::new(seed), Vec::new());
        for step in 0..4000 {
            if stored.is_empty() || random.below(4000) > step {
                match filter.insert(&item(step)) {
                    Ok(()) => stored.push(item(step)),
                    Err(why) => assert_eq!((why, expansion), (Refusal::Full, 0)),
                }
            } else {
                filter.delete(&stored.swap_remove(random.below(stored.len())));
            }
            if step % 100 == 0 {
                assert!(stored.iter().all(|item| filter.contains(item) && filter.count(item) > 0), "{seed} {step}");
            }
        }
        check_saved(filter);
    }
}

#[test]
fn a_count_min_sketch_never_counts_too_little_and_merges_exactly() {
    let mut sketches = [(); 3].map(|()| CountMinSketch::new(2000, 5).unwrap());
    let (mut random, mut counts) = (Random::new(1), BTreeMap::<usize, u32>::new());
    for step in 0..20_000 {
        let number = skewed(&mut random);
        *counts.entry(number).or_default() += 1;
        sketches[step % 2].add(&item(number), 1);
        sketches[2].add(&item(number), 1);
    }
    let [even, odd, all] = sketches;
    assert!(counts.iter().all(|(number, count)| (*count..count + 20).contains(&all.estimate(&item(*number)))));
    let merged = CountMinSketch::merge(&[(&even, 1), (&odd, 1)]).unwrap();
    assert_eq!(fields_of(&ModuleValue::new(merged)), fields_of(&ModuleValue::new(all.clone())));
    assert!(CountMinSketch::merge(&[(&even, 1), (&all, -1)]).is_none());
    check_saved(all);
}

#[test]
fn a_top_k_finds_the_most_frequent_items() {
    for increment in [1, 300] {
        let (mut top, mut random) = (TopK::new(8, 200, 5, 0.9).unwrap(), Random::new(1));
        (0..50_000).for_each(|_| drop(top.add(&item(skewed(&mut random)), increment)));
        assert!((0..8).all(|number| top.contains(&item(number))), "{:?}", top.list());
        check_saved(top);
    }
    let mut top = TopK::new(8, 200, 5, 0.9).unwrap();
    top.add(b"", 100_000_000);
    top.add(b"zero\0byte", 90_000_000);
    assert_eq!(top.list(), [(&b""[..], 100_000_000), (b"zero\0byte", 90_000_000)]);
    check_saved(top);
}

/// One draw stands for many trials, so a large increment must wear a count down as fast as many small ones.
#[test]
fn a_large_increment_of_a_top_k_acts_like_its_single_occurrences() {
    let takeovers = |increment: u32| {
        let takes_over = |number: &usize| {
            let mut top = TopK::new(1, 1, 1, 0.9).unwrap();
            top.add(b"first", 20);
            (0..70 / increment).for_each(|_| drop(top.add(&item(*number), increment)));
            top.count(&item(*number)) > 0
        };
        (0..2000).filter(takes_over).count()
    };
    let (single, at_once) = (takeovers(1), takeovers(70));
    assert!((600..1400).contains(&single) && single.abs_diff(at_once) < 120, "{single} {at_once}");
}

/// Drawing each of these decrements would take hours.
#[test]
fn a_top_k_with_a_decay_near_1_takes_a_large_increment_at_once() {
    for (decay, increment, first, second) in [
        (1.0, 400_000_000, 600_000_000, 0),
        (1.0, 1_500_000_000, 0, 500_000_001),
        (1.0 - 1e-9, 400_000_000, 840_800_000, 0),
        (1.0 - 1e-9, 2_000_000_000, 0, 281_700_000),
    ] {
        let mut top = TopK::new(2, 1, 256, decay).unwrap();
        top.add(b"first", 1_000_000_000);
        top.add(b"second", increment);
        let margin = if decay < 1.0 { 100_000 } else { 0 };
        let counts = [top.count(b"first"), top.count(b"second")];
        assert!(counts[0].abs_diff(first) <= margin && counts[1].abs_diff(second) <= margin, "{decay}: {counts:?}");
    }
}

#[test]
fn a_t_digest_is_accurate_and_does_not_depend_on_how_observations_are_batched() {
    let mut random = Random::new(1);
    let values: Vec<f64> = (0..50_000).map(|_| random.below(1_000_000) as f64).collect();
    let [mut single, mut batched, mut merged] = [(); 3].map(|()| TDigest::new(100).unwrap());
    values.iter().for_each(|value| single.add(&[*value]));
    for batch in values.chunks(1777) {
        let mut part = TDigest::new(100).unwrap();
        part.add(batch);
        merged.merge(&part);
        batched.add(batch);
    }
    assert_eq!(fields_of(&ModuleValue::new(single)), fields_of(&ModuleValue::new(batched.clone())));
    for distribution in [&batched, &merged].map(|digest| digest.distribution().unwrap()) {
        for (fraction, error) in [(0.001, 0.001), (0.1, 0.01), (0.5, 0.01), (0.99, 0.002)] {
            assert!((distribution.quantile(fraction) / 1e6 - fraction).abs() < error, "{fraction}");
            assert!((distribution.cdf(fraction * 1e6) - fraction).abs() < error, "{fraction}");
        }
    }
    batched.add(&[f64::MAX, f64::MIN].repeat(5000));
    check_saved(batched);
}
