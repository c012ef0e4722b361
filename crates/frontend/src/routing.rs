//! Routing in a cluster: the routing table that clients are shown, and the decision to run a command here or to
//! redirect it.

pub(crate) mod cross_slot;
pub(crate) mod fan_out;
pub(crate) mod node_facts;
pub(crate) mod router;
pub(crate) mod table;
