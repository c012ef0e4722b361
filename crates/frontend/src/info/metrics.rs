//! What `/metrics` shows: the numbers of INFO in Prometheus's text format.
//!
//! ```text
//! # HELP cairn_clients Connected clients.
//! # TYPE cairn_clients gauge
//! cairn_clients 12
//! ```
//! Each metric is one row of [`METRICS`], from which `docs/metrics.md` is generated too. Names follow Prometheus's
//! conventions. A metric that redis_exporter also has is exported under that name as well, so that dashboards for Redis
//! work.

mod metric;
mod table;

use prometheus::TextEncoder;
use prometheus::proto::{self, LabelPair, MetricFamily, MetricType};
use shard::Distribution;

pub use self::metric::{Metric, MetricKind};
use self::metric::{Reading, Sample};
pub use self::table::METRICS;
use crate::service::Service;

/// Renders all metrics of a node in Prometheus's text format.
pub(crate) fn metrics(node: &Service) -> String {
    let mut page = Page::default();
    let is_shown = |heading: &str| node.control.upstream().is_none() || !table::ABOUT_DATA.contains(&heading);
    for metric in METRICS.iter().filter(|(heading, _)| is_shown(heading)).flat_map(|(_, metrics)| *metrics) {
        page.add(metric, &metric.read(node));
    }
    page.text()
}

#[derive(Default)]
struct Page(Vec<MetricFamily>);

impl Page {
    /// Adds a metric under each of its names, unless it has no samples.
    fn add(&mut self, metric: &Metric, reading: &Reading) {
        let encoded = match reading {
            Reading::Samples(samples) => samples.iter().map(|sample| encode(metric, sample)).collect(),
            Reading::Buckets(distribution) => vec![encode_histogram(distribution)],
        };
        if encoded.is_empty() {
            return;
        }
        for name in std::iter::once(metric.name).chain(metric.exporter_name) {
            let mut family = MetricFamily::default();
            family.set_name(name.to_owned());
            family.set_help(metric.help.to_owned());
            family.set_field_type(match metric.kind {
                MetricKind::Gauge => MetricType::GAUGE,
                MetricKind::Counter => MetricType::COUNTER,
                MetricKind::Histogram => MetricType::HISTOGRAM,
            });
            family.set_metric(encoded.clone());
            self.0.push(family);
        }
    }

    fn text(&self) -> String {
        TextEncoder::new().encode_to_string(&self.0).expect("each family has a name and samples")
    }
}

fn encode(metric: &Metric, (label_value, value): &Sample) -> proto::Metric {
    let mut encoded = proto::Metric::default();
    if let Some(label) = metric.label() {
        let mut pair = LabelPair::default();
        pair.set_name(label.to_owned());
        pair.set_value(label_value.clone());
        encoded.set_label(vec![pair]);
    }
    match metric.kind {
        MetricKind::Gauge => {
            let mut gauge = proto::Gauge::default();
            gauge.set_value(*value);
            encoded.set_gauge(gauge);
        }
        MetricKind::Counter => {
            let mut counter = proto::Counter::default();
            counter.set_value(*value);
            encoded.set_counter(counter);
        }
        MetricKind::Histogram => unreachable!("a histogram has buckets, and no samples"),
    }
    encoded
}

fn encode_histogram(distribution: &Distribution) -> proto::Metric {
    let bucket = |&(bound_us, count): &(u64, u64)| {
        let mut bucket = proto::Bucket::default();
        bucket.set_upper_bound(bound_us as f64 / 1e6);
        bucket.set_cumulative_count(count);
        bucket
    };
    let (mut histogram, mut encoded) = (proto::Histogram::default(), proto::Metric::default());
    histogram.set_bucket(distribution.cumulative.iter().map(bucket).collect());
    histogram.set_sample_count(distribution.count);
    histogram.set_sample_sum(distribution.sum.as_secs_f64());
    encoded.set_histogram(histogram);
    encoded
}

#[cfg(test)]
mod tests {
    use super::metric::Source::{Always, Labelled, Optional};
    use super::metric::{counter, gauge};
    use super::*;

    #[test]
    fn numbers_have_both_names_and_labels_are_escaped() {
        let mut page = Page::default();
        page.add(
            &gauge("cairn_x", "X.", Always(|_| 1.0)).also("redis_x"),
            &Reading::Samples(vec![(String::new(), 1.0)]),
        );
        page.add(
            &counter("cairn_y", "Y.", Labelled("err", |_| Vec::new())),
            &Reading::Samples(vec![("a\"\\\n".to_owned(), 0.5)]),
        );
        page.add(&counter("cairn_z", "Z.", Optional(|_| None)), &Reading::Samples(Vec::new()));
        let expected = "# HELP cairn_x X.\n# TYPE cairn_x gauge\ncairn_x 1\n# HELP redis_x X.\n# TYPE redis_x gauge\nredis_x 1\n\
                        # HELP cairn_y Y.\n# TYPE cairn_y counter\ncairn_y{err=\"a\\\"\\\\\\n\"} 0.5\n";
        assert_eq!(page.text(), expected);
    }
}
