//! Propagates changes of streams and their consumer groups.
//!
//! Deliveries are propagated as in Redis: as an XCLAIM with the entry's new owner, its delivery time and its delivery
//! count.

use std::collections::BTreeSet;

use keyspace::{Keyspace, Semantics, StreamId, StreamValue};
use resp::{Arguments, Value};

use super::{Change, FeedEncoder, quiet};
use crate::data::streams::parse_id;
use crate::spec::StreamChange;

/// Each XCLAIM repeats the names of its key, group and consumer. Beyond this total, the whole value is propagated.
const NAMES_BYTES_MAX: usize = 256 << 20;

/// Propagates a change of a stream. Returns `false` if the values of the changed keys must be propagated instead.
pub(super) fn propagate(
    kind: StreamChange,
    encoder: &mut FeedEncoder,
    keyspace: &Keyspace,
    change: &Change<'_>,
) -> bool {
    match kind {
        StreamChange::CreateGroup => create_group(encoder, keyspace, change),
        StreamChange::Add => add(encoder, keyspace, change),
        StreamChange::Trim => trim(encoder, keyspace, change),
        StreamChange::ReadGroup => read_group(encoder, keyspace, change),
        StreamChange::Claim => claim(encoder, keyspace, change),
        StreamChange::AutoClaim => auto_claim(encoder, keyspace, change),
    }
}

fn is(arguments: Arguments<'_>, position: usize, word: &[u8]) -> bool {
    arguments.get(position).is_some_and(|found| found.eq_ignore_ascii_case(word))
}

fn has(arguments: Arguments<'_>, words: &[&[u8]]) -> bool {
    arguments.iter().any(|found| words.iter().any(|word| found.eq_ignore_ascii_case(word)))
}

/// Propagates `XADD key [NOMKSTREAM] [KEEPREF] [IDMP ... | IDMPAUTO ...] [MAXLEN | MINID ...] id field value ...`.
fn add(encoder: &mut FeedEncoder, keyspace: &Keyspace, change: &Change<'_>) -> bool {
    let (arguments, mut at, mut is_trimmed) = (change.arguments, 2, false);
    let (is_v2, mut is_idempotent) = (change.context.semantics >= Semantics::V2, false);
    loop {
        if is(arguments, at, b"NOMKSTREAM") || is(arguments, at, b"KEEPREF") {
            at += 1;
        } else if is(arguments, at, b"MAXLEN") || is(arguments, at, b"MINID") {
            at += 1;
            at += usize::from(is(arguments, at, b"~") || is(arguments, at, b"="));
            at += if is(arguments, at + 1, b"LIMIT") { 3 } else { 1 };
            is_trimmed = true;
        } else if is_v2 && (is(arguments, at, b"IDMP") || is(arguments, at, b"IDMPAUTO")) {
            at += if is(arguments, at, b"IDMP") { 3 } else { 2 };
            is_idempotent = true;
        } else {
            break;
        }
    }
    let is_id = arguments.get(at).and_then(<[u8]>::first).is_some_and(|first| *first == b'*' || first.is_ascii_digit());
    let Some(Value::Bulk(id)) = change.reply_value().filter(|_| is_id && (arguments.len() - at) % 2 == 1) else {
        return false;
    };
    if is_idempotent && change.context.found_duplicate.get() {
        return true;
    }
    let words = [b"XADD", change.key(), &id].into_iter().chain(arguments.between(at + 1..arguments.len()));
    encoder.push(change.context.database, words.collect::<Vec<_>>());
    // Propagate the idempotent id BEFORE the trim, because XIDMPRECORD needs the entry to exist.
    if is_idempotent && !propagate_newest_record(encoder, keyspace, change, &id) {
        return false;
    }
    if is_trimmed { trim_to_length(encoder, keyspace, change) } else { true }
}

/// Propagates the idempotent id that XADD has just recorded for this entry.
fn propagate_newest_record(encoder: &mut FeedEncoder, keyspace: &Keyspace, change: &Change<'_>, entry: &[u8]) -> bool {
    let context = quiet(change.context, change.context.database);
    let Ok(Some(stream)) = keyspace.read::<StreamValue>(&context, change.key()) else { return false };
    let newest = stream.producers().and_then(|all| all.records_at(all.record_count().checked_sub(1)?).next());
    let Some(record) = newest else { return false };
    let words: [&[u8]; 5] = [b"XIDMPRECORD", change.key(), &record.producer, record.plain_id(), entry];
    encoder.push_stream_state(context.database, &words, change.context.semantics);
    true
}

