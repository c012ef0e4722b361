//! Lists. The blocking commands are in `lists/waiting.rs`.

mod waiting;

use std::ops::Range;

use keyspace::{
    CollectionValue as _, Context, DataError, EventClass, Keyspace, ListEnd, ListValue, ValueType, parse_integer,
};
use resp::Reply;

use crate::args::Args;
use crate::blocking::{TimeoutPosition, Waits};
use crate::chunk_rules::ALL_CHUNKS;
use crate::cost;
use crate::data::pops::Pops;
use crate::error::{CommandError, CommandResult};
use crate::growth_rules::TAKES_ELEMENTS;
use crate::spec::{AcrossShards, Arity::*, Flags, KeySpecFlags, Keys, Propagation, Spec};

const TWO: Keys = Keys::Range { first: 1, last: 2, step: 1 };
const COUNTED: Keys = Keys::Counted { count: 1, also: None };
/// Every argument except the last, which is the timeout, is a key.
const ALL_BUT_LAST: Keys = Keys::Range { first: 1, last: -2, step: 1 };
const fn waits(position: isize) -> Waits {
    Waits { wants: ValueType::List, timeout: TimeoutPosition::Seconds(position), has_reply: None }
}

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Spec] = &[
    Spec::write("LPUSH",     AtLeast(3), Keys::One(1), lpush,     "Adds elements in front of a list.").fast().denyoom().uses(&[KeySpecFlags::ADD]).flags(Flags::PUSHES_ARGUMENTS).cheap().verbatim(),
    Spec::write("RPUSH",     AtLeast(3), Keys::One(1), rpush,     "Adds elements at the end of a list.").fast().denyoom().uses(&[KeySpecFlags::ADD]).flags(Flags::PUSHES_ARGUMENTS).cheap().verbatim(),
    Spec::write("LPUSHX",    AtLeast(3), Keys::One(1), lpushx,    "Adds elements in front of a list that is there.").fast().denyoom().uses(&[KeySpecFlags::ADD]).verbatim().cheap(),
    Spec::write("RPUSHX",    AtLeast(3), Keys::One(1), rpushx,    "Adds elements at the end of a list that is there.").fast().denyoom().uses(&[KeySpecFlags::ADD]).verbatim().cheap(),
    Spec::write("LPOP",      AtLeast(2), Keys::One(1), lpop,      "Removes and returns the first elements of a list.").fast().uses(&[KeySpecFlags::TAKE]).flags(Flags::POPS_COUNT).verbatim().costs(cost::of_pop),
    Spec::write("RPOP",      AtLeast(2), Keys::One(1), rpop,      "Removes and returns the last elements of a list.").fast().uses(&[KeySpecFlags::TAKE]).flags(Flags::POPS_COUNT).verbatim().costs(cost::of_pop),
    Spec::write("LMPOP",     AtLeast(4), COUNTED,      lmpop,     "Removes and returns elements of the first list that is there.").uses(&[KeySpecFlags::TAKE]).across_shards(AcrossShards::FirstPop).flags(Flags::POPS_COUNT).propagated(Propagation::Popped("LPOP", Some(("RIGHT", "RPOP")))),
    Spec::write("BLPOP",     AtLeast(3), ALL_BUT_LAST, waiting::blpop, "LPOP of the first list that is there; waits for one.").waits(waits(-1)).uses(&[KeySpecFlags::TAKE]).across_shards(AcrossShards::FirstPop).propagated(Propagation::Popped("LPOP", None)).pops_one().flags(Flags::POPS),
    Spec::write("BRPOP",     AtLeast(3), ALL_BUT_LAST, waiting::brpop, "RPOP of the first list that is there; waits for one.").waits(waits(-1)).uses(&[KeySpecFlags::TAKE]).across_shards(AcrossShards::FirstPop).propagated(Propagation::Popped("RPOP", None)).pops_one().flags(Flags::POPS),
    Spec::write("BLMPOP",    AtLeast(5), Keys::Counted { count: 2, also: None }, waiting::blmpop, "As LMPOP; waits for a list.").waits(waits(1)).uses(&[KeySpecFlags::TAKE]).across_shards(AcrossShards::FirstPop).flags(Flags::POPS_COUNT).propagated(Propagation::Popped("LPOP", Some(("RIGHT", "RPOP")))),
    Spec::read ("LLEN",      Exactly(2), Keys::One(1), llen,      "Returns the length of a list.").fast().uses(&[KeySpecFlags::INSPECT]),
    Spec::read ("LINDEX",    Exactly(3), Keys::One(1), lindex,    "Returns an element of a list by its index."),
    Spec::read ("LRANGE",    Exactly(4), Keys::One(1), lrange,    "Returns a range of elements of a list."),
    Spec::read ("LPOS",      AtLeast(3), Keys::One(1), lpos,      "Returns the indexes of equal elements of a list."),
    Spec::write("LSET",      Exactly(4), Keys::One(1), lset,      "Replaces an element of a list.").denyoom().verbatim(),
    Spec::write("LINSERT",   Exactly(5), Keys::One(1), linsert,   "Adds an element beside another one of a list.").denyoom().uses(&[KeySpecFlags::ADD]).scans_value().verbatim().visits(ALL_CHUNKS),
    Spec::write("LREM",      Exactly(4), Keys::One(1), lrem,      "Removes equal elements from a list.").uses(&[KeySpecFlags::DISCARD]).scans_value().verbatim().linear().visits(ALL_CHUNKS),
    Spec::write("LTRIM",     Exactly(4), Keys::One(1), ltrim,     "Removes what lies outside of a range of a list.").uses(&[KeySpecFlags::DISCARD]).verbatim().linear(),
    // From the documentation of Redis 8.10: redis.io/docs/latest/commands/lmovem.
    Spec::write("LMOVEM",    AtLeast(5), TWO,          lmovem,    "Moves elements from an end of one list to an end of another.").denyoom().uses(&[KeySpecFlags::TAKE, KeySpecFlags::ADD]).grows(TAKES_ELEMENTS).across_shards(AcrossShards::ListMove).visits(ALL_CHUNKS),
    Spec::write("LMOVE",     Exactly(5), TWO,          lmove,     "Moves an element from an end of one list to an end of another.").denyoom().uses(&[KeySpecFlags::TAKE, KeySpecFlags::ADD]).across_shards(AcrossShards::ListMove).verbatim().pops_one(),
    Spec::write("RPOPLPUSH", Exactly(3), TWO,          rpoplpush, "Moves the last element of one list to the front of another.").denyoom().uses(&[KeySpecFlags::TAKE, KeySpecFlags::ADD]).across_shards(AcrossShards::ListMove).verbatim().pops_one(),
    // From the documentation of Redis 8.10: redis.io/docs/latest/commands/blmovem.
    Spec::write("BLMOVEM",   AtLeast(6), TWO,          waiting::blmovem, "As LMOVEM; waits for the elements.").denyoom().waits(Waits { has_reply: Some(waiting::has_enough), ..waits(5) }).uses(&[KeySpecFlags::TAKE, KeySpecFlags::ADD]).grows(TAKES_ELEMENTS).across_shards(AcrossShards::ListMove).visits(ALL_CHUNKS),
    Spec::write("BLMOVE",    Exactly(6), TWO,          waiting::blmove, "As LMOVE; waits for an element.").denyoom().waits(waits(5)).uses(&[KeySpecFlags::TAKE, KeySpecFlags::ADD]).across_shards(AcrossShards::ListMove).propagated(Propagation::Renamed("LMOVE", 5)).pops_one(),
    Spec::write("BRPOPLPUSH", Exactly(4), TWO,         waiting::brpoplpush, "As RPOPLPUSH; waits for an element.").denyoom().waits(waits(3)).uses(&[KeySpecFlags::TAKE, KeySpecFlags::ADD]).across_shards(AcrossShards::ListMove).propagated(Propagation::Renamed("RPOPLPUSH", 3)).pops_one(),
];

