//! Prints and counts the tests that were skipped, and fails on a skip that `.config/skips.txt` does not allow.
//!
//! A skipped test appends a line to a file (`tests/harness/skip.rs`): the missing prerequisite, the name of the test
//! and the reason, separated by tabs.

use std::fs;
use std::path::PathBuf;

use crate::stage::{Error, Outcome};
use crate::tree::Tree;

const ALLOWED: &str = include_str!("../../../../.config/skips.txt");

/// The file in which the tests of one run record their skips.
pub(crate) struct SkipLog {
    /// The value of `CAIRN_TEST_SKIPS`.
    pub(crate) path: PathBuf,
}

impl SkipLog {
    /// Creates an empty file.
    pub(crate) fn create(tree: &Tree, lane: &str) -> Outcome<Self> {
        let path = tree.target().join(format!("skipped-tests-{lane}.tsv"));
        fs::write(&path, "").map_err(|error| Error::file(&path, &error))?;
        Ok(Self { path })
    }

    /// Prints all skips and their number. `is_ci` also forbids the skips that are allowed only outside CI.
    pub(crate) fn report(&self, is_ci: bool) -> Outcome {
        let text = fs::read_to_string(&self.path).map_err(|error| Error::file(&self.path, &error))?;
        let mut lines: Vec<&str> = text.lines().collect();
        lines.sort_unstable();
        lines.dedup();
        let mut forbidden = 0;
        for line in &lines {
            let (prerequisite, rest) = line.split_once('\t').unwrap_or(("", line));
            let is_allowed = is_allowed(prerequisite, is_ci);
            forbidden += usize::from(!is_allowed);
            let verdict = if is_allowed { "allowed" } else { "NOT ALLOWED" };
            eprintln!("SKIPPED ({prerequisite}, {verdict}) {}", rest.replace('\t', ": "));
        }
        eprintln!("== skipped for a missing prerequisite, though listed as passed: {}", lines.len());
        match forbidden {
            0 => Ok(()),
            _ => Err(Error::Failed(format!(".config/skips.txt does not allow {forbidden} of the skips"))),
        }
    }
}

fn is_allowed(prerequisite: &str, is_ci: bool) -> bool {
    ALLOWED.lines().any(|line| {
        let mut columns = line.split_whitespace();
        columns.next() == Some(prerequisite)
            && columns.next().is_some_and(|scope| scope == "everywhere" || (scope == "outside-ci" && !is_ci))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_skips_are_allowed_and_fewer_in_ci() {
        let allowed = |prerequisite| [false, true].map(|is_ci| is_allowed(prerequisite, is_ci));
        assert_eq!(allowed("notebooks"), [true, true]);
        assert_eq!(allowed("namespaces"), [true, false]);
        assert_eq!([allowed("luck"), allowed("#"), allowed("")], [[false, false]; 3]);
    }
}
