//! Collects the reply of a module's command, checks that it is exactly one value, and encodes it for the client.
//!
//! The checks and the limits do not depend on the protocol, because only the leader knows the client.

use resp::{Protocol, Reply};

use crate::limits::{MESSAGE_BYTES_MAX, REPLY_DEPTH_MAX};

/// In the order of `cairn_reply_kind` in `include/host.h`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Integer,
    Simple,
    Error,
    Bulk,
    Null,
    NullArray,
    Boolean,
    Double,
    BigNumber,
    Verbatim,
    Array,
    Map,
    Set,
    Attribute,
    /// Sets the length of the last aggregate that has none.
    PostponedLength,
}

const KINDS: [Kind; 15] = {
    use Kind::*;
    [
        Integer,
        Simple,
        Error,
        Bulk,
        Null,
        NullArray,
        Boolean,
        Double,
        BigNumber,
        Verbatim,
        Array,
        Map,
        Set,
        Attribute,
        PostponedLength,
    ]
};

/// The length of an aggregate that the module sets later.
const POSTPONED: i64 = -1;
/// What an item counts towards the limit, besides its bytes.
const ITEM_BYTES: usize = 24;

const WRONG_LENGTH: &str = "an array, map or set in its reply has another length than it has declared";

struct Item {
    kind: Kind,
    number: i64,
    /// Where the item's bytes end.
    end: usize,
}

impl Item {
    /// How many values belong to an aggregate.
    fn children(&self) -> u64 {
        match self.kind {
            Kind::Array | Kind::Set => self.number.cast_unsigned(),
            Kind::Map | Kind::Attribute => self.number.cast_unsigned().saturating_mul(2),
            _ => 0,
        }
    }
}

/// The items of a reply, in the order of RESP.
#[derive(Default)]
pub(crate) struct PendingReply {
    items: Vec<Item>,
    bytes: Vec<u8>,
    /// The indexes of the aggregates without a length.
    postponed: Vec<usize>,
    /// For [`Self::check`]: how many values each open aggregate lacks.
    missing: Vec<u64>,
}

impl PendingReply {
    pub(crate) fn clear(&mut self) {
        self.items.clear();
        self.bytes.clear();
        self.postponed.clear();
    }

    /// The memory that the buffers keep.
    pub(crate) fn capacity_bytes(&self) -> usize {
        self.items.capacity() * ITEM_BYTES + self.bytes.capacity()
    }

    pub(crate) fn push(&mut self, kind: u32, number: i64, bytes: &[u8]) -> Result<(), &'static str> {
        let kind = *KINDS.get(kind as usize).ok_or("it writes a reply of an unknown kind")?;
        if self.items.len() * ITEM_BYTES + self.bytes.len() + bytes.len() > MESSAGE_BYTES_MAX {
            return Err("its reply is larger than 256mb");
        }
        match kind {
            Kind::PostponedLength => {
                let index = self.postponed.pop().ok_or("it sets a length that it has not postponed")?;
                self.items[index].number = number;
                return Ok(());
            }
            Kind::Array | Kind::Map | Kind::Set | Kind::Attribute if number == POSTPONED => {
                self.postponed.push(self.items.len());
            }
            Kind::Double if bytes != b"nan" && keyspace::parse_double(bytes).is_none() => {
                return Err("it replies with a double that is no number");
            }
            Kind::BigNumber if !is_integer(bytes) => return Err("it replies with a big number that is no number"),
            _ => (),
        }
        self.bytes.extend_from_slice(bytes);
        self.items.push(Item { kind, number, end: self.bytes.len() });
        Ok(())
    }

    /// Checks that the items form exactly one value.
    pub(crate) fn check(&mut self) -> Result<(), &'static str> {
        self.missing.clear();
        self.missing.push(1);
        for item in &self.items {
            let missing = self.missing.last_mut().ok_or("it replies more than once, or adds too many elements")?;
            // An attribute precedes its value.
            *missing -= u64::from(item.kind != Kind::Attribute);
            self.missing.push(item.children());
            if self.missing.len() > REPLY_DEPTH_MAX + 2 {
                return Err("its reply is nested more than 32 levels deep");
            }
            while self.missing.pop_if(|missing| *missing == 0).is_some() {}
        }
        match (self.items.is_empty(), self.missing.is_empty()) {
            (true, _) => Err("it does not reply"),
            (false, false) => Err(WRONG_LENGTH),
            (false, true) => Ok(()),
        }
    }

    /// Encodes a reply that has passed [`Self::check`].
    pub(crate) fn write(&self, reply: &mut Reply) {
        let (mut start, mut skipped) = (0, 0);
        for item in &self.items {
            let bytes = &self.bytes[std::mem::replace(&mut start, item.end)..item.end];
            let is_attribute = item.kind == Kind::Attribute;
            if skipped > 0 || is_attribute && reply.protocol() == Protocol::Resp2 {
                skipped = skipped + item.children() - u64::from(!is_attribute);
            } else {
                write_item(item, bytes, reply);
            }
        }
    }
}

fn is_integer(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").or_else(|| text.strip_prefix(b"+")).unwrap_or(text);
    !digits.is_empty() && digits.iter().all(u8::is_ascii_digit)
}

fn write_item(item: &Item, bytes: &[u8], reply: &mut Reply) {
    let length = || usize::try_from(item.number).expect("`check` has counted the elements");
    match item.kind {
        Kind::Integer => reply.integer(item.number),
        Kind::Simple => reply.simple(bytes),
        Kind::Error => reply.error(bytes),
        Kind::Bulk => reply.bulk(bytes),
        Kind::Null => reply.null(),
        Kind::NullArray => reply.null_array(),
        Kind::Boolean => reply.boolean(item.number != 0),
        Kind::Double => reply.double(bytes),
        Kind::BigNumber => reply.big_number(bytes),
        Kind::Verbatim => {
            let [a, b, c, ..] = item.number.to_le_bytes();
            reply.verbatim(&[a, b, c], bytes);
        }
        Kind::Array => reply.array(length()),
        Kind::Map => reply.map(length()),
        Kind::Set => reply.set(length()),
        Kind::Attribute => assert!(reply.attribute(length()), "RESP2 skips attributes"),
        Kind::PostponedLength => unreachable!("it is no item"),
    }
}
