//! A workload on counters that belong to one client: pipelines of reads, increments, transactions and scripts. Each
//! reply must show exactly the increments before it (`oracle/counters.rs`).

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use resp::Value;
use tokio::time;

use super::Shared;
use super::client::ProxyClient;
use crate::client::{Command, command};
use crate::oracle::Outcome;
use crate::response::{Response, number};
use crate::router::Router;
use crate::workload::PAUSE;

/// Takes a lock by incrementing its generation, if that is `ARGV[1]`. Otherwise the script only reads, as it would if
/// it ran a second time. Returns whether it took the lock, and the generation.
const LOCK: &str = "local n = tonumber(redis.call('GET', KEYS[1]) or 0) \
    if n ~= tonumber(ARGV[1]) then return {0, n} end return {1, redis.call('INCR', KEYS[1])}";
/// Writes, and then returns the error `ARGV[1]`.
const WRITE_AND_FAIL: &str = "redis.call('INCR', KEYS[1]) return {err = ARGV[1]}";
/// Errors with which a node says that it has not run a command.
const FORGED_ERRORS: [&str; 2] = ["CLUSTERDOWN The cluster is down", "MOVED to another leader"];

/// One step of a pipeline.
enum Step {
    Get(String),
    /// MGET, which the proxy splits by shard.
    GetAll(Vec<String>),
    Increment(String),
    /// MULTI, INCR, GET, INCR, EXEC.
    Transaction(String),
    /// The script [`LOCK`], with the generation that it expects.
    Lock(String, i64),
    /// The script [`WRITE_AND_FAIL`], with its error.
    WriteAndFail(String, &'static str),
}

impl Step {
    fn commands(&self) -> Vec<Command> {
        match self {
            Self::Get(key) => vec![command(["GET", key])],
            Self::GetAll(keys) => {
                let keys = keys.iter().map(|key| key.clone().into_bytes());
                vec![std::iter::once(b"MGET".to_vec()).chain(keys).collect()]
            }
            Self::Increment(key) => vec![command(["INCR", key])],
            Self::Transaction(key) => {
                let increment = || command(["INCR", key]);
                vec![command(["MULTI"]), increment(), command(["GET", key]), increment(), command(["EXEC"])]
            }
            Self::Lock(key, generation) => vec![command(["EVAL", LOCK, "1", key, &generation.to_string()])],
            Self::WriteAndFail(key, error) => vec![command(["EVAL", WRITE_AND_FAIL, "1", key, error])],
        }
    }

    /// The counter that the step may change, and by how much.
    fn increment(&self) -> Option<(&str, i64)> {
        match self {
            Self::Get(_) | Self::GetAll(_) => None,
            Self::Increment(key) | Self::Lock(key, _) | Self::WriteAndFail(key, _) => Some((key, 1)),
            Self::Transaction(key) => Some((key, 2)),
        }
    }
}

/// A client with one counter for each hash tag.
pub(super) struct CounterClient {
    number: usize,
    shared: Shared,
    proxy: ProxyClient,
    random: SmallRng,
    /// Part of the keys' names. The client takes new counters when it no longer knows the value of one.
    generation: u32,
}

impl CounterClient {
    pub(super) fn new(number: usize, shared: &Shared) -> Self {
        let random = SmallRng::seed_from_u64(shared.seed.of("client", number as u64));
        let proxy = ProxyClient::new(number, shared).expecting(&FORGED_ERRORS);
        Self { number, shared: shared.clone(), proxy, random, generation: 0 }
    }

    /// Works until the run is over.
    pub(super) async fn work(mut self) {
        let think_ms_max = [10, 40, 100][self.random.random_range(0..3)];
        while !self.shared.is_over.get() {
            time::sleep(Duration::from_millis(self.random.random_range(0..=think_ms_max))).await;
            if self.keys().iter().any(|key| self.value(key).is_none()) {
                self.generation += 1;
            }
            match self.random.random_range(0..6) {
                0 => self.watch_and_increment().await,
                _ => self.pipeline().await,
            }
        }
    }

    fn keys(&self) -> Vec<String> {
        self.shared.tags.iter().map(|tag| tag.key(&format!("c{}.{}", self.number, self.generation))).collect()
    }

    fn value(&self, key: &str) -> Option<i64> {
        self.shared.oracle.borrow().counters.value(key)
    }

    /// Sends some steps in one write. Half of the pipelines use only one counter.
    async fn pipeline(&mut self) {
        let mut keys = self.keys();
        if self.random.random_range(0..2) == 0 {
            keys = vec![keys.swap_remove(self.random.random_range(0..keys.len()))];
        }
        let mut steps: Vec<Step> = Vec::new();
        for _ in 0..[1, 1, 4, 8][self.random.random_range(0..4)] {
            let key = keys[self.random.random_range(0..keys.len())].clone();
            let step = match self.random.random_range(0..12) {
                0..3 => Step::Get(key),
                3 => Step::GetAll(keys.clone()),
                4..8 => Step::Increment(key),
                8 => Step::Transaction(key),
                9 => Step::WriteAndFail(key, FORGED_ERRORS[self.random.random_range(0..FORGED_ERRORS.len())]),
                _ => {
                    let earlier = steps.iter().filter_map(Step::increment).filter(|(other, _)| *other == key);
                    let expected = self.value(&key).unwrap_or(0) + earlier.map(|(_, by)| by).sum::<i64>();
                    // A script that expects the next generation only reads, but would write if it ran later.
                    Step::Lock(key, expected + i64::from(self.random.random_range(0..4) == 0))
                }
            };
            steps.push(step);
        }
        let commands: Vec<Command> = steps.iter().flat_map(Step::commands).collect();
        let response = self.proxy.send(&mut self.random, &commands).await;
        self.record(&steps, &response);
    }

