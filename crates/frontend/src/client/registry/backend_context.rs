//! The client context of a backend connection: the user, shard, database and protocol of its next commands. The proxy
//! sends the context with each request.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use resp::Protocol;
use shard::{Precondition, RequestId};
use topology::ShardId;

use super::Client;

/// The part of a proxy client's session state that the backend needs to run the client's forwarded commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientContext {
    /// The commands run on this shard or not at all.
    pub(crate) shard: ShardId,
    pub(crate) user: Vec<u8>,
    pub(crate) database: u8,
    pub(crate) protocol: Protocol,
    /// The proxy client has turned on CLIENT NO-TOUCH.
    pub(crate) no_touch: bool,
    pub(crate) request: RequestContext,
}

/// What a backend connection needs to know about one request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestContext {
    /// The proxy understands markers. If not, the other fields are empty.
    pub(crate) wants_markers: bool,
    /// The id under which every replica stores the replies.
    pub(crate) id: Option<RequestId>,
    /// With an id: the time from sending the request to its deadline.
    pub(crate) lifetime_ms: Option<u32>,
    /// How many commands come before the last one that may write.
    pub(crate) commands_before_last_write: u32,
    /// For a transaction: the keys that the client watches.
    pub(crate) watched: Vec<Precondition>,
}

/// Passes the client context from the backend to the session of a backend connection. The backend sets the context only
/// while the connection is idle.
pub(crate) struct BackendContext {
    client_context: Mutex<ClientContext>,
    /// How often the context was set.
    version: AtomicU64,
    /// The version of the context that the session has last taken.
    seen_version: AtomicU64,
    /// Counts the replies to the current request, if they are large.
    pub(crate) replies: Mutex<Option<shard::TransitClaim>>,
}

impl BackendContext {
    pub(crate) fn new(client_context: ClientContext) -> Self {
        Self {
            client_context: Mutex::new(client_context),
            version: AtomicU64::new(1),
            seen_version: AtomicU64::new(0),
            replies: Mutex::default(),
        }
    }

    /// Returns the client context if the backend has set it since the last call.
    pub(crate) fn take_if_changed(&self) -> Option<ClientContext> {
        let version = self.version.load(Ordering::Acquire);
        (self.seen_version.swap(version, Ordering::AcqRel) != version).then(|| self.client_context.lock().clone())
    }
}

impl Client {
    /// Sets the context for a backend connection's next commands. Call this BEFORE the connection gets the commands.
    pub(crate) fn set_client_context(&self, client_context: ClientContext) {
        let backend_context = self.backend_context.as_ref().expect("only backend connections have a client context");
        *backend_context.client_context.lock() = client_context;
        backend_context.version.fetch_add(1, Ordering::AcqRel);
    }

    /// Whether the session has taken the latest context. If not, it has run none of the commands that came with that
    /// context.
    pub(crate) fn has_seen_client_context(&self) -> bool {
        let backend_context = self.backend_context.as_ref().expect("only backend connections have a client context");
        backend_context.seen_version.load(Ordering::Acquire) == backend_context.version.load(Ordering::Acquire)
    }
}
