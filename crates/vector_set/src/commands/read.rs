//! The commands that read elements by their names, or describe a vector set.

use std::ops::Bound;

use hnsw::Slot;
use keyspace::{Context, Keyspace, Random};
use module_api::{Args, Outcome};
use resp::Reply;

use super::{write_float, write_optional};
use crate::set::VectorSet;
use crate::vector::Quantization;

/// The limits of a VRANDMEMBER that may repeat elements. They are those of SRANDMEMBER.
const DRAWS_MAX: u64 = 1 << 24;
const DRAWN_BYTES_MAX: usize = 512 << 20;

pub(super) fn count(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    reply.count(keyspace.read_module(context, args.bytes()?)?.map_or(0, VectorSet::len));
    Ok(())
}

pub(super) fn dimensions(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let set = keyspace.read_module::<VectorSet>(context, args.bytes()?)?.ok_or("ERR key does not exist")?;
    reply.count(set.graph.space.dimensions);
    Ok(())
}

pub(super) fn is_member(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    reply.boolean(find(keyspace, context, args.bytes()?, args.bytes()?)?.is_some());
    Ok(())
}

pub(super) fn attributes(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let found = find(keyspace, context, args.bytes()?, args.bytes()?)?;
    write_optional(found.and_then(|(set, slot)| set.elements[slot].attributes.as_deref()), reply);
    Ok(())
}

pub(super) fn embedding(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, name, is_raw) = (args.bytes()?, args.bytes()?, args.keyword("RAW"));
    args.end().map_err(|_| "ERR invalid option")?;
    let Some((set, slot)) = find(keyspace, context, key, name)? else {
        reply.null();
        return Ok(());
    };
    let (space, vector) = (set.graph.space, &set.graph.nodes[slot].vector);
    if is_raw {
        let scales = &[vector.norm, vector.range][..1 + usize::from(space.quantization == Quantization::Int8)];
        reply.array(2 + scales.len());
        reply.simple(space.quantization.name());
        reply.bulk(&vector.bytes);
        scales.iter().for_each(|scale| write_float(*scale, reply));
    } else {
        reply.array(space.dimensions);
        space.components(vector).for_each(|component| write_float(component, reply));
    }
    Ok(())
}

pub(super) fn links(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, name, with_scores) = (args.bytes()?, args.bytes()?, args.keyword("WITHSCORES"));
    args.end()?;
    let Some((set, slot)) = find(keyspace, context, key, name)? else {
        reply.null();
        return Ok(());
    };
    let node = &set.graph.nodes[slot];
    reply.array(node.level() + 1);
    for links in (0..=node.level()).rev().map(|layer| node.links(layer)) {
        if with_scores {
            reply.map(links.len());
        } else {
            reply.array(links.len());
        }
        for link in links {
            reply.bulk(&set.elements[link.slot].name);
            if with_scores {
                write_float(1.0 - link.distance() / 2.0, reply);
            }
        }
    }
    Ok(())
}

pub(super) fn info(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let Some(set) = keyspace.read_module::<VectorSet>(context, args.bytes()?)? else {
        reply.null_array();
        return Ok(());
    };
    reply.map(9);
    reply.simple("quant-type");
    reply.simple(set.graph.space.quantization.name());
    for (name, count) in [
        ("hnsw-m", set.graph.degree),
        ("vector-dim", set.graph.space.dimensions),
        ("projection-input-dim", set.projection.as_ref().map_or(0, |projection| projection.input_dimensions)),
        ("size", set.len()),
        ("max-level", set.graph.top().0),
        ("attributes-count", set.attributed_count),
        ("vset-uid", 0),
        ("hnsw-max-node-uid", set.len()),
    ] {
        reply.simple(name);
        reply.count(count);
    }
    Ok(())
}

pub(super) fn random(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    let count = (args.remaining() == 1).then(|| args.integer_or("ERR COUNT value is not an integer")).transpose()?;
    args.end()?;
    let (set, mut random) = (keyspace.read_module::<VectorSet>(context, key)?, Random::new(context.seed));
    let Some(count) = count else {
        write_optional(set.map(|set| &*set.elements[random.below(set.len()) as Slot].name), reply);
        return Ok(());
    };
    let Some(set) = set else {
        reply.array(0);
        return Ok(());
    };
    let slots = match usize::try_from(count) {
        Ok(count) => random.distinct(count.min(set.len()), set.len()),
        Err(_) if count.unsigned_abs() > DRAWS_MAX => return Err("ERR value is out of range".into()),
        Err(_) => (count..0).map(|_| random.below(set.len())).collect(),
    };
    let names = slots.iter().map(|slot| &*set.elements[*slot as Slot].name);
    if count < 0 && names.clone().map(<[u8]>::len).sum::<usize>() > DRAWN_BYTES_MAX {
        return Err("ERR value is out of range".into());
    }
    reply.array(slots.len());
    names.for_each(|name| reply.bulk(name));
    Ok(())
}

pub(super) fn range(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, start, end) = (args.bytes()?, args.bytes()?, args.bytes()?);
    let count = if args.remaining() == 1 { args.integer_or("ERR invalid COUNT value")? } else { -1 };
    args.end()?;
    let from = parse_bound(start).ok_or("ERR invalid start range format")?;
    let to = parse_bound(end).ok_or("ERR invalid end range format")?;
    if start == b"+" || end == b"-" {
        return Err("ERR '-' can only be used as first argument, '+' only as second".into());
    }
    let Some(VectorSet { slots, .. }) = keyspace.read_module(context, key)? else {
        reply.array(0);
        return Ok(());
    };
    let rank = |bound: Bound<&[u8]>, is_end: bool| match bound {
        Bound::Unbounded => slots.len() * usize::from(is_end),
        Bound::Included(name) | Bound::Excluded(name) => {
            let (below, exists) = slots.rank(name);
            below + usize::from(exists && matches!(bound, Bound::Included(_)) == is_end)
        }
    };
    let first = rank(from, false);
    let count = rank(to, true).saturating_sub(first).min(usize::try_from(count).unwrap_or(usize::MAX));
    context.check_reply_elements(count)?;
    reply.array(count);
    slots.range(first..first + count).for_each(|(name, _)| reply.bulk(name));
    Ok(())
}

fn parse_bound(text: &[u8]) -> Option<Bound<&[u8]>> {
    match text {
        b"-" | b"+" => Some(Bound::Unbounded),
        [b'[', name @ ..] => Some(Bound::Included(name)),
        [b'(', name @ ..] => Some(Bound::Excluded(name)),
        _ => None,
    }
}

fn find<'a>(
    keyspace: &'a Keyspace,
    context: &Context,
    key: &[u8],
    name: &[u8],
) -> Outcome<Option<(&'a VectorSet, Slot)>> {
    Ok(keyspace.read_module::<VectorSet>(context, key)?.and_then(|set| Some((set, set.slot(name)?))))
}
