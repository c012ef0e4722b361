//! The operator's and the application's access to a large cluster.

use std::cell::Cell;
use std::time::Duration;

use resp::Value;
use tokio::time::{self, Instant};

use crate::client::{Command, Connection, command};
use crate::host::client_address;
use crate::hosts::SharedHosts;

/// How long a command is repeated.
const DONE_WITHIN: Duration = Duration::from_secs(300);
const REPLY_WITHIN: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(50);

/// Sends commands, each on a new connection.
pub(super) struct Client {
    hosts: SharedHosts,
    /// The keys `0..written` are acknowledged.
    pub(super) written: Cell<usize>,
}

impl Client {
    pub(super) fn new(hosts: SharedHosts) -> Self {
        Self { hosts, written: Cell::new(0) }
    }

    async fn ask(&self, host: usize, command: &Command) -> Option<Value> {
        let (stream, mut replies) = (self.hosts.borrow().connect(host, 0)?, Vec::new());
        Connection::new(stream).call(std::slice::from_ref(command), REPLY_WITHIN, &mut replies).await.ok()?;
        replies.pop()
    }

    /// Follows one redirection.
    async fn ask_master(&self, host: usize, command: &Command) -> Option<Value> {
        let reply = self.ask(host, command).await?;
        let Some(moved) = reply.as_error().filter(|error| error.starts_with(b"MOVED")) else { return Some(reply) };
        let master = (0..self.hosts.borrow().count()).find(|host| moved.ends_with(client_address(*host).as_bytes()))?;
        self.ask(master, command).await
    }

    /// Repeats a command until its reply is no error and `is_done` accepts it. Returns the text of that reply.
    pub(super) async fn repeat(
        &self,
        host: usize,
        command: Command,
        pause: Duration,
        is_done: impl Fn(&str) -> bool,
    ) -> Result<String, String> {
        let (start, mut last) = (Instant::now(), String::new());
        while start.elapsed() < DONE_WITHIN {
            if let Some(reply) = self.ask_master(host, &command).await {
                last = String::from_utf8_lossy(reply.as_error().or(reply.as_bytes()).unwrap_or_default()).into_owned();
                if reply.as_error().is_none() && is_done(&last) {
                    return Ok(last);
                }
            }
            self.hosts.borrow().check()?;
            time::sleep(pause).await;
        }
        Err(format!("{} on host {host} still gives: {last}", String::from_utf8_lossy(&command.join(&b' '))))
    }

    /// Repeats a command until its reply is no error. Spaces separate its arguments.
    pub(super) async fn call(&self, host: usize, line: &str) -> Result<String, String> {
        self.repeat(host, line.split(' ').map(Vec::from).collect(), PAUSE, |_| true).await
    }

    /// Waits until a host knows this many nodes.
    pub(super) async fn await_nodes(&self, host: usize, count: usize) -> Result<(), String> {
        let field = format!("cluster_known_nodes:{count}\r");
        self.repeat(host, command(["CLUSTER", "INFO"]), 4 * PAUSE, |info| info.contains(&field)).await.map(drop)
    }

    /// Writes new keys. Returns only with an error.
    pub(super) async fn keep_writing(&self, host: usize) -> Result<(), String> {
        loop {
            self.call(host, &format!("SET key:{0} {0}", self.written.get())).await?;
            self.written.update(|written| written + 1);
            time::sleep(PAUSE).await;
        }
    }

    /// Checks that every acknowledged key is there.
    pub(super) async fn read_all(&self, host: usize) -> Result<(), String> {
        for number in 0..self.written.get() {
            if self.call(host, &format!("GET key:{number}")).await? != number.to_string() {
                return Err(format!("the acknowledged key:{number} is lost"));
            }
        }
        Ok(())
    }
}
