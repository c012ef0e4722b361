//! The commands that read elements by their indexes, or describe an array.

use keyspace::{Context, Keyspace, format_double};
use module_api::{Args, Outcome};
use resp::Reply;

use super::{SYNTAX, take_index, take_limit, write_elements, write_unsigned};
use crate::{Array, INDEX_MAX};

const RANGE_MAX: u64 = 1_000_000;
/// Redis's default for `array-slice-size`.
const SLICE_SIZE: u64 = 4096;

pub(super) fn get(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (array, index) = (keyspace.read_module::<Array>(context, args.bytes()?)?, take_index(args)?);
    write_value(array.and_then(|array| array.get(index)), reply);
    Ok(())
}

pub(super) fn get_many(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let array = keyspace.read_module::<Array>(context, args.bytes()?)?;
    reply.array(args.remaining());
    while !args.is_empty() {
        let index = take_index(args)?;
        write_value(array.and_then(|array| array.get(index)), reply);
    }
    Ok(())
}

pub(super) fn range(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, from, to) = (args.bytes()?, take_index(args)?, take_index(args)?);
    let array = keyspace.read_module::<Array>(context, key)?;
    if from.abs_diff(to) >= RANGE_MAX {
        return Err("ERR range exceeds maximum of 1000000 items".into());
    }
    reply.array(from.abs_diff(to) as usize + 1);
    write_range(array, from, to, reply);
    Ok(())
}

pub(super) fn scan(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, from, to) = (args.bytes()?, take_index(args)?, take_index(args)?);
    let limit = match args.remaining() {
        0 => usize::MAX,
        2 if args.keyword("LIMIT") => take_limit(args)?,
        2 => return Err(SYNTAX.into()),
        _ => return Err(args.wrong_arity()),
    };
    let array = keyspace.read_module::<Array>(context, key)?;
    let elements = array.into_iter().flat_map(|array| array.between(from, to)).take(limit);
    write_elements(context.metered(elements), true, reply);
    Ok(())
}

/// Goes back from the cursor, and from index 0 on to the highest index.
pub(super) fn last_items(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, wanted) = (args.bytes()?, args.integer_or("ERR invalid COUNT")?);
    if wanted <= 0 {
        reply.array(0);
        return Ok(());
    }
    let is_reverse = match args.remaining() {
        0 => false,
        1 if args.keyword("REV") => true,
        1 => return Err(SYNTAX.into()),
        _ => return Err(args.wrong_arity()),
    };
    let Some(array) = keyspace.read_module::<Array>(context, key)? else {
        reply.array(0);
        return Ok(());
    };
    let count = array.count().min(wanted.cast_unsigned());
    context.check_reply_elements(count as usize)?;
    let recent = count.min(array.cursor);
    let mut parts = [array.len() - (count - recent)..array.len(), array.cursor - recent..array.cursor];
    if is_reverse {
        parts.reverse();
    }
    reply.array(count as usize);
    for part in parts.into_iter().filter(|part| !part.is_empty()) {
        let (from, to) = if is_reverse { (part.end - 1, part.start) } else { (part.start, part.end - 1) };
        write_range(Some(array), from, to, reply);
    }
    Ok(())
}

pub(super) fn len(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    write_unsigned(keyspace.read_module(context, args.bytes()?)?.map_or(0, Array::len), reply);
    Ok(())
}

pub(super) fn count(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    write_unsigned(keyspace.read_module(context, args.bytes()?)?.map_or(0, Array::count), reply);
    Ok(())
}

pub(super) fn cursor(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    match keyspace.read_module::<Array>(context, args.bytes()?)?.map_or(0, |array| array.cursor) {
        cursor @ ..=INDEX_MAX => write_unsigned(cursor, reply),
        _ => reply.null(),
    }
    Ok(())
}

/// Redis describes its slices and its directory too. Here a slice is a range of 4096 indexes that has an element.
pub(super) fn info(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, is_full) = (args.bytes()?, args.keyword("FULL"));
    args.end().map_err(|_| SYNTAX)?;
    let array = keyspace.read_module::<Array>(context, key)?.ok_or("ERR no such key")?;
    let first_from = |start: u64| array.ascending(start..=u64::MAX).next().map(|(index, _)| index);
    let in_next_slice = |index: &u64| first_from((index | (SLICE_SIZE - 1)).checked_add(1)?);
    let slices = std::iter::successors(first_from(0), in_next_slice).count() as u64;
    let numbers = [
        ("count", array.count()),
        ("len", array.len()),
        ("next-insert-index", array.cursor % u64::MAX),
        ("slices", slices),
        ("directory-size", slices),
        ("super-dir-entries", 0),
        ("slice-size", SLICE_SIZE),
        ("dense-slices", 0),
        ("sparse-slices", slices),
    ];
    reply.map(if is_full { 12 } else { 7 });
    for (name, number) in &numbers[..if is_full { 9 } else { 7 }] {
        reply.bulk(name);
        write_unsigned(*number, reply);
    }
    if is_full {
        let average = array.count() as f64 / slices as f64;
        for (name, number) in [("avg-dense-size", 0.0), ("avg-dense-fill", 0.0), ("avg-sparse-size", average)] {
            reply.bulk(name);
            reply.double(format_double(number));
        }
    }
    Ok(())
}

/// Writes a value or a null for each index from `from` to `to`.
fn write_range(array: Option<&Array>, from: u64, to: u64, reply: &mut Reply) {
    let mut elements = array.into_iter().flat_map(|array| array.between(from, to)).peekable();
    for distance in 0..=from.abs_diff(to) {
        write_value(elements.next_if(|(index, _)| index.abs_diff(from) == distance).map(|(_, value)| value), reply);
    }
}

fn write_value(value: Option<&[u8]>, reply: &mut Reply) {
    match value {
        Some(value) => reply.bulk(value),
        None => reply.null(),
    }
}
