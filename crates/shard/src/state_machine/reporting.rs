//! Collects the changes that apply reports to the shard's observer ([`crate::changes`]).

use commands::{Handler, Spec};
use keyspace::{Context, Effects, Event, EventClass};
use raft::Clock;
use resp::Arguments;

use super::Turn;
use crate::batch::outcome::ReadNotice;
use crate::changes::{Interest, KeyStep, Report, missed_events};
use crate::scripts::call_log::LoggedCall;

/// The most key changes and reads (`KeyStep`) in a report. With more, the report says instead that all keys have
/// changed.
const STEPS_MAX: usize = 100_000;
/// The most bytes of events in a report.
const EVENTS_BYTES_MAX: usize = 64 << 20;

/// The report of changes that apply is collecting during the current [`Turn`].
#[derive(Default)]
pub(super) struct Reporting {
    interest: Interest,
    report: Report,
    events_bytes: usize,
}

/// A position in the report, to which it can be rolled back.
#[derive(Clone, Copy)]
pub(super) struct ReportMark {
    events: usize,
    steps: usize,
    script_calls: usize,
}

impl Reporting {
    /// Records that the next events belong to the log entry at `index`.
    pub(super) fn begin_entry(&mut self, index: u64) {
        if self.interest.entries {
            self.report.entries.push((index, self.report.events.len()));
        }
    }

    /// Adds the effects of a command. `by` is its client, if the client is on this node.
    pub(super) fn take(&mut self, effects: &mut Effects, by: Option<u64>) {
        // A key miss is reported only on the node of the reading client, even if the read is part of an entry.
        let is_here = |event: &Event| by.is_some() || event.class != EventClass::KeyMiss;
        effects.events.drain(..).filter(is_here).for_each(|event| self.add_event(event));
        if self.interest.keys {
            for touched in &effects.touched {
                self.add(KeyStep::Changed { key: touched.key.clone(), by });
            }
            if effects.swapped || !effects.flushed.is_empty() {
                self.add(KeyStep::AllChanged);
            }
        }
    }

    fn add_event(&mut self, event: Event) {
        self.events_bytes += event.bytes();
        if self.events_bytes > EVENTS_BYTES_MAX {
            self.report.are_events_lost = true;
        } else {
            self.report.events.push(event);
        }
    }

    /// Adds a key change or read to the report, unless it only repeats the last one.
    fn add(&mut self, step: KeyStep) {
        if self.report.steps.len() >= STEPS_MAX {
            self.report.steps = vec![KeyStep::AllChanged];
        }
        if self.report.steps.last() != Some(&step) {
            self.report.steps.push(step);
        }
    }

    /// Records a read that evaluation has run for this client.
    pub(super) fn add_read(&mut self, read: ReadNotice, client: Option<u64>) {
        match (read, client) {
            (ReadNotice::Missed(event), _) => self.add_event(event),
            (ReadNotice::Tracked(key), Some(client)) if self.interest.keys => self.add(KeyStep::Read { key, client }),
            (ReadNotice::Tracked(_), _) => (),
        }
    }

    /// Records a command that a script calls.
    pub(super) fn script_call(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        database: u8,
        clock: &impl Clock,
    ) {
        if self.interest.script_calls {
            self.report.time_us = clock.wall_us();
            self.report.script_calls.push(&LoggedCall { spec, arguments, database, nanoseconds: None, error: b"" });
        }
    }

    /// Records that any key may have changed.
    pub(super) fn all_changed(&mut self) {
        if self.interest.keys {
            self.add(KeyStep::AllChanged);
        }
    }

    pub(super) fn mark(&self) -> ReportMark {
        let Report { events, steps, script_calls, .. } = &self.report;
        ReportMark { events: events.len(), steps: steps.len(), script_calls: script_calls.len() }
    }

    /// Drops what was collected since `mark`, because those changes were undone.
    pub(super) fn roll_back(&mut self, mark: ReportMark) {
        self.report.events.truncate(mark.events);
        self.report.steps.truncate(mark.steps);
        self.report.script_calls.truncate(mark.script_calls);
    }

