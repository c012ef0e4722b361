//! Finds the directives of a shard that an operator has changed in a node's configuration since its last start.
//! Only these replace the values that the shard has stored, so a restart does not undo a `CONFIG SET`.
//!
//! The file [`SHARD_RECORD`] in `dir` has the line [`HEAD`], and then lines of a name and a value: those of the last start,
//! followed by those of the last `CONFIG REWRITE`. Both count as unchanged, because a flag may override the file. A node
//! without the record, such as a new or upgraded one, has no edits.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use shard::ShardSettings;

use crate::Config;
use crate::rewrite::replace_or_remove;

const SHARD_RECORD: &str = "configured-settings";
const HEAD: &str = "# Cairn configured settings 1\n";

/// A directive of a shard, and its value.
type Pair = (&'static str, String);

/// Makes the next start in `dir` apply all directives of its configuration.
pub(crate) fn clear_shard_record(dir: &Path) -> io::Result<()> {
    replace_or_remove(&dir.join(SHARD_RECORD), HEAD.as_bytes())
}

fn lines_of(settings: &ShardSettings) -> Vec<String> {
    settings.to_pairs().iter().map(line_of).collect()
}

fn line_of((name, value): &Pair) -> String {
    format!("{name} {value}\n")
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

    /// Compares the configuration with the record. Call it before the node has clients.
    pub fn find_shard_edits(&self) {
        let Some(recorded) = self.read_shard_record() else { return };
        // Leaving out `appendfsync` changes nothing.
        let is_meant = |pair: &Pair| pair.0 != "appendfsync" || self.sets_durability();
        *self.shared.shard_edits.lock() = self
            .configured_for_shard()
            .to_pairs()
            .into_iter()
            .filter(|pair| is_meant(pair) && !recorded.contains(&line_of(pair)))
            .collect();
    }

    /// Records the settings of this start. Call it once the shard has the edits.
    pub fn record_shard_settings(&self) {
        self.write_shard_record(&lines_of(self.configured_for_shard()));
        self.shared.shard_edits.lock().clear();
    }

    /// Records the settings that CONFIG REWRITE has written, if the node keeps a record.
    pub(crate) fn record_rewritten_shard_settings(&self, written: &ShardSettings) {
        let Some(mut lines) = self.read_shard_record() else { return };
        let written = lines_of(written);
        lines.truncate(written.len());
        self.write_shard_record(&[lines, written].concat());
    }

    fn shard_record_path(&self) -> PathBuf {
        Path::new(&self.current().dir).join(SHARD_RECORD)
    }

    fn read_shard_record(&self) -> Option<Vec<String>> {
        let text = fs::read_to_string(self.shard_record_path()).ok()?;
        Some(text.strip_prefix(HEAD)?.split_inclusive('\n').map(str::to_owned).collect())
    }

    fn write_shard_record(&self, lines: &[String]) {
        let path = self.shard_record_path();
        if let Err(why) = replace_or_remove(&path, [HEAD, &lines.concat()].concat().as_bytes()) {
            tracing::warn!("{} is outdated, so the next start may undo a CONFIG SET: {why}", path.display());
        }
    }
}
