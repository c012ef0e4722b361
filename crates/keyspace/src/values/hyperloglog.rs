//! HyperLogLog: estimates the number of distinct elements with 16384 registers of six bits, in Redis's byte format.
//!
//! ```text
//! string:    "HYLL" | encoding u8 | 0 0 0 | count u64, little-endian | registers
//! encoding:  0 dense, 1 sparse
//! count:     the estimate when it was last written; the highest bit is set if registers have changed since
//! ```
//!
//! 14 bits of an element's hash select a register. The register is raised to the position of the lowest set bit among
//! the other bits, if it is lower. The estimate is Ertl's (arXiv:1702.01284). A sketch begins sparse and becomes dense
//! when it grows; it never goes back.
//!
//! A sketch is a string like any other: clients move it between servers with GET and SET. So the bytes of a key are
//! checked before they are used, and invalid ones are an error. Counting only reads; a caller that may write stores the
//! estimate afterwards ([`HyperLogLog::cache_count`]).

mod dense;
mod estimate;
mod sparse;

use std::borrow::Cow;

use crate::context::Context;
use crate::error::DataError;
use crate::keyspace::Keyspace;
use crate::settings::Settings;
use crate::values::strings::StringRef;

const REGISTER_BITS: u32 = 6;
const INDEX_BITS: u32 = 14;
const REGISTER_COUNT: usize = 1 << INDEX_BITS;
/// The greatest register value: one more than the number of hash bits that do not select the register.
const COUNT_MAX: u8 = 64 - 14 + 1;

const MAGIC: &[u8; 4] = b"HYLL";
const ENCODING_AT: usize = 4;
const ESTIMATE_AT: usize = 8;
const HEADER_BYTES: usize = 16;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const IS_STALE: u64 = 1 << 63;

/// A HyperLogLog sketch in Redis's byte format: borrowed from the keyspace, or owned if it is new or changed.
#[derive(Clone)]
pub struct HyperLogLog<'a>(Cow<'a, [u8]>);

/// The registers of a HyperLogLog, unpacked to one byte each. Sketches are merged in this form.
pub struct Registers(Box<[u8; REGISTER_COUNT]>);

impl Default for Registers {
    fn default() -> Self {
        Self(Box::new([0; REGISTER_COUNT]))
    }
}

impl Registers {
    /// The estimate of how many elements were added.
    pub fn count(&self) -> u64 {
        let mut histogram = [0; 64];
        self.0.iter().for_each(|count| histogram[usize::from(*count)] += 1);
        estimate::estimate(&histogram)
    }

    fn raise(&mut self, index: usize, count: u8) {
        self.0[index] = self.0[index].max(count);
    }
}

impl<'a> HyperLogLog<'a> {
    /// An empty sketch.
    pub fn empty() -> Self {
        let mut bytes = vec![0; HEADER_BYTES];
        bytes[..MAGIC.len()].copy_from_slice(MAGIC);
        bytes[ENCODING_AT] = SPARSE;
        sparse::push_zeros(&mut bytes, REGISTER_COUNT);
        Self(Cow::Owned(bytes))
    }

    /// Interprets a string as a HyperLogLog. Checks only the header, and returns `NotHyperLogLog` if the header is
    /// invalid.
    pub fn of(string: StringRef<'a>) -> Result<Self, DataError> {
        // Look at the start first, because a large string would be copied.
        if !string.pieces().flatten().take(MAGIC.len()).eq(MAGIC) {
            return Err(DataError::NotHyperLogLog);
        }
        let bytes = string.to_bytes();
        let is_sound = bytes.len() >= HEADER_BYTES
            && match bytes[ENCODING_AT] {
                DENSE => bytes.len() == HEADER_BYTES + dense::BYTES,
                encoding => encoding == SPARSE,
            };
        if is_sound { Ok(Self(bytes)) } else { Err(DataError::NotHyperLogLog) }
    }

