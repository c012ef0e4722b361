//! Transactions across shards: runs a command, a MULTI or a script of a proxy client whose keys are on several shards.
//! `transaction.rs` in the `shard` crate has the protocol and its rules.
//!
//! 1. The [`coordinator`] makes one [`attempt`] after the other. The first runs without reservations. After a conflict,
//!    the next one first reserves all keys that are known so far, in the order of the shards. So there is no deadlock.
//! 2. An attempt [`execute`]s each command in the workspaces of the leaders. A command whose own keys are on several
//!    shards becomes several commands, according to its [`strategy`]. A [`script`] runs here.
//! 3. The attempt validates what it has read, or commits what it has written. Until then its replies mean nothing.
//!
//! Transactions on the same keys commit as one [group](crate::group), and a [`prediction`] saves most round trips of a script.
//!
//! The [`sender`] passes each [`step`] to a backend connection, where `connection/participant.rs` runs it. A [`blocking`]
//! command waits between two transactions. [`recovery`] finishes the transactions whose coordinator has failed.

mod attempt;
pub(crate) mod blocking;
mod command;
pub(crate) mod coordinator;
pub(crate) mod execute;
mod hash_tags;
mod moves;
mod prediction;
pub mod recovery;
mod script;
mod script_cache;
pub(crate) mod sender;
mod split;
pub mod step;
mod strategy;
mod streams;
mod values;
pub(crate) mod waiters;

use std::time::Duration;

use bytes::Bytes;

use crate::group::Member;
use crate::watch::Watch;

/// The most keys that one transaction may use.
const KEYS_MAX: usize = 1_000_000;
/// The most bytes that one transaction may write, and that one command may fetch as whole values.
pub const BYTES_MAX: usize = 512 << 20;
/// The longest time that an attempt may take to run its commands.
pub const RUN_TIME_MAX: Duration = Duration::from_secs(30);

/// The error for [`RUN_TIME_MAX`].
pub const TOO_SLOW: &str = "ERR a transaction across shards may run for 30 seconds at most: nothing was changed";
const TOO_MANY_KEYS: &str = "ERR a transaction across shards may use 1000000 keys at most: nothing was changed";
/// The error for [`BYTES_MAX`].
pub const TOO_MANY_BYTES: &str = "ERR a transaction across shards may write or move 512mb at most: nothing was changed";
/// The error of a participant that cannot hold its replies.
pub const NO_MEMORY_FOR_REPLIES: &str =
    "OOM a master has no memory for the replies of this transaction across shards: ask for fewer values at once";
const NO_MEMORY_IN_PROXY: &str =
    "OOM the proxy has no memory for the replies of this transaction across shards: ask for fewer values at once";
/// The error for replies that fit into no message.
pub const TOO_MANY_REPLY_BYTES: &str =
    "ERR a transaction across shards may reply with 600mb at most: nothing was changed";

/// What a client has sent.
pub(crate) enum Work<'a> {
    /// The RESP array of one command.
    Command(Bytes),
    /// The RESP arrays from MULTI to EXEC, or of a part of a pipeline, and the watched keys.
    Multi(Bytes, Option<&'a mut Watch>),
    /// The transactions of several clients. The reply is the sequence of their replies; the last members may have none,
    /// and then have not run.
    Group(&'a [Member]),
}

/// Why an attempt has ended without a result. Except with [`Stop::Uncertain`], it has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// A key was locked, or has changed since the attempt used it.
    Conflict,
    /// A command needs all keys, and the attempt's workspaces have only some.
    NeedsAllKeys,
    /// The attempt first needs a shard long after its start, when that shard's time is too far from the others'.
    LateShard,
    /// A script needs more than its share of the memory for scripts.
    NeedsMemory,
    /// A master has held a step during CLIENT PAUSE, and has not run it.
    Paused,
    /// A script has run with a reply that its command then did not get.
    Mispredicted,
    /// This client gets this error, because SCRIPT KILL has ended its script or it has lost its permission.
    Killed(u64, Bytes),
    /// A group must not commit, because a blocked client has to be served between two members.
    BlockedClient,
    /// A shard has no leader, or no longer has a slot. Holds the error reply, if the cause is another one.
    Unavailable(Option<Bytes>),
    /// The client gets this error reply.
    Refused(Bytes),
    /// A shard has a member whose version knows no transactions.
    Unsupported,
    /// The deciding shard has not said whether the transaction is committed.
    Uncertain,
}

impl Stop {
    /// Passes a reply on, unless it is an error.
    fn at_error(reply: Bytes) -> Result<Bytes, Self> {
        if crate::encoded::is_error(&reply) { Err(Self::Refused(reply)) } else { Ok(reply) }
    }

    fn refused(line: &str) -> Self {
        Self::Refused(super::queue::error(line))
    }
}

/// A client that has CLIENT TRACKING on.
#[derive(Clone, Copy)]
pub(crate) struct TrackingClient {
    pub(crate) id: u64,
    /// Whether it caches the keys that it reads now.
    pub(crate) tracks_reads: bool,
}
