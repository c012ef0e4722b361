//! Finds the directives that an operator has changed in a node's configuration since its last start. Only these
//! replace the values that its shard or all nodes have stored, so a restart does not undo a `CONFIG SET`.
//!
//! The file [`RECORD`] in `dir` has the line [`HEAD`], and then lines of a name and a value: those of the last start,
//! followed by those that a command has superseded. All count as unchanged. `CONFIG REWRITE` replaces the lines of each
//! directive, unless a flag or another file overrides what it has written. A node without the record, such as a new or
//! upgraded one, has no edits.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use shard::ShardSettings;

use crate::directives::shared::of_all_nodes;
use crate::params::{DirectiveScope, Param, params};
use crate::{Config, Settings, records};

/// The kernel dates files by a coarse clock, which is at most this far behind.
const FILE_CLOCK_LAG_MS: u64 = 10;

const RECORD: &str = "configured-settings";
const HEAD: &str = "# Cairn configured settings 1\n";

/// A directive and its value.
type Pair = (&'static str, String);

/// Makes the next start in `dir` apply all directives of its configuration.
pub(crate) fn clear_record(dir: &Path) -> io::Result<()> {
    records::write(&dir.join(RECORD), HEAD.as_bytes())
}

fn shared_pairs(settings: &Settings) -> impl Iterator<Item = Pair> {
    of_all_nodes().map(|param| (param.name, param.text(settings)))
}

fn lines_of(settings: &Settings) -> Vec<String> {
    settings.shard.to_pairs().into_iter().chain(shared_pairs(settings)).map(|pair| line_of(&pair)).collect()
}

fn line_of((name, value): &Pair) -> String {
    format!("{name} {}\n", value.escape_default())
}

fn name_of(line: &str) -> &str {
    line.split_once(' ').map_or(line, |(name, _)| name)
}

impl Config {
    /// The shard's directives, as this start has read them from the configuration.
    pub fn configured_for_shard(&self) -> &ShardSettings {
        &self.shared.initial.shard
    }

    /// The edits that the shard does not have yet.
    pub fn shard_edits(&self) -> Vec<Pair> {
        self.shared.shard_edits.lock().clone()
    }

    /// When the edits of this start were made, in ms since 1970; `None` if the configuration file does not tell.
    pub fn edited_ms(&self) -> Option<u64> {
        self.shared.edited_ms.get().copied()
    }

    /// Compares the configuration with the record, and loads the shared values. Call it before the node has clients.
    pub fn find_edits(&self, now_ms: u64) {
        let Some(recorded) = self.read_settings_record() else { return self.load_shared_values(Vec::new(), now_ms) };
        // A copy may keep the modification time of its original, so take the time of the inode.
        let changed_ms = |path: &Path| {
            let file = path.metadata().ok()?;
            u64::try_from(file.ctime() * 1000 + file.ctime_nsec() / 1_000_000).ok()
        };
        if let Some(file_ms) =
            self.file().and_then(changed_ms).filter(|ms| Some(*ms) > changed_ms(&self.settings_record_path()))
        {
            self.shared.edited_ms.get_or_init(|| file_ms + FILE_CLOCK_LAG_MS);
        }
        // A directive that is new in this release is no edit.
        let is_known = |name: &str| recorded.iter().any(|line| name_of(line) == name);
        let is_edit = |pair: &Pair| is_known(pair.0) && !recorded.contains(&line_of(pair));
        self.load_shared_values(
            shared_pairs(&self.shared.initial).filter(is_edit).collect(),
            self.edited_ms().unwrap_or(now_ms),
        );
        // Leaving out `appendfsync` changes nothing.
        let defaults = ShardSettings::default().to_pairs();
        let is_meant = |pair: &Pair| {
            (pair.0 != "appendfsync" || self.sets_durability()) && (is_known(pair.0) || !defaults.contains(pair))
        };
        *self.shared.shard_edits.lock() = self
            .configured_for_shard()
            .to_pairs()
            .into_iter()
            .filter(|pair| is_meant(pair) && !recorded.contains(&line_of(pair)))
            .collect();
    }

    /// The directives whose values a start with `next` would change, because they were edited since this start.
    pub fn pending_edits(&self, next: &Settings) -> Vec<&'static str> {
        let current = self.current();
        let recorded = self.read_settings_record().unwrap_or_default();
        let is_edited = |param: &&Param| {
            param.scope != DirectiveScope::Cluster
                && param.value(&current) != param.value(next)
                && match recorded.iter().any(|line| name_of(line) == param.name) {
                    true => !recorded.contains(&line_of(&(param.name, param.text(next)))),
                    false => param.value(&self.shared.initial) != param.value(next),
                }
        };
        let renames = (next.renames.to_bytes() != current.renames.to_bytes()).then_some("rename-command");
        params().filter(is_edited).map(|param| param.name).chain(renames).collect()
    }

    /// Records the settings of this start. Call it once the shard has the edits.
    pub fn record_shard_settings(&self) {
        let _recording = self.shared.recording.lock();
        self.write_settings_record(&lines_of(&self.shared.initial));
        self.shared.shard_edits.lock().clear();
    }

    /// Registers the function that reads the settings of the next start, as far as they can be known.
    pub fn read_next_start_with(&self, read: fn(&Self) -> Option<Settings>) {
        self.shared.read_next_start.get_or_init(|| read);
    }

    fn next_start(&self) -> Option<Settings> {
        self.shared.read_next_start.get()?(self)
    }

    /// Records the settings that CONFIG REWRITE has written, if the node keeps a record. The caller holds `recording`.
    pub(crate) fn record_rewritten_settings(&self, written: &Settings) {
        let Some(recorded) = self.read_settings_record() else { return };
        let next = self.next_start().as_ref().map(lines_of).unwrap_or_default();
        let mut lines = Vec::new();
        for line in lines_of(written) {
            if !next.contains(&line) {
                lines.extend(recorded.iter().find(|first| name_of(first) == name_of(&line)).cloned());
            }
            lines.push(line);
        }
        self.write_settings_record(&lines);
    }

    /// Keeps the next start from undoing a change of the settings. For each directive that differs from `before` or is
    /// among `set`, records its line in the files if that line has the old or the new value. If the file is older than
    /// `changed_ms`, records the line whatever its value.
    pub fn record_superseded_edits(&self, changed_ms: u64, before: &Settings, set: &BTreeSet<String>) {
        // Lock BEFORE the files are read. Otherwise this could record the lines that CONFIG REWRITE has just replaced.
        let _recording = self.shared.recording.lock();
        // The status reports a file that does not load.
        let Some(files) = &self.next_start() else { return };
        let modified_at = self.file().and_then(|file| file.metadata().ok()?.modified().ok());
        let changed_at = UNIX_EPOCH + Duration::from_millis(changed_ms.saturating_sub(FILE_CLOCK_LAG_MS));
        let are_older = modified_at.is_some_and(|modified_at| modified_at < changed_at);
        let Some(mut recorded) = self.read_settings_record() else { return };
        for ((line, had), has) in lines_of(files).into_iter().zip(lines_of(before)).zip(lines_of(&self.current())) {
            let is_set = had != has || set.contains(name_of(&line));
            if is_set && (are_older || line == had || line == has) && !recorded.contains(&line) {
                recorded.push(line);
            }
        }
        self.write_settings_record(&recorded);
    }

    fn settings_record_path(&self) -> PathBuf {
        Path::new(&self.current().dir).join(RECORD)
    }

    fn read_settings_record(&self) -> Option<Vec<String>> {
        let text = String::from_utf8(self.shared.records.read(&self.settings_record_path())?).ok()?;
        Some(text.strip_prefix(HEAD)?.split_inclusive('\n').map(str::to_owned).collect())
    }

    fn write_settings_record(&self, lines: &[String]) {
        let path = self.settings_record_path();
        if let Err(why) = self.shared.records.write(&path, [HEAD, &lines.concat()].concat().as_bytes()) {
            tracing::warn!("{} is outdated, so the next start may undo a CONFIG SET: {why}", path.display());
        }
    }
}
