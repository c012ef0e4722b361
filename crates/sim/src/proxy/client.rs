//! A connection to the proxy port. It sends each command once and waits for the reply, however long that takes.
//!
//! While its node runs, the connection must stay open and every command must get a reply. An error is justified only if
//! the client has waited for `proxy-timeout`, and no majority was within reach for [`RECOVERS_WITHIN`] of that time.
//! For the error about a locked key, the lock must have waited that long, and not the client.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use resp::Value;
use tokio::time::{self, Instant};

use super::Shared;
use crate::client::{CallError, Command, Connection, command};
use crate::oracle::Span;
use crate::response::{Response, is_unavailable};
use crate::router::Router;
use crate::trace::{BytesPreview, Topic};
use crate::workload::PAUSE;

/// The default of `proxy-timeout`, less a tolerance for clocks that run fast.
const PROXY_TIMEOUT: Duration = Duration::from_millis(9900);
/// Once a majority is within reach, a command has its reply within this time, even if some messages are lost.
const RECOVERS_WITHIN: Duration = Duration::from_secs(6);
/// No call takes this long: a pipeline may meet several outages, but faults end.
const REPLIES_WITHIN: Duration = Duration::from_secs(45);
/// How the error about a locked key begins.
const LOCKED: &str = "TRYAGAIN a key is locked";
/// A client connects to another host before one in this many calls.
const RECONNECTS_ONE_IN: u32 = 60;

/// A client of the proxy port of any host.
pub(super) struct ProxyClient {
    number: usize,
    shared: Shared,
    open: Option<OpenConnection>,
    /// Errors that the client's scripts return on purpose.
    script_errors: &'static [&'static str],
    /// Whether the last call took so long, or its node fared so badly, that errors were justified.
    may_have_failed: bool,
    /// The host that the client tries before any other.
    preferred_host: Option<usize>,
}

struct OpenConnection {
    connection: Connection,
    host: usize,
    /// The incarnation of the host that accepted the connection.
    incarnation: u64,
    /// WATCH was sent, and no EXEC since.
    is_watching: bool,
}

impl ProxyClient {
    pub(super) fn new(number: usize, shared: &Shared) -> Self {
        let shared = shared.clone();
        Self { number, shared, open: None, script_errors: &[], may_have_failed: false, preferred_host: None }
    }

    pub(super) fn prefer(&mut self, host: usize) {
        self.preferred_host = Some(host);
    }