/// Resolves an index, which may count from the end. `None`: the index is out of range.
fn position_of(index: i64, length: usize) -> Option<usize> {
    let position = if index < 0 {
        length.checked_sub(usize::try_from(index.unsigned_abs()).ok()?)?
    } else {
        usize::try_from(index).ok()?
    };
    if position < length { Some(position) } else { None }
}

/// Converts two inclusive indexes to a range within the list. Each index may count from the end, and may lie outside of
/// the list.
fn range_of(start: i64, last: i64, length: usize) -> Range<usize> {
    let from_front = |index: i64| {
        let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
        if index < 0 { length.checked_sub(distance) } else { Some(distance) }
    };
    let start = from_front(start).unwrap_or(0);
    let end = from_front(last).map_or(0, |last| last.saturating_add(1).min(length));
    if start < end { start..end } else { 0..0 }
}

/// Takes LEFT or RIGHT.
fn take_end(args: &mut Args<'_>) -> Result<ListEnd, CommandError> {
    if args.keyword("LEFT") {
        Ok(ListEnd::Front)
    } else if args.keyword("RIGHT") {
        Ok(ListEnd::Back)
    } else {
        Err(CommandError::Syntax)
    }
}

/// Takes an integer other than `i64::MIN`, which cannot be negated.
fn take_signed(args: &mut Args<'_>) -> Result<i64, CommandError> {
    match args.integer()? {
        i64::MIN => Err(CommandError::NotBetween { least: -i64::MAX, most: i64::MAX }),
        number => Ok(number),
    }
}

