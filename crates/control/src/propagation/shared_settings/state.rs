//! What a node remembers for shared settings: their values and versions.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use config::Config;
use parking_lot::Mutex;
use raft::GroupId;
use tokio::sync::Notify;

use super::messages::SharedValue;

/// The values that proxy clients have given to shared directives.
#[derive(Default)]
pub(crate) struct SharedSettings {
    /// The values by name, and the cluster in which they were set. A node does not take them along to another cluster.
    values: Mutex<(Option<GroupId>, BTreeMap<String, SharedValue>)>,
    /// Notified when the node takes over a value.
    pub(super) adopted: Notify,
    /// Resets the statistics of the node.
    pub(super) reset_stats: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl SharedSettings {
    /// The values that were set in this cluster.
    pub(crate) fn values(&self, cluster: GroupId) -> Vec<SharedValue> {
        let known = self.values.lock();
        known.1.values().filter(|_| known.0 == Some(cluster)).cloned().collect()
    }

    /// Takes over the values that are newer than the known ones, and applies those of the node to `config`. Returns the
    /// new values. Skips a value that only a newer release knows.
    pub(crate) fn adopt(&self, config: &Config, cluster: GroupId, values: &[SharedValue]) -> Vec<SharedValue> {
        // Hold the lock until `config` has changed, so that an older value cannot overwrite a newer one there.
        let mut known = self.values.lock();
        if known.0 != Some(cluster) {
            *known = (Some(cluster), BTreeMap::new());
        }
        let mut adopted = Vec::new();
        for shared in values {
            if known.1.get(&shared.name).is_none_or(|known| known.version < shared.version)
                && let Ok(plan) = config.plan_shared([(shared.name.as_str(), shared.value.as_str())].into_iter())
            {
                tracing::info!(directive = shared.name, value = shared.value, "set for all nodes on the proxy port");
                known.1.insert(shared.name.clone(), shared.clone());
                config.commit(&plan);
                adopted.push(shared.clone());
                self.adopted.notify_one();
            }
        }
        adopted
    }

    /// Replaces known values, and keeps their versions.
    pub(super) fn replace(&self, values: &[(&'static str, String)]) {
        let mut known = self.values.lock();
        for (name, value) in values {
            known.1.get_mut(*name).into_iter().for_each(|shared| shared.value.clone_from(value));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_version_wins_within_one_cluster() {
        let (shared, config) = (SharedSettings::default(), Config::defaults());
        let adopt = |cluster, name: &str, value: &str, version| {
            let values = [SharedValue { name: name.to_owned(), value: value.to_owned(), version }];
            (shared.adopt(&config, GroupId(cluster), &values).len(), config.current().timeout_seconds)
        };
        assert_eq!(adopt(1, "timeout", "5", 2), (1, 5));
        assert_eq!(adopt(1, "timeout", "6", 1), (0, 5));
        assert_eq!(adopt(1, "of-a-newer-release", "7", 3), (0, 5));
        assert_eq!((shared.values(GroupId(1)).len(), shared.values(GroupId(2)).len()), (1, 0));
        assert_eq!(adopt(2, "timeout", "8", 1), (1, 8));
    }
}
