//! A connection of a client: reads bytes, runs commands and writes replies, in order, from accept to close.
//!
//! Reads run on the connection's own task. Writes are staged and added to the shard's open batch when the socket has no more.
//! The connection waits for their replies before it reads more, so replies keep their order without bookkeeping. The
//! connection continues to read from a client that does not read its replies (`transfer`).
//!
//! [`Connection::advance`] runs commands without awaiting anything, and returns a [`Next`] that says what to wait for.
//! [`Connection::serve`] performs that step and calls `advance` again.

mod blocked;
mod deferred;
mod feed;
mod functions;
mod indexes;
mod input_limit;
mod latency;
mod locks;
mod migrate;
mod monitor;
mod output_buffer;
mod participant;
mod proxy;
mod reply_limit;
mod retry;
mod socket_io;
mod submit;
mod unauthenticated;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::Settings;
use platform::DynStream;
use resp::{Decoded, Limits, RequestDecoder};
use shard::{Claim, IoCounters, Replica, Route, TOO_LARGE, Tally};
use tokio::time::Instant;

use crate::client::mailbox::{Mailbox, Mailboxes};
use crate::group_commit::GroupCommit;
use crate::service::Service;
use crate::session::{Barrier, Exchange, Next, ReadAccess, Session, audit_failed_connect, publish_timeout};
use output_buffer::OutputBuffer;
use participant::Participation;

/// The first capacity of a connection's input buffer.
const INPUT_BYTES_IDLE: usize = 512;
/// One socket read takes at most this many bytes, except for a larger argument.
const INPUT_BYTES_READ: usize = 16 * 1024;
/// Once this many bytes of replies have gathered, they are written before more commands run.
const OUTPUT_BYTES_FLUSH: usize = 256 * 1024;
/// As `OUTPUT_BYTES_FLUSH`, for a client that has not authenticated.
const UNAUTHENTICATED_OUTPUT_BYTES_FLUSH: usize = 8 * 1024;
/// A command is buffered until it is complete. The connection refuses it once the arguments received so far exceed this
/// size, because the command could not fit into a log entry.
const ARGUMENTS_BYTES_MAX: usize = 1 << 30;
/// How long a write waits for space in a full batch, and how long a read waits for its read barrier.
const SHARD_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a command checks again while the node starts, or while a new leader waits for the first answers of its
/// replicas.
const START_POLL_EVERY: Duration = Duration::from_millis(10);

/// What the connections of one I/O thread share. Never leaves the thread.
pub(crate) struct Io {
    pub(crate) number: u16,
    pub(crate) mailboxes: Mailboxes,
    pub(crate) group_commit: Rc<GroupCommit>,
    pub(crate) node: Arc<Service>,
    pub(crate) tally: Arc<Tally>,
}

/// One client connection: its buffers, its decoder, its session and its mailbox.
pub(crate) struct Connection {
    io: Rc<Io>,
    route: Route,
    mailbox: Rc<Mailbox>,
    session: Session,
    decoder: RequestDecoder,
    input: Vec<u8>,
    /// How many bytes of the input are processed.
    consumed: usize,
    /// How many more bytes the incomplete command needs, as far as is known.
    missing_bytes: usize,
    /// With `disconnect-when-unavailable`: a command has failed, and the next flush may close the connection.
    may_disconnect: bool,
    /// The last read filled the buffer.
    filled: bool,
    exchange: Exchange,
    /// The replies that are being written. Those that the socket does not accept at once move to `outgoing`.
    output: Vec<u8>,
    /// Replies that the client has not read yet.
    outgoing: OutputBuffer,
    /// How many bytes of replies may gather before they are written.
    flush_bytes: usize,
    /// When the connection closes if the client stays over the soft limit of its output; `None` below the limit.
    soft_limit_until: Option<Instant>,
    /// When the connection closes if the client has not logged in; `None` once it has.
    login_until: Option<Instant>,
    /// The client is not reading its replies at the moment. Its commands still run.
    is_not_reading: bool,
    /// The client has closed its side of the connection.
    input_ended: bool,
    /// The memory held for this client, as last reported to the node.
    reported_bytes: usize,
    /// The place of the next command in the shard's lock queue.
    claim: Option<Claim>,
    /// On a backend connection: its part in a transaction across shards.
    participation: Option<Box<Participation>>,
    limits: Limits,
    /// The settings as of `settings_version`. A lock or a reference count that all I/O threads share would cost more
    /// than a command's own work. So the connection caches its own reference to the settings, and likewise to
    /// `replica`.
    settings: Arc<Settings>,
    settings_version: u64,
    #[expect(
        clippy::redundant_allocation,
        reason = "a thread's own count of references, in front of that of all threads"
    )]
    replica: Rc<Arc<Replica>>,
}

