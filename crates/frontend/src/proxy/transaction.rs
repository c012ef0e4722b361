//! Transactions across shards: runs a command, a MULTI or a script of a proxy client whose keys are on several shards.
//! `transaction.rs` in the `shard` crate has the protocol and its rules.
//!
//! 1. The [`coordinator`] makes one [`attempt`] after the other. The first runs without reservations. After a conflict,
//!    the next one first reserves all keys that are known so far, in the order of the shards. So there is no deadlock.
//! 2. An attempt [`execute`]s each command in the workspaces of the leaders. A command whose own keys are on several
//!    shards becomes several commands: see [`split`], [`moves`], [`streams`] and [`values`]. A [`script`] runs here.
//! 3. The attempt validates what it has read, or commits what it has written. Until then its replies mean nothing.
//!
//! The [`sender`] passes each [`step`] to a backend connection, where `connection/participant.rs` runs it. A [`blocking`]
//! command waits between two transactions. [`recovery`] finishes the transactions whose coordinator has failed.

mod attempt;
mod blocking;
pub(crate) mod coordinator;
mod execute;
mod moves;
pub(crate) mod recovery;
mod script;
mod sender;
mod split;
pub(crate) mod state;
pub(crate) mod step;
mod streams;
mod values;

use bytes::Bytes;

/// The most keys that one transaction may use.
const KEYS_MAX: usize = 1_000_000;
/// The most bytes that one transaction may write, and that one command may fetch as whole values.
pub(crate) const BYTES_MAX: usize = 512 << 20;

const TOO_MANY_KEYS: &str = "ERR a transaction across shards may use 1000000 keys at most: nothing was changed";
pub(crate) const TOO_MANY_BYTES: &str =
    "ERR a transaction across shards may write or move 512mb at most: nothing was changed";

/// Why an attempt has ended without a result. Except with [`Stop::Uncertain`], it has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Stop {
    /// A key was locked, or has changed since the attempt used it.
    Conflict,
    /// A command needs all keys, and the attempt's workspaces have only some.
    NeedsAllKeys,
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
    fn refused(line: &str) -> Self {
        Self::Refused(super::queue::error(line))
    }
}
