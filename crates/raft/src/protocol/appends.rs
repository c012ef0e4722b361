//! Sends openraft's append requests to one follower and returns the answers in order. It also delays appends without
//! entries, so that fewer are sent.
//!
//! openraft notifies a follower of every commit at once. If there is no entry to send, it sends a request without
//! entries: a *commit notice*. A notice costs as much as an entry: a message, an answer and several wake-ups on both
//! sides. Under load the next entry follows almost immediately and can carry the commit index. So this module holds a
//! notice back until the next entry, for at most [`NOTICE_DELAY`]. It also waits until earlier requests are answered. A
//! notice is sent at once if a client needs it (commits.rs).
//!
//! Invariant: an answer proves only that its own request arrived. But openraft matches answers and requests by their
//! last log id, and a notice that follows an append ends at the same one. So that no lease can rest on a notice that has
//! never arrived, this module drops the answer to the append, and returns only the answer to the notice, which confirms
//! the same entries.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::stream::{FuturesOrdered, Stream, StreamExt};
use openraft::AsyncRuntime;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::time::{Instant, Sleep};

use crate::bindings::log::LogState;
use crate::bindings::runtime::SeededRuntime;
use crate::bindings::types::{RaftLogId, Types};
use crate::protocol::commits::FollowerCommit;

/// The most unanswered appends to one follower. Each carries at most 1 MiB of entries, or one larger entry.
const IN_FLIGHT_MAX: usize = 16;

/// How long a commit notice (an append without entries) is held back, in case an entry follows that can carry the
/// commit index. A follower on which no client reads applies the last committed entries that much later.
const NOTICE_DELAY: Duration = Duration::from_millis(10);

/// The result of one request, in the form that openraft expects.
pub(crate) type Answer = Result<AppendResult<Types>, RPCError<Types>>;

/// A stream that sends the append requests of `input` to one follower, and yields their answers in order. It ends after
/// the first answer that is not a success; openraft then starts another stream at the follower's real position.
pub(crate) struct Appends<Input, Send, Sending: Future> {
    requests: Requests<Input>,
    send: Send,
    sending: FuturesOrdered<Sending>,
    /// The last log id of each unanswered request.
    lasts: VecDeque<Option<RaftLogId>>,
    ended: bool,
}

impl<Input, Send, Sending> Appends<Input, Send, Sending>
where
    Input: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
    Send: FnMut(&AppendEntriesRequest<Types>) -> Sending + Unpin,
    Sending: Future<Output = Answer>,
{
    /// Creates the stream. `send` must start sending a request as soon as it is called. `log` is the log from which
    /// openraft takes the entries.
    pub(crate) fn new(input: Input, log: Arc<LogState>, commit: Arc<FollowerCommit>, send: Send) -> Self {
        let requests = Requests {
            input,
            log,
            commit,
            sent: None,
            sent_commit: 0,
            is_waiting: false,
            delay: None,
            is_delaying: false,
        };
        Self { requests, send, sending: FuturesOrdered::new(), lasts: VecDeque::new(), ended: false }
    }

    fn send_ready(&mut self, context: &mut Context<'_>) {
        while !self.ended && self.lasts.len() < IN_FLIGHT_MAX {
            match self.requests.poll_next(context, self.lasts.is_empty()) {
                Poll::Ready(Some(request)) => {
                    self.lasts.push_back(request.last_log_id());
                    self.sending.push_back((self.send)(&request));
                }
                Poll::Ready(None) => self.ended = true,
                Poll::Pending => return,
            }
        }
    }
}

impl<Input, Send, Sending> Stream for Appends<Input, Send, Sending>
where
    Input: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
    Send: FnMut(&AppendEntriesRequest<Types>) -> Sending + Unpin,
    Sending: Future<Output = Answer>,
{
    type Item = Answer;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Answer>> {
        let this = self.get_mut();
        loop {
            this.send_ready(context);
            let Some(answer) = ready!(this.sending.poll_next_unpin(context)) else {
                // No request is in flight. `input` wakes this task when it has the next request.
                return if this.ended { Poll::Ready(None) } else { Poll::Pending };
            };
            let answered = this.lasts.pop_front().expect("every request that is being sent has its last log id here");
            match &answer {
                Ok(Ok(matched)) if *matched == answered && this.lasts.front() == Some(&answered) => {}
                Ok(Ok(_)) => return Poll::Ready(Some(answer)),
                _ => {
                    this.ended = true;
                    this.sending.clear();
                    this.lasts.clear();
                    return Poll::Ready(Some(answer));
                }
            }
        }
    }
}

/// The stream of openraft's requests. It delays the requests that have no entries.
struct Requests<Input> {
    input: Input,
    log: Arc<LogState>,
    commit: Arc<FollowerCommit>,
    /// The last log id of the most recently sent request. `sent_commit` is the commit index in that request.
    sent: Option<RaftLogId>,
    sent_commit: u64,
    /// `input` had no request when it was last polled, so it will wake this task when it has one.
    is_waiting: bool,
    /// The timer for [`NOTICE_DELAY`]; `is_delaying` says whether it is running. The timer is reused for all commit
    /// notices, because resetting a timer costs much less than creating one.
    delay: Option<Pin<Box<Sleep>>>,
    is_delaying: bool,
}

impl<Input> Requests<Input>
where
    Input: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
{
    /// Polls for the next request to send, and holds back commit notices. `idle` is true if no request is in flight.
    fn poll_next(&mut self, context: &mut Context<'_>, idle: bool) -> Poll<Option<AppendEntriesRequest<Types>>> {
        // If `input` woke this task although the log has no new entry, its next request only carries the commit index:
        // it is a commit notice.
        let is_notice = self.is_waiting && !self.has_entries();
        if is_notice && !self.commit.poll_wants_more(context, self.sent_commit) && !self.is_delay_over(context, idle) {
            return Poll::Pending;
        }
        self.is_delaying = false;
        let next = self.input.poll_next_unpin(context);
        self.is_waiting = next.is_pending();
        if let Poll::Ready(Some(request)) = &next {
            self.sent = request.last_log_id();
            self.sent_commit = request.leader_commit.map_or(0, |commit| commit.index());
        }
        next
    }

    fn has_entries(&self) -> bool {
        self.log.last().map(|last| last.index) > self.sent.map(|sent| sent.index())
    }

    fn is_delay_over(&mut self, context: &mut Context<'_>, idle: bool) -> bool {
        let delay = self.delay.get_or_insert_with(|| Box::pin(SeededRuntime::sleep(NOTICE_DELAY)));
        if !std::mem::replace(&mut self.is_delaying, true) {
            delay.as_mut().reset(Instant::now() + NOTICE_DELAY);
        }
        // While a request is in flight, the timer need not be polled: the answer wakes this task.
        idle && delay.as_mut().poll(context).is_ready()
    }
}

#[cfg(test)]
mod tests;
