//! The commands on arrays, except JSON.ARRLEN.

use keyspace::{Context, Keyspace};
use module_api::{Args, Outcome};
use resp::Reply;

use super::target::{NO_PATH, Target, wrong_type};
use super::update::{Update, Updated};
use crate::limits::{Budget, check_depth};
use crate::parse::{parse, parse_operand};
use crate::path::{Dialect, Path, clamped};
use crate::print::{self, Style};
use crate::reply::Expansion;
use crate::value::{Items, Node, Number, Value};

const NOT_AN_ARRAY: &str = "not an array";
/// The steps that inserting an element into one more array costs.
const INSERT_STEPS: usize = 16;

fn update<'a>(target: Target<'a>, event: &'static str, shifts: bool) -> Update<'a> {
    Update { target, event, accepts: |value| matches!(value, Value::Array(_)), shifts }
}

fn reply_lengths(updated: Updated<usize>, target: Target<'_>, reply: &mut Reply) -> Outcome {
    updated.reply(target.path.is_legacy(), NOT_AN_ARRAY, reply, |length, reply| reply.count(*length))
}

/// The index of an element, or of the nearest one. 0 for an empty array.
fn nearest(index: i64, length: usize) -> usize {
    clamped(index, length).min(length.saturating_sub(1))
}

pub(super) fn append(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let target = Target::parse(args)?;
    add_elements(keyspace, args, context, update(target, "json.arrappend", false), Some)
        .and_then(|updated| reply_lengths(updated, target, reply))
}

pub(super) fn insert(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (target, index) = (Target::parse(args)?, args.integer()?);
    let position = |length: usize| (index.unsigned_abs() <= length as u64).then(|| clamped(index, length));
    let updated = add_elements(keyspace, args, context, update(target, "json.arrinsert", true), position)?;
    reply_lengths(updated, target, reply)
}

/// Inserts the remaining arguments into each array. `position` maps an array's length to the index of the first.
fn add_elements(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    update: Update<'_>,
    position: impl Fn(usize) -> Option<usize>,
) -> Outcome<Updated<usize>> {
    let elements = (0..args.remaining().max(1)).map(|_| parse(args.text()?, None)).collect::<Outcome<Vec<_>>>()?;
    let depth = elements.iter().map(|element| element.value().depth()).max().unwrap_or(0);
    // The client has paid for the first array by sending the elements.
    let mut steps = 0;
    update.run(keyspace, context, |node, site| {
        site.budget.spend(std::mem::replace(&mut steps, INSERT_STEPS * elements.len()))?;
        node.edit_items(|array| {
            let first = position(array.len()).ok_or("ERR index out of bounds")?;
            check_depth(site.levels + 1, depth)?;
            (first..).zip(&elements).for_each(|(index, element)| array.insert(index, element));
            Ok(Some(array.len()))
        })
    })
}

pub(super) fn pop(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, mut expansion) = (args.bytes()?, None);
    if args.remaining() > 1 && args.keyword("FORMAT") {
        // Redis refuses the option in RESP2. A write must not do that, because only the leader knows the protocol.
        expansion = Expansion::parse(args.text()?, "STRINGS")?;
    }
    let target = Target { key, path: if args.is_empty() { Path::DEFAULT } else { Path(args.text()?) } };
    // Redis takes an index that is no integer for -1, so its log may have one.
    let index = if args.is_empty() {
        -1
    } else {
        args.integer().or_else(|why| if context.is_replayed { Ok(-1) } else { Err(why) })?
    };
    if target.path.is_legacy() && expansion.is_some() {
        return Err("Legacy paths are supported only with FORMAT STRINGS".into());
    }
    let updated = update(target, "json.arrpop", true).run(keyspace, context, |node, _| {
        Ok(node.edit_items(|array| {
            let index = nearest(index, array.len());
            let element = Node::of(array.at(index)?.1);
            array.remove(index);
            Some(element)
        }))
    })?;
    updated.reply(target.path.is_legacy(), NOT_AN_ARRAY, reply, |element, reply| match expansion {
        Some(expansion) => expansion
            .write(element.value(), Style::default(), Dialect::of(context), reply)
            .expect("there is no white space"),
        None => reply.bulk(print::compact(element.value())),
    })
}

pub(super) fn trim(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (target, start, stop) = (Target::parse(args)?, args.integer()?, args.integer()?);
    let updated = update(target, "json.arrtrim", true).run(keyspace, context, |node, _| {
        Ok(Some(node.edit_items(|array| {
            let (start, end) = (clamped(start, array.len()), array.len().min(nearest(stop, array.len()) + 1));
            array.retain(start.min(end)..end);
            array.len()
        })))
    })?;
    reply_lengths(updated, target, reply)
}

pub(super) fn index(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (target, text) = (Target::parse(args)?, args.text()?);
    let mut optional = || if args.is_empty() { Ok(0) } else { args.integer() };
    let range = (optional()?, optional()?);
    args.end()?;
    let wanted = parse_operand(text)?;
    target.read(keyspace, context, |values, budget| {
        match values.ok_or(NO_PATH)? {
            [] if target.path.is_legacy() => return Err(NO_PATH.into()),
            [Value::Array(_)] if target.path.is_legacy() => (),
            _ if target.path.is_legacy() => return Err(wrong_type("array")),
            values => reply.array(values.len()),
        }
        for value in values.unwrap_or_default() {
            match value {
                Value::Array(items) => match find(*items, wanted.value(), range, budget)? {
                    Some(index) => reply.count(index),
                    None => reply.integer(-1),
                },
                _ => reply.null(),
            }
        }
        Ok(())
    })
}

/// The first element in `start..stop` that equals `wanted`. A `stop` of 0 is the end. `1` does not equal `1.0`.
fn find(items: Items<'_>, wanted: Value<'_>, (start, stop): (i64, i64), budget: &mut Budget) -> Outcome<Option<usize>> {
    let length = items.len();
    let end = if stop == 0 { length } else { clamped(stop, length) };
    budget.spend(Value::Array(items).size())?;
    let are_equal = |one: Number, other: Number| one == other;
    let mut elements = items.iter().enumerate().take(end).skip(nearest(start, length));
    Ok(elements.find(|(_, (_, element))| element.equals(wanted, are_equal)).map(|(index, _)| index))
}
