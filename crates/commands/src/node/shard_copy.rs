//! The command table rows of the commands that copy shards out of a running node, for `cairn-admin backup`. `frontend`
//! runs them.

use ShardCopyCommand::*;

use crate::node::server::NodeCommand;
use crate::spec::{Arity, Arity::*, Flags, Spec};

/// A command that copies a shard. `frontend` matches it exhaustively.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardCopyCommand {
    /// `SHARDCOPY LIST`
    List,
    /// `SHARDCOPY SNAPSHOT shard`
    Snapshot,
    /// `SHARDCOPY CHUNK`
    Chunk,
    /// `SHARDCOPY LOG shard index`
    Log,
    /// `SHARDCOPY COUNT shard`
    Count,
    /// `SHARDCOPY DIGEST shard`
    Digest,
    /// `SHARDCOPY STARTED`
    Started,
    /// `SHARDCOPY HISTORY`
    History,
    /// `SHARDCOPY SCRIPTS`
    Scripts,
    /// `SHARDCOPY INDEXES`
    Indexes,
    /// `SHARDCOPY MODULES`
    Modules,
    /// `SHARDCOPY DONE unix-time-milliseconds`
    Done,
    /// `SHARDCOPY HELP`
    Help,
}

const READY: Flags = Flags::LOADING.with(Flags::STALE);
const COPYING: Flags = Flags::NOSCRIPT.with(Flags::ADMIN).with(Flags::NO_MULTI).with(Flags::STALE);

pub(crate) const COMMANDS: &[Spec] = &[
    Spec::container("SHARDCOPY", "Copies whole shards, for `cairn-admin backup`."),
    row("SHARDCOPY|LIST", Exactly(2), List, "Lists the shards and the users.").flags(COPYING),
    row("SHARDCOPY|SNAPSHOT", Exactly(3), Snapshot, "Opens the newest snapshot of a shard.").flags(COPYING),
    row("SHARDCOPY|CHUNK", Exactly(2), Chunk, "Returns the next piece of the open snapshot.").flags(COPYING),
    row("SHARDCOPY|LOG", Exactly(4), Log, "Returns committed entries of a shard's log.").flags(COPYING),
    row("SHARDCOPY|COUNT", Exactly(3), Count, "Counts the keys of a shard in each database.").flags(COPYING),
    row("SHARDCOPY|DIGEST", Exactly(3), Digest, "Computes the digest of a shard's data.").flags(COPYING),
    row("SHARDCOPY|STARTED", Exactly(2), Started, "Returns when this process has started.").flags(COPYING),
    row("SHARDCOPY|HISTORY", Exactly(2), History, "Returns the last change of users, and the recoveries.")
        .flags(COPYING),
    row("SHARDCOPY|SCRIPTS", Exactly(2), Scripts, "Returns the scripts that SCRIPT LOAD has loaded.").flags(COPYING),
    row("SHARDCOPY|INDEXES", Exactly(2), Indexes, "Returns the definitions of the search indexes.").flags(COPYING),
    row("SHARDCOPY|MODULES", Exactly(2), Modules, "Returns the loaded modules with their code.").flags(COPYING),
    row("SHARDCOPY|DONE", Exactly(3), Done, "Reports a complete backup, for the metrics.").flags(COPYING),
    row("SHARDCOPY|HELP", Exactly(2), Help, "Lists the subcommands.").flags(READY),
];

const fn row(name: &'static str, arity: Arity, command: ShardCopyCommand, summary: &'static str) -> Spec {
    Spec::node(name, arity, NodeCommand::ShardCopy(command), summary)
}
