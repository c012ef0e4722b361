//! The values that proxy clients have set for all nodes. The crate `control` carries them between nodes, and the
//! highest version of each wins. An edit in a node's files counts as a change at the time at which it was made.
//!
//! A member saves them in the file [`FILE`] in `dir`, except those that the shards store:
//!
//! ```text
//! # Cairn shared settings 1
//! CLUSTER-ID VERSION NAME "VALUE" [overridden]      one line for each directive, with decimal numbers
//! ```
//! A value is *overridden* once CONFIG REWRITE has saved another one for this node. The node then neither applies it nor
//! passes it on.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::directives::shared::of_all_nodes;
use crate::{Config, Plan, Settings, words};

const FILE: &str = "shared-settings";
const HEAD: &[u8] = b"# Cairn shared settings 1\n";
const OVERRIDDEN: &[u8] = b"overridden";

/// The value of a shared directive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedValue {
    /// The directive.
    pub name: String,
    /// Its value, as CONFIG GET shows it.
    pub value: String,
    /// The time of the change in ms, followed by [`Self::NODE_BITS`]. 0 until the coordinator has chosen it.
    pub version: u64,
}

impl SharedValue {
    /// The lowest bits of a version come from the coordinator's id, so that two coordinators choose different versions.
    pub const NODE_BITS: u32 = 16;
}

#[derive(Default)]
pub(super) struct SharedValues {
    state: Mutex<State>,
    /// Held while the file is written.
    saving: Mutex<()>,
}

#[derive(Default)]
struct State {
    /// The cluster in which the values were set. A node does not take them along to another one.
    cluster: Option<u128>,
    values: BTreeMap<String, SharedValue>,
    /// The names of the overridden values.
    overridden: BTreeSet<String>,
    /// See [`Config::take_adopted_names`].
    adopted_names: BTreeSet<String>,
    /// The edits of this start. Each becomes a shared value if it meets an older one.
    edits: Vec<SharedValue>,
    /// The text of the file; `None` if the process keeps none.
    saved: Option<Vec<u8>>,
}

impl State {
    fn of(&self, cluster: Option<u128>) -> impl Iterator<Item = &SharedValue> {
        self.values.values().filter(move |_| self.cluster == cluster)
    }

    /// The new text of the file, if it has to change.
    fn unsaved(&self, cluster: Option<u128>) -> Option<Vec<u8>> {
        let saved = self.saved.as_ref()?;
        let mut text = HEAD.to_vec();
        for SharedValue { name, value, version } in self.of(cluster) {
            if of_all_nodes().any(|param| param.name == name) {
                text.extend(format!("{} {version} {name} ", cluster?).bytes());
                text.extend(words::quote(value.as_bytes()));
                if self.overridden.contains(name) {
                    text.extend([b" ", OVERRIDDEN].concat());
                }
                text.push(b'\n');
            }
        }
        (text != *saved).then_some(text)
    }
}

/// Returns each value with its cluster, and whether it is overridden.
fn parse(text: &[u8]) -> Option<Vec<(u128, SharedValue, bool)>> {
    let parse_line = |line: &[u8]| {
        let mut words = words::split(line.strip_suffix(b"\n")?)?;
        let is_overridden = words.len() == 5 && words.pop()? == OVERRIDDEN;
        let words = <[_; 4]>::try_from(words).ok()?;
        let [cluster, version, name, value] = words.map(|word| String::from_utf8(word).ok());
        Some((
            cluster?.parse().ok()?,
            SharedValue { name: name?, value: value?, version: version?.parse().ok()? },
            is_overridden,
        ))
    };
    text.strip_prefix(HEAD)?.split_inclusive(|byte| *byte == b'\n').map(parse_line).collect()
}

impl Config {
    /// The values that were set in this cluster.
    pub fn shared_values(&self, cluster: u128) -> Vec<SharedValue> {
        let state = self.shared.values.state.lock();
        state.of(Some(cluster)).filter(|shared| !state.overridden.contains(&shared.name)).cloned().collect()
    }

    /// Takes over the values that are newer than the known ones, and applies those of the node. Returns the new values.
    /// Skips a value that only a newer release knows.
    pub fn adopt_shared_values(&self, cluster: u128, values: &[SharedValue]) -> Vec<SharedValue> {
        // Hold the lock until the settings have changed, so that an older value cannot overwrite a newer one there.
        let state = &mut *self.shared.values.state.lock();
        if state.cluster.replace(cluster) != Some(cluster) {
            state.values.clear();
        }
        let mut adopted = Vec::new();
        for given in values {
            let edit = state.edits.iter().find(|edit| edit.name == given.name && edit.version > given.version);
            let shared = edit.unwrap_or(given);
            if state.values.get(&shared.name).is_none_or(|known| known.version < shared.version)
                && let Ok(plan) = self.plan_shared([(shared.name.as_str(), shared.value.as_str())].into_iter())
            {
                let origin =
                    if edit.is_some() { "by an edit of this node's configuration" } else { "on the proxy port" };
                tracing::info!(directive = shared.name, value = shared.value, "set for all nodes {origin}");
                state.values.insert(shared.name.clone(), shared.clone());
                state.overridden.remove(&shared.name);
                state.adopted_names.insert(shared.name.clone());
                self.commit(&plan);
                adopted.push(shared.clone());
            }
        }
        adopted
    }

