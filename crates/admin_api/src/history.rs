//! The events and the load that successive snapshots of the cluster status show. All of it is in memory.

use std::collections::{BTreeMap, VecDeque};

use crate::{Cluster, Event, Histogram, Load, Node, Replica, Timeline, events};

const EVENTS_MAX: usize = 1000;
/// How long samples are kept.
const KEPT_MS: u64 = 3_600_000;
/// The shortest time between two samples.
const SAMPLE_EVERY_MS: u64 = 5000;
/// How often the status of a healthy cluster is wanted, and how often that of a cluster with problems.
const POLL_HEALTHY_MS: u64 = 10_000;
const POLL_UNHEALTHY_MS: u64 = 2000;
/// A status asks every node. The intervals grow with each so many nodes, which bounds a node's requests per second.
const NODES_AT_FULL_RATE: u64 = 10;
/// The key of the samples of all nodes together.
const ALL_NODES: &str = "";

/// What one node has seen.
#[derive(Default)]
pub struct History {
    /// The newest status, and when its collection began.
    newest: Option<(u64, Cluster)>,
    /// The status of the newest sample.
    sampled: Option<Cluster>,
    events: VecDeque<Event>,
    /// By node id.
    samples: BTreeMap<String, VecDeque<Load>>,
}

impl History {
    /// Records a status whose collection began at `began_ms`, unless a later collection has overtaken it.
    pub fn record(&mut self, began_ms: u64, now: &Cluster) {
        // A recorded time after `now` means that the clock was set back, so it does not count as a later collection.
        if self.newest.as_ref().is_some_and(|(newest_ms, _)| (began_ms + 1..=now.time_ms).contains(newest_ms)) {
            return;
        }
        self.events.extend(events(self.newest.as_ref().map(|(_, before)| before), now));
        self.events.drain(..self.events.len().saturating_sub(EVENTS_MAX));
        self.newest = Some((began_ms, now.clone()));
        if self.sampled.as_ref().is_none_or(|before| before.time_ms.abs_diff(now.time_ms) >= SAMPLE_EVERY_MS) {
            self.sample(now);
        }
    }

    fn sample(&mut self, now: &Cluster) {
        self.samples.retain(|_, samples| {
            samples.retain(|sample| sample.time_ms < now.time_ms && now.time_ms - sample.time_ms < KEPT_MS);
            !samples.is_empty()
        });
        let Some(before) = self.sampled.replace(now.clone()).filter(|before| before.time_ms < now.time_ms) else {
            return;
        };
        let answering = now.nodes.iter().filter(|node| node.process.is_some());
        for id in answering.map(|node| &*node.id).chain([ALL_NODES]) {
            let load = load(&before, now, |node| id == ALL_NODES || id == node);
            self.samples.entry(id.to_owned()).or_default().push_back(load);
        }
    }

    /// Whether it is time for the next status.
    pub fn is_due(&self, now_ms: u64) -> bool {
        self.newest.as_ref().is_none_or(|(_, newest)| {
            let every_ms = if newest.problems.is_empty() { POLL_HEALTHY_MS } else { POLL_UNHEALTHY_MS };
            newest.time_ms.abs_diff(now_ms) >= every_ms * (newest.nodes.len() as u64).div_ceil(NODES_AT_FULL_RATE)
        })
    }

    /// All events, and the samples of the node with this name. An empty name stands for all nodes together.
    ///
    /// # Errors
    /// If no node has this name.
    pub fn timeline(&self, name: &str) -> Result<Timeline, String> {
        let id = match &self.newest {
            Some((_, newest)) if name != ALL_NODES => &newest.node(name)?.id,
            _ => name,
        };
        let samples = self.samples.get(id).into_iter().flatten().copied().collect();
        Ok(Timeline { events: self.events.iter().cloned().collect(), samples })
    }
}

/// The load between two snapshots, on the nodes whose ids `is_selected` accepts.
fn load(before: &Cluster, now: &Cluster, is_selected: impl Fn(&str) -> bool) -> Load {
    let mut latency = Histogram::default();
    for node in now.nodes.iter().filter(|node| is_selected(&node.id)) {
        add_growth(&mut latency, before, node);
    }
    let replicas = now.shards.iter().flat_map(|shard| &shard.replicas).filter(|replica| is_selected(&replica.node));
    let permille = |replica: &Replica| (1000 * replica.memory_bytes).checked_div(replica.memory_limit_bytes);
    let fullest = replicas.max_by_key(|replica| (permille(replica), replica.memory_bytes));
    Load {
        time_ms: now.time_ms,
        commands_per_second: 1000.0 * latency.count as f64 / (now.time_ms - before.time_ms) as f64,
        p50_us: quantile(&latency, 0.5),
        p99_us: quantile(&latency, 0.99),
        memory_bytes: fullest.map_or(0, |replica| replica.memory_bytes),
        memory_limit_bytes: fullest.map_or(0, |replica| replica.memory_limit_bytes),
    }
}

