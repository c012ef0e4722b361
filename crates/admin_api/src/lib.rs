//! The messages of the admin API (`proto/admin.proto`), and the pure functions over them.
//!
//! The functions work on a [`Cluster`], which is a snapshot of the cluster status:
//!
//! - [`problems()`] lists what is wrong, and what to do about it.
//! - [`warnings()`] lists the warnings about the configuration of the nodes.
//! - [`events()`] compares two snapshots, and lists the differences as events.
//! - [`Cluster::continuation`] chooses the copy from which a group without a majority continues.
//! - [`Cluster::growth`] plans new shards and replicas.
//!
//! A [`History`] keeps the events and the load that successive snapshots show.
//!
//! A [`Question`] is a request that a node sends to other nodes in order to answer an admin call.
//!
//! `frontend` answers the calls, and `admin` carries them over gRPC and HTTP.

mod events;
#[rustfmt::skip]
#[allow(clippy::all, unused_qualifications, reason = "generated from proto/")]
#[path = "generated/cairn.admin.v1.rs"]
mod generated;
mod growth;
mod history;
mod problems;
mod recovery;
#[cfg(test)]
mod tests;
mod warnings;

use serde::{Deserialize, Serialize};

pub use events::events;
pub use generated::*;
pub use growth::Growth;
pub use history::History;
pub use problems::{
    is_catching_up, missing_redundancy, needed_for_majority, problems, reasons_not_to_stop, voter_with_full_disk,
};
pub use recovery::Continuation;
pub use warnings::{CHECK_DIRECTIVE, warnings};

/// How many digits of an id are shown to people. Operators may abbreviate an id to this length.
const SHORT_ID_DIGITS: usize = 8;

/// A request that the node handling an admin call sends to another node. It is sent as JSON, so the names must not
/// change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Question {
    /// The answer is a [`Cluster`] that has only this node, its replicas and its jobs.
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
    /// The receiver becomes the leader of its shard.
    Lead,
    /// The receiver becomes the leader of the shard with this id, of which it has a hidden replica.
    LeadShard(String),
    /// The receiver restarts.
    Restart,
    /// The receiver replaces its replicas that differ. The answer lists the files that keep their data.
    Resync,
    /// The answer is a [`CheckResult`] for the shards that the receiver leads.
    Check(CheckRequest),
    /// The receiver leads a replicated server, and removes the node with this id. The answer says whether it is gone.
    RemoveServer(String),
    /// The receiver no longer looks for a member that its recovery has removed. The answer says whether it did so far.
    ForgetFormerMember {
        /// The member's address for clients.
        address: String,
        /// Nothing is changed.
        dry_run: bool,
    },
    /// The receiver checks that it could restart.
    CheckRestart,
    /// The receiver continues without the other servers of its shard.
    Recover,
    /// The receiver continues the metadata group alone. The answer is the new generation of that group.
    RecoverMetadata,
    /// As `RecoverMetadata`, and the slots go to their owners according to these replicas.
    RecoverMetadataWith(Vec<ReplicaSlots>),
    /// The answer has the [`ReplicaSlots`] of each shard that the receiver has loaded.
    Slots,
    /// The receiver compares its topology with these replicas. The answer has the slots that each shard has gained,
    /// and the slots that no replica has.
    CompareSlots(Vec<ReplicaSlots>),
    /// Begin the given import, or a backup if `None`. The answer is the job's id.
    BeginJob(Option<ImportRequest>),
    /// Store the import with this id, in case the node that runs it fails.
    KeepImport(String, ImportRequest),
    /// Cancel the job with this id.
    CancelJob(String),
    /// Accept this login for a short time.
    AdmitJob(JobLogin),
}

/// The slots of a shard according to the log of one replica, each as a list of ranges.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSlots {
    /// The id of the shard.
    pub shard: String,
    /// The topology version of the replica's fence.
    pub version: u64,
    /// The slots whose keys the replica has.
    pub held: String,
    /// The slots that it has imported, and does not serve yet.
    pub arrived: String,
}

/// The temporary login of a backup that a node writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobLogin {
    /// A random user name.
    pub user: String,
    /// A random password.
    pub password: String,
}

/// The abbreviated form of an id.
pub fn short_id(id: &str) -> &str {
    id.get(..SHORT_ID_DIGITS).unwrap_or(id)
}

fn is_named(id: &str, name: &str) -> bool {
    name.len() >= SHORT_ID_DIGITS && id.starts_with(name)
}

impl Cluster {
    /// Finds the node with this address, name or id prefix.
    ///
    /// # Errors
    /// If no node matches, or several do.
    pub fn node(&self, name: &str) -> Result<&Node, String> {
        let is_it =
            |node: &&Node| !name.is_empty() && (node.address == name || node.name == name || is_named(&node.id, name));
        match self.nodes.iter().filter(is_it).collect::<Vec<_>>()[..] {
            [node] => Ok(node),
            [] => Err(format!("Unknown node '{name}': `cairn-admin nodes` lists addresses and ids")),
            _ => Err(format!("Several nodes are called '{name}': name one by its id")),
        }
    }

    /// Whether the vote of a Sentinel leads this shard, which then has no master.
    pub fn is_led_by_sentinel(&self, shard: &Shard) -> bool {
        self.nodes.iter().any(|node| node.role == "voter" && node.address == shard.leader)
    }

    /// The operation with this id prefix.
    ///
    /// # Errors
    /// If no operation matches.
    pub fn operation(&self, name: &str) -> Result<&Operation, String> {
        let found = self.operations.iter().find(|operation| is_named(&operation.id, name));
        found.ok_or_else(|| format!("Unknown operation '{name}': `cairn-admin operations` lists them"))
    }

    /// Checks that this status includes every acknowledged change of the cluster.
    ///
    /// # Errors
    /// A message for the operator, if the answering node reaches no majority.
    pub fn check_current(&self) -> Result<(), String> {
        if self.is_cut_off {
            let node = &self.answered_by;
            return Err(format!(
                "{node} reaches no majority, so its state may be out of date: retry, or ask another node"
            ));
        }
        Ok(())
    }

    /// The worst problem that a restart of a node could make worse.
    pub fn restart_obstacle(&self) -> Option<&Problem> {
        self.problems.iter().find(|problem| !problem.allows_restart)
    }

    /// Checks that the cluster has no problem that forbids a restart.
    ///
    /// # Errors
    /// The worst problem, with its remedy.
    pub fn check_healthy(&self) -> Result<(), String> {
        self.restart_obstacle().map_or(Ok(()), |problem| Err(format!("{}: {}", problem.text, problem.advice)))
    }
}

impl Shard {
    /// The group's name in messages.
    pub fn name(&self) -> String {
        if self.is_metadata { "the metadata group".to_owned() } else { format!("shard {}", short_id(&self.id)) }
    }
}

impl Operation {
    /// Whether the operation is still running.
    pub fn is_running(&self) -> bool {
        self.state == "running"
    }

    /// A short description of the operation.
    pub fn title(&self) -> String {
        format!("{} {}", self.kind, self.subject).trim_end().to_owned()
    }
}
