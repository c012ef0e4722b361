//! `grow`: makes new shards and replicas of the spare nodes, and rebalances. A second run continues where the first was
//! interrupted, and changes nothing once the cluster has its size.

use std::time::Duration;

use admin_api::{Cluster, ClusterRequest, Growth, JoinRequest, Outcome};
use tonic::Status;

use super::arguments::Grow;
use super::{CliResult, Operator};

impl Operator {
    pub(super) async fn grow(&mut self, grow: &Grow) -> CliResult {
        let (shard_count, replica_count) = (usize::from(grow.shards), usize::from(grow.replicas));
        let is_ready = |cluster: &Cluster| check_ready(cluster, shard_count, replica_count).map(|()| cluster.clone());
        let timeout = Duration::from_secs(if self.options.dry_run { 0 } else { grow.timeout.into() });
        let cluster = self.announce_until(timeout, is_ready).await?;
        if cluster.mode != "cluster" {
            return Err(Status::failed_precondition(
                "This needs a cluster, and the server runs without cluster-enabled",
            ));
        }
        let growth = cluster.growth(shard_count, replica_count).map_err(Status::failed_precondition)?;
        let Growth { replicas, needs_rebalance } = growth.expect("the cluster was ready");
        let (dry_run, mut outcome) = (self.options.dry_run, Outcome::default());
        for (node, master) in replicas {
            let request = JoinRequest { dry_run, address: node.address.clone(), replica_of: master.id.clone() };
            let steps = self.client.join(request).await?.into_inner().steps;
            steps.iter().for_each(|step| self.announce(step));
            outcome.steps.extend(steps);
        }
        if needs_rebalance {
            // A dry run cannot list the migrations, because the new replicas still count as masters.
            let rebalance = match dry_run {
                true => Outcome { steps: vec![format!("give {shard_count} shards equal slots")], ..Outcome::default() },
                false => self.client.rebalance(ClusterRequest { dry_run }).await?.into_inner(),
            };
            self.announce_and_follow(&rebalance).await?;
            outcome.steps.extend(rebalance.steps);
            outcome.operations = rebalance.operations;
        }
        self.conclude(&outcome);
        Ok(())
    }
}

/// Checks that waiting would not help: the growth can begin, is refused, or has nothing to do.
fn check_ready(cluster: &Cluster, shard_count: usize, replica_count: usize) -> Result<(), String> {
    cluster.check_current()?;
    match cluster.growth(shard_count, replica_count) {
        _ if cluster.mode != "cluster" => Ok(()),
        Ok(None) => {
            let count = cluster.nodes.iter().filter(|node| !node.is_draining).count();
            Err(format!(
                "the cluster has {count} nodes, too few of them spare for {shard_count} shards of {}",
                replica_count + 1
            ))
        }
        Ok(Some(growth)) if growth != Growth::default() => cluster.check_healthy(),
        Ok(Some(_)) | Err(_) => Ok(()),
    }
}
