//! XREAD and XREADGROUP over streams on several shards.

use bytes::Bytes;
use resp::{ArgumentRanges, Protocol};
use shard::Operation;

use super::Stop;
use super::attempt::Attempt;
use super::command::{Command, encode};
use super::sender::bulk_of;
use super::split::{Share, in_order};
use crate::encoded::{each, is_error, line};

/// The options that limit a reply. MAXCOUNT and MAXSIZE apply to all streams together.
#[derive(Clone, Copy)]
struct Limits {
    count: usize,
    total_count: usize,
    total_bytes: usize,
}

impl Limits {
    /// The value of an option that is absent.
    const NONE: usize = i64::MAX as usize;

    /// Reads the options of a command that is known to be valid.
    fn parse(command: Command<'_>, streams_at: usize) -> Self {
        let (mut limits, mut at) = (Self { count: Self::NONE, total_count: Self::NONE, total_bytes: Self::NONE }, 1);
        while at < streams_at {
            let value = keyspace::parse_integer(command.word(at + 1)).and_then(|value| usize::try_from(value).ok());
            let value = value.filter(|value| *value > 0).unwrap_or(Self::NONE);
            let option = command.word(at).to_ascii_uppercase();
            match &option[..] {
                b"COUNT" => limits.count = value,
                b"MAXCOUNT" => limits.total_count = value,
                b"MAXSIZE" => limits.total_bytes = value,
                _ => (),
            }
            at += 2 + usize::from(option == b"GROUP") - usize::from(option == b"NOACK");
        }
        limits
    }
}

/// Builds the command with only the streams at `positions`. `options` follow the command's own, so they override them.
pub(super) fn with_streams(command: Command<'_>, positions: &[usize], options: &[String]) -> Operation {
    let all = command.spec.keys(command.arguments).expect("the command has keys");
    let head = command.arguments.between(0..all.next - 1).chain(options.iter().map(String::as_bytes));
    let keys = positions.iter().map(|position| command.word(*position));
    let ids = positions.iter().map(|position| command.word(position + all.end - all.next));
    command.derive(head.chain([&b"STREAMS"[..]]).chain(keys).chain(ids))
}

/// Splits a reply into the number of its streams, and their encoded names and entries.
fn streams_of(reply: &[u8]) -> (usize, &[u8]) {
    let (count, streams) = line(reply, b'*').or_else(|| line(reply, b'%')).unwrap_or_default();
    (usize::try_from(count).unwrap_or_default(), streams)
}

/// The number of entries in the streams of a reply.
fn entry_count(streams: &[u8], protocol: Protocol) -> usize {
    // In RESP2, each stream is an array of its name and its entries.
    let fields = |stream| if protocol == Protocol::Resp2 { streams_of(stream).1 } else { stream };
    each(streams).flat_map(|stream| each(fields(stream))).map(|field| streams_of(field).0).sum()
}

/// Runs XREAD or XREADGROUP.
pub(super) async fn read(attempt: &mut Attempt<'_, '_>, command: Command<'_>) -> Result<Bytes, Stop> {
    let all = command.spec.keys(command.arguments).expect("the command has keys");
    if !(command.arguments.len() - all.next).is_multiple_of(2) {
        return Ok(command.reply_without_keys(attempt));
    }
    let shares = in_order(attempt, command)?;
    let part = |(shard, at): &Share, is_trial| (*shard, Operation { is_trial, ..with_streams(command, at, &[]) });
    // An error about one stream must leave the others unchanged.
    let mut replies = attempt.run(shares.iter().map(|share| part(share, true)).collect()).await?;
    if let Some(error) = replies.iter().find(|reply| is_error(reply)) {
        return Ok(error.clone());
    }
    let limits = Limits::parse(command, all.next - 1);
    if limits.total_count.min(limits.total_bytes) < Limits::NONE {
        replies = read_within(attempt, command, &shares, limits).await?;
    } else if command.spec.is_write() {
        replies = attempt.run_or_stop(shares.iter().map(|share| part(share, false)).collect()).await?;
    }
    let count = replies.iter().map(|reply| streams_of(reply).0).sum();
    Ok(encode(command.operation, |reply| {
        match reply.protocol() {
            _ if count == 0 => return reply.null_array(),
            Protocol::Resp2 => reply.array(count),
            Protocol::Resp3 => reply.map(count),
        }
        replies.iter().for_each(|one| reply.raw(streams_of(one).1));
    }))
}

/// Reads one share after the other, each with what is left of the limits.
async fn read_within(
    attempt: &mut Attempt<'_, '_>,
    command: Command<'_>,
    shares: &[Share],
    mut left: Limits,
) -> Result<Vec<Bytes>, Stop> {
    let mut replies = Vec::new();
    for (shard, positions) in shares {
        if left.total_count == 0 || left.total_bytes == 0 {
            break;
        }
        let options = [
            ("COUNT", left.count.min(left.total_count)),
            ("MAXCOUNT", left.total_count),
            ("MAXSIZE", left.total_bytes),
        ];
        let options: Vec<String> =
            options.iter().flat_map(|(name, value)| [(*name).to_owned(), value.to_string()]).collect();
        let reply = Stop::at_error(attempt.run_one(*shard, with_streams(command, positions, &options)).await?)?;
        let (_, streams) = streams_of(&reply);
        let count = entry_count(streams, command.operation.protocol);
        left.total_count = left.total_count.saturating_sub(count);
        left.total_bytes = left.total_bytes.saturating_sub(if count > 0 { streams.len() } else { 0 });
        replies.push(reply);
    }
    Ok(replies)
}

/// For a blocking XREAD with `$`: the command with the id of each stream's last entry in its place.
pub(super) async fn with_last_ids(
    attempt: &mut Attempt<'_, '_>,
    operation: &Operation,
) -> Result<Option<Operation>, Stop> {
    let mut ranges = ArgumentRanges::default();
    let Some((spec, arguments)) = operation.parse(&mut ranges) else { return Ok(None) };
    if spec.is_write() || commands::wait_of(spec, arguments).is_none() {
        return Ok(None);
    }
    let command = Command { operation, spec, arguments };
    let stream_count = command.keys().count();
    let (mut positions, mut lookups) = (Vec::new(), Vec::new());
    for (position, key) in command.keys().filter(|(position, _)| command.word(position + stream_count) == b"$") {
        positions.push(position + stream_count);
        lookups.push((attempt.shard_of(key)?, command.derive([b"XREVRANGE", key, b"+", b"-", b"COUNT", b"1"])));
    }
    let last_id = |reply: &Bytes| bulk_of(&reply.slice_ref(line(line(reply, b'*')?.1, b'*')?.1));
    let replies = attempt.run(lookups).await?;
    // The command itself reports a wrong type, after any error in its arguments.
    if let Some(error) = replies.iter().find(|reply| is_error(reply) && !reply.starts_with(b"-WRONGTYPE")) {
        return Err(Stop::Refused(error.clone()));
    }
    let ids: Vec<Option<Bytes>> = replies.iter().map(last_id).collect();
    let mut words: Vec<&[u8]> = arguments.iter().collect();
    positions.iter().zip(&ids).for_each(|(position, id)| words[*position] = id.as_deref().unwrap_or(b"0-0"));
    Ok(Some(command.derive(words)))
}
