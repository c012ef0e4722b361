//! What the next start of a node would do with its files as they are now.

use admin_api::{Problem, Warning};
use config::{Settings, Users};

use super::{lacks_descriptors, problem, warning};
use crate::service::Service;

#[derive(Default)]
pub(in crate::admin) struct NextStart {
    /// The start would fail, or would cost the shard its writes or keys.
    pub(in crate::admin) problem: Option<Problem>,
    /// The start would work, but harm the other nodes too.
    pub(in crate::admin) is_harmful: bool,
    /// Names the edits that wait for the start.
    pub(in crate::admin) warning: Option<Warning>,
}

impl NextStart {
    /// Reads the files.
    pub(in crate::admin) fn of(node: &Service) -> Self {
        let next = match read(node) {
            Ok(next) => next,
            // A node without free descriptors cannot read its files, and reports that.
            Err(_) if lacks_descriptors(node) => return Self::default(),
            Err((why, advice)) => {
                let problem = problem("member", format!("could not start again, because {why}"), advice);
                return Self { problem: Some(problem), ..Self::default() };
            }
        };
        let users = node.config.pending_users(&next);
        let mut edits = node.config.pending_edits(&next);
        edits.extend(users.as_ref().map(|_| "users"));
        let problem = harm(node, &next, &edits, users.as_ref()).map(|harm| {
            let text = format!("has an edit in its files with which its next start would {harm}");
            problem("member", text, "undo the edit; if it is meant, make the change with a command first")
        });
        let warning = edits.first().map(|first| {
            let text = format!("the files were edited, so the next start changes {}", edits.join(", "));
            warning(first, text, "check that clients can work with the change and restart, or undo the edit")
        });
        let is_harmful = problem.is_some();
        let problem = problem.or_else(|| of_unsaved_secret(node)).or_else(|| of_peer_tls(node, &next));
        Self { problem, is_harmful, warning }
    }
}

/// Reports a secret for peers that only CONFIG SET has changed. The peers forget the previous one.
fn of_unsaved_secret(node: &Service) -> Option<Problem> {
    let name = if node.config.current().cluster_secret.is_empty() { "masterauth" } else { "cluster-secret" };
    let is_unsaved = node.config.unsaved_secrets().contains(&name) && !node.control.other_nodes().is_empty();
    is_unsaved.then(|| {
        let text = format!("would restart with its former {name}, which the other nodes stop accepting");
        let advice = "send it CONFIG REWRITE, or change the secret where its configuration comes from and restart it";
        // That restart may be the remedy.
        Problem { allows_restart: true, ..problem("member", text, advice) }
    })
}

/// Reports a next start that would not agree with the other nodes on TLS.
fn of_peer_tls(node: &Service, next: &Settings) -> Option<Problem> {
    let has_certificate = |Settings { tls, .. }: &Settings| {
        !(tls.cert_file.is_empty()
            || tls.key_file.is_empty()
            || tls.ca_cert_file.is_empty() && tls.ca_cert_dir.is_empty())
    };
    let (text, advice) = if !has_certificate(next) && node.control.links().iter().any(|link| link.needs_encryption) {
        (
            "would restart without the certificate that its links to the other nodes need",
            "send it CONFIG REWRITE, or add the tls- directives where its configuration comes from and restart it",
        )
    } else if next.encrypts_peers()
        && !has_certificate(&node.config.current())
        && !node.control.other_nodes().is_empty()
    {
        (
            "would restart with TLS between nodes, which the other nodes may lack",
            "load the certificates on all nodes with CONFIG SET first, or undo the edit",
        )
    } else {
        return None;
    };
    // That restart may be the remedy.
    Some(Problem { allows_restart: true, ..problem("member", text.to_owned(), advice) })
}

/// The error has the cause and the advice.
fn read(node: &Service) -> Result<Settings, (String, &'static str)> {
    const REPAIR_USERS: &str = "repair the file; ACL LOAD names the line, and ACL SAVE writes it anew";
    const REPAIR: &str = "repair the file, or what it names; `cairn-server --check-config FILE` explains an error";
    let aclfile = node.config.current().aclfile.clone();
    let users = (!aclfile.is_empty()).then(|| node.config.read_users()).transpose();
    let users = users.map_err(|_| ("its aclfile does not load".to_owned(), REPAIR_USERS))?;
    let checked = (node.process.check_configuration)(&node.config);
    let mut next = checked.map_err(|why| (format!("of its configuration: {why}"), REPAIR))?;
    // A server that has joined later finds the others without the list.
    let needs_list = node.control.cluster().is_none() && !node.control.is_peered();
    if needs_list && next.initial_members.is_empty() && node.config.current().initial_members.len() > 1 {
        return Err(("of its configuration: it lacks initial-members".to_owned(), REPAIR));
    }
    // A node without a configuration file may have an aclfile too.
    if let Some(users) = users.filter(|_| next.aclfile == aclfile) {
        next.users = users;
    }
    Ok(next)
}

fn harm(node: &Service, next: &Settings, edits: &[&str], users: Option<&Users>) -> Option<&'static str> {
    let home = node.control.home();
    let status = home.status();
    let copy_count = status.voters.values().chain(status.learners.values()).filter(|one| !one.is_vote_only).count();
    if edits.contains(&"maxmemory")
        && (1..=home.shard.limits.memory.used_bytes().max(1)).contains(&next.shard.maxmemory_bytes)
    {
        Some("set maxmemory below the size of the shard's data")
    } else if users.is_some_and(|users| !users.has_writer()) {
        Some("leave no user that may write")
    } else if edits.contains(&"min-replicas-to-write") && next.replication.min_replicas() >= Some(copy_count) {
        Some("set min-replicas-to-write above the number of replicas")
    } else {
        None
    }
}
