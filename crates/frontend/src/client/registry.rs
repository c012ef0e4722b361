//! The registry of connected clients, for CLIENT LIST, CLIENT INFO and INFO.
//!
//! A connection owns its session. The registry has only a summary, which the connection updates after each socket read.

mod limit;
mod usage;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use acl::{User, Users};
use adapters::Transport;
use bytes::Bytes;
use parking_lot::Mutex;
use platform::{DynStream, HangupProbe};
use proxy::context::{BackendContext, ClientContext};
use shard::{Route, Shard, UnblockReason};
use tokio::sync::watch;

use super::credential::Credential;
use crate::invalidations::Invalidations;
use limit::ClientMemoryLimit;
pub(crate) use limit::limit_bytes;
use usage::{RecentPeak, Traffic};

/// Clients that send HTTP are logged at most once in this time, so that they cannot fill the log.
const LOGGED_EVERY_MS: u64 = 60_000;

/// All connected clients of a node, by id.
#[derive(Default)]
pub(crate) struct Clients {
    last_id: AtomicU64,
    list: Mutex<BTreeMap<u64, Arc<Client>>>,
    /// The proxy's backend connections. CLIENT LIST omits them: it shows a proxy client only on the node that accepted
    /// that client.
    backend_connections: Mutex<BTreeMap<u64, Arc<Client>>>,
    /// Connections accepted since the start.
    pub(crate) accepted: AtomicU64,
    /// Connections refused because of `maxclients`.
    pub(crate) rejected: AtomicU64,
    /// When accept(2) last failed for lack of files or memory, by the wall clock.
    pub(crate) accept_failed_ms: AtomicU64,
    /// How many clients are blocked on a key, or in WAIT or WAITAOF.
    pub(crate) waiting: AtomicU64,
    /// Connections closed because of `client-query-buffer-limit`.
    pub(crate) over_query_limit: AtomicU64,
    /// Connections closed because of `client-output-buffer-limit`.
    pub(crate) over_output_limit: AtomicU64,
    /// When a client that sent HTTP was last logged.
    pub(crate) http_log_throttle: LogThrottle,
    pub(crate) limit: ClientMemoryLimit,
    /// The largest input buffer and the largest pending output of any one client in the last seconds.
    pub(crate) input_peak: RecentPeak,
    pub(crate) output_peak: RecentPeak,
}

/// What INFO shows of all clients together.
#[derive(Default)]
pub(crate) struct Totals {
    /// Clients that watch keys.
    pub(crate) watching: usize,
    /// Blocked clients with a timeout.
    pub(crate) with_timeout: usize,
    /// The largest input and output buffers of any client in the last few seconds, in bytes.
    pub(crate) input_bytes_max: usize,
    pub(crate) output_bytes_max: usize,
    /// The bytes held for consumers of the change feed.
    pub(crate) replica_bytes: u64,
}

/// One connected client.
pub(crate) struct Client {
    /// The client id. The process never reuses one.
    pub(crate) id: u64,
    /// The client's address: `ip:port`, or the path of the Unix socket.
    pub(crate) address: String,
    /// The address that the client connected to.
    pub(crate) local_address: String,
    /// Whether the client uses TLS. Redirections name the ports of the same transport.
    pub(crate) transport: Transport,
    /// When the client connected, by the wall clock in ms.
    pub(crate) connected_ms: u64,
    /// Set to kill the client. The connection closes the next time it checks this flag.
    pub(crate) killed: AtomicBool,
    /// The client has published on this node since `flush_messages`.
    pub(crate) has_published: AtomicBool,
    /// The memory held for the client, in bytes. Only [`ClientMemoryLimit`] changes this.
    pub(crate) held_bytes: AtomicU64,
    /// What the client held when it was evicted.
    evicted_bytes: AtomicU64,
    pub(crate) blocking: Blocking,
    /// The route to the client's connection, once an I/O thread has it.
    pub(crate) route: OnceLock<Route>,
    /// The name in the client's certificate, if it has presented one.
    pub(crate) certificate: OnceLock<String>,
    /// The invalidation messages that wait to be sent to the client.
    pub(crate) invalidations: Invalidations,
    /// Set for a backend connection of the proxy.
    pub(crate) backend_context: Option<BackendContext>,
    pub(crate) traffic: Traffic,
    /// The session's state as other clients see it. The connection updates it.
    pub(crate) summary: Mutex<Summary>,
}

