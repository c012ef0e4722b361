//! What a connection does next. The session decides this for each command, and the connection carries it out.
//!
//! 1. `Connection::serve` calls `Connection::advance` in a loop.
//! 2. `advance` awaits nothing. It decodes commands and passes each to `Session::dispatch`, for as long as `dispatch`
//!    returns `Next::Command`.
//! 3. `dispatch` runs, queues or stages the command, or says what must happen first.
//! 4. `serve` carries out the step that `advance` returned, and may await for that.
//!
//! If something must happen first, the same command is dispatched again afterwards. A [`Next::Deferred`] is a
//! **deferred command**, such as WAIT or CLUSTER MEET: the session has accepted the command, but has to await something
//! to finish it.

use std::sync::Arc;
use std::time::Duration;

use commands::{AdminCommand, MigrateArgs, ShardCopyCommand};
use config::Member;
use proxy::transaction::step::Step;
use shard::{KeySet, Replica};
use slot::Slot;

use super::auth::users::UserChange;
use super::blocking::Unblock;
use super::dispatch::query::SlowQuery;
use super::dispatch::slow_read::SlowRead;
use super::modules::ModuleChange;
use super::scripts::slow::SlowScript;
use super::server::config::ConfigChange;
use super::transaction::Transaction;
use super::{BlockingCommand, ClusterWork, FunctionRequest, SyncRequest};
use crate::persistence::save_status::RunningSave;
use crate::replication::wait::WaitCall;
use crate::routing::fan_out::FanOut;

/// What a connection does next. The session returns one for each command; only `Input` and `Flush` come from the
/// connection itself.
pub(crate) enum Next {
    /// The command has its reply, or is queued or staged: continue with the next command.
    Command,
    /// No complete command is left: write the replies and read more.
    Input,
    /// Many replies have gathered: write them before more commands run.
    Flush,
    /// Submit what is staged and await its replies; then dispatch the command again.
    Replies,
    /// Remove what keeps this replica from answering reads, or deny the read; then dispatch the command again.
    ReadBarrier(super::ReadObstacle),
    /// On a follower: have the leader advance the log clock, because a key is due; then dispatch the command again.
    LogClock,
    /// Switch the session to this replica, which serves the command's slot; then dispatch the command again.
    Replica(Arc<Replica>),
    /// Wait until the command's shard has a leader that is visible to clients; then dispatch the command again.
    Leader,
    /// The command follows ASKING and its slot is being imported: migrate the slot to this node, then dispatch the
    /// command again.
    OpenSlot(Slot),
    /// Wait a moment for the node, or for an exchange with other nodes, which is starting; then dispatch the command
    /// again.
    Start,
    /// Wait for the end of the slow script that holds the shard's data lock; then dispatch the command again.
    Busy,
    /// Wait until no transaction across shards has locked one of these keys; then dispatch the command again.
    Locked(Box<KeySet>),
    /// Wait until the shard knows whether all its members can read entries with scripts; then dispatch the command again.
    Formats,
    /// Load these cold values; then dispatch the command again.
    Load(Box<shard::ColdKeys>),
    /// Wait until keys were evicted for a command of this length; then dispatch the command again.
    Memory(usize),
    /// Wait a moment for the replicas' first answers to a new leader, for `min-replicas-to-write`; then dispatch the
    /// command again.
    GoodReplicas,
    /// Wait a moment for a search index that is being built; then dispatch the command again.
    Index,
    /// Wait a moment for the script that the shard evaluates; then dispatch the command again.
    LongScript,
    /// Wait until the client has the Pub/Sub messages that are queued for it; then dispatch the command again.
    Messages,
    /// Wait until CLIENT PAUSE ends; then dispatch the command again.
    PauseEnd,
    /// Finish the command, which has to await something.
    Deferred(Deferred),
    /// Write the replies and close.
    Close,
    /// Close without writing any more replies.
    Abort,
}