/// The absolute value of an index as a `usize`. A value that does not fit is beyond every list anyway.
fn magnitude(number: i64) -> usize {
    usize::try_from(number.unsigned_abs()).unwrap_or(usize::MAX)
}

fn llen(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    args.end()?;
    reply.count(keyspace.read::<ListValue>(context, key)?.map_or(0, ListValue::len));
    Ok(())
}

fn lindex(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, index) = (args.bytes()?, args.bytes()?);
    args.end()?;
    let Some(list) = keyspace.read::<ListValue>(context, key)? else {
        reply.null();
        return Ok(());
    };
    // Redis parses the index only if the list exists.
    let index = parse_integer(index).ok_or(CommandError::NotInteger)?;
    match position_of(index, list.len()).and_then(|position| list.get(position)) {
        Some(element) => reply.bulk(element),
        None => reply.null(),
    }
    Ok(())
}

fn lrange(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, start, last) = (args.bytes()?, args.integer()?, args.integer()?);
    args.end()?;
    let list = keyspace.read::<ListValue>(context, key)?;
    let range = range_of(start, last, list.map_or(0, ListValue::len));
    context.check_reply_elements(range.len())?;
    reply.array(range.len());
    list.into_iter().flat_map(|list| list.range(range.clone())).for_each(|element| reply.bulk(element));
    Ok(())
}

fn lpush(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    push(keyspace, args, context, ListEnd::Front, reply)
}

fn rpush(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    push(keyspace, args, context, ListEnd::Back, reply)
}

fn push(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    end: ListEnd,
    reply: &mut Reply,
) -> CommandResult {
    let (key, settings) = (args.bytes()?, *keyspace.settings());
    let mut list = keyspace.edit_or_new::<ListValue>(context, key)?;
    list.push_all(end, args.take_rest(), &settings);
    list.report(pushed(end));
    reply.count(list.len());
    Ok(())
}

fn lpushx(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    push_if_there(keyspace, args, context, ListEnd::Front, reply)
}

fn rpushx(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    push_if_there(keyspace, args, context, ListEnd::Back, reply)
}

fn push_if_there(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    end: ListEnd,
    reply: &mut Reply,
) -> CommandResult {
    let key = args.clone().bytes()?;
    if keyspace.read::<ListValue>(context, key)?.is_some() {
        return push(keyspace, args, context, end, reply);
    }
    reply.integer(0);
    Ok(())
}

/// The keyspace events for a push at this end.
fn pushed(end: ListEnd) -> &'static [&'static str] {
    match end {
        ListEnd::Front => &["lpush"],
        ListEnd::Back => &["rpush"],
    }
}

/// The keyspace events for a pop at this end.
fn popped(end: ListEnd) -> &'static [&'static str] {
    match end {
        ListEnd::Front => &["lpop"],
        ListEnd::Back => &["rpop"],
    }
}

fn lpop(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    pop(keyspace, args, context, ListEnd::Front, "lpop", reply)
}

fn rpop(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    pop(keyspace, args, context, ListEnd::Back, "rpop", reply)
}

fn pop(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    end: ListEnd,
    command: &str,
    reply: &mut Reply,
) -> CommandResult {
    let key = args.bytes()?;
    if args.remaining() > 1 {
        return Err(CommandError::WrongArity(command.to_owned()));
    }
    let is_counted = !args.is_empty();
    let count = if is_counted { args.integer().ok().filter(|&count| count >= 0) } else { Some(1) };
    let count = magnitude(count.ok_or(CommandError::NotPositive)?);
    let settings = *keyspace.settings();
    let list = keyspace.edit::<ListValue>(context, key)?;
    match list {
        None if is_counted => reply.null_array(),
        None => reply.null(),
        Some(mut list) if is_counted => pop_array(&mut list, end, count, &settings, reply),
        Some(mut list) => {
            reply.bulk(list.at_end(end).expect("no list is empty"));
            list.remove_at_end(end, 1, &settings);
            list.report(popped(end));
        }
    }
    Ok(())
}