    /// Accepts these errors at any time, because the client's scripts return them.
    pub(super) fn expecting(self, script_errors: &'static [&'static str]) -> Self {
        Self { script_errors, ..self }
    }

    /// Whether an error in the last call can have come from the proxy, and not from a script.
    pub(super) fn may_have_failed(&self) -> bool {
        self.may_have_failed
    }

    /// Sends commands in one write, and waits for the replies. Connects first if necessary.
    pub(super) async fn send(&mut self, random: &mut SmallRng, commands: &[Command]) -> Response {
        self.connect(random).await;
        self.exchange(commands).await
    }

    /// Makes sure that there is a connection that watches no keys. Returns its host.
    pub(super) async fn connect(&mut self, random: &mut SmallRng) -> usize {
        if random.random_range(0..RECONNECTS_ONE_IN) == 0 {
            self.open = None;
        }
        if self.open.as_ref().is_some_and(|open| open.is_watching) {
            self.exchange(&[command(["UNWATCH"])]).await;
        }
        if let Some(host) = self.preferred_host.filter(|_| self.open.is_none()) {
            self.connect_to(host);
        }
        loop {
            if let Some(open) = &self.open {
                return open.host;
            }
            if !self.connect_to(random.random_range(0..self.shared.host_count)) {
                time::sleep(PAUSE).await;
            } else if random.random_range(0..2) == 0 {
                self.exchange(&[command(["HELLO", "3"])]).await;
            }
        }
    }

    /// Replaces the connection by one to this host. Returns false if the host does not accept it.
    pub(super) fn connect_to(&mut self, host: usize) -> bool {
        let hosts = self.shared.hosts.borrow();
        let incarnation = hosts.all[host].incarnation();
        let connection = hosts.all[host].connect_to_proxy(self.number).map(Connection::new);
        self.open = connection.map(|connection| OpenConnection { connection, host, incarnation, is_watching: false });
        self.open.is_some()
    }

    /// Sends commands over the open connection, and checks that any failure was justified.
    pub(super) async fn exchange(&mut self, commands: &[Command]) -> Response {
        let mut open = self.open.take().expect("the caller has connected");
        let (start, sent_at, host) = (self.shared.oracle.borrow_mut().event(), Instant::now(), open.host);
        for command in commands {
            self.trace(&format!("sends to proxy {host}"), &command.join(&b' '));
            match command[0].as_slice() {
                b"WATCH" => open.is_watching = true,
                b"EXEC" | b"UNWATCH" => open.is_watching = false,
                _ => (),
            }
        }
        let mut replies = Vec::new();
        let outcome = open.connection.call(commands, REPLIES_WITHIN, &mut replies).await;
        self.trace(if outcome.is_ok() { "hears" } else { "hears, and no more," }, open.connection.heard());
        let end = self.shared.oracle.borrow_mut().event();
        if let Err(why) = self.check(&open, sent_at, outcome, &replies) {
            let (number, at) = (self.number, sent_at - self.shared.hosts.borrow().start());
            let sent = commands.iter().map(|command| command.join(&b' ')).collect::<Vec<_>>().join(&b',');
            self.shared.fail(format!("client {number} sent {} to proxy {host} at {at:?}: {why}", BytesPreview(&sent)));
        }
        let has_error = |code: &[u8]| replies.iter().filter_map(Value::as_error).any(|line| line.starts_with(code));
        // A node that is still starting lets each connection wait only once.
        self.open = (outcome.is_ok() && !has_error(b"LOADING")).then_some(open);
        // After a command with an unknown outcome, the leader may still be working on it.
        let gave_up = outcome.is_err() || has_error(b"UNCERTAIN");
        Response { replies, span: Span { start, end }, by_leader: Some(true), host, gave_up }
    }

    fn check(
        &mut self,
        open: &OpenConnection,
        sent_at: Instant,
        outcome: Result<(), CallError>,
        replies: &[Value],
    ) -> Result<(), String> {
        let hosts = self.shared.hosts.borrow();
        let host = &hosts.all[open.host];
        let has_lived = host.node().is_some() && host.incarnation() == open.incarnation && !host.is_stopping();
        let waited = sent_at.elapsed();
        self.may_have_failed = !has_lived || waited >= PROXY_TIMEOUT;
        match outcome {
            Err(CallError::GivenUp) => return Err(format!("no reply after {waited:?}")),
            Err(CallError::Closed) if has_lived => return Err("the connection was closed".to_owned()),
            _ => (),
        }
        for reply in replies {
            let Some(line) = reply.as_error() else { continue };
            if self.script_errors.iter().any(|error| error.as_bytes() == line) || !has_lived {
                continue;
            }
            if is_locked(reply) {
                self.shared.check_lock_in_doubt(open.host)?;
                continue;
            }
            // The proxy's timer starts again at each sign of progress, so only the end of the wait counts.
            let (from, to) = (sent_at + waited.saturating_sub(PROXY_TIMEOUT), sent_at + waited);
            let connected = self.shared.outages.borrow().longest_connected(open.host, from, to);
            // A transaction is aborted if one of its commands got -LOADING.
            let is_expected = is_unavailable(reply) || line.starts_with(b"LOADING") || line.starts_with(b"EXECABORT");
            if !is_expected || waited < PROXY_TIMEOUT || connected >= RECOVERS_WITHIN {
                let error = line.escape_ascii();
                return Err(format!("-{error} after {waited:?}, with a majority within reach for {connected:?}"));
            }
        }
        Ok(())
    }

    fn trace(&self, what: &str, bytes: &[u8]) {
        self.shared.hosts.borrow().trace().record(Topic::Client, self.number, what, bytes);
    }
}

impl Shared {
    /// Checks that a lock can have waited for its decision for `proxy-timeout`, as `host` has just replied.
    pub(super) fn check_lock_in_doubt(&self, host: usize) -> Result<(), String> {
        let (now, outages) = (Instant::now(), self.outages.borrow());
        let (recorded, connected) = (outages.recorded_for(), outages.longest_connected(host, now - PROXY_TIMEOUT, now));
        if recorded < PROXY_TIMEOUT || connected >= RECOVERS_WITHIN {
            return Err(format!(
                "-{LOCKED} after {recorded:?} of work, with a majority within reach for {connected:?}"
            ));
        }
        Ok(())
    }
}

/// Whether a reply says that a transaction across shards has locked a key for too long.
pub(super) fn is_locked(reply: &Value) -> bool {
    reply.as_error().is_some_and(|line| line.starts_with(LOCKED.as_bytes()))
}

/// The timeouts of the usual workload are ignored, because a client that gives up learns nothing about the proxy.
impl Router for ProxyClient {
    async fn call(&mut self, random: &mut SmallRng, _: &str, commands: &[Command], _: Duration) -> Response {
        self.send(random, commands).await
    }

    fn is_connected(&self) -> bool {
        self.open.is_some()
    }

    async fn call_again(&mut self, _: &mut SmallRng, commands: &[Command], _: Duration) -> Response {
        self.exchange(commands).await
    }
}
