//! The value of a property: its order, its text in replies and its encoding between nodes.

use std::cmp::Ordering;
use std::sync::Arc;

use keyspace::parse_double;
use resp::Reply;

use crate::wire::{put_bytes, put_count, put_double, take_bytes, take_double, take_list};

/// How deeply lists can be nested. Each GROUPBY adds at most one level, and a pipeline has fewer steps than this.
pub(crate) const NESTING_MAX: usize = 160;
/// How many significant digits a number with a fraction has in a reply.
const DIGITS: usize = 12;

const MISSING: u8 = 0;
const NULL: u8 = 1;
const NUMBER: u8 = 2;
const TEXT: u8 = 3;
const LIST: u8 = 4;
/// A big integer travels as a text whose length has a redundant second byte, so that earlier releases read its digits.
const PADDED_LENGTH: u8 = 0x80;
/// A double holds every integer up to this one.
pub const EXACT_INTEGER_MAX: u64 = 1 << f64::MANTISSA_DIGITS;

/// The value of a property. A missing property is `None`, which differs from [`Value::Null`].
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// JSON's null, or the result of a function that has no answer.
    Null,
    /// A number, which can be infinite or NaN.
    Number(f64),
    /// An integer beyond [`EXACT_INTEGER_MAX`], such as an id. It compares and prints exactly; arithmetic rounds it.
    BigInteger(Box<i128>),
    /// A string of any bytes.
    Text(Arc<[u8]>),
    /// An array.
    List(Arc<[Self]>),
}

impl Value {
    /// A string.
    pub fn text(bytes: impl AsRef<[u8]>) -> Self {
        Self::Text(bytes.as_ref().into())
    }

    /// A number that keeps all digits of this integer.
    pub fn integer(integer: i128) -> Self {
        match integer.unsigned_abs() > EXACT_INTEGER_MAX.into() {
            true => Self::BigInteger(Box::new(integer)),
            false => Self::Number(integer as f64),
        }
    }

    /// The number that a text spells. An integer of up to 64 bits keeps all its digits.
    pub fn parse_number(text: &[u8]) -> Option<Self> {
        let number = parse_double(text)?;
        let is_big = (EXACT_INTEGER_MAX as f64..=u64::MAX as f64).contains(&number.abs());
        let integer = is_big.then(|| str::from_utf8(text).ok()?.parse().ok()).flatten();
        Some(integer.map_or(Self::Number(number), Self::integer))
    }

    /// The total order of SORTBY: null, numbers (NaN last), strings by their bytes, lists by their elements.
    ///
    /// Redis converts a string that it compares with a number. That is not a total order, so the result would depend on
    /// how the rows are spread over the shards.
    pub fn compare(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Number(a), Self::Number(b)) => a.partial_cmp(b).unwrap_or_else(|| a.is_nan().cmp(&b.is_nan())),
            (Self::BigInteger(a), Self::BigInteger(b)) => a.cmp(b),
            (Self::BigInteger(a), Self::Number(b)) => {
                Self::Number(**a as f64).compare(other).then_with(|| (**a).cmp(&(*b as i128)))
            }
            (Self::Number(_), Self::BigInteger(_)) => other.compare(self).reverse(),
            (Self::Text(a), Self::Text(b)) => a.cmp(b),
            (Self::List(a), Self::List(b)) => {
                let difference = a.iter().zip(b.iter()).map(|(a, b)| a.compare(b)).find(|order| order.is_ne());
                difference.unwrap_or_else(|| a.len().cmp(&b.len()))
            }
            _ => self.tag().cmp(&other.tag()),
        }
    }

    /// Writes the value as it appears in a row. Numbers are bulk strings in both protocols.
    pub fn write(&self, reply: &mut Reply) {
        match self {
            Self::Null => reply.null(),
            Self::Number(number) => reply.bulk(format_number(*number)),
            Self::BigInteger(integer) => reply.bulk(integer.to_string()),
            Self::Text(text) => reply.bulk(text),
            Self::List(items) => {
                reply.array(items.len());
                items.iter().for_each(|item| item.write(reply));
            }
        }
    }

    /// Appends the encoding that [`Value::decode`] reads.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(if let Self::BigInteger(_) = self { TEXT } else { self.tag() });
        match self {
            Self::Null => {}
            Self::Number(number) => put_double(out, *number),
            Self::BigInteger(integer) => {
                let digits = integer.to_string();
                out.extend([PADDED_LENGTH | u8::try_from(digits.len()).expect("an integer is short"), 0]);
                out.extend_from_slice(digits.as_bytes());
            }
            Self::Text(text) => put_bytes(out, text),
            Self::List(items) => {
                put_count(out, items.len());
                items.iter().for_each(|item| item.encode(out));
            }
        }
    }

    /// Takes one value from the start of `input`. `None` if the input is damaged.
    pub fn decode(input: &mut &[u8]) -> Option<Self> {
        Self::decode_nested(input, NESTING_MAX)
    }

    fn decode_nested(input: &mut &[u8], levels: usize) -> Option<Self> {
        match *input.split_off_first()? {
            NULL => Some(Self::Null),
            NUMBER => take_double(input).map(Self::Number),
            TEXT if matches!(input, [PADDED_LENGTH..=u8::MAX, 0, ..]) => {
                str::from_utf8(take_bytes(input)?).ok()?.parse().ok().map(Self::integer)
            }
            TEXT => take_bytes(input).map(Self::text),
            LIST if levels > 0 => Some(Self::List(take_list(input, |it| Self::decode_nested(it, levels - 1))?.into())),
            _ => None,
        }
    }

    fn tag(&self) -> u8 {
        match self {
            Self::Null => NULL,
            Self::Number(_) | Self::BigInteger(_) => NUMBER,
            Self::Text(_) => TEXT,
            Self::List(_) => LIST,
        }
    }

    /// 1 or 0.
    pub(crate) fn boolean(is_true: bool) -> Self {
        Self::Number(f64::from(is_true))
    }

    /// The number, or the number that the whole string spells. As for `strtod`, the empty string spells 0.
    pub fn to_number(&self) -> Option<f64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::BigInteger(integer) => Some(**integer as f64),
            Self::Text(text) if text.is_empty() => Some(0.0),
            Self::Text(text) if text.eq_ignore_ascii_case(b"nan") => Some(f64::NAN),
            Self::Text(text) => parse_double(text),
            Self::Null | Self::List(_) => None,
        }
    }

    /// Null, 0, the empty string and the empty list are false.
    pub(crate) fn is_true(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => *number != 0.0,
            Self::BigInteger(_) => true,
            Self::Text(text) => !text.is_empty(),
            Self::List(items) => !items.is_empty(),
        }
    }

    /// The elements of a list, or else the value itself.
    pub(crate) fn elements(&self) -> &[Self] {
        if let Self::List(items) = self { items } else { std::slice::from_ref(self) }
    }

    /// About how many bytes the value takes in memory. Shared parts count each time.
    pub(crate) fn size_bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Null | Self::Number(_) => 0,
                Self::BigInteger(_) => size_of::<i128>(),
                Self::Text(text) => text.len(),
                Self::List(items) => items.iter().map(Self::size_bytes).sum(),
            }
    }
}

