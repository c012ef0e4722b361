//! XREAD and XREADGROUP.
//!
//! The handlers never wait: they reply at once, even with BLOCK (see `blocking`).
//!
//! CLAIM, MAXCOUNT and MAXSIZE follow Redis's documentation of versions 8.4 and 8.10.

use std::borrow::Cow;
use std::collections::BTreeSet;

use keyspace::{Context, Edit, Keyspace, StreamEntry, StreamGroup, StreamId, StreamValue};
use module_api::{Growth, GrowthRule};
use resp::{Arguments, Reply};

use super::groups::touch_consumer;
use super::id::{parse_id, write_id};
use super::pending::next_delivery;
use super::range::{write_entry, write_entry_and};
use super::read_reply::{Bounds, Streams};
use super::{now, shown};
use crate::args::Args;
use crate::blocking::block_ms;
use crate::error::{CommandError, CommandResult, StreamError};
use crate::growth_rules::distinct;
use crate::reply_limit::ReplyBudget;
use crate::spec::KeyPositions;

/// The id that represents `>`, which asks for entries that were never delivered to a consumer of the group. No entry
/// can come after the maximum id, so that value is free for this meaning.
const NEW: StreamId = StreamId::MAX;

/// About the size of an entry without fields in a reply.
const ID_BYTES: usize = 40;

/// The options of XREAD and XREADGROUP.
struct Request<'a> {
    /// COUNT: the maximum number of entries from each stream.
    count: usize,
    /// MAXCOUNT and MAXSIZE: the limits of the whole reply.
    bounds: Bounds,
    group: Option<(&'a [u8], &'a [u8])>,
    is_unacknowledged: bool,
    /// CLAIM: also returns entries that have been pending for at least this many ms, whichever consumer owns them.
    claim_idle_ms: Option<i64>,
    /// Each key with the id after which to read.
    streams: Vec<(&'a [u8], &'a [u8])>,
}

