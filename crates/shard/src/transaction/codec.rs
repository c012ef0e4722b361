//! The encoding of the fields of transactions, in entries, snapshots and messages. Integers are little-endian. A byte
//! string or a list begins with its length as a u32.

use bytes::{Buf, BufMut, Bytes};
use keyspace::WatchMark;

use super::TransactionId;
use crate::exactly_once::RequestId;
use crate::precondition::Precondition;

/// A value that has an encoding.
pub trait Field: Sized {
    /// Appends the value.
    fn put(&self, out: &mut Vec<u8>);
    /// Takes the value from the front of `rest`; `None` if it is malformed.
    fn take_from(rest: &mut Bytes) -> Option<Self>;

    /// Encodes the value.
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.put(&mut out);
        out
    }

    /// Decodes a value that fills `bytes`; `None` if it is malformed.
    fn decode(mut bytes: Bytes) -> Option<Self> {
        Self::take_from(&mut bytes).filter(|_| bytes.is_empty())
    }
}

/// Takes the next field, whose type the caller infers.
pub fn take_field<T: Field>(rest: &mut Bytes) -> Option<T> {
    T::take_from(rest)
}

fn put_length(length: usize, out: &mut Vec<u8>) {
    out.put_u32_le(u32::try_from(length).expect("a transaction is far below 4 GiB"));
}

impl Field for u8 {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self);
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        rest.try_get_u8().ok()
    }
}

impl Field for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        u8::take_from(rest).filter(|byte| *byte <= 1).map(|byte| byte == 1)
    }
}

impl Field for u64 {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64_le(*self);
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        rest.try_get_u64_le().ok()
    }
}

impl Field for u128 {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u128_le(*self);
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        rest.try_get_u128_le().ok()
    }
}

impl Field for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        put_length(self.len(), out);
        out.extend_from_slice(self);
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        let length = usize::try_from(rest.try_get_u32_le().ok()?).ok()?;
        (length <= rest.len()).then(|| rest.split_to(length))
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_length(self.len(), out);
        self.iter().for_each(|element| element.put(out));
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        (0..rest.try_get_u32_le().ok()?).map(|_| T::take_from(rest)).collect()
    }
}

impl<T: Field> Field for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        self.iter().for_each(|value| value.put(out));
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        if bool::take_from(rest)? { T::take_from(rest).map(Some) } else { Some(None) }
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        Some((A::take_from(rest)?, B::take_from(rest)?))
    }
}

impl Field for TransactionId {
    fn put(&self, out: &mut Vec<u8>) {
        self.deciding_shard.put(out);
        out.extend_from_slice(&self.request.to_bytes());
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        let (deciding_shard, mut request) = (u128::take_from(rest)?, [0; RequestId::BYTES]);
        rest.try_copy_to_slice(&mut request).ok()?;
        Some(Self { deciding_shard, request: RequestId::from_bytes(request) })
    }
}

impl Field for Precondition {
    fn put(&self, out: &mut Vec<u8>) {
        self.database.put(out);
        (self.mark.present, self.mark.revision).put(out);
        put_length(self.key.len(), out);
        out.extend_from_slice(&self.key);
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        let (database, (present, revision)) = (take_database(rest)?, take_field(rest)?);
        Some(Self { database, mark: WatchMark { present, revision }, key: Bytes::take_from(rest)?.to_vec() })
    }
}

/// Takes the number of a database that exists.
pub fn take_database(rest: &mut Bytes) -> Option<u8> {
    u8::take_from(rest).filter(|database| usize::from(*database) < keyspace::DATABASE_COUNT)
}