/// Pops at most `count` elements from one end, and writes them as an array in the order in which they are popped.
fn pop_array(
    list: &mut keyspace::Edit<'_, ListValue>,
    end: ListEnd,
    count: usize,
    settings: &keyspace::Settings,
    reply: &mut Reply,
) {
    let count = count.min(list.len());
    reply.array(count);
    match end {
        ListEnd::Front => list.elements().take(count).for_each(|element| reply.bulk(element)),
        ListEnd::Back => list.elements().rev().take(count).for_each(|element| reply.bulk(element)),
    }
    // Check first, because a mutable borrow of the list marks the key as changed.
    if count > 0 {
        list.free_later(count);
        list.remove_at_end(end, count, settings);
        list.report(popped(end));
    }
}

/// Pops from the first of the keys that holds elements.
fn pop_first(pops: &Pops<'_, ListEnd>, keyspace: &mut Keyspace, context: &Context, reply: &mut Reply) -> CommandResult {
    let settings = *keyspace.settings();
    for key in &pops.keys {
        if let Some(mut list) = keyspace.edit::<ListValue>(context, key)? {
            reply.array(2);
            reply.bulk(key);
            pop_array(&mut list, pops.end, pops.count, &settings, reply);
            return Ok(());
        }
    }
    reply.null_array();
    Ok(())
}

fn lmpop(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    pop_first(&Pops::parse(args, take_end)?, keyspace, context, reply)
}

/// The key of a list, and one of the list's ends.
type KeyAndEnd<'a> = (&'a [u8], ListEnd);

/// Takes the source and the target of LMOVE: two keys, and then LEFT or RIGHT for each.
fn take_source_and_target<'a>(args: &mut Args<'a>) -> Result<(KeyAndEnd<'a>, KeyAndEnd<'a>), CommandError> {
    let (source, target) = (args.bytes()?, args.bytes()?);
    Ok(((source, take_end(args)?), (target, take_end(args)?)))
}

fn lmove(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (source, target) = take_source_and_target(args)?;
    args.end()?;
    move_element(keyspace, context, source, target, reply)
}

fn rpoplpush(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (source, target) = (args.bytes()?, args.bytes()?);
    args.end()?;
    move_element(keyspace, context, (source, ListEnd::Back), (target, ListEnd::Front), reply)
}

fn move_element(
    keyspace: &mut Keyspace,
    context: &Context,
    (source, from): (&[u8], ListEnd),
    (target, to): (&[u8], ListEnd),
    reply: &mut Reply,
) -> CommandResult {
    if keyspace.read::<ListValue>(context, source)?.is_none() {
        reply.null();
        return Ok(());
    }
    // Checks the types of both keys BEFORE anything changes.
    keyspace.read::<ListValue>(context, target)?;
    let settings = *keyspace.settings();
    let mut list = keyspace.edit::<ListValue>(context, source)?.expect("it was just read");
    if source == target {
        // Rotate within a single edit. Otherwise a list of one element would become empty, and lose its key and its
        // expiry time.
        reply.bulk(list.rotate(from, to, &settings));
        drop(list);
        report_move(keyspace, context, (source, from), (target, to), false);
        return Ok(());
    }
    let (element, is_last) = (list.at_end(from).expect("no list is empty").to_vec(), list.len() == 1);
    list.remove_at_end(from, 1, &settings);
    drop(list);
    keyspace.edit_or_new::<ListValue>(context, target)?.push(to, &element, &settings);
    report_move(keyspace, context, (source, from), (target, to), is_last);
    reply.bulk(element);
    Ok(())
}

/// Reports the keyspace events of a move between lists. The target's event comes first, as in Valkey.
fn report_move(
    keyspace: &mut Keyspace,
    context: &Context,
    (source, from): KeyAndEnd<'_>,
    (target, to): KeyAndEnd<'_>,
    is_emptied: bool,
) {
    pushed(to).iter().for_each(|name| keyspace.notify(context, EventClass::List, name, target));
    popped(from).iter().for_each(|name| keyspace.notify(context, EventClass::List, name, source));
    if is_emptied {
        keyspace.notify(context, EventClass::Generic, "del", source);
    }
}

/// How many elements LMOVEM moves, and in which order they arrive.
struct MoveOptions {
    count: usize,
    /// EXACTLY: if the source has fewer than `count` elements, none is moved.
    exactly: bool,
    /// Whether the elements move one by one, as with LMOVE. Otherwise they keep their order.
    one_by_one: bool,
}

