//! What a node needs for CONFIG commands of other nodes. Its `Config` holds the shared values.

use std::sync::OnceLock;

use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct SharedSettings {
    /// Notified when the node takes over a value.
    pub(super) adopted: Notify,
    /// Resets the statistics of the node.
    pub(super) reset_stats: OnceLock<Box<dyn Fn() + Send + Sync>>,
}
