//! The clients of `--transactions`. Those of the proxy port run transactions across shards. Those of the normal port run
//! the same workloads on the same keys, within one slot at a time.
//!
//! - `lists` appends to lists and reads them. Its history must be strictly serializable.
//! - `bank` transfers money, and reads the total.
//! - `tokens` moves elements between queues, and renames a key.
//! - `expiry` runs transactions on keys that are about to expire.

mod bank;
mod expiry;
mod lists;
mod tokens;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use resp::Value;
use tokio::task::JoinHandle;
use tokio::time;

use super::client::{ProxyClient, is_locked};
use super::{FIRST_CLIENT, Shared, Tag};
use crate::client::{Command, command};
use crate::hosts::SharedHosts;
use crate::oracle::{Oracle, Outcome};
use crate::response::{Response, number};
use crate::router::Router;
use crate::seed::Seed;
use crate::tasks;
use crate::workload::PAUSE;

use Workload::{Bank, Expiry, Lists, Tokens};

/// The workloads of the clients of the proxy port.
const OF_PROXY: [Workload; 9] = [Lists, Lists, Lists, Bank, Bank, Bank, Tokens, Tokens, Expiry];
/// The workloads of the clients of the normal port.
const OF_NORMAL_PORT: [Workload; 4] = [Lists, Lists, Bank, Tokens];
/// In one run of [`CROWDS_ONE_IN`], this many more clients of one proxy transfer money between the same accounts at the
/// same time, so that their transactions commit in groups.
const CROWD_SIZE: usize = 5;
const CROWDS_ONE_IN: u64 = 3;
const CROWD_PERIOD_MS: u64 = 250;
/// A client of the normal port gives up after this time. That is longer than a command waits for a lock.
const TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug)]
enum Workload {
    Lists,
    Bank,
    Tokens,
    Expiry,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Port {
    Proxy,
    Normal,
}

/// The running clients of `--transactions`.
pub(crate) struct TransactionClients {
    shared: Shared,
    working: Vec<JoinHandle<()>>,
}

impl TransactionClients {
    /// Starts the clients, which use keys with these hash tags. Those of the proxy port connect to the first
    /// `host_count` hosts. `normal_port` creates the connections of each other client, given its number.
    ///
    /// # Errors
    /// If some shard does not store replies.
    pub(crate) async fn start<R: Router + 'static>(
        (seed, hosts, oracle): (Seed, &SharedHosts, &Rc<RefCell<Oracle>>),
        host_count: usize,
        tags: &[Tag],
        normal_port: impl Fn(usize) -> R,
    ) -> Result<Self, String> {
        let shared = Shared::warm_up(seed, hosts, oracle, host_count, tags).await?;
        TransactionClient::of_proxy(FIRST_CLIENT - 1, &shared).create_baton().await;
        let mut working = Vec::new();
        for (number, workload) in (FIRST_CLIENT..).zip(OF_PROXY) {
            working.push(tasks::spawn(TransactionClient::of_proxy(number, &shared).work(workload)));
        }
        for (number, workload) in (FIRST_CLIENT + OF_PROXY.len()..).zip(OF_NORMAL_PORT) {
            let client = TransactionClient::new(number, &shared, normal_port(number), Port::Normal);
            working.push(tasks::spawn(client.work(workload)));
        }
        if seed.of("crowd", 0).is_multiple_of(CROWDS_ONE_IN) {
            let host = SmallRng::seed_from_u64(seed.of("crowd", 1)).random_range(0..host_count);
            for number in (FIRST_CLIENT + OF_PROXY.len() + OF_NORMAL_PORT.len()..).take(CROWD_SIZE) {
                let mut client = TransactionClient::of_proxy(number, &shared);
                client.router.prefer(host);
                working.push(tasks::spawn(client.work_in_crowd()));
            }
        }
        Ok(Self { shared, working })
    }

