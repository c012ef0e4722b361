//! Before a recovery of the metadata group: asks the shards' replicas which slots they have, because the surviving
//! topology may have missed migrations. `topology/fences.rs` draws the conclusions.

use std::collections::BTreeMap;

use admin_api::{Cluster, Node, Question, ReplicaSlots, short_id};
use resp::ErrorLine;
use shard::SlotOwnership;
use topology::{Fence, LoggedSlots, ShardId};

use super::{CallResult, DONE_WITHIN, TOO_OLD, ask, request_node};
use crate::not_done::error_line;
use crate::service::Service;

/// The answer to [`Question::CompareSlots`].
type Compared = (BTreeMap<String, String>, String);

/// Tells `survivor` what the replicas have. Returns a description of each change that its recovery will then make.
pub(super) async fn plan(
    node: &Service,
    cluster: &Cluster,
    survivor: &Node,
    allows_empty: bool,
) -> CallResult<Vec<String>> {
    let is_too_old = |why: &ErrorLine| why.to_string() == TOO_OLD;
    let mut answers = ask::<Vec<ReplicaSlots>>(node, |id| cluster.answers(id), &Question::Slots, DONE_WITHIN).await;
    let mut replicas = Vec::new();
    for other in cluster.nodes.iter().filter(|other| other.answers) {
        let address = &other.address;
        match answers.remove(&other.id) {
            Some(Ok(slots)) => replicas.extend(slots),
            Some(Err(why)) if is_too_old(&why) => {
                return Ok(vec![format!(
                    "REVERT the migrations that this copy has missed, because {address} is too old to report its slots"
                )]);
            }
            _ => return Err(ErrorLine::err(format!("{address} has not reported its slots: try again"))),
        }
    }
    let (gained, lost): Compared = request_node(node, survivor, &Question::CompareSlots(replicas)).await?;
    if !lost.is_empty() && !allows_empty {
        return Err(ErrorLine::err(format!(
            "The slots {lost} have left their shard, and no node that answers has their keys. Start more nodes; or let \
             these slots restart without keys with --allow-empty, and restore a backup"
        )));
    }
    let gained = gained.iter().map(|(shard, slots)| {
        format!("give the slots {slots} to shard {}, because that copy has missed their migration", short_id(shard))
    });
    let lost = (!lost.is_empty()).then(|| format!("restart the slots {lost} EMPTY: restore them from a backup"));
    Ok(gained.chain(lost).collect())
}

/// Answers [`Question::Slots`].
pub(super) async fn report(node: &Service) -> Vec<ReplicaSlots> {
    let mut all = Vec::new();
    for replica in node.control.replicas() {
        let data = replica.shard.read_data().await;
        let Some((group, version)) = replica.group().zip(data.fence.version()) else { continue };
        let SlotOwnership { open: mut held, closed, arrived } = SlotOwnership::of(&data);
        held.union_with(&closed);
        all.push(ReplicaSlots {
            shard: group.id().to_string(),
            version,
            held: held.to_string(),
            arrived: arrived.to_string(),
        });
    }
    all
}

/// Answers [`Question::CompareSlots`].
pub(super) fn compare(node: &Service, replicas: &[ReplicaSlots]) -> CallResult<Compared> {
    let parse = |ReplicaSlots { shard, version, held, arrived }: &ReplicaSlots| {
        let shard = ShardId(u128::from_str_radix(shard, 16).ok()?);
        let fence = Fence { version: *version, slots: held.parse().ok()? };
        Some(LoggedSlots { shard, fence, arrived: arrived.parse().ok()? })
    };
    let replicas =
        replicas.iter().map(parse).collect::<Option<_>>().ok_or("ERR the slots of a replica cannot be read")?;
    let missed = node.control.compare_slots(replicas).map_err(error_line)?;
    let gained = missed.gained.iter().map(|(shard, slots)| (format!("{:032x}", shard.0), slots.to_string()));
    Ok((gained.collect(), missed.lost.to_string()))
}
