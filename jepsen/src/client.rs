//! A client: connections of redis-rs to the nodes, and a record of what it did. `client/routing.rs` chooses the nodes.
//!
//! The client never repeats a command that may have run. After a reply that says that the command did not run, it may
//! try another node. After a timeout or a broken connection the outcome is unknown, and it opens a new connection for
//! its next command.

mod routing;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use redis::Connection;

use crate::access::Access;
use crate::clock::Clock;
use crate::history::{Operation, Outcome};
use crate::random::Random;
use crate::view::{Role, View, slot_of};
use crate::{tls, wire};

/// How long a client waits for a reply.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// A proxy client waits longer than `proxy-timeout`, so that it gets every error of the proxy.
const PROXY_REPLY_TIMEOUT: Duration = Duration::from_secs(15);
/// Greater than the number of clients, so that the last digits of a value identify its client.
const VALUE_STEP: usize = 100;
/// How many of a client's most recent operations [`Client::last_keys`] searches.
const REMEMBERED_MAX: usize = 500;
/// The reason recorded for a command that was not sent.
const NO_CONNECTION: &str = "no connection";

/// Where a client runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// On a machine of its own.
    Apart,
    /// On the machine of the node with this number, so that a partition isolates both.
    Beside(usize),
    /// On a single server into which a backup was restored.
    Backup,
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Apart => f.write_str("apart"),
            Self::Backup => f.write_str("in a backup"),
            Self::Beside(node) => write!(f, "beside node {node}"),
        }
    }
}

/// A connection with a unique number.
struct Session {
    number: u64,
    connection: Connection,
}

/// The result of a command.
pub(crate) struct Answer {
    pub(crate) outcome: Outcome,
    /// The node that was asked last.
    node: SocketAddr,
    /// The number of the connection on which the answer came.
    session: u64,
}

/// A cluster client that records its operations for the history.
pub(crate) struct Client {
    /// The workload of the current turn.
    pub(crate) workload: &'static str,
    /// The access of that workload.
    pub(crate) access: Access,
    /// The directory of the certificates.
    pub(crate) tls: PathBuf,
    pub(crate) random: Random,
    pub(crate) number: usize,
    pub(crate) place: Place,
    pub(crate) reply_timeout: Duration,
    clock: Clock,
    /// All nodes; some may be unreachable.
    nodes: Vec<SocketAddr>,
    /// Replica reads use separate connections, so that no other read gets a stale value.
    sessions: BTreeMap<(SocketAddr, Role), Session>,
    /// The node that last served each slot.
    routes: BTreeMap<(u16, Role, Access), SocketAddr>,
    sessions_opened: u64,
    values_made: usize,
    operations: Vec<Operation>,
}

impl Client {
    /// A client without connections.
    pub(crate) fn new(number: usize, place: Place, clock: Clock, nodes: Vec<SocketAddr>, random: Random) -> Self {
        Self {
            workload: "",
            access: Access::Cluster,
            tls: PathBuf::new(),
            random,
            number,
            place,
            reply_timeout: REPLY_TIMEOUT,
            clock,
            nodes,
            sessions: BTreeMap::new(),
            routes: BTreeMap::new(),
            sessions_opened: 0,
            values_made: 0,
            operations: Vec::new(),
        }
    }

    /// The time since the run began.
    pub(crate) fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Sleeps.
    pub(crate) fn wait(&self, time: Duration) {
        self.clock.wait_until(self.now() + time);
    }

    /// A positive number that no other call of this run returns.
    pub(crate) fn unique_value(&mut self) -> String {
        self.values_made += 1;
        (self.values_made * VALUE_STEP + self.number).to_string()
    }

    /// Sends a command and records it. The key is inserted after the first word.
    pub(crate) fn run(&mut self, key: &str, words: &[&str]) -> Answer {
        self.run_as(key, words, &[&[words[0], key], &words[1..]].concat())
    }

    /// Sends a command for `key` as it is, and records it as `shown`.
    pub(crate) fn run_as(&mut self, key: &str, shown: &[&str], command: &[&str]) -> Answer {
        let sent = self.now();
        let answer = self.ask(key, command);
        self.record(key, shown, sent, &answer);
        answer
    }

    /// Adds an operation to the history that was sent at `sent` and has ended now.
    pub(crate) fn record(&mut self, key: &str, shown: &[&str], sent: Duration, answer: &Answer) {
        self.operations.push(Operation {
            workload: self.workload,
            key: key.to_owned(),
            client: self.number,
            place: self.place.to_string(),
            command: shown.iter().map(|&word| word.to_owned()).collect(),
            node: answer.node.to_string(),
            sent,
            done: self.now(),
            outcome: answer.outcome.clone(),
        });
    }

    /// The keys of the most recent operations that have this name and belong to the current workload.
    pub(crate) fn last_keys(&self, name: &str, count: usize) -> Vec<String> {
        let last = self.operations.iter().rev().take(REMEMBERED_MAX);
        let named = last.filter(|operation| operation.workload == self.workload && operation.is(name));
        named.take(count).map(|operation| operation.key.clone()).collect()
    }

