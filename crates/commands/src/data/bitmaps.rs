//! Bitmaps: strings of which single bits are read and written. BITFIELD is in `bitmaps/field.rs`.

mod field;

use keyspace::{BitOperation, Context, Keyspace, STRING_BYTES_MAX, StringRef, combine_bits, parse_integer};
use module_api::GrowthRule;
use resp::Reply;

use crate::args::Args;
use crate::error::{BitmapError, CommandError, CommandResult};
use crate::spec::{Arity::*, KeySpecFlags, Keys, Spec};

const ONE: Keys = Keys::One(1);

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Spec] = &[
    Spec::write("SETBIT",      Exactly(4), ONE, setbit,             "Sets a bit of a string and returns what it was.").denyoom().uses(&[KeySpecFlags::READ_AND_CHANGE]).grows(SETBIT_GROWTH).verbatim(),
    Spec::read ("GETBIT",      Exactly(3), ONE, getbit,             "Returns a bit of a string.").fast(),
    Spec::read ("BITCOUNT",    AtLeast(2), ONE, bitcount,           "Counts the bits of a string that are set."),
    Spec::read ("BITPOS",      AtLeast(3), ONE, bitpos,             "Finds the first bit of a string that is set, or that is not."),
    Spec::write("BITOP",       AtLeast(4), Keys::Range { first: 2, last: -1, step: 1 }, bitop, "Combines strings bit by bit and stores the result.").denyoom().uses(&[KeySpecFlags::OVERWRITE, KeySpecFlags::READ]).grows(BITOP_GROWTH),
    Spec::write("BITFIELD",    AtLeast(2), ONE, field::bitfield,    "Reads and changes integers within a string.").denyoom().variable_use(&[KeySpecFlags::READ_AND_CHANGE.with(KeySpecFlags::VARIABLE)], field::key_use).grows(field::GROWTH).verbatim(),
    Spec::read ("BITFIELD_RO", AtLeast(2), ONE, field::bitfield_ro, "Reads integers within a string.").fast(),
];

const SETBIT_GROWTH: GrowthRule = GrowthRule::Extends(|arguments| {
    let offset = bit_offset(arguments.get(2)?).ok()?;
    matches!(arguments.get(3)?, b"0" | b"1").then_some(offset / 8 + 1)
});

const BITOP_GROWTH: GrowthRule = GrowthRule::OfValues(|keyspace, arguments, context| {
    operation(arguments.get(1)?).ok()?;
    arguments
        .iter()
        .skip(3)
        .try_fold(0, |longest, key| Some(keyspace.string(context, key).ok()?.map_or(0, StringRef::len).max(longest)))
});

/// Parses a bit offset, which must lie within the longest possible string.
fn bit_offset(text: &[u8]) -> Result<usize, CommandError> {
    let offset = parse_integer(text).and_then(|offset| usize::try_from(offset).ok());
    offset.filter(|offset| offset / 8 < STRING_BYTES_MAX).ok_or(CommandError::Bitmap(BitmapError::Offset))
}

fn setbit(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, offset) = (args.bytes()?, bit_offset(args.bytes()?)?);
    let is_set = match args.bytes()? {
        b"0" => false,
        b"1" => true,
        _ => return Err(BitmapError::NotABit.into()),
    };
    args.end()?;
    reply.integer(i64::from(keyspace.set_bit(context, key, offset, is_set)?));
    Ok(())
}

fn getbit(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, offset) = (args.bytes()?, bit_offset(args.bytes()?)?);
    args.end()?;
    let bit = keyspace.string(context, key)?.is_some_and(|string| string.bit(offset));
    reply.integer(i64::from(bit));
    Ok(())
}

/// A range of a string, from a first to a last byte or bit. Negative indexes count from the end.
#[derive(Clone, Copy)]
struct BitRange {
    first: i64,
    last: Option<i64>,
    is_in_bits: bool,
}

impl BitRange {
    /// Takes `[start [end [BYTE | BIT]]]`. `None`: the whole string.
    fn parse(args: &mut Args<'_>) -> Result<Option<Self>, CommandError> {
        match args.remaining() {
            0 => return Ok(None),
            1..=3 => {}
            _ => return Err(CommandError::Syntax),
        }
        let first = args.integer()?;
        let last = if args.is_empty() { None } else { Some(args.bytes()?) };
        // redis: bitops.c bitcountCommand parses the unit (BYTE or BIT) before the end index.
        let is_in_bits = args.keyword("BIT");
        if !is_in_bits && !args.is_empty() && !args.keyword("BYTE") {
            return Err(CommandError::Syntax);
        }
        let last = last.map(|text| parse_integer(text).ok_or(CommandError::NotInteger)).transpose()?;
        Ok(Some(Self { first, last, is_in_bits }))
    }

