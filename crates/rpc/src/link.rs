//! One peer link: the queued and in-flight requests to one peer in one message class.
//!
//! ```text
//!  request() ──> queue ──> Writer (polled by HTTP/2) ──> peer
//!            └─> waiting, by request id <── take_answers() <── peer
//!                   └── sweep(): the only place that ends requests at their deadline
//! ```
//! The state has one private lock, which is never held across an await or while a task is woken. dial.rs owns the
//! link's only task and decides whether there is a connection.
//!
//! A request is in `waiting` until it is answered, and also in `queue` until it is sent. Its id is never used again, so
//! an answer that comes too late has no effect.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use parking_lot::Mutex;
use raft::{Class, NodeId, PeerAddress, PeerLink, Pieces, TransportError};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::config::{ClassLimits, Limits, RpcConfig};
use crate::frame::{Assembly, FrameKind, Frames, Malformed, Packer};
use crate::generated::Message;

/// The minimum time between two scans for timed-out requests (sweeps), so that one scan handles many of them. A request
/// may therefore fail this long after its deadline.
const SWEEP_PAUSE: Duration = Duration::from_millis(2);

/// The longest request timeout. Longer ones are clamped to it.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The receiver of a request's answer.
pub(crate) type Answer = oneshot::Receiver<Result<Bytes, TransportError>>;

/// Why a request was not accepted.
#[derive(Debug)]
pub(crate) enum RequestRejected {
    /// This link has ended. The caller may open a new one.
    Ended,
    /// The peer cannot be reached, or a limit was exceeded.
    Unreachable(String),
}

/// What the link's task does after it has failed the timed-out requests (a sweep).
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum AfterSweep {
    /// Sweep again at this time.
    SweepAt(Instant),
    /// Exit, because the link was closed or was idle for a long time.
    End,
}

/// The queued and in-flight requests to one peer in one message class.
pub(crate) struct Link {
    /// The peer.
    pub(crate) to: PeerAddress,
    /// The message class of all requests on this link.
    pub(crate) class: Class,
    bounds: ClassLimits,
    message_bytes_max: usize,
    idle_max: Duration,
    state: Mutex<LinkState>,
    /// Wakes the link's task, so that it checks the request deadlines earlier than planned.
    attention: Notify,
    /// Cuts the reconnect backoff short. Notified when the peer has connected to this node.
    retry: Notify,
}

struct LinkState {
    phase: Phase,
    /// Counts the connections, so that the writer of an earlier connection notices that it is outdated.
    connection: u64,
    next_id: u64,
    queue: VecDeque<(u64, Pieces)>,
    queued_bytes: usize,
    waiting: BTreeMap<u64, PendingRequest>,
    writer: Option<Waker>,
    next_sweep: Option<Instant>,
    last_request: Instant,
    /// The peer's id on the current connection, and the time when the connection was opened, in ms since 1970.
    connected_to: Option<(NodeId, u64)>,
    /// See [`PeerLink::is_irreplaceable`].
    is_irreplaceable: bool,
    /// See [`PeerLink::has_old_secret`].
    has_old_secret: bool,
    is_encrypted: bool,
}

enum Phase {
    /// Connected, or connecting for the first time: requests are accepted.
    Open,
    /// The last attempt to connect failed. Requests are refused with this text until an attempt succeeds.
    Down(String),
    /// Accepts no new requests, and ends when none is waiting.
    Closing,
    /// The task has ended.
    Ended,
}

struct PendingRequest {
    answer: oneshot::Sender<Result<Bytes, TransportError>>,
    deadline: Instant,
    sent: bool,
}

impl PendingRequest {
    /// Fails the request: with `Lost` if it was sent, and with `Unreachable` if it never was.
    fn fail(self, why: &str) {
        let error = if self.sent { TransportError::Lost } else { TransportError::Unreachable(why.to_owned()) };
        // The caller may have dropped the receiver.
        let _ = self.answer.send(Err(error));
    }
}

impl Link {
    /// Creates a link that is not connected yet but already queues requests.
    pub(crate) fn new(to: PeerAddress, class: Class, limits: &Limits) -> Self {
        let state = LinkState {
            phase: Phase::Open,
            connection: 0,
            next_id: 0,
            queue: VecDeque::new(),
            queued_bytes: 0,
            waiting: BTreeMap::new(),
            writer: None,
            next_sweep: None,
            last_request: Instant::now(),
            connected_to: None,
            is_irreplaceable: false,
            has_old_secret: false,
            is_encrypted: false,
        };
        Self {
            to,
            class,
            bounds: limits.of(class),
            message_bytes_max: limits.message_bytes_max,
            idle_max: limits.idle_max,
            state: Mutex::new(state),
            attention: Notify::new(),
            retry: Notify::new(),
        }
    }

