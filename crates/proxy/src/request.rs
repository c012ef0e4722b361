//! One request to the leader of a shard: sends the commands, and polls until all replies have arrived. If the outcome
//! of a request with an id is unknown, recovers it from the shard's reply table.

use std::cell::{Cell, RefCell};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf, Bytes};
use raft::TransportError;
use resp::ReplyEnds;
use shard::{Marker, RequestId, Transit, TransitClaim, UnblockReason};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use topology::NodeId;

use crate::compat;
use crate::encoded::each;
use crate::message::{Progress, Request, Run};
use crate::node::ProxyNode;
use crate::patience::{CHECK_EVERY, Patience};
use crate::request_ids::{Dialect, Lease};

/// A backend answers within this time, even if only to say that more replies will come.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// The same limit as `ANSWERS_WITHIN`, once a command is known to be blocked.
const BLOCKED_ANSWERS_WITHIN: Duration = Duration::from_secs(20);
/// The time that an answer may take on top of the backend's own wait. After that the backend counts as lost.
const NETWORK_ALLOWANCE: Duration = Duration::from_secs(3);
/// The extra time that each MiB of commands may take on the network.
const ALLOWANCE_PER_MIB: Duration = Duration::from_millis(100);
/// A request starts to watch for a new leader after this time. Most requests have ended by then.
const WATCH_LEADER_AFTER: Duration = Duration::from_millis(50);
/// Reads go to the leader if a follower has not answered them within this time.
const FOLLOWER_ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// CLIENT UNBLOCK may reach the backend before the command has blocked there, so the proxy repeats it after this time.
const UNBLOCK_AGAIN_AFTER: Duration = Duration::from_millis(10);

/// Receives the reason if CLIENT UNBLOCK or the client's departure ends the command's wait.
pub(crate) type UnblockReceiver = watch::Receiver<Option<UnblockReason>>;

/// The replies and markers for the first commands of a request, and what is known about the other commands.
pub(crate) struct Outcome {
    replies: Bytes,
    pub(crate) end: End,
    /// The backend has written errors in place of markers.
    has_error_texts: bool,
}

/// How a request has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The backend has answered every command.
    Done,
    /// No command has run. Holds the error for the client, or nothing if the cause is the lack of a leader.
    NotRun(&'static str),
    /// No command has run, and the backend would accept the request in another form.
    Resend,
    /// The replies come from the reply table. The writes without a reply have not run.
    Recovered,
    /// The commands without a reply may or may not have run.
    Unknown,
}

impl Outcome {
    fn without_replies(end: End) -> Self {
        Self { replies: Bytes::new(), end, has_error_texts: false }
    }

    pub(crate) fn each(&self) -> Replies<'_> {
        Replies { outcome: self, ends: ReplyEnds::default(), at: 0 }
    }

    /// Whether any command may or may not have run.
    fn is_in_doubt(&self) -> bool {
        self.end == End::Unknown || each(&self.replies).any(|reply| Marker::of(reply) == Some(Marker::Unknown))
    }
}

/// A cursor over the replies of an [`Outcome`].
pub(crate) struct Replies<'a> {
    outcome: &'a Outcome,
    ends: ReplyEnds,
    at: usize,
}

impl Replies<'_> {
    /// Takes the next `count` replies, and the first marker among them. `None` if some are missing.
    pub(crate) fn take(&mut self, count: u32) -> Option<(Bytes, Option<Bytes>)> {
        let (replies, start, mut marker) = (&self.outcome.replies, self.at, None);
        for _ in 0..count {
            let end = self.ends.next(replies)?;
            let one = std::mem::replace(&mut self.at, end)..end;
            if marker.is_none() && self.outcome.has_error_texts {
                marker = Some(compat::with_marker(replies.slice(one))).filter(|one| Marker::of(one).is_some());
            } else if marker.is_none() && Marker::of(&replies[one.clone()]).is_some() {
                marker = Some(replies.slice(one));
            }
        }
        Some((replies.slice(start..self.at), marker))
    }
}

/// A request that is ready to be sent.
pub(crate) struct ShardCall<'a> {
    pub(crate) node: &'a ProxyNode,
    /// The id of the proxy client.
    pub(crate) client: u64,
    /// The node that gets the request. It is the leader, unless the request is for a follower.
    pub(crate) target: NodeId,
    pub(crate) dialect: Dialect,
    pub(crate) run: Run,
    /// A command may write, so the request needs an id.
    pub(crate) writes: bool,
    /// A command has an effect that the reply table does not record.
    pub(crate) has_unstored_effect: bool,
    pub(crate) patience: &'a Patience,
    /// Set for a blocking command.
    pub(crate) ending: Option<UnblockReceiver>,
    /// The blocking command takes elements.
    pub(crate) pops: bool,
    pub(crate) allowance: Option<&'a ReplyAllowance>,
}

/// What several requests may still receive together. When it is used up, they end with an unknown outcome.
pub(crate) struct ReplyAllowance {
    bytes_left: Cell<usize>,
    pub(crate) claim: RefCell<TransitClaim>,
}

