//! The server for a Sentinel's clients: their connections and subscriptions. Everything here runs on one thread.
//!
//! ```text
//! Watcher ── state ──> publish_events: compares it with the last state ── events ──> subscribed connections
//!    ^                                                                                   |
//!    └── requests of clients <── serve: one task for each connection <───────────────────┘
//! ```

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use adapters::sentinel::{Event, Process, SentinelRequest, SentinelState, events};
use config::{Config, Users};
use raft::Clock;
use resp::{Decoded, Limits, Protocol, Reply, RequestDecoder};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::broadcast;

use crate::audit::RecordAudit;
use crate::session::{CUT_OFF, Facts, Next, Session};

/// How often the masters' state is checked for changes while there are subscribers.
const POLL_EVERY: Duration = Duration::from_millis(50);
/// How many events may be pending for a client. A slower client is disconnected.
const EVENTS_MAX: usize = 1024;
/// How many changes of the users may be pending for a client. A slower client skips the older ones.
const USER_CHANGES_MAX: usize = 16;
/// The maximum size of a command's argument, and the maximum number of arguments.
const ARGUMENT_BYTES_MAX: usize = 16 << 10;
const ARGUMENTS_MAX: usize = 64;
/// The maximum unprocessed input of one client. It is less than `ARGUMENTS_MAX` arguments of the maximum size.
const INPUT_BYTES_MAX: usize = 64 << 10;
/// Buffered replies to pipelined commands are flushed when they exceed this size.
const REPLY_BYTES_MAX: usize = 64 << 10;
/// How long a client may take to read what it is sent.
const READS_WITHIN: Duration = Duration::from_secs(10);
/// How long a client may take to log in.
const LOGS_IN_WITHIN: Duration = Duration::from_secs(60);
/// The login throttle: the server replies to at most one failed login per this interval, over all connections.
const FAILED_LOGIN_EVERY_NS: u64 = 50_000_000;
/// The longest delay of the reply to a failed login.
const FAILED_LOGIN_NS_MAX: u64 = 2_000_000_000;

/// The source of the masters' state: a Cairn node, or the `Watch` that polls servers in a Sentinel process.
pub trait Watcher: 'static {
    /// Returns a snapshot of the masters' current state.
    fn watched(&self) -> SentinelState;
    /// Whether `acl-strict` is set, and stops the node from serving now.
    fn is_stopped_by_acl_strict(&self) -> bool;
    /// Executes a client's request.
    ///
    /// # Errors
    /// The error reply for the client.
    fn execute(&self, request: SentinelRequest) -> impl Future<Output = Result<RequestOutcome, String>>;
    /// Processes the hello message of another Sentinel.
    fn receive(&self, hello: &str);
    /// Handles SHUTDOWN: stops the process, if clients of this port may do that.
    ///
    /// # Errors
    /// The error reply for the client, if clients of this port may not stop the process.
    fn stop(&self) -> Result<(), &'static str>;
}

/// The result of a [`SentinelRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    /// `OK`
    Ok,
    /// How many masters the request affected.
    Count(usize),
    /// Settings, as names and values.
    Settings(Vec<(String, String)>),
}

/// Serves the clients of a Sentinel, and publishes events to its subscribers.
pub struct SentinelServer<W: Watcher, C: Clock> {
    watcher: W,
    config: Config,
    clock: C,
    audit: RecordAudit,
    /// The facts about the process for INFO. The counters are filled in on each call.
    process: Process,
    started_ms: u64,
    events: broadcast::Sender<Event>,
    /// The users after each change.
    user_changes: broadcast::Sender<Arc<Users>>,
    /// The last state for which events were published. `None` while there are no subscribers.
    published_state: RefCell<Option<SentinelState>>,
    clients: Cell<usize>,
    accepted: Cell<u64>,
    commands: Cell<u64>,
    /// When the last throttled reply to a failed login is due, by the monotonic clock.
    throttled_until_ns: Cell<u64>,
}

impl<W: Watcher, C: Clock> SentinelServer<W, C> {
    /// Creates the server. `process` has the ids, the port and the version for INFO.
    pub fn new(watcher: W, config: Config, clock: C, process: Process, audit: RecordAudit) -> Rc<Self> {
        let started_ms = clock.wall_ms();
        let user_changes = broadcast::Sender::new(USER_CHANGES_MAX);
        let sender = user_changes.clone();
        config.watch_users(move |users| drop(sender.send(Arc::clone(users))));
        Rc::new(Self {
            watcher,
            config,
            clock,
            audit,
            process,
            started_ms,
            events: broadcast::Sender::new(EVENTS_MAX),
            user_changes,
            published_state: RefCell::default(),
            clients: Cell::default(),
            accepted: Cell::default(),
            commands: Cell::default(),
            throttled_until_ns: Cell::default(),
        })
    }

