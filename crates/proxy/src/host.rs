//! What the proxy needs of the node's clients.

use std::sync::Arc;

use commands::{QueryHost, Spec};
use platform::tasks::LocalFuture;
use resp::Arguments;
use shard::{CallLog, NodeSubscribers, PubSubMessage, Revoked, Tally, UnblockReason};

use crate::context::BackendContext;

/// What has happened to a client since its session last checked it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginChange {
    /// Its connection is about to close, as after CLIENT KILL or ACL DELUSER.
    Killed,
    /// Its user may have other rules.
    NewRules,
}

/// All clients of the node, which it names by their ids.
pub trait ClientHost: Send + Sync {
    /// Records for CLIENT TRACKING that a client is about to read these keys.
    fn track_reads(&self, client: u64, keys: &mut dyn Iterator<Item = &[u8]>);
    /// Invalidates the keys that a client with CLIENT TRACKING is about to write.
    fn invalidate_writes(&self, client: u64, keys: &mut dyn Iterator<Item = &[u8]>);
    /// Records for CLIENT TRACKING whose backend connection has this number; `None` when it ends.
    fn record_link(&self, number: u64, client: Option<u64>);
    /// `None` if the checks of the client's session still hold.
    fn login_change(&self, client: u64) -> Option<LoginChange>;
    /// Why a client may no longer run a command that has waited; `None` if it still may.
    fn revoked(&self, client: u64, database: u8, spec: &Spec, arguments: Arguments<'_>) -> Option<Revoked>;
    /// Whether a blocked client was killed. Kills it if it has closed its socket, even before a read notices that.
    fn is_gone(&self, client: u64) -> bool;
    /// The subscribers that a script's PUBLISH counts.
    fn subscribers(&self) -> Arc<NodeSubscribers>;
}

/// The client whose commands are being forwarded. It stays on its I/O thread.
pub trait ProxyClient {
    /// Its id, as in CLIENT ID.
    fn id(&self) -> u64;
    /// Its address, as in CLIENT LIST.
    fn address(&self) -> &str;
    /// The number of its I/O thread.
    fn io_thread(&self) -> u16;
    /// The command statistics of that thread.
    fn tally(&self) -> &Tally;
    /// Shows the commands that a script has called to the node's monitors.
    fn show_script_calls(&self, calls: &CallLog);
    /// Records that another client has published messages for it.
    fn record_publish(&self);
    /// The memory that the node holds for it.
    fn held_bytes(&self) -> u64;
    /// Records that memory. The node may then evict clients, also this one.
    fn record_held_bytes(&self, bytes: u64);
    /// Whether the node closes it to free memory.
    fn is_evicted(&self) -> bool;
    /// Whether it has published a message since the last call.
    fn take_published(&self) -> bool;
    /// Publishes the messages of its scripts, and waits until the subscribers have room for more.
    fn publish<'a>(&'a self, messages: &'a [PubSubMessage]) -> LocalFuture<'a, ()>;
    /// Calls `merge` with the limits of a query that began at this time of the monotonic clock.
    fn with_query_host(&self, began_ns: u64, merge: &mut dyn FnMut(&dyn QueryHost));
}

/// The client of a backend connection.
pub trait BackendClient: Send + Sync {
    /// Its id on this node.
    fn id(&self) -> u64;
    /// Where its session finds the context of each request.
    fn context(&self) -> &BackendContext;
    /// Ends the wait of its blocked command, if it has one.
    fn unblock(&self, reason: UnblockReason);
    /// Whether it has published a message since the last call.
    fn take_published(&self) -> bool;
}
