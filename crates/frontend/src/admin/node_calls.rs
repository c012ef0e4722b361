//! The calls that ask individual nodes to do something: restart, recover, run a job, or change a setting.

use std::collections::BTreeSet;
use std::time::Duration;

use admin_api::{CancelRequest, Cluster, ImportRequest, Node, NodeRequest, Outcome, Question, SetRequest};
use commands::Subscribed;
use control::ConfigCommand;
use resp::ErrorLine;
use topology::{Change, Setting};

use super::jobs::JobSpec;
use super::report::{REPLACE_AFTER, REPLICATION_FACTOR};
use super::status::cluster_status;
use super::{ANSWER_WITHIN, CallResult, ask, changes, recovery, request_node, step};
use crate::error_reply::lost_at_restart;
use crate::replication::sentinel::SENTINEL_HELLO;
use crate::service::Service;

/// Finds the node with this name. Fails if the node is unreachable.
pub(super) fn responsive_node<'a>(cluster: &'a Cluster, name: &str) -> CallResult<&'a Node> {
    let found = cluster.node(name).map_err(ErrorLine::err)?;
    if found.answers {
        Ok(found)
    } else {
        Err(ErrorLine::err(format!("{} does not answer: start it first", found.address)))
    }
}

pub(super) async fn request_unless_dry_run(
    node: &Service,
    to: &Node,
    question: Question,
    dry_run: bool,
) -> CallResult<()> {
    if dry_run { Ok(()) } else { request_node(node, to, &question).await }
}

pub(crate) async fn restart(node: &Service, request: NodeRequest) -> CallResult {
    let cluster = cluster_status(node).await?;
    let named = responsive_node(&cluster, &request.node)?;
    if let Some(problem) = cluster.restart_obstacle().filter(|_| !request.force) {
        return Err(ErrorLine::err(format!(
            "No node is restarted while {}: {}. Or use --force",
            problem.text, problem.advice
        )));
    }
    if !request.dry_run {
        request_node::<()>(node, named, &Question::Restart).await?;
    } else if named.process.as_ref().is_some_and(|process| process.topology_format > 0) {
        // An earlier version reports no format, and does not know this question.
        request_node::<()>(node, named, &Question::CheckRestart).await?;
    }
    Ok(step(format!("restart {}", named.address)))
}

pub(crate) async fn recover(node: &Service, request: NodeRequest) -> CallResult {
    let cluster = cluster_status(node).await?;
    if cluster.mode == "cluster" {
        return recovery::recover(node, cluster, request).await;
    }
    let lost = cluster.shards.iter().find(|shard| cluster.has_lost_majority(shard)).ok_or(recovery::NOTHING_LOST)?;
    let best = cluster.best_survivor(lost).ok_or("ERR No server answers")?;
    let named = responsive_node(&cluster, if request.node.is_empty() { &best.node } else { &request.node })?;
    // A server that has returned empty is listed twice at its address.
    let addresses: BTreeSet<&str> = cluster.nodes.iter().map(|listed| &*listed.address).collect();
    let others = Vec::from_iter(addresses.into_iter().filter(|other| *other != named.address));
    let copy = lost.replicas.iter().find(|replica| replica.node == named.id);
    if let Some(copy) = copy.filter(|copy| !copy.log_error.is_empty()) {
        return Err(ErrorLine::err(format!("{} {}", named.address, lost_at_restart(&copy.log_error))));
    }
    let warning = match copy {
        Some(copy) if copy.differs => " A check has found that its data DIFFERS from its master's.",
        Some(copy) if copy.is_disputed => {
            " A check has found that another copy DIFFERS from it, so it may be the wrong one."
        }
        _ => "",
    };
    let plan = format!(
        "make {} the only voter.{warning} The last writes may be MISSING. Never start {} again without emptying their data directories",
        named.address,
        others.join(" and ")
    );
    if !request.force && !request.dry_run {
        return Err(ErrorLine::err(format!("This would {plan}. Confirm that with --force")));
    }
    request_unless_dry_run(node, named, Question::Recover, request.dry_run).await?;
    Ok(step(plan))
}

/// Runs the call Import if `import` is set, and otherwise the call Backup.
pub(crate) async fn job(node: &Service, import: Option<ImportRequest>, dry_run: bool) -> CallResult {
    let (settings, cluster) = (node.config.current(), cluster_status(node).await?);
    let mut outcome = step(match JobSpec::of(import.as_ref(), &settings)? {
        JobSpec::Backup(_) => format!("write a backup to {} on {}", settings.backup_dir, cluster.answered_by),
        JobSpec::Import { source, .. } => format!("copy the keys of {}, until nothing changes there", source.address),
    });
    if !dry_run {
        let local = cluster.node(&node.control.id().to_string()).map_err(ErrorLine::err)?;
        let id: String = request_node(node, local, &Question::BeginJob(import.clone())).await?;
        // Without `replace`, a retry would fail on the keys that the first attempt has copied.
        if let Some(import) = import.filter(|import| import.replace && cluster.mode == "cluster") {
            // If a node misses this request and later takes over the import, the import fails.
            ask::<()>(node, |_| true, &Question::KeepImport(id.clone(), import), ANSWER_WITHIN).await;
        }
        outcome.operations.push(id);
    }
    Ok(outcome)
}

