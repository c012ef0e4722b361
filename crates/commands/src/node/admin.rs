//! The command table rows of the admin API: one for each RPC of `proto/admin.proto`. The argument and the reply are the
//! RPC's messages as JSON.

use AdminCommand::*;

use crate::node::server::NodeCommand;
use crate::spec::{Arity, Flags, Spec};

/// A call of the admin API. `frontend` matches it exhaustively.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the rows say what each does")]
pub enum AdminCommand {
    Status,
    Events,
    History,
    Activity,
    HotKeys,
    BigKeys,
    Check,
    Join,
    Drain,
    Remove,
    Replace,
    Failover,
    Restart,
    Resync,
    Recover,
    MoveSlots,
    Rebalance,
    Backup,
    Import,
    Cancel,
    Users,
    SetUser,
    DeleteUser,
    Settings,
    Set,
}

impl AdminCommand {
    /// Whether the call is read-only.
    pub const fn only_reads(self) -> bool {
        matches!(self, Status | Events | History | Activity | HotKeys | BigKeys | Check | Users | Settings)
    }
}

const READY: Flags = Flags::LOADING.with(Flags::STALE);

pub(crate) const COMMANDS: &[Spec] = &[
    Spec::container("ADMIN", "The calls of the admin API."),
    row("ADMIN|STATUS", Status, "Shows nodes, shards, operations, and what is wrong."),
    row("ADMIN|EVENTS", Events, "Shows the cluster to the stream of events."),
    row("ADMIN|HISTORY", History, "Shows past events, and the load of the last hour."),
    row("ADMIN|ACTIVITY", Activity, "Shows the slow commands and refusals of all nodes."),
    row("ADMIN|HOTKEYS", HotKeys, "Finds the keys that take most time."),
    row("ADMIN|BIGKEYS", BigKeys, "Finds the keys that take most memory."),
    row("ADMIN|CHECK", Check, "Compares the replicas of all shards."),
    row("ADMIN|JOIN", Join, "Adds a node."),
    row("ADMIN|DRAIN", Drain, "Has a node give its slots and votes away."),
    row("ADMIN|REMOVE", Remove, "Drains a node, and forgets it."),
    row("ADMIN|REPLACE", Replace, "Puts a new node in the place of another one."),
    row("ADMIN|FAILOVER", Failover, "Makes a replica the master."),
    row("ADMIN|RESTART", Restart, "Has a node start the program that is installed now."),
    row("ADMIN|RESYNC", Resync, "Replaces the replicas of a node that differ."),
    row("ADMIN|RECOVER", Recover, "Has a server go on without its lost majority."),
    row("ADMIN|MOVESLOTS", MoveSlots, "Moves slots with their keys."),
    row("ADMIN|REBALANCE", Rebalance, "Gives all masters the same number of slots."),
    row("ADMIN|BACKUP", Backup, "Writes a backup."),
    row("ADMIN|IMPORT", Import, "Copies the keys of a running server."),
    row("ADMIN|CANCEL", Cancel, "Ends an operation."),
    row("ADMIN|USERS", Users, "Lists the users."),
    row("ADMIN|SETUSER", SetUser, "Creates or changes a user."),
    row("ADMIN|DELETEUSER", DeleteUser, "Deletes a user."),
    row("ADMIN|SETTINGS", Settings, "Shows directives of all nodes."),
    row("ADMIN|SET", Set, "Changes a directive on all nodes."),
    Spec::node("ADMIN|HELP", Arity::Exactly(2), NodeCommand::AdminHelp, "Lists the subcommands.").flags(READY),
];

const fn row(name: &'static str, command: AdminCommand, summary: &'static str) -> Spec {
    let flags = READY.with(Flags::NOSCRIPT).with(Flags::ADMIN).with(Flags::NO_MULTI);
    Spec::node(name, Arity::AtLeast(2), NodeCommand::Admin(command), summary).flags(flags)
}