/// Propagates a consumer group's read position as XGROUP SETID. The LASTID of an XCLAIM is not enough: it does not
/// update the entries-read counter on the feed consumer.
fn propagate_position(encoder: &mut FeedEncoder, keyspace: &Keyspace, change: &Change<'_>, key: &[u8], group: &[u8]) {
    let context = quiet(change.context, change.context.database);
    let Ok(Some(stream)) = keyspace.read::<StreamValue>(&context, key) else { return };
    let Some(found) = stream.group(group) else { return };
    let (last, read) = (found.last_id.to_string(), found.entries_read.to_string());
    let words: [&[u8]; 7] = [b"XGROUP", b"SETID", key, group, last.as_bytes(), b"ENTRIESREAD", read.as_bytes()];
    encoder.push(context.database, &words[..if change.context.semantics == Semantics::V1 { 5 } else { 7 }]);
}

/// Propagates a trim. Returns `false` for DELREF and ACKED, whose effect depends on the references of consumer groups.
fn trim(encoder: &mut FeedEncoder, keyspace: &Keyspace, change: &Change<'_>) -> bool {
    !has(change.arguments, &[b"DELREF", b"ACKED"]) && trim_to_length(encoder, keyspace, change)
}

/// Propagates a trim as an exact XTRIM to the resulting length, because how much `~` removes depends on how a server
/// stores the stream.
fn trim_to_length(encoder: &mut FeedEncoder, keyspace: &Keyspace, change: &Change<'_>) -> bool {
    let context = quiet(change.context, change.context.database);
    let Ok(Some(stream)) = keyspace.read::<StreamValue>(&context, change.key()) else { return false };
    let length = stream.entry_count().to_string();
    encoder.push(context.database, [b"XTRIM", change.key(), b"MAXLEN", b"=", length.as_bytes()]);
    true
}

/// Propagates `XGROUP CREATE key group id [MKSTREAM] [ENTRIESREAD count]` under [`Semantics::V1`], which leaves out
/// ENTRIESREAD.
fn create_group(encoder: &mut FeedEncoder, _: &Keyspace, change: &Change<'_>) -> bool {
    let arguments = change.arguments;
    let makes = arguments.iter().skip(5).find(|word| word.eq_ignore_ascii_case(b"MKSTREAM"));
    encoder.push(change.context.database, arguments.between(0..5).chain(makes).collect::<Vec<_>>());
    true
}

/// Propagates `XREADGROUP GROUP group consumer [COUNT count] [BLOCK ms] [NOACK] STREAMS key ... id ...`.
fn read_group(encoder: &mut FeedEncoder, keyspace: &Keyspace, change: &Change<'_>) -> bool {
    let arguments = change.arguments;
    let Some(positions) = change.spec.keys(arguments) else { return false };
    let (first, count) = (positions.next, positions.count());
    let options = || arguments.between(1..first);
    let Some(at) = options().position(|word| word.eq_ignore_ascii_case(b"GROUP")) else { return false };
    if at > 0 || options().skip(3).any(|word| word.eq_ignore_ascii_case(b"CLAIM")) {
        // Propagate the whole value for CLAIM. Do the same if GROUP is not the first option, because the names of
        // groups and consumers can look like options.
        return false;
    }
    let (Some(group), Some(consumer)) = (arguments.get(2), arguments.get(3)) else { return false };
    let is_noack = options().skip(3).any(|word| word.eq_ignore_ascii_case(b"NOACK"));
    let is_v2 = change.context.semantics >= Semantics::V2;
    let repeats_key = BTreeSet::from_iter(arguments.between(first..first + count)).len() < count;
    if is_v2 && (repeats_key || options().skip(3).any(|word| word.eq_ignore_ascii_case(b"GROUP"))) {
        return false;
    }
    let reply = change.reply_value();
    for position in first..first + count {
        let Some(key) = arguments.get(position) else { return false };
        if !change.touched.iter().any(|touched| *touched.key == *key) {
            continue;
        }
        let id = arguments.get(position + count).unwrap_or_default();
        let is_new = id == b">" || is_v2 && parse_id(id, 0).is_ok_and(|id| id == StreamId::MAX);
        let ids = reply.as_ref().map(|reply| ids_of(reply, key)).unwrap_or_default();
        let is_noack = is_noack && is_new;
        let words: [&[u8]; 5] = [b"XGROUP", b"CREATECONSUMER", key, group, consumer];
        if ids.is_empty() || is_noack {
            encoder.push(change.context.database, words);
        }
        if is_v2 {
            if !is_noack && !propagate_pending(encoder, keyspace, change, key, group, &ids) {
                return false;
            }
            if is_new && !ids.is_empty() {
                propagate_position(encoder, keyspace, change, key, group);
            }
        } else if is_noack && let Some(last) = ids.last() {
            let last = last.to_string();
            let words: [&[u8]; 5] = [b"XGROUP", b"SETID", key, group, last.as_bytes()];
            encoder.push(change.context.database, words);
        } else if !propagate_pending(encoder, keyspace, change, key, group, &ids) {
            return false;
        }
    }
    true
}