    /// Queues a request. Requests are sent in the order of these calls.
    pub(crate) fn request(&self, message: Pieces, timeout: Duration) -> Result<Answer, RequestRejected> {
        let length = message.len();
        if length > self.message_bytes_max {
            let max = self.message_bytes_max;
            return Err(RequestRejected::Unreachable(format!("a message of {length} bytes is larger than {max}")));
        }
        let now = Instant::now();
        let deadline = now + timeout.min(TIMEOUT_MAX);
        let (answer, answered) = oneshot::channel();
        let mut state = self.state.lock();
        state.last_request = now;
        match &state.phase {
            Phase::Open => {}
            Phase::Down(why) => return Err(RequestRejected::Unreachable(why.clone())),
            Phase::Closing => return Err(RequestRejected::Unreachable("the links are closing".to_owned())),
            Phase::Ended => return Err(RequestRejected::Ended),
        }
        let fits = state.queue.is_empty() || state.queued_bytes + length <= self.bounds.bytes_max;
        if !fits || state.waiting.len() >= self.bounds.requests_max {
            return Err(RequestRejected::Unreachable("the queue to the peer is full".to_owned()));
        }
        let id = state.next_id;
        state.next_id += 1;
        state.queue.push_back((id, message));
        state.queued_bytes += length;
        state.waiting.insert(id, PendingRequest { answer, deadline, sent: false });
        let sweep_earlier = state.next_sweep.is_none_or(|at| deadline < at);
        if sweep_earlier {
            state.next_sweep = Some(deadline);
        }
        let writer = state.writer.take();
        drop(state);
        if let Some(writer) = writer {
            writer.wake();
        }
        if sweep_earlier {
            self.attention.notify_one();
        }
        Ok(answered)
    }

    /// Returns the writing half for a new connection. The writers of earlier connections end.
    pub(crate) fn writer(self: &Arc<Self>, config: &Arc<RpcConfig>) -> Writer {
        let mut state = self.state.lock();
        state.connection += 1;
        Writer {
            link: Arc::clone(self),
            config: Arc::clone(config),
            connection: state.connection,
            packer: Packer::new(FrameKind::Request),
        }
    }

    /// Records that the link has connected to the peer `node` at `now_ms`. The link accepts requests again.
    pub(crate) fn connected(&self, node: NodeId, is_encrypted: bool, now_ms: u64) {
        let mut state = self.state.lock();
        state.connected_to = Some((node, now_ms));
        state.is_encrypted = is_encrypted;
        state.is_irreplaceable = false;
        state.has_old_secret = false;
        if matches!(state.phase, Phase::Down(_)) {
            state.phase = Phase::Open;
        }
    }

    /// Handles a broken connection. Requests that were sent fail as lost; the others wait for the next connection.
    pub(crate) fn disconnected(&self) {
        let mut state = self.state.lock();
        state.connected_to = None;
        state.connection += 1;
        let (lost, waiting) = std::mem::take(&mut state.waiting).into_iter().partition(|(_, waiting)| waiting.sent);
        state.waiting = waiting;
        drop(state);
        fail_all(lost, "");
    }

    /// Handles a failed attempt to connect. All waiting requests fail, and so do new ones until an attempt succeeds.
    pub(crate) fn down(&self, why: &str) {
        let mut state = self.state.lock();
        if matches!(state.phase, Phase::Open | Phase::Down(_)) {
            state.phase = Phase::Down(why.to_owned());
        }
        let failed = state.clear();
        drop(state);
        fail_all(failed, why);
    }