impl<'a> Request<'a> {
    fn parse(args: &mut Args<'a>, context: &Context, is_group: bool) -> Result<Self, CommandError> {
        let mut request = Self {
            count: usize::MAX,
            bounds: Bounds { count: usize::MAX, bytes: usize::MAX },
            group: None,
            is_unacknowledged: false,
            claim_idle_ms: None,
            streams: Vec::new(),
        };
        let only_group = |name| if is_group { Ok(()) } else { Err(StreamError::OptionOfReadGroup(name)) };
        loop {
            let has_more = args.remaining() > 1;
            if has_more && args.keyword("BLOCK") {
                block_ms(args.bytes()?, context.now_ms)?;
            } else if has_more && args.keyword("COUNT") {
                let count = usize::try_from(args.integer()?).unwrap_or(0);
                request.count = if count == 0 { usize::MAX } else { count };
            } else if has_more && args.keyword("MAXCOUNT") {
                request.bounds.count = take_bound(args, "MAXCOUNT")?;
            } else if has_more && args.keyword("MAXSIZE") {
                request.bounds.bytes = take_bound(args, "MAXSIZE")?;
            } else if has_more && args.keyword("CLAIM") {
                only_group("CLAIM")?;
                let idle_ms = keyspace::parse_integer(args.bytes()?).ok_or(StreamError::IdleNotInteger)?;
                request.claim_idle_ms = Some(idle_ms);
                if idle_ms < 0 {
                    return Err(StreamError::IdleNegative.into());
                }
            } else if has_more && args.keyword("STREAMS") {
                break;
            } else if args.remaining() > 2 && args.keyword("GROUP") {
                only_group("GROUP")?;
                request.group = Some((args.bytes()?, args.bytes()?));
            } else if args.keyword("NOACK") {
                only_group("NOACK")?;
                request.is_unacknowledged = true;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        if !args.remaining().is_multiple_of(2) {
            let (name, sign) = if is_group { ("xreadgroup", '>') } else { ("xread", '$') };
            return Err(StreamError::Unbalanced(name, sign).into());
        }
        let keys = args.rest().take(args.remaining() / 2);
        let ids = args.rest().skip(args.remaining() / 2);
        request.streams = keys.zip(ids).collect();
        args.take_rest().for_each(drop);
        if is_group && request.group.is_none() {
            return Err(StreamError::GroupMissing.into());
        }
        if request.count != usize::MAX && request.bounds.count < request.count {
            return Err(StreamError::BoundBelowCount.into());
        }
        Ok(request)
    }

    /// How many entries the call can make pending.
    fn pending_max(&self) -> usize {
        let asks_for_new = |id: &[u8]| id == b">" || parse_id(id, 0).is_ok_and(|id| id == NEW);
        let stream_count = self.streams.iter().filter(|(_, id)| !self.is_unacknowledged && asks_for_new(id)).count();
        self.count.saturating_mul(stream_count).min(self.bounds.count)
    }

    /// How many entries that are pending already the call can collect.
    fn revisited_max(&self) -> usize {
        let stream_count = self.streams.iter().filter(|(_, id)| *id != b">" || self.claim_idle_ms.is_some()).count();
        self.count.saturating_mul(stream_count)
    }

    /// Each stream stores the name of a new consumer.
    fn copied_name_bytes(&self) -> usize {
        self.group.map_or(0, |(_, consumer)| consumer.len() * self.streams.len())
    }
}

fn take_bound(args: &mut Args<'_>, name: &'static str) -> Result<usize, CommandError> {
    let bound = usize::try_from(args.integer()?).ok().filter(|&bound| bound > 0);
    Ok(bound.ok_or(StreamError::BoundNotPositive(name))?)
}

/// The positions of the keys of XREAD and XREADGROUP: the first half of the arguments after STREAMS.
pub(super) fn find_keys(arguments: Arguments<'_>) -> Option<KeyPositions> {
    let (first, _) = scan_options(arguments)?;
    let count = (arguments.len() - first) / 2;
    if count == 0 { None } else { Some(KeyPositions { also: None, next: first, end: first + count, step: 1 }) }
}

/// The argument of the option BLOCK.
pub(crate) fn find_block(arguments: Arguments<'_>) -> Option<&[u8]> {
    scan_options(arguments)?.1
}

/// Scans the options of XREAD or XREADGROUP. Returns the position after STREAMS, and the argument of the last BLOCK
/// option.
fn scan_options(arguments: Arguments<'_>) -> Option<(usize, Option<&[u8]>)> {
    let (mut at, mut block) = (1, None);
    loop {
        let word = arguments.get(at)?;
        let is = |keyword: &str| word.eq_ignore_ascii_case(keyword.as_bytes());
        if is("BLOCK") {
            block = arguments.get(at + 1);
        }
        at += match () {
            () if ["BLOCK", "COUNT", "MAXCOUNT", "MAXSIZE", "CLAIM"].into_iter().any(is) => 2,
            () if is("GROUP") => 3,
            () if is("NOACK") => 1,
            () if is("STREAMS") => return Some((at + 1, block)),
            () => return None,
        };
    }
}

/// Re-encodes a call of XREAD, with each `$` replaced by its stream's current last id.
pub(crate) fn resolve_dollar_ids(k: &Keyspace, arguments: Arguments<'_>, context: &Context) -> Vec<u8> {
    let first = scan_options(arguments).map_or(arguments.len(), |(first, _)| first);
    let count = (arguments.len() - first) / 2;
    let mut words: Vec<_> = arguments.iter().map(Cow::Borrowed).collect();
    for (position, _) in arguments.iter().enumerate().skip(first + count).filter(|(_, id)| *id == b"$") {
        let key = arguments.get(position - count).unwrap_or_default();
        let stream = k.read::<StreamValue>(context, key).ok().flatten();
        words[position] = Cow::Owned(stream.map_or(StreamId::MIN, StreamValue::last_id).to_string().into_bytes());
    }
    let mut raw = Vec::with_capacity(arguments.raw().len());
    resp::write_command(&mut raw, &words);
    raw
}

/// For an XREADGROUP that blocks: the call with a COUNT that keeps its pending entries within a node's safety margin.
/// `None` if it has such a count.
pub(crate) fn with_bounded_count(arguments: Arguments<'_>) -> Option<Vec<u8>> {
    const PENDING_MAX: usize = 1 << 16;
    let request = Request::parse(&mut Args::new(arguments, 1), &Context::of_entry(0, 0, 0), true).ok()?;
    (request.pending_max() > PENDING_MAX).then(|| with_total_count(arguments, PENDING_MAX))?
}

/// How many entries a call of XREADGROUP may return.
pub(crate) fn returned_count_max(arguments: Arguments<'_>) -> usize {
    let request = Request::parse(&mut Args::new(arguments, 1), &Context::of_entry(0, 0, 0), true);
    request.map_or(0, |request| request.count.saturating_mul(request.streams.len()).min(request.bounds.count))
}

/// A call of XREADGROUP with a COUNT that divides this many entries among its streams. Each gets at least one.
pub(crate) fn with_total_count(arguments: Arguments<'_>, total_count: usize) -> Option<Vec<u8>> {
    let (first_key, _) = scan_options(arguments)?;
    let count = total_count.checked_div((arguments.len() - first_key) / 2)?.max(1).to_string();
    let mut words: Vec<_> = arguments.iter().collect();
    // The last COUNT before STREAMS wins.
    words.splice(first_key - 1..first_key - 1, [b"COUNT", count.as_bytes()]);
    let mut raw = Vec::new();
    resp::write_command(&mut raw, words);
    Some(raw)
}

/// Estimates the size of the reply that a call of XREADGROUP would get now, from each stream's last entry.
pub(crate) fn unread_bytes(k: &Keyspace, arguments: Arguments<'_>, context: &Context) -> Option<usize> {
    let request = Request::parse(&mut Args::new(arguments, 1), context, true).ok()?;
    let (group, _) = request.group?;
    let of_stream = |&(key, _): &(&[u8], &[u8])| {
        let stream = k.read::<StreamValue>(context, key).ok()??;
        let lag = stream.lag(stream.group(group)?).and_then(|lag| usize::try_from(lag).ok());
        let entry_bytes: usize = stream.last()?.fields().map(|(field, value)| field.len() + value.len()).sum();
        let count = lag.unwrap_or(usize::MAX).min(stream.entry_count()).min(request.count);
        Some(count.saturating_mul(ID_BYTES + entry_bytes))
    };
    request.streams.iter().filter_map(of_stream).reduce(usize::saturating_add)
}

/// Whether a call of XREADGROUP would get a reply now: stream entries or an error.
pub(super) fn has_reply(k: &Keyspace, arguments: Arguments<'_>, context: &Context) -> bool {
    let Ok(request) = Request::parse(&mut Args::new(arguments, 1), context, true) else { return true };
    let Some((group, consumer)) = request.group else { return true };
    let reader = Reader { group, consumer, now_ms: now(context), request: &request };
    request.streams.iter().any(|&(key, id)| {
        let Ok(Some(stream)) = k.read::<StreamValue>(context, key) else { return true };
        let has_claims = || request.claim_idle_ms.is_some_and(|idle_ms| !reader.claimable(stream, idle_ms).is_empty());
        id != b">" || stream.group(group).is_none() || reader.first_new(stream).is_some() || has_claims()
    })
}

pub(super) fn xread(k: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let request = Request::parse(args, context, false)?;
    let mut found = Vec::new();
    for &(key, id) in &request.streams {
        let stream = k.read::<StreamValue>(context, key)?;
        let last_id = stream.map_or(StreamId::MIN, StreamValue::last_id);
        let id = match id {
            b"$" => last_id,
            // `+` reads the last entry, if it still exists.
            b"+" => last_id.previous().unwrap_or(StreamId::MIN),
            b">" => return Err(StreamError::NewOfNoGroup.into()),
            id => parse_id(id, 0)?,
        };
        found.push((key, stream, id));
    }
    let mut streams = Streams::new(request.bounds, reply);
    for (key, stream, id) in found {
        let Some(stream) = stream else {
            // Valkey looks up the key a second time, which counts as another keyspace miss.
            k.exists(context, key);
            continue;
        };
        if let Some(from) = id.next()
            && stream.last().is_some_and(|last| last.id >= from)
            && streams.has_capacity()
        {
            let array = streams.begin(key);
            let entries = stream.range(from, StreamId::MAX).take(request.count);
            let count = streams.write(entries, write_entry);
            streams.finish(array, count);
        }
    }
    streams.end();
    Ok(())
}

/// What a delivered entry takes in the pending lists of its group and its consumer.
const PENDING_BYTES: usize = 160;

pub(super) const GROWTH: GrowthRule = GrowthRule::Varies(growth, estimate);

fn growth(arguments: Arguments<'_>) -> Growth {
    /// A higher count usually stands for "all", and says nothing about the growth.
    const COUNT_MAX: usize = 1 << 20;
    match Request::parse(&mut Args::new(arguments, 1), &Context::of_entry(0, 0, 0), true) {
        Ok(request) if request.pending_max().max(request.revisited_max()) > COUNT_MAX => Growth::OfValues,
        // Nothing else stops readers that never acknowledge, so even one pending entry counts.
        Ok(request) => {
            let bytes = request.pending_max() * PENDING_BYTES + request.revisited_max() * ID_BYTES;
            if bytes > 0 {
                Growth::AtMost((bytes + request.copied_name_bytes()) as u64)
            } else {
                Growth::at_most(request.copied_name_bytes())
            }
        }
        Err(_) => Growth::Length,
    }
}

fn estimate(keyspace: &Keyspace, arguments: Arguments<'_>, context: &Context) -> Option<usize> {
    let request = Request::parse(&mut Args::new(arguments, 1), context, true).ok()?;
    let (group, _) = request.group?;
    let pending_max = request.pending_max();
    let mut count = 0;
    let mut revisited_count = 0;
    for key in distinct(request.streams.iter().map(|(key, _)| *key)) {
        let stream = keyspace.read::<StreamValue>(context, key).ok()??;
        revisited_count += stream.group(group)?.pending_count();
        if let Some(from) = stream.group(group)?.last_id.next() {
            count += stream.range(from, StreamId::MAX).take(pending_max - count).count();
        }
    }
    Some(count * PENDING_BYTES + revisited_count.min(request.revisited_max()) * ID_BYTES + request.copied_name_bytes())
}

pub(super) fn xreadgroup(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let request = Request::parse(args, context, true)?;
    let (group, consumer) = request.group.ok_or(StreamError::GroupMissing)?;
    let mut ids = Vec::with_capacity(request.streams.len());
    let (mut named, mut budget) = (BTreeSet::new(), ReplyBudget::new(context));
    for &(key, id) in &request.streams {
        let stream = context.reading(|| k.read::<StreamValue>(context, key))?;
        let Some(stream) = stream.filter(|stream| stream.group(group).is_some()) else {
            let tail = " in XREADGROUP with GROUP option";
            return Err(StreamError::NoKeyOrGroup(shown(key), shown(group), tail).into());
        };
        // A stream that is named again can repeat any of its entries, so the whole stream counts.
        if request.streams.len() > 1 && !named.insert(key) && (id != b">" || request.claim_idle_ms.is_some()) {
            let pending_count = stream.group(group).map_or(0, StreamGroup::pending_count);
            budget.spend(ID_BYTES * (pending_count + stream.entry_count()))?;
            stream.range(StreamId::MIN, StreamId::MAX).try_for_each(|entry| budget.spend_on_entry(&entry))?;
        }
        ids.push(match id {
            b"$" => return Err(StreamError::MeaninglessId('$').into()),
            b"+" => return Err(StreamError::MeaninglessId('+').into()),
            b">" => NEW,
            id => parse_id(id, 0)?,
        });
    }
    let mut streams = Streams::new(request.bounds, reply);
    for (&(key, _), id) in request.streams.iter().zip(ids) {
        let Some(mut stream) = k.edit::<StreamValue>(context, key)? else { continue };
        let reader = Reader { group, consumer, now_ms: now(context), request: &request };
        match (id == NEW, request.claim_idle_ms) {
            _ if !streams.has_capacity() => reader.change(&mut stream, |_| ()),
            (true, None) => reader.read_new(&mut stream, key, &mut streams),
            (true, Some(idle_ms)) => reader.claim_and_read_new(&mut stream, key, idle_ms, &mut streams),
            (false, _) => reader.read_again(&mut stream, id, key, &mut streams),
        }
    }
    streams.end();
    Ok(())
}

/// A consumer that reads a stream with XREADGROUP. Its consumer group exists.
struct Reader<'a> {
    group: &'a [u8],
    consumer: &'a [u8],
    now_ms: i64,
    request: &'a Request<'a>,
}

impl Reader<'_> {
    fn change(&self, stream: &mut Edit<'_, StreamValue>, change: impl FnOnce(&mut StreamGroup)) {
        touch_consumer(stream, self.group, self.consumer, self.now_ms);
        stream.change_group(self.group, change);
    }