    /// The recorded operations.
    pub(crate) fn into_operations(self) -> Vec<Operation> {
        self.operations
    }

    /// Sends a command for `key` to the master that serves it, without recording it.
    pub(crate) fn ask(&mut self, key: &str, command: &[&str]) -> Answer {
        self.route(key, |client, node| client.ask_node(node, Role::Master, command))
    }

    /// Sends a command for `key` to a replica, without recording it. `None` if the client has found no replica.
    pub(crate) fn ask_replica(&mut self, key: &str, command: &[&str]) -> Option<Answer> {
        let slot = slot_of(key);
        // Occasionally looks up the replica again, because it may have become the master.
        let known = self.routes.remove(&(slot, Role::Replica, self.access)).filter(|_| self.random.below(4) > 0);
        let node = known.or_else(|| {
            let shown = self.ask(key, &["CLUSTER", "NODES"]);
            Some(View::read(shown.outcome.reply()?.as_str()?).find(Role::Replica, slot)?.address)
        })?;
        let answer = self.ask_node(node, Role::Replica, command);
        if answer.is_reply() {
            self.routes.insert((slot, Role::Replica, self.access), node);
        }
        Some(answer)
    }

    /// Runs commands as a transaction on the master that serves `key`. The answer is that of EXEC.
    pub(crate) fn exec(&mut self, key: &str, commands: &[Vec<&str>]) -> Answer {
        self.route(key, |client, node| client.exec_on(node, commands))
    }

    /// Runs commands as a transaction on the connection that returned `before`, which holds the WATCH. Nil means that a
    /// watched key had changed.
    pub(crate) fn exec_watched(&mut self, before: &Answer, commands: &[Vec<&str>]) -> Answer {
        let session = self.sessions.get(&(before.node, Role::Master));
        assert!(session.is_some_and(|session| session.number == before.session), "the connection is still open");
        self.exec_on(before.node, commands)
    }

    /// Closes the connection that returned this answer, so that its WATCH does not affect later turns.
    pub(crate) fn close(&mut self, answer: &Answer) {
        self.sessions.remove(&(answer.node, Role::Master));
    }

    fn exec_on(&mut self, node: SocketAddr, commands: &[Vec<&str>]) -> Answer {
        for command in std::iter::once(&vec!["MULTI"]).chain(commands) {
            let answer = self.ask_node(node, Role::Master, command);
            let why = match &answer.outcome {
                Outcome::Reply(_) => continue,
                Outcome::Refused(why) => why.clone(),
                Outcome::Unknown(why) => format!("EXEC not sent: {why}"),
            };
            // Without EXEC no queued command runs, and the server discards the transaction when the connection closes.
            self.close(&answer);
            return Answer { outcome: Outcome::Refused(why), ..answer };
        }
        let answer = self.ask_node(node, Role::Master, &["EXEC"]);
        if !answer.is_reply() {
            self.close(&answer);
        }
        answer
    }

    fn ask_node(&mut self, node: SocketAddr, role: Role, command: &[&str]) -> Answer {
        let mut session = match self.sessions.remove(&(node, role)).map_or_else(|| self.open(node, role), Ok) {
            Ok(session) => session,
            Err(why) => {
                return Answer { outcome: Outcome::Refused(format!("{NO_CONNECTION}: {why}")), node, session: 0 };
            }
        };
        let (outcome, is_usable) = wire::send(&mut session.connection, command);
        let answer = Answer { outcome, node, session: session.number };
        if is_usable {
            self.sessions.insert((node, role), session);
        }
        answer
    }

    fn open(&mut self, node: SocketAddr, role: Role) -> Result<Session, String> {
        let certificates = (self.port_access() == Access::Tls).then(|| tls::of_client(&self.tls));
        let certificates = certificates.transpose().map_err(|error| error.to_string())?;
        let mut connection =
            wire::connect(node, self.reply_timeout, certificates).map_err(|error| error.to_string())?;
        if self.access == Access::Proxy {
            connection.set_read_timeout(Some(PROXY_REPLY_TIMEOUT)).map_err(|error| error.to_string())?;
        }
        if role == Role::Replica
            && let (Outcome::Refused(why) | Outcome::Unknown(why), _) = wire::send(&mut connection, &["READONLY"])
        {
            return Err(why);
        }
        self.sessions_opened += 1;
        Ok(Session { number: self.sessions_opened, connection })
    }
}

impl Answer {
    /// Whether the server answered without an error.
    pub(crate) fn is_reply(&self) -> bool {
        self.outcome.reply().is_some()
    }

    /// Whether both are replies on the same connection.
    pub(crate) fn follows(&self, earlier: &Self) -> bool {
        self.is_reply() && earlier.is_reply() && self.session == earlier.session
    }
}
