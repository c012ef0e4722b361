//! Estimates quantiles and ranks from the centroids of a t-digest.
//!
//! Half of a centroid's weight lies on either side of its mean, and values between two means are interpolated. A
//! centroid of weight 1 is an exact observation, so no weight is spread around it. The minimum and the maximum are exact
//! observations too.

use super::Centroid;

pub(crate) struct Distribution {
    /// Compressed, and never empty.
    pub(super) centroids: Vec<Centroid>,
    pub(super) weight: f64,
    pub(super) min: f64,
    pub(super) max: f64,
}

impl Centroid {
    /// The weight on either side of the mean that interpolation leaves out.
    fn exact_half(self) -> f64 {
        if self.weight == 1.0 { 0.5 } else { 0.0 }
    }
}

impl Distribution {
    /// The value below which this fraction of the observations lies.
    pub(crate) fn quantile(&self, fraction: f64) -> f64 {
        let ((first, last), rank) = (self.ends(), fraction * self.weight);
        if self.centroids.len() == 1 {
            return first.mean;
        }
        if rank < 1.0 {
            return self.min;
        }
        if rank < first.weight / 2.0 {
            return self.min + (rank - 1.0) / (first.weight / 2.0 - 1.0) * (first.mean - self.min);
        }
        if rank > self.weight - 1.0 {
            return self.max;
        }
        if last.weight > 2.0 && self.weight - rank <= last.weight / 2.0 {
            return self.max - (self.weight - rank - 1.0) / (last.weight / 2.0 - 1.0) * (self.max - last.mean);
        }
        let mut left_rank = first.weight / 2.0;
        for &[left, right] in self.centroids.array_windows() {
            let right_rank = left_rank + (left.weight + right.weight) / 2.0;
            if right_rank > rank {
                let (past_left, before_right) =
                    (rank - left_rank - left.exact_half(), right_rank - rank - right.exact_half());
                return match () {
                    () if past_left < 0.0 => left.mean,
                    () if before_right <= 0.0 => right.mean,
                    () => between(left.mean, before_right, right.mean, past_left),
                };
            }
            left_rank = right_rank;
        }
        self.max
    }

    /// The fraction of the observations below a value, plus half of those that equal the value.
    pub(crate) fn cdf(&self, value: f64) -> f64 {
        let (first, last) = self.ends();
        // The observations between an extreme and the centroid next to it.
        let tail = |extreme: f64, centroid: Centroid| match value == extreme {
            true => 0.5 / self.weight,
            false => {
                (1.0 + (value - extreme) / (centroid.mean - extreme) * (centroid.weight / 2.0 - 1.0)) / self.weight
            }
        };
        match () {
            () if value < self.min => 0.0,
            () if value > self.max => 1.0,
            () if self.centroids.len() == 1 => 0.5,
            () if value < first.mean => tail(self.min, first),
            () if value > last.mean => 1.0 - tail(self.max, last),
            () => self.rank_among_centroids(value) / self.weight,
        }
    }

    /// The mean of the observations between two quantiles.
    pub(super) fn trimmed_mean(&self, low: f64, high: f64) -> f64 {
        let (low, high) = ((self.weight * low).floor(), (self.weight * high).ceil());
        let (mut before, mut sum, mut count) = (0.0, 0.0, 0.0);
        for centroid in &self.centroids {
            let inside = ((before + centroid.weight).min(high) - low.max(before)).max(0.0);
            (before, sum, count) = (before + centroid.weight, sum + centroid.mean * inside, count + inside);
        }
        sum / count
    }

    /// The rank of a value between the first and the last mean.
    fn rank_among_centroids(&self, value: f64) -> f64 {
        let weight_of = |centroids: &[Centroid]| centroids.iter().fold(0.0, |sum, centroid| sum + centroid.weight);
        let (below, rest) = self.centroids.split_at(self.centroids.partition_point(|one| one.mean < value));
        let equal = &rest[..rest.partition_point(|one| one.mean == value)];
        let ([.., left], [], [right, ..]) = (below, equal, rest) else {
            return weight_of(below) + weight_of(equal) / 2.0;
        };
        let spread = (left.weight + right.weight) / 2.0 - left.exact_half() - right.exact_half();
        let left_rank = weight_of(below) - left.weight / 2.0 + left.exact_half();
        // Halving the means keeps their differences finite.
        left_rank + spread * (value / 2.0 - left.mean / 2.0) / (right.mean / 2.0 - left.mean / 2.0)
    }

    fn ends(&self) -> (Centroid, Centroid) {
        (self.centroids[0], self.centroids[self.centroids.len() - 1])
    }
}

/// The weighted mean of two ordered values.
fn between(low: f64, low_weight: f64, high: f64, high_weight: f64) -> f64 {
    ((low * low_weight + high * high_weight) / (low_weight + high_weight)).min(high).max(low)
}