impl MoveOptions {
    fn parse(args: &mut Args<'_>) -> Result<Self, CommandError> {
        if args.is_empty() {
            return Ok(Self { count: 1, exactly: false, one_by_one: true });
        }
        let exactly = args.keyword("EXACTLY");
        if !exactly && !args.keyword("COUNT") {
            return Err(CommandError::Syntax);
        }
        let count = parse_integer(args.bytes()?).filter(|&count| count > 0).ok_or(CommandError::CountNotPositive)?;
        let one_by_one = args.keyword("OBO");
        if !one_by_one && !args.keyword("BULK") {
            return Err(CommandError::Syntax);
        }
        args.end()?;
        Ok(Self { count: magnitude(count), exactly, one_by_one })
    }
}

fn lmovem(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (source, target) = take_source_and_target(args)?;
    let many = MoveOptions::parse(args)?;
    move_elements(keyspace, context, source, target, &many, reply)
}

fn move_elements(
    keyspace: &mut Keyspace,
    context: &Context,
    (source, from): (&[u8], ListEnd),
    (target, to): (&[u8], ListEnd),
    many: &MoveOptions,
    reply: &mut Reply,
) -> CommandResult {
    let length = keyspace.read::<ListValue>(context, source)?.map_or(0, ListValue::len);
    if length == 0 || many.exactly && length < many.count {
        reply.null_array();
        return Ok(());
    }
    // Checks the types of both keys BEFORE anything changes.
    keyspace.read::<ListValue>(context, target)?;
    let (settings, count) = (*keyspace.settings(), many.count.min(length));
    let mut list = keyspace.edit::<ListValue>(context, source)?.expect("it was just read");
    let range = if from == ListEnd::Front { 0..count } else { length - count..length };
    // A list holds short elements in far less memory than a vector of vectors.
    let mut moved = ListValue::empty();
    let is_reversed = many.one_by_one && (from == ListEnd::Front) == (to == ListEnd::Front);
    moved.push_all(if is_reversed { ListEnd::Front } else { ListEnd::Back }, list.range(range), &settings);
    let elements = moved.elements();
    if source == target {
        // Move within a single edit. Otherwise a list that is moved as a whole would become empty, and lose its key and
        // its expiry time.
        list.remove_at_end(from, count, &settings);
        push_block(&mut list, to, elements, &settings);
        drop(list);
    } else {
        list.free_later(count);
        list.remove_at_end(from, count, &settings);
        drop(list);
        push_block(&mut *keyspace.edit_or_new::<ListValue>(context, target)?, to, elements, &settings);
    }
    report_move(keyspace, context, (source, from), (target, to), source != target && count == length);
    reply.array(count);
    moved.elements().for_each(|element| reply.bulk(element));
    Ok(())
}

/// Pushes elements at an end so that they appear in the list in the given order.
fn push_block(
    list: &mut ListValue,
    to: ListEnd,
    elements: impl DoubleEndedIterator<Item: AsRef<[u8]>> + Clone,
    settings: &keyspace::Settings,
) {
    match to {
        ListEnd::Front => list.push_all(to, elements.rev(), settings),
        ListEnd::Back => list.push_all(to, elements, settings),
    }
}

fn lset(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, index, element) = (args.bytes()?, args.bytes()?, args.bytes()?);
    args.end()?;
    let settings = *keyspace.settings();
    let mut list = keyspace.edit::<ListValue>(context, key)?.ok_or(DataError::NoSuchKey)?;
    // Redis parses the index only if the list exists.
    let index = parse_integer(index).ok_or(CommandError::NotInteger)?;
    let Some(position) = position_of(index, list.len()) else {
        ListValue::grow_without_insert(&mut list, element, &settings);
        return Err(DataError::IndexOutOfRange.into());
    };
    list.set(position, element, &settings);
    list.report(&["lset"]);
    reply.ok();
    Ok(())
}

fn linsert(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    let is_behind = !args.keyword("BEFORE");
    if is_behind && !args.keyword("AFTER") {
        return Err(CommandError::Syntax);
    }
    let (pivot, element) = (args.bytes()?, args.bytes()?);
    args.end()?;
    let settings = *keyspace.settings();
    let Some(mut list) = keyspace.edit::<ListValue>(context, key)? else {
        reply.integer(0);
        return Ok(());
    };
    match list.position(pivot) {
        Some(position) => {
            list.insert(position + usize::from(is_behind), element, &settings);
            list.report(&["linsert"]);
            reply.count(list.len());
        }
        None => {
            ListValue::grow_without_insert(&mut list, element, &settings);
            reply.integer(-1);
        }
    }
    Ok(())
}