/// What other threads need to know about a blocked client.
#[derive(Default)]
pub(crate) struct Blocking {
    /// What the client's blocked command waits for.
    pub(crate) waits_on: Mutex<Option<WaitsOn>>,
    /// The blocking command that the proxy has forwarded, with its database.
    pub(crate) forwarded: Mutex<Option<(u8, Bytes)>>,
    /// Set from the client's first blocking write or paused command on.
    hangup_probe: OnceLock<HangupProbe>,
}

/// What a client's command waits for, so that other clients can end the wait.
#[derive(Clone)]
pub(crate) enum WaitsOn {
    /// A key of this shard.
    Key(Arc<Shard>),
    /// Enough replicas to acknowledge the client's writes (WAIT, WAITAOF), or the reply to a blocking command that the
    /// proxy has forwarded. Whoever ends the wait sends the reason on this channel, once.
    Copies(Arc<watch::Sender<Option<UnblockReason>>>),
}

/// Ends a [`WaitsOn::Copies`] wait with this reason, unless it has already ended. Returns whether this call ended it.
pub(crate) fn end_once(ending: &watch::Sender<Option<UnblockReason>>, leaving: UnblockReason) -> bool {
    ending.send_if_modified(|ends| ends.is_none() && ends.replace(leaving).is_none())
}

/// Where a client's keyspace notifications and invalidations come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ChangeSource {
    /// The replicas on this node.
    #[default]
    Replicas,
    /// The change streams of all masters. Only proxy clients have this source.
    Masters,
}

/// How a client gets invalidation messages (CLIENT TRACKING).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TrackingMode {
    /// REDIRECT: the id of the client that gets the messages instead; 0: none.
    pub(crate) redirect: u64,
    /// BCAST: the client gets messages about all keys with certain prefixes, whether it has read them or not.
    pub(crate) is_broadcast: bool,
    /// NOLOOP: the client gets no messages about its own changes.
    pub(crate) is_noloop: bool,
    /// The target of REDIRECT has disconnected.
    pub(crate) is_broken: bool,
    pub(crate) source: ChangeSource,
}

/// The placeholder that CLIENT LIST shows as `cmd` before a client's first command, and after an unknown command.
pub(crate) const NO_COMMAND: &str = "NULL";

/// The size of a client's unprocessed input, and the free space in its input buffer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct InputBufferSize {
    pub(crate) bytes: usize,
    pub(crate) free_bytes: usize,
}

/// The size of the replies that a client has not read yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UnsentOutput {
    pub(crate) bytes: usize,
    pub(crate) chunk_count: usize,
}

/// What a connection publishes about its client, for CLIENT LIST and INFO.
#[derive(Clone)]
pub(crate) struct Summary {
    pub(crate) name: String,
    pub(crate) lib_name: String,
    pub(crate) lib_version: String,
    /// The user, as the session last saw it; `None` before the session starts.
    pub(crate) user: Option<Arc<User>>,
    /// Set if the client connected or logged in while the node's users were provisional.
    pub(crate) early_credential: Option<Credential>,
    pub(crate) database: usize,
    pub(crate) protocol: u8,
    /// The number of queued commands inside MULTI.
    pub(crate) queued: Option<usize>,
    pub(crate) queued_bytes: usize,
    pub(crate) watching: usize,
    /// How many channels, patterns and sharded channels the client is subscribed to.
    pub(crate) subscriptions: [usize; 3],
    /// The client is blocked on a key, or in WAIT or WAITAOF.
    pub(crate) waits: bool,
    /// The last blocking command had a timeout.
    pub(crate) has_timeout: bool,
    pub(crate) no_evict: bool,
    pub(crate) no_touch: bool,
    /// The client has called MONITOR.
    pub(crate) monitors: bool,
    /// The client consumes the change feed.
    pub(crate) reads_feed: bool,
    /// The client has sent CLIENT CAPA REDIRECT.
    pub(crate) accepts_redirects: bool,
    /// `None`: CLIENT TRACKING is off.
    pub(crate) tracking: Option<TrackingMode>,
    /// The last command's name in the command table, or [`NO_COMMAND`].
    pub(crate) last_command: &'static str,
    pub(crate) last_active_ms: u64,
    pub(crate) input: InputBufferSize,
    pub(crate) output: UnsentOutput,
}

impl Summary {
    /// The name of the user that the client is logged in as.
    pub(crate) fn user_name(&self) -> &[u8] {
        self.user.as_ref().map_or(b"default", |user| user.name())
    }

