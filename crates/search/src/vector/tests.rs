//! Compares the index with exact search, on seeded random vectors.

use std::cell::Cell;

use keyspace::Random;

use super::*;

const DIMENSIONS: usize = 18;
const OPTIONS: GraphOptions = GraphOptions { m: 8, ef_construction: 40, ef_runtime: 20, epsilon: 0.01 };
const ALL: Filter<'_> = Filter { candidates: None, accepts: &|_| true, is_exact: false };

fn space(element_type: ElementType, metric: Metric) -> Space {
    Space { element_type, dimensions: DIMENSIONS, metric }
}

/// A vector near one of ten centres, with one of many lengths.
fn clustered(space: Space, random: &mut Random) -> Vector {
    let (mut centre, signed) = (Random::new(random.bits() % 10), |of: &mut Random| of.below(201) as f64 - 100.0);
    let scale = (20 + random.below(60)) as f64 / 100.0;
    space.of_numbers(&[(); DIMENSIONS].map(|()| scale * (signed(&mut centre) + 0.5 * signed(random)))).unwrap()
}

fn work(index: &mut VectorIndex, steps: usize) {
    for _ in 0..steps {
        let Some(change) = index.plan() else { return assert_eq!(index.waiting_count(), 0) };
        index.apply(change);
    }
}

/// All allowed documents, in the order of results.
fn ranking(index: &VectorIndex, query: &Vector, filter: &Filter<'_>) -> Vec<(u32, f64)> {
    let allowed = (0..4000).filter(|document| filter.is_candidate(*document) && (filter.accepts)(*document));
    let mut all: Vec<_> = allowed.filter_map(|document| Some((document, index.distance(document, query)?))).collect();
    all.sort_by(|one, other| one.1.total_cmp(&other.1));
    all
}

/// Checks what must always hold, and returns the lower of the recalls of KNN and of range searches.
fn recall(index: &VectorIndex, random: &mut Random, filter: &Filter<'_>) -> f64 {
    let (budget, mut counts) = (Budget::unlimited(), [(1, 1); 2]);
    let bits = |hits: &[(u32, f64)]| hits.iter().map(|(id, distance)| (*id, distance.to_bits())).collect::<Vec<_>>();
    for _ in 0..10 {
        let query = clustered(index.documents.space, random);
        let all = ranking(index, &query, filter);
        let radius = all.get(all.len() / 10).map_or(1.0, |hit| hit.1);
        let nearest = index.nearest(&query, 10, None, filter, &budget).unwrap();
        let mut within = index.within(&query, radius, None, filter, &budget).unwrap();
        within.sort_by(|one, other| one.1.total_cmp(&other.1).then(one.0.cmp(&other.0)));
        assert!(nearest.len() == all.len().min(10) && within.iter().all(|hit| hit.1 <= radius));
        let wanted = [nearest.len(), all.partition_point(|hit| hit.1 <= radius)];
        for ((found, wanted), count) in [bits(&nearest), bits(&within)].iter().zip(wanted).zip(&mut counts) {
            let mut rest = bits(&all).into_iter();
            assert!(found.iter().all(|hit| rest.any(|other| other == *hit)), "not a subsequence of the ranking");
            let right = bits(&all[..wanted]).iter().filter(|hit| found.contains(hit)).count();
            *count = (count.0 + right, count.1 + wanted);
        }
    }
    counts.map(|(right, wanted)| right as f64 / wanted as f64).into_iter().fold(1.0, f64::min)
}

#[test]
fn every_type_has_the_distances_of_redis() {
    for element_type in ElementType::ALL {
        for (metric, expected) in Metric::ALL.into_iter().zip([25.0, -24.0, 1.0 - 0.5f64.sqrt()]) {
            let (space, mut numbers) = (space(element_type, metric), [[0.0; DIMENSIONS]; 2]);
            (numbers[0][1], numbers[0][17], numbers[1][1], numbers[1][17]) = (3.0, 4.0, 7.0, 1.0);
            let [one, other] = numbers.map(|numbers| space.of_numbers(&numbers).unwrap());
            assert!((space.measure(&one, &other) - expected).abs() < 1e-6, "{} {}", element_type.name(), metric.name());
            assert!(space.of_blob(&[0; 5]).is_none() && space.of_numbers(&[1.0]).is_none());
        }
    }
}