impl Next {
    /// Whether the command was not run and has to be dispatched again.
    pub(crate) fn is_repeated(&self) -> bool {
        matches!(
            self,
            Self::Replies
                | Self::ReadBarrier(_)
                | Self::LogClock
                | Self::PauseEnd
                | Self::Start
                | Self::Busy
                | Self::Locked(_)
                | Self::Formats
                | Self::Load(_)
                | Self::Memory(_)
                | Self::GoodReplicas
                | Self::Index
                | Self::LongScript
                | Self::Messages
                | Self::Replica(_)
                | Self::Leader
                | Self::OpenSlot(_)
        )
    }
}

/// A command that has to await something. `Connection::finish` finishes those that need the shard or the socket,
/// `Session::finish` the others.
pub(crate) enum Deferred {
    /// MODULE LOAD or UNLOAD.
    Modules(Box<ModuleChange>),
    /// DEBUG SLEEP.
    Sleep(Duration),
    /// DEBUG SET-LOCAL.
    WriteLocally(Box<shard::LocalWrite>),
    /// A failed login: its reply is delayed by this time.
    FailedLogin(Duration),
    /// WAIT or WAITAOF.
    Wait(WaitCall),
    /// SAVE.
    Save(RunningSave),
    /// SHUTDOWN, which saves an RDB file first. If `is_forced` is set, the node stops even if the save fails.
    Shutdown { is_forced: bool },
    /// REPLICAOF: the server to follow; `None` for NO ONE.
    Follow(Option<Member>),
    /// A CLUSTER command that asks other nodes.
    Cluster(ClusterWork),
    /// CONFIG SET with settings of the shard: they become an entry of its log.
    Config(Box<config::Plan>),
    /// CONFIG SET, RESETSTAT and REWRITE of a proxy client.
    ConfigChange(Box<ConfigChange>),
    /// A transaction that also holds commands about the session, the node or the cluster. Those run once the commands
    /// on data have their replies. `replies` holds the replies of the commands on data, or is `None` if the staged
    /// transaction has yet to produce them.
    Transaction { transaction: Box<Transaction>, replies: Option<Vec<u8>> },
    /// A command about all keys of a node that leads several shards: each shard is asked in turn.
    FanOut(Box<FanOut>),
    /// A blocking command: it waits for a key if it finds nothing.
    Blocking(Box<BlockingCommand>),
    /// A script that only reads and is too slow to run on the connection's thread.
    Script(Box<SlowScript>),
    /// FUNCTION LOAD, DELETE, FLUSH and RESTORE.
    Functions(FunctionRequest),
    /// A query that is too slow to run on the connection's thread.
    Query(Box<SlowQuery>),
    /// The same for any other read.
    Read(Box<SlowRead>),
    /// FT.CREATE, or another command that changes the search indexes.
    IndexChange(Vec<u8>),
    /// FLUSHALL or FLUSHDB while there are search indexes. It is staged or queued, unless it is for several shards.
    Flush(Option<Box<FanOut>>),
    /// ACL SETUSER, DELUSER and LOAD.
    Users(Box<UserChange>),
    /// CLIENT UNBLOCK, if the target client's blocking command is in a log entry that is not applied yet.
    Unblock(Box<Unblock>),
    /// SUBSCRIBE: its reply waits until all other nodes forward their Pub/Sub messages to this node. On a
    /// proxy port, SUBSCRIBE and UNSUBSCRIBE also wait until all nodes have the new counts.
    Subscribe,
    /// PUBLISH: the next command waits until the threads of the subscribers have caught up.
    Publish,
    /// SYNC and PSYNC: the client reads the change feed until its connection ends.
    Feed(Box<SyncRequest>),
    /// ADMIN: the admin API call, and its encoded request.
    Admin(AdminCommand, Vec<u8>),
    /// SHARDCOPY: the subcommand, and its arguments.
    ShardCopy(ShardCopyCommand, Vec<Vec<u8>>),
    /// MIGRATE: reads the keys, sends them to the other server and removes them here.
    Migrate(Box<MigrateArgs>),
    /// On a backend connection: a step of a transaction across shards.
    Step(Box<Step>),
}

impl Deferred {
    /// Whether the client has asked to wait, so that the duration is no latency of the server.
    pub(crate) const fn is_waiting(&self) -> bool {
        matches!(self, Self::Blocking(_) | Self::Wait(_) | Self::Feed(_) | Self::Admin(..) | Self::ShardCopy(..))
    }
}
