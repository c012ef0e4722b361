//! What was found in the files, for the operator.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

use crate::error::SKIP_HINT;
use crate::indexes::Indexes;
use crate::key_command::KeyName;
use crate::modules::LoadedModules;

/// How many skipped keys a report names.
const LISTED_MAX: usize = 1000;
/// How many bytes of a key's name a message shows.
const NAME_BYTES_MAX: usize = 200;

/// A key that Cairn cannot load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedKey {
    /// The key's database.
    pub database: u8,
    /// The key's name: escaped, and shortened if it is long.
    pub name: String,
    /// Why Cairn cannot load it.
    pub reason: String,
}

impl SkippedKey {
    pub(crate) fn new(database: u8, name: &[u8], reason: String) -> Self {
        let dots = if name.len() > NAME_BYTES_MAX { "..." } else { "" };
        Self { database, name: format!("{}{dots}", name[..name.len().min(NAME_BYTES_MAX)].escape_ascii()), reason }
    }

    /// Builds the error that refuses a file because of this key.
    pub(crate) fn refusal(&self) -> String {
        format!("cannot load {self}. {SKIP_HINT}")
    }
}

impl fmt::Display for SkippedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "key \"{}\" in database {}: {}", self.name, self.database, self.reason)
    }
}

/// Counts of what was read, and of what was left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The number of keys read from RDB files, by database.
    pub keys: BTreeMap<u8, u64>,
    /// The number of keys that had already expired.
    pub expired: u64,
    /// Their names, if the caller has asked for them.
    pub(crate) expired_keys: Option<Vec<KeyName>>,
    /// The number of collections without elements.
    pub empty: u64,
    /// Keys that were left out because Cairn cannot load them, by database. `keys` does not count them.
    pub skipped: BTreeMap<u8, u64>,
    /// The first skipped keys, at most `LISTED_MAX`.
    pub skipped_keys: Vec<SkippedKey>,
    /// For an append-only file: all skipped keys that still exist at the source, with their databases.
    pub(crate) absent: BTreeSet<(u8, Vec<u8>)>,
    /// Counts of the module data that belongs to no key and was left out, by module type.
    pub module_data: BTreeMap<String, u64>,
    /// Counts of the commands that Cairn does not know, by name.
    pub unknown: BTreeMap<String, u64>,
    /// The number of function libraries in RDB files.
    pub libraries: u64,
    /// The search indexes, after all that was read. No batch has commands for them.
    pub indexes: Indexes,
    /// The modules in RDB files. The caller begins with those of the target. No batch has commands for them.
    pub modules: LoadedModules,
    /// The scripts in RDB files. Redis writes them up to version 6.2.
    pub scripts: Vec<Vec<u8>>,
    /// The number of commands in append-only files.
    pub commands: u64,
    /// How many of them add a sample to a time series without its time.
    pub untimed_samples: u64,
    /// The first keys that may have other values than on Redis, each with its database and the reason.
    pub inexact: BTreeMap<(u8, Vec<u8>), &'static str>,
    /// The directives with which the source gives new keys other options than Cairn does. The caller sets them.
    pub other_defaults: Vec<&'static str>,
    /// The RDB field `repl-stream-db`, if present: the database that is selected at the start of the replication stream
    /// that follows.
    pub stream_database: Option<i64>,
    /// A message for each file whose end was left out: a truncated command, or bytes behind the end of an RDB file.
    pub cut_off: Vec<String>,
}

impl Report {
    /// How many keys RDB files had.
    pub fn key_count(&self) -> u64 {
        self.keys.values().sum()
    }

    /// Counts a key that was left out, and lists it if the list has space.
    pub(crate) fn skip(&mut self, key: SkippedKey) {
        *self.skipped.entry(key.database).or_default() += 1;
        if self.skipped_keys.len() < LISTED_MAX {
            self.skipped_keys.push(key);
        }
    }

    pub(crate) fn add_inexact(&mut self, database: u8, key: &[u8], reason: &'static str) {
        if self.inexact.len() < LISTED_MAX {
            self.inexact.insert((database, key.to_vec()), reason);
        }
    }

    /// Undoes [`Self::skip`], because the append-only file has later deleted the key. Returns the reason if the key was
    /// listed.
    pub(crate) fn unskip(&mut self, database: u8, name: &[u8]) -> Option<String> {
        uncount(&mut self.skipped, database);
        let name = SkippedKey::new(database, name, String::new()).name;
        let at = self.skipped_keys.iter().position(|key| key.database == database && key.name == name)?;
        Some(self.skipped_keys.remove(at).reason)
    }

    /// Counts a key that had already expired.
    pub(crate) fn record_expired(&mut self, database: u8, key: &[u8]) {
        self.expired += 1;
        self.expired_keys.iter_mut().for_each(|names| names.push((database, key.to_vec())));
    }

    /// What was left out, and why: one line for each skipped key, and one for each other reason.
    pub fn left_out(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if self.expired > 0 {
            lines.push(format!("{} keys had expired", self.expired));
        }
        if self.empty > 0 {
            lines.push(format!("{} keys had no elements", self.empty));
        }
        lines.extend(self.skipped_keys.iter().map(SkippedKey::to_string));
        let unlisted = self.skipped.values().sum::<u64>().saturating_sub(self.skipped_keys.len() as u64);
        if unlisted > 0 {
            lines.push(format!("{unlisted} more keys that Cairn cannot load"));
        }
        lines.extend(self.indexes.left_out());
        for module in self.module_data.keys() {
            lines.push(format!("data of the module type {module} that belongs to no key: Cairn cannot load it"));
        }
        for (name, count) in &self.unknown {
            lines.push(format!("{count} commands {name}: this server does not know them"));
        }
        if self.untimed_samples > 0 {
            lines.push(format!(
                "the times of {} samples of TS.INCRBY or TS.DECRBY: the file lacks them, so they have the time of the load",
                self.untimed_samples
            ));
        }
        for ((database, key), reason) in &self.inexact {
            lines.push(format!("perhaps the exact value of {}", SkippedKey::new(*database, key, (*reason).to_owned())));
        }
        lines.extend(self.cut_off.iter().cloned());
        lines
    }

    /// Formats key counts as `1000 in database 0, 3 in database 5`.
    pub fn show_keys(keys: impl IntoIterator<Item = (u8, u64)>) -> String {
        let mut text = String::new();
        for (database, count) in keys.into_iter().filter(|(_, count)| *count > 0) {
            let comma = if text.is_empty() { "" } else { ", " };
            write!(text, "{comma}{count} in database {database}").expect("writing to a string does not fail");
        }
        if text.is_empty() { "none".to_owned() } else { text }
    }
}

/// Decrements the count of a database, and removes the count when it reaches 0.
pub(crate) fn uncount(counts: &mut BTreeMap<u8, u64>, database: u8) {
    if let Some(count) = counts.remove(&database).filter(|count| *count > 1) {
        counts.insert(database, count - 1);
    }
}
