//! Reports a shard's changes to its `ChangeObserver` and its change streams ([`crate::changes`]).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use keyspace::{Event, EventClasses};
use tokio::time::{Instant, timeout_at};

use super::data_access::LOCK_WAIT;
use super::{ChangeOutputs, ServingState, Shard};
use crate::changes::packed::{pack_events, pack_keys};
use crate::changes::stream::{Buffer, ChangeStream, StreamBatch, StreamCursor, StreamKind};
use crate::changes::{ChangeObserver, Gate, Interest, KeyStep, Report};
use crate::pubsub::subscribers::NodeSubscribers;

impl Shard {
    /// Registers the observer that changes are reported to. Call it before clients are served; a later call does not
    /// replace the observer. `is_home` means that the replica is visible to this node's clients even while it does not
    /// lead.
    pub fn report_to(&self, observer: &Arc<dyn ChangeObserver>, is_home: bool) {
        let is_new = self.changes.observed.observer.set(Arc::clone(observer)).is_ok();
        if self.changes.observed.is_home.swap(is_home, Ordering::Relaxed) != is_home || is_new {
            self.renew_interest();
        }
    }

    /// Asks the observer again which keyspace events it needs, and tells the keyspace. Call it when the answer may have
    /// changed. Apply asks before each batch of entries, but reads between batches need the answer too, to report their
    /// key misses.
    pub fn renew_interest(&self) {
        // Set the flag BEFORE looking at the apply thread, which checks the flag after its work. So does the sealer.
        self.data.renews_interest.store(true, Ordering::Release);
        let data = self.data.try_write_for(if self.applied.progress.is_working() { Duration::ZERO } else { LOCK_WAIT });
        if let Some(mut data) = data
            && self.data.renews_interest.swap(false, Ordering::AcqRel)
        {
            data.report_events(self.interest().events);
        }
    }

    fn is_shown(&self) -> bool {
        self.changes.observed.is_home.load(Ordering::Relaxed) || self.role.serving_state() == ServingState::Leading
    }

    /// The kinds of changes that the observer and the change streams currently need. The observer needs none while
    /// this replica is hidden from clients.
    pub(crate) fn interest(&self) -> Interest {
        let Some(observer) = self.changes.observed.observer.get() else { return Interest::default() };
        let mut interest = if self.is_shown() { observer.interest() } else { Interest::default() };
        if self.changes.stream(StreamKind::Events).is_on() {
            (interest.events, interest.entries) = (observer.enabled_events(), true);
        }
        interest.keys |= self.changes.stream(StreamKind::Keys).is_on();
        interest
    }

    /// Passes a report of apply to the change streams and to the observer. Returns the `Gate` that the commands' replies
    /// must wait for, if any.
    pub(crate) fn report(&self, report: Report) -> Option<Gate> {
        if self.changes.observed.streams.iter().any(ChangeStream::is_on) {
            self.changes.stream(StreamKind::Events).record(|buffer| add_events(buffer, &report));
            self.changes.stream(StreamKind::Keys).record(|buffer| buffer.add(pack_keys(&report.steps)));
            self.changes.observed.streams.iter().for_each(ChangeStream::maybe_stop);
            // A hidden replica has collected the changes only for its streams.
            self.is_shown().then_some(())?;
        }
        let is_news =
            report.events.len() + report.steps.len() + report.script_calls.len() > 0 || report.are_events_lost;
        self.changes.observed.observer.get().filter(|_| is_news)?.observe(report)
    }

    /// Reads a change stream from `cursor` on, and waits for news until `until`. A reader without a cursor starts at the
    /// end. Returns `None` if the stream is off, or this replica is behind the reader.
    pub async fn read_stream(
        &self,
        kind: StreamKind,
        cursor: Option<StreamCursor>,
        until: Instant,
    ) -> Option<StreamBatch> {
        let mut grown = self.changes.stream(kind).watch();
        loop {
            // Read the index BEFORE the stream: apply reports the changes of an entry before it publishes the index.
            let batch = self.changes.stream(kind).read(cursor, self.applied.index())?;
            if !batch.is_continued || !batch.changes.is_empty() || Instant::now() >= until {
                return Some(batch);
            }
            drop(timeout_at(until, grown.changed()).await);
        }
    }
}

impl ChangeOutputs {
    /// Sets the Pub/Sub subscriber counts and the command names that scripts see while this replica leads. Call it before
    /// clients are served; only the first call has an effect.
    pub fn show_to_scripts(&self, subscribers: &Arc<NodeSubscribers>, renames: &Arc<commands::Renames>) {
        self.observed.renames.get_or_init(|| Arc::clone(renames));
        self.observed.subscribers.get_or_init(|| Arc::clone(subscribers));
    }

    /// Reports that any key may have changed.
    pub(crate) fn report_all_changed(&self) {
        let steps = vec![KeyStep::AllChanged];
        self.stream(StreamKind::Keys).record(|buffer| buffer.add(pack_keys(&steps)));
        if let Some(observer) = self.observed.observer.get() {
            // Ignore the returned `Gate`, because there are no replies to delay.
            let _ = observer.observe(Report { steps, ..Report::default() });
        }
    }

    fn stream(&self, kind: StreamKind) -> &ChangeStream {
        &self.observed.streams[kind as usize]
    }

    /// Starts a change stream, or renews its lease. `seed` is a random number.
    pub fn renew_stream(&self, kind: StreamKind, seed: u64) {
        self.stream(kind).renew(seed, Instant::now());
    }

    /// The cursor from which a reader gets the changes that are at most this old; `None` if there are none.
    pub fn rewind_stream(&self, kind: StreamKind, age: Duration) -> Option<StreamCursor> {
        self.stream(kind).rewind(age)
    }

    /// Whether the change stream of events is on.
    pub fn streams_events(&self) -> bool {
        self.stream(StreamKind::Events).is_on()
    }

    /// Adds the key misses of reads outside the log to the change stream of events.
    pub fn stream_misses(&self, misses: &[Event], classes: EventClasses) {
        self.stream(StreamKind::Events).record(|buffer| buffer.add(pack_events(misses, classes)));
    }
}

/// Adds the events of each entry of a report. Entries that began before the stream was on are left out.
fn add_events(buffer: &mut Buffer, report: &Report) {
    for (at, &(index, start)) in report.entries.iter().enumerate() {
        let end = report.entries.get(at + 1).map_or(report.events.len(), |&(_, next)| next);
        buffer.add_entry(index, pack_events(&report.events[start..end], report.classes));
    }
    if let Some(&(last, _)) = report.entries.last().filter(|_| report.are_events_lost) {
        buffer.lose(last);
    }
}
