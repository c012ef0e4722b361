//! Keeps the recent log for a member that lacks it, so that the member catches up without a snapshot.
//!
//! A snapshot covers the log up to its index. But the leader purges an entry that some member lacks only when the entry
//! is older than the retention time, or the log from there on exceeds the retention size. The log is tracked in at most
//! a few hundred *spans*, which expire as a whole.

use std::collections::VecDeque;
use std::time::Duration;

use crate::bindings::runtime::LocalInstant;

/// A span covers about this fraction of the retention time or size.
const SPANS: u32 = 128;

/// Consecutive applied entries.
struct Span {
    last_index: u64,
    /// How many bytes of entries were applied before the first one.
    start_bytes: u64,
    first_applied: LocalInstant,
    last_applied: LocalInstant,
}

/// The age and the size of a replica's recent log.
pub(crate) struct Retention {
    time: Duration,
    spans: VecDeque<Span>,
    /// The last applied index, and the bytes of all entries that were applied since the start.
    applied: (u64, u64),
    expired_index: u64,
}

impl Retention {
    pub(crate) fn new(time: Duration) -> Self {
        Self { time, spans: VecDeque::new(), applied: (0, 0), expired_index: 0 }
    }

    /// Records the progress of apply. Returns the index up to which no entry is kept for another member.
    pub(crate) fn advance(&mut self, (index, bytes): (u64, u64), bytes_max: u64, now: LocalInstant) -> u64 {
        let (previous_index, start_bytes) = std::mem::replace(&mut self.applied, (index, bytes));
        let has_room = |span: &&mut Span| {
            now - span.first_applied < self.time / SPANS && bytes - span.start_bytes < bytes_max / u64::from(SPANS)
        };
        match self.spans.back_mut().filter(has_room) {
            _ if index == previous_index => (),
            Some(span) => (span.last_index, span.last_applied) = (index, now),
            None => {
                self.spans.push_back(Span { last_index: index, start_bytes, first_applied: now, last_applied: now })
            }
        }
        let is_expired = |span: &mut Span| now - span.last_applied >= self.time || bytes - span.start_bytes > bytes_max;
        while let Some(span) = self.spans.pop_front_if(is_expired) {
            self.expired_index = span.last_index;
        }
        self.expired_index
    }
}

#[cfg(test)]
mod tests {
    use openraft::Instant as _;

    use super::*;

    /// Applies one entry of 100 bytes in each ms. Returns how many entries are kept at the end, and the most spans.
    fn kept(time: Duration, bytes_max: u64) -> (u64, usize) {
        let (start, mut retention) = (LocalInstant::now(), Retention::new(time));
        (1..=100_000).fold((0, 0), |(_, spans), index| {
            let expired = retention.advance((index, 100 * index), bytes_max, start + Duration::from_millis(index));
            (index - expired, retention.spans.len().max(spans))
        })
    }

    #[test]
    fn the_log_is_kept_within_its_time_and_size() {
        let (entries, spans) = kept(Duration::from_secs(60), u64::MAX);
        assert!((60_000..61_000).contains(&entries) && spans <= 130, "{entries} entries, {spans} spans");
        let (entries, spans) = kept(Duration::from_secs(60), 1_000_000);
        assert!((9_900..=10_000).contains(&entries) && spans <= 135, "{entries} entries, {spans} spans");
        assert_eq!(kept(Duration::ZERO, u64::MAX), (0, 0));
    }
}
