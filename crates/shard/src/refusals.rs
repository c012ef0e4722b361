//! The replies to commands that the shard does not run, or whose outcome it does not know.

/// The reply to a command or a transaction that is larger than [`crate::COMMAND_BYTES_MAX`].
pub const TOO_LARGE: &str = "ERR the command is larger than an entry of the log may be (600mb)";
/// The reply to a write whose outcome is unknown, because leadership was lost or the wait timed out.
pub const UNCERTAIN: &str = "UNCERTAIN the write may or may not have been applied";
/// A follower's reply to a write. In a cluster, a command with keys is redirected instead.
pub const READONLY: &str = "READONLY You can't write against a read only replica.";
/// A leader's reply to a command that adds data when the disk is nearly full.
pub const MISCONF: &str = "MISCONF The disk that holds the data directory is nearly full: commands that add data are \
    refused until space is freed, commands that delete are accepted.";
/// The reply to a command that adds data at the memory limit.
pub const OOM: &str = "OOM command not allowed when used memory > 'maxmemory'.";
/// The reply to a command that adds more data than one of the shard's voters has memory for.
pub const NODE_OOM: &str = "OOM command not allowed when a node of the shard is near the memory limit of its machine, \
    cgroup or rlimit: send smaller batches, delete keys or add memory (see cairn_node_headroom_bytes in INFO).";
/// The reply to a pop whose element the node could not send.
pub(crate) const POP_TOO_LARGE: &str = "OOM the reply would exceed the memory for this client, so nothing was popped";
/// The same for a pop of several elements.
pub(crate) const POPS_TOO_LARGE: &str =
    "OOM the reply would exceed the memory for this client, so nothing was popped: lower the count";
/// A leader's reply to a write when the log makes no progress although a majority answers.
pub(crate) const STALLED: &str = "MISCONF The disk that holds the data directory, here or on most replicas, has not \
    answered for a minute: the write was not done.";
/// The reply to a read on a replica that differs from the others.
pub const DIFFERS: &str =
    "MASTERDOWN This replica differs from its master and serves no data: see `cairn-admin status`.";
/// The reply to a command while a script has been running for too long.
pub const BUSY: &str = "BUSY Valkey is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";
/// The reply to SWAPDB in a cluster, where the shards could not all swap atomically.
pub const NO_SWAPDB: &str = "ERR SWAPDB is not allowed in cluster mode";
/// The reply to a write while no leader is known.
pub const NOREPLICAS: &str = "NOREPLICAS Not enough good replicas to write.";
/// The reply to a read that this replica may not answer: the replica was the leader, and cannot confirm that its data
/// is current.
pub const MASTERDOWN: &str = "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.";

/// Why a replica has certainly not run a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteRefusal {
    /// The replica is a follower, or its shard replicates from an external server.
    ReadOnly,
    /// No leader is known, or the leader has no majority.
    NoReplicas,
    /// A majority answers, but the log makes no progress.
    Stalled,
    /// The log waits for free disk space.
    DiskFull,
    /// The next start would not find the log.
    DirectoryMoved,
    /// The command is too long for the free disk space, whether it adds data or not.
    TooLongForDisk,
    /// The shard does not serve the command's slot.
    SlotNotServed,
    /// A key is locked by a transaction across shards, whose outcome stays unknown.
    Locked,
    /// A script has run for too long.
    Busy,
}

impl WriteRefusal {
    /// The error reply, unless a cluster redirects the client instead.
    pub fn error(self) -> &'static str {
        match self {
            Self::ReadOnly => READONLY,
            Self::NoReplicas => NOREPLICAS,
            Self::Stalled => STALLED,
            Self::DiskFull => {
                "MISCONF The disk that holds the data directory is full: nothing can be written until space is freed."
            }
            Self::DirectoryMoved => {
                "MISCONF The files of the data directory were moved, replaced, deleted or damaged: a restart would lose new writes."
            }
            Self::TooLongForDisk => {
                "MISCONF The disk that holds the data directory has too little free space for a command of this length."
            }
            Self::SlotNotServed => commands::NOT_SERVED,
            Self::Locked => crate::LOCKED,
            Self::Busy => BUSY,
        }
    }
}

/// Builds the EXECABORT error for a transaction that is discarded because of `error`.
pub fn exec_abort(error: &[u8]) -> Vec<u8> {
    [b"EXECABORT Transaction discarded because of: ", error.strip_prefix(b"ERR ").unwrap_or(error)].concat()
}