    /// Tells the clients to begin no more transactions.
    pub(crate) fn stop(&self) {
        self.shared.is_over.set(true);
    }

    /// Whether all clients have got their last replies.
    pub(crate) fn have_stopped(&self) -> bool {
        self.working.iter().all(JoinHandle::is_finished)
    }

    /// Reads everything that the clients wrote, and checks it. Call this after they have stopped.
    ///
    /// # Errors
    /// A description of the failed check.
    pub(crate) async fn audit(&self) -> Result<(), String> {
        let mut client = TransactionClient::of_proxy(FIRST_CLIENT - 1, &self.shared);
        client.read_all_lists().await?;
        client.audit_bank().await?;
        client.audit_tokens().await
    }
}

/// A client of either port. Each workload adds its methods.
struct TransactionClient<R> {
    number: usize,
    shared: Shared,
    router: R,
    port: Port,
    random: SmallRng,
    /// The hash tags that the current operation may use.
    tags: Rc<[Tag]>,
    /// A counter for generating unique values.
    values: u64,
}

impl TransactionClient<ProxyClient> {
    fn of_proxy(number: usize, shared: &Shared) -> Self {
        Self::new(number, shared, ProxyClient::new(number, shared).expecting(&[tokens::NO_SUCH_KEY]), Port::Proxy)
    }
}

impl<R: Router> TransactionClient<R> {
    fn new(number: usize, shared: &Shared, router: R, port: Port) -> Self {
        let random = SmallRng::seed_from_u64(shared.seed.of("client", number as u64));
        Self { number, shared: shared.clone(), router, port, random, tags: Rc::clone(&shared.tags), values: 0 }
    }

    /// Works until the run is over.
    async fn work(mut self, workload: Workload) {
        let think_ms_max = [10, 40, 150][self.random.random_range(0..3)];
        while !self.shared.is_over.get() {
            self.tags = Rc::clone(&self.shared.tags);
            if self.port == Port::Normal || self.one_in(8) {
                self.tags = [self.any_tag()].into();
            }
            let checked = match workload {
                Lists => self.use_lists().await,
                Bank => self.use_bank().await,
                Tokens => self.use_tokens().await,
                Expiry => self.use_expiring_keys().await,
            };
            if let Err(why) = checked {
                return self.fail(&why);
            }
            time::sleep(Duration::from_millis(self.random.random_range(1..=think_ms_max))).await;
        }
    }

    /// Until the run is over, begins a transfer whenever the rest of the crowd does, and between the same accounts.
    async fn work_in_crowd(mut self) {
        let start = self.shared.hosts.borrow().start();
        while !self.shared.is_over.get() {
            let round = u32::try_from(start.elapsed().as_millis() / u128::from(CROWD_PERIOD_MS)).unwrap_or(0) + 1;
            time::sleep_until(start + Duration::from_millis(CROWD_PERIOD_MS) * round).await;
            if let Err(why) = self.transfer_in_round(round as usize).await {
                return self.fail(&why);
            }
        }
    }

    fn fail(&self, why: &str) {
        let at = self.shared.hosts.borrow().start().elapsed();
        self.shared.fail(format!("{why}, as client {} saw at {at:?}", self.number));
    }

    fn one_in(&mut self, count: u32) -> bool {
        self.random.random_range(0..count) == 0
    }

    fn any_tag(&mut self) -> Tag {
        self.tags[self.random.random_range(0..self.tags.len())]
    }

    /// The keys with this name that the current operation may use: two for each hash tag.
    fn keys(&self, name: &str) -> Vec<String> {
        self.tags.iter().flat_map(|tag| ["a", "b"].map(|which| tag.key(&format!("{name}{which}")))).collect()
    }

    /// Draws two different keys of [`Self::keys`].
    fn two_keys(&mut self, name: &str) -> [String; 2] {
        let mut keys = self.keys(name);
        [(); 2].map(|()| keys.swap_remove(self.random.random_range(0..keys.len())))
    }

