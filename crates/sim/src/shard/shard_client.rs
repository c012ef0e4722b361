//! A client that knows the hosts of one shard, but not which one leads. If a host refuses its commands, it tries
//! another.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::time;

use super::scripts;
use crate::client::{CallError, Command, Connection};
use crate::hosts::SharedHosts;
use crate::oracle::{Oracle, Span};
use crate::response::{Response, is_unavailable};
use crate::router::Router;
use crate::trace::Topic;
use crate::workload::PAUSE;

/// A client of a single shard, which tries one host after another until one accepts its commands.
pub(crate) struct ShardClient {
    number: usize,
    hosts: SharedHosts,
    oracle: Rc<RefCell<Oracle>>,
    connection: Option<Connection>,
    /// A second connection, which only subscribes to a channel. Only clients that use scripts have it.
    subscriber: Option<Connection>,
    /// The current host, or the one to try next.
    host: usize,
    /// The client sends its commands through scripts.
    scripts: bool,
}

/// A client that uses scripts flushes the script cache or replaces the function library before one in this many calls.
const CHANGES_ONE_IN: u32 = 30;

impl ShardClient {
    /// Creates the client with this number.
    pub(crate) fn new(number: usize, hosts: SharedHosts, oracle: Rc<RefCell<Oracle>>) -> Self {
        Self { number, hosts, oracle, connection: None, subscriber: None, host: number, scripts: false }
    }

    /// Sets the host that is tried first.
    pub(crate) fn beginning_at(self, host: usize) -> Self {
        Self { host, ..self }
    }

    /// Makes this a client that sends its commands through scripts.
    pub(crate) fn by_scripts(self) -> Self {
        Self { scripts: true, ..self }
    }

    async fn connect(&mut self, random: &mut SmallRng) {
        loop {
            let count = self.hosts.borrow().count();
            let stream = self.hosts.borrow().connect(self.host % count, self.number);
            if let Some(stream) = stream {
                self.connection = Some(Connection::new(stream));
                return;
            }
            self.host = random.random_range(0..count);
            time::sleep(PAUSE).await;
        }
    }

    /// Moves this client's subscriber connection to a random host. That changes what PUBLISH returns in scripts, which
    /// count the subscribers on the leader.
    async fn subscribe_elsewhere(&mut self, random: &mut SmallRng, timeout: Duration) {
        let host = random.random_range(0..self.hosts.borrow().count());
        self.subscriber = self.hosts.borrow().connect(host, self.number).map(Connection::new);
        if let Some(subscriber) = &mut self.subscriber {
            // A failed subscription only means one subscriber less.
            let _ = subscriber.call(&[scripts::subscribe()], timeout, &mut Vec::new()).await;
        }
    }

    fn trace(&self, what: &str, bytes: &[u8]) {
        self.hosts.borrow().trace().record(Topic::Client, self.number, what, bytes);
    }
}

impl Router for ShardClient {
    async fn call(&mut self, random: &mut SmallRng, _: &str, commands: &[Command], timeout: Duration) -> Response {
        if self.scripts && random.random_range(0..CHANGES_ONE_IN) == 0 {
            let change = scripts::change(random);
            self.connect_again(random).await;
            self.exchange(random, &[change], timeout).await;
            self.subscribe_elsewhere(random, timeout).await;
        }
        self.connect_again(random).await;
        self.call_again(random, commands, timeout).await
    }

    fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    async fn call_again(&mut self, random: &mut SmallRng, commands: &[Command], timeout: Duration) -> Response {
        match self.scripts {
            true => {
                let commands = scripts::by_scripts(random, commands);
                self.exchange(random, &commands, timeout).await
            }
            false => self.exchange(random, commands, timeout).await,
        }
    }
}

impl ShardClient {
    async fn connect_again(&mut self, random: &mut SmallRng) {
        if self.connection.is_none() {
            self.connect(random).await;
        }
    }

    async fn exchange(&mut self, random: &mut SmallRng, commands: &[Command], timeout: Duration) -> Response {
        let start = self.oracle.borrow_mut().event();
        for command in commands {
            self.trace("sends", &command.join(&b' '));
        }
        let host = self.host % self.hosts.borrow().count();
        let connection = self.connection.as_mut().expect("it is there");
        let mut replies = Vec::new();
        let outcome = connection.call(commands, timeout, &mut replies).await;
        let broken = outcome.is_err();
        let heard = if broken { "hears, and no more," } else { "hears" };
        self.hosts.borrow().trace().record(Topic::Client, self.number, heard, connection.heard());
        let end = self.oracle.borrow_mut().event();
        self.oracle.borrow_mut().unavailable += replies.iter().filter(|reply| is_unavailable(reply)).count();
        if broken || replies.iter().any(|reply| reply.as_error().is_some()) {
            // Disconnect and pick a random host, which may be able to serve the commands.
            self.connection = None;
            self.host = random.random_range(0..self.hosts.borrow().count());
        }
        Response {
            replies,
            span: Span { start, end },
            by_leader: self.oracle.borrow().has_fresh_replicas.then_some(true),
            host,
            gave_up: outcome == Err(CallError::GivenUp),
        }
    }
}
