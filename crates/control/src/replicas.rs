//! What a node does for each of its replicas, in a cluster or not: it creates the replica, hosts it, follows the status
//! of its group, and transfers its leadership before the node stops.

pub(crate) mod health;
pub(crate) mod host;
pub(crate) mod leadership;
pub(crate) mod resources;
