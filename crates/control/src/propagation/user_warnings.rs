//! Warns when the ACL users in a node's own files have no effect, because the users that all nodes share take
//! precedence.

use config::Config;
use topology::Topology;

/// Warns about ACL definitions in the node's files that have no effect: rules about commands that Cairn lacks, and
/// users that differ from the shared users or are missing.
pub(crate) fn log_unused(config: &Config) {
    config.warn_of_foreign_rules();
    if config.shared_users_version() == 0 {
        return;
    }
    let (settings, active) = (config.current(), config.users());
    let lost = config.overridden_users(&settings.users);
    if !lost.is_empty() {
        tracing::warn!(
            users = lost.join(" "),
            "these users of this node differ from those that all nodes share, which take precedence (ACL LOAD takes the aclfile of a node for all)"
        );
    }
    if lost.iter().any(|name| name == "default") && active.log_in(b"default", b"").is_some() {
        tracing::warn!(
            "the user default needs NO PASSWORD, whatever the files say: change that with ACL SETUSER default"
        );
    }
    let has_files = !settings.aclfile.is_empty() || settings.users.defined().next().is_some();
    let unlisted = active.iter().filter(|user| user.is_on() && settings.users.find(user.name()).is_none());
    let unlisted: Vec<_> = unlisted.map(|user| String::from_utf8_lossy(user.name())).collect();
    if unlisted.is_empty() {
        return;
    }
    if has_files {
        tracing::warn!(
            users = unlisted.join(" "),
            "these users are not in the files of this node, but CAN STILL LOG IN: remove them with ACL DELUSER"
        );
    } else {
        tracing::info!(
            users = unlisted.join(" "),
            "these users are stored with the data, and can log in until ACL DELUSER"
        );
    }
}

/// After the node has joined a cluster: logs which of its own ACL users were replaced, or that the cluster has no
/// users.
pub(crate) fn log_replaced(config: &Config, local: &config::Users, topology: &Topology) {
    if topology.users().version > 0 {
        let lost = config.overridden_users(local);
        if !lost.is_empty() {
            tracing::warn!(users = lost.join(" "), "the users of the cluster have replaced these of this node");
        }
    } else if local.defined().next().is_some() {
        tracing::warn!(
            "the cluster has no users: those of this node apply only here, until ACL SETUSER or ACL LOAD makes them those of all nodes"
        );
    }
}