    /// The same sketch, with a copy of its bytes.
    pub fn into_owned(self) -> HyperLogLog<'static> {
        HyperLogLog(Cow::Owned(self.0.into_owned()))
    }

    /// Its bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Whether the sketch has the dense encoding.
    pub fn is_dense(&self) -> bool {
        self.0[ENCODING_AT] == DENSE
    }

    /// Adds an element; returns whether that changed a register.
    pub fn add(&mut self, element: &[u8], settings: &Settings) -> Result<bool, DataError> {
        let (index, count) = register_of(element);
        self.raise(index, count, settings)
    }

    /// Sets a register to `count` if its value is lower. Returns whether the register changed.
    fn raise(&mut self, index: usize, count: u8, settings: &Settings) -> Result<bool, DataError> {
        if !self.is_dense() {
            let bytes_max = settings.hyperloglog_sparse_bytes_max;
            let steps = sparse::find(&self.0, index)?;
            match sparse::raise(&self.0, &steps, index, count, bytes_max) {
                sparse::RaiseOutcome::Already => return Ok(false),
                sparse::RaiseOutcome::TooBig => self.make_dense()?,
                sparse::RaiseOutcome::Into(replacement) => {
                    sparse::replace(self.0.to_mut(), &steps, &replacement);
                    return Ok(true);
                }
            }
        }
        let is_lower = dense::register(self.registers(), index) < count;
        if is_lower {
            dense::set_register(&mut self.0.to_mut()[HEADER_BYTES..], index, count);
        }
        Ok(is_lower)
    }

    /// Converts the sketch to the dense encoding, if it is sparse.
    pub fn make_dense(&mut self) -> Result<(), DataError> {
        if self.is_dense() {
            return Ok(());
        }
        let mut bytes = self.0[..HEADER_BYTES].to_vec();
        bytes[ENCODING_AT] = DENSE;
        bytes.resize(HEADER_BYTES + dense::BYTES, 0);
        for (index, count) in sparse::registers(self.registers())? {
            dense::set_register(&mut bytes[HEADER_BYTES..], index, count);
        }
        self.0 = Cow::Owned(bytes);
        Ok(())
    }

    /// Merges the sketch into these registers: each keeps the higher of the two values.
    pub fn merge_into(&self, registers: &mut Registers) -> Result<(), DataError> {
        if self.is_dense() {
            for index in 0..REGISTER_COUNT {
                registers.raise(index, dense::register(self.registers(), index));
            }
        } else {
            sparse::registers(self.registers())?.iter().for_each(|&(index, count)| registers.raise(index, count));
        }
        Ok(())
    }

    /// Merges these registers into the sketch: each keeps the higher of the two values.
    pub fn merge(&mut self, registers: &Registers, settings: &Settings) -> Result<(), DataError> {
        for (index, &count) in registers.0.iter().enumerate().filter(|(_, count)| **count > 0) {
            self.raise(index, count, settings)?;
        }
        Ok(())
    }

    /// Marks the estimate in the header as outdated.
    pub fn invalidate(&mut self) {
        let last = &mut self.0.to_mut()[HEADER_BYTES - 1];
        *last |= IS_STALE.to_le_bytes()[7];
    }

    /// The estimate in the header, unless it is outdated.
    pub fn cached_count(&self) -> Option<u64> {
        let written = self.0[ESTIMATE_AT..HEADER_BYTES].try_into().expect("the header is there");
        Some(u64::from_le_bytes(written)).filter(|written| written & IS_STALE == 0)
    }

    /// Caches the cardinality estimate `count` in the header.
    pub fn cache_count(&mut self, count: u64) {
        self.0.to_mut()[ESTIMATE_AT..HEADER_BYTES].copy_from_slice(&count.to_le_bytes());
    }

    /// The estimate of how many elements were added: the one in the header, or a new one if that is outdated.
    pub fn count(&self) -> Result<u64, DataError> {
        if let Some(count) = self.cached_count() {
            return Ok(count);
        }
        let mut registers = Registers::default();
        self.merge_into(&mut registers)?;
        Ok(registers.count())
    }

    /// All registers, in order.
    pub fn counts(&self) -> Result<impl Iterator<Item = u8>, DataError> {
        let mut registers = Registers::default();
        self.merge_into(&mut registers)?;
        Ok(registers.0.into_iter())
    }

    /// Formats the run-length opcodes of a sparse sketch as PFDEBUG DECODE shows them. `None`: the sketch is dense.
    pub fn runs_text(&self) -> Result<Option<String>, DataError> {
        if self.is_dense() { Ok(None) } else { sparse::to_text(self.registers()).map(Some) }
    }

    fn registers(&self) -> &[u8] {
        &self.0[HEADER_BYTES..]
    }
}

impl Keyspace {
    /// The sketch at a key. `None`: no such key.
    pub fn hyperloglog(&self, context: &Context, key: &[u8]) -> Result<Option<HyperLogLog<'_>>, DataError> {
        self.string(context, key)?.map(HyperLogLog::of).transpose()
    }

    /// Stores a sketch at a key. Keeps the key's TTL.
    pub fn put_hyperloglog(&mut self, context: &Context, key: &[u8], sketch: &HyperLogLog<'static>) {
        let location = self.locate_for_put(context, key);
        let expires_at_ms = self.find(location, key).and_then(|found| found.record.expires_at_ms);
        self.put_string_at(location, key, sketch.as_bytes(), true, expires_at_ms);
    }
}

/// Hashes an element. Returns the index of its register, and the value to which that register is raised.
fn register_of(element: &[u8]) -> (usize, u8) {
    let hash = murmur(element);
    let index = usize::from((hash & (REGISTER_COUNT as u64 - 1)).to_le_bytes()[0])
        | usize::from(((hash & (REGISTER_COUNT as u64 - 1)) >> 8).to_le_bytes()[0]) << 8;
    let rest = hash >> INDEX_BITS | 1 << (64 - INDEX_BITS);
    let count = u8::try_from(rest.trailing_zeros() + 1).expect("at most 51");
    debug_assert!(count <= COUNT_MAX);
    (index, count)
}

/// Hashes an element with Redis's seed.
fn murmur(bytes: &[u8]) -> u64 {
    crate::murmur::murmur64(bytes, 0xadc8_3b19)
}

#[cfg(test)]
mod tests;
