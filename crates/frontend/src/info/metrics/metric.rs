//! One row of the table of metrics: its names, type and help text, and the function that reads its value.

use shard::Distribution;

use crate::service::Service;

/// A Prometheus metric.
pub struct Metric {
    /// The name, which starts with `cairn_`.
    pub name: &'static str,
    /// The name of the same metric in redis_exporter, if it has one.
    pub exporter_name: Option<&'static str>,
    /// The type.
    pub kind: MetricKind,
    /// The HELP text. It also says when the metric is absent.
    pub help: &'static str,
    source: Source,
}

/// The type of a metric.
#[derive(Clone, Copy)]
pub enum MetricKind {
    /// The value goes up and down.
    Gauge,
    /// The value only goes up, until a restart or a reset.
    Counter,
    /// Counts of durations in buckets.
    Histogram,
}

/// One sample of a metric: its label value (empty if the metric has no label) and its numeric value.
pub(super) type Sample = (String, f64);

/// The function that reads the samples of a metric.
#[derive(Clone, Copy)]
pub(super) enum Source {
    /// One sample.
    Always(fn(&Service) -> f64),
    /// One sample, which exists only in some states of the node.
    Optional(fn(&Service) -> Option<f64>),
    /// One sample for each value of this label.
    Labelled(&'static str, fn(&Service) -> Vec<Sample>),
    /// The buckets of a histogram.
    Buckets(fn(&Service) -> Distribution),
}

pub(super) const fn gauge(name: &'static str, help: &'static str, source: Source) -> Metric {
    Metric { name, exporter_name: None, kind: MetricKind::Gauge, help, source }
}

pub(super) const fn counter(name: &'static str, help: &'static str, source: Source) -> Metric {
    Metric { name, exporter_name: None, kind: MetricKind::Counter, help, source }
}

pub(super) const fn histogram(name: &'static str, help: &'static str, read: fn(&Service) -> Distribution) -> Metric {
    Metric { name, exporter_name: None, kind: MetricKind::Histogram, help, source: Source::Buckets(read) }
}

impl Metric {
    /// Exports the metric under its name in redis_exporter too.
    pub(super) const fn also(self, exporter_name: &'static str) -> Self {
        Self { exporter_name: Some(exporter_name), ..self }
    }

    /// The name of the metric's label, if it has one.
    pub fn label(&self) -> Option<&'static str> {
        match self.source {
            Source::Always(_) | Source::Optional(_) | Source::Buckets(_) => None,
            Source::Labelled(label, _) => Some(label),
        }
    }

    pub(super) fn read(&self, node: &Service) -> Reading {
        Reading::Samples(match self.source {
            Source::Always(read) => vec![(String::new(), read(node))],
            Source::Optional(read) => read(node).map(|value| (String::new(), value)).into_iter().collect(),
            Source::Labelled(_, read) => read(node),
            Source::Buckets(read) => return Reading::Buckets(read(node)),
        })
    }
}

/// The value of a metric at one moment.
pub(super) enum Reading {
    Samples(Vec<Sample>),
    Buckets(Distribution),
}
