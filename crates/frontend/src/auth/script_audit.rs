//! The audit lines of the commands that scripts and modules call.

use std::sync::Arc;

use commands::Spec;
use config::Settings;
use resp::Arguments;
use shard::ScriptAudit;

use crate::auth::audit::{AuditTrail, Line, names_of_keys};
use crate::client::registry::Client;

/// The most lines of one script for each event. Further ones are counted.
const LINES_MAX: u64 = 1000;

/// The lines of one run of a script.
pub(crate) struct ScriptLines {
    trail: Arc<AuditTrail>,
    settings: Arc<Settings>,
    /// `None` if the client has disconnected.
    client: Option<Arc<Client>>,
    now_ms: u64,
    lines: Vec<Line>,
    /// How often each [`Event`] has occurred.
    counts: [u64; 3],
}

#[derive(Clone, Copy)]
enum Event {
    Flush,
    Command,
    Refused,
}

impl ScriptLines {
    pub(crate) fn new(
        trail: Arc<AuditTrail>,
        settings: Arc<Settings>,
        client: Option<Arc<Client>>,
        now_ms: u64,
    ) -> Self {
        Self { trail, settings, client, now_ms, lines: Vec::new(), counts: [0; 3] }
    }

    fn begin_line(&self, event: &str) -> Line {
        let line = match &self.client {
            Some(client) => client.audit_line(self.now_ms, event).text("user", client.summary.lock().user_name()),
            None => Line::new(self.now_ms, event),
        };
        line.text("by", "script")
    }

    fn add(&mut self, event: Event, spec: &Spec, arguments: Arguments<'_>) {
        self.counts[event as usize] += 1;
        if self.counts[event as usize] > LINES_MAX {
            return;
        }
        let (name, result) = match event {
            Event::Flush => ("flush", "called"),
            Event::Command => ("command", "called"),
            Event::Refused => ("refused", "denied"),
        };
        let line = self.begin_line(name).text("command", spec.name.to_ascii_lowercase());
        self.lines.push(line.list("keys", names_of_keys(spec, arguments)).text("result", result));
    }
}

impl ScriptAudit for ScriptLines {
    fn record_call(&mut self, spec: &Spec, arguments: Arguments<'_>) {
        if spec.flushes() {
            self.add(Event::Flush, spec, arguments);
        } else if self.settings.audit.rules.choose(spec, arguments) {
            self.add(Event::Command, spec, arguments);
        }
    }

    fn record_refusal(&mut self, spec: &Spec, arguments: Arguments<'_>) {
        self.add(Event::Refused, spec, arguments);
    }

    fn write(self: Box<Self>) {
        let dropped_count = self.counts.iter().map(|count| count.saturating_sub(LINES_MAX)).sum();
        let dropped = (dropped_count > 0).then(|| self.begin_line("dropped").number("lines", dropped_count));
        self.lines.into_iter().chain(dropped).for_each(|line| self.trail.add(line));
    }
}