    /// Delivers entries that were never delivered to a consumer of the group.
    fn read_new(&self, stream: &mut Edit<'_, StreamValue>, key: &[u8], streams: &mut Streams<'_>) {
        let Some(from) = self.first_new(stream) else { return self.change(stream, |_| ()) };
        let array = streams.begin(key);
        let count = self.deliver_new(stream, from, self.request.count, streams, write_entry);
        streams.finish(array, count);
    }

    /// The first id that the group has not delivered. `None`: the stream has no entry with this or a greater id.
    fn first_new(&self, stream: &StreamValue) -> Option<StreamId> {
        let last_id = stream.group(self.group).map_or(StreamId::MAX, |group| group.last_id);
        let last = stream.last().map(|last| last.id);
        last_id.next().filter(|from| last.is_some_and(|last| last >= *from))
    }

    /// Writes stream entries that are new to the group, and records them as delivered. Returns their number.
    fn deliver_new(
        &self,
        stream: &mut Edit<'_, StreamValue>,
        from: StreamId,
        most: usize,
        streams: &mut Streams<'_>,
        write: impl Fn(&mut Reply, &StreamEntry<'_>),
    ) -> usize {
        let mut given = Vec::new();
        streams.write(stream.range(from, StreamId::MAX).take(most).inspect(|entry| given.push(entry.id)), write);
        let progress = stream.progress();
        self.change(stream, |group| {
            for &id in &given {
                progress.advance(group, id);
                if !self.request.is_unacknowledged {
                    group.assign(id, self.consumer, self.now_ms, 1);
                }
            }
            if !self.request.is_unacknowledged
                && let Some(consumer) = group.consumer_mut(self.consumer)
            {
                consumer.active_ms = self.now_ms;
            }
        });
        given.len()
    }

    /// Delivers entries that have been pending for long enough, then new entries. Each entry comes with its idle time
    /// and its delivery count.
    fn claim_and_read_new(
        &self,
        stream: &mut Edit<'_, StreamValue>,
        key: &[u8],
        idle_ms: i64,
        streams: &mut Streams<'_>,
    ) {
        let claimed = self.claimable(stream, idle_ms);
        let from = self.first_new(stream);
        if claimed.is_empty() && from.is_none() {
            return self.change(stream, |_| ());
        }
        let array = streams.begin(key);
        let mut count = streams.write(claimed.iter(), |reply, claim| {
            if let Some(entry) = stream.get(claim.id) {
                write_entry_and(reply, &entry, &[claim.idle_ms, claim.deliveries]);
            }
        });
        self.change(stream, |group| {
            for claim in &claimed[..count] {
                group.assign(claim.id, self.consumer, self.now_ms, next_delivery(claim.deliveries, false));
            }
            if count > 0
                && let Some(consumer) = group.consumer_mut(self.consumer)
            {
                consumer.active_ms = self.now_ms;
            }
        });
        if let Some(from) = from.filter(|_| count == claimed.len()) {
            let most = self.request.count - count;
            count +=
                self.deliver_new(stream, from, most, streams, |reply, entry| write_entry_and(reply, entry, &[0, 0]));
        }
        streams.finish(array, count);
    }

    /// Collects at most COUNT claimable entries: pending entries that still exist, and that XNACK has released or that
    /// have been idle for at least `idle_ms`.
    fn claimable(&self, stream: &StreamValue, idle_ms: i64) -> Vec<Claimable> {
        let Some(group) = stream.group(self.group) else { return Vec::new() };
        let pending = group.claim_queue_at(0).filter_map(|id| Some((id, group.pending(id)?)));
        let claims = pending.map(|(id, pending)| {
            let claim = Claimable {
                id,
                idle_ms: self.now_ms.wrapping_sub(pending.delivered_ms).max(0),
                deliveries: pending.deliveries,
            };
            (pending.consumer().is_none(), claim)
        });
        // The queue has the released entries first. The others follow, starting with the longest idle.
        let idle = claims.take_while(|(is_released, claim)| *is_released || claim.idle_ms >= idle_ms);
        idle.map(|(_, claim)| claim).filter(|claim| stream.contains(claim.id)).take(self.request.count).collect()
    }

    /// Redelivers the consumer's own pending entries whose ids are greater than `behind`.
    fn read_again(&self, stream: &mut Edit<'_, StreamValue>, behind: StreamId, key: &[u8], streams: &mut Streams<'_>) {
        let array = streams.begin(key);
        let from = behind.next().unwrap_or(StreamId::MIN);
        let consumer = stream.group(self.group).and_then(|group| group.consumer(self.consumer));
        let ids = consumer.into_iter().flat_map(|consumer| consumer.pending_from(from)).take(self.request.count);
        let mut given = Vec::new();
        let entries = ids.map(|id| (id, stream.get(id).inspect(|_| given.push(id))));
        let count = streams.write(entries, |reply, (id, entry)| match entry {
            Some(entry) => write_entry(reply, entry),
            None => {
                reply.array(2);
                write_id(reply, *id);
                reply.null_array();
            }
        });
        streams.finish(array, count);
        self.change(stream, |group| given.iter().for_each(|id| group.redeliver(*id, self.now_ms)));
    }
}

/// A pending entry that may be claimed.
struct Claimable {
    id: StreamId,
    idle_ms: i64,
    deliveries: i64,
}