impl ReplyAllowance {
    pub(crate) fn new(node: &ProxyNode, bytes: usize) -> Self {
        Self {
            bytes_left: Cell::new(bytes),
            claim: RefCell::new(TransitClaim::new(&node.stats.memory, Transit::Incoming)),
        }
    }

    pub(crate) fn is_used_up(&self) -> bool {
        self.bytes_left.get() == 0
    }

    fn spend(&self, bytes: usize) {
        let has_room = self.claim.borrow_mut().grow(bytes);
        self.bytes_left.set(if has_room { self.bytes_left.get().saturating_sub(bytes) } else { 0 });
    }
}

impl ShardCall<'_> {
    /// Sends the request, and waits until its outcome is known or the client's patience ends.
    pub(crate) async fn run(self) -> Outcome {
        if self.run.client_context.request.is_for_follower {
            let outcome = timeout(FOLLOWER_ANSWERS_WITHIN, Box::pin(self.run_as(None))).await;
            return outcome.unwrap_or_else(|_| Outcome::without_replies(End::Unknown));
        }
        let (shard, ids) = (self.run.client_context.shard, &self.node.request_ids);
        let has_id = self.writes && self.dialect == Dialect::RequestIds;
        let mut lease = has_id.then(|| ids.lease(shard, self.patience.timeout()));
        self.run_as(lease.as_mut()).await
    }

    /// Like [`Self::run`], with the id of this lease.
    pub(crate) async fn run_as(mut self, mut lease: Option<&mut Lease<'_>>) -> Outcome {
        let request = &mut self.run.client_context.request;
        request.wants_markers = self.dialect >= Dialect::Markers;
        (request.id, request.lifetime_ms) = lease.as_ref().map(|lease| (lease.id, lease.lifetime_ms)).unzip();
        // A leader that was found late must be able to report a blocked command before the client's patience ends.
        let time_left = self.patience.until().saturating_duration_since(Instant::now());
        self.run.wait_ms = millis(self.usual_wait().min(time_left / 2));
        let outcome = self.attempt(lease.as_mut().map(|lease| &mut lease.id)).await;
        match lease.as_ref().filter(|_| outcome.is_in_doubt()) {
            Some(lease) => Box::pin(self.recover(lease.id)).await.unwrap_or(outcome),
            None => outcome,
        }
    }

    /// How long the backend may wait before it answers. A working leader answers well within the client's patience.
    fn usual_wait(&self) -> Duration {
        ANSWERS_WITHIN.min(self.patience.timeout() / 3)
    }

    /// Sends the commands, and collects their replies. Updates `id` when the backend moves the deadline.
    async fn attempt(&self, mut id: Option<&mut RequestId>) -> Outcome {
        let (number, has_error_texts) = (self.run.number, self.dialect == Dialect::ErrorTexts);
        let send = |request: Bytes, wait| control::send_to_backend(&self.node.control, self.target, request, wait);
        let unblocking = unblock(self.ending.clone(), |is_error| {
            drop(send(Request::Unblock { number, is_error }.encode(), NETWORK_ALLOWANCE));
        });
        tokio::pin!(unblocking);
        // Without an id, the old leader's answer is the only way to learn the outcome of a write.
        let may_leave = !self.has_unstored_effect
            && (id.is_some() || !self.writes)
            && !self.run.client_context.request.is_for_follower;
        let mut extra = ALLOWANCE_PER_MIB * u32::try_from(self.run.commands.len() >> 20).unwrap_or(u32::MAX);
        if self.pops {
            self.stop_if_gone().await;
        }
        let mut answering = send(self.run.encode(), self.usual_wait() + NETWORK_ALLOWANCE + extra);
        let (mut pieces, mut is_first, mut is_blocked) = (Vec::new(), true, false);
        loop {
            let answer = tokio::select! {
                biased;
                answer = &mut answering => answer,
                () = &mut unblocking => unreachable!("the loop never returns"),
                () = self.stop_waiting(self.target, may_leave, (!is_blocked).then_some(extra)) => Err(TransportError::Lost),
            };
            let (state, mut content) = match answer {
                Err(TransportError::Unreachable(_)) if is_first => return Outcome::without_replies(End::NotRun("")),
                answer => answer.ok().and_then(Progress::parse).unwrap_or((Progress::Closed, Bytes::new())),
            };
            if let Some(allowance) = self.allowance {
                allowance.spend(content.len());
                if allowance.is_used_up() {
                    return Outcome::without_replies(End::Unknown);
                }
            }
            let is_working = state == Progress::Working || state == Progress::More && has_error_texts;
            // While the command was blocked, the client was waiting for an element, and not for a leader.
            let has_replies = state == Progress::More && !content.is_empty();
            if is_working || is_blocked || has_replies {
                self.patience.restart();
            }
            (is_first, is_blocked, extra) = (false, is_working && self.ending.is_some(), Duration::ZERO);
            match state {
                Progress::Working => {
                    let moved_ms = content.try_get_u64().unwrap_or_default();
                    id.iter_mut().for_each(|id| id.deadline_ms = id.deadline_ms.max(moved_ms));
                }
                Progress::More => pieces.extend_from_slice(&content),
                Progress::Done | Progress::Closed => {
                    let end = if state == Progress::Done { End::Done } else { End::Unknown };
                    return Outcome { replies: joined(pieces, content), end, has_error_texts };
                }
                refusal => return Outcome::without_replies(self.refused(refusal, content)),
            }
            let wait = if is_blocked { BLOCKED_ANSWERS_WITHIN } else { self.usual_wait() };
            if !has_replies {
                self.stop_if_gone().await;
            }
            answering = send(Request::Continue { number, wait_ms: millis(wait) }.encode(), wait + NETWORK_ALLOWANCE);
        }
    }

    /// Never completes if the client of a blocking command is gone: a further message would tell the leader
    /// that the client is still there ([`crate::roll_call`]). The client's connection drops the request when it closes.
    async fn stop_if_gone(&self) {
        if self.ending.is_some() && self.node.clients.is_gone(self.client) {
            std::future::pending::<()>().await;
        }
    }

    /// Handles an answer which says that no command has run.
    fn refused(&self, state: Progress, mut content: Bytes) -> End {
        let (shard, ids) = (self.run.client_context.shard, &self.node.request_ids);
        match state {
            Progress::Gone if self.dialect > Dialect::ErrorTexts => {
                ids.fall_back(shard, self.target, Dialect::ErrorTexts)
            }
            Progress::NoRequestIds => ids.fall_back(shard, self.target, Dialect::Markers),
            Progress::WrongTime => ids.set_clock(shard, content.try_get_u64().unwrap_or_default()),
            Progress::Full => return End::NotRun("ERR max number of clients reached"),
            _ => return End::NotRun(""),
        }
        End::Resend
    }

    /// Asks the leaders of the request's shard, one after the other, until one has closed the request. Returns `None`
    /// if the outcome stays unknown.
    async fn recover(&self, id: RequestId) -> Option<Outcome> {
        // The slots may be on another shard by now, but only this shard knows the request.
        let (shard, control) = (self.run.client_context.shard, &self.node.control);
        let request = Request::Recover { shard, id, wait_ms: millis(self.usual_wait()) }.encode();
        while !self.patience.is_over() {
            if let Some(leader) = control.leader_of(shard) {
                let within = self.usual_wait() + NETWORK_ALLOWANCE;
                let answer = tokio::select! {
                    biased;
                    answer = control::send_to_backend(control, leader, request.clone(), within) => answer.ok(),
                    () = self.stop_waiting(leader, true, Some(Duration::ZERO)) => None,
                };
                match answer.and_then(Progress::parse) {
                    Some((Progress::Done, replies)) => {
                        self.node.request_ids.recovered.fetch_add(1, Ordering::Relaxed);
                        return Some(Outcome { replies, end: End::Recovered, has_error_texts: false });
                    }
                    Some((Progress::Closed, _)) => return None,
                    _ => (),
                }
            }
            self.patience.pause(control.watch_leaders()).await;
        }
        None
    }

    /// Completes when an answer of `leader` is no longer worth waiting for: if `may_leave` is set and another node
    /// leads the shard, or if `grace` has passed since the end of the client's patience.
    async fn stop_waiting(&self, leader: NodeId, may_leave: bool, grace: Option<Duration>) {
        sleep(WATCH_LEADER_AFTER).await;
        let (control, shard) = (&self.node.control, self.run.client_context.shard);
        let mut leaders = control.watch_leaders();
        loop {
            let until = grace.map(|grace| self.patience.until() + grace);
            let is_replaced = may_leave && control.leader_of(shard).is_some_and(|now| now != leader);
            if is_replaced || until.is_some_and(|until| Instant::now() >= until) {
                return;
            }
            let now = Instant::now();
            let check_at = until.map_or(now + BLOCKED_ANSWERS_WITHIN, |until| until.min(now + CHECK_EVERY));
            tokio::select! {
                Ok(()) = leaders.changed() => (),
                () = sleep_until(check_at) => (),
            }
        }
    }
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).expect("a backend waits for seconds")
}

/// Appends the last piece of an answer to the earlier ones. Copies nothing if there are none.
fn joined(mut pieces: Vec<u8>, last: Bytes) -> Bytes {
    if pieces.is_empty() {
        return last;
    }
    pieces.extend_from_slice(&last);
    // The spare capacity would count against an rlimit for as long as the replies wait for the client.
    Bytes::from(pieces.into_boxed_slice())
}

/// Waits for the reason of a CLIENT UNBLOCK, and then sends it to the backend repeatedly. Never returns.
async fn unblock(ending: Option<UnblockReceiver>, tell: impl Fn(bool)) {
    let reason = match ending {
        Some(mut ending) => ending.wait_for(Option::is_some).await.ok().and_then(|reason| *reason),
        None => None,
    };
    let Some(reason) = reason else { return std::future::pending().await };
    loop {
        tell(reason != UnblockReason::Timeout);
        sleep(UNBLOCK_AGAIN_AFTER).await;
    }
}
