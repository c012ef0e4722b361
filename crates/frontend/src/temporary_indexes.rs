//! Expires the search indexes that have the option TEMPORARY.
//!
//! The master of slot 0 does that. Every query reaches its shard, so it knows when an index may be due. It then asks all
//! shards for their last writes, and drops the index and its documents. A new master has not seen the earlier queries,
//! so all timeouts begin anew after a failover or a restart.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shard::Replica;
use slot::Slot;
use tokio::time::{Instant, sleep};

use crate::connection::Connection;
use crate::service::Service;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The pause after an attempt that has failed.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Drops the indexes that are due, as long as the node runs. `connect` creates a connection for the node's own commands.
pub(crate) async fn expire_regularly(node: &Service, connect: impl Fn() -> Option<Box<Connection>>) {
    // The term in which this node is in charge, and since when.
    let mut in_charge = None;
    let mut not_before = BTreeMap::<Arc<[u8]>, Instant>::new();
    loop {
        sleep(CHECK_EVERY).await;
        let Some(replica) = master_of_first_slot(node) else {
            in_charge = None;
            continue;
        };
        let now_ms = node.control.time_ms();
        let term = replica.status().term;
        in_charge.take_if(|(known, _)| *known != term);
        let (_, since_ms) = *in_charge.get_or_insert((term, now_ms));
        let idle = replica.shard.data.try_read().map(|data| data.idle_indexes(since_ms, now_ms));
        not_before.retain(|_, due| Instant::now() < *due);
        for index in idle.into_iter().flatten() {
            if !not_before.contains_key(&index) && replica.leads() {
                let Some(connection) = connect() else { return };
                let pause = Box::pin(expire(connection, &index)).await;
                not_before.insert(index, Instant::now() + pause);
            }
        }
    }
}

/// Returns how long the index need not be tried again.
async fn expire(mut connection: Box<Connection>, index: &[u8]) -> Duration {
    let name = index.escape_ascii();
    let left = connection.expire_index(index).await.unwrap_or_else(|why| {
        tracing::warn!("cannot expire the temporary index {name}: {}", String::from_utf8_lossy(&why[1..]).trim_end());
        RETRY_AFTER
    });
    if left.is_zero() {
        tracing::info!("the temporary index {name} has expired, with its documents");
    }
    left
}

/// The local replica that takes the writes for slot 0.
fn master_of_first_slot(node: &Service) -> Option<Arc<Replica>> {
    let replica = match node.control.cluster() {
        Some(_) => node.control.replica_of_shard(node.control.shard_map()?.shard_of(Slot::FIRST)?)?,
        None => node.control.home(),
    };
    (replica.leads() && replica.shard.refusal().is_none()).then_some(replica)
}
