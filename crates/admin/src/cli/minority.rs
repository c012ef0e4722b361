//! Asks the other hosts of `--host` for a majority, because a node that is cut off reports the other nodes as dead.

use std::time::Duration;

use admin_api::{Cluster, Empty, Shard};
use tokio::task::JoinSet;

use super::arguments::Options;
use super::{CliResult, Operator, connection};

/// How long the other hosts may take. Their status waits a moment for the node that is cut off.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

impl Operator {
    /// If a group lacks its majority in `cluster`: the status of another host that reaches this majority.
    pub(super) async fn find_majority(&self, cluster: &Cluster) -> CliResult<Option<Cluster>> {
        let lost: Vec<&Shard> = cluster.groups().filter(|group| cluster.has_lost_majority(group)).collect();
        if lost.is_empty() || self.options.host.len() < 2 {
            return Ok(None);
        }
        let mut calls = JoinSet::new();
        for host in &self.options.host {
            let mut client = connection::client(&Options { host: vec![host.clone()], ..self.options.clone() })?;
            calls.spawn(tokio::time::timeout(ANSWER_WITHIN, async move { client.status(Empty {}).await }));
        }
        while let Some(answer) = calls.join_next().await {
            // The lost nodes are expected not to answer.
            let Ok(Ok(Ok(answer))) = answer else { continue };
            let other = answer.into_inner();
            let is_lost_here = |group: &&Shard| lost.iter().any(|lost| lost.id == group.id);
            let works = |group: &Shard| !group.leader.is_empty() && !other.has_lost_majority(group);
            if other.groups().filter(is_lost_here).any(works) {
                return Ok(Some(other));
            }
        }
        Ok(None)
    }
}
