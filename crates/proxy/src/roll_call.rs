//! Asks a proxy whether its blocked client is still connected, for the roll call of a shard (`shard/roll_call.rs`).
//!
//! A backend cannot send requests to a proxy, but the proxy of a blocked client always polls. So the backend answers
//! the poll early. The proxy then checks the client's socket, and polls again only if it is open. That poll is the
//! answer.

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// The question to the proxy of one backend connection.
#[derive(Default)]
pub struct RollCall {
    state: Mutex<State>,
    asked: Notify,
}

#[derive(Default)]
enum State {
    /// No request is running, so no poll will come.
    #[default]
    Closed,
    Open,
    /// The question waits for a poll.
    Asked(oneshot::Sender<()>),
    /// A poll was answered early.
    Sent(oneshot::Sender<()>),
}

impl RollCall {
    /// Sends on `present` when the proxy has confirmed its client. Drops it if the request or the connection ends
    /// first.
    pub fn ask(&self, present: oneshot::Sender<()>) {
        let mut state = self.state.lock();
        if !matches!(*state, State::Closed) {
            *state = State::Asked(present);
            self.asked.notify_one();
        }
    }

    /// Records that the proxy has sent a request, or has polled for its replies.
    pub(crate) fn record_poll(&self) {
        let mut state = self.state.lock();
        match std::mem::replace(&mut *state, State::Open) {
            State::Sent(present) => present.send(()).unwrap_or_default(),
            // The proxy may have sent this poll before the question was asked.
            asked @ State::Asked(_) => *state = asked,
            State::Closed | State::Open => (),
        }
    }

    /// Waits for a question. The caller must then answer the poll.
    pub(crate) async fn until_asked(&self) {
        while !self.take_question() {
            self.asked.notified().await;
        }
    }

    fn take_question(&self) -> bool {
        let mut state = self.state.lock();
        let is_asked = matches!(*state, State::Asked(_));
        *state = match std::mem::take(&mut *state) {
            State::Asked(present) => State::Sent(present),
            other => other,
        };
        is_asked
    }

    /// Records that the request has ended.
    pub(crate) fn close(&self) {
        *self.state.lock() = State::Closed;
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    #[test]
    fn only_a_poll_that_follows_the_question_answers_it() {
        let roll_call = RollCall::default();
        let ask = || {
            let (present, answer) = oneshot::channel();
            roll_call.ask(present);
            answer
        };
        assert_eq!(ask().try_recv(), Err(TryRecvError::Closed));
        roll_call.record_poll();
        let mut answer = ask();
        roll_call.record_poll();
        assert_eq!(answer.try_recv(), Err(TryRecvError::Empty));
        assert!(roll_call.take_question());
        roll_call.record_poll();
        assert_eq!(answer.try_recv(), Ok(()));
        let mut answer = ask();
        roll_call.close();
        assert_eq!(answer.try_recv(), Err(TryRecvError::Closed));
    }
}
