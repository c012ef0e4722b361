//! Tracks whether this node has Pub/Sub subscribers, and whether the other nodes know that.
//!
//! A publishing node long-polls every other node to ask whether that node wants Pub/Sub messages (streams.rs). Each
//! poll says whether the publisher currently sends its messages there. The polled node answers when the publisher has
//! to start or stop sending:
//!
//! - If the poll says "I send everything", the node answers after its last subscriber has gone.
//! - If the poll says "I send nothing", the node answers when its first subscriber arrives.
//!
//! So a publisher is known to send its messages here if its last poll said "I send everything" and this node has not
//! told it to stop. SUBSCRIBE is acknowledged once that is true of all polling nodes. A node that does not poll either
//! publishes nothing or has no connection to this node. Such a node will start by sending all messages.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use raft::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// A long poll is answered after this time at the latest, so that each side notices when the other side has gone.
pub(crate) const ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// How long a publishing node may take to confirm that it sends all its messages here. After that, its stream counts as
/// broken.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(1);

/// After the last subscriber has gone, this node keeps receiving all messages for this long, because another subscriber
/// often comes soon.
const LINGER: Duration = Duration::from_secs(1);

/// This node's interest in the Pub/Sub messages of other nodes: the number of subscribers, and what each polling node
/// sends.
#[derive(Debug, Default)]
pub struct SubscriberInterest {
    state: Mutex<Interest>,
    /// Notified of each change of the state.
    changes: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct Interest {
    /// How many clients have subscriptions.
    clients: usize,
    /// When the last subscriber left.
    quiet_since: Option<Instant>,
    /// The publishing nodes that long-poll this node.
    publishers: BTreeMap<NodeId, Publisher>,
    /// The number of polls received so far. It gives each poll a unique number.
    questions: u64,
}

#[derive(Debug)]
struct Publisher {
    sends_all: bool,
    /// The id of the publishing node's unanswered long poll; `None` from our answer until its next poll.
    question: Option<u64>,
    answered_at: Instant,
}

impl Interest {
    /// Whether this node wants the Pub/Sub messages of other nodes. If it wants them only because of `LINGER`, the
    /// second value says when that period ends.
    fn wants(&self, now: Instant) -> (bool, Option<Instant>) {
        let until = self.quiet_since.map(|since| since + LINGER).filter(|&until| self.clients == 0 && now < until);
        (self.clients > 0 || until.is_some(), until)
    }

    fn receives_all(&self, now: Instant) -> bool {
        let has_gone = |asker: &Publisher| asker.question.is_none() && now >= asker.answered_at + CONFIRMED_WITHIN;
        self.publishers.values().all(|asker| asker.sends_all || has_gone(asker))
    }
}

impl SubscriberInterest {
    /// Records that a client has made its first subscription.
    pub fn begin(&self) {
        self.state.lock().clients += 1;
        self.changes.send_replace(());
    }

    /// Records that a client has ended its last subscription.
    pub fn end(&self) {
        let mut state = self.state.lock();
        state.clients -= 1;
        if state.clients == 0 {
            state.quiet_since = Some(Instant::now());
        }
        drop(state);
        self.changes.send_replace(());
    }

    /// How many clients have subscriptions.
    pub fn clients(&self) -> usize {
        self.state.lock().clients
    }

    /// Whether all other nodes send all of their Pub/Sub messages here.
    pub fn receives_all(&self) -> bool {
        self.state.lock().receives_all(Instant::now())
    }

    /// Waits until all other nodes send all of their Pub/Sub messages here. A node that does not confirm this in time
    /// is treated as disconnected.
    pub async fn until_all_nodes_send(&self) {
        let mut changes = self.changes.subscribe();
        let until = Instant::now() + CONFIRMED_WITHIN;
        while !self.receives_all() {
            if timeout_at(until, changes.changed()).await.is_err() {
                let mut state = self.state.lock();
                state.publishers.retain(|node, asker| {
                    if !asker.sends_all {
                        tracing::warn!(%node, "the node has not confirmed that it sends its Pub/Sub messages");
                    }
                    asker.sends_all
                });
                return;
            }
        }
    }

    /// Records that `from` is about to poll, so that SUBSCRIBE waits for it.
    pub(crate) fn expect(&self, from: NodeId) {
        let publisher = Publisher { sends_all: false, question: None, answered_at: Instant::now() };
        self.state.lock().publishers.insert(from, publisher);
    }

