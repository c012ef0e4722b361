//! Tells which proxy client has changed a key, for NOLOOP.
//!
//! ```text
//! master                                         the client's node
//! id of a backend connection  --- its number --->  id of the proxy client
//! ```
//! A writer that either side does not know counts as another client, so an invalidation is never missed.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use raft::NodeId;
use shard::renumber_writers;

use crate::client::registry::Clients;

/// Translates the writers in the change streams of keys.
pub(crate) struct Writers {
    clients: Arc<Clients>,
    /// The proxy clients of this node, by the numbers of their backend connections.
    links: Mutex<BTreeMap<u64, u64>>,
}

impl Writers {
    pub(super) fn new(clients: Arc<Clients>) -> Self {
        Self { clients, links: Mutex::default() }
    }

    /// Records whose backend connection has this number; `None` when it ends.
    pub(crate) fn record_link(&self, number: u64, client: Option<u64>) {
        let mut links = self.links.lock();
        match client {
            Some(client) => links.insert(number, client),
            None => links.remove(&number),
        };
    }

    /// On a master: keeps only the writers that are clients of the node `reader`.
    pub(crate) fn to_send(&self, changes: &[u8], reader: NodeId) -> Vec<u8> {
        renumber_writers(changes, |id| self.clients.get(id)?.backend_context.as_ref()?.writer_number(reader))
    }

    /// On the reader's node: names the writers by their client ids.
    pub(crate) fn received(&self, changes: &[u8]) -> Vec<u8> {
        renumber_writers(changes, |number| self.links.lock().get(&number).copied())
    }
}
