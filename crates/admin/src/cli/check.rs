//! `cairn-admin check` and `resync`.

use std::time::Duration;

use admin_api::{CheckRequest, CheckResult, Cluster, Node, NodeRequest, ShardCheck, Warning, short_id};
use tokio::time::Instant;
use tonic::Status;

use super::{AT_RISK, CliResult, Meter, Operator};

const POLL_EVERY: Duration = Duration::from_millis(200);
/// How long a shard may be unable to run its check. That covers an election.
const OBSTACLE_MAX: Duration = Duration::from_secs(10);
/// How long a node may take to restart and to copy its shards.
const COPIED_WITHIN: Duration = Duration::from_secs(3600);

impl Operator {
    /// Has all shards checked, and prints the findings. Returns the exit code.
    pub(super) async fn check(&mut self) -> CliResult<u8> {
        let mut result = self.compare().await?;
        if result.shards.is_empty() {
            return Err(Status::failed_precondition("This node knows no shard, so nothing was checked"));
        }
        result.omissions = self.cluster().await?.warnings;
        result.omissions.retain(|warning| warning.directive == admin_api::CHECK_DIRECTIVE);
        self.print(&result, show);
        Ok(if result.shards.iter().all(has_passed) && result.omissions.is_empty() { 0 } else { AT_RISK })
    }

    /// Runs a check of all shards, with a progress bar.
    async fn compare(&mut self) -> CliResult<CheckResult> {
        let (began, meter) = (Instant::now(), Meter::new(0));
        let (mut result, mut unobstructed) = (CheckResult::default(), began);
        loop {
            let known = |check: &ShardCheck| ShardCheck {
                shard: check.shard.clone(),
                after: check.after,
                ..ShardCheck::default()
            };
            let request = CheckRequest { shards: result.shards.iter().map(known).collect() };
            result = self.client.check(request).await?.into_inner();
            if result.shards.iter().all(|check| check.obstacle.is_empty()) {
                unobstructed = Instant::now();
            }
            let is_over = |check: &ShardCheck| {
                check.is_done || !check.obstacle.is_empty() && unobstructed.elapsed() >= OBSTACLE_MAX
            };
            if result.shards.iter().all(is_over) {
                return Ok(result);
            }
            let sum = |figure: fn(&ShardCheck) -> u64| result.shards.iter().map(figure).sum();
            let now_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
            meter.show("comparing", sum(|check| check.done_keys), sum(|check| check.total_keys), now_ms);
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    /// Replaces the copies of a node that differ, waits for the new ones, and compares them.
    pub(super) async fn resync(&mut self, request: NodeRequest) -> CliResult {
        let before = self.cluster().await?;
        let node = before.node(&request.node).map_err(Status::not_found)?;
        let outcome = self.client.resync(request).await?.into_inner();
        outcome.steps.iter().for_each(|step| self.announce(step));
        if !self.options.dry_run && !self.options.no_wait {
            let run_id = |node: &Node| node.process.as_ref().map(|process| process.run_id.clone());
            let is_copied = |cluster: &Cluster| match run_id(cluster.node(&node.id)?) {
                now if now.is_none() || now == run_id(node) => Err(format!("{} restarts", node.address)),
                _ if !is_current(cluster, &node.id) => Err(format!("{} copies its shards", node.address)),
                _ => Ok(()),
            };
            let is_replaced = |cluster: &Cluster| match copies(cluster, &node.id).any(|copy| copy.differs) {
                true => Err(format!("{} has a copy that differs", node.address)),
                false => Ok(()),
            };
            self.announce_until(COPIED_WITHIN, is_copied).await?;
            // The first wait may have seen the old copy. If the new one differs too, the check below says so.
            drop(self.until(OBSTACLE_MAX, is_replaced).await);
            self.announce_until(COPIED_WITHIN, is_copied).await?;
            self.announce("compare the new copy with its master");
            confirm_equal(&before, node, &self.compare().await?).map_err(Status::aborted)?;
        }
        self.conclude(&outcome);
        Ok(())
    }
}

/// Fails unless the check has found that the node's copies equal those of their masters.
fn confirm_equal(cluster: &Cluster, node: &Node, result: &CheckResult) -> Result<(), String> {
    let has_copy = |check: &&ShardCheck| {
        let mut shards = cluster.shards.iter().filter(|shard| shard.id == check.shard);
        shards.any(|shard| shard.replicas.iter().any(|copy| copy.node == node.id))
    };
    for check in result.shards.iter().filter(has_copy) {
        let (address, shard) = (&node.address, short_id(&check.shard));
        match check.findings.iter().find(|finding| finding.address == *address) {
            Some(finding) if finding.kind == "differs" => {
                return Err(format!(
                    "The new copy of shard {shard} on {address} {}, so the master's data does not follow from its log. \
                     Use `cairn-admin failover --to {address}`. To keep the master's values, write the keys that \
                     `cairn-admin check` names again",
                    finding.text
                ));
            }
            Some(finding) => return Err(format!("{address} {}: run `cairn-admin check`", finding.text)),
            None if !check.is_done => return Err(format!("Shard {shard} was not checked: {}", check.obstacle)),
            None => (),
        }
    }
    Ok(())
}

/// Whether all replicas of a node are up to date, and none waits to be replaced.
fn is_current(cluster: &Cluster, node: &str) -> bool {
    copies(cluster, node).all(|copy| copy.is_up_to_date() && !copy.is_quarantined)
}

fn copies<'a>(cluster: &'a Cluster, node: &str) -> impl Iterator<Item = &'a admin_api::Replica> {
    cluster.shards.iter().flat_map(|shard| &shard.replicas).filter(move |copy| copy.node == node)
}

fn has_passed(check: &ShardCheck) -> bool {
    check.is_done && check.findings.is_empty()
}

fn show(result: &CheckResult) -> String {
    let failed = result.shards.iter().filter(|check| !has_passed(check)).count();
    let mut lines = vec![match failed {
        0 if result.omissions.is_empty() => "OK: all copies are equal and readable".to_owned(),
        0 => "INCOMPLETE: all copies are equal, but not all files were verified".to_owned(),
        _ => format!("FAILED: {failed} of {} shards; `cairn-admin status` says what to do", result.shards.len()),
    }];
    for check in &result.shards {
        let shard = short_id(&check.shard);
        lines.push(match check.is_done {
            true => format!("shard {shard}: keys: {}; copies: {}", check.total_keys, check.replicas),
            false => format!("shard {shard} was not checked: {}", check.obstacle),
        });
        for finding in &check.findings {
            lines.push(format!("- {} {}", finding.address, finding.text));
            lines.extend(finding.keys.iter().map(|key| format!("    {key}")));
        }
    }
    for Warning { nodes, text, .. } in &result.omissions {
        lines.push(format!("- {}: {text}", if nodes.is_empty() { "all nodes".to_owned() } else { nodes.join(", ") }));
    }
    lines.join("\n")
}
