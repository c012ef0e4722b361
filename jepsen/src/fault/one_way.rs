//! Drops the packets of a node in one direction: it hears the others and they do not hear it, or the other way round.

use super::links;
use super::{Area, Fault, Struck, Victim};
use crate::cluster::Cluster;
use crate::problem::Outcome;

/// See the head of the module.
pub(crate) struct OneWay;

impl Fault for OneWay {
    fn name(&self) -> &'static str {
        "one-way"
    }

    fn area(&self) -> Area {
        Area::Network
    }

    fn check(&self, cluster: &Cluster) -> Outcome {
        cluster.network.namespaces().map(drop)
    }

    fn strike(&self, cluster: &mut Cluster, mut victim: Victim) -> Outcome<Struck> {
        let (node, is_mute) = (victim.node, victim.random.below(2) == 0);
        let link = |other| if is_mute { (node, other) } else { (other, node) };
        let cut = victim.others(cluster).into_iter().map(link).collect();
        let text = if is_mute { format!("nobody hears node {node}") } else { format!("node {node} hears nobody") };
        links::partition(cluster, text, cut)
    }
}
