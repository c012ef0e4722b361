//! The calls Check and Resync: compare the replicas of all shards, and replace those that differ.

use std::sync::Arc;

use admin_api::{CheckRequest, CheckResult, Finding, NodeRequest, Question, ShardCheck, short_id};
use control::Verdict;
use raft::Clock;
use resp::ErrorLine;
use shard::Replica;

use super::node_calls::responsive_node;
use super::status::cluster_status;
use super::{ANSWER_WITHIN, CallResult, ask, shown, step};
use crate::error_reply::superseded;
use crate::service::Service;

/// How long a node may take to save its copies.
const SAVED_WITHIN: std::time::Duration = std::time::Duration::from_secs(1800);

/// Asks the leaders of all shards.
pub(crate) async fn check(node: &Service, request: CheckRequest) -> CallResult<CheckResult> {
    if let Some(master) = node.control.superseded_by() {
        return Err(ErrorLine::err(superseded(&master)));
    }
    let question = Question::Check(request.clone());
    let (cluster, answers) =
        tokio::join!(cluster_status(node), ask::<CheckResult>(node, |_| true, &question, ANSWER_WITHIN));
    let reported: Vec<ShardCheck> = answers.into_values().flatten().flat_map(|result| result.shards).collect();
    let of_shard = |shard: &admin_api::Shard| {
        let unanswered = || ShardCheck {
            shard: shard.id.clone(),
            after: requested_after(&request, &shard.id).unwrap_or(0),
            obstacle: "it has no master that answers and knows checks".to_owned(),
            ..ShardCheck::default()
        };
        reported.iter().find(|check| check.shard == shard.id).cloned().unwrap_or_else(unanswered)
    };
    Ok(CheckResult { shards: cluster?.shards.iter().map(of_shard).collect(), omissions: Vec::new() })
}

fn requested_after(request: &CheckRequest, shard: &str) -> Option<u64> {
    request.shards.iter().find(|known| known.shard == shard && known.after > 0).map(|known| known.after)
}

/// Begins or follows the checks of the shards that this node leads.
pub(super) fn of_led_shards(node: &Service, request: &CheckRequest) -> CheckResult {
    let of_replica = |replica: &Arc<Replica>| {
        let shard = replica.group().filter(|_| replica.leads() && replica.is_in_touch())?.id().to_string();
        let applied = replica.shard.applied.index();
        let after = requested_after(request, &shard).map_or(applied, |after| after.min(applied));
        let status = replica.status();
        let mut check = ShardCheck {
            shard,
            after,
            total_keys: replica.shard.applied.summary().key_count() as u64,
            replicas: u32::try_from(status.voters.len() + status.learners.len()).unwrap_or(u32::MAX),
            ..ShardCheck::default()
        };
        match control::request_check(&node.control, replica, after) {
            Ok(Some(report)) => {
                check.is_done = report.is_done;
                check.done_keys = if report.is_done { check.total_keys } else { report.progress.done_keys };
                if !report.is_done && replica.shard.limits.disk.is_full() {
                    "the disk of its master is full".clone_into(&mut check.obstacle);
                }
                check.findings = report.findings.into_iter().map(|found| finding(node, found)).collect();
            }
            Ok(None) => {
                check.obstacle = replica
                    .shard
                    .refusal()
                    .filter(|_| !replica.can_write())
                    .map(|why| why.error().to_owned())
                    .unwrap_or_default()
            }
            Err(why) => why.clone_into(&mut check.obstacle),
        }
        Some(check)
    };
    CheckResult { shards: node.control.replicas().iter().filter_map(of_replica).collect(), omissions: Vec::new() }
}