    /// The source of the masters' state.
    pub const fn watcher(&self) -> &W {
        &self.watcher
    }

    /// Publishes changes of the state to the subscribers, forever.
    pub async fn publish_events(self: Rc<Self>) {
        loop {
            tokio::time::sleep(POLL_EVERY).await;
            let has_subscribers = self.events.receiver_count() > 0;
            let mut published_state = self.published_state.borrow_mut();
            if !has_subscribers {
                *published_state = None;
                continue;
            }
            let now = self.watcher.watched();
            for event in published_state.iter().flat_map(|before| events(before, &now)) {
                tracing::info!("{} {}", event.channel, event.message);
                // This fails only if the last subscriber has just disconnected.
                let _ = self.events.send(event);
            }
            *published_state = Some(now);
        }
    }

    /// Serves one client until it disconnects or is too slow. If there are too many clients, the client gets an error.
    /// `certified` has the users that the client's certificate names.
    pub async fn serve<S: AsyncRead + AsyncWrite + Unpin>(
        self: Rc<Self>,
        mut stream: S,
        address: String,
        certified: &[String],
    ) {
        if self.clients.get() >= self.config.current().maxclients as usize {
            let _ = write(&mut stream, b"-ERR max number of clients reached\r\n").await;
            return;
        }
        if self.watcher.is_stopped_by_acl_strict() {
            // A login without a password, or by a certificate, would outlast the cut. The write does not wait.
            return drop(stream.write_all(format!("-{CUT_OFF}\r\n").as_bytes()).await);
        }
        self.accepted.set(self.accepted.get() + 1);
        self.clients.set(self.clients.get() + 1);
        let mut session = Session::new(self.accepted.get(), address, &self.config.users());
        let is_certified = session.log_in_certified(certified, &self.config.users());
        if let Some(event) = session.audited.take() {
            event.record(&self.audit, &session.address, if is_certified { b"+OK" } else { b"-WRONGPASS" });
        }
        let reply = Reply::new(Protocol::Resp2);
        // Ignore the error: the connection is closing, so no reply can be sent.
        let _ = Connection { server: &self, session, reply, events: None }.run(&mut stream).await;
        self.clients.set(self.clients.get() - 1);
    }

    fn process(&self) -> Process {
        let now_ms = self.clock.wall_ms();
        Process {
            redis_version: self.config.current().redis_version.clone(),
            uptime_seconds: now_ms.saturating_sub(self.started_ms) / 1000,
            now_ms,
            client_count: self.clients.get(),
            totals: (self.accepted.get(), self.commands.get()),
            ..self.process.clone()
        }
    }

    /// Counts a failed login, and returns how long its reply is delayed.
    fn failed_login_delay(&self) -> Duration {
        let now_ns = self.clock.monotonic_ns();
        let until_ns = self.throttled_until_ns.get().max(now_ns) + FAILED_LOGIN_EVERY_NS;
        let until_ns = until_ns.min(now_ns + FAILED_LOGIN_NS_MAX);
        self.throttled_until_ns.set(until_ns);
        Duration::from_nanos(until_ns - now_ns)
    }

    /// Adds a subscriber, which gets every event from now on.
    fn subscribe(&self) -> broadcast::Receiver<Event> {
        let events = self.events.subscribe();
        self.published_state.borrow_mut().get_or_insert_with(|| self.watcher.watched());
        events
    }
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> Result<(), Disconnected> {
    let writing = tokio::time::timeout(READS_WITHIN, stream.write_all(bytes)).await;
    writing.map_err(|_| Disconnected)?.map_err(|_| Disconnected)
}

/// An error that means that the client's connection must be closed.
struct Disconnected;

/// The connection of one client.
struct Connection<'a, W: Watcher, C: Clock> {
    server: &'a SentinelServer<W, C>,
    session: Session,
    reply: Reply,
    events: Option<broadcast::Receiver<Event>>,
}

