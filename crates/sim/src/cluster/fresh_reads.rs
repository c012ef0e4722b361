//! Reads on replicas during transactions across shards. A client that has seen one on a shard must see it on the others.

use std::cell::Cell;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::time;

use super::cluster_client::ClusterClient;
use super::{SHARDS, STEADY};
use crate::client::{Connection, command};
use crate::response::number;
use crate::router::Router;
use crate::run::Harness;

/// No other client has this number.
pub(super) const CLIENT: usize = 90;
const ROUNDS: u64 = 20;
const READ_PAUSE: Duration = Duration::from_millis(1);
const REPLY_WITHIN: Duration = Duration::from_secs(20);

/// `reader` must have sent READONLY.
pub(super) async fn read_during_transactions(harness: &Harness, mut reader: ClusterClient) -> Result<(), String> {
    let stream = harness.hosts.borrow().all[0].connect_to_proxy(CLIENT).ok_or("a running node refuses a client")?;
    let (mut writer, mut random) =
        (Connection::new(stream), SmallRng::seed_from_u64(harness.seed.of("fresh reads", 0)));
    let keys: [String; SHARDS] = std::array::from_fn(|shard| format!("{{{}}}round", STEADY[shard]));
    let is_over = Cell::new(false);
    let writing = async {
        for round in (1..=ROUNDS).map(|round| round.to_string()) {
            let write = command(["MSET", &keys[0], &round, &keys[1], &round, &keys[2], &round]);
            let called = writer.call(&[write], REPLY_WITHIN, &mut Vec::new()).await;
            called.map_err(|why| format!("MSET got no reply: {why:?}"))?;
        }
        is_over.set(true);
        Ok(())
    };
    let reading = async {
        let mut seen = 0;
        for key in keys.iter().cycle().take_while(|_| !is_over.get()) {
            let response = reader.call(&mut random, key, &[command(["GET", key])], REPLY_WITHIN).await;
            match response.ok_reply(0).map_or(seen, |read| number(read).unwrap_or(0)) {
                round if round < seen => return Err(format!("{key} lacks transaction {seen}, which was read before")),
                round => seen = round,
            }
            time::sleep(READ_PAUSE).await;
        }
        Ok(())
    };
    tokio::try_join!(biased; writing, reading).map(drop)
}
