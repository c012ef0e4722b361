//! A flush waits until other nodes have the messages that were published here before it.
//!
//! The messages of a proxy client leave from several nodes: PUBLISH from the client's node, and those of a script from
//! its master. A flush between the two keeps them in order.
//!
//! A [`Flush`] follows the messages through the outboxes. Each receiver that lacks some of them keeps a clone, and the
//! wait ends when the last clone is dropped.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

/// The longest wait of a flush. No flush waits for a receiver that is further behind than this.
pub(crate) const FLUSH_WITHIN: Duration = Duration::from_secs(1);

/// Keeps some flushes waiting until all its clones are dropped.
#[derive(Clone)]
pub(crate) struct Flush {
    _waiters: Arc<[oneshot::Sender<()>]>,
}

impl Flush {
    /// `None` if there are no waiters.
    pub(super) fn of(waiters: Vec<oneshot::Sender<()>>) -> Option<Self> {
        (!waiters.is_empty()).then(|| Self { _waiters: waiters.into() })
    }
}

/// The flushes that wait for one receiver. A position counts the messages for that receiver.
#[derive(Default)]
pub(crate) struct PendingFlushes {
    /// The receiver has all messages before this position.
    confirmed: u64,
    /// Each flush with the position that it waits for, and when it began.
    waiting: VecDeque<(u64, Instant, Flush)>,
}

impl PendingFlushes {
    /// Keeps a flush waiting until `position` is confirmed, unless the receiver is already too far behind.
    pub(crate) fn add(&mut self, flush: &Flush, position: u64, now: Instant) {
        let is_lagging = self.waiting.front().is_some_and(|(_, since, _)| now >= *since + FLUSH_WITHIN);
        if position > self.confirmed && !is_lagging {
            self.waiting.push_back((position, now, flush.clone()));
        }
    }

    /// Records that the receiver has the messages before `position`, or will never get them.
    pub(crate) fn confirm(&mut self, position: u64) {
        self.confirmed = self.confirmed.max(position);
        while self.waiting.pop_front_if(|(awaited, ..)| *awaited <= position).is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use oneshot::error::TryRecvError;

    use super::*;

    /// Begins a flush, and returns a function that says whether it still waits.
    fn begin(receiver: &mut PendingFlushes, position: u64, now: Instant) -> impl FnMut() -> bool + use<> {
        let (waiter, mut ended) = oneshot::channel();
        receiver.add(&Flush::of(vec![waiter]).unwrap(), position, now);
        move || ended.try_recv() == Err(TryRecvError::Empty)
    }

    #[test]
    fn a_flush_waits_for_the_earlier_messages_of_a_receiver_that_keeps_up() {
        let mut receiver = PendingFlushes::default();
        let now = Instant::now();
        let mut first = begin(&mut receiver, 2, now);
        let mut second = begin(&mut receiver, 5, now);
        receiver.confirm(4);
        assert_eq!((first(), second()), (false, true));
        assert!(!begin(&mut receiver, 4, now)(), "the receiver has these messages");
        assert!(!begin(&mut receiver, 6, now + FLUSH_WITHIN)(), "the receiver is too far behind");
        receiver.confirm(5);
        assert!(!second());
        assert!(begin(&mut receiver, 6, now + FLUSH_WITHIN)(), "it has caught up");
    }
}