impl<W: Watcher, C: Clock> Connection<'_, W, C> {
    async fn run(mut self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Result<(), Disconnected> {
        let (mut decoder, mut input) = (RequestDecoder::new(), Vec::new());
        let log_in_until = tokio::time::Instant::now() + LOGS_IN_WITHIN;
        let mut user_changes = self.server.user_changes.subscribe();
        loop {
            // This also drops an event that has just been written for a deleted user.
            if self.session.has_lost_user(&self.server.config.users()) {
                return Err(Disconnected);
            }
            self.run_all(&mut decoder, &mut input, stream).await?;
            self.flush(stream).await?;
            if input.len() >= INPUT_BYTES_MAX {
                return Err(Disconnected);
            }
            let login_timeout = async {
                match self.session.is_authenticated {
                    true => std::future::pending().await,
                    false => tokio::time::sleep_until(log_in_until).await,
                }
            };
            let event = async {
                match &mut self.events {
                    Some(events) => events.recv().await,
                    None => std::future::pending().await,
                }
            };
            let left = INPUT_BYTES_MAX - input.len();
            let mut rest = (&mut *stream).take(left as u64);
            tokio::select! {
                biased;
                () = login_timeout => return Err(Disconnected),
                // The user may have been created again since, with another password.
                users = user_changes.recv() => if users.is_ok_and(|users| self.session.has_lost_user(&users)) {
                    return Err(Disconnected);
                },
                // Disconnect a client that has missed events, so that it asks for the state again.
                event = event => self.session.receive(&event.map_err(|_| Disconnected)?, &mut self.reply),
                read = rest.read_buf(&mut input) => if read.map_err(|_| Disconnected)? == 0 { return Ok(()) },
            }
        }
    }

    async fn flush(&mut self, stream: &mut (impl AsyncWrite + Unpin)) -> Result<(), Disconnected> {
        if self.reply.is_empty() {
            return Ok(());
        }
        write(stream, &self.reply.take()).await
    }

    /// Runs the complete commands of the input.
    async fn run_all(
        &mut self,
        decoder: &mut RequestDecoder,
        input: &mut Vec<u8>,
        stream: &mut (impl AsyncWrite + Unpin),
    ) -> Result<(), Disconnected> {
        let mut start = 0;
        loop {
            let limits = Limits {
                bulk_max_bytes: ARGUMENT_BYTES_MAX,
                args_max: ARGUMENTS_MAX,
                inline_max_bytes: ARGUMENT_BYTES_MAX,
                authenticated: self.session.is_authenticated,
            };
            let mark = self.reply.mark();
            let next = match decoder.decode(&input[start..], &limits) {
                Err(error) => {
                    self.reply.protocol_error(error);
                    self.flush(stream).await?;
                    return Err(Disconnected);
                }
                Ok(Decoded::Incomplete { .. }) => break,
                Ok(Decoded::Nothing { consumed }) => {
                    start += consumed;
                    continue;
                }
                Ok(Decoded::Command { consumed }) => {
                    let server = self.server;
                    server.commands.set(server.commands.get() + 1);
                    let is_cut_off = server.watcher.is_stopped_by_acl_strict();
                    let (watched, process, users) = (server.watcher.watched(), server.process(), server.config.users());
                    let settings = server.config.current();
                    let facts =
                        Facts { watched: &watched, process: &process, users: &users, settings: &settings, is_cut_off };
                    let next = self.session.run(decoder.arguments(&input[start..]), &facts, &mut self.reply);
                    start += consumed;
                    next
                }
            };
            let followed = self.follow(next, stream).await;
            if let Some(event) = self.session.audited.take() {
                event.record(&self.server.audit, &self.session.address, self.reply.since(mark));
            }
            followed?;
            if self.reply.len() > REPLY_BYTES_MAX {
                self.flush(stream).await?;
            }
        }
        input.drain(..start);
        Ok(())
    }

    /// Performs the follow-up action that a command has returned, such as executing a request.
    async fn follow(&mut self, next: Next, stream: &mut (impl AsyncWrite + Unpin)) -> Result<(), Disconnected> {
        match next {
            Next::Command => {}
            Next::SentinelRequest(request) => match self.server.watcher.execute(request).await {
                Ok(RequestOutcome::Ok) => self.reply.ok(),
                Ok(RequestOutcome::Count(count)) => self.reply.count(count),
                Ok(RequestOutcome::Settings(settings)) => {
                    self.reply.map(settings.len());
                    for (name, value) in settings {
                        self.reply.bulk(name);
                        self.reply.bulk(value);
                    }
                }
                Err(why) => self.reply.error(why),
            },
            Next::Hello(hello) => {
                self.server.watcher.receive(&hello);
                self.reply.integer(1);
            }
            Next::FailedLogin => tokio::time::sleep(self.server.failed_login_delay()).await,
            Next::Stop => match self.server.watcher.stop() {
                Ok(()) => return Err(Disconnected),
                Err(why) => self.reply.error(why),
            },
            Next::Close => {
                self.flush(stream).await?;
                return Err(Disconnected);
            }
        }
        match (self.session.is_subscribed(), &self.events) {
            (true, None) => self.events = Some(self.server.subscribe()),
            (false, Some(_)) => self.events = None,
            _ => {}
        }
        Ok(())
    }
}
