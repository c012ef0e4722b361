//! Finds the keys on which clients are blocked.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use slot::Slot;
use topology::ShardId;

use super::Stop;
use super::sender::{StepSender, bulk_of};
use super::step::Step;
use crate::encoded::{each, line};

/// Asks the leaders for which of these keys a client has been blocked for at least `age`.
pub(crate) async fn waited_keys(
    sender: &mut StepSender<'_>,
    keys: Vec<Bytes>,
    age: Duration,
) -> Result<Vec<Bytes>, Stop> {
    let shard_map = sender.node.control.shard_map().ok_or(Stop::Unavailable(None))?;
    let mut shares = BTreeMap::<ShardId, Vec<Bytes>>::new();
    for key in keys {
        shares.entry(shard_map.shard_of(Slot::of_key(&key)).ok_or(Stop::Unavailable(None))?).or_default().push(key);
    }
    let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
    let steps = shares.into_iter().map(|(shard, keys)| (shard, Step::WaitedKeys { keys, age_ms }));
    let mut waited = Vec::new();
    for (_, answer) in sender.send_all(steps).await {
        let answer = answer?;
        let (_, keys) = line(&answer, b'*').ok_or(Stop::Unavailable(None))?;
        waited.extend(each(keys).filter_map(|key| bulk_of(&answer.slice_ref(key))));
    }
    Ok(waited)
}
