//! Writes the reply for the outcome of a proposed change.

use resp::Reply;
use topology::{Group, MigrationId, Outcome, Refusal};

/// The kind of reply after a successful change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// OK.
    Ok,
    /// The config epoch, and whether it was raised.
    Epoch,
    /// The id of a slot migration.
    SlotMigration(MigrationId),
    /// Reply with this count.
    Count(usize),
}

impl Answer {
    /// Writes the reply for this result of [`Topology::apply_all`](topology::Topology::apply_all).
    pub fn write(self, result: Result<&[Outcome], Refusal>, reply: &mut Reply) {
        match (self, result) {
            (_, Err(refusal)) => reply.error(refusal_line(refusal)),
            (Self::Epoch, Ok([Outcome::Bumped(epoch)])) => reply.simple(format!("BUMPED {epoch}")),
            (Self::Epoch, Ok([Outcome::Still(epoch)])) => reply.simple(format!("STILL {epoch}")),
            (Self::SlotMigration(id), Ok(_)) => reply.bulk(id.to_string()),
            (Self::Count(count), Ok(_)) => reply.count(count),
            _ => reply.ok(),
        }
    }
}

/// Formats the error reply for a refused topology change, with the text of Redis if there is one.
pub fn refusal_line(refusal: Refusal) -> String {
    let text = match refusal {
        Refusal::SlotBusy(slot) => return format!("ERR Slot {slot} is already busy"),
        Refusal::SlotUnassigned(slot) => return format!("ERR Slot {slot} is already unassigned"),
        Refusal::SlotOfAnother(slot) => return format!("ERR Slot {slot} is served by another node: ask that one"),
        Refusal::SlotHasKeys(slot) => {
            return format!("ERR Slot {slot} has keys on the node that served it: give it back, or delete them there");
        }
        Refusal::SlotMigrating(slot) => return format!("ERR Slot {slot} is being moved: wait for that, or cancel it"),
        Refusal::OperationRuns(id) => return format!("ERR Operation {id} is in the way: wait for it, or cancel it"),
        Refusal::TooManyMigrations => "Too many slots are being moved one by one: wait for some of them",
        Refusal::TooFewNodes(0) => "No other node could take over: add one first",
        Refusal::TooFewNodes(left) => {
            return format!(
                "ERR Only {left} other nodes would be left, too few for all copies of the data: add a node first, or use FORCE"
            );
        }
        Refusal::UnknownNode(node) => return format!("ERR Unknown node {node}"),
        Refusal::OwnsSlots => "To set a master the node must be empty and without assigned slots.",
        Refusal::HasReplicas => "The node's own replicas must be given another master first.",
        Refusal::EpochIsSet => "Node config epoch is already non-zero",
        Refusal::NotAlone => "The user can assign a config epoch only when the node does not know any other node.",
        Refusal::OutOfRange => "Invalid config epoch specified",
        Refusal::LeadsSlots => "The node serves slots: move them, or let a replica of it take over first",
        Refusal::LastHome => "The node is the only one that shows its slots: move them, or give it a replica first",
        Refusal::Majority(Group::Meta) => "Without the node the cluster would lose its majority",
        Refusal::Majority(Group::Shard(_)) => "Without the node a shard would lose its majority",
        Refusal::OnlyNode => "I tried hard but I can't forget myself...",
        Refusal::Joining => "The node is joining another cluster",
        Refusal::Retired => "The node has just joined another cluster, ask again",
        Refusal::ReplicaLeaving => "The node is still leaving that master, ask again",
        Refusal::UnknownShard | Refusal::UnknownReplica => "The master has just gone, ask again",
        // No client command can cause these refusals.
        Refusal::OtherCluster
        | Refusal::SlotsOverlap(_)
        | Refusal::AlreadyMember
        | Refusal::Forgotten
        | Refusal::AlreadyRecovered
        | Refusal::NodeTaken
        | Refusal::NotHidden
        | Refusal::IdTaken
        | Refusal::TooManyNodes
        | Refusal::FunctionsChanged(_)
        | Refusal::FunctionsTooLarge
        | Refusal::UsersChanged(_)
        | Refusal::UsersTooLarge
        | Refusal::FormatsUnknown(_)
        | Refusal::Unreadable => return format!("ERR {refusal}"),
    };
    format!("ERR {text}")
}
