//! The commands that each shard can run on its own share of the keys: MGET, MSET, DEL, LMPOP and the like.

use std::collections::BTreeMap;

use bytes::Bytes;
use commands::{Keys, ReplyMerge};
use shard::Operation;
use topology::ShardId;

use super::attempt::Attempt;
use super::command::{Command, encode};
use super::sender::count_of;
use super::{BYTES_MAX, Stop, TOO_MANY_BYTES};
use crate::encoded::is_error;
use crate::merge::Merge;

/// The positions of some keys of a command, and the shard that has them.
pub(super) type Share = (ShardId, Vec<usize>);

/// Groups the keys of a command by shard.
pub(super) fn by_shard(attempt: &Attempt<'_, '_>, command: Command<'_>) -> Result<Vec<Share>, Stop> {
    let mut shares = BTreeMap::<ShardId, Vec<usize>>::new();
    for (position, key) in command.keys() {
        shares.entry(attempt.shard_of(key)?).or_default().push(position);
    }
    Ok(shares.into_iter().collect())
}

/// Groups consecutive keys of a command that are on the same shard.
pub(super) fn in_order(attempt: &Attempt<'_, '_>, command: Command<'_>) -> Result<Vec<Share>, Stop> {
    let mut shares = Vec::<Share>::new();
    for (position, key) in command.keys() {
        let shard = attempt.shard_of(key)?;
        match shares.last_mut() {
            Some((last, positions)) if *last == shard => positions.push(position),
            _ => shares.push((shard, vec![position])),
        }
    }
    Ok(shares)
}

/// Builds the command with only the keys at `positions`, each with its value if it has one.
fn with_keys(command: Command<'_>, positions: &[usize]) -> Operation {
    let Command { spec, arguments, .. } = command;
    let all = spec.keys(arguments).expect("the command has keys");
    let end = all.next + (all.end - all.next).next_multiple_of(all.step);
    let count = positions.len().to_string();
    let is_counted = matches!(spec.keys, Keys::Counted { .. } | Keys::CountedPairs(_));
    let head = arguments.between(0..all.next - usize::from(is_counted)).chain(is_counted.then_some(count.as_bytes()));
    let keys = positions.iter().flat_map(|position| arguments.between(*position..position + all.step));
    command.derive(head.chain(keys).chain(arguments.between(end..arguments.len())))
}

/// Runs a command whose row says [`commands::AcrossShards::Split`].
pub(super) async fn run_on_each_shard(
    attempt: &mut Attempt<'_, '_>,
    command: Command<'_>,
    merge: ReplyMerge,
) -> Result<Bytes, Stop> {
    let shares = by_shard(attempt, command)?;
    let keys = command.spec.keys(command.arguments).expect("the command has keys");
    let has_options = keys.end < command.arguments.len();
    if !keys.are_groups_whole() || has_options && is_error(&command.reply_without_keys(attempt)) {
        return Ok(command.reply_without_keys(attempt));
    }
    if merge == ReplyMerge::Last && command.operation.raw.len() > BYTES_MAX {
        return Err(Stop::refused(TOO_MANY_BYTES));
    }
    let merge = Merge::of_split(merge, &keys, shares.iter().map(|(_, positions)| positions));
    let replies = attempt.run(shares.iter().map(|(shard, at)| (*shard, with_keys(command, at))).collect()).await?;
    // A write must not stay on some of its shards.
    if command.spec.is_write() && !replies.iter().all(|reply| is_error(reply)) {
        replies.iter().try_for_each(|reply| Stop::at_error(reply.clone()).map(drop))?;
    }
    Ok(encode(command.operation, |reply| merge.write(&replies, 0, reply)))
}

/// Runs MSETNX or MSETEX, which set all keys or none.
pub(super) async fn run_if_all_succeed(attempt: &mut Attempt<'_, '_>, command: Command<'_>) -> Result<Bytes, Stop> {
    let checked = command.reply_without_keys(attempt);
    if is_error(&checked) {
        return Ok(checked);
    }
    let parts: Vec<_> =
        by_shard(attempt, command)?.iter().map(|(shard, at)| (*shard, with_keys(command, at))).collect();
    let trials = parts.iter().map(|(shard, part)| (*shard, Operation { is_trial: true, ..part.clone() })).collect();
    let mut replies = attempt.run(trials).await?;
    if replies.iter().all(|reply| count_of(reply) == Some(1)) {
        replies = attempt.run_or_stop(parts).await?;
    }
    Ok(encode(command.operation, |reply| Merge::Least.write(&replies, 0, reply)))
}

/// Runs JSON.MSET, which changes nothing if one of its triples fails.
pub(super) async fn run_unless_any_fails(attempt: &mut Attempt<'_, '_>, command: Command<'_>) -> Result<Bytes, Stop> {
    if !command.spec.keys(command.arguments).is_some_and(|keys| keys.are_groups_whole()) {
        return Ok(command.reply_without_keys(attempt));
    }
    let parts: Vec<_> =
        by_shard(attempt, command)?.iter().map(|(shard, at)| (*shard, with_keys(command, at))).collect();
    let trials = parts.iter().map(|(shard, part)| (*shard, Operation { is_trial: true, ..part.clone() })).collect();
    if let Some(error) = attempt.run(trials).await?.into_iter().find(|reply| is_error(reply)) {
        return Ok(error);
    }
    let replies = attempt.run_or_stop(parts).await?;
    Ok(encode(command.operation, |reply| Merge::Last.write(&replies, 0, reply)))
}

/// Runs a command that pops from the first of its keys that has an element. Does not use the keys after that one.
pub(super) async fn pop_first(attempt: &mut Attempt<'_, '_>, command: Command<'_>) -> Result<Bytes, Stop> {
    let mut reply = command.reply_without_keys(attempt);
    for (shard, positions) in in_order(attempt, command)? {
        if !commands::is_null(&reply) {
            break;
        }
        reply = attempt.run_one(shard, with_keys(command, &positions)).await?;
    }
    Ok(reply)
}
