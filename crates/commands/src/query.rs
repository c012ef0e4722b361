//! Runs the queries of modules: reads without key arguments that cover all shards, such as TS.MRANGE.
//!
//! A node passes two kinds of instructions to a query, each as an argument before the client's own. So they reach every
//! place where a command runs, also a log entry. A client gains nothing by sending one.
//!
//! ```text
//! \0part                        reply with this shard's part: [ the slots served, key, record, key, record ... ]
//! \0keys \0 pattern \0 ...      fail at a key that matches none of these ACL patterns
//! ```
//!
//! A shard that lacks a slot answers only with a part. So a query never passes a part off as the whole result.

use keyspace::{Context, Keyspace, matches_glob};
use module_api::{Args, Outcome, Query, Record, Records};
use resp::{Arguments, Reply, Value};
use slot::{Slot, SlotSet};

const PART: &[u8] = b"\0part";
const KEYS: &[u8] = b"\0keys";

const NOT_READABLE: &str =
    "NOPERM current user doesn't have read permission to one or more keys that match the specified filter";
const ONLY_A_PART: &str = "ERR Can not run multi sharded command inside a multi exec or lua";

/// Encodes a query so that it fails at a key that matches none of the patterns, which have no zero bytes.
pub fn restrict_query(arguments: Arguments<'_>, patterns: &[&[u8]]) -> Vec<u8> {
    with_instruction(arguments, &[&[KEYS], patterns].concat().join(&0))
}

/// Encodes a query so that a shard replies with its part.
pub fn query_part(arguments: Arguments<'_>) -> Vec<u8> {
    with_instruction(arguments, PART)
}

/// The slots that a shard's part covers; `None` if the reply is no part.
pub fn slots_of_part(part: &[u8]) -> Option<SlotSet> {
    // Only the head is parsed, because a part may be large.
    let slots = part.strip_prefix(b"*")?.split(|byte| *byte == b'\n').nth(2)?;
    str::from_utf8(slots).ok()?.trim_end().parse().ok()
}

/// Writes the reply to a query from the parts of all shards.
pub(crate) fn merge(query: &Query, arguments: Arguments<'_>, parts: &[impl AsRef<[u8]>], reply: &mut Reply) {
    let (mut args, mark) = (Args::new(arguments, 1 + instructions(arguments).count()), reply.mark());
    let result = match parts.iter().map(|part| records_of(part.as_ref())).collect::<Option<Vec<_>>>() {
        Some(parts) => write(query, &mut args, parts.into_iter().flatten().collect(), reply),
        None => Err("ERR a shard has sent an invalid part of the result".into()),
    };
    if let Err(error) = result {
        reply.rollback(mark);
        reply.error(error.to_string());
    }
}

pub(crate) fn run(
    query: &Query,
    keyspace: &Keyspace,
    arguments: Arguments<'_>,
    context: &Context,
    reply: &mut Reply,
) -> Outcome {
    let (is_part, all) = (instructions(arguments).any(|word| word == PART), SlotSet::all());
    let served = keyspace.served_slots().unwrap_or(&all);
    if !is_part && *served != all {
        return Err(ONLY_A_PART.into());
    }
    let restrictions: Vec<&[u8]> = instructions(arguments).filter(|word| *word != PART).collect();
    let admits = |key: &[u8]| {
        let allows =
            |patterns: &&[u8]| patterns.split(|byte| *byte == 0).skip(2).any(|one| matches_glob(one, key, false));
        match served.contains(Slot::of_key(key)) {
            true if !restrictions.iter().all(allows) => Err(NOT_READABLE.into()),
            is_served => Ok(is_served),
        }
    };
    let (mut args, mut records) = (Args::new(arguments, 1 + instructions(arguments).count()), Records::new(&admits));
    (query.collect)(keyspace, &mut args.clone(), context, &mut records)?;
    let records = records.into_vec();
    if !is_part {
        return write(query, &mut args, records, reply);
    }
    reply.array(1 + 2 * records.len());
    reply.bulk(served.to_string());
    records.iter().flat_map(|record| [&record.key, &record.bytes]).for_each(|bytes| reply.bulk(bytes));
    Ok(())
}

fn write(query: &Query, args: &mut Args<'_>, mut records: Vec<Record>, reply: &mut Reply) -> Outcome {
    records.sort_by(|one, other| one.key.cmp(&other.key));
    (query.write)(args, &records, reply)
}

fn instructions(arguments: Arguments<'_>) -> impl Iterator<Item = &[u8]> {
    arguments.iter().skip(1).take_while(|word| *word == PART || word.starts_with(KEYS))
}

fn with_instruction(arguments: Arguments<'_>, instruction: &[u8]) -> Vec<u8> {
    let (mut raw, words) = (Vec::new(), [arguments.name(), instruction].into_iter().chain(arguments.iter().skip(1)));
    resp::write_command(&mut raw, words.collect::<Vec<_>>());
    raw
}

fn records_of(part: &[u8]) -> Option<Vec<Record>> {
    let (Value::Array(elements), _) = resp::parse_reply(part).ok()?? else { return None };
    let (mut elements, mut records) = (elements.into_iter().skip(1), Vec::new());
    while let Some(key) = elements.next() {
        let (Value::Bulk(key), Value::Bulk(bytes)) = (key, elements.next()?) else { return None };
        records.push(Record { key, bytes });
    }
    Some(records)
}
