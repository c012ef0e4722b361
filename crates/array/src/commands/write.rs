//! The commands that change an array.

use std::ops::RangeInclusive;

use keyspace::{Context, EventClass, Keyspace};
use module_api::{Args, GrowthRule, Outcome};
use resp::Reply;

use super::{parse_index, parse_unsigned, take_index, write_unsigned};
use crate::Array;

pub(super) fn set(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, start) = (args.bytes()?, take_index(args)?);
    let end = start.checked_add(args.remaining() as u64).ok_or("ERR array index overflow")?;
    reply.count(change(keyspace, context, key, "arset", |array| set_all(array, (start..end).zip(args.drain())))?);
    Ok(())
}

pub(super) fn set_many(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, elements) = (args.bytes()?, take_pairs(args, |index, value| Ok((index, value)))?);
    reply.count(change(keyspace, context, key, "armset", |array| set_all(array, elements.into_iter()))?);
    Ok(())
}

pub(super) fn insert(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    let start = keyspace.peek_module::<Array>(context, key).map_or(0, |array| array.cursor);
    let end = start.checked_add(args.remaining() as u64).ok_or("ERR insert index overflow")?;
    change(keyspace, context, key, "arinsert", |array| {
        set_all(array, (start..end).zip(args.drain()));
        array.cursor = end;
    })?;
    write_unsigned(end - 1, reply);
    Ok(())
}

pub(super) fn insert_in_ring(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> Outcome {
    let (key, size) = (args.bytes()?, args.integer_or("ERR invalid size")?);
    let size = u64::try_from(size).ok().filter(|size| *size > 0).ok_or("ERR size must be positive")?;
    let cursor = change(keyspace, context, key, "arring", |array| {
        resize_ring(array, size);
        for value in args.drain() {
            let index = array.cursor % size;
            array.set(index, value);
            array.cursor = index + 1;
        }
        array.cursor
    })?;
    write_unsigned(cursor - 1, reply);
    Ok(())
}

/// A resize lists the elements that it keeps, and copies them.
pub(super) const RING_GROWTH: GrowthRule = GrowthRule::OfValues(|keyspace, arguments, context| {
    let array = keyspace.read_module::<Array>(context, arguments.get(1)?).ok()??;
    let size = u64::try_from(keyspace::parse_integer(arguments.get(2)?)?).ok()?;
    let listed_bytes = array.count().min(size) as usize * 2 * size_of::<&[u8]>();
    needs_resize(array, size).then_some(listed_bytes + keyspace.key_bytes(context, arguments.get(1)?)?)
});

fn needs_resize(array: &Array, size: u64) -> bool {
    size < array.len() || size > array.len() && (1..array.len()).contains(&array.cursor)
}

/// If a ring shrinks, or grows after it has wrapped, moves its newest elements to the front, the oldest first. An empty
/// index ends the elements that are kept.
fn resize_ring(array: &mut Array, size: u64) {
    let len = array.len();
    if !needs_resize(array, size) {
        return;
    }
    let newest = array.cursor.checked_sub(1).map_or(len - 1, |last| last % len);
    let indexes = (0..=newest).rev().chain((newest + 1..len).rev());
    let kept: Vec<_> = indexes.map_while(|index| array.get(index)).take(size as usize).collect();
    let mut resized = Array::default();
    resized.cursor = set_all(&mut resized, (0..).zip(kept.into_iter().rev())) as u64;
    *array = resized;
}

pub(super) fn seek(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, cursor) = (args.bytes()?, parse_unsigned(args.bytes()?)?);
    let exists = keyspace.edit_module::<Array>(context, key)?.map(|mut array| array.cursor = cursor).is_some();
    if exists {
        keyspace.notify(context, EventClass::Array, "arseek", key);
    }
    reply.integer(exists.into());
    Ok(())
}

pub(super) fn delete(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    let ranges = args.drain().map(|text| parse_index(text).map(|index| index..=index)).collect::<Outcome<Vec<_>>>()?;
    write_unsigned(remove(keyspace, context, key, "ardel", &ranges)?, reply);
    Ok(())
}

pub(super) fn delete_ranges(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> Outcome {
    let key = args.bytes()?;
    let ranges = take_pairs(args, |from, to| parse_index(to).map(|to| from.min(to)..=from.max(to)))?;
    write_unsigned(remove(keyspace, context, key, "ardelrange", &ranges)?, reply);
    Ok(())
}

/// Takes all remaining arguments, as pairs of an index and another argument.
fn take_pairs<'a, T>(args: &mut Args<'a>, parse: impl Fn(u64, &'a [u8]) -> Outcome<T>) -> Outcome<Vec<T>> {
    if !args.remaining().is_multiple_of(2) {
        return Err(args.wrong_arity());
    }
    (0..args.remaining() / 2).map(|_| parse(take_index(args)?, args.bytes()?)).collect()
}

/// Returns how many of the indexes were empty.
fn set_all<'a>(array: &mut Array, elements: impl Iterator<Item = (u64, &'a [u8])>) -> usize {
    elements.filter(|(index, value)| array.set(*index, value)).count()
}

/// Adds elements to an array, and creates the key if it is missing.
fn change<T>(
    keyspace: &mut Keyspace,
    context: &Context,
    key: &[u8],
    event: &'static str,
    add: impl FnOnce(&mut Array) -> T,
) -> Outcome<T> {
    if !keyspace.exists(context, key) {
        keyspace.put_module(context, key, Array::default());
    }
    let result = add(&mut keyspace.edit_module::<Array>(context, key)?.expect("the key exists"));
    keyspace.notify(context, EventClass::Array, event, key);
    Ok(result)
}

/// Removes elements, and the key with the last one. Returns their number.
fn remove(
    keyspace: &mut Keyspace,
    context: &Context,
    key: &[u8],
    event: &'static str,
    ranges: &[RangeInclusive<u64>],
) -> Outcome<u64> {
    let Some(mut array) = keyspace.edit_module::<Array>(context, key)? else { return Ok(0) };
    if ranges.iter().all(|range| array.ascending(range.clone()).next().is_none()) {
        return Ok(0);
    }
    let (removed, is_empty) = (ranges.iter().map(|range| array.remove(range)).sum(), array.count() == 0);
    drop(array);
    keyspace.notify(context, EventClass::Array, event, key);
    if is_empty {
        keyspace.delete(context, key);
    }
    Ok(removed)
}