#[test]
#[ignore = "slow"]
fn searches_agree_with_exact_search_while_documents_change() {
    let (most, few): (RoaringBitmap, RoaringBitmap) = ((0..3000).filter(|id| id % 4 > 0).collect(), (5..12).collect());
    let filters = [
        ALL,
        Filter { candidates: Some(&most), ..ALL },
        Filter { candidates: Some(&few), ..ALL },
        Filter { accepts: &|id| id % 3 > 0, ..ALL },
        Filter { accepts: &|id| id % 300 == 0, ..ALL },
    ];
    for (metric, element_type) in Metric::ALL.into_iter().zip(ElementType::ALL.into_iter().rev().step_by(2)) {
        let (space, mut random) = (space(element_type, metric), Random::new(metric as u64));
        let mut index = VectorIndex::new(space, Some(OPTIONS));
        let odd = [f64::NAN, f64::INFINITY, 0.0, 1e300].map(|x| space.of_numbers(&[x; DIMENSIONS]).unwrap());
        for (changes, steps) in [(2000, usize::MAX), (200, 100), (1000, usize::MAX)] {
            for _ in 0..changes {
                let vectors = match random.below(20) {
                    0 => Vec::new(),
                    1 => vec![odd[random.below(4)].clone()],
                    2 => index.documents.vectors(random.below(1500) as u32).to_vec(),
                    kind => (0..1 + kind / 17).map(|_| clustered(space, &mut random)).collect(),
                };
                index.set(random.below(1500) as u32, vectors);
            }
            work(&mut index, steps);
            for filter in &filters {
                let recall = recall(&index, &mut random, filter);
                assert!(recall >= 0.9, "{metric:?}: {recall}");
            }
            assert_eq!(recall(&index, &mut random, &Filter { is_exact: true, ..ALL }), 1.0);
        }
        for (query, k) in odd.iter().zip([10, 0, 10, usize::MAX]) {
            assert_eq!(index.nearest(query, k, None, &ALL, &Budget::unlimited()).unwrap().len(), k.min(index.len()));
        }
        let snapshot = index.clone();
        (0..1500).for_each(|document| index.set(document, Vec::new()));
        assert_eq!(recall(&index, &mut random, &ALL), 1.0);
        work(&mut index, usize::MAX);
        assert_eq!((index.len(), index.allocated_bytes()), (0, index.documents.allocated_bytes()));
        assert!(recall(&snapshot, &mut random, &ALL) >= 0.9);
    }
}

#[test]
fn duplicates_share_a_node_and_a_vector_that_returns_keeps_its_node() {
    let (space, mut random) = (space(ElementType::Float32, Metric::L2), Random::new(1));
    let (mut index, common) = (VectorIndex::new(space, Some(OPTIONS)), clustered(space, &mut random));
    for document in 0..4000 {
        index.set(document, vec![if document % 8 == 0 { clustered(space, &mut random) } else { common.clone() }]);
    }
    assert_eq!(index.waiting_count(), 501);
    work(&mut index, usize::MAX);
    assert_eq!(index.nearest(&common, 2, None, &ALL, &Budget::unlimited()).unwrap(), [(1, 0.0), (2, 0.0)]);
    assert!(recall(&index, &mut random, &ALL) >= 0.95);
    let vectors = index.documents.vectors(0).to_vec();
    index.set(0, Vec::new());
    let outdated = index.plan().unwrap();
    index.set(1, vectors.clone());
    index.apply(outdated);
    assert!(index.plan().is_none());
    assert_eq!(index.nearest(&vectors[0], 1, None, &ALL, &Budget::unlimited()).unwrap(), [(1, 0.0)]);
}

#[test]
fn a_search_stops_when_its_budget_ends() {
    let (space, mut random) = (space(ElementType::Float32, Metric::L2), Random::new(1));
    for options in [None, Some(OPTIONS)] {
        let mut index = VectorIndex::new(space, options);
        (0..2000).for_each(|document| index.set(document, vec![clustered(space, &mut random)]));
        work(&mut index, usize::MAX);
        let (query, checks) = (clustered(space, &mut random), Cell::new(0));
        let check = |_, _| {
            checks.set(checks.get() + 1);
            Err("ERR timeout".into())
        };
        assert!(index.nearest(&query, 10, None, &Filter { accepts: &|_| false, ..ALL }, &Budget::new(&check)).is_err());
        assert!(index.within(&query, 1e9, None, &ALL, &Budget::new(&check)).is_err());
        assert_eq!(checks.get(), 2);
    }
}

#[test]
fn a_sketch_bounds_the_distance_closely_and_changes_no_result() {
    use hnsw::{Origin, Space as _};
    for metric in Metric::ALL {
        let (space, mut random) = (Space { dimensions: 100, ..space(ElementType::Float32, metric) }, Random::new(1));
        let mut vector = |scale: f64, offset: f64| {
            space.of_numbers(&[(); 100].map(|()| scale * (offset + random.below(255) as f64 - 127.0))).unwrap()
        };
        let shapes =
            [(1e-3, 0.0), (1.0, 0.0), (1.0, 1e6), (1e-17, 0.0), (1e11, 0.0), (1e30, 0.0), (0.0, 0.0), (f64::NAN, 0.0)];
        let vectors: Vec<_> = shapes.repeat(10).into_iter().map(|(scale, offset)| vector(scale, offset)).collect();
        let mut index = VectorIndex::new(space, None);
        (0..).zip(&vectors).for_each(|(document, vector)| index.set(document, vec![vector.clone()]));
        for one in &vectors {
            for other in vectors.iter().filter(|other| space.is_navigable(one) && space.is_navigable(other)) {
                for origin in [Origin::Node, Origin::Query] {
                    assert!(space.lower_bound(origin, one, other) <= space.distance(origin, one, other));
                }
            }
            let nearest = index.nearest(one, 5, None, &ALL, &Budget::unlimited()).unwrap();
            assert!(nearest.iter().zip(ranking(&index, one, &ALL)).all(|(found, wanted)| found.0 == wanted.0));
        }
        assert!(space.measure(&vectors[0], &vectors[8]) - space.measure_min(&vectors[0], &vectors[8]) < 0.03);
    }
}
