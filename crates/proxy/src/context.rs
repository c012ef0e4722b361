//! The client context of a backend connection: the user, shard, database and protocol of its next commands. The proxy
//! sends the context with each request.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use raft::NodeId;
use resp::Protocol;
use shard::{Precondition, RequestId};
use topology::ShardId;

use crate::roll_call::RollCall;

/// The part of a proxy client's session state that the backend needs to run the client's forwarded commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientContext {
    /// The commands run on this shard or not at all.
    pub shard: ShardId,
    /// The name of the client's user.
    pub user: Vec<u8>,
    /// The selected database.
    pub database: u8,
    /// The protocol of the replies.
    pub protocol: Protocol,
    /// The proxy client has turned on CLIENT NO-TOUCH.
    pub no_touch: bool,
    /// What holds only for this request.
    pub request: RequestContext,
}

/// What a backend connection needs to know about one request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestContext {
    /// The proxy understands markers. If not, the other fields are empty.
    pub wants_markers: bool,
    /// The id under which every replica stores the replies.
    pub id: Option<RequestId>,
    /// With an id: the time from sending the request to its deadline.
    pub(crate) lifetime_ms: Option<u32>,
    /// How many commands come before the last one that may write.
    pub commands_before_last_write: u32,
    /// The commands only read, and a follower may answer them after a read point.
    pub is_for_follower: bool,
    /// For a transaction: the keys that the client watches.
    pub watched: Vec<Precondition>,
}

/// Passes the client context from the backend to the session of a backend connection. The backend sets the context only
/// while the connection is idle.
pub struct BackendContext {
    client_context: Mutex<ClientContext>,
    /// How often the context was set.
    version: AtomicU64,
    /// The version of the context that the session has last taken.
    seen_version: AtomicU64,
    /// Counts the replies to the current request, if they are large.
    pub replies: Mutex<Option<shard::TransitClaim>>,
    /// Asks the proxy whether its blocked client is still connected.
    pub roll_call: RollCall,
    /// The proxy's node and its number for the connection, if that node knows writers in a change stream.
    pub(crate) writer: OnceLock<(NodeId, u64)>,
}

impl BackendContext {
    /// Begins with the context of the connection's first request.
    pub fn new(client_context: ClientContext) -> Self {
        Self {
            client_context: Mutex::new(client_context),
            version: AtomicU64::new(1),
            seen_version: AtomicU64::new(0),
            replies: Mutex::default(),
            roll_call: RollCall::default(),
            writer: OnceLock::new(),
        }
    }

    /// The number by which a change stream for this node may name the connection as a writer.
    pub fn writer_number(&self, reader: NodeId) -> Option<u64> {
        self.writer.get().filter(|(node, _)| *node == reader).map(|(_, number)| *number)
    }

    /// Returns the client context if the backend has set it since the last call.
    pub fn take_if_changed(&self) -> Option<ClientContext> {
        let version = self.version.load(Ordering::Acquire);
        (self.seen_version.swap(version, Ordering::AcqRel) != version).then(|| self.client_context.lock().clone())
    }

    /// Sets the context for a backend connection's next commands. Call this BEFORE the connection gets the commands.
    pub(crate) fn set(&self, client_context: ClientContext) {
        *self.client_context.lock() = client_context;
        self.version.fetch_add(1, Ordering::AcqRel);
    }

    /// Whether the session has taken the latest context. If not, it has run none of the commands that came with that
    /// context.
    pub(crate) fn is_taken(&self) -> bool {
        self.seen_version.load(Ordering::Acquire) == self.version.load(Ordering::Acquire)
    }
}
