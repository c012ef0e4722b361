//! Before a recovery of the metadata group: asks the shards' replicas which slots they have, because the surviving
//! topology may have missed migrations. `topology/fences.rs` draws the conclusions.

use std::collections::BTreeMap;

use admin_api::{Cluster, Node, Question, ReplicaSlots, short_id};
use resp::ErrorLine;
use shard::SlotOwnership;
use topology::{Fence, LoggedSlots, ShardId};

use super::{CallResult, DONE_WITHIN, Unanswered, ask, request_node};
use crate::not_done::error_line;
use crate::service::Service;

/// The answer to [`Question::CompareSlots`].
type Compared = (BTreeMap<String, String>, String);

/// Compares the topology of `survivor` with the replicas. Returns the question that recovers the metadata group there,
/// and a description of each change that it will make.
pub(super) async fn plan(
    node: &Service,
    cluster: &Cluster,
    survivor: &Node,
    allows_empty: bool,
) -> CallResult<(Question, Vec<String>)> {
    let mut answers = ask::<Vec<ReplicaSlots>>(node, |id| cluster.answers(id), &Question::Slots, DONE_WITHIN).await;
    let mut replicas = Vec::new();
    for other in cluster.nodes.iter().filter(|other| other.answers) {
        let address = &other.address;
        match answers.remove(&other.id) {
            Some(Ok(slots)) => replicas.extend(slots),
            Some(Err(Unanswered::TooOld)) => {
                let revert = format!(
                    "REVERT the migrations that this copy has missed, because {address} is too old to report its slots"
                );
                return Ok((Question::RecoverMetadata, vec![revert]));
            }
            _ => return Err(ErrorLine::err(format!("{address} has not reported its slots: try again"))),
        }
    }
    let (gained, lost): Compared = request_node(node, survivor, &Question::CompareSlots(replicas.clone())).await?;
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
    Ok((Question::RecoverMetadataWith(replicas), gained.chain(lost).collect()))
}

/// Answers [`Question::Slots`].
pub(super) async fn report(node: &Service) -> Vec<ReplicaSlots> {
    let mut all = Vec::new();
    for replica in node.control.replicas() {
        let data = replica.shard.data.read().await;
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
    let missed = control::compare_slots(&node.control, &parse_all(replicas)?).map_err(error_line)?;
    let gained = missed.gained.iter().map(|(shard, slots)| (format!("{:032x}", shard.0), slots.to_string()));
    Ok((gained.collect(), missed.lost.to_string()))
}

/// Answers [`Question::RecoverMetadataWith`].
pub(super) async fn recover_metadata(node: &Service, replicas: &[ReplicaSlots]) -> CallResult<u64> {
    control::recover_metadata(&node.control, parse_all(replicas)?).await.map_err(error_line)
}

fn parse_all(replicas: &[ReplicaSlots]) -> CallResult<Vec<LoggedSlots>> {
    let parse = |ReplicaSlots { shard, version, held, arrived }: &ReplicaSlots| {
        let shard = ShardId(u128::from_str_radix(shard, 16).ok()?);
        let fence = Fence { version: *version, slots: held.parse().ok()? };
        Some(LoggedSlots { shard, fence, arrived: arrived.parse().ok()? })
    };
    replicas.iter().map(parse).collect::<Option<_>>().ok_or_else(|| "ERR the slots of a replica cannot be read".into())
}
