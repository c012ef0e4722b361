//! A merging t-digest (Dunning and Ertl, 2019): *centroids* that each stand for neighbouring observations. Centroids
//! near the extremes stay small, so extreme quantiles are the most accurate.
//!
//! An observation becomes a centroid of its own. When the digest is full, one pass merges neighbours. A query makes the
//! same pass on a copy, because a read must not change the value. That copy serves until the next write.
//!
//! The centroids are always sorted. So the RDB form, which has no place for unmerged observations, holds the whole
//! state:
//!
//! ```text
//! compression | min | max | capacity | centroids | unmerged centroids | compressions | weight | unmerged weight |
//! the means | the weights
//! ```

pub(crate) mod commands;
mod distribution;

use std::f64::consts::PI;
use std::sync::{Arc, OnceLock};

use keyspace::{Field, ModuleData, ModuleType, ModuleValue};
use module_api::Fields;

use self::distribution::Distribution;

pub(crate) static TYPE: ModuleType = ModuleType::new("TDIS-TYPE", 0, &[0], load);

/// A command takes time in proportion to the compression.
const COMPRESSION_MAX: u64 = 100_000;
/// RDB stores weights as doubles, which are exact up to here.
const WEIGHT_MAX: u64 = 1 << 53;

#[derive(Clone)]
pub(crate) struct TDigest {
    /// Sorted by their means, which are finite.
    centroids: Arc<Vec<Centroid>>,
    compression: u32,
    /// The number of observations: the sum of the centroids' weights.
    weight: u64,
    min: f64,
    max: f64,
    compression_count: u64,
    distribution: OnceLock<Arc<Distribution>>,
}

#[derive(Clone, Copy)]
struct Centroid {
    mean: f64,
    /// A whole number, at least 1.
    weight: f64,
}

impl TDigest {
    /// `None` if the compression is out of range.
    pub(crate) fn new(compression: u64) -> Option<Self> {
        (1..=COMPRESSION_MAX).contains(&compression).then(|| Self {
            centroids: Arc::default(),
            compression: compression as u32,
            weight: 0,
            min: f64::MAX,
            max: f64::MIN,
            compression_count: 0,
            distribution: OnceLock::new(),
        })
    }

    /// Whether this many further observations can be counted exactly.
    pub(crate) fn has_room_for(&self, weight: u64) -> bool {
        self.weight + weight <= WEIGHT_MAX
    }

    /// Adds finite observations.
    pub(crate) fn add(&mut self, values: &[f64]) {
        self.add_centroids(&values.iter().map(|&mean| Centroid { mean, weight: 1.0 }).collect::<Vec<_>>());
    }

    /// Adds the observations of another digest.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.compress();
        self.add_centroids(&other.compressed());
        (self.min, self.max) = (self.min.min(other.min), self.max.max(other.max));
    }

    /// `None` if there are no observations.
    pub(crate) fn distribution(&self) -> Option<&Distribution> {
        let Self { min, max, .. } = *self;
        let new = || Arc::new(Distribution { centroids: self.compressed(), weight: self.weight as f64, min, max });
        (self.weight > 0).then(|| &**self.distribution.get_or_init(new))
    }

    /// How many centroids Redis allocates. It keeps one of them free.
    fn capacity(&self) -> usize {
        6 * self.compression as usize + 10
    }

    /// Every write calls this.
    fn add_centroids(&mut self, mut added: &[Centroid]) {
        self.distribution.take();
        while !added.is_empty() {
            if self.centroids.len() >= self.capacity() - 1 {
                self.compress();
            }
            let room = (self.capacity() - 1).saturating_sub(self.centroids.len()).max(1);
            let (now, later) = added.split_at(room.min(added.len()));
            for centroid in now {
                (self.min, self.max) = (self.min.min(centroid.mean), self.max.max(centroid.mean));
                self.weight += centroid.weight as u64;
            }
            let capacity = self.capacity();
            let centroids = Arc::make_mut(&mut self.centroids);
            if centroids.spare_capacity_mut().len() < now.len() {
                centroids.reserve_exact(centroids.len().min(capacity.saturating_sub(centroids.len())).max(now.len()));
            }
            if let [one] = now {
                centroids.insert(centroids.partition_point(|other| other.mean <= one.mean), *one);
            } else {
                centroids.extend_from_slice(now);
                sort(centroids);
            }
            added = later;
        }
    }

    fn compress(&mut self) {
        let compressed = self.compressed();
        if compressed.len() < self.centroids.len() {
            self.centroids = Arc::new(compressed);
            self.compression_count = self.compression_count.saturating_add(1);
        }
    }

    /// Merges neighbours as far as the scale function k₂ allows. A second pass would merge nothing.
    fn compressed(&self) -> Vec<Centroid> {
        let total = self.weight as f64;
        let normalizer = f64::from(self.compression) / (2.0 * PI * total * libm::log(total));
        let limit_at = |weight: f64| weight / total * (1.0 - weight / total);
        let (mut merged, mut before) = (Vec::<Centroid>::new(), 0.0);
        for &next in self.centroids.iter() {
            if let Some(last) = merged.last_mut() {
                let weight = last.weight + next.weight;
                if weight * normalizer <= limit_at(before) && weight * normalizer <= limit_at(before + weight) {
                    last.absorb(next);
                    continue;
                }
                before += last.weight;
            }
            merged.push(next);
        }
        merged
    }
}

