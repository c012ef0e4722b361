//! XCFGSET, XIDMPRECORD, and XADD's options for idempotent producers, as in Redis 8.8.

use keyspace::{Context, Edit, IdempotentId, Keyspace, ProducerLimits, Semantics, StreamId, StreamValue};
use resp::Reply;

use super::id::take_id;
use crate::args::Args;
use crate::error::{CommandError, CommandResult, StreamError};

/// The IDMP or IDMPAUTO option of XADD: the producer's name, and the idempotent id that the producer gave.
pub(super) struct Producer<'a> {
    name: &'a [u8],
    /// The idempotent id of IDMP. `None` for IDMPAUTO, which computes the id from the entry's fields and values.
    given: Option<&'a [u8]>,
}

impl<'a> Producer<'a> {
    /// Takes IDMP or IDMPAUTO. `None` if neither comes next.
    pub(super) fn take(args: &mut Args<'a>) -> Result<Option<Self>, CommandError> {
        if args.remaining() > 2 && args.keyword("IDMP") {
            let (name, id) = (not_empty(args, "IDMP", "producer")?, not_empty(args, "IDMP", "idempotent")?);
            return Ok(Some(Self { name, given: Some(id) }));
        }
        if args.remaining() > 1 && args.keyword("IDMPAUTO") {
            return Ok(Some(Self { name: not_empty(args, "IDMPAUTO", "producer")?, given: None }));
        }
        Ok(None)
    }

    /// Determines the idempotent id of a stream entry with these fields and values.
    pub(super) fn identify<'p>(
        &self,
        pairs: impl Iterator<Item = (&'p [u8], &'p [u8])> + Clone,
        semantics: Semantics,
    ) -> IdempotencyKey<'a> {
        let (id, v1_id) = match (self.given, semantics) {
            (Some(given), _) => (IdempotentId::given(given), None),
            (None, Semantics::V1) => (IdempotentId::of_content_v1(pairs), None),
            (None, Semantics::V2 | Semantics::V3) => {
                (IdempotentId::of_content(pairs.clone()), Some(IdempotentId::of_content_v1(pairs)))
            }
        };
        IdempotencyKey { producer: self.name, id, v1_id }
    }
}

/// A producer and the idempotent id of one stream entry.
pub(super) struct IdempotencyKey<'a> {
    producer: &'a [u8],
    id: IdempotentId,
    /// The id that `Semantics::V1` computes for the same content. A first attempt that ran before the upgrade to V2 was
    /// recorded under this id.
    v1_id: Option<IdempotentId>,
}

impl IdempotencyKey<'_> {
    /// Finds the stream entry that was added with this idempotent id, unless the record of the id has expired.
    pub(super) fn find(&self, stream: &StreamValue, context: &Context) -> Option<StreamId> {
        let find = |id| stream.producers()?.find(self.producer, id, context.now_ms);
        find(&self.id).or_else(|| find(self.v1_id.as_ref()?))
    }

    /// Records that the stream entry was added with this idempotent id.
    pub(super) fn record(&self, stream: &mut Edit<'_, StreamValue>, entry: StreamId, context: &Context) {
        // A replayed command does not carry its original time, so the time in the entry's id is used.
        let added_ms = if context.is_replayed { entry.ms.min(context.wall_ms) } else { context.now_ms };
        stream.change_producers(|producers| producers.add(self.producer, &self.id, entry, added_ms));
    }
}

fn not_empty<'a>(args: &mut Args<'a>, option: &'static str, which: &'static str) -> Result<&'a [u8], CommandError> {
    let id = args.bytes()?;
    if id.is_empty() { Err(StreamError::EmptyProducerId(option, which).into()) } else { Ok(id) }
}

pub(super) fn xcfgset(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    if args.is_empty() {
        return Err(StreamError::NoLimit.into());
    }
    let (mut duration_s, mut records_max) = (None, None);
    while !args.is_empty() {
        let has_more = args.remaining() > 1;
        if has_more && args.keyword("IDMP-DURATION") {
            duration_s = Some(take_limit(args, "IDMP-DURATION", ProducerLimits::DURATION_MAX_S, "seconds")?);
        } else if has_more && args.keyword("IDMP-MAXSIZE") {
            records_max = Some(take_limit(args, "IDMP-MAXSIZE", ProducerLimits::RECORDS_MAX, "entries")?);
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let mut stream = k.edit::<StreamValue>(context, key)?.ok_or(CommandError::NoSuchKey)?;
    stream.change_producers(|producers| {
        let mut limits: ProducerLimits = producers.limits();
        limits.duration_s = duration_s.unwrap_or(limits.duration_s);
        let records_max = records_max.and_then(|most| usize::try_from(most).ok());
        limits.records_max = records_max.unwrap_or(limits.records_max);
        producers.set_limits(limits);
    });
    reply.ok();
    Ok(())
}

fn take_limit(args: &mut Args<'_>, name: &'static str, most: u64, unit: &'static str) -> Result<u64, CommandError> {
    let limit = u64::try_from(args.integer()?).ok().filter(|limit| (1..=most).contains(limit));
    Ok(limit.ok_or(StreamError::LimitOutOfRange(name, most, unit))?)
}

pub(super) fn xidmprecord(
    k: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let key = args.bytes()?;
    let (name, id) = (not_empty(args, "IDMP", "producer")?, not_empty(args, "IDMP", "idempotent")?);
    let entry = take_id(args)?;
    args.end()?;
    let mut stream = k.edit::<StreamValue>(context, key)?.ok_or(CommandError::NoSuchKey)?;
    // A replayed command may name a deleted entry, because a rewritten append-only file keeps the records of deleted
    // entries.
    if !stream.contains(entry) && !context.is_replayed {
        return Err(StreamError::RecordOfNothing.into());
    }
    let idempotent = IdempotencyKey { producer: name, id: IdempotentId::given(id), v1_id: None };
    match idempotent.find(&stream, context) {
        Some(known) if known == entry => {}
        Some(_) if !context.is_replayed => return Err(StreamError::RecordedOtherwise.into()),
        _ => idempotent.record(&mut stream, entry, context),
    }
    reply.ok();
    Ok(())
}