    /// Whether the connection has to close, because the users that the node has caught up with refuse its early login.
    /// A client that has presented nothing may still log in, unless it gets messages without asking.
    pub(crate) fn is_refused_by(&self, users: &Users) -> bool {
        let gets_messages = self.monitors || self.reads_feed || self.subscriptions != [0; 3] || self.tracking.is_some();
        self.early_credential.as_ref().is_some_and(|credential| {
            !credential.is_accepted(users, self.user_name())
                && (gets_messages || !matches!(credential, Credential::None))
        })
    }
}

impl Default for Summary {
    fn default() -> Self {
        Self {
            name: String::new(),
            lib_name: String::new(),
            lib_version: String::new(),
            user: None,
            early_credential: None,
            database: 0,
            protocol: 2,
            queued: None,
            queued_bytes: 0,
            watching: 0,
            subscriptions: [0; 3],
            waits: false,
            has_timeout: false,
            no_evict: false,
            no_touch: false,
            monitors: false,
            reads_feed: false,
            accepts_redirects: false,
            tracking: None,
            last_command: NO_COMMAND,
            last_active_ms: 0,
            input: InputBufferSize::default(),
            output: UnsentOutput::default(),
        }
    }
}

impl Clients {
    /// Adds a connection. Returns `None` if there are already `limit` connections.
    pub(crate) fn admit(
        &self,
        address: String,
        local_address: String,
        transport: Transport,
        now_ms: u64,
        limit: usize,
    ) -> Option<Arc<Client>> {
        let mut list = self.list.lock();
        if list.len() >= limit {
            self.rejected.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        self.accepted.fetch_add(1, Ordering::Relaxed);
        let client = self.client((address, local_address), transport, now_ms, None);
        list.insert(client.id, Arc::clone(&client));
        Some(client)
    }

    /// Adds a backend connection for a proxy client with this address. Returns `None` if there are already `limit`
    /// backend connections.
    pub(crate) fn admit_backend(
        &self,
        address: String,
        now_ms: u64,
        limit: usize,
        client_context: ClientContext,
    ) -> Option<Arc<Client>> {
        let mut backend_connections = self.backend_connections.lock();
        if backend_connections.len() >= limit {
            return None;
        }
        let client =
            self.client((address, String::new()), Transport::Plain, now_ms, Some(BackendContext::new(client_context)));
        backend_connections.insert(client.id, Arc::clone(&client));
        Some(client)
    }

    fn client(
        &self,
        (address, local_address): (String, String),
        transport: Transport,
        now_ms: u64,
        backend_context: Option<BackendContext>,
    ) -> Arc<Client> {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let summary = Mutex::new(Summary { last_active_ms: now_ms, ..Summary::default() });
        Arc::new(Client {
            id,
            address,
            local_address,
            transport,
            connected_ms: now_ms,
            killed: AtomicBool::new(false),
            has_published: AtomicBool::new(false),
            held_bytes: AtomicU64::new(0),
            evicted_bytes: AtomicU64::new(0),
            blocking: Blocking::default(),
            route: OnceLock::new(),
            certificate: OnceLock::new(),
            invalidations: Invalidations::default(),
            backend_context,
            traffic: Traffic::default(),
            summary,
        })
    }

    /// Removes a connection that has closed.
    pub(crate) fn remove(&self, id: u64) {
        let client = self.list.lock().remove(&id).or_else(|| self.backend_connections.lock().remove(&id));
        client.iter().for_each(|client| self.limit.record_closed(client));
    }

    /// The address and the name of a client. Both are empty if the client has disconnected.
    pub(crate) fn address_and_name(&self, id: u64) -> (String, String) {
        let client = self.get(id);
        client.map(|client| (client.address.clone(), client.summary.lock().name.clone())).unwrap_or_default()
    }

    pub(crate) fn get(&self, id: u64) -> Option<Arc<Client>> {
        let client = self.list.lock().get(&id).cloned();
        client.or_else(|| self.backend_connections.lock().get(&id).cloned())
    }

    pub(crate) fn len(&self) -> usize {
        self.list.lock().len()
    }

    /// How many backend connections there are.
    pub(crate) fn backend_connection_count(&self) -> usize {
        self.backend_connections.lock().len()
    }

    /// All clients in the order of their ids, except those that are being closed.
    pub(crate) fn all(&self) -> Vec<Arc<Client>> {
        self.list.lock().values().filter(|client| !client.is_killed()).cloned().collect()
    }

    /// The backend connections that are not being closed.
    pub(crate) fn backends(&self) -> Vec<Arc<Client>> {
        self.backend_connections.lock().values().filter(|client| !client.is_killed()).cloned().collect()
    }

    /// Computes the totals over all clients. `now_ns` is a time of the monotonic clock.
    pub(crate) fn totals(&self, now_ns: u64) -> Totals {
        let (input_bytes_max, output_bytes_max) = (self.input_peak.bytes(now_ns), self.output_peak.bytes(now_ns));
        let mut totals = Totals { input_bytes_max, output_bytes_max, ..Totals::default() };
        for client in self.all() {
            let summary = client.summary.lock();
            totals.watching += usize::from(summary.watching > 0);
            totals.with_timeout += usize::from(summary.waits && summary.has_timeout);
            totals.input_bytes_max = totals.input_bytes_max.max(summary.input.bytes + summary.input.free_bytes);
            totals.output_bytes_max = totals.output_bytes_max.max(summary.output.bytes);
            totals.replica_bytes += if summary.reads_feed { client.held_bytes.load(Ordering::Relaxed) } else { 0 };
        }
        totals
    }

    /// The bytes held for all clients.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.limit.bytes()
    }

