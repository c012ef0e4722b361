//! The rolling upgrade: restarts one node after the other. The upgrade stores no state. Each node reports whether it
//! still needs a restart, so a second run continues where the first was interrupted.

use std::io;
use std::process::Command;
use std::time::Duration;

use admin_api::{Cluster, Node, NodeRequest, Outcome};
use tonic::Status;

use super::arguments::Upgrade;
use super::{CliResult, Operator};

const WAY_BACK: &str = "Once no node runs 0.3.0, the cluster writes formats that 0.3.0 cannot read. To be able to go \
    back, put `hold-formats 0.3.0` into the configuration files before the last node restarts.";

impl Operator {
    pub(super) async fn upgrade(&mut self, upgrade: &Upgrade) -> CliResult {
        let cluster = self.cluster().await?;
        cluster
            .check_healthy()
            .map_err(|why| Status::failed_precondition(format!("No node is restarted while {why}")))?;
        let is_pending = |node: &&Node| {
            node.role != "voter" && node.process.as_ref().is_none_or(|process| upgrade.all || process.needs_restart)
        };
        let mut nodes: Vec<&Node> = cluster.nodes.iter().filter(is_pending).collect();
        // Restart replicas first, so that each shard changes its master only once.
        nodes.sort_by_key(|node| node.role == "master");
        if let Some(old) = nodes.iter().find(|node| node.process.is_none() && upgrade.command.is_none()) {
            return Err(Status::failed_precondition(format!(
                "{} is too old to restart itself: say how with --command",
                old.address
            )));
        }
        // Check all nodes first, so that a bad file does not stop the upgrade halfway.
        for node in nodes.iter().filter(|_| upgrade.command.is_none()) {
            self.client.restart(NodeRequest { node: node.id.clone(), dry_run: true, ..NodeRequest::default() }).await?;
        }
        let mut processes = nodes.iter().filter_map(|node| node.process.as_ref());
        if processes.any(|process| process.needs_restart && process.version == "0.3.0") {
            self.print_status(WAY_BACK);
        }
        let mut outcome = Outcome::default();
        for (count, node) in nodes.iter().enumerate() {
            let step = format!("restart {} ({} of {})", node.address, count + 1, nodes.len());
            self.announce(&step);
            outcome.steps.push(step);
            if !self.options.dry_run {
                self.restart(node, upgrade).await?;
            }
        }
        self.conclude(&outcome);
        Ok(())
    }

    /// Restarts a node, and returns when it is back and has caught up. The node transfers its leaderships by itself
    /// before it stops.
    async fn restart(&mut self, node: &Node, upgrade: &Upgrade) -> CliResult {
        if let Some(command) = &upgrade.command {
            let port = hostport::port(&node.address).map(|port| port.to_string()).unwrap_or_default();
            let ended = Command::new("sh")
                .args(["-c", command])
                .env("HOST", hostport::host(&node.address))
                .env("PORT", port)
                .stdout(io::stderr())
                .status()?;
            if !ended.success() {
                return Err(Status::aborted(format!("The command for {} has failed ({ended})", node.address)));
            }
        } else {
            self.client.restart(NodeRequest { node: node.id.clone(), ..NodeRequest::default() }).await?;
        }
        let before = node.process.as_ref().map(|process| &process.run_id);
        let is_back = |cluster: &Cluster| {
            let process = cluster.node(&node.id)?.process.as_ref().filter(|process| Some(&process.run_id) != before);
            let process = process.ok_or_else(|| format!("{} has not come back: its log says why", node.address))?;
            cluster.check_healthy().map(|()| process.version.clone())
        };
        let version = self.until(Duration::from_secs(upgrade.timeout.into()), is_back).await?;
        self.print_status(&format!("{} runs version {version} and has caught up", node.address));
        Ok(())
    }
}