/// Adds the commands that a node has answered since `before`, if the same process has reported both times.
fn add_growth(sum: &mut Histogram, before: &Cluster, node: &Node) -> Option<()> {
    let process = node.process.as_ref()?;
    let earlier =
        before.nodes.iter().filter_map(|node| node.process.as_ref()).find(|of| of.run_id == process.run_id)?;
    let (new, old) = (process.latency.as_ref()?, earlier.latency.as_ref()?);
    if sum.bounds_us.is_empty() {
        (sum.bounds_us, sum.cumulative_counts) = (new.bounds_us.clone(), vec![0; new.bounds_us.len()]);
    }
    sum.count += new.count.saturating_sub(old.count);
    for (sum, (new, old)) in
        sum.cumulative_counts.iter_mut().zip(new.cumulative_counts.iter().zip(&old.cumulative_counts))
    {
        *sum += new.saturating_sub(*old);
    }
    Some(())
}

/// Interpolates within the bucket that has the quantile, as Prometheus does. Above the last bound, returns that bound.
fn quantile(histogram: &Histogram, share: f64) -> Option<f64> {
    if histogram.count == 0 {
        return None;
    }
    let rank = share * histogram.count as f64;
    let (mut lower_us, mut below) = (0.0, 0.0);
    for (&bound_us, &count) in histogram.bounds_us.iter().zip(&histogram.cumulative_counts) {
        let (bound_us, count) = (bound_us as f64, count as f64);
        if count >= rank {
            return Some(lower_us + (bound_us - lower_us) * (rank - below) / (count - below));
        }
        (lower_us, below) = (bound_us, count);
    }
    Some(lower_us)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Problem, Process};

    /// One node, which has answered `fast` commands within 100 µs, and `slow` more within 1100 µs.
    fn status(time_ms: u64, run_id: &str, fast: u64, slow: u64) -> Cluster {
        let latency =
            Histogram { bounds_us: vec![100, 1100], cumulative_counts: vec![fast, fast + slow], count: fast + slow };
        let process = Process { run_id: run_id.to_owned(), latency: Some(latency), ..Process::default() };
        let node = Node { id: "1".repeat(40), address: "host:1".to_owned(), process: Some(process), ..Node::default() };
        Cluster { time_ms, nodes: vec![node], ..Cluster::default() }
    }

    fn recorded(all: impl IntoIterator<Item = Cluster>) -> History {
        let mut history = History::default();
        all.into_iter().for_each(|status| history.record(status.time_ms, &status));
        history
    }

    #[test]
    fn a_sample_has_the_rate_and_the_percentiles_of_its_own_interval() {
        let history = recorded([status(0, "a", 0, 9000), status(1000, "a", 5, 9000), status(5000, "a", 50, 9050)]);
        let samples = history.timeline("host:1").unwrap().samples;
        let expected = Load {
            time_ms: 5000,
            commands_per_second: 20.0,
            p50_us: Some(100.0),
            p99_us: Some(1080.0),
            ..Load::default()
        };
        assert_eq!((&samples, &history.timeline("").unwrap().samples), (&vec![expected], &samples));
        assert!(history.timeline("host:2").is_err());
    }

    #[test]
    fn a_restart_is_an_event_and_no_load() {
        let timeline = recorded([status(0, "a", 10, 0), status(5000, "b", 99, 0)]).timeline("").unwrap();
        assert_eq!(timeline.events[0].text, "host:1 has restarted");
        assert_eq!(timeline.samples, [Load { time_ms: 5000, ..Load::default() }]);
    }

    #[test]
    fn an_hour_of_samples_and_a_thousand_events_are_kept() {
        let timeline = recorded((0..2000).map(|at| status(at * 5000, &at.to_string(), 0, 0))).timeline("").unwrap();
        assert_eq!((timeline.samples.len(), timeline.events.len()), (720, EVENTS_MAX));
        assert_eq!(timeline.events.last().unwrap().time_ms, 1999 * 5000);
    }

    #[test]
    fn an_overtaken_status_is_dropped_but_not_one_after_the_clock_was_set_back() {
        let hurt = |time_ms| Cluster { problems: vec![Problem::default()], ..status(time_ms, "a", 0, 0) };
        let mut history = recorded([status(9000, "a", 0, 0)]);
        history.record(8000, &hurt(9500));
        assert!(history.events.is_empty() && !history.is_due(12_000) && history.is_due(19_000));
        history.record(1000, &hurt(1000));
        assert!(history.events.len() == 1 && history.is_due(3000));
    }
}
