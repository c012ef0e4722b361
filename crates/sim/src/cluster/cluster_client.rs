//! A client that knows which node serves which slot: it asks CLUSTER SLOTS and follows MOVED and ASK.
//!
//! A client that has sent READONLY asks any node of the slot's shard, and may read stale data.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use resp::Value;
use slot::Slot;
use tokio::time;

use super::MEMBERS;
use super::invariants::InvariantChecker;
use crate::client::{CallError, Command, Connection, command};
use crate::hosts::{Hosts, SharedHosts};
use crate::oracle::{Oracle, Span};
use crate::response::Response;
use crate::router::Router;
use crate::trace::Topic;
use crate::workload::PAUSE;

/// After this many redirections the client gives up a command, as real clients do.
const REDIRECTIONS_MAX: usize = 5;
/// The least time between two redirections.
const ROUND_TRIP: Duration = Duration::from_millis(1);
/// The timeout for a reply to CLUSTER SLOTS.
const SLOTS_WITHIN: Duration = Duration::from_millis(300);

/// A cluster-aware client, which caches the slot map and follows redirections.
pub(crate) struct ClusterClient {
    number: usize,
    hosts: SharedHosts,
    oracle: Rc<RefCell<Oracle>>,
    watch: Rc<RefCell<InvariantChecker>>,
    /// The open connections, by host.
    connections: BTreeMap<usize, Connection>,
    /// Ranges of slots with the hosts that serve them, the master first.
    map: Vec<(u16, u16, Vec<usize>)>,
    /// The slots for which the client got MOVED since it last fetched the slot map, each with the target host.
    moved: BTreeMap<Slot, usize>,
    /// The host to which ASK has redirected the current call.
    asked: Option<usize>,
    /// The client has sent READONLY, so replicas answer its reads.
    readonly: bool,
    /// The host and the slot of the last call.
    last: (usize, Slot),
}

/// The result of sending one batch of commands to a node.
struct Exchange {
    replies: Vec<Value>,
    broken: bool,
    /// True if the client's timeout passed before all replies came; see [`Response::gave_up`].
    gave_up: bool,
}

impl ClusterClient {
    /// Creates the client with this number.
    pub(crate) fn new(
        number: usize,
        hosts: SharedHosts,
        oracle: Rc<RefCell<Oracle>>,
        watch: Rc<RefCell<InvariantChecker>>,
        readonly: bool,
    ) -> Self {
        Self {
            number,
            hosts,
            oracle,
            watch,
            connections: BTreeMap::new(),
            map: Vec::new(),
            moved: BTreeMap::new(),
            asked: None,
            readonly,
            last: (0, Slot::FIRST),
        }
    }

    fn trace(&self, what: &str, bytes: &[u8]) {
        self.hosts.borrow().trace().record(Topic::Client, self.number, what, bytes);
    }

    /// Connects to a host if necessary. False if its node accepts no connection.
    async fn connect(&mut self, host: usize) -> bool {
        if self.connections.contains_key(&host) {
            return true;
        }
        let stream = self.hosts.borrow().connect(host, self.number);
        let Some(stream) = stream else { return false };
        let mut connection = Connection::new(stream);
        if self.readonly && connection.call(&[command(["READONLY"])], SLOTS_WITHIN, &mut Vec::new()).await.is_err() {
            return false;
        }
        self.connections.insert(host, connection);
        true
    }

    /// Fetches the slot map from a host with CLUSTER SLOTS.
    async fn ask_map(&mut self, host: usize) {
        self.moved.clear();
        if !self.connect(host).await {
            return;
        }
        let connection = self.connections.get_mut(&host).expect("it was just connected");
        let mut replies = Vec::new();
        if connection.call(&[command(["CLUSTER", "SLOTS"])], SLOTS_WITHIN, &mut replies).await.is_err() {
            self.connections.remove(&host);
            return;
        }
        self.map = replies.first().map(slots).unwrap_or_default();
    }

    /// Returns a connected host that should serve the slot, or that may know which one does.
    async fn find(&mut self, random: &mut SmallRng, slot: Slot) -> usize {
        if let Some(host) = self.asked
            && self.connect(host).await
        {
            return host;
        }
        loop {
            if self.map.is_empty() {
                let host = random.random_range(0..MEMBERS);
                self.ask_map(host).await;
            }
            let host = self.host_of(random, slot).unwrap_or_else(|| random.random_range(0..MEMBERS));
            if self.connect(host).await {
                return host;
            }
            self.map.clear();
            time::sleep(PAUSE).await;
        }
    }

    fn host_of(&self, random: &mut SmallRng, slot: Slot) -> Option<usize> {
        if let Some(&host) = self.moved.get(&slot) {
            return Some(host);
        }
        let is_in = |(first, last, _): &&(u16, u16, Vec<usize>)| (*first..=*last).contains(&slot.number());
        let (_, _, nodes) = self.map.iter().find(is_in).filter(|(_, _, nodes)| !nodes.is_empty())?;
        let position = if self.readonly { random.random_range(0..nodes.len()) } else { 0 };
        nodes.get(position).copied()
    }