impl Centroid {
    /// Merges the next centroid into this one.
    fn absorb(&mut self, next: Self) {
        let weight = self.weight + next.weight;
        let mut mean = self.mean + (next.mean - self.mean) * next.weight / weight;
        if !mean.is_finite() {
            mean = self.mean * (self.weight / weight) + next.mean * (next.weight / weight);
        }
        *self = Self { mean: mean.clamp(self.mean, next.mean), weight };
    }
}

fn sort(centroids: &mut [Centroid]) {
    centroids.sort_by(|left, right| left.mean.partial_cmp(&right.mean).expect("means are finite"));
}

impl ModuleData for TDigest {
    fn module_type() -> &'static ModuleType {
        &TYPE
    }

    fn allocated_bytes(&self) -> usize {
        size_of::<([usize; 2], Vec<Centroid>)>() + self.centroids.capacity() * size_of::<Centroid>()
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        [self.compression.into(), self.min, self.max].into_iter().map(Field::Double).for_each(&mut *write);
        let counts = [self.capacity() as u64, self.centroids.len() as u64, 0, self.compression_count];
        counts.into_iter().map(Field::Integer).for_each(&mut *write);
        let means = self.centroids.iter().map(|centroid| centroid.mean);
        let weights = self.centroids.iter().map(|centroid| centroid.weight);
        [self.weight as f64, 0.0].into_iter().chain(means).chain(weights).map(Field::Double).for_each(write);
    }
}

fn load(_version: u16, fields: &[Field<'_>]) -> Result<ModuleValue, &'static str> {
    Fields::load(fields, "a t-digest that is invalid or has a compression above 100000", |fields| {
        let (empty, min, max) = (TDigest::new(fields.double()? as u64)?, fields.double()?, fields.double()?);
        let [_capacity, merged_count, unmerged_count, compression_count] = fields.integers()?;
        let _weights = (fields.double()?, fields.double()?);
        let means: Vec<f64> = (0..merged_count).map(|_| fields.double()).collect::<Option<_>>()?;
        let centroids = means.into_iter().map(|mean| Some(Centroid { mean, weight: fields.double()? }));
        let mut centroids: Vec<Centroid> = centroids.collect::<Option<_>>()?;
        match (merged_count, unmerged_count) {
            // Redis leaves a single observation unmerged, and saves only its count and the extremes.
            (0, 1) => centroids.push(Centroid { mean: min, weight: 1.0 }),
            (_, 1..) => return None,
            _ => (),
        }
        // Redis gives that observation the weight 0 when it loads such a digest.
        centroids.retain(|centroid| centroid.weight != 0.0);
        let is_valid = |one: &Centroid| one.mean.is_finite() && one.weight >= 1.0 && one.weight.fract() == 0.0;
        if !(centroids.iter().all(is_valid) && min.is_finite() && max.is_finite()) {
            return None;
        }
        sort(&mut centroids);
        let weight = centroids.iter().try_fold(0u64, |sum, one| sum.checked_add(one.weight as u64));
        let weight = weight.filter(|weight| *weight <= WEIGHT_MAX)?;
        Some(TDigest { centroids: Arc::new(centroids), weight, min, max, compression_count, ..empty })
    })
}