    /// Refuses new requests. The link's task ends as soon as no request waits for an answer.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        if !matches!(state.phase, Phase::Ended) {
            state.phase = Phase::Closing;
        }
        drop(state);
        self.attention.notify_one();
    }

    /// Marks the link as ended, and fails all its requests. Called when the link's task exits.
    pub(crate) fn end(&self) {
        let mut state = self.state.lock();
        state.phase = Phase::Ended;
        let failed = state.clear();
        let writer = state.writer.take();
        drop(state);
        fail_all(failed, "the link was closed");
        if let Some(writer) = writer {
            writer.wake();
        }
    }

    /// Describes the current connection, if there is one.
    pub(crate) fn peer_link(&self) -> Option<PeerLink> {
        let state = self.state.lock();
        let (node, since_ms) = state.connected_to?;
        Some(PeerLink {
            node,
            is_outgoing: true,
            since_ms,
            queued_bytes: state.queued_bytes as u64,
            is_irreplaceable: state.is_irreplaceable,
            has_old_secret: state.has_old_secret,
            needs_encryption: state.is_encrypted,
        })
    }

    /// Records whether a second connection to the peer fails. Returns whether that is news.
    pub(crate) fn record_irreplaceable(&self, is_irreplaceable: bool) -> bool {
        std::mem::replace(&mut self.state.lock().is_irreplaceable, is_irreplaceable) != is_irreplaceable
    }

    /// Records whether the peer accepts a second connection only with a former secret.
    pub(crate) fn record_old_secret(&self, has_old_secret: bool) {
        self.state.lock().has_old_secret = has_old_secret;
    }

    /// Whether the link's task has ended or is about to end.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.state.lock().phase, Phase::Ended)
    }

    /// Whether the link is closing and no request is waiting.
    pub(crate) fn is_finished(&self) -> bool {
        let state = self.state.lock();
        matches!(state.phase, Phase::Closing) && state.waiting.is_empty()
    }

    /// Passes the answers in one message to their callers, and returns the peer's wall clock in ms. Pass the same
    /// `assembly` for all messages of a connection.
    pub(crate) fn take_answers(&self, message: Message, assembly: &mut Assembly) -> Result<u64, Malformed> {
        let (wall_ms, mut frames) = Frames::open(message, FrameKind::Answer)?;
        while let Some((id, payload)) = frames.next(assembly)? {
            let waiting = self.state.lock().waiting.remove(&id);
            // If the request is missing, the answer came after its deadline.
            if let Some(waiting) = waiting {
                let _ = waiting.answer.send(Ok(payload));
            }
        }
        Ok(wall_ms)
    }

    /// Fails the requests whose deadline has passed, and returns when to sweep again.
    pub(crate) fn sweep(&self, now: Instant) -> AfterSweep {
        let mut state = self.state.lock();
        let expired: BTreeMap<_, _> = state.waiting.extract_if(.., |_, waiting| waiting.deadline <= now).collect();
        state.next_sweep = state.waiting.values().map(|waiting| waiting.deadline).min();
        let idle_at = state.last_request + self.idle_max;
        let next = match state.phase {
            Phase::Ended => AfterSweep::End,
            Phase::Closing if state.waiting.is_empty() => AfterSweep::End,
            _ if state.waiting.is_empty() && idle_at <= now => {
                // Change the phase under the lock, so that no request is accepted between this decision and the exit of
                // the task.
                state.phase = Phase::Ended;
                AfterSweep::End
            }
            _ => AfterSweep::SweepAt(state.next_sweep.map_or(idle_at, |at| at.max(now + SWEEP_PAUSE))),
        };
        drop(state);
        fail_all(expired, "it could not be sent before its deadline");
        next
    }

    /// Runs `work`, and meanwhile fails the requests that time out. `None` if the link ends first.
    pub(crate) async fn run_with_sweeps<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = std::pin::pin!(work);
        loop {
            let AfterSweep::SweepAt(at) = self.sweep(Instant::now()) else { return None };
            tokio::select! {
                biased;
                done = &mut work => return Some(done),
                () = self.attention.notified() => {}
                () = tokio::time::sleep_until(at) => {}
            }
        }
    }

    /// Makes a link that is in its backoff reconnect at once. Called when the peer has connected to this node.
    pub(crate) fn retry_now(&self) {
        self.retry.notify_waiters();
    }

    /// Waits for a call of [`Self::retry_now`].
    pub(crate) async fn retry_wanted(&self) {
        self.retry.notified().await;
    }
}

impl LinkState {
    fn clear(&mut self) -> BTreeMap<u64, PendingRequest> {
        self.connected_to = None;
        self.connection += 1;
        self.queue.clear();
        self.queued_bytes = 0;
        std::mem::take(&mut self.waiting)
    }
}

fn fail_all(waiting: BTreeMap<u64, PendingRequest>, why: &str) {
    waiting.into_values().for_each(|waiting| waiting.fail(why));
}

/// The writing half of one connection: a stream of messages, each with all requests that are ready. HTTP/2 polls it
/// when it can send, so there is no further task or queue between a request and the socket.
pub(crate) struct Writer {
    link: Arc<Link>,
    config: Arc<RpcConfig>,
    connection: u64,
    packer: Packer,
}

impl Stream for Writer {
    type Item = Message;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Message>> {
        let this = self.get_mut();
        let mut state = this.link.state.lock();
        if state.connection != this.connection || matches!(state.phase, Phase::Ended) {
            return Poll::Ready(None);
        }
        let LinkState { queue, queued_bytes, waiting, .. } = &mut *state;
        while let Some((id, message)) = queue.pop_front_if(|(_, message)| this.packer.takes(message.len())) {
            *queued_bytes -= message.len();
            // Requests whose deadline has passed are not sent.
            if let Some(waiting) = waiting.get_mut(&id) {
                waiting.sent = true;
                this.packer.push(id, message);
            }
        }
        if let Some(message) = this.packer.take(|| (this.config.wall_ms)()) {
            this.config.counters.sent(this.link.class, &message);
            return Poll::Ready(Some(message));
        }
        match &mut state.writer {
            Some(writer) => writer.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests;