/// Extracts the entry ids for one key from the reply of XREADGROUP.
fn ids_of(reply: &Value, key: &[u8]) -> Vec<StreamId> {
    let is_key = |name: &Value| name.as_bytes() == Some(key);
    let entries = match reply {
        Value::Map(streams) => streams.iter().find(|(name, _)| is_key(name)).map(|(_, entries)| entries),
        streams => streams.as_array().unwrap_or_default().iter().find_map(|stream| match stream.as_array()? {
            [name, entries] if is_key(name) => Some(entries),
            _ => None,
        }),
    };
    entries.map(ids_in).unwrap_or_default()
}

/// Extracts the ids from an array of stream entries, or from an array of ids.
fn ids_in(entries: &Value) -> Vec<StreamId> {
    let id = |entry: &Value| {
        let id = entry.as_array().map_or(Some(entry), <[Value]>::first)?;
        parse_id(id.as_bytes()?, 0).ok()
    };
    entries.as_array().unwrap_or_default().iter().filter_map(id).collect()
}

/// Propagates `XCLAIM key group consumer min-idle id ... [options]`.
fn claim(encoder: &mut FeedEncoder, keyspace: &Keyspace, change: &Change<'_>) -> bool {
    let ids = change.arguments.iter().skip(5).map_while(|word| parse_id(word, 0).ok()).collect::<Vec<_>>();
    propagate_claimed(encoder, keyspace, change, &ids)
}

/// Propagates `XAUTOCLAIM key group consumer min-idle start ...`. Its reply names the claimed entries and the deleted
/// ones.
fn auto_claim(encoder: &mut FeedEncoder, keyspace: &Keyspace, change: &Change<'_>) -> bool {
    let Some(reply) = change.reply_value() else { return false };
    let lists = reply.as_array().unwrap_or_default().iter().skip(1);
    let ids = lists.flat_map(ids_in).collect::<Vec<_>>();
    propagate_claimed(encoder, keyspace, change, &ids)
}

/// Propagates XCLAIM or XAUTOCLAIM. Both create the consumer, even if it claims nothing.
fn propagate_claimed(encoder: &mut FeedEncoder, keyspace: &Keyspace, change: &Change<'_>, ids: &[StreamId]) -> bool {
    let (Some(group), Some(consumer)) = (change.arguments.get(2), change.arguments.get(3)) else { return false };
    let words: [&[u8]; 5] = [b"XGROUP", b"CREATECONSUMER", change.key(), group, consumer];
    let mark = encoder.mark();
    encoder.push(change.context.database, words);
    if has(change.arguments, &[b"LASTID"]) {
        propagate_position(encoder, keyspace, change, change.key(), group);
    }
    let is_propagated = propagate_pending(encoder, keyspace, change, change.key(), group, ids);
    if !is_propagated {
        encoder.roll_back(mark);
    }
    is_propagated
}

/// Propagates which consumer owns each of these pending entries. Returns `false` if an entry has no consumer, or
/// if the commands would be too large.
fn propagate_pending(
    encoder: &mut FeedEncoder,
    keyspace: &Keyspace,
    change: &Change<'_>,
    key: &[u8],
    group: &[u8],
    ids: &[StreamId],
) -> bool {
    let context = quiet(change.context, change.context.database);
    let Ok(Some(stream)) = keyspace.read::<StreamValue>(&context, key) else { return false };
    let Some(found) = stream.group(group) else { return false };
    if ids.iter().any(|id| found.pending(*id).is_some_and(|pending| pending.consumer().is_none())) {
        return false;
    }
    let consumer_bytes =
        |id: &StreamId| found.pending(*id).and_then(|pending| pending.consumer()).map_or(0, |name| name.len());
    let names_bytes: usize = ids.iter().map(|id| key.len() + group.len() + consumer_bytes(id)).sum();
    if change.context.semantics >= Semantics::V2 && names_bytes > NAMES_BYTES_MAX {
        return false;
    }
    let last = found.last_id.to_string();
    for id in ids {
        let text = id.to_string();
        let Some((pending, consumer)) = found.pending(*id).and_then(|pending| Some((pending, pending.consumer()?)))
        else {
            encoder.push(context.database, [b"XACK", key, group, text.as_bytes()]);
            continue;
        };
        if !stream.contains(*id) {
            // Skip a deleted entry: an XCLAIM would remove it from the feed consumer's pending entries list.
            continue;
        }
        let (time, count) = (pending.delivered_ms.to_string(), pending.deliveries.to_string());
        let words: [&[u8]; 14] = [
            b"XCLAIM",
            key,
            group,
            consumer,
            b"0",
            text.as_bytes(),
            b"TIME",
            time.as_bytes(),
            b"RETRYCOUNT",
            count.as_bytes(),
            b"FORCE",
            b"JUSTID",
            b"LASTID",
            last.as_bytes(),
        ];
        encoder.push(context.database, words);
    }
    true
}
