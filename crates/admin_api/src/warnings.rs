//! The warnings of all nodes about their configuration.

use crate::{Cluster, Warning};

/// The directive of the warnings about what a check has left out.
pub const CHECK_DIRECTIVE: &str = "replica-check-seconds";

/// Collects each distinct warning, with the nodes that report it. Vote-only members are left out, because they serve no
/// clients.
pub fn warnings(cluster: &Cluster) -> Vec<Warning> {
    let servers = || cluster.nodes.iter().filter(|node| node.role != "voter");
    let mut found: Vec<Warning> = Vec::new();
    for node in servers() {
        for warning in node.process.iter().flat_map(|process| &process.warnings) {
            match found.iter_mut().find(|known| known.text == warning.text) {
                Some(known) => known.nodes.push(node.address.clone()),
                None => found.push(Warning { nodes: vec![node.address.clone()], ..warning.clone() }),
            }
        }
    }
    let count = servers().count();
    found.iter_mut().filter(|warning| warning.nodes.len() == count).for_each(|warning| warning.nodes.clear());
    found
}