    /// The directives that were set for all nodes since the last call, even to the values that they had.
    pub fn take_adopted_names(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.shared.values.state.lock().adopted_names)
    }

    /// The version that a new change must exceed, whatever the clock of its coordinator says.
    pub fn newest_shared_version(&self) -> u64 {
        let state = self.shared.values.state.lock();
        state.values.values().chain(&state.edits).map(|shared| shared.version).max().unwrap_or(0)
    }

    /// Records values that an operator sets on every node in another way. Without this, a node that restarts would get
    /// the earlier values of the proxy port.
    pub fn replace_shared_values(&self, plan: &Plan) {
        let mut state = self.shared.values.state.lock();
        for (name, value) in plan.values() {
            state.overridden.remove(*name);
            if let Some(shared) = state.values.get_mut(*name).filter(|shared| shared.value != *value) {
                shared.value.clone_from(value);
                shared.version = shared.version.saturating_add(1);
            }
        }
    }

    /// Keeps the next start from replacing the values that CONFIG REWRITE has written.
    pub(crate) fn override_shared_values(&self, written: &Settings) {
        let mut state = self.shared.values.state.lock();
        let current = self.current();
        for param in of_all_nodes().filter(|param| param.value(written) == param.value(&current)) {
            if state.values.get(param.name).is_some_and(|shared| shared.value != param.text(written)) {
                state.overridden.insert(param.name.to_owned());
            }
        }
        // A single server saves no values.
        let cluster = state.cluster.filter(|_| state.saved.as_deref() != Some(HEAD));
        drop(state);
        cluster.into_iter().for_each(|cluster| self.save_shared_values(Some(cluster)));
    }

    /// Whether [`Self::save_shared_values`] has anything to do. This does no I/O.
    pub fn has_unsaved_shared_values(&self, cluster: Option<u128>) -> bool {
        self.shared.values.state.lock().unsaved(cluster).is_some()
    }

    /// Saves the values of this cluster for the next start, or none. This syncs a file.
    pub fn save_shared_values(&self, cluster: Option<u128>) {
        let _saving = self.shared.values.saving.lock();
        let Some(text) = self.shared.values.state.lock().unsaved(cluster) else { return };
        let path = self.shared_values_path();
        if self.shared.records.write(&path, &text).is_err() || !path.exists() {
            tracing::warn!("{} cannot be written: the next start gets these settings from other nodes", path.display());
        }
        self.shared.values.state.lock().saved = Some(text);
    }

    /// Applies the saved values, or the edits that replace them.
    pub(crate) fn load_shared_values(&self, edits: Vec<(&'static str, String)>, edited_ms: u64) {
        let path = self.shared_values_path();
        let text = self.shared.records.read(&path).unwrap_or_else(|| HEAD.to_vec());
        let saved = parse(&text).unwrap_or_else(|| {
            tracing::warn!("{} cannot be read: the node gets these settings from other nodes", path.display());
            Vec::new()
        });
        let after_saved = saved.iter().map(|(_, shared, _)| shared.version.saturating_add(1));
        let version = after_saved.fold(edited_ms << SharedValue::NODE_BITS, u64::max);
        let edits = edits.into_iter().map(|(name, value)| SharedValue { name: name.to_owned(), value, version });
        *self.shared.values.state.lock() = State { edits: edits.collect(), saved: Some(text), ..State::default() };
        let cluster = saved.first().map(|(cluster, ..)| *cluster);
        for (cluster, shared, is_overridden) in saved {
            if is_overridden {
                let mut state = self.shared.values.state.lock();
                state.cluster = Some(cluster);
                state.overridden.insert(shared.name.clone());
                state.values.insert(shared.name.clone(), shared.clone());
            }
            self.adopt_shared_values(cluster, &[shared]);
        }
        self.save_shared_values(cluster);
    }

    fn shared_values_path(&self) -> PathBuf {
        Path::new(&self.current().dir).join(FILE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shared(name: &str, value: &str, version: u64) -> SharedValue {
        SharedValue { name: name.to_owned(), value: value.to_owned(), version }
    }

    #[test]
    fn the_highest_version_wins_within_one_cluster() {
        let config = Config::defaults();
        let adopt = |cluster, name, value, version| {
            (
                config.adopt_shared_values(cluster, &[shared(name, value, version)]).len(),
                config.current().timeout_seconds,
            )
        };
        assert_eq!(adopt(1, "timeout", "5", 2), (1, 5));
        assert_eq!(adopt(1, "timeout", "6", 1), (0, 5));
        assert_eq!(adopt(1, "of-a-newer-release", "7", 3), (0, 5));
        assert_eq!((config.shared_values(1).len(), config.shared_values(2).len()), (1, 0));
        assert_eq!(adopt(2, "timeout", "8", 1), (1, 8));

        config.shared.values.state.lock().edits.push(shared("timeout", "9", 5));
        assert_eq!(adopt(2, "timeout", "10", 4), (1, 9));
        assert_eq!(adopt(2, "timeout", "11", 6), (1, 11));
    }

    #[test]
    fn any_value_survives_the_file_and_a_cut_line_is_detected() {
        for value in ["", "two words", "\"a\"\n\\é"] {
            let values = ["save", "maxmemory"].map(|name| (name.to_owned(), shared(name, value, 3))).into();
            let state = State { cluster: Some(7), values, saved: Some(Vec::new()), ..State::default() };
            let text = state.unsaved(Some(7)).unwrap();
            assert_eq!(parse(&text), Some(vec![(7, shared("save", value, 3), false)]));
            assert_eq!(parse(&text[..text.len() - 1]), None);
            assert_eq!(state.unsaved(Some(8)).unwrap(), HEAD);
        }
    }
}