/// A value as the key of a map or a set, in the order of [`Value::compare`].
#[derive(Clone)]
pub(crate) struct Key(pub(crate) Value);

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.compare(&other.0)
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Key {}

/// Encodes a property that may be missing.
pub(crate) fn put_optional(out: &mut Vec<u8>, value: Option<&Value>) {
    match value {
        Some(value) => value.encode(out),
        None => out.push(MISSING),
    }
}

/// Decodes a property that may be missing. The outer `None` means damaged input.
pub(crate) fn take_optional(input: &mut &[u8]) -> Option<Option<Value>> {
    if input.first() == Some(&MISSING) { input.split_off_first().map(|_| None) } else { Value::decode(input).map(Some) }
}

/// Formats a number as Redis does in search results: a 64-bit integer in full, any other number like `%.12g`.
pub fn format_number(number: f64) -> String {
    if number.fract() == 0.0 && (i64::MIN as f64..i64::MAX as f64).contains(&number) {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:.*e}", DIGITS - 1);
    let Some((mantissa, Ok(exponent))) = scientific.split_once('e').map(|(left, right)| (left, right.parse::<i32>()))
    else {
        return scientific.to_ascii_lowercase();
    };
    let trimmed = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    match (-4..DIGITS as i32).contains(&exponent) {
        true => trimmed(&format!("{number:.*}", (DIGITS as i32 - 1 - exponent) as usize)),
        false => format!("{}e{exponent:+03}", trimmed(mantissa)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_formatted_like_printf() {
        let cases = [
            (-0.0, "0"),
            (1e15, "1000000000000000"),
            (1e19, "1e+19"),
            (-1.5, "-1.5"),
            (1.0 / 3.0, "0.333333333333"),
            (0.0001, "0.0001"),
            (0.000_012_5, "1.25e-05"),
            (999_999_999_999.9, "1e+12"),
            (100_000_000_000.25, "100000000000"),
            (f64::NEG_INFINITY, "-inf"),
            (f64::NAN, "nan"),
        ];
        for (number, expected) in cases {
            assert_eq!(format_number(number), expected);
        }
    }

    #[test]
    fn an_earlier_release_reads_the_digits_of_a_big_integer() {
        let mut bytes = Vec::new();
        Value::integer(u64::MAX.into()).encode(&mut bytes);
        assert_eq!((bytes[0], take_bytes(&mut &bytes[1..])), (TEXT, Some(&b"18446744073709551615"[..])));
    }

    #[test]
    fn values_are_ordered_and_survive_encoding() {
        let [low, two, ten, power, nan] =
            [f64::NEG_INFINITY, 2.0, 10.0, (1_u64 << 60) as f64, f64::NAN].map(Value::Number);
        let [below, above] = [-1, 1].map(|distance| Value::integer((1 << 60) + distance));
        let numbers = [low, Value::integer(i64::MIN.into()), two, ten, below, power, above, nan];
        let lists = [Value::List([].into()), Value::List(numbers.clone().into())];
        let ascending = [&[Value::Null][..], &numbers, &["10", "2"].map(Value::text), &lists].concat();
        for (at, value) in ascending.iter().enumerate() {
            let mut bytes = Vec::new();
            value.encode(&mut bytes);
            assert!((0..bytes.len()).all(|length| Value::decode(&mut &bytes[..length]).is_none()));
            let decoded = Value::decode(&mut &bytes[..]).unwrap();
            assert!(ascending.iter().enumerate().all(|(other_at, other)| decoded.compare(other) == at.cmp(&other_at)));
        }
        assert_eq!(Value::decode(&mut &[LIST, 1].repeat(100_000)[..]), None);
    }
}