impl Connection {
    /// Creates the connection of a client that the registry has admitted.
    pub(crate) fn new(io: Rc<Io>, (route, mailbox): (Route, Rc<Mailbox>), session: Session) -> Self {
        let settings = io.node.config.current();
        let replica = Rc::new(Arc::clone(&session.replica));
        let exchange = Exchange::new(io.node.stats.memory.new_reply(resp::Protocol::Resp2));
        Self {
            io,
            route,
            mailbox,
            session,
            decoder: RequestDecoder::default(),
            input: Vec::with_capacity(INPUT_BYTES_IDLE),
            consumed: 0,
            missing_bytes: 0,
            may_disconnect: false,
            filled: false,
            exchange,
            output: Vec::new(),
            outgoing: OutputBuffer::default(),
            flush_bytes: OUTPUT_BYTES_FLUSH,
            soft_limit_until: None,
            login_until: None,
            is_not_reading: false,
            input_ended: false,
            reported_bytes: 0,
            claim: None,
            participation: None,
            limits: Limits::default(),
            settings,
            settings_version: u64::MAX,
            replica,
        }
    }

    /// Logs the client in as the user whom its certificate names, if there is one.
    pub(crate) fn certified(mut self: Box<Self>, stream: &DynStream) -> Box<Self> {
        self.session.audit_connect(stream.certificate_name());
        self.session.log_in_certified(stream.certified_users());
        self
    }

    /// Writes an audit line about a connection that could not be opened.
    pub(crate) fn audit_failed_connect(&self, why: &std::io::Error) {
        audit_failed_connect(&self.io.node, &self.session.client, why);
    }

