//! AROP: reduces the elements in a range to one number. Elements that are no numbers are skipped.

use std::ops::{BitAnd, BitOr, BitXor};

use keyspace::{Context, Extended, Keyspace, Parsed, parse_integer};
use module_api::{Args, Outcome};
use resp::Reply;

use super::take_index;
use crate::Array;

enum Operation<'a> {
    Sum,
    Extreme(fn(Parsed, Parsed) -> Parsed),
    Bitwise(fn(i64, i64) -> i64),
    /// Counts the elements with this value, or all.
    Count(Option<&'a [u8]>),
}

pub(super) fn aggregate(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, from, to) = (args.bytes()?, take_index(args)?, take_index(args)?);
    let operation = match &args.bytes()?.to_ascii_uppercase()[..] {
        b"SUM" => Operation::Sum,
        b"MIN" => Operation::Extreme(Ord::min),
        b"MAX" => Operation::Extreme(Ord::max),
        b"AND" => Operation::Bitwise(BitAnd::bitand),
        b"OR" => Operation::Bitwise(BitOr::bitor),
        b"XOR" => Operation::Bitwise(BitXor::bitxor),
        b"USED" => Operation::Count(None),
        b"MATCH" if args.remaining() == 1 => Operation::Count(Some(args.bytes()?)),
        b"MATCH" => return Err("ERR MATCH requires a value argument".into()),
        _ => return Err("ERR unknown operation".into()),
    };
    args.end()?;
    let array = keyspace.read_module::<Array>(context, key)?;
    let values = array.into_iter().flat_map(|array| context.metered(array.between(from, to))).map(|(_, value)| value);
    match operation {
        Operation::Count(wanted) => {
            reply.count(values.filter(|value| wanted.is_none_or(|text| text == *value)).count());
        }
        Operation::Bitwise(combine) => match values.filter_map(truncated).reduce(combine) {
            Some(bits) => reply.integer(bits),
            None => reply.null(),
        },
        Operation::Extreme(choose) => write_number(values.filter_map(number).reduce(choose).map(Some), reply),
        Operation::Sum => write_number(values.filter_map(number).map(Some).reduce(|sum, next| add(sum?, next?)), reply),
    }
    Ok(())
}

fn number(value: &[u8]) -> Option<Parsed> {
    parse_integer(value).map(|integer| Parsed::Finite(integer.into())).or_else(|| Extended::parse(value))
}

/// The whole part of a number, if it has 64 bits.
fn truncated(value: &[u8]) -> Option<i64> {
    let Parsed::Finite(number) = number(value)? else { return None };
    let is_in_range = (i64::MIN.into()..=i64::MAX.into()).contains(&number);
    let whole = if number < Extended::ZERO { number.ceil()? } else { -number.negated().ceil()? };
    i64::try_from(whole).ok().filter(|_| is_in_range)
}

/// `None` stands for NaN.
fn add(one: Parsed, other: Parsed) -> Option<Parsed> {
    match (one, other) {
        (Parsed::Finite(one), Parsed::Finite(other)) => {
            Some(one.plus(other).map_or_else(|| Parsed::Infinite { negative: one < Extended::ZERO }, Parsed::Finite))
        }
        (Parsed::Finite(_), infinity) | (infinity, Parsed::Finite(_)) => Some(infinity),
        _ => (one == other).then_some(one),
    }
}

/// The outer `None` means that the range has no numbers.
fn write_number(number: Option<Option<Parsed>>, reply: &mut Reply) {
    match number {
        Some(Some(Parsed::Finite(number))) => reply.bulk(number.to_general()),
        Some(Some(Parsed::Infinite { negative })) => reply.bulk(if negative { "-inf" } else { "inf" }),
        Some(None) => reply.bulk("nan"),
        None => reply.null(),
    }
}
