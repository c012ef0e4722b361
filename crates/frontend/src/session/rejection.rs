//! Why a command is rejected before it runs, and the error that the client gets for it.

use std::fmt;

use commands::{CommandError, Spec};
use shard::NOREPLICAS;

use super::Next;
use crate::error_reply::superseded;

const DEBUG_FORBIDDEN: &str = "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it \
    from a local connection, otherwise you need to set this option in the configuration file, and then restart the server.";

const MODULES_FORBIDDEN: &str = "ERR MODULE command not allowed. If the enable-module-command option is set to \"local\", you can run it \
    from a local connection, otherwise you need to set this option in the configuration file, and then restart the server.";

/// The `min-replicas-to-write` error for a proxy client. Its text differs from the usual NOREPLICAS error, because a
/// proxy of Cairn 0.2 takes that one for a sign of an election and would retry for seconds.
const NOREPLICAS_BY_PROXY: &str = "NOREPLICAS Not enough good replicas to write. See min-replicas-to-write.";

/// The reply if the metadata group cannot decide on a change of the topology.
pub(super) const UNDECIDED: &str =
    "ERR The cluster's nodes have no majority to decide on this: it may or may not be done later";

/// The reply if the read barrier of the topology has failed.
pub(super) const UNCONFIRMED: &str =
    "CLUSTERDOWN This node reaches no majority, so its list of operations may be out of date: ask another node";

/// Why a step of `dispatch` stops a command.
pub(crate) enum Stop {
    /// The connection performs this `Next` step first, and then dispatches the command again.
    Wait(Next),
    Reject(Rejection),
}

impl From<Rejection> for Stop {
    fn from(rejection: Rejection) -> Self {
        Self::Reject(rejection)
    }
}

/// Why a command does not run. It displays as the error line for the client.
pub(crate) enum Rejection {
    /// The command is unknown, or has the wrong number of arguments.
    Invalid(CommandError),
    NotAuthenticated,
    /// `acl-strict` stops the node from serving.
    CutOff,
    DebugForbidden,
    ModulesForbidden,
    /// A monitor has sent a command on keys. Valkey treats a monitor as a kind of replica.
    MonitorUsesKeys,
    Loading,
    /// The node has not joined its cluster yet.
    Joining,
    /// The cluster has forgotten the node, whose users may be outdated.
    Removed,
    /// A proxy-only node cannot run the command, or not yet. Holds the error.
    ProxyOnly(String),
    /// The replica is quarantined: it loads no data until the other nodes have decided whether it may participate.
    Quarantined,
    /// The server serves no data, because another one has superseded it.
    Superseded(Box<control::Rival>),
    /// The reply would cover only the slots that have a master.
    Uncovered,
    /// The user's rules forbid the command. Holds the error.
    NoPermission(String),
    /// The subscriber mode of RESP2 does not allow this command.
    SubscriberMode(&'static Spec),
    /// A replica without a cluster sends the client to the master at this address.
    Redirect(String),
    /// The slot has another master. Holds the MOVED error.
    Moved(String),
    /// Holds the error, which names the limit.
    OutOfMemory(&'static str),
    /// A transaction names more cold values than `cold-load-timeout` allows.
    LoadsTooLong,
    /// The wait for memory has failed. Holds the shard's error.
    NotApplied(String),
    TooFewReplicas {
        is_backend: bool,
    },
}

impl Rejection {
    /// Whether the cause is the state of this node, so that the command may succeed on the shard's next leader.
    pub(super) fn is_of_this_node(&self) -> bool {
        matches!(self, Self::CutOff | Self::Loading | Self::Quarantined | Self::Superseded(_) | Self::NotApplied(_))
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = match self {
            Self::Invalid(error) => return write!(out, "{error}"),
            Self::NotAuthenticated => "NOAUTH Authentication required.",
            Self::CutOff => control::CUT_OFF,
            Self::DebugForbidden => DEBUG_FORBIDDEN,
            Self::ModulesForbidden => MODULES_FORBIDDEN,
            Self::MonitorUsesKeys => "ERR Replica can't interact with the keyspace",
            Self::Loading => crate::error_reply::LOADING,
            Self::Joining => "CLUSTERDOWN This node has not joined its cluster yet",
            Self::Removed => "CLUSTERDOWN This node was removed from its cluster: connect to another one",
            Self::Quarantined => {
                "LOADING this node may have forgotten what it acknowledged, and waits for the others (see INFO raft)"
            }
            Self::Uncovered => "CLUSTERDOWN Some slots have no master, so the reply would lack their keys",
            Self::Superseded(master) => return write!(out, "MASTERDOWN {}", superseded(master)),
            Self::NoPermission(line) | Self::Moved(line) | Self::NotApplied(line) | Self::ProxyOnly(line) => line,
            Self::OutOfMemory(line) => line,
            Self::LoadsTooLong => shard::LoadTimedOut::ERROR,
            Self::SubscriberMode(spec) => {
                let name = spec.name.to_ascii_lowercase();
                return write!(
                    out,
                    "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are \
                     allowed in this context"
                );
            }
            Self::Redirect(address) => return write!(out, "REDIRECT {address}"),
            Self::TooFewReplicas { is_backend } => too_few_replicas(*is_backend),
        };
        out.write_str(line)
    }
}

/// The error for a write that `min-replicas-to-write` forbids.
pub(crate) fn too_few_replicas(is_backend: bool) -> &'static str {
    if is_backend { NOREPLICAS_BY_PROXY } else { NOREPLICAS }
}
