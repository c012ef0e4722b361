//! Blocking commands whose keys are on several shards. Such a command runs as a transaction. If it finds nothing, it waits
//! on each shard without taking anything, and then runs again. So it prefers its keys in the client's order.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use commands::AcrossShards;
use resp::ArgumentRanges;
use shard::{UNBLOCKED, UnblockReason};
use slot::Slot;
use tokio::time::{Instant, sleep, sleep_until};
use topology::ShardId;

use super::command::Command;
use super::coordinator::Coordinator;
use super::sender::StepSender;
use super::step::Step;
use super::streams::with_streams;
use super::{Stop, Work};
use crate::patience::Patience;
use crate::permission;
use crate::queue::{error, null_array};
use crate::request::UnblockReceiver;

/// The pause after a wait that has failed. The next transaction then waits for the shard.
const AGAIN_AFTER: Duration = Duration::from_millis(20);

/// Runs a blocking command until it has a reply, its timeout passes, or CLIENT UNBLOCK ends it. `is_resent`: the
/// command may have waited on a master already.
pub(crate) async fn run(
    coordinator: &mut Coordinator<'_>,
    raw: Bytes,
    is_resent: bool,
    mut ending: UnblockReceiver,
) -> Result<Bytes, Stop> {
    let (node, began, mut work) = (coordinator.sender.node, Instant::now(), Work::Command(raw.clone()));
    let mut waiting = None;
    loop {
        if (is_resent || waiting.is_some())
            && let Some(refusal) = refusal(coordinator, &raw).await?
        {
            return Ok(refusal);
        }
        let reply = coordinator.run(&mut work).await?;
        // Leave the line only now, so that the next client sees what this transaction has left.
        drop(waiting.take());
        let (Work::Command(raw), mut ranges) = (&work, ArgumentRanges::default()) else {
            unreachable!("it stays a command")
        };
        let operation = &coordinator.operation(raw.clone());
        let (spec, arguments) = operation.parse(&mut ranges).expect("a blocking command is about data");
        let Some(wait) = commands::wait_of(spec, arguments).filter(|_| commands::is_null(&reply)) else {
            return Ok(reply);
        };
        let StepSender { client_context, address, timeout, .. } = coordinator.sender;
        let links = waiting.insert(coordinator.sender.links.sibling());
        let mut sender = StepSender { node, links, client_context, address, timeout, replies: None };
        let time_is_up = async {
            match wait.timeout.and_then(|timeout| began.checked_add(timeout)) {
                Some(until) => sleep_until(until).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            Ok(reason) = ending.wait_for(Option::is_some) => {
                let is_error = *reason != Some(UnblockReason::Timeout);
                return Ok(if is_error { error(UNBLOCKED) } else { null_array(operation.protocol) });
            }
            () = time_is_up => return Ok(null_array(operation.protocol)),
            () = until_servable(&mut sender, Command { operation, spec, arguments }) => (),
        }
    }
}

/// The error for a client whose user has lost the permission for its command while it waited. This node may have missed
/// that change, so the master of the first key checks too.
async fn refusal(coordinator: &mut Coordinator<'_>, raw: &Bytes) -> Result<Option<Bytes>, Stop> {
    let node = coordinator.sender.node;
    if control::is_stopped_by_acl_strict(&node.control) {
        return Ok(Some(error(control::CUT_OFF)));
    }
    let operation = &coordinator.operation(raw.clone());
    if let Some(refusal) = permission::refusal(node, coordinator.client, operation.database, raw) {
        return Ok(Some(refusal));
    }
    let mut ranges = ArgumentRanges::default();
    let (spec, arguments) = operation.parse(&mut ranges).expect("a blocking command is about data");
    let Some(key) = commands::waited_keys(spec, arguments).next() else { return Ok(None) };
    let patience = Patience::new(coordinator.sender.timeout);
    loop {
        let answer = match node.control.shard_map().and_then(|map| map.shard_of(Slot::of_key(key))) {
            Some(shard) => coordinator.sender.send_all([(shard, Step::CheckPermission(raw.clone()))]).await.remove(0).1,
            None => Err(Stop::Unavailable(None)),
        };
        match answer {
            // An earlier release does not know the step.
            Ok(_) | Err(Stop::Unsupported) => return Ok(None),
            Err(Stop::Refused(refusal)) => return Ok(Some(refusal)),
            Err(Stop::Unavailable(_)) if !patience.is_over() => patience.pause(node.control.watch_leaders()).await,
            Err(stop) => return Err(stop),
        }
    }
}

/// Waits until a key may serve the command.
async fn until_servable(sender: &mut StepSender<'_>, command: Command<'_>) {
    let (strategy, shard_map) = (command.spec.across_shards, sender.node.control.shard_map());
    let mut shares = BTreeMap::<ShardId, Vec<usize>>::new();
    // A move waits only for its source.
    for (position, key) in command.keys().take(if strategy == AcrossShards::ListMove { 1 } else { usize::MAX }) {
        match shard_map.as_ref().and_then(|map| map.shard_of(Slot::of_key(key))) {
            Some(shard) => shares.entry(shard).or_default().push(position),
            None => return sleep(AGAIN_AFTER).await,
        }
    }
    let step = |(shard, positions): (ShardId, Vec<usize>)| {
        let keys = positions.iter().map(|position| Bytes::copy_from_slice(command.word(*position))).collect();
        let raw = match strategy {
            AcrossShards::StreamRead => with_streams(command, &positions, &[]).raw,
            _ => command.operation.raw.clone(),
        };
        (shard, Step::Await { database: command.operation.database, keys, raw })
    };
    if sender.send_until_first(shares.into_iter().map(step).collect()).await.is_err() {
        sleep(AGAIN_AFTER).await;
    }
}
