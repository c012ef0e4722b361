//! How the target compares with the source at the end of a copy.

use std::collections::BTreeMap;

use crate::Report;

/// The result of a copy that has found all keys of the source in the target.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// How many masters the source has, if it is a running cluster. Together they own all slots.
    pub source_masters: Option<usize>,
    /// The databases in which the source has keys.
    pub databases: BTreeMap<u8, DatabaseCounts>,
    /// The numbers of copied function libraries, scripts, users, search indexes and modules, in this order.
    pub definitions: [usize; 5],
    /// What the files of the source held, and which keys were skipped.
    pub report: Report,
    /// What else was not copied, and why.
    pub left_out: Vec<String>,
    /// What the operator should check.
    pub warnings: Vec<String>,
    /// Whether nothing was written. Then the counts say what a real run would do.
    pub is_dry_run: bool,
}

/// The key counts of one database, in the source and in the target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseCounts {
    /// The keys of the source, without those that had expired or were skipped.
    pub source: u64,
    /// The source keys that expired during the copy.
    pub expired: u64,
    /// The source keys that the target already had. If such keys are replaced, only a dry run counts them.
    pub existing: u64,
    /// All keys of the target.
    pub target: u64,
}

impl Summary {
    /// Formats the source's key counts as `1000 in database 0, 3 in database 5`.
    pub fn show_keys(&self) -> String {
        Report::show_keys(self.databases.iter().map(|(database, compared)| (*database, compared.source)))
    }

    /// Everything that was not copied, and why.
    pub fn not_copied(&self) -> Vec<String> {
        self.report.left_out().into_iter().chain(self.left_out.iter().cloned()).collect()
    }

    /// Formats the comparison of source and target as lines for the operator.
    pub fn lines(&self) -> Vec<String> {
        let slots = |masters| format!("slots: all {} of the source, masters: {masters}", slot::SLOT_COUNT);
        let mut lines: Vec<String> = self.source_masters.map(slots).into_iter().collect();
        for (database, DatabaseCounts { source, expired, existing, target }) in &self.databases {
            let mut line = format!("database {database}: {source} keys in the source, ");
            let found = source - expired;
            line += &match (self.is_dry_run, *existing) {
                (true, _) => format!("{existing} of them in the target"),
                (false, 0) => format!("{found} of them in the target"),
                (false, _) => format!("{found} of them in the target ({existing} were there already, and are kept)"),
            };
            if *expired > 0 {
                line += &format!(", {expired} expired meanwhile");
            }
            lines.push(format!("{line}; the target has {target} keys"));
        }
        let [libraries, scripts, users, indexes, modules] = self.definitions;
        lines.push(format!("libraries of functions: {libraries}, scripts: {scripts}, users: {users}"));
        lines.extend((indexes > 0).then(|| format!("search indexes: {indexes}")));
        lines.extend((modules > 0).then(|| format!("modules: {modules}")));
        lines.extend(self.not_copied().iter().map(|line| format!("not copied: {line}")));
        lines.extend(self.warnings.iter().map(|line| format!("WARNING: {line}")));
        lines
    }
}
