//! The command table rows of the commands about the node. `frontend` runs them.

use crate::node::acl::AclCommand;
use crate::node::admin::AdminCommand;
use crate::node::observe::ObserveCommand;
use crate::node::shard_copy::ShardCopyCommand;
use crate::spec::{Arity::*, Flags, ReplyMerge, Spec};

/// A command about this process. `frontend` matches it exhaustively.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeCommand {
    /// `INFO [section ...]`
    Info,
    /// `CONFIG GET parameter [parameter ...]`
    ConfigGet,
    /// `CONFIG SET parameter value [parameter value ...]`
    ConfigSet,
    /// `CONFIG RESETSTAT`
    ConfigResetStat,
    /// `CONFIG REWRITE`
    ConfigRewrite,
    /// `CONFIG HELP`
    ConfigHelp,
    /// `MIGRATE host port key database timeout [option ...]`
    Migrate,
    /// `COMMAND`
    Command,
    /// `COMMAND COUNT`
    CommandCount,
    /// `COMMAND LIST [FILTERBY ...]`
    CommandList,
    /// `COMMAND INFO [name ...]`
    CommandInfo,
    /// `COMMAND DOCS [name ...]`
    CommandDocs,
    /// `COMMAND GETKEYS command [arg ...]`
    CommandGetKeys,
    /// `COMMAND GETKEYSANDFLAGS command [arg ...]`
    CommandGetKeysAndFlags,
    /// `COMMAND HELP`
    CommandHelp,
    /// `CLIENT LIST [filter value ...]`
    ClientList,
    /// `CLIENT KILL address | filter value ...`
    ClientKill,
    /// `CLIENT PAUSE timeout [WRITE | ALL]`
    ClientPause,
    /// `CLIENT UNBLOCK id [TIMEOUT | ERROR]`
    ClientUnblock,
    /// `CLIENT UNPAUSE`
    ClientUnpause,
    /// ACL
    Acl(AclCommand),
    /// SLOWLOG, COMMANDLOG and LATENCY
    Observe(ObserveCommand),
    /// A call of the admin API.
    Admin(AdminCommand),
    /// ADMIN HELP
    AdminHelp,
    /// SHARDCOPY
    ShardCopy(ShardCopyCommand),
    /// `MODULE LIST`
    ModuleList,
    /// `MODULE LOAD`, `MODULE LOADEX` and `MODULE UNLOAD`, which are always refused
    ModuleChange,
    /// FT.CREATE, and the other commands that change the definitions of search indexes
    IndexChange,
    /// `FT.CURSOR READ | DEL index id [COUNT count]`
    Cursor,
    /// `MODULE HELP`
    ModuleHelp,
    /// `ROLE`
    Role,
    /// `SHARDJOIN`
    ShardJoin,
    /// `FAILOVER [TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]`
    Failover,
    /// `REPLICAOF host port | NO ONE`, or `SLAVEOF`
    ReplicaOf,
    /// SYNC, PSYNC and REPLCONF
    Feed(FeedCommand),
    /// `WAIT replicas timeout`
    Wait,
    /// `WAITAOF here replicas timeout`
    WaitAof,
    /// `TIME`
    Time,
    /// `SAVE`
    Save,
    /// `BGSAVE [SCHEDULE | CANCEL]`
    BackgroundSave,
    /// `BGREWRITEAOF`
    BackgroundRewrite,
    /// `LASTSAVE`
    LastSave,
    /// `MEMORY DOCTOR`
    MemoryDoctor,
    /// `MEMORY STATS`
    MemoryStats,
    /// `MEMORY MALLOC-STATS`
    MemoryMallocStats,
    /// `MEMORY PURGE`
    MemoryPurge,
    /// `MEMORY HELP`
    MemoryHelp,
    /// `DEBUG SLEEP seconds`
    DebugSleep,
    /// `DEBUG SET-LOCAL key value`
    DebugSetLocal,
    /// `SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE] [SAFE] [FAILOVER]`
    Shutdown,
}

/// A replication command, which consumers of the change feed send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeedCommand {
    /// `SYNC`
    Sync,
    /// `PSYNC id offset`
    PSync,
    /// `REPLCONF option value [option value ...]`
    ReplConf,
}

