//! The results of a run: the anomalies, the figures and the verdict, and the files that a run leaves.

mod charts;
mod page;
mod text;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::access::Access;
use crate::check::{Anomaly, Checked, WrongClocks};
use crate::client::Place;
use crate::fault::Area;
use crate::history::{self, Operation};
use crate::plan::Plan;
use crate::problem::Outcome;
use crate::programs::write;
use crate::run::Run;
use crate::{edn, summary};

const OUTCOMES: [&str; 3] = ["acknowledged", "refused", "unknown"];
/// A workload that has tried this many operations must have had one acknowledged.
const TRIES_MIN: usize = 100;
/// A fault is shown with the anomalies that begin up to this long after it.
const AFTERMATH: Duration = Duration::from_secs(2);
const FAULTS_SHOWN_MAX: usize = 6;

/// An unsupported fault or workload, and the reason.
pub(crate) type LeftOut = (&'static str, String);

/// A run with the results of its checks.
pub(crate) struct Report<'a> {
    plan: &'a Plan,
    run: &'a Run,
    left_out: &'a [LeftOut],
    /// The command that repeats the run.
    command: String,
    checked: Checked,
}

impl<'a> Report<'a> {
    /// Checks the history of a run.
    pub(crate) fn new(plan: &'a Plan, run: &'a Run, left_out: &'a [LeftOut], command: String) -> Self {
        let of_clocks = run.strikes.iter().filter(|strike| strike.fault.area() == Area::Clock);
        let clocks = WrongClocks(of_clocks.map(|strike| strike.begun..strike.ended).collect());
        let mut checked = Checked::default();
        for workload in &plan.workloads {
            let history = part(run, workload.name());
            let own = workload.check(&history, &clocks);
            checked.examples.extend(own.examples);
            checked.kinds.extend(own.kinds);
            checked.undecided.extend(own.undecided);
            // A history in which all operations fail has no anomalies, but proves nothing.
            let worked = || history.iter().filter(|operation| operation.sent < run.length);
            if worked().count() >= TRIES_MIN && !worked().any(|operation| operation.is_acknowledged()) {
                checked.undecided.push(format!("{}: no operation was acknowledged", workload.name()));
            }
        }
        Self { plan, run, left_out, command, checked }
    }

    /// Whether the run passed.
    pub(crate) fn is_right(&self) -> bool {
        self.checked.kinds.is_empty() && self.checked.undecided.is_empty() && self.run.broken.is_none()
    }

    /// Writes all files of the run, and returns the text for the user.
    pub(crate) fn write(&self, directory: &Path) -> Outcome<String> {
        let lines: String = self.run.history.iter().map(|operation| format!("{}\n", operation.to_json())).collect();
        write(&directory.join("history.jsonl"), &lines)?;
        // The reads of a backup overlap each other, which a process in these files must not do.
        let of_clients = || self.run.history.iter().filter(|operation| !is_from_backup(operation));
        write(&directory.join("edn/history.edn"), &edn::plain(&of_clients().collect::<Vec<_>>()))?;
        for workload in &self.plan.workloads {
            for (name, text) in workload
                .edn(&of_clients().filter(|operation| operation.workload == workload.name()).collect::<Vec<_>>())
            {
                write(&directory.join("edn").join(name), &text)?;
            }
        }
        let text = text::text(self);
        write(&directory.join("report.txt"), &format!("{text}\n"))?;
        write(&directory.join("report.html"), &page::page(self))?;
        write(&directory.join(summary::FILE), &format!("{:#}\n", self.summary()))?;
        Ok(text)
    }

    /// How each operation of a proxy client has ended.
    fn proxy_outcomes(&self) -> impl Iterator<Item = &str> {
        let workloads = self.plan.workloads.iter().filter(|workload| workload.access() == Access::Proxy);
        let operations = workloads
            .flat_map(|workload| part(self.run, workload.name()))
            .filter(|operation| !is_from_backup(operation));
        operations.map(|operation| operation.error_kind().unwrap_or(OUTCOMES[0]))
    }

    fn summary(&self) -> Value {
        let faults = |is_seen| {
            let strikes = self.run.strikes.iter().filter(|strike| strike.effect.is_seen == is_seen);
            counts(strikes.map(|strike| strike.fault.name()))
        };
        json!({
            "runs": 1,
            "runs_failed": u8::from(!self.is_right()),
            "seconds": self.run.length.as_secs(),
            "operations": counts(self.run.history.iter().map(|operation| OUTCOMES[outcome(operation)])),
            "workloads": counts(self.run.history.iter().map(|operation| operation.workload)),
            "proxy": counts(self.proxy_outcomes()),
            "faults": faults(true),
            "faults_without_effect": faults(false),
            "faults_left_out": counts(self.left_out.iter().map(|(name, _)| *name)),
            "anomalies": counts(self.checked.kinds.iter().copied()),
        })
    }

    fn verdict(&self) -> String {
        let mut wrong = Vec::new();
        if !self.checked.kinds.is_empty() {
            wrong.push(format!("anomalies: {}", listed(self.checked.kinds.iter().copied())));
        }
        wrong.extend(self.checked.undecided.iter().map(|why| format!("undecided: {why}")));
        wrong.extend(self.run.broken.iter().map(|why| format!("the cluster did not recover: {why}")));
        if wrong.is_empty() { "no anomalies".to_owned() } else { wrong.join("; ") }
    }

    /// The numbered operations of an anomaly, and the faults at that time.
    fn evidence(&self, anomaly: &Anomaly) -> String {
        let numbered =
            anomaly.operations.iter().zip(1..).map(|(operation, at)| format!("{at:3} {}\n", operation.shown()));
        let first = anomaly.operations.iter().map(|operation| operation.sent).min().unwrap_or_default();
        let last = anomaly.operations.iter().map(|operation| operation.done).max().unwrap_or_default();
        let strikes =
            self.run.strikes.iter().filter(|strike| strike.ended + AFTERMATH >= first && strike.begun <= last);
        let strikes = strikes.take(FAULTS_SHOWN_MAX).map(|strike| {
            let (begun, ended) = (strike.begun.as_secs_f64(), strike.ended.as_secs_f64());
            format!("    {begun:9.4} to {ended:9.4} s  {}\n", strike.text)
        });
        numbered.chain(strikes).collect()
    }
}

fn is_from_backup(operation: &Operation) -> bool {
    operation.place == Place::Backup.to_string()
}

fn part<'a>(run: &'a Run, workload: &str) -> Vec<&'a Operation> {
    run.history.iter().filter(|operation| operation.workload == workload).collect()
}

/// The index of an operation's outcome in [`OUTCOMES`].
fn outcome(operation: &Operation) -> usize {
    match operation.outcome {
        history::Outcome::Reply(_) => 0,
        history::Outcome::Refused(_) => 1,
        history::Outcome::Unknown(_) => 2,
    }
}

/// How often each name occurs.
fn counts<'a>(names: impl Iterator<Item = &'a str>) -> BTreeMap<&'a str, usize> {
    let mut counts = BTreeMap::new();
    names.for_each(|name| *counts.entry(name).or_default() += 1);
    counts
}

/// The counts as text: `3 kill, 1 pause`.
fn listed<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let counts: Vec<String> = counts(names).iter().map(|(name, count)| format!("{count} {name}")).collect();
    if counts.is_empty() { "none".to_owned() } else { counts.join(", ") }
}
