//! Keeps a copy of the shared ACL users in the file `saved-users` in `dir`. A node gets these users from a log, which it
//! opens only when enough other nodes answer. Until then the copy decides who may log in.
//!
//! The file has the line [`HEAD`], a line with the version of the users, and their stored form. Or it has only the line
//! [`UNSHARED`]. Without the file, as after an upgrade or a restore, a start searches the log.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use node::config::Config;
use node::{LocalReplicas, Node, StoredCluster};
use storage::Opened;
use tokio::sync::Notify;

/// The name of the file.
pub(crate) const FILE: &str = "saved-users";
const HEAD: &[u8] = b"# Cairn users 1\n";
const UNSHARED: &[u8] = b"# Cairn users 1: as in the configuration\n";
/// Applies in place of a copy that cannot be read.
const NOBODY: &[u8] = b"user default off resetpass\n";
const RETRY_AFTER: Duration = Duration::from_millis(250);

fn path_of(config: &Config) -> PathBuf {
    Path::new(&config.current().dir).join(FILE)
}

fn encode(users: Option<(u64, Vec<u8>)>) -> Vec<u8> {
    users.map_or_else(
        || UNSHARED.to_vec(),
        |(version, stored)| [HEAD, format!("{version}\n").as_bytes(), &stored].concat(),
    )
}

fn decode(text: &[u8]) -> Option<(u64, &[u8])> {
    let mut parts = text.strip_prefix(HEAD)?.splitn(2, |byte| *byte == b'\n');
    Some((str::from_utf8(parts.next()?).ok()?.parse().ok()?, parts.next()?))
}

/// Lets the saved users apply until the node has loaded its data, together with the edits in its files.
pub(crate) async fn load(config: &Config, opened: &Opened) {
    let path = path_of(config);
    let saved = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => search_log(opened).await.unwrap_or_default(),
        read => read.unwrap_or_default(),
    };
    if saved != UNSHARED && !decode(&saved).is_some_and(|(version, stored)| config.use_saved_users(version, stored)) {
        tracing::warn!("{} cannot be read: nobody can log in until the data is loaded", path.display());
        config.use_saved_users(0, NOBODY);
    }
    config.use_user_edits();
    // The node confirms no change of the users before `keep_saving` runs.
    config.record_saved_users(0);
}

/// Returns what the file would hold.
async fn search_log(Opened { identity, store, .. }: &Opened) -> io::Result<Vec<u8>> {
    let held = LocalReplicas::from_manifest(&identity.record()).map_err(io::Error::other)?;
    let users = match (held.cluster, held.shards.first()) {
        (Some(meta), _) => StoredCluster::read(store, meta)
            .await
            .map(|cluster| cluster.users.to_vec())
            .filter(|users| !users.is_empty()),
        (None, Some(replica)) => node::logged_users(store, replica.group).await?.map(|users| users.to_vec()),
        (None, None) => None,
    };
    // Shared users have at least this version.
    Ok(encode(users.map(|users| (1, users))))
}

/// Saves the users now and after each change. Call it once the node has loaded its data. Never returns.
pub(crate) async fn keep_saving(node: &Node, config: &Config) {
    // After a recovery, the newest users may have a lower version than the saved ones.
    while config.has_saved_users() && !node.confirm_users().await {
        tokio::time::sleep(RETRY_AFTER).await;
    }
    config.drop_saved_users();
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    config.watch_users(move |_| notifier.notify_one());
    loop {
        // Read the version BEFORE the users, so that the users have at least this version.
        let version = config.users_version();
        let users = config.shared_users();
        // Record the change BEFORE saving it. A start after a crash in between then sees it as a missed change.
        config.record_changed_users(|| crate::next_start::read_users(config));
        let path = path_of(config);
        if let Err(why) = config.keep_file(&path, encode(users)) {
            tracing::warn!("{} is outdated, so the next start begins with older users: {why}", path.display());
        }
        config.record_saved_users(version);
        changed.notified().await;
    }
}

/// Has the sessions check their early logins once the node has the changes that it has missed while it was down.
pub(crate) async fn catch_up(node: &Node, config: &Config) {
    if !node.has_other_nodes() {
        return;
    }
    while !node.confirm_users().await {
        tokio::time::sleep(RETRY_AFTER).await;
    }
    config.record_catch_up();
}

/// Makes the edits in the node's files a change of the shared users. Waits for a majority if there are any.
pub(crate) async fn share_edits(node: &Node, config: &Config) {
    while config.has_user_edits() && node.share_user_edits().await.is_err() {
        tokio::time::sleep(RETRY_AFTER).await;
    }
}