    /// Serves the client until one side closes.
    ///
    /// The connection is boxed, because the future of an async function holds its arguments twice.
    pub(crate) async fn serve(mut self: Box<Self>, mut stream: DynStream) {
        let stream = &mut stream;
        let (mut stays_open, mut arrival) = (true, self.arrival());
        while stays_open && !self.session.client.is_killed() {
            // A task is as large as the largest future that it awaits, so rare futures are boxed.
            if self.has_backlog() && Box::pin(self.throttle(stream)).await.is_err() {
                break;
            }
            // Flush BEFORE the next command runs: the commands behind an unavailable one must not run.
            let next = if self.may_disconnect { Next::Flush } else { self.advance(stream) };
            match next {
                Next::Command => unreachable!("`advance` continues with the next command by itself"),
                Next::Input => {
                    self.await_replies().await;
                    // The pipeline ends here, unless more of it waits in the socket.
                    self.session.proxy.has_waited &= self.filled;
                    stays_open = self.flush(stream).await.is_ok();
                    self.record_latency(arrival);
                    stays_open = stays_open && matches!(self.read(stream).await, Ok(true));
                    self.fill_input(stream);
                    arrival = self.arrival();
                }
                Next::Replies => self.await_replies().await,
                Next::Flush | Next::PauseEnd => {
                    self.await_replies().await;
                    stays_open = self.flush(stream).await.is_ok()
                        && (matches!(next, Next::Flush) || Box::pin(self.wait_for_pause_end(stream)).await);
                }
                Next::ReadBarrier(obstacle) => Box::pin(self.pass_read_barrier(obstacle)).await,
                Next::LogClock => Box::pin(self.reach_read_point(true)).await,
                Next::OpenSlot(slot) => {
                    self.await_replies().await;
                    Box::pin(self.session.routing.take_slot(&self.io.node, slot)).await;
                }
                Next::Start | Next::GoodReplicas | Next::Index | Next::LongScript => {
                    tokio::time::sleep(START_POLL_EVERY).await
                }
                Next::Messages => Box::pin(self.session.subscriptions.catch_up()).await,
                Next::Busy => Box::pin(self.wait_for_data()).await,
                Next::Locked(keys) => Box::pin(self.wait_to_read(*keys)).await,
                Next::Formats => Box::pin(self.wait_for_formats()).await,
                Next::Load(keys) => Box::pin(self.session.load_ahead(*keys)).await,
                Next::Memory(bytes) => Box::pin(self.session.wait_for_memory(bytes)).await,
                Next::Replica(replica) => {
                    self.await_replies().await;
                    self.session.replica = replica;
                }
                Next::Leader => {
                    self.await_replies().await;
                    Box::pin(self.wait_for_leader()).await;
                }
                Next::Deferred(deferred) => {
                    let is_waiting = deferred.is_waiting();
                    stays_open = self.run_deferred(deferred, stream).await;
                    if is_waiting {
                        arrival = self.arrival();
                    }
                }
                Next::Close => {
                    self.await_replies().await;
                    // Send the error, in case the client still reads.
                    let _ = self.flush(stream).await;
                    stays_open = false;
                }
                Next::Abort => {
                    // The commands before this one still run.
                    self.await_replies().await;
                    self.outgoing.clear();
                    stays_open = false;
                }
            }
        }
        Box::pin(self.write_rest(stream)).await;
    }

    /// Runs the complete commands of the input until one of them needs something to be awaited.
    fn advance(&mut self, stream: &mut DynStream) -> Next {
        if self.session.client.is_backend() {
            self.session.apply_client_context(&mut self.exchange);
        }
        self.refresh_limits();
        // Check the contact BEFORE the user: a node that has just caught up has other users.
        if !self.session.login.renew_contact(&self.io.node, self.settings.acl_strict) || !self.session.renew_user() {
            return Next::Abort;
        }
        self.session.renew_routes();
        if !Arc::ptr_eq(&self.replica, &self.session.replica) {
            self.replica = Rc::new(Arc::clone(&self.session.replica));
            // A barrier says nothing about another replica.
            self.exchange.barrier = Barrier::Pending;
        }
        let (replica, wall_ms) = (Rc::clone(&self.replica), self.io.node.control.time_ms());
        let seed = self.session.context.next_seed();
        let mut reading = ReadAccess::new(&replica, wall_ms, seed, self.exchange.barrier, self.forbids_stale_reads());
        let mut fetched_until = 0;
        self.exchange.needs_limit = true;
        let next = loop {
            if self.exchange.reply.len() >= self.flush_bytes || self.exchange.is_over_limit() {
                break Next::Flush;
            }
            if std::mem::take(&mut self.exchange.needs_limit) {
                self.exchange.reply.set_limit(self.reply_bytes_max());
            }
            if self.consumed >= fetched_until {
                let (database, rest) = (self.session.context.database(), &self.input[self.consumed..]);
                fetched_until = self.consumed + reading.prefetch(database, rest);
            }
            let consumed = match self.decode() {
                Ok(consumed) => consumed,
                Err(Next::Input) if self.may_read_ahead() => {
                    reading.release();
                    fetched_until = 0;
                    if self.try_read(stream) { continue } else { break Next::Input }
                }
                Err(next) => break next,
            };
            let arguments = self.decoder.arguments(&self.input[self.consumed..]);
            let next = self.session.dispatch(arguments, &mut reading, &mut self.exchange);
            if !next.is_repeated() {
                self.consumed += consumed;
                self.session.client.traffic.commands.add(1);
            }
            if !matches!(next, Next::Command) {
                publish_timeout(&self.session.client, &next, arguments);
                break next;
            }
        };
        drop(reading);
        if self.exchange.staged.is_empty() && self.exchange.commands > 0 {
            self.io.group_commit.record_read(self.route.client);
        }
        // Replies that arrive later are limited where they are built.
        self.exchange.reply.set_limit(usize::MAX);
        self.claim.take_if(|_| !matches!(next, Next::Locked(_) | Next::ReadBarrier(_)));
        if self.limits.authenticated != self.session.login.is_authenticated() {
            // Refresh the limits now: otherwise a client that has just logged in would count as unauthenticated until
            // its next command.
            self.refresh_limits();
        }
        if self.exchange.barrier != Barrier::TimedOut || !matches!(next, Next::ReadBarrier(_)) {
            self.exchange.barrier = Barrier::Pending;
        }
        self.exchange.denied = None;
        self.exchange.report(self.io.node.stats.of(self.io.number));
        next
    }

