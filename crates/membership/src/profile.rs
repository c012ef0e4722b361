//! What a node tells the other members of its shards about itself; profiles.rs asks for it.

/// The default of `replica-priority`.
pub(crate) const DEFAULT_PRIORITY: u32 = 100;

/// What a node says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// A lower number is preferred in a failover; 0: only an operator promotes the node.
    pub priority: u32,
    /// `replica-announced`.
    pub is_announced: bool,
    /// The host at which clients reach it; empty: the one in the membership of its group.
    pub(crate) host: String,
    /// The port likewise; 0: the one in the membership.
    pub(crate) port: u16,
    /// The term in which it serves its home shard as the leader; 0 if it does not.
    pub(crate) serving_term: u64,
}

impl Default for Profile {
    fn default() -> Self {
        Self { priority: DEFAULT_PRIORITY, is_announced: true, host: String::new(), port: 0, serving_term: 0 }
    }
}
