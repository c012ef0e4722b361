//! A node's failover profile: its priority and its client address. The other members of its shards poll for the
//! profile; see profile_exchange.rs.

/// The default of `replica-priority`.
pub(crate) const DEFAULT_PRIORITY: u32 = 100;

/// A node's failover priority and its announced client address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// The failover priority. A lower number is preferred, and 0 means that only an operator promotes the node.
    pub priority: u32,
    /// The value of the `replica-announced` directive.
    pub is_announced: bool,
    /// The host at which clients reach the node. If empty, the host in the group's membership applies.
    pub(crate) host: String,
    /// The port at which clients reach the node. If 0, the port in the group's membership applies.
    pub(crate) port: u16,
    /// The term in which the node serves its home shard as the leader; 0 if it does not.
    pub(crate) serving_term: u64,
}

impl Default for Profile {
    fn default() -> Self {
        Self { priority: DEFAULT_PRIORITY, is_announced: true, host: String::new(), port: 0, serving_term: 0 }
    }
}

/// Whether a node would take writes after a failover. Only nodes with a `sentinel-port` or a `leader-zone` ask.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Candidacy {
    /// `min-replicas-to-write`.
    pub(crate) min_replicas: u64,
    /// The shards whose replicas on the node would lead only to hand over.
    pub(crate) unfit_groups: Vec<raft::GroupId>,
    /// The shards that the node is ready to lead, if it is in its `leader-zone`.
    pub(crate) preferred_groups: Vec<raft::GroupId>,
}
