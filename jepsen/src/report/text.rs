//! The report for a terminal: one example of each kind of anomaly, the figures and the verdict.

use std::collections::BTreeSet;
use std::fmt::Write;

use super::{Report, is_from_backup, listed};
use crate::history::Operation;

/// The whole text. Its last line is the verdict.
pub(super) fn text(report: &Report<'_>) -> String {
    let (mut text, mut shown) = (String::new(), BTreeSet::new());
    for anomaly in report.checked.examples.iter().filter(|anomaly| shown.insert((anomaly.workload, anomaly.kind))) {
        let _ =
            write!(text, "{} in {}: {}\n{}", anomaly.kind, anomaly.workload, anomaly.text, report.evidence(anomaly));
    }
    for (title, figure) in figures(report) {
        let _ = writeln!(text, "{title:11} {figure}");
    }
    format!("{text}verdict     {}", report.verdict())
}

/// The figures with their titles.
pub(super) fn figures(report: &Report<'_>) -> Vec<(&'static str, String)> {
    let (history, strikes) = (&report.run.history, &report.run.strikes);
    let acknowledged = history.iter().filter(|operation| operation.is_acknowledged()).count();
    let errors = |is_refused: bool| {
        listed(
            history.iter().filter(|operation| operation.is_refused() == is_refused).filter_map(Operation::error_kind),
        )
    };
    let faults = |is_seen| {
        listed(strikes.iter().filter(|strike| strike.effect.is_seen == is_seen).map(|strike| strike.fault.name()))
    };
    let seconds = report.run.length.as_secs();
    let mut figures = vec![
        ("operations", format!("{} in {seconds} s, of which {acknowledged} acknowledged", history.len())),
        ("refused", errors(true)),
        ("unknown", errors(false)),
        ("faults", faults(true)),
    ];
    if report.proxy_outcomes().next().is_some() {
        figures.push(("proxy", listed(report.proxy_outcomes())));
    }
    if history.iter().any(is_from_backup) {
        figures.push((
            "backups",
            format!("{} reads of restored keys", history.iter().filter(|read| is_from_backup(read)).count()),
        ));
    }
    if strikes.iter().any(|strike| !strike.effect.is_seen) {
        figures.push(("no effect", faults(false)));
    }
    if strikes.len() < report.plan.faults.len() {
        figures.push(("not reached", listed(report.plan.faults[strikes.len()..].iter().map(|left| left.fault.name()))));
    }
    if !report.left_out.is_empty() {
        figures.push(("left out", report.left_out.iter().map(|(name, _)| *name).collect::<Vec<&str>>().join(", ")));
    }
    figures.push(("to repeat", report.command.clone()));
    figures
}
