//! The time-weighted average of one bucket: the area below the lines between its samples, divided by their duration.
//!
//! Where a sample precedes or follows the bucket, the line to that sample counts up to the bucket's edge. Samples may
//! arrive in either order of time. "Entry" and "exit" are the edges in that order.

use crate::Sample;

/// The fields are those of RDB.
#[derive(Clone, Copy, Default)]
pub(crate) struct TimeWeighted {
    pub(crate) area: f64,
    /// The sample that arrived last, in this bucket or before it.
    pub(crate) previous: Sample,
    pub(crate) has_previous: bool,
    pub(crate) entry: u64,
    pub(crate) exit: u64,
    /// The times between which the area lies.
    pub(crate) covered: (u64, u64),
    pub(crate) count: u64,
}

impl TimeWeighted {
    pub(crate) fn new(entry: u64, exit: u64, previous: Option<Sample>) -> Self {
        Self {
            entry,
            exit,
            previous: previous.unwrap_or_default(),
            has_previous: previous.is_some(),
            ..Self::default()
        }
    }

    pub(crate) fn add(&mut self, sample: Sample) {
        if self.count > 0 {
            self.area += area(self.previous, sample);
        } else if self.has_previous {
            self.area += area(interpolate(self.previous, sample, self.entry), sample);
            self.covered.0 = self.entry;
        } else {
            self.covered.0 = sample.time;
        }
        (self.previous, self.covered.1, self.count) = (sample, sample.time, self.count.saturating_add(1));
    }

    /// The average of a bucket that has a sample. `next` is the sample after the bucket.
    pub(crate) fn average(mut self, next: Option<Sample>) -> f64 {
        if let Some(next) = next {
            self.area += area(interpolate(self.previous, next, self.exit), self.previous);
            self.covered.1 = self.exit;
        }
        match self.covered.0.abs_diff(self.covered.1) {
            0 => self.previous.value,
            duration => self.area / duration as f64,
        }
    }
}

/// The point at a time on the line between two samples.
pub(crate) fn interpolate(one: Sample, other: Sample, time: u64) -> Sample {
    let (early, late) = if one.time <= other.time { (one, other) } else { (other, one) };
    let rise = time.saturating_sub(early.time) as f64 * (late.value - early.value);
    Sample { time, value: early.value + rise / (late.time - early.time) as f64 }
}

fn area(one: Sample, other: Sample) -> f64 {
    (one.value + other.value) * one.time.abs_diff(other.time) as f64 / 2.0
}
