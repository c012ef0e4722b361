//! Reads the CBOR (RFC 8949) in which Redis 8.8 saves a document: definite lengths only, with the little-endian typed
//! arrays of RFC 8746. An element of a typed array keeps its exact value.

use crate::builder::{Builder, Built};
use crate::precision::of_f16_bits;
use crate::value::{Kind, Node, Number, Value};

const DAMAGED: &str = "a JSON document whose CBOR is damaged";

/// Redis's own tag for an array of bfloat16.
const BF16_ARRAY: u64 = 0x10000;

pub(crate) fn decode(bytes: &[u8]) -> Built<Node> {
    let mut decoder = Decoder { rest: bytes, builder: Builder::new(bytes.len()) };
    decoder.value()?;
    if decoder.rest.is_empty() { Ok(decoder.builder.finish()) } else { Err(DAMAGED) }
}

struct Decoder<'a> {
    rest: &'a [u8],
    builder: Builder,
}

/// The head of a data item.
struct Head {
    major_type: u8,
    /// The low five bits of the first byte.
    info: u8,
    argument: u64,
}

impl<'a> Decoder<'a> {
    fn take(&mut self, count: u64) -> Built<&'a [u8]> {
        usize::try_from(count).ok().and_then(|count| self.rest.split_off(..count)).ok_or(DAMAGED)
    }

    fn head(&mut self) -> Built<Head> {
        let first = self.take(1)?[0];
        let argument = match first & 31 {
            small @ ..24 => small.into(),
            width @ 24..28 => self.take(1 << (width - 24))?.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)),
            _ => return Err(DAMAGED),
        };
        Ok(Head { major_type: first >> 5, info: first & 31, argument })
    }

    /// Reads a byte string (major type 2) or a text string (3).
    fn string(&mut self, head: &Head, major_type: u8) -> Built<&'a [u8]> {
        let bytes = self.take(head.argument)?;
        let is_valid = head.major_type == major_type && (major_type == 2 || str::from_utf8(bytes).is_ok());
        if is_valid { Ok(bytes) } else { Err(DAMAGED) }
    }

    fn value(&mut self) -> Built {
        let head = self.head()?;
        let scalar = match (head.major_type, head.info) {
            (0, _) => Value::Number(Number::of_unsigned(head.argument)),
            (1, _) => Value::Number(Number::Integer(-1 - i64::try_from(head.argument).map_err(|_| DAMAGED)?)),
            (3, _) => Value::String(self.string(&head, 3)?),
            (4, _) => return self.container(Kind::Array, head.argument),
            (5, _) => return self.container(Kind::Object, head.argument),
            (6, _) => return self.typed_array(head.argument),
            (7, 20 | 21) => Value::Bool(head.info == 21),
            (7, 22) => Value::Null,
            (7, 25..28) => float(1 << (head.info - 24), head.argument)?,
            _ => return Err(DAMAGED),
        };
        self.builder.scalar(scalar)
    }

    fn container(&mut self, kind: Kind, count: u64) -> Built {
        self.builder.begin(kind)?;
        for _ in 0..count {
            if kind == Kind::Object {
                let head = self.head()?;
                let key = self.string(&head, 3)?;
                self.builder.key(key)?;
            }
            self.value()?;
        }
        self.builder.end();
        Ok(())
    }

    fn typed_array(&mut self, tag: u64) -> Built {
        let width: usize = match tag {
            64 | 72 => 1,
            69 | 77 | 84 | BF16_ARRAY => 2,
            70 | 78 | 85 => 4,
            71 | 79 | 86 => 8,
            _ => return Err(DAMAGED),
        };
        let head = self.head()?;
        let bytes = self.string(&head, 2)?;
        if !bytes.len().is_multiple_of(width) {
            return Err(DAMAGED);
        }
        self.builder.begin(Kind::Array)?;
        for element in bytes.chunks(width) {
            let bits = element.iter().rfold(0, |sum, byte| sum << 8 | u64::from(*byte));
            let unused = 64 - 8 * width;
            self.builder.scalar(match tag {
                64..72 => Value::Number(Number::of_unsigned(bits)),
                72..80 => Value::Number(Number::Integer((bits << unused).cast_signed() >> unused)),
                BF16_ARRAY => float(4, bits << 16)?,
                _ => float(width, bits)?,
            })?;
        }
        self.builder.end();
        Ok(())
    }
}

/// Decodes a float of `width` bytes.
fn float(width: usize, bits: u64) -> Built<Value<'static>> {
    let number = match (width, u16::try_from(bits), u32::try_from(bits)) {
        (2, Ok(bits), _) => of_f16_bits(bits),
        (4, _, Ok(bits)) => f32::from_bits(bits).into(),
        _ => f64::from_bits(bits),
    };
    if number.is_finite() { Ok(Value::Number(Number::Float(number))) } else { Err(DAMAGED) }
}
