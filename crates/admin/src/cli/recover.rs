//! `cairn-admin recover` on running nodes.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use admin_api::{Cluster, NodeRequest};
use tonic::{Code, Status};

use super::connection::Client;
use super::{CliResult, Operator};

/// How long the survivor may take to restart and to load its data.
const RESTARTED_WITHIN: Duration = Duration::from_secs(3600);

impl Operator {
    /// Outside of a cluster the survivor restarts, and only then fences the servers that were given up. So the command
    /// waits for that, if it has asked the survivor.
    pub(super) async fn recover(&mut self, request: NodeRequest) -> CliResult<u8> {
        let cluster = self.cluster_if_permitted().await?;
        if let Some(cluster) = &cluster
            && let Some(majority) = self.find_majority(cluster).await?
        {
            return Err(Status::failed_precondition(format!(
                "{} is only cut off: {} runs with a majority, whose writes a recovery would lose. Repair the network",
                cluster.answered_by, majority.answered_by
            )));
        }
        let force = request.force || !request.dry_run && confirm_recovery(&mut self.client, &request).await?;
        let waits = !request.dry_run && cluster.is_some_and(|cluster| is_survivor_asked(&cluster, &request));
        let outcome = self.client.recover(NodeRequest { force, ..request }).await?.into_inner();
        if waits {
            let is_master = |now: &Cluster| now.shards.iter().any(|shard| shard.leader == now.answered_by);
            let restarted = |now: &Cluster| is_master(now).then_some(()).ok_or_else(|| "the survivor restarts".into());
            self.announce_until(RESTARTED_WITHIN, restarted).await?;
        }
        self.finish_with_code(outcome).await
    }

    /// The status; `None` with a warning if the user may not see it. A recovery needs only `admin|recover`.
    async fn cluster_if_permitted(&mut self) -> CliResult<Option<Cluster>> {
        const WARNING: &str = "without the permission admin|status, no other host is asked whether the lost nodes run, \
                               and the command does not wait for the survivor's restart";
        match self.cluster().await {
            Err(why) if why.code() == Code::PermissionDenied => {
                writeln!(io::stderr(), "cairn-admin: {WARNING}")?;
                Ok(None)
            }
            cluster => cluster.map(Some),
        }
    }
}

fn is_survivor_asked(cluster: &Cluster, request: &NodeRequest) -> bool {
    let best = cluster.shards.first().and_then(|shard| cluster.best_survivor(shard));
    let named = Some(&request.node).filter(|named| !named.is_empty()).or_else(|| best.map(|best| &best.node));
    let survivor = named.and_then(|named| cluster.node(named).ok());
    cluster.mode != "cluster" && survivor.is_some_and(|survivor| survivor.address == cluster.answered_by)
}

/// On a terminal: shows what a recovery would do, and asks. Returns false without a terminal, so that the node refuses.
async fn confirm_recovery(client: &mut Client, request: &NodeRequest) -> CliResult<bool> {
    if !io::stdin().is_terminal() {
        return Ok(false);
    }
    let plan = client.recover(NodeRequest { dry_run: true, ..request.clone() }).await?.into_inner();
    let steps: Vec<String> = plan.steps.iter().map(|step| format!("- {step}\n")).collect();
    write!(io::stderr(), "This will:\n{}Make sure that the lost nodes are off. Type yes to go on: ", steps.concat())?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    if answer.trim() == "yes" { Ok(true) } else { Err(Status::aborted("Nothing was changed")) }
}