    /// Runs a transaction after WATCH. It must abort if the client has changed the counter in between. Otherwise it may
    /// abort only if the counter's slot migrates.
    async fn watch_and_increment(&mut self) {
        let position = self.random.random_range(0..self.shared.tags.len());
        let key = self.keys().swap_remove(position);
        let is_changed = self.random.random_range(0..3) == 0;
        let mut commands = vec![command(["INCR", &key]), command(["WATCH", &key])];
        commands.extend(is_changed.then(|| command(["INCR", &key])));
        let watched = self.proxy.send(&mut self.random, &commands).await;
        for position in (0..commands.len()).step_by(2) {
            self.record_step(&Step::Increment(key.clone()), &watched, position);
        }
        if (0..commands.len()).any(|position| watched.ok_reply(position).is_none()) || !self.proxy.is_connected() {
            return;
        }
        // The pause lets faults fall between WATCH and EXEC.
        time::sleep(Duration::from_millis(self.random.random_range(0..200))).await;
        let transaction = Step::Transaction(key.clone());
        let commands = transaction.commands();
        let response = self.proxy.exchange(&commands).await;
        match response.ok_reply(commands.len() - 1).map(Value::is_null) {
            Some(true) if is_changed || self.shared.tags[position].migrates => (),
            Some(true) => self.shared.fail(format!("EXEC was aborted, but the watched key {key} has not changed")),
            Some(false) if is_changed => self.shared.fail(format!("EXEC ran, but the watched key {key} has changed")),
            _ => self.record(&[transaction], &response),
        }
    }

    fn record(&self, steps: &[Step], response: &Response) {
        let mut end = 0;
        for step in steps {
            end += step.commands().len();
            self.record_step(step, response, end - 1);
        }
    }

    /// Records and checks a step whose last reply is at `position`.
    fn record_step(&self, step: &Step, response: &Response, position: usize) {
        let reply = response.replies.get(position);
        let outcome = match step {
            Step::WriteAndFail(_, error) if reply.and_then(Value::as_error) == Some(error.as_bytes()) => {
                if self.proxy.may_have_failed() { Outcome::Unknown } else { Outcome::Done }
            }
            _ => response.outcome(position),
        };
        let checked = match (outcome, reply, step.increment()) {
            (Outcome::Done, Some(reply), _) => self.check_reply(step, reply),
            (Outcome::Unknown, _, Some((key, by))) => {
                self.shared.oracle.borrow_mut().counters.incremented_perhaps(key, by);
                Ok(())
            }
            _ => Ok(()),
        };
        if let Err(why) = checked {
            let at = self.shared.hosts.borrow().start().elapsed();
            self.shared.fail(format!("{why}, in reply {position} that client {} got at {at:?}", self.number));
        }
    }

    fn check_reply(&self, step: &Step, reply: &Value) -> Result<(), String> {
        let counters = &mut self.shared.oracle.borrow_mut().counters;
        let mut shows = |key: &str, by: i64, value: &Value| {
            counters.incremented(key, by);
            counters.saw(key, counter_value(value)?)
        };
        match (step, reply.as_array()) {
            (Step::Get(key), None) => shows(key, 0, reply),
            (Step::GetAll(keys), Some(values)) if values.len() == keys.len() => {
                keys.iter().zip(values).try_for_each(|(key, value)| shows(key, 0, value))
            }
            (Step::Increment(key), None) => shows(key, 1, reply),
            (Step::Transaction(key), Some([first, read, second])) => {
                [(1, first), (0, read), (1, second)].into_iter().try_for_each(|(by, value)| shows(key, by, value))
            }
            (Step::Lock(key, _), Some([Value::Integer(taken), generation])) => shows(key, *taken, generation),
            (Step::WriteAndFail(key, _), None) if reply.as_error().is_some() => {
                counters.incremented(key, 1);
                Ok(())
            }
            _ => Err(format!("{reply:?} does not fit its command")),
        }
    }
}

/// Reads all counters at the end of a run, to find the increments that ran late.
pub(super) async fn read_all(number: usize, shared: &Shared) {
    let mut client = CounterClient::new(number, shared);
    let steps: Vec<Step> = shared.oracle.borrow().counters.keys().into_iter().map(Step::Get).collect();
    let commands: Vec<Command> = steps.iter().flat_map(Step::commands).collect();
    loop {
        let response = client.proxy.send(&mut client.random, &commands).await;
        if (0..commands.len()).all(|position| response.ok_reply(position).is_some()) {
            return client.record(&steps, &response);
        }
        time::sleep(PAUSE).await;
    }
}

/// Parses the reply to GET or INCR. A missing counter is 0.
fn counter_value(reply: &Value) -> Result<i64, String> {
    let text = || number(reply).and_then(|value| i64::try_from(value).ok());
    let value = reply.as_integer().or_else(text).or_else(|| reply.is_null().then_some(0));
    value.ok_or_else(|| format!("{reply:?} is not the value of a counter"))
}