    /// Resets the connection counters, for CONFIG RESETSTAT.
    pub(crate) fn reset_stats(&self) {
        let limits = [&self.over_query_limit, &self.over_output_limit, self.evicted()];
        for counter in limits.into_iter().chain([&self.accepted, &self.rejected]) {
            counter.store(0, Ordering::Relaxed);
        }
    }

    /// How many clients were closed because of `maxmemory-clients`.
    pub(crate) fn evicted(&self) -> &AtomicU64 {
        &self.limit.evicted
    }
}

impl Summary {
    /// Whether the client has any subscription.
    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriptions != [0; 3]
    }

    /// The flags in CLIENT LIST, one letter for each that applies:
    ///
    /// - `O`: the client is a monitor.
    /// - `S`: it reads the change feed.
    /// - `P`: it has subscriptions.
    /// - `x`: it is inside MULTI.
    /// - `b`: it is blocked.
    /// - `t`: it tracks keys.
    /// - `R`: it redirects invalidations to a client that is gone.
    /// - `B`: it tracks prefixes.
    /// - `U`: it uses a Unix socket.
    /// - `e`: it has set NO-EVICT.
    /// - `T`: it has set NO-TOUCH.
    /// - `N`: none of these applies.
    pub(crate) fn flags(&self, is_unix: bool) -> String {
        let tracking = self.tracking.unwrap_or_default();
        let letters = [
            (self.monitors, 'O'),
            (self.reads_feed, 'S'),
            (self.is_subscribed(), 'P'),
            (self.queued.is_some(), 'x'),
            (self.waits, 'b'),
            (self.tracking.is_some(), 't'),
            (tracking.is_broken, 'R'),
            (tracking.is_broadcast, 'B'),
            (is_unix, 'U'),
            (self.no_evict, 'e'),
            (self.no_touch, 'T'),
        ];
        let shown: String = letters.iter().filter(|(is_set, _)| *is_set).map(|(_, letter)| letter).collect();
        if shown.is_empty() { "N".to_owned() } else { shown }
    }

    /// The `capa` field of CLIENT LIST: `r` if the client accepts redirections.
    pub(crate) const fn capabilities(&self) -> &'static str {
        if self.accepts_redirects { "r" } else { "" }
    }
}

impl Client {
    /// Records that a message of the client may be on its way to other nodes.
    pub(crate) fn record_publish(&self) {
        self.has_published.store(true, Ordering::Relaxed);
    }

    /// Whether the client has published since the last call.
    pub(crate) fn take_published(&self) -> bool {
        self.has_published.load(Ordering::Relaxed) && self.has_published.swap(false, Ordering::Relaxed)
    }

