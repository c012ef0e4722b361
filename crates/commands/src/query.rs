//! Runs the queries of modules: reads without key arguments that cover all shards, such as TS.MRANGE and FT.SEARCH.
//!
//! A node passes two kinds of instructions to a query, each as an argument before the client's own. So they reach every
//! place where a command runs, also a log entry. A client gains nothing by sending one.
//!
//! ```text
//! \0part                        reply with this shard's part: [ head, key, record, key, record ... ]
//! \0keys \0 pattern \0 ...      read only the keys that match one of these ACL patterns
//! ```
//!
//! A shard that lacks a slot answers only with a part. So a query never passes a part off as the whole result.

use std::time::Duration;

use keyspace::{Context, DataError, Keyspace, matches_glob};
use module_api::{Args, Outcome, Query, QueryHost, Record, Records, Scope};
use resp::{Arguments, Reply, Value};
use slot::SlotSet;

const PART: &[u8] = b"\0part";
const KEYS: &[u8] = b"\0keys";

/// About two seconds of work, during which the shard applies nothing else.
const IN_PLACE_STEPS_MAX: u64 = 100_000_000;

/// How many copies of its largest collection a query holds, without its reply.
const COLLECTION_COPIES: usize = 3;

const TOO_SLOW_IN_PLACE: &str = "ERR the query is too slow for MULTI or a script: send it on its own";
const ONLY_A_PART: &str = "ERR Can not run multi sharded command inside a multi exec or lua";

/// Encodes a query so that it reads only the keys that match one of the patterns, which have no zero bytes.
pub fn restrict_query(arguments: Arguments<'_>, patterns: &[&[u8]]) -> Vec<u8> {
    with_instruction(arguments, &[&[KEYS], patterns].concat().join(&0))
}

/// Encodes a query so that a shard replies with its part.
pub fn query_part(arguments: Arguments<'_>) -> Vec<u8> {
    with_instruction(arguments, PART)
}

/// Whether a query asks for a shard's part.
pub fn is_query_part(arguments: Arguments<'_>) -> bool {
    instructions(arguments).any(|word| word == PART)
}

/// What decides whether the parts of the shards add up to a result.
pub struct PartHead {
    /// See [`Records::definition`].
    pub definition: u64,
    /// See [`QueryHost::transaction_age`].
    pub transaction_age: Option<Duration>,
    /// The slots that the part covers.
    pub slots: SlotSet,
}

impl PartHead {
    /// `None` if the reply is no part.
    pub fn of(part: &[u8]) -> Option<Self> {
        // Only the head is parsed, because a part may be large.
        let line = part.strip_prefix(b"*")?.split(|byte| *byte == b'\n').nth(2)?;
        let mut words = str::from_utf8(line).ok()?.strip_suffix('\r')?.splitn(3, ' ');
        Some(Self {
            definition: words.next()?.parse().ok()?,
            transaction_age: words.next()?.parse().ok().map(Duration::from_micros),
            slots: words.next()?.parse().ok()?,
        })
    }
}

/// Runs a query that cannot leave its thread, as in a transaction or a script.
pub struct InPlace {
    /// See [`Context::working_bytes_max`].
    pub working_bytes_max: usize,
}

impl QueryHost for InPlace {
    fn check_memory(&self, bytes: usize) -> Outcome {
        if bytes > self.working_bytes_max / COLLECTION_COPIES { Err(DataError::NoMemory.into()) } else { Ok(()) }
    }

    fn check(&self, steps: u64, _timeout_ms: Option<u64>) -> Outcome {
        if steps > IN_PLACE_STEPS_MAX { Err(TOO_SLOW_IN_PLACE.into()) } else { Ok(()) }
    }

    /// The age is unknown here, so a transaction may just have ended. A part runs in place if it finds an expired key.
    fn transaction_age(&self) -> Option<Duration> {
        Some(Duration::ZERO)
    }
}

/// Writes the reply to a query from the parts of all shards.
pub(crate) fn merge(
    query: &Query,
    arguments: Arguments<'_>,
    parts: &[impl AsRef<[u8]>],
    host: &dyn QueryHost,
    reply: &mut Reply,
) -> Outcome {
    let mut definitions = parts.iter().filter_map(|part| PartHead::of(part.as_ref())).map(|head| head.definition);
    if definitions.next().is_some_and(|first| definitions.any(|other| other != first)) {
        return Err("TRYAGAIN the definition of the index has just changed".into());
    }
    host.check_memory(parts.iter().map(|part| part.as_ref().len()).sum())?;
    let parts = parts.iter().map(|part| records_of(part.as_ref())).collect::<Option<Vec<_>>>();
    let records = parts.ok_or("ERR a shard has sent an invalid part of the result")?.into_iter().flatten().collect();
    write(query, arguments, records, host, reply)
}

pub(crate) fn run(
    query: &Query,
    keyspace: &Keyspace,
    arguments: Arguments<'_>,
    context: &Context,
    host: &dyn QueryHost,
    reply: &mut Reply,
) -> Outcome {
    let indexed = keyspace.indexed_copy();
    let keyspace = indexed.as_ref().unwrap_or(keyspace);
    let (is_part, all) = (is_query_part(arguments), SlotSet::all());
    let slots = keyspace.served_slots().filter(|served| **served != all);
    if !is_part && slots.is_some() {
        return Err(ONLY_A_PART.into());
    }
    let restrictions: Vec<&[u8]> = instructions(arguments).filter(|word| *word != PART).collect();
    let may_read = |key: &[u8]| {
        restrictions
            .iter()
            .all(|patterns| patterns.split(|byte| *byte == 0).skip(2).any(|one| matches_glob(one, key, false)))
    };
    let scope = Scope { slots, may_read: if restrictions.is_empty() { None } else { Some(&may_read) } };
    let mut records = Records::new(scope, host);
    (query.collect)(keyspace, &mut own_args(arguments), context, &mut records)?;
    let (definition, records) = (records.definition.get(), records.into_vec());
    if !is_part {
        return write(query, arguments, records, host, reply);
    }
    reply.array(1 + 2 * records.len());
    let age_us = host.transaction_age().map_or_else(|| "-".to_owned(), |age| age.as_micros().to_string());
    reply.bulk(format!("{definition} {age_us} {}", slots.unwrap_or(&all)));
    records.iter().flat_map(|record| [&record.key, &record.bytes]).for_each(|bytes| reply.bulk(bytes));
    Ok(())
}

fn write(
    query: &Query,
    arguments: Arguments<'_>,
    mut records: Vec<Record>,
    host: &dyn QueryHost,
    reply: &mut Reply,
) -> Outcome {
    records.sort_by(|one, other| one.key.cmp(&other.key));
    (query.write)(&mut own_args(arguments), &records, host, reply)
}

/// The arguments that the client has given.
fn own_args(arguments: Arguments<'_>) -> Args<'_> {
    Args::new(arguments, 1 + instructions(arguments).count())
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