    async fn exchange(&mut self, host: usize, slot: Slot, commands: &[Command], timeout: Duration) -> Exchange {
        for command in commands {
            self.trace("sends", &command.join(&b' '));
        }
        let fences = |hosts: &Hosts| hosts.all[host].node().map(|node| node.fences(slot));
        let before = fences(&self.hosts.borrow());
        let connection = self.connections.get_mut(&host).expect("it is there");
        let mut replies = Vec::new();
        let asking = self.asked.take().map(|_| command(["ASKING"]));
        let sent: Vec<Command> = asking.iter().chain(commands).cloned().collect();
        let outcome = connection.call(&sent, timeout, &mut replies).await;
        replies.drain(..replies.len().min(sent.len() - commands.len()));
        let broken = outcome.is_err();
        let heard = if broken { "hears, and no more," } else { "hears" };
        self.hosts.borrow().trace().record(Topic::Client, self.number, heard, connection.heard());
        let after = fences(&self.hosts.borrow());
        if commands.iter().zip(&replies).any(|(command, reply)| is_accepted(command, reply)) {
            self.watch.borrow_mut().accepted(host, slot, before.as_deref(), after.as_deref());
        }
        if broken {
            self.connections.remove(&host);
            self.map.clear();
        }
        Exchange { replies, broken, gave_up: outcome == Err(CallError::GivenUp) }
    }

    /// Follows a redirection. Returns whether the same commands must be sent again.
    fn follow(&mut self, random: &mut SmallRng, slot: Slot, commands: &[Command], exchange: &Exchange) -> bool {
        let errors = || exchange.replies.iter().filter_map(Value::as_error);
        let Some(first) = errors().next() else { return false };
        let Some(target) = moved_to(first) else {
            // The error is not a redirection. Drop the slot map, because another node may know a newer one.
            self.map.clear();
            return false;
        };
        if first.starts_with(b"ASK ") {
            self.asked = Some(target);
        } else if random.random_range(0..4) == 0 {
            self.map.clear();
        } else {
            self.moved.insert(slot, target);
        }
        let is_moved = |(command, reply): (&Command, &Value)| {
            is_about_node(command) || reply.as_error().is_some_and(|error| moved_to(error).is_some())
        };
        !exchange.broken && commands.iter().zip(&exchange.replies).all(is_moved)
    }

    fn heard(&self, exchange: Exchange, start: u64) -> Response {
        let end = self.oracle.borrow_mut().event();
        let by_leader = Some(!self.readonly || self.oracle.borrow().has_fresh_replicas);
        let Exchange { replies, gave_up, .. } = exchange;
        Response { replies, span: Span { start, end }, by_leader, host: self.last.0, gave_up }
    }
}

impl Router for ClusterClient {
    async fn call(&mut self, random: &mut SmallRng, key: &str, commands: &[Command], timeout: Duration) -> Response {
        let slot = Slot::of_key(key.as_bytes());
        let mut start = None;
        self.asked = None;
        for redirection in 0.. {
            let host = self.find(random, slot).await;
            self.last = (host, slot);
            let start = *start.get_or_insert_with(|| self.oracle.borrow_mut().event());
            let exchange = self.exchange(host, slot, commands, timeout).await;
            let should_continue = self.follow(random, slot, commands, &exchange);
            if !should_continue || redirection == REDIRECTIONS_MAX {
                return self.heard(exchange, start);
            }
            time::sleep(ROUND_TRIP).await;
        }
        unreachable!("the last redirection ends it")
    }

    fn is_connected(&self) -> bool {
        self.connections.contains_key(&self.last.0)
    }

    async fn call_again(&mut self, random: &mut SmallRng, commands: &[Command], timeout: Duration) -> Response {
        let (host, slot) = self.last;
        self.asked = None;
        let start = self.oracle.borrow_mut().event();
        let exchange = self.exchange(host, slot, commands, timeout).await;
        self.follow(random, slot, commands, &exchange);
        self.heard(exchange, start)
    }
}

/// Whether the command is INFO, which asks about the node and not about data.
fn is_about_node(command: &Command) -> bool {
    command[0] == b"INFO"
}

/// Whether the reply shows that the node has served the slot of the command's keys.
fn is_accepted(command: &Command, reply: &Value) -> bool {
    let is_about_data = !matches!(command[0].as_slice(), b"INFO" | b"WATCH" | b"UNWATCH" | b"MULTI");
    let is_queued = *reply == Value::Simple(b"QUEUED".to_vec());
    is_about_data && !is_queued && reply.as_error().is_none() && !matches!(reply, Value::NullArray)
}

/// Parses the target host from a MOVED or ASK error.
fn moved_to(error: &[u8]) -> Option<usize> {
    let text = std::str::from_utf8(error.strip_prefix(b"MOVED ").or_else(|| error.strip_prefix(b"ASK "))?).ok()?;
    let (_, address) = text.split_once(' ')?;
    host_at(address.split_once(':')?.0)
}

/// Converts a simulated IP address to its host number.
pub(super) fn host_at(ip: &str) -> Option<usize> {
    ip.rsplit_once('.')?.1.parse::<usize>().ok()?.checked_sub(1)
}

/// Parses a reply to CLUSTER SLOTS into slot ranges, each with the hosts that serve it.
pub(super) fn slots(reply: &Value) -> Vec<(u16, u16, Vec<usize>)> {
    let range = |range: &Value| {
        let fields = range.as_array()?;
        let number = |position: usize| u16::try_from(fields.get(position)?.as_integer()?).ok();
        let node = |node: &Value| host_at(std::str::from_utf8(node.as_array()?.first()?.as_bytes()?).ok()?);
        Some((number(0)?, number(1)?, fields.get(2..)?.iter().filter_map(node).collect()))
    };
    reply.as_array().unwrap_or_default().iter().filter_map(range).collect()
}