    /// Resolves the range to bit positions in a string of `length` bytes. The result may be empty.
    fn bits(self, length: usize) -> std::ops::Range<usize> {
        let unit_bits = if self.is_in_bits { 1 } else { 8 };
        let total = i64::try_from(length * 8 / unit_bits).expect("a string has at most 512 MiB");
        let position = |position: i64| if position < 0 { (total + position.max(-total)).max(0) } else { position };
        let first = position(self.first);
        let end = position(self.last.unwrap_or(-1)).min(total - 1) + 1;
        let bit = |position: i64| usize::try_from(position).expect("not negative") * unit_bits;
        if first < end { bit(first)..bit(end) } else { 0..0 }
    }
}

/// Counting or searching this many bits is one of the steps of [`Context::steps_max`].
const BITS_PER_STEP: usize = 4096;

fn bitcount(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    let part = BitRange::parse(args)?;
    let Some(string) = keyspace.string(context, key)? else {
        reply.integer(0);
        return Ok(());
    };
    let bits = match part {
        None => 0..string.len() * 8,
        // A range that ends before it begins is empty, even if both ends are before the start of the string.
        Some(BitRange { first, last: Some(last), .. }) if first < 0 && last < 0 && first > last => 0..0,
        Some(part) => part.bits(string.len()),
    };
    context.check_steps(bits.len() / BITS_PER_STEP)?;
    reply.count(string.count_ones(bits));
    Ok(())
}

fn bitpos(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    let is_set = match args.integer()? {
        0 => false,
        1 => true,
        _ => return Err(BitmapError::NeitherZeroNorOne.into()),
    };
    let part = BitRange::parse(args)?;
    let has_end = part.is_some_and(|part| part.last.is_some());
    let Some(string) = keyspace.string(context, key)? else {
        reply.integer(if is_set { -1 } else { 0 });
        return Ok(());
    };
    let all = 0..string.len() * 8;
    let bits = part.map_or_else(|| all.clone(), |part| part.bits(string.len()));
    let searched_count = bits.len().min(context.steps_max.saturating_add(1).saturating_mul(BITS_PER_STEP));
    let found = string.find_bit(is_set, bits.start..bits.end.min(bits.start + searched_count));
    if found.is_none() {
        context.check_steps(bits.len() / BITS_PER_STEP)?;
    }
    match found {
        Some(bit) => reply.count(bit),
        // If the range has no end, the string counts as padded with zeros.
        None if !is_set && !has_end && !bits.is_empty() => reply.count(all.end),
        None => reply.integer(-1),
    }
    Ok(())
}

/// Parses the operation argument of BITOP. Returns the operation and its name.
fn operation(word: &[u8]) -> Result<(BitOperation, &'static str), CommandError> {
    const ALL: [(BitOperation, &str); 8] = [
        (BitOperation::And, "AND"),
        (BitOperation::Or, "OR"),
        (BitOperation::Xor, "XOR"),
        (BitOperation::Not, "NOT"),
        (BitOperation::Diff, "DIFF"),
        (BitOperation::Diff1, "DIFF1"),
        (BitOperation::AndOr, "ANDOR"),
        (BitOperation::One, "ONE"),
    ];
    let named = ALL.into_iter().find(|(_, name)| word.eq_ignore_ascii_case(name.as_bytes()));
    named.ok_or(CommandError::Syntax)
}

fn bitop(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let ((operation, name), destination) = (operation(args.bytes()?)?, args.bytes()?);
    let keys = args.take_rest();
    match (operation, keys.clone().count()) {
        (BitOperation::Not, 2..) => return Err(BitmapError::NotOfSeveral.into()),
        (BitOperation::Diff | BitOperation::Diff1 | BitOperation::AndOr, 1) => {
            return Err(BitmapError::OperationOfOne(name).into());
        }
        _ => {}
    }
    let read = || keys.map(|key| keyspace.string(context, key)).collect::<Result<Vec<Option<StringRef<'_>>>, _>>();
    let sources = context.reading(read)?;
    match combine_bits(operation, &sources) {
        Some((value, length)) => {
            keyspace.store(context, destination, value, "set");
            reply.count(length);
        }
        None => {
            keyspace.delete(context, destination);
            reply.integer(0);
        }
    }
    Ok(())
}
