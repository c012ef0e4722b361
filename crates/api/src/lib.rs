//! The messages of the admin API (`proto/admin.proto`), and what follows from them alone.
//!
//! ```text
//! Cluster -> problems       what is wrong, and what to do           problems.rs
//! Cluster -> warnings       about the configuration of its nodes    warnings.rs
//! Cluster, Cluster -> events                                        events.rs
//! Question                  what a node asks the others to answer a call
//! ```
//! `clients` answers the calls, and `admin` carries them over gRPC and HTTP.

mod events;
#[rustfmt::skip]
#[allow(clippy::all, unused_qualifications, reason = "generated from proto/")]
#[path = "generated/cairn.admin.v1.rs"]
mod generated;
mod problems;
#[cfg(test)]
mod tests;
mod warnings;

use serde::{Deserialize, Serialize};

pub use events::events;
pub use generated::*;
pub use problems::problems;
pub use warnings::warnings;

/// How many digits of an id are shown to people. They may name it by as few.
const SHORT_ID_DIGITS: usize = 8;

/// What a node is asked by the one that answers a call. It travels as JSON, so the names stay as they are.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Question {
    /// The answer is a [`Cluster`] with this node, its replicas and its jobs alone.
    Report,
    /// The answer is [`RecentActivity`].
    Activity,
    /// The answer is [`Keys`].
    HotKeys(KeysRequest),
    /// The answer is [`Keys`].
    BigKeys(KeysRequest),
    /// The answer is a [`SettingList`].
    Settings(SettingsRequest),
    /// Change a directive.
    Set(SetRequest),
    /// Become the leader of your shard.
    Lead,
    /// Start anew.
    Restart,
    /// Go on without the other servers of your shard.
    Recover,
    /// Begin a backup, or this import. The answer is the id.
    BeginJob(Option<ImportRequest>),
    /// Remember the import with this id, in case its node fails.
    KeepImport(String, ImportRequest),
    /// End the job with this id.
    CancelJob(String),
}

/// The beginning of an id.
pub fn short_id(id: &str) -> &str {
    id.get(..SHORT_ID_DIGITS).unwrap_or(id)
}

fn is_named(id: &str, name: &str) -> bool {
    name.len() >= SHORT_ID_DIGITS && id.starts_with(name)
}

impl Cluster {
    /// The node with this address, name or beginning of an id.
    ///
    /// # Errors
    /// If there is none, or more than one.
    pub fn node(&self, name: &str) -> Result<&Node, String> {
        let is_it =
            |node: &&Node| !name.is_empty() && (node.address == name || node.name == name || is_named(&node.id, name));
        match self.nodes.iter().filter(is_it).collect::<Vec<_>>()[..] {
            [node] => Ok(node),
            [] => Err(format!("Unknown node '{name}': `cairn-admin nodes` lists addresses and ids")),
            _ => Err(format!("Several nodes are called '{name}': name one by its id")),
        }
    }

    /// The operation whose id begins like this.
    ///
    /// # Errors
    /// If there is none.
    pub fn operation(&self, name: &str) -> Result<&Operation, String> {
        let found = self.operations.iter().find(|operation| is_named(&operation.id, name));
        found.ok_or_else(|| format!("Unknown operation '{name}': `cairn-admin operations` lists them"))
    }
}

impl Operation {
    /// Whether it goes on.
    pub fn is_running(&self) -> bool {
        self.state == "running"
    }

    /// What it is, in a few words.
    pub fn title(&self) -> String {
        format!("{} {}", self.kind, self.subject).trim_end().to_owned()
    }
}