const READY: Flags = Flags::LOADING.with(Flags::STALE);
const ADMIN: Flags = READY.with(Flags::NOSCRIPT).with(Flags::ADMIN);
/// Flags of the commands that save data, which are useless before the data is loaded.
const SAVING: Flags = Flags::NOSCRIPT.with(Flags::ADMIN).with(Flags::NO_ASYNC_LOADING);
const FOLLOWING: Flags = Flags::STALE.with(Flags::NOSCRIPT).with(Flags::ADMIN).with(Flags::NO_ASYNC_LOADING);
/// Flags of commands that are in the ACL categories `@admin` and `@dangerous`, but do not have the `admin` flag.
const OPERATORS: Flags = READY.with(Flags::FAST).with(Flags::ADMIN_CATEGORY).with(Flags::DANGEROUS);
/// Flags of server queries that every client may send.
const ABOUT: Flags = READY.with(Flags::CONNECTION);
const ON_ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];
const IN_ANY_ORDER: &[&str] = &["nondeterministic_output_order"];
const NONDETERMINISTIC: &[&str] = &["nondeterministic_output"];

pub(crate) const COMMANDS: &[Spec] = &[
    Spec::node("INFO", AtLeast(1), NodeCommand::Info, "Describes the node.")
        .flags(READY.with(Flags::DANGEROUS))
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    Spec::container("CONFIG", "About the node's directives."),
    Spec::node("CONFIG|GET", AtLeast(3), NodeCommand::ConfigGet, "Returns directives by pattern.").flags(ADMIN),
    Spec::node("CONFIG|SET", AtLeast(4), NodeCommand::ConfigSet, "Changes directives.").flags(ADMIN).tips(ON_ALL_NODES),
    Spec::node("CONFIG|RESETSTAT", Exactly(2), NodeCommand::ConfigResetStat, "Puts INFO's counters to zero.")
        .flags(ADMIN)
        .tips(ON_ALL_NODES),
    Spec::node("CONFIG|REWRITE", Exactly(2), NodeCommand::ConfigRewrite, "Writes the directives to their file.")
        .flags(ADMIN)
        .tips(ON_ALL_NODES),
    Spec::node("CONFIG|HELP", Exactly(2), NodeCommand::ConfigHelp, "Lists the subcommands.").flags(READY),
    Spec::node("COMMAND", AtLeast(1), NodeCommand::Command, "Describes all commands.").flags(ABOUT).tips(IN_ANY_ORDER),
    Spec::node("COMMAND|COUNT", Exactly(2), NodeCommand::CommandCount, "Counts the commands.").flags(ABOUT),
    Spec::node("COMMAND|LIST", AtLeast(2), NodeCommand::CommandList, "Names the commands.")
        .flags(ABOUT)
        .tips(IN_ANY_ORDER),
    Spec::node("COMMAND|INFO", AtLeast(2), NodeCommand::CommandInfo, "Describes commands.")
        .flags(ABOUT)
        .tips(IN_ANY_ORDER),
    Spec::node("COMMAND|DOCS", AtLeast(2), NodeCommand::CommandDocs, "Explains commands.")
        .flags(ABOUT)
        .tips(IN_ANY_ORDER),
    Spec::node("COMMAND|GETKEYS", AtLeast(3), NodeCommand::CommandGetKeys, "Names the keys of a command.").flags(ABOUT),
    Spec::node(
        "COMMAND|GETKEYSANDFLAGS",
        AtLeast(3),
        NodeCommand::CommandGetKeysAndFlags,
        "Names the keys of a command and what it does with each.",
    )
    .flags(ABOUT),
    Spec::node("COMMAND|HELP", Exactly(2), NodeCommand::CommandHelp, "Lists the subcommands.").flags(ABOUT),
    Spec::container("MODULE", "Modules: those that are built in, and those in WebAssembly."),
    Spec::node("MODULE|LIST", Exactly(2), NodeCommand::ModuleList, "Lists the modules.")
        .flags(Flags::NOSCRIPT.with(Flags::ADMIN))
        .tips(IN_ANY_ORDER),
    Spec::node(
        "MODULE|LOAD",
        AtLeast(3),
        NodeCommand::ModuleChange,
        "Loads a module from a file of this node, for all nodes.",
    )
    .flags(SAVING),
    Spec::node(
        "MODULE|LOADEX",
        AtLeast(3),
        NodeCommand::ModuleChange,
        "Loads a module, as LOAD does. CONFIG is refused.",
    )
    .flags(SAVING),
    Spec::node("MODULE|UNLOAD", Exactly(3), NodeCommand::ModuleChange, "Unloads a module, unless its types have keys.")
        .flags(SAVING),
    Spec::node(
        "MODULE|UPLOAD",
        AtLeast(4),
        NodeCommand::ModuleChange,
        "Loads a module from an argument, for all nodes.",
    )
    .flags(SAVING),
    Spec::node("MODULE|HELP", Exactly(2), NodeCommand::ModuleHelp, "Lists the subcommands.").flags(READY),
    Spec::node("ROLE", Exactly(1), NodeCommand::Role, "Returns the node's role in replication.")
        .flags(OPERATORS.with(Flags::NOSCRIPT)),
    Spec::node("FAILOVER", AtLeast(1), NodeCommand::Failover, "Makes a replica of this master the master.")
        .flags(Flags::STALE.with(Flags::NOSCRIPT).with(Flags::ADMIN)),
    Spec::node("REPLICAOF", Exactly(3), NodeCommand::ReplicaOf, "Follows another server, or nobody.").flags(FOLLOWING),
    Spec::node("SLAVEOF", Exactly(3), NodeCommand::ReplicaOf, "REPLICAOF by its older name.").flags(FOLLOWING),
    Spec::node(
        "SYNC",
        Exactly(1),
        NodeCommand::Feed(FeedCommand::Sync),
        "Sends all data as an RDB file, then what changes.",
    )
    .flags(SAVING.with(Flags::NO_MULTI)),
    Spec::node(
        "PSYNC",
        AtLeast(3),
        NodeCommand::Feed(FeedCommand::PSync),
        "Sends what has changed since an offset, or as SYNC.",
    )
    .flags(SAVING.with(Flags::NO_MULTI)),
    Spec::node(
        "REPLCONF",
        AtLeast(1),
        NodeCommand::Feed(FeedCommand::ReplConf),
        "Says what a client of SYNC or PSYNC can read, and has.",
    )
    .flags(ADMIN.with(Flags::ALLOW_BUSY)),
    Spec::node(
        "SHARDJOIN",
        AtLeast(1),
        NodeCommand::ShardJoin,
        "Lets another server join this one's shard: REPLICAOF asks.",
    )
    .flags(Flags::NOSCRIPT.with(Flags::ADMIN).with(Flags::NO_MULTI).with(READY)),
    Spec::node("TIME", Exactly(1), NodeCommand::Time, "Returns the node's time.")
        .fast()
        .flags(READY)
        .tips(NONDETERMINISTIC),
    Spec::node("SAVE", Exactly(1), NodeCommand::Save, "Writes the data to dbfilename and waits for that.")
        .flags(SAVING.with(Flags::NO_MULTI))
        .on_all_shards(ReplyMerge::Last),
    Spec::node(
        "BGREWRITEAOF",
        Exactly(1),
        NodeCommand::BackgroundRewrite,
        "Begins a snapshot, which the log is shortened by.",
    )
    .flags(SAVING),
    Spec::node("BGSAVE", AtLeast(1), NodeCommand::BackgroundSave, "Begins to write the data to dbfilename.")
        .flags(SAVING)
        .on_all_shards(ReplyMerge::Last),
    Spec::node("LASTSAVE", Exactly(1), NodeCommand::LastSave, "Returns when dbfilename was written last.")
        .flags(OPERATORS)
        .tips(NONDETERMINISTIC)
        .on_all_shards(ReplyMerge::Least),
    Spec::container("DEBUG", "For tests of the server.").flags(ADMIN),
    Spec::node("DEBUG|SLEEP", Exactly(3), NodeCommand::DebugSleep, "Holds this node's apply thread for some seconds.")
        .flags(ADMIN)
        .flags(Flags::DEBUG),
    Spec::node(
        "DEBUG|SET-LOCAL",
        Exactly(4),
        NodeCommand::DebugSetLocal,
        "Sets a string on this replica only, so that it differs.",
    )
    .flags(ADMIN.with(Flags::NO_MULTI))
    .flags(Flags::DEBUG),
    Spec::node("SHUTDOWN", AtLeast(1), NodeCommand::Shutdown, "Stops the node.")
        .flags(ADMIN.with(Flags::NO_MULTI).with(Flags::ALLOW_BUSY)),
];

/// Commands that COMMAND DOCS lists in the `generic` group, although they concern neither keys nor the node.
pub(crate) const WAITING: &[Spec] = &[
    Spec::node("WAIT", Exactly(3), NodeCommand::Wait, "Waits until so many replicas have this client's writes.")
        .flags(COPIES)
        .tips(FEWEST_COPIES),
    Spec::node("WAITAOF", Exactly(4), NodeCommand::WaitAof, "Waits until this client's writes are on so many disks.")
        .flags(COPIES)
        .tips(FEWEST_COPIES),
];
const COPIES: Flags = Flags::BLOCKING.with(Flags::CONNECTION);
const FEWEST_COPIES: &[&str] = &["request_policy:all_shards", "response_policy:agg_min"];