fn finding(node: &Service, control::Finding { member, verdict }: control::Finding) -> Finding {
    let (kind, text, keys) = match verdict {
        Verdict::NotCompared(why) => ("not compared", format!("was not compared: {why}"), Vec::new()),
        Verdict::Damaged(why) => ("damaged", format!("could not read a file: {why}"), Vec::new()),
        Verdict::Differs { keys, key_count, others } => {
            let of_keys = (key_count > 0)
                .then(|| format!("at least {key_count} {}", if key_count == 1 { "key" } else { "keys" }));
            let parts: Vec<String> = of_keys.into_iter().chain(others.into_iter().map(str::to_owned)).collect();
            let place = if parts.is_empty() { String::new() } else { format!(" in {}", parts.join(" and ")) };
            let name = |(database, key): (u8, Vec<u8>)| match database {
                0 => shown(&key),
                _ => format!("{} (database {database})", shown(&key)),
            };
            ("differs", format!("differs from its master{place}"), keys.into_iter().map(name).collect())
        }
    };
    let address = if member.is_vote_only { member.peer_address } else { node.control.client_address(&member) };
    Finding { address, kind: kind.to_owned(), text, keys }
}

/// Has a node replace its replicas that differ.
pub(crate) async fn resync(node: &Service, request: NodeRequest) -> CallResult {
    let cluster = cluster_status(node).await?;
    let named = responsive_node(&cluster, &request.node)?;
    let differs = |shard: &&admin_api::Shard| shard.replicas.iter().any(|copy| copy.node == named.id && copy.differs);
    let shards: Vec<_> = cluster.shards.iter().filter(differs).collect();
    if shards.is_empty() {
        return Err(ErrorLine::err(format!(
            "No check has found that {} differs: run `cairn-admin check`",
            named.address
        )));
    }
    if let Some(shard) = shards.iter().find(|shard| shard.leader.is_empty() || shard.leader == named.address) {
        let advice = match (shard.leader.is_empty(), shard.replicas.len()) {
            (true, _) => "start its master first",
            (false, 1) => "it has no replicas, so compare it with a backup",
            (false, _) => "fail over first",
        };
        return Err(ErrorLine::err(format!("No other node is the master of {}: {advice}", shard.name())));
    }
    let needed = admin_api::needed_for_majority(&cluster, named);
    // Without this node's vote the Sentinel could not pass its copy on, so `--force` would prolong the outage.
    if !needed.is_empty() && shards.iter().any(|shard| cluster.is_led_by_sentinel(shard)) {
        return Err("ERR The shard needs a master first: `cairn-admin status` says what to do".into());
    }
    if let Some(reason) = needed.first().filter(|_| !request.force) {
        return Err(ErrorLine::err(format!("{} has to restart, and {reason}. Wait, or use --force", named.address)));
    }
    let names: Vec<String> = shards.iter().map(|shard| shard.name()).collect();
    let mut outcome = step(format!("restart {}, and copy {} from its master", named.address, names.join(" and ")));
    if !request.dry_run {
        let answer =
            ask::<Vec<String>>(node, |id| id == named.id, &Question::Resync, SAVED_WITHIN).await.remove(&named.id);
        let files = answer
            .ok_or("UNCERTAIN The node has not answered: `cairn-admin status` shows whether it still differs")??;
        outcome.steps.insert(0, format!("keep the old data of {} in {}", named.address, files.join(" and ")));
    }
    Ok(outcome)
}

/// Saves the followers that differ, and marks them so that the next start replaces them. Returns the names of the files.
pub(super) async fn give_up_copies(node: &Service) -> CallResult<Vec<String>> {
    let mut files = Vec::new();
    for replica in node.control.replicas().iter().filter(|replica| replica.shard.checks.differs() && !replica.leads()) {
        let Some(group) = replica.group() else { continue };
        let name = format!("differs-{}-{}.rdb", short_id(&group.id().to_string()), node.clock.wall_ms() / 1000);
        let failed = |why: std::io::Error| ErrorLine::err(format!("{name} was not written, so the copy stays: {why}"));
        node.save_copy(replica, name.clone(), node.persistence.saving.create.clone()).await.map_err(failed)?;
        group.quarantine().await.map_err(|why| ErrorLine::err(why.to_string()))?;
        files.push(name);
    }
    Ok(files)
}
