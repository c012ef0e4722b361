//! Runs one command on data: sends it to the shard of its keys, or divides it among several shards.

use bytes::Bytes;
use commands::{AcrossShards, Flags};
use shard::Operation;
use topology::ShardId;

use super::attempt::Attempt;
use super::command::{Command, encode};
use super::{Stop, moves, split, streams, values};
use crate::encoded::each_command;
use crate::merge::Merge;
use crate::plan;
use crate::queue::error;

/// The shard that has all keys of a command; `None` if there are several shards, or no keys.
pub(super) fn only_shard(attempt: &Attempt<'_, '_>, command: Command<'_>) -> Result<Option<ShardId>, Stop> {
    let mut only = None;
    for (_, key) in command.keys() {
        let shard = attempt.shard_of(key)?;
        if *only.get_or_insert(shard) != shard {
            return Ok(None);
        }
    }
    Ok(only.filter(|_| !commands::uses_unnamed_keys(command.spec, command.arguments)))
}

/// Runs a read or write command.
pub(super) async fn execute_on_data(attempt: &mut Attempt<'_, '_>, command: Command<'_>) -> Result<Bytes, Stop> {
    let spec = command.spec;
    attempt.adds_data |= spec.flags.contains(Flags::DENYOOM);
    if let Some(shard) = only_shard(attempt, command)? {
        return attempt.run_one(shard, command.operation.clone()).await;
    }
    if spec.flags.contains(Flags::DEBUG) || spec.scans_cluster() {
        let name = spec.name.to_ascii_lowercase();
        return Ok(error(format!("ERR Command '{name}' is not available in a transaction across shards")));
    }
    if commands::uses_all_keys(spec) {
        return run_on_all_keys(attempt, command).await;
    }
    if spec.is_query() {
        return run_query(attempt, command).await;
    }
    if command.keys().next().is_none() {
        return Ok(command.reply_without_keys(attempt));
    }
    match spec.across_shards {
        AcrossShards::Split(merge) => split::run_on_each_shard(attempt, command, merge).await,
        AcrossShards::SplitIfAllSucceed => split::run_if_all_succeed(attempt, command).await,
        AcrossShards::SplitUnlessAnyFails => split::run_unless_any_fails(attempt, command).await,
        AcrossShards::FirstPop => split::pop_first(attempt, command).await,
        AcrossShards::ListMove => moves::move_elements(attempt, command).await,
        AcrossShards::SetMove => moves::move_member(attempt, command).await,
        AcrossShards::StreamRead => streams::read(attempt, command).await,
        AcrossShards::Whole | AcrossShards::All(_) => values::run_on_copies(attempt, command).await,
    }
}

/// Runs a command about all keys, with the same parts as outside of a transaction.
async fn run_on_all_keys(attempt: &mut Attempt<'_, '_>, command: Command<'_>) -> Result<Bytes, Stop> {
    if !attempt.used.is_all {
        return Err(Stop::NeedsAllKeys);
    }
    let plan = plan::without_keys(command.spec, command.arguments, &attempt.shard_map);
    let mut operations = Vec::new();
    for part in &plan.parts {
        let shard = part.to.shard(Some(&attempt.shard_map)).ok_or(Stop::Unavailable(None))?;
        let raws = each_command(Bytes::copy_from_slice(&part.raw));
        operations.extend(raws.map(|raw| (shard, Operation { raw, ..command.operation.clone() })));
    }
    let mut replies = attempt.run(operations).await?.into_iter();
    let of_part = |part: &plan::Part| replies.by_ref().take(part.replies as usize).collect::<Vec<_>>().concat().into();
    let replies: Vec<Bytes> = plan.parts.iter().map(of_part).collect();
    let seed = attempt.sender.node.control.random.next_u64();
    Ok(encode(command.operation, |reply| plan.merge.write(&replies, seed, reply)))
}

/// Runs a query on all shards. If the query asks for parts, the reply is the array of them.
async fn run_query(attempt: &mut Attempt<'_, '_>, command: Command<'_>) -> Result<Bytes, Stop> {
    if !attempt.used.is_all {
        return Err(Stop::NeedsAllKeys);
    }
    let part = Operation { raw: commands::query_part(command.arguments).into(), ..command.operation.clone() };
    let operations = attempt.shard_map.shards().into_iter().map(|shard| (shard, part.clone())).collect();
    let parts = attempt.run(operations).await?;
    Ok(encode(command.operation, |reply| match commands::is_query_part(command.arguments) {
        true => {
            reply.array(parts.len());
            parts.iter().for_each(|part| reply.raw(part));
        }
        false => {
            let working_bytes_max = attempt.sender.node.control.home().shard.limits.working_bytes_max();
            Merge::Query(command.arguments.raw().to_vec()).write_for(
                &commands::InPlace { working_bytes_max },
                &parts,
                0,
                reply,
            );
        }
    }))
}

#[cfg(test)]
mod tests {
    use commands::{Handler, Keys, Spec};

    use super::*;

    /// A new command with several keys needs a decision: whole values are always right, but may be expensive.
    #[test]
    fn every_command_with_several_keys_has_a_strategy() {
        let has_several_keys = |spec: &&Spec| spec.has_keys() && !matches!(spec.keys, Keys::One(_));
        let on_data = commands::rows().filter(|spec| matches!(spec.handler, Handler::Read(_) | Handler::Write(_)));
        let moving = on_data.filter(has_several_keys).filter(|spec| spec.across_shards == AcrossShards::Whole);
        let mut names: Vec<&str> = moving.inspect(|spec| assert!(spec.waits.is_none())).map(|spec| spec.name).collect();
        names.sort_unstable();
        assert_eq!(
            names.join(" "),
            "BITOP CMS.MERGE COPY GEORADIUS GEORADIUSBYMEMBER GEOSEARCHSTORE LCS PFCOUNT PFMERGE RENAME RENAMENX SDIFF SDIFFCARD \
             SDIFFSTORE SINTER SINTERCARD SINTERSTORE SORT SORT_RO SUNION SUNIONCARD SUNIONSTORE TDIGEST.MERGE \
             TS.CREATERULE TS.DELETERULE ZDIFF ZDIFFSTORE ZINTER ZINTERCARD \
             ZINTERSTORE ZRANGESTORE ZUNION ZUNIONSTORE"
        );
    }
}