    fn unique_value(&mut self) -> u64 {
        self.values += 1;
        self.number as u64 * 1_000_000 + self.values
    }

    /// Builds an EVAL or EVAL_RO whose script finds its keys among its arguments. The command declares all of `keys`, the
    /// first, or none. On the normal port it needs a key to find its shard.
    fn script(&mut self, name: &str, body: &str, keys: &[String], arguments: &[String]) -> Command {
        let least = usize::from(self.port == Port::Normal);
        let declared = &keys[..[keys.len(), 1, least][self.random.random_range(0..3)]];
        with_words(command([name, body, &declared.len().to_string()]), declared.iter().chain(arguments))
    }

    async fn send(&mut self, commands: &[Command]) -> Response {
        let response = self.router.call(&mut self.random, &self.tags[0].key(""), commands, TIMEOUT).await;
        self.check_locked(response)
    }

    /// Sends commands over the connection of the last call, which must be open.
    async fn send_again(&mut self, commands: &[Command]) -> Response {
        let response = self.router.call_again(&mut self.random, commands, TIMEOUT).await;
        self.check_locked(response)
    }

    /// Checks the errors about locks that the normal port gives. [`ProxyClient`] checks all of its own errors.
    fn check_locked(&self, response: Response) -> Response {
        if self.port == Port::Normal
            && response.replies.iter().any(is_locked)
            && let Err(why) = self.shared.check_lock_in_doubt(response.host)
        {
            self.fail(&why);
        }
        response
    }

    /// Runs commands in one transaction, and repeats that until it is acknowledged. Returns their replies.
    async fn until_acknowledged(&mut self, commands: Vec<Command>) -> Vec<Value> {
        let commands = multi(commands);
        loop {
            if let Some(replies) = self.send(&commands).await.ok_reply(commands.len() - 1).and_then(Value::as_array) {
                return replies.to_vec();
            }
            time::sleep(PAUSE).await;
        }
    }
}

fn with_words<'a>(mut command: Command, words: impl IntoIterator<Item = &'a String>) -> Command {
    command.extend(words.into_iter().map(|word| word.clone().into_bytes()));
    command
}

/// Puts commands between MULTI and EXEC.
fn multi(commands: impl IntoIterator<Item = Command>) -> Vec<Command> {
    [command(["MULTI"])].into_iter().chain(commands).chain([command(["EXEC"])]).collect()
}

fn read_list(key: &str) -> Command {
    command(["LRANGE", key, "0", "-1"])
}

/// The outcome of the transaction whose reply is at `position`. Only after WATCH may EXEC abort it, and none of its
/// commands may fail.
fn outcome_of(response: &Response, position: usize, is_watched: bool) -> Result<Outcome, String> {
    let has_error = |reply: &Value| reply.as_array().unwrap_or_default().iter().any(|part| part.as_error().is_some());
    match response.ok_reply(position) {
        Some(reply) if reply.is_null() && is_watched => Ok(Outcome::Refused),
        Some(reply) if reply.is_null() || has_error(reply) => Err(misfit(reply)),
        _ => Ok(response.outcome(position)),
    }
}

/// Parses an array of numbers that were sent as text.
fn numbers(reply: &Value) -> Result<Vec<u64>, String> {
    reply.as_array().and_then(|values| values.iter().map(number).collect()).ok_or_else(|| misfit(reply))
}

/// Parses several arrays as [`numbers()`] does, and joins them.
fn all_numbers(replies: &[Value]) -> Result<Vec<u64>, String> {
    Ok(replies.iter().map(numbers).collect::<Result<Vec<_>, _>>()?.concat())
}

fn misfit(reply: &Value) -> String {
    match reply.as_array().unwrap_or_default().iter().find_map(Value::as_error) {
        Some(line) => format!("a command within a transaction got -{}", line.escape_ascii()),
        None => format!("{reply:?} does not fit its command"),
    }
}
