//! The `FT.SUG*` commands.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use keyspace::{Context, Keyspace, Semantics, format_double, parse_integer};
use module_api::{Args, Error, Outcome};
use resp::Reply;

use super::{Completion, Entry, Suggestions, fold};
use crate::arguments::keyword;
use crate::error::{bad_arguments, shown};
use crate::index::Ordered;

/// The limits of Redis, which drops a longer suggestion in silence.
const TEXT_LETTERS_MAX: usize = 255;
const TEXT_BYTES_MAX: usize = 512;
const PREFIX_LETTERS_MAX: usize = 100;
/// TRIM drops the results whose score is this many times lower than the best.
const TRIM_FACTOR: f32 = 10.0;
/// The steps for examining one suggestion.
const EXAMINE_STEPS: usize = 4;

const NEEDS_UPGRADE: &str = "ERR suggestions need a newer version on some node, or hold-formats is set";

pub(crate) fn add(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    if context.semantics < Semantics::V3 {
        return Err(NEEDS_UPGRADE.into());
    }
    let key = args.bytes()?;
    let text = args.bytes()?;
    let mut score = args.double_or("ERR invalid score")? as f32;
    let (mut increments, mut payload) = (false, &[][..]);
    while let Ok(word) = args.bytes() {
        match keyword(word).as_str() {
            "INCR" => increments = true,
            "PAYLOAD" => {
                payload = args.bytes().map_err(|_| "Invalid payload: Expected an argument, but none provided")?
            }
            _ => return Err(Error::new(format!("Unknown argument `{}`", shown(word)))),
        }
    }
    let present = keyspace.read_module::<Suggestions>(context, key)?;
    if text.is_empty() || text.len() > TEXT_BYTES_MAX || letter_count(text) > TEXT_LETTERS_MAX {
        if !context.is_replayed {
            return Err("ERR a suggestion has 1 to 255 characters, and at most 512 bytes".into());
        }
        reply.count(present.map_or(0, Suggestions::len));
        return Ok(());
    }
    let old = present.and_then(|all| all.get(text));
    score += old.filter(|_| increments).map_or(0.0, |old| old.score);
    if score.is_nan() {
        return Err("ERR resulting score is not a number (NaN)".into());
    }
    let payload = if payload.is_empty() { old.and_then(|old| old.payload.clone()) } else { Some(payload.into()) };
    if present.is_none() {
        keyspace.put_module(context, key, Suggestions::default());
    }
    let mut all = keyspace.edit_module::<Suggestions>(context, key)?.expect("the key exists");
    all.insert(text, Entry { score, payload });
    reply.count(all.len());
    Ok(())
}

pub(crate) fn delete(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    if context.semantics < Semantics::V3 {
        return Err(NEEDS_UPGRADE.into());
    }
    let key = args.bytes()?;
    let text = args.bytes()?;
    let holder = keyspace.read_module::<Suggestions>(context, key)?.filter(|all| all.get(text).is_some());
    let count = holder.map_or(0, Suggestions::len);
    match count {
        0 => (),
        1 => _ = keyspace.remove(context, key),
        _ => keyspace.edit_module::<Suggestions>(context, key)?.expect("the key exists").remove(text),
    }
    reply.count(count.min(1));
    Ok(())
}

pub(crate) fn len(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    reply.count(keyspace.read_module(context, args.bytes()?)?.map_or(0, Suggestions::len));
    Ok(())
}

/// The options of FT.SUGGET.
#[derive(Default)]
struct Options {
    count_max: usize,
    is_fuzzy: bool,
    trims: bool,
    shows_scores: bool,
    shows_payloads: bool,
}

impl Options {
    fn parse(args: &mut Args<'_>) -> Outcome<Self> {
        let mut options = Self { count_max: 5, ..Self::default() };
        while let Ok(word) = args.bytes() {
            match keyword(word).as_str() {
                "FUZZY" => options.is_fuzzy = true,
                "TRIM" => options.trims = true,
                "WITHSCORES" => options.shows_scores = true,
                "WITHPAYLOADS" => options.shows_payloads = true,
                // Redis accepts it, and does nothing with it.
                "OPTIMIZE" => (),
                "MAX" => {
                    let count = args.bytes().ok().and_then(parse_integer).and_then(|count| count.try_into().ok());
                    options.count_max =
                        count.filter(|count| *count > 0).ok_or_else(|| bad_arguments("MAX: must be at least 1"))?;
                }
                _ => return Err(bad_arguments(format!("Unrecognized argument: {}", shown(word)))),
            }
        }
        Ok(options)
    }
}

pub(crate) fn get(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    let prefix = args.bytes()?;
    if letter_count(prefix) > PREFIX_LETTERS_MAX {
        return Err("Invalid query length: a prefix has at most 100 characters".into());
    }
    let options = Options::parse(args)?;
    let Some(all) = keyspace.read_module::<Suggestions>(context, key)? else {
        reply.array(0);
        return Ok(());
    };
    context.allocate(options.count_max.min(all.len()) * size_of::<Ranked<'_>>())?;
    let (folded, mut steps, mut best) = (fold(prefix), 0, BinaryHeap::new());
    let spend = || {
        steps += EXAMINE_STEPS;
        Ok(context.check_steps(steps)?)
    };
    all.complete(&folded, usize::from(options.is_fuzzy), spend, |found| {
        let score = score_of(&found, &folded);
        best.push((Reverse(Ordered::of(score.into())), found.text, score.to_bits(), found.entry.payload.as_deref()));
        if best.len() > options.count_max {
            best.pop();
        }
    })?;
    let mut best: Vec<Ranked<'_>> = best.into_sorted_vec();
    let top = best.first().map_or(0.0, |(_, _, score, _)| f32::from_bits(*score));
    best.retain(|(_, _, score, _)| !options.trims || top <= 0.0 || f32::from_bits(*score) >= top / TRIM_FACTOR);
    reply.array(best.len() * (1 + usize::from(options.shows_scores) + usize::from(options.shows_payloads)));
    for (_, text, score, payload) in best {
        reply.bulk(text);
        if options.shows_scores {
            reply.double(format_double(f32::from_bits(score).into()));
        }
        match payload {
            _ if !options.shows_payloads => (),
            Some(payload) => reply.bulk(payload),
            None => reply.null(),
        }
    }
    Ok(())
}

/// A result in the order of the reply: its rank, its text, the bits of its score, and its payload.
type Ranked<'a> = (Reverse<Ordered>, &'a [u8], u32, Option<&'a [u8]>);

/// The formula of Redis: an exact match wins, and each edit and each further letter lowers the score.
fn score_of(found: &Completion<'_>, prefix: &str) -> f32 {
    let score = if found.folded == prefix { i32::MAX as f32 } else { found.entry.score };
    let score = (f64::from(score) * libm::exp(-2.0 * found.distance as f64)) as f32;
    let surplus = letter_count(found.text).abs_diff(prefix.len());
    (f64::from(score) / ((1 + surplus) as f64).sqrt()) as f32
}

fn letter_count(text: &[u8]) -> usize {
    String::from_utf8_lossy(text).chars().count()
}
