//! INFO, as a session's client sees it.

use std::sync::Arc;

use resp::{Arguments, Reply};
use shard::Replica;

use crate::client::registry::Client;
use crate::info::sections::Asker;
use crate::service::Service;

/// Runs INFO. For a backend connection, the section Keyspace counts only the keys of its shard.
pub(super) fn info(
    node: &Service,
    client: &Client,
    replica: &Arc<Replica>,
    is_proxy_client: bool,
    arguments: Arguments<'_>,
    reply: &mut Reply,
) {
    let only = client.is_backend().then(|| Arc::clone(replica));
    let asker = Asker { transport: client.transport, is_proxy_client, only };
    crate::info::sections::info(node, asker, arguments, reply);
}
