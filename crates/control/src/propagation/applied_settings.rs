//! The settings that each replica of the node has applied. The node's configuration shows those of its home shard.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use config::{Config, ShardSettings};
use parking_lot::Mutex;
use shard::{Replica, Shard};

/// A directive of a shard, and its value.
pub(crate) type Pair = (&'static str, String);

/// What the node knows about the settings of one replica.
#[derive(Default)]
pub(crate) struct ReplicaSettings {
    /// `None` while the replica has the defaults, because no entry or snapshot has given it settings.
    applied: Option<ShardSettings>,
    /// The replica has had other settings than the defaults.
    was_configured: bool,
    is_home: bool,
    /// When each directive has last changed, by the log clock. A snapshot gives only an upper bound.
    changed_ms: BTreeMap<&'static str, u64>,
    /// The settings that wait for a newer log format. Any change of the same directive ends that.
    postponed: Vec<Pair>,
}

impl ReplicaSettings {
    /// Records the settings that an entry or a snapshot has given the replica.
    pub(crate) fn record(&mut self, settings: &ShardSettings, time_ms: u64, config: &Config) {
        if let Some(before) = self.applied.as_ref().map(ShardSettings::to_pairs) {
            let changed = settings.to_pairs().into_iter().filter(|pair| !before.contains(pair));
            self.changed_ms.extend(changed.map(|(name, _)| (name, time_ms)));
        }
        let (before, after) = (self.pairs(), settings.to_pairs());
        self.postponed.retain(|(name, _)| after.iter().any(|pair| pair.0 == *name && before.contains(pair)));
        self.applied = Some(settings.clone());
        self.was_configured |= settings.to_pairs() != ShardSettings::default().to_pairs();
        if self.is_home {
            config.adopt_shard(settings);
        }
    }

    fn pairs(&self) -> Vec<Pair> {
        self.applied.as_ref().map_or_else(|| ShardSettings::default().to_pairs(), ShardSettings::to_pairs)
    }
}

type Tracked = Arc<Mutex<ReplicaSettings>>;

/// The settings of all replicas of the node.
#[derive(Default)]
pub(crate) struct AppliedSettings(Mutex<Vec<(Weak<Shard>, Tracked)>>);

impl AppliedSettings {
    /// Registers the record that a new replica keeps current.
    pub(crate) fn track(&self, replica: &Replica, settings: Tracked) {
        let mut tracked = self.0.lock();
        tracked.retain(|(shard, _)| shard.strong_count() > 0);
        tracked.push((Arc::downgrade(&replica.shard), settings));
    }

    fn of(&self, replica: &Replica) -> Tracked {
        let tracked = self.0.lock();
        let found = tracked.iter().find(|(shard, _)| shard.as_ptr() == Arc::as_ptr(&replica.shard));
        Arc::clone(&found.expect("every replica is tracked from its creation").1)
    }

    /// Lets `config` show the settings of this replica, and of no other.
    pub(crate) fn set_home(&self, replica: &Replica, config: &Config) {
        let home = self.of(replica);
        if home.lock().is_home {
            return;
        }
        let mut had_settings = false;
        for (_, other) in self.0.lock().iter() {
            let mut other = other.lock();
            had_settings |= std::mem::take(&mut other.is_home) && other.applied.is_some();
        }
        let mut home = home.lock();
        home.is_home = true;
        // Until a home replica has had settings, `config` shows those of the file.
        let shown = home.applied.clone().or_else(|| had_settings.then(ShardSettings::default));
        if let Some(shown) = shown.as_ref().filter(|_| had_settings) {
            let pairs = config.current().shard.to_pairs().into_iter().zip(shown.to_pairs());
            for ((directive, before), (_, now)) in pairs.filter(|(before, now)| before != now) {
                tracing::warn!(directive, before, now, "this node has moved to another shard, whose settings apply");
            }
        }
        shown.iter().for_each(|settings| config.adopt_shard(settings));
    }

    /// Records that a replica has the defaults, unless it has got other settings.
    pub(crate) fn confirm_defaults(&self, replica: &Replica, config: &Config) {
        let tracked = self.of(replica);
        let mut settings = tracked.lock();
        if settings.applied.is_none() {
            settings.record(&ShardSettings::default(), 0, config);
        }
    }

    /// The settings that an entry or a snapshot has given a replica, if any.
    pub(crate) fn stored(&self, replica: &Replica) -> Option<Vec<Pair>> {
        self.of(replica).lock().applied.as_ref().map(ShardSettings::to_pairs)
    }

    /// Whether the replica's snapshot or log has ever changed a setting.
    pub(crate) fn was_configured(&self, replica: &Replica) -> bool {
        self.of(replica).lock().was_configured
    }

    /// Whether the replica has seen a change of this directive after a time, in ms since 1970.
    pub(crate) fn has_changed_since(&self, replica: &Replica, directive: &str, time_ms: u64) -> bool {
        self.of(replica).lock().changed_ms.get(directive).is_some_and(|changed_ms| *changed_ms > time_ms)
    }

    /// Adds settings that wait for a newer log format.
    pub(crate) fn postpone(&self, replica: &Replica, pairs: Vec<Pair>) {
        let tracked = self.of(replica);
        let postponed = &mut tracked.lock().postponed;
        postponed.retain(|(name, _)| pairs.iter().all(|pair| pair.0 != *name));
        postponed.extend(pairs);
    }

    /// The settings that wait for a newer log format.
    pub(crate) fn postponed(&self, replica: &Replica) -> Vec<Pair> {
        self.of(replica).lock().postponed.clone()
    }

    /// The current settings of a replica.
    pub(crate) fn pairs(&self, replica: &Replica) -> Vec<Pair> {
        self.of(replica).lock().pairs()
    }

    /// Whether a replica has applied all of these settings.
    pub(crate) fn has(&self, replica: &Replica, pairs: &[Pair]) -> bool {
        let applied = self.pairs(replica);
        pairs.iter().all(|pair| applied.contains(pair))
    }
}
