//! The warnings of a node. They change no exit code of `cairn-admin status`.

use std::sync::Arc;

use admin_api::Warning;
use shard::Replica;

use super::{announced, certificate_seconds, long_script, second_master, sentinels, warning};
use crate::service::Service;

/// A certificate with less time left causes a warning.
const CERTIFICATE_WARNING_SECONDS: u64 = 7 * 24 * 3600;

/// What an operator should look at, although it may be intended or harmless.
pub(in crate::admin) fn warnings(node: &Service) -> impl Iterator<Item = Warning> {
    let expiring = certificate_seconds(node).filter(|seconds| (1..CERTIFICATE_WARNING_SECONDS).contains(seconds));
    let expiring = expiring.map(|_| {
        warning(
            "tls-cert-file",
            "a certificate expires within a week".to_owned(),
            "renew it; `INFO tls` shows which one",
        )
    });
    let unverified = control::skipped_trial(&node.control).map(|why| {
        let text = format!("the last check has not verified that raft/db opens, because {why}");
        warning(admin_api::CHECK_DIRECTIVE, text, "restart only one such node at a time")
    });
    let lacks_checks = |replica: &Arc<Replica>| !replica.shard.formats.allows(shard::CHECK_FORMAT);
    let holds = node.config.current().hold_formats != config::HoldFormats::No;
    let unchecked = (holds && node.control.replicas().iter().any(lacks_checks)).then(|| {
        let text = "no check compares the copies or reads the files".to_owned();
        warning("hold-formats", text, "set hold-formats to no once the upgrade is final")
    });
    let unsaved = node.config.unsaved_secrets().into_iter().map(move |name| {
        let text = format!("{name} was changed only at run time, so a restart may bring the old value back");
        warning(name, text, "send CONFIG REWRITE, or change it where the node's configuration comes from")
    });
    let runaway = long_script(node, &node.scripts.running).map(|(client, kill)| {
        let text = format!("a read-only script of client {client} keeps a processor busy");
        warning("busy-reply-threshold", text, &format!("wait, or send `{kill}` there"))
    });
    let late = (node.process.memory.probe.has_late_rlimit)().then(|| {
        let text = "a memory rlimit was set after the start, so freed memory still counts against it".to_owned();
        warning("maxmemory", text, "restart the node under that limit")
    });
    let unnamed = sentinels::last_of_a_name(node).map(|sentinel| {
        let text =
            format!("the Sentinel {sentinel} is down, and no other Sentinel knows the master under the same name");
        warning("sentinel monitor", text, "give the other Sentinels that master name, if clients use it")
    });
    let rotating = !node.config.current().cluster_secret_old.is_empty() && node.control.has_peer_with_old_secret();
    let rotating = rotating.then(|| {
        let text = "a sidecar or Sentinel has connected with cluster-secret-old".to_owned();
        warning(
            "cluster-secret-old",
            text,
            "restart the sidecars and Sentinels with the new secret before you remove that line",
        )
    });
    let open = (!node.config.current().requirepass.is_empty() && node.config.users().needs_no_login()).then(|| {
        let text = "clients need NO PASSWORD, because the rule nopass overrides requirepass".to_owned();
        warning("requirepass", text, "give the user default a password with ACL SETUSER")
    });
    let rescued = control::rescued_copies(&node.control).into_iter().map(|path| {
        let text = format!("a recovery may have lost acknowledged writes, which the backup {path} has");
        warning("dir", text, "restore it into a separate server, copy the keys that you need, and delete that folder")
    });
    let recovered = second_master::of_former_members(node);
    let others =
        [recovered, open, rotating, runaway, late, unnamed].into_iter().flatten().chain(announced::warnings(node));
    [expiring, unverified, unchecked].into_iter().flatten().chain(unsaved).chain(rescued).chain(others)
}
