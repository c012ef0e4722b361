//! The scripts of one proxy client that have needed several shards. Their next call goes straight to the coordinator,
//! instead of beginning on one shard and being undone there.

use std::collections::VecDeque;

use resp::{ArgumentRanges, parse_stored};

/// How many scripts are remembered.
const SCRIPTS_MAX: usize = 16;

/// The scripts that have needed several shards, the newest first. Each is the SHA-1 of its body, hash or name.
#[derive(Default)]
pub struct SpanningScripts(VecDeque<[u8; 20]>);

/// Identifies the script that a command runs; `None` for any other command.
fn script_of(raw: &[u8]) -> Option<[u8; 20]> {
    let mut ranges = ArgumentRanges::default();
    let arguments = parse_stored(raw, &mut ranges).ok()?;
    let spec = commands::resolve(arguments).ok()?;
    let runs_script = matches!(spec.handler, commands::Handler::Script(run) if run.is_run());
    let name = if spec.loaded.is_some() { spec.name.as_bytes() } else { arguments.get(1).unwrap_or_default() };
    runs_script.then(|| commands::script_hash(name))
}

impl SpanningScripts {
    /// Whether the command `raw` runs such a script.
    pub fn contains(&self, raw: &[u8]) -> bool {
        !self.0.is_empty() && script_of(raw).is_some_and(|script| self.0.contains(&script))
    }

    pub(crate) fn insert(&mut self, raw: &[u8]) {
        if let Some(script) = script_of(raw).filter(|script| !self.0.contains(script)) {
            self.0.truncate(SCRIPTS_MAX - 1);
            self.0.push_front(script);
        }
    }

    pub(crate) fn remove(&mut self, raw: &[u8]) {
        if let Some(script) = self.0.front().and_then(|_| script_of(raw)) {
            self.0.retain(|known| *known != script);
        }
    }
}