pub(crate) async fn cancel(node: &Service, request: CancelRequest) -> CallResult {
    let cluster = cluster_status(node).await?;
    changes::refuse_stale(&cluster)?;
    let operation = cluster.operation(&request.operation).map_err(ErrorLine::err)?;
    if cluster.mode == "cluster" {
        changes::cancel(node, &operation.id, request.dry_run).await?;
    } else {
        let worker = cluster.node(operation.subject.trim_start_matches("on ")).map_err(ErrorLine::err)?;
        request_unless_dry_run(node, worker, Question::CancelJob(operation.id.clone()), request.dry_run).await?;
    }
    Ok(step(format!("cancel: {}", operation.title())))
}

const OTHERS_NEED_SECRET: &str =
    "WARNING: give it to all sidecars and Sentinels too, within an hour and before any node restarts";

const SENTINELS_NEED_PASSWORD: &str =
    "WARNING: send each Sentinel `SENTINEL SET NAME auth-pass PASSWORD` now, or its clients will find no master";

/// Sets a directive on all nodes that answer. Each of them checks the value before any node applies it.
pub(crate) async fn set(node: &Service, request: SetRequest) -> CallResult {
    if let Some(setting) = of_topology(&request) {
        changes::change(node, vec![Change::Set(setting?)], request.dry_run).await?;
        return Ok(step(format!("set {} for the cluster", request.name)));
    }
    let cluster = cluster_status(node).await?;
    let servers = cluster.nodes.iter().filter(|shown| shown.role != "voter");
    let (nodes, silent): (Vec<&Node>, Vec<&Node>) = servers.partition(|shown| shown.answers);
    for shown in &nodes {
        let check = Question::Set(SetRequest { dry_run: true, ..request.clone() });
        request_node::<()>(node, shown, &check).await?;
    }
    for (count, shown) in nodes.iter().enumerate().filter(|_| !request.dry_run) {
        set_on(node, shown, &request).await.map_err(|why| {
            why.reworded(|why| {
                format!("{}. {count} nodes have the new value: repeat the call", why.trim_end_matches('.'))
            })
        })?;
    }
    if silent.is_empty() {
        let mut outcome = step(format!("set {} on all nodes", request.name));
        let is_secret = ["cluster-secret", "masterauth"].iter().any(|name| request.name.eq_ignore_ascii_case(name));
        outcome.steps.extend(is_secret.then(|| OTHERS_NEED_SECRET.to_owned()));
        let is_login = request.name.eq_ignore_ascii_case("requirepass");
        let has_sentinels = node.notifier.subscriber_index.subscriber_count(Subscribed::Channel, SENTINEL_HELLO) > 0
            || cluster.nodes.iter().any(|shown| shown.role == "voter");
        outcome.steps.extend((is_login && has_sentinels).then(|| SENTINELS_NEED_PASSWORD.to_owned()));
        return Ok(outcome);
    }
    let silent: Vec<String> = silent.iter().map(|shown| shown.address.clone()).collect();
    let done = format!("set {} on {} of {} nodes", request.name, nodes.len(), nodes.len() + silent.len());
    Ok(match share(node, &request).await {
        true if !request.save => {
            step(format!("{done}, and on a node that is down when it returns: {}", silent.join(" and ")))
        }
        _ => Outcome { skipped_nodes: silent, ..step(done) },
    })
}

/// Sets a directive on one node. Tries twice, because `tls-cluster yes` closes the links that carry the request.
async fn set_on(node: &Service, to: &Node, request: &SetRequest) -> CallResult<()> {
    const RECONNECTED_WITHIN: Duration = Duration::from_secs(1);
    let question = Question::Set(request.clone());
    if request_node::<()>(node, to, &question).await.is_ok() {
        return Ok(());
    }
    tokio::time::sleep(RECONNECTED_WITHIN).await;
    request_node(node, to, &question).await
}

/// Makes the nodes pass a value on to those that return. Returns false if the directive cannot be shared, or if the
/// nodes have no majority for that.
async fn share(node: &Service, request: &SetRequest) -> bool {
    let plan = node.config.plan_for_proxy(&[(request.name.as_bytes(), request.value.as_bytes())], false);
    let Some(shared) = plan.ok().map(|plan| plan.shared).filter(|shared| !shared.is_empty()) else { return false };
    request.dry_run || Box::pin(control::configure_all(&node.control, ConfigCommand::Set, shared)).await.is_ok()
}

/// Parses the request as a cluster-wide setting. Returns `None` if the topology does not store this directive.
fn of_topology(SetRequest { name, value, .. }: &SetRequest) -> Option<CallResult<Setting>> {
    let (setting, range) = match &*name.to_ascii_lowercase() {
        REPLICATION_FACTOR => (
            value.parse().ok().filter(|count| count % 2 == 1 && *count <= 9).map(Setting::ReplicationFactor),
            "1, 3, 5, 7 or 9",
        ),
        REPLACE_AFTER => {
            (value.parse().ok().filter(|ms| *ms >= 1000).map(Setting::VoterReplaceAfterMs), "1000 or more")
        }
        _ => return None,
    };
    Some(setting.ok_or_else(|| ErrorLine::err(format!("The value of {name} must be {range}"))))
}
