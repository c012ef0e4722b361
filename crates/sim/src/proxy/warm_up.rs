//! Makes every shard store a reply before the faults begin.
//!
//! A leader writes the first request id into its log only after it has heard that all members can read that format.
//! Until then, as during a rolling upgrade, the proxy forwards writes without ids, and a failover gives `-UNCERTAIN`.

use std::time::Duration;

use node::Node;
use tokio::time::{self, Instant};

use crate::client::{Connection, command};
use crate::hosts::SharedHosts;

/// The shards must store replies within this time.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two rounds of writes.
const PAUSE: Duration = Duration::from_millis(100);
/// Each shard has the slot of one of these keys.
const KEYS: [&str; 3] = ["{t0}warm", "{t1}warm", "{t2}warm"];

/// Writes through the proxy until the reply table of each replica on the first `host_count` hosts has changed.
///
/// # Errors
/// If that does not happen in time.
pub(super) async fn warm_up(hosts: &SharedHosts, host_count: usize, client: usize) -> Result<(), String> {
    let tables = || -> Vec<u64> {
        hosts.borrow().all[..host_count].iter().filter_map(|host| host.node()).flat_map(reply_tables).collect()
    };
    let (empty, start) = (tables(), Instant::now());
    while tables().iter().any(|table| empty.contains(table)) {
        if start.elapsed() > TIMEOUT {
            return Err("nothing went wrong, and yet some replica stores no replies".to_owned());
        }
        let stream = hosts.borrow().all[0].connect_to_proxy(client).ok_or("the proxy accepts no client")?;
        let writes = KEYS.map(|key| command(["SET", key, "1"]));
        // The reply tables show whether the writes have succeeded.
        let _ = Connection::new(stream).call(&writes, TIMEOUT, &mut Vec::new()).await;
        time::sleep(PAUSE).await;
    }
    Ok(())
}

/// The checksums of the reply tables of a node's replicas.
fn reply_tables(node: &Node) -> Vec<u64> {
    match node.cluster_probe() {
        Some(probe) => probe.replicas.iter().map(|replica| replica.data.reply_table).collect(),
        None => vec![node.probe().reply_table],
    }
}
