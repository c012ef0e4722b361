//! Whether a node serves clients yet, and whether it has failed.

use std::fmt;

use tokio::sync::watch;

/// Why a node cannot continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// This node is vote-only, and its shard has given its vote to another server. The node has to restart without a
    /// replica.
    VoteReassigned,
    /// This node is vote-only, and the servers of its shard have started an unrelated one. The node may have the last
    /// copy of the data, and has to restart with another directory.
    ShardReplaced,
    /// The server at this address has continued the shard without this node. The node has to restart, and then serves
    /// no data.
    Superseded(String),
    /// This node is the only voter of a group in an older copy of its directory, and the group has had other voters
    /// since. The node must not start on this directory again.
    OutdatedDirectory,
    /// Any other failure, with its reason.
    Fatal(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::VoteReassigned => f.write_str("another server has got the vote of this one"),
            Self::ShardReplaced => f.write_str("the servers have started another shard"),
            Self::Superseded(survivor) => write!(f, "{survivor} has continued the shard without this server"),
            Self::OutdatedDirectory => f.write_str(
                "the data directory is an older copy, from when this node was the only voter, and other nodes have the \
                 later writes. Start this node with an empty dir, and let it join them again. If clients have written to \
                 this copy, or the others are lost, first save it with `cairn-admin recover --dir DIR --output BACKUP`",
            ),
            Self::Fatal(why) => f.write_str(why),
        }
    }
}

/// The events of a node that tasks can wait for: it has fetched the changes that it has missed, it becomes ready for clients,
/// and it fails. Each happens at most once.
#[derive(Default)]
pub(crate) struct Lifecycle {
    has_fetched_changes: watch::Sender<bool>,
    is_loaded: watch::Sender<bool>,
    failure: watch::Sender<Option<Failure>>,
}

impl Lifecycle {
    /// Records that the node has asked the other nodes for the changes that it has missed, or has nobody to ask.
    pub(crate) fn set_fetched_changes(&self) {
        self.has_fetched_changes.send_replace(true);
    }

    /// Waits for [`Self::set_fetched_changes`] or a failure.
    pub(crate) async fn await_missed_changes(&self) {
        let mut has_fetched = self.has_fetched_changes.subscribe();
        tokio::select! {
            biased;
            _ = has_fetched.wait_for(|has_fetched| *has_fetched) => (),
            _ = self.failure() => (),
        }
    }

    /// Whether clients can be served.
    pub(crate) fn is_loaded(&self) -> bool {
        *self.is_loaded.borrow()
    }

    /// Records that clients can be served. Returns false if that was recorded before.
    pub(crate) fn set_loaded(&self) -> bool {
        self.is_loaded.send_if_modified(|is_loaded| !std::mem::replace(is_loaded, true))
    }

    /// Records a failure. Only the first one is retained.
    pub(crate) fn fail(&self, failure: Failure) {
        self.failure.send_if_modified(|recorded| {
            let is_first = recorded.is_none();
            recorded.get_or_insert(failure);
            is_first
        });
    }

    /// Waits until clients can be served. Returns false if the node fails first.
    pub(crate) async fn becomes_ready(&self) -> bool {
        let mut failure = self.failure.subscribe();
        let mut is_loaded = self.is_loaded.subscribe();
        tokio::select! {
            biased;
            _ = failure.wait_for(Option::is_some) => false,
            _ = is_loaded.wait_for(|is_loaded| *is_loaded) => true,
        }
    }

    /// Waits for a failure.
    pub(crate) async fn failure(&self) -> Failure {
        let mut failure = self.failure.subscribe();
        let _ = failure.wait_for(Option::is_some).await;
        self.failure.borrow().clone().expect("`self` owns the sender, so only a failure ends the wait")
    }
}