fn lrem(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, count, element) = (args.bytes()?, take_signed(args)?, args.bytes()?);
    args.end()?;
    let settings = *keyspace.settings();
    let from = if count < 0 { ListEnd::Back } else { ListEnd::Front };
    let count_max = if count == 0 { usize::MAX } else { magnitude(count) };
    let removed = match keyspace.edit::<ListValue>(context, key)? {
        // Check first, because a mutable borrow of the list marks the key as changed.
        Some(mut list) if list.contains(element, from) => {
            list.report(&["lrem"]);
            list.remove_equal(element, count_max, from, &settings)
        }
        _ => 0,
    };
    reply.count(removed);
    Ok(())
}

fn ltrim(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, start, last) = (args.bytes()?, args.integer()?, args.integer()?);
    args.end()?;
    let settings = *keyspace.settings();
    if let Some(mut list) = keyspace.edit::<ListValue>(context, key)? {
        let range = range_of(start, last, list.len());
        if range.len() < list.len() {
            let removed = list.len() - range.len();
            list.free_later(removed);
            list.retain_range(range, &settings);
        }
        list.report(&["ltrim"]);
    }
    reply.ok();
    Ok(())
}

/// The options of LPOS.
struct Search {
    /// RANK: the first match to return, counted from 1. A negative rank searches from the end.
    rank: i64,
    /// COUNT: how many matches are returned, in an array; 0 means all. `None`: a single match is returned, without an
    /// array.
    count: Option<usize>,
    /// MAXLEN: how many elements are compared; 0: all.
    scan_max: usize,
}

impl Search {
    fn parse(args: &mut Args<'_>) -> Result<Self, CommandError> {
        let mut search = Self { rank: 1, count: None, scan_max: 0 };
        while !args.is_empty() {
            if args.keyword("RANK") {
                search.rank = take_signed(args)?;
                if search.rank == 0 {
                    return Err(CommandError::RankIsZero);
                }
            } else if args.keyword("COUNT") {
                search.count = Some(Self::number(args, "COUNT")?);
            } else if args.keyword("MAXLEN") {
                search.scan_max = Self::number(args, "MAXLEN")?;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(search)
    }

    fn number(args: &mut Args<'_>, option: &'static str) -> Result<usize, CommandError> {
        let number = parse_integer(args.bytes()?).filter(|&number| number >= 0);
        number.map(magnitude).ok_or(CommandError::NegativeOption(option))
    }

    /// The indexes of the wanted matches, in the order of the search.
    fn find(&self, list: &ListValue, element: &[u8], context: &Context) -> Result<Vec<usize>, CommandError> {
        const ELEMENTS_PER_STEP: usize = 16;
        let all_if_zero = |number: usize| if number == 0 { usize::MAX } else { number };
        let wanted_count = list.len().min(all_if_zero(self.scan_max));
        let scan_count = wanted_count.min(context.steps_max.saturating_add(1).saturating_mul(ELEMENTS_PER_STEP));
        let skipped = magnitude(self.rank) - 1;
        let requested = self.count.map_or(1, all_if_zero);
        let matches =
            |(index, found): (usize, std::borrow::Cow<'_, [u8]>)| if *found == *element { Some(index) } else { None };
        let indexes: Vec<_> = if self.rank > 0 {
            let indexes = list.elements().take(scan_count).enumerate().filter_map(matches);
            indexes.skip(skipped).take(requested).collect()
        } else {
            let indexes = list.elements().rev().take(scan_count).enumerate().filter_map(matches);
            indexes.skip(skipped).take(requested).map(|index| list.len() - 1 - index).collect()
        };
        if indexes.len() < requested {
            context.check_steps(wanted_count / ELEMENTS_PER_STEP)?;
        }
        Ok(indexes)
    }
}

fn lpos(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, element) = (args.bytes()?, args.bytes()?);
    let search = Search::parse(args)?;
    let list = keyspace.read::<ListValue>(context, key)?;
    let indexes = list.map_or_else(|| Ok(Vec::new()), |list| search.find(list, element, context))?;
    if search.count.is_some() {
        reply.array(indexes.len());
        indexes.into_iter().for_each(|index| reply.count(index));
    } else if let Some(&index) = indexes.first() {
        reply.count(index);
    } else {
        reply.null();
    }
    Ok(())
}