    /// Whether the client's connection has to close.
    pub(crate) fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Relaxed)
    }

    /// Prepares [`Self::kill_if_hung_up`].
    pub(crate) fn watch_for_hangup(&self, stream: &DynStream) {
        if self.blocking.hangup_probe.get().is_none()
            && let Some(probe) = stream.hangup_probe()
        {
            self.blocking.hangup_probe.get_or_init(|| probe);
        }
    }

    /// Kills a blocked client that has closed its socket, so that none of its later commands runs. Returns whether it has.
    pub(crate) fn kill_if_hung_up(&self) -> bool {
        let has_hung_up = self.blocking.hangup_probe.get().is_some_and(|probe| probe());
        self.killed.fetch_or(has_hung_up, Ordering::Relaxed);
        has_hung_up
    }

    /// Whether nothing may be popped for this blocked client any more, because it was killed or has closed its socket.
    pub(crate) fn is_gone(&self) -> bool {
        self.is_killed() || self.kill_if_hung_up()
    }

    /// Whether this is the client of a backend connection of the proxy.
    pub(crate) fn is_backend(&self) -> bool {
        self.backend_context.is_some()
    }

    /// The route of the client's connection. Only the client's own session may call this.
    pub(crate) fn route(&self) -> Route {
        *self.route.get().expect("a session has a connection")
    }

    /// Whether the client connects from this machine.
    pub(crate) fn is_local(&self) -> bool {
        self.is_unix() || hostport::host(&self.address).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }

    /// Whether the client connects through the Unix socket.
    pub(crate) fn is_unix(&self) -> bool {
        self.address.starts_with('/')
    }

    /// Formats the client's CLIENT LIST line for the log, without the newline.
    pub(crate) fn log_line(&self, now_ms: u64) -> String {
        let mut line = String::new();
        self.line(now_ms, &mut line);
        line.truncate(line.trim_end().len());
        line
    }

    /// Writes the client's line of CLIENT LIST in the format of Valkey, with a newline.
    pub(crate) fn line(&self, now_ms: u64, out: &mut String) {
        let s = self.summary.lock().clone();
        let seconds = |since: u64| now_ms.saturating_sub(since) / 1000;
        let (flags, [channels, patterns, sharded]) = (s.flags(self.is_unix()), s.subscriptions);
        // As in Redis: names of commands in lower case, NULL in upper case.
        let is_none = s.last_command == NO_COMMAND;
        let command = if is_none { NO_COMMAND.to_owned() } else { s.last_command.to_ascii_lowercase() };
        let multi = s.queued.map_or(-1, |n| i64::try_from(n).expect("a queue is bounded by memory"));
        // Fields about buffers that Cairn does not have are 0, because programs that parse the line expect every name.
        writeln!(
            out,
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={flags} capa={} db={} sub={channels} psub={patterns} ssub={sharded} multi={multi} watch={} \
             qbuf={} qbuf-free={} argv-mem=0 multi-mem={} rbs=0 rbp=0 obl=0 oll={} omem={} tot-mem={} events={} cmd={} user={} \
             redir={} resp={} lib-name={} lib-ver={} tot-net-in={} tot-net-out={} tot-cmds={}",
            self.id,
            self.address,
            self.local_address,
            -1,
            s.name,
            seconds(self.connected_ms),
            seconds(s.last_active_ms),
            s.capabilities(),
            s.database,
            s.watching,
            s.input.bytes,
            s.input.free_bytes,
            s.queued_bytes,
            s.output.chunk_count,
            s.output.bytes,
            self.held_bytes.load(Ordering::Relaxed),
            if s.output.bytes > 0 { "rw" } else { "r" },
            command,
            String::from_utf8_lossy(s.user_name()),
            s.tracking.map_or_else(|| "-1".to_owned(), |tracking| tracking.redirect.to_string()),
            s.protocol,
            s.lib_name,
            s.lib_version,
            self.traffic.bytes_in.get(),
            self.traffic.bytes_out.get(),
            self.traffic.commands.get(),
        )
        .expect("writing to a string does not fail");
    }
}

/// Limits how often a message is logged. Holds the wall-clock time of the last message in ms, or 0 if there was none.
#[derive(Default)]
pub(crate) struct LogThrottle(AtomicU64);

impl LogThrottle {
    /// Whether it is time to log again. If so, records the time.
    pub(crate) fn is_due(&self, now_ms: u64) -> bool {
        let last_ms = self.0.load(Ordering::Relaxed);
        let is_due = now_ms.abs_diff(last_ms) > LOGGED_EVERY_MS;
        is_due && self.0.compare_exchange(last_ms, now_ms, Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_logged_once_a_minute() {
        let logged = LogThrottle::default();
        let due = [100_000, 100_001, 160_000, 160_001, 160_002, 300_000].map(|now_ms| logged.is_due(now_ms));
        assert_eq!(due, [true, false, false, true, false, true]);
    }
}
