//! The value of a key: samples with their retention and duplicate policy, labels, and compaction rules.

use std::ops::RangeInclusive;
use std::sync::Arc;

use keyspace::Labels;

use crate::rule::Rule;
use crate::samples::{ChunkSize, Samples};
use crate::{Sample, TIME_MAX};

#[derive(Clone)]
pub(crate) struct Series {
    /// May begin with samples that the retention hides. They go with their chunk.
    pub(crate) samples: Samples,
    pub(crate) chunk_size: ChunkSize,
    /// How long before the last sample a sample is kept, in ms. 0: for ever.
    pub(crate) retention_ms: u64,
    /// `None` in a series of an early version of Redis. It acts as `Block`.
    pub(crate) duplicate_policy: Option<DuplicatePolicy>,
    /// With the policy `Last`: a new sample is dropped if it is this close to the last one in time and value.
    pub(crate) ignored: Sample,
    pub(crate) labels: Labels,
    /// The key whose rule writes to this series.
    pub(crate) source: Option<Arc<[u8]>>,
    pub(crate) rules: Vec<Rule>,
}

/// What happens to a sample whose time the series has already. The numbers are those of RDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DuplicatePolicy {
    Block = 1,
    Last,
    First,
    Min,
    Max,
    Sum,
}

impl DuplicatePolicy {
    pub(crate) const ALL: [Self; 6] = [Self::Block, Self::Last, Self::First, Self::Min, Self::Max, Self::Sum];

    pub(crate) fn name(self) -> &'static str {
        keyspace::SeriesDefaults::DUPLICATE_POLICIES[self as usize - 1]
    }

    /// The value that stays; `None` if the new one is refused.
    fn resolve(self, old: f64, new: f64) -> Option<f64> {
        match self {
            Self::Block => None,
            Self::Min | Self::Max | Self::Sum if old.is_nan() != new.is_nan() => None,
            _ if new.is_nan() => Some(old),
            _ if old.is_nan() => Some(new),
            Self::First => Some(old),
            Self::Min if old < new => Some(old),
            Self::Max if old > new => Some(old),
            Self::Sum => Some(new + old),
            Self::Last | Self::Min | Self::Max => Some(new),
        }
    }
}

/// Why a sample is not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    BeforeRetention,
    Duplicate,
    /// The sample is close to the last one. That is no error.
    Ignored,
}

impl Series {
    /// An empty series with Redis's defaults.
    pub(crate) fn new() -> Self {
        Self {
            samples: Samples::default(),
            chunk_size: ChunkSize { bytes: 4096, is_compressed: true },
            retention_ms: 0,
            duplicate_policy: Some(DuplicatePolicy::Block),
            ignored: Sample::default(),
            labels: Labels::default(),
            source: None,
            rules: Vec::new(),
        }
    }

    /// The time of the last sample, or 0.
    pub(crate) fn last_time(&self) -> u64 {
        self.samples.last().map_or(0, |last| last.time)
    }

    /// The earliest time that the retention keeps.
    pub(crate) fn retained_from(&self) -> u64 {
        if self.retention_ms == 0 { 0 } else { self.last_time().saturating_sub(self.retention_ms) }
    }

    /// The part of a range of times that the retention keeps.
    pub(crate) fn retained(&self, from: u64, to: u64) -> RangeInclusive<u64> {
        from.max(self.retained_from())..=to
    }

    /// The last number before a time. NaN does not count.
    pub(crate) fn number_before(&self, time: u64) -> Option<Sample> {
        self.samples.descending(self.retained(0, time.checked_sub(1)?)).find(|sample| !sample.value.is_nan())
    }

    /// The first number at or after a time. NaN does not count.
    pub(crate) fn number_from(&self, time: u64) -> Option<Sample> {
        self.samples.ascending(self.retained(time, TIME_MAX)).find(|sample| !sample.value.is_nan())
    }

    /// Applies the retention, the duplicate policy and IGNORE to a new sample. Returns the sample to store.
    pub(crate) fn admit(&self, sample: Sample, policy: Option<DuplicatePolicy>) -> Result<Sample, Rejection> {
        if sample.time < self.retained_from() {
            return Err(Rejection::BeforeRetention);
        }
        let policy = policy.or(self.duplicate_policy).unwrap_or(DuplicatePolicy::Block);
        let is_close = |last: Sample| {
            sample.time.checked_sub(last.time).is_some_and(|distance| distance <= self.ignored.time)
                && (sample.value - last.value).abs() <= self.ignored.value
        };
        if policy == DuplicatePolicy::Last && self.samples.last().is_some_and(is_close) {
            return Err(Rejection::Ignored);
        }
        let Some(old) = self.samples.value_at(sample.time) else { return Ok(sample) };
        Ok(Sample { value: policy.resolve(old, sample.value).ok_or(Rejection::Duplicate)?, ..sample })
    }

    /// Stores a sample. As in Redis, old chunks are dropped when a new chunk begins.
    pub(crate) fn put(&mut self, sample: Sample) {
        let (chunk_count, retained_from) = (self.samples.chunk_count(), self.retained_from());
        self.samples.put(sample, self.chunk_size);
        if self.samples.chunk_count() > chunk_count {
            self.samples.trim(retained_from);
        }
    }
}
