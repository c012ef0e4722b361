//! Finds the hot and the big keys of this node.

use std::cmp::Reverse;
use std::time::Duration;

use admin_api::{CrossShardPrefix, Key, Keys, KeysRequest};
use keyspace::{Context, DATABASE_COUNT, SCAN_DONE};
use raft::Clock;
use shard::{Data, HotKeysOptions};
use tokio::time::Instant;

use super::{CallResult, shown};
use crate::service::Service;

/// How many keys one step of the scan visits while it holds the shard's data lock. A step takes about 0.1 ms.
const STEP_KEYS: usize = 400;
/// The pause between two steps, during which the scan does not hold the lock.
const PAUSE: Duration = Duration::from_millis(1);

/// Finds the hot keys: samples the commands for the requested time, as HOTKEYS does.
pub(super) async fn hot(node: &Service, request: KeysRequest) -> CallResult<Keys> {
    let (hot_keys, duration_ms) = (&node.stats.hot_keys, u64::from(request.seconds) * 1000);
    let count = request.count as usize;
    let options =
        HotKeysOptions { by_time: true, by_bytes: false, count, duration_ms: Some(duration_ms), ratio: 1, slots: None };
    if !hot_keys.start(options, node.clock.wall_ms(), node.process.cpu_time_ms()) {
        return Err("ERR a search for hot keys is already running: wait for it, or send HOTKEYS STOP".into());
    }
    tokio::time::sleep(Duration::from_millis(duration_ms)).await;
    let Some(found) = hot_keys.found(node.clock.wall_ms()) else { return Ok(Keys::default()) };
    let cross_shard = found.crossings().into_iter().map(|(keys, transactions)| CrossShardPrefix {
        prefixes: shown(&keys.prefixes),
        with_hash_tag: shown(&keys.tagged),
        transactions,
    });
    let keys = found.by_time().into_iter().map(|(name, amount)| Key { name: shown(&name), amount, ..Key::default() });
    Ok(Keys { keys: keys.collect(), gaps: Vec::new(), cross_shard: cross_shard.collect() })
}

/// Finds the largest keys by scanning the shards that this node leads.
pub(super) async fn big(node: &Service, request: KeysRequest) -> Keys {
    let (mut keys, until) = (Vec::new(), Instant::now() + Duration::from_secs(request.seconds.into()));
    for replica in node.control.replicas().iter().filter(|replica| replica.leads()) {
        let (mut database, mut cursor) = (0, SCAN_DONE);
        while database < DATABASE_COUNT {
            if Instant::now() >= until {
                let gaps = vec![format!("{} seconds were not enough for all keys", request.seconds)];
                return Keys { keys, gaps, ..Keys::default() };
            }
            if let Some(data) = replica.shard.data.read_within(until - Instant::now()).await {
                cursor = scan(&data, database, cursor, &mut keys, request.count as usize);
                database += usize::from(cursor == SCAN_DONE);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
    Keys { keys, ..Keys::default() }
}

/// Scans one page of keys. Keeps the `count` biggest keys, and returns the next cursor.
fn scan(data: &Data, database: usize, cursor: u64, biggest: &mut Vec<Key>, count: usize) -> u64 {
    let context = Context::of_read(database, data.clock_ms(), 0, 0);
    let page = data.scan(&context, cursor, STEP_KEYS, |_| true);
    for key in page.keys {
        let amount = data.key_bytes(&context, key.name).unwrap_or(0) as u64;
        if biggest.len() < count || biggest.last().is_some_and(|least| least.amount < amount) {
            let (kind, database) = (key.type_name.to_owned(), u32::try_from(database).expect("databases are few"));
            biggest.push(Key { name: shown(key.name), amount, node: String::new(), kind, database });
            biggest.sort_by_key(|key| Reverse(key.amount));
            biggest.truncate(count);
        }
    }
    page.cursor
}
