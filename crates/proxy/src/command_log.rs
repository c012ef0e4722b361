//! SLOWLOG and COMMANDLOG for proxy clients: one log of the proxy's node and the nodes that lead shards.

use std::cmp::Reverse;

use bytes::Bytes;
use resp::{Protocol, Reply};

use crate::encoded::{each, line};

/// Merges the replies to GET, the newest entry first. A node that leads several shards has replied several times.
pub(crate) fn merged<'a>(logs: impl Iterator<Item = &'a Bytes>) -> Vec<&'a [u8]> {
    let mut entries: Vec<&[u8]> = logs.filter_map(|log| line(log, b'*')).flat_map(|(_, all)| each(all)).collect();
    entries.sort_by_cached_key(|entry| (Reverse(time_and_id(entry)), *entry));
    entries.dedup();
    entries
}

/// A log whose only entry tells the reader that the log of a master is missing.
pub(crate) fn omission(now_ms: u64) -> Bytes {
    let mut log = Reply::new(Protocol::Resp2);
    log.array(1);
    log.array(6);
    [0, i64::try_from(now_ms / 1000).unwrap_or_default(), 0].into_iter().for_each(|number| log.integer(number));
    log.array(1);
    ["... (incomplete: the master of a shard does not answer)", "", ""].iter().for_each(|text| log.bulk(text));
    log.into_bytes().into()
}

fn time_and_id(entry: &[u8]) -> Option<(i64, i64)> {
    let (id, rest) = line(line(entry, b'*')?.1, b':')?;
    Some((line(rest, b':')?.0, id))
}

pub(crate) fn write_newest(entries: &[&[u8]], count_max: usize, reply: &mut Reply) {
    let newest = &entries[..entries.len().min(count_max)];
    reply.array(newest.len());
    newest.iter().for_each(|entry| reply.raw(entry));
}