    /// Decodes the next command and returns its length in bytes. If there is no complete command, `Err` says what to do
    /// next.
    #[inline]
    fn decode(&mut self) -> Result<usize, Next> {
        loop {
            let refusal = match self.decoder.decode(&self.input[self.consumed..], &self.limits) {
                Ok(Decoded::Command { consumed }) => return Ok(consumed),
                Ok(Decoded::Nothing { consumed }) => {
                    self.consumed += consumed;
                    continue;
                }
                Ok(Decoded::Incomplete { needed }) if self.decoder.parsed_bytes() <= ARGUMENTS_BYTES_MAX => {
                    self.missing_bytes = needed;
                    if self.lacks_input_memory() {
                        self.refuse_input()?;
                        continue;
                    }
                    return Err(if self.is_over_query_limit() { Next::Abort } else { Next::Input });
                }
                Ok(Decoded::Incomplete { .. }) => None,
                // The client has authenticated since the limits were set.
                Err(_) if self.limits.authenticated != self.session.login.is_authenticated() => {
                    self.refresh_limits();
                    continue;
                }
                Err(why) => Some(why),
            };
            if self.exchange.must_wait() {
                return Err(Next::Replies);
            }
            match refusal {
                Some(why) => self.exchange.reply.protocol_error(why),
                None => self.exchange.reply.error(TOO_LARGE),
            }
            return Err(Next::Close);
        }
    }

    fn counts(&self) -> &IoCounters {
        self.io.node.stats.of(self.io.number)
    }

    fn refresh_limits(&mut self) {
        let version = self.io.node.config.version();
        if version != self.settings_version || self.limits.authenticated != self.session.login.is_authenticated() {
            self.settings = self.io.node.config.current();
            self.limits.bulk_max_bytes = match self.route.is_backend {
                // The proxy has checked its client's commands, and one argument of a step holds many of them.
                true => ARGUMENTS_BYTES_MAX,
                false => usize::try_from(self.settings.proto_max_bulk_len_bytes).unwrap_or(usize::MAX),
            };
            self.session.set_renames(&self.settings.renames);
            self.session.proxy.splits = self.settings.proxy_split_commands;
            self.limits.authenticated = self.session.login.is_authenticated();
            self.update_login_state();
            let usual = Limits::default().inline_max_bytes;
            (self.limits.inline_max_bytes, self.flush_bytes) = match self.limits.authenticated {
                true => (usual, OUTPUT_BYTES_FLUSH),
                false => (INPUT_BYTES_READ, UNAUTHENTICATED_OUTPUT_BYTES_FLUSH),
            };
            self.settings_version = version;
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.session.tracking.end(&self.io.node, &self.session.client);
        self.session.audit_disconnect();
        self.io.node.auth.unauthenticated.remove(self.session.client.id);
        self.io.mailboxes.release(self.route);
        self.io.node.clients.remove(self.session.client.id);
    }
}
