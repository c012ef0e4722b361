//! DEBUG DIGEST: a fingerprint of the data alone. It equals the digest that Redis computes for the same data.
//!
//! Two operations add an item `x` to a digest `d`. Items whose order matters are *mixed*, and other items are *xored*:
//!
//! ```text
//! xor(d, x) = d ^ SHA-1(x)
//! mix(d, x) = SHA-1(xor(d, x))
//! ```
//!
//! - The digest of all data mixes the number of each database that has keys, and then xors the digest of each key.
//! - The digest of a key mixes its name, its type and its value. If the key has a TTL, `!!expire!!` is xored.
//! - A string is mixed, and so is each element of a list. Each member of a set is xored.
//! - For a stream, each id (as `ms.seq`), field and value is mixed.
//! - For a sorted set or a hash, the two halves of each pair are mixed into a digest of their own, which is xored.
//!
//! The digest exists for tests. Encodings, revisions and the exact expiry times do not affect it.

use keyspace::{Collection, StreamId, Value, ValueType, format_digits};
use sha1::{Digest as _, Sha1};

const BYTES: usize = 20;

/// A partial or complete fingerprint.
#[derive(Clone, Copy, Default)]
pub(super) struct Fingerprint([u8; BYTES]);

impl Fingerprint {
    fn xor(&mut self, bytes: &[u8]) {
        self.xor_pieces([bytes].into_iter());
    }

    fn xor_pieces<'a>(&mut self, pieces: impl Iterator<Item = &'a [u8]>) {
        let hash = pieces.fold(Sha1::new(), Sha1::chain_update).finalize();
        self.0.iter_mut().zip(hash).for_each(|(byte, other)| *byte ^= other);
    }

    fn mix(&mut self, bytes: &[u8]) {
        self.mix_pieces([bytes].into_iter());
    }

    fn mix_pieces<'a>(&mut self, pieces: impl Iterator<Item = &'a [u8]>) {
        self.xor_pieces(pieces);
        self.0 = Sha1::digest(self.0).into();
    }

    /// Mixes in the number of a database. Call this before adding the first key of that database.
    pub(super) fn begin_database(&mut self, database: usize) {
        let number = u32::try_from(database).expect("there are sixteen databases");
        self.mix(&number.to_be_bytes());
    }

    /// Adds a key.
    pub(super) fn key(&mut self, key: &[u8], value: &Value, expires: bool) {
        let mut of_key = Self::default();
        of_key.mix(key);
        of_key.value(value, expires);
        self.xor(&of_key.0);
    }

    /// Adds a value.
    pub(super) fn value(&mut self, value: &Value, expires: bool) {
        let value_type = match value {
            Value::String(..) => ValueType::String,
            Value::Collection(collection) => collection.value_type(),
        };
        self.mix(&type_number(value_type).to_be_bytes());
        match value {
            Value::String(bytes, _) => self.mix(bytes),
            Value::Collection(Collection::String(big)) => self.mix_pieces(big.pieces()),
            Value::Collection(Collection::List(list)) => list.elements().for_each(|element| self.mix(&element)),
            Value::Collection(Collection::Set(set)) => set.iter().for_each(|member| self.xor(&member)),
            Value::Collection(Collection::SortedSet(set)) => {
                set.by_position().for_each(|(member, score)| self.pair(member, format_digits(score).as_bytes()));
            }
            Value::Collection(Collection::Hash(hash)) => {
                hash.fields().for_each(|found| self.pair(found.field, found.value));
            }
            Value::Collection(Collection::Stream(stream)) => {
                for entry in stream.range(StreamId::MIN, StreamId::MAX) {
                    self.mix(format!("{}.{}", entry.id.ms, entry.id.seq).as_bytes());
                    for (field, value) in entry.fields() {
                        self.mix(&field);
                        self.mix(&value);
                    }
                }
            }
            // Redis leaves the content of most module values out, so its digest differs.
            Value::Collection(module @ Collection::Module(_)) => {
                let mut digest = keyspace::Digest::new();
                module.digest(&mut digest);
                self.mix(&digest.finish().to_be_bytes());
            }
        }
        if expires {
            self.xor(b"!!expire!!");
        }
    }

    fn pair(&mut self, first: &[u8], second: &[u8]) {
        let mut of_pair = Self::default();
        of_pair.mix(first);
        of_pair.mix(second);
        self.xor(&of_pair.0);
    }

    /// The fingerprint as hexadecimal digits.
    pub(super) fn digits(&self) -> String {
        self.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// The number that Redis uses for a value type.
fn type_number(value_type: ValueType) -> u32 {
    match value_type {
        ValueType::String => 0,
        ValueType::List => 1,
        ValueType::Set => 2,
        ValueType::SortedSet => 3,
        ValueType::Hash => 4,
        ValueType::Module => 5,
        ValueType::Stream => 6,
    }
}
