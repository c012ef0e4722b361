//! Restarts up to two nodes of the previous release with this one. So the following faults hit a cluster of mixed
//! versions, and later ones the switch to the new formats.

use rustix::process::Signal;

use super::{Area, Effect, Fault, Struck, Victim};
use crate::cluster::Cluster;
use crate::problem::{Outcome, Problem};

/// The fault `upgrade`: a step of a rolling upgrade.
pub(crate) struct Upgrade;

impl Fault for Upgrade {
    fn name(&self) -> &'static str {
        "upgrade"
    }

    fn area(&self) -> Area {
        Area::Operation
    }

    fn lasts_ms(&self) -> (u64, u64) {
        (500, 2000)
    }

    fn check(&self, cluster: &Cluster) -> Outcome {
        cluster.expect_cairn()?;
        if cluster.old_programs.is_empty() { Err(Problem("it takes --upgrade-from".to_owned())) } else { Ok(()) }
    }

    fn strike(&self, cluster: &mut Cluster, mut victim: Victim) -> Outcome<Struck> {
        let candidates = [victim.node].into_iter().chain(victim.others(cluster));
        let nodes: Vec<usize> = candidates.filter(|node| cluster.old_programs.contains_key(node)).take(2).collect();
        let mut upgraded = 0;
        for &node in &nodes {
            cluster.wait_until_whole()?;
            let version = |cluster: &Cluster| cluster.field(node, &["INFO", "server"], "cairn_version");
            let before = version(cluster)?;
            cluster.end(&[node], Signal::TERM)?;
            cluster.old_programs.remove(&node);
            cluster.spawn(node)?;
            cluster.wait_until("an upgraded node does not answer", |cluster| version(cluster).map(drop))?;
            upgraded += usize::from(version(cluster)? != before);
        }
        let effect = Effect::new(upgraded > 0, format!("{upgraded} nodes show a new version"));
        Ok(Struck::new(format!("nodes {nodes:?} are upgraded"), move |_| Ok(effect)))
    }
}