    /// Answers a long poll: returns whether `from` should send all Pub/Sub messages here. Waits until the answer
    /// differs from `sends_all`, or for [`ANSWERED_WITHIN`]. If the future is dropped earlier, `from` counts as
    /// disconnected.
    pub(crate) async fn answer(&self, from: NodeId, sends_all: bool) -> bool {
        let mut changes = self.changes.subscribe();
        let question = PendingPoll::new(self, from, sends_all);
        let until = Instant::now() + ANSWERED_WITHIN;
        loop {
            let now = Instant::now();
            let (wants, may_end_at) = self.state.lock().wants(now);
            if wants != sends_all || now >= until {
                question.answered(wants, now);
                return wants;
            }
            // Whatever ends the wait, the loop checks the state again.
            drop(timeout_at(may_end_at.map_or(until, |end| end.min(until)), changes.changed()).await);
        }
    }
}

/// A long poll of another node that is not answered yet.
struct PendingPoll<'a> {
    interest: &'a SubscriberInterest,
    from: NodeId,
    number: u64,
}

impl<'a> PendingPoll<'a> {
    fn new(interest: &'a SubscriberInterest, from: NodeId, sends_all: bool) -> Self {
        let mut state = interest.state.lock();
        state.questions += 1;
        let number = state.questions;
        state.publishers.insert(from, Publisher { sends_all, question: Some(number), answered_at: Instant::now() });
        drop(state);
        interest.changes.send_replace(());
        Self { interest, from, number }
    }

    fn answered(&self, wants: bool, now: Instant) {
        let mut state = self.interest.state.lock();
        if let Some(asker) = state.publishers.get_mut(&self.from).filter(|asker| asker.question == Some(self.number)) {
            *asker = Publisher { sends_all: asker.sends_all && wants, question: None, answered_at: now };
        }
    }
}

impl Drop for PendingPoll<'_> {
    fn drop(&mut self) {
        let mut state = self.interest.state.lock();
        let is_open = state.publishers.get(&self.from).is_some_and(|asker| asker.question == Some(self.number));
        if is_open {
            state.publishers.remove(&self.from);
        }
        drop(state);
        if is_open {
            self.interest.changes.send_replace(());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    const NODE: NodeId = NodeId([1; 20]);

    fn poll<T>(future: std::pin::Pin<&mut impl Future<Output = T>>) -> Option<T> {
        match future.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(done) => Some(done),
            Poll::Pending => None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_is_told_when_something_changes() {
        let interest = SubscriberInterest::default();
        assert!(!interest.answer(NODE, true).await, "nobody listens");
        let mut question = pin!(interest.answer(NODE, false));
        assert_eq!(poll(question.as_mut()), None);
        interest.begin();
        assert!(!interest.receives_all());
        assert_eq!(poll(question.as_mut()), Some(true));
        let mut all_are_heard = pin!(interest.until_all_nodes_send());
        assert_eq!(poll(all_are_heard.as_mut()), None, "it has not confirmed it");
        {
            let mut confirmed = pin!(interest.answer(NODE, true));
            assert_eq!(poll(confirmed.as_mut()), None);
            assert!(interest.receives_all());
            assert_eq!(poll(all_are_heard.as_mut()), Some(()));
            interest.end();
            assert_eq!(poll(confirmed.as_mut()), None, "another one may come soon");
            tokio::time::advance(LINGER).await;
            assert_eq!(poll(confirmed.as_mut()), Some(false));
        }
        interest.begin();
        assert!(!interest.receives_all(), "it was told to stop");
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_says_nothing_is_not_waited_for() {
        let interest = SubscriberInterest::default();
        assert!(!interest.answer(NODE, true).await);
        interest.begin();
        let start = Instant::now();
        interest.until_all_nodes_send().await;
        assert!(start.elapsed() >= CONFIRMED_WITHIN);
        assert!(interest.receives_all());
        // SUBSCRIBE also does not wait for a node whose connection has broken.
        {
            let mut question = pin!(interest.answer(NODE, false));
            // The node gets its answer at once, and does not ask again.
            assert_eq!(poll(question.as_mut()), Some(true));
        }
        assert!(!interest.receives_all());
        tokio::time::advance(CONFIRMED_WITHIN).await;
        assert!(interest.receives_all());
    }
}