    /// Drops the events of the generic class, such as `del`, that were collected since `mark`.
    pub(super) fn drop_generic_events(&mut self, mark: ReportMark) {
        self.report.events.extract_if(mark.events.., |event| event.class == EventClass::Generic).for_each(drop);
    }

    /// Takes the collected report.
    pub(super) fn finish(&mut self) -> Report {
        self.events_bytes = 0;
        Report { classes: self.interest.events, ..std::mem::take(&mut self.report) }
    }
}

impl Turn<'_> {
    /// Asks the observer again which changes to collect. Called at the start of a [`Turn`] and whenever readers have
    /// had the lock, because one of them may be the first client with CLIENT TRACKING.
    pub(super) fn renew_interest(&mut self) {
        self.reporting.interest = self.shard.interest();
        let Interest { events, keys, .. } = self.reporting.interest;
        let has_feed = self.data.feed.is_some();
        self.data
            .track_changes(keys || has_feed || self.shard.blocked.is_any() || self.shard.blocked.key_waiters.is_any());
        self.data.report_events(events);
    }

    /// Reports what a command's `Effects` do not show: its key misses, the keys that it read under CLIENT TRACKING, and
    /// a flush even of empty databases. Call it after `handle_effects`.
    pub(super) fn record_uses(&mut self, spec: &Spec, arguments: Arguments<'_>, context: &Context) {
        if context.misses.get() > 0 {
            // Only an unlogged (piggybacked) read leaves its key misses here. The misses of other commands are part of
            // their `Effects`.
            missed_events(context).for_each(|event| self.reporting.add_event(event));
        }
        if !self.reporting.interest.keys {
            return;
        }
        match (spec.handler, self.client) {
            (Handler::Read(_), Some(client)) if self.is_tracked => {
                let indexes = spec.keys(arguments).into_iter().flatten();
                for key in indexes.filter_map(|index| arguments.get(index)) {
                    self.reporting.add(KeyStep::Read { key: key.into(), client });
                }
            }
            (Handler::Write(_), _) if spec.flushes() => self.reporting.all_changed(),
            _ => (),
        }
    }
}

#[cfg(test)]
mod tests {
    use keyspace::TouchedKey;

    use super::*;

    fn changed(keys: impl IntoIterator<Item = usize>) -> Effects {
        let touched = keys.into_iter().map(|key| TouchedKey { database: 0, key: key.to_string().into_bytes().into() });
        let touched = touched.collect::<Vec<_>>();
        let event = |key: &TouchedKey| Event::new(EventClass::String, "set", 0, key.key.clone());
        Effects { events: touched.iter().map(event).collect(), touched, ..Effects::default() }
    }

    #[test]
    fn a_report_forgets_what_was_undone() {
        let mut reporting =
            Reporting { interest: Interest { keys: true, ..Interest::default() }, ..Reporting::default() };
        reporting.take(&mut changed([1, 1, 2]), Some(7));
        let mark = reporting.mark();
        reporting.take(&mut changed([3]), Some(7));
        reporting.all_changed();
        reporting.roll_back(mark);
        let report = reporting.finish();
        let step = |key: &str| KeyStep::Changed { key: key.as_bytes().into(), by: Some(7) };
        assert_eq!((report.events.len(), report.steps), (3, vec![step("1"), step("2")]));
        assert!(reporting.finish().steps.is_empty());
    }

    #[test]
    fn a_report_is_bounded() {
        let mut reporting =
            Reporting { interest: Interest { keys: true, ..Interest::default() }, ..Reporting::default() };
        reporting.take(&mut changed(0..STEPS_MAX + 2), None);
        let report = reporting.finish();
        assert_eq!((&report.steps[0], report.steps.len(), report.are_events_lost), (&KeyStep::AllChanged, 3, false));
        let mut large = changed(0..3);
        large.events.iter_mut().for_each(|event| event.key = vec![0; EVENTS_BYTES_MAX / 2].into());
        reporting.take(&mut large, None);
        let report = reporting.finish();
        assert!(report.are_events_lost && report.events.len() == 1);
    }
}
