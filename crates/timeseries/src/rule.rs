//! The state of a compaction rule. `compaction.rs` advances it.

use std::sync::Arc;

use crate::aggregator::{Aggregator, Buckets, Kind};
use crate::time_weighted::TimeWeighted;

#[derive(Clone)]
pub(crate) struct Rule {
    pub(crate) destination: Arc<[u8]>,
    pub(crate) buckets: Buckets,
    /// The start of the open bucket. `None` until the rule has seen a sample.
    pub(crate) open: Option<u64>,
    pub(crate) aggregator: Aggregator,
}

impl Rule {
    pub(crate) fn new(destination: &[u8], kind: Kind, buckets: Buckets) -> Self {
        let aggregator = Aggregator::new(kind, TimeWeighted::default);
        Self { destination: destination.into(), buckets, open: None, aggregator }
    }
}
