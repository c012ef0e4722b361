//! Gives the shard of a node the directives that an operator has changed in the node's configuration.

use std::time::Duration;

use node::Node;
use node::config::{Config, ShardSettings};
use raft::Clock as _;
use tokio::sync::watch;

use crate::process::clock::SystemClock;

const RETRY_AFTER: Duration = Duration::from_millis(250);

/// Applies the edits in the configuration of this start. Then warns of each other value that the shard
/// does not have.
pub(crate) async fn share_edits(node: &Node, config: &Config) {
    if node.stands_alone() {
        // It applies its whole configuration, but may have peers at its next start.
        config.save_shared_values(None);
        return config.record_shard_settings();
    }
    if config.shard_edits().is_empty() {
        // Write the record before the wait below, which lasts as long as the shard has no majority.
        config.record_shard_settings();
    }
    while !node.share_setting_edits().await {
        tokio::time::sleep(RETRY_AFTER).await;
    }
    let defaults = ShardSettings::default().to_pairs();
    for (pair, (_, stored)) in config.configured_for_shard().to_pairs().iter().zip(config.current().shard.to_pairs()) {
        let (name, value) = pair;
        if *value != stored && !defaults.contains(pair) {
            tracing::warn!(
                "the shard keeps {name} {stored}, although this node is configured with {value}: CONFIG SET changes it"
            );
        }
    }
}

/// Calls [`Config::record_superseded_edits`] after each change. Never returns.
pub(crate) async fn keep_recording(node: &Node, config: &Config) {
    let (sender, mut changes) = watch::channel(0);
    config.watch(move |_| _ = sender.send_replace(SystemClock.wall_ms()));
    let mut before = config.current();
    drop(config.take_adopted_names());
    while changes.changed().await.is_ok() {
        let changed_ms = *changes.borrow_and_update();
        let set = config.take_adopted_names();
        let now = config.current();
        // A single server applies its whole file at each start.
        if !node.stands_alone() {
            config.record_superseded_edits(changed_ms, &before, &set);
        }
        before = now;
    }
}
