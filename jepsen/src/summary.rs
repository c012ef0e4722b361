//! The machine-readable figures of a run, and their sum over many runs.
//!
//! ```text
//! {"runs": 1, "runs_failed": 0, "seconds": 120, "operations": {"acknowledged": 21807, "refused": 950, "unknown": 212},
//!  "workloads": {"bank": 1410}, "proxy": {"acknowledged": 90, "UNCERTAIN": 1},
//!  "faults": {"kill": 2}, "faults_without_effect": {}, "faults_left_out": {},
//!  "anomalies": {"lost": 3}}
//! ```
//!
//! Every value is a count, so a sum has the same form. `workloads` and `proxy` count operations, `faults_left_out` runs.

use std::path::PathBuf;

use serde_json::{Value, json};

use crate::problem::{Outcome, Problem};

/// The name of a run's file.
pub(crate) const FILE: &str = "summary.json";

/// Adds up the summaries of these runs. Each directory is a run's directory, or contains such directories.
pub(crate) fn sum(directories: &[PathBuf]) -> Outcome<Value> {
    let mut files = Vec::new();
    for directory in directories {
        let entries = std::fs::read_dir(directory).map_err(|error| Problem::at(directory, &error))?;
        let runs = entries.flatten().map(|entry| entry.path()).chain([directory.to_owned()]);
        files.extend(runs.filter_map(|run| run.join(FILE).canonicalize().ok()));
    }
    let files: std::collections::BTreeSet<PathBuf> = files.into_iter().collect();
    let mut total = Value::Null;
    for file in &files {
        let text = std::fs::read_to_string(file).map_err(|error| Problem::at(file, &error))?;
        let summary = serde_json::from_str(&text).map_err(|error| Problem::at(file, &error))?;
        add(&mut total, &summary).ok_or_else(|| Problem::at(file, &"it is not the summary of a run"))?;
    }
    if files.is_empty() { Err(Problem(format!("`--sum` has found no run with a {FILE}"))) } else { Ok(total) }
}

/// `None` if the two have different forms.
fn add(total: &mut Value, part: &Value) -> Option<()> {
    if total.is_null() {
        *total = if part.is_object() { json!({}) } else { json!(0) };
    }
    match (total, part) {
        (Value::Object(totals), Value::Object(parts)) => {
            parts.iter().try_for_each(|(name, part)| add(totals.entry(name).or_insert(Value::Null), part))
        }
        (total, part) => {
            *total = json!(total.as_u64()?.checked_add(part.as_u64()?)?);
            Some(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_add_up_by_their_names() {
        let mut total = json!({"runs": 1, "faults": {"kill": 2}});
        assert!(add(&mut total, &json!({"runs": 1, "faults": {"kill": 1, "cut": 4}, "anomalies": {}})).is_some());
        assert_eq!(total, json!({"runs": 2, "faults": {"kill": 3, "cut": 4}, "anomalies": {}}));
        assert!(add(&mut total, &json!({"faults": 7})).is_none());
    }
}
