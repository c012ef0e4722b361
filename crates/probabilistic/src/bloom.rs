//! A scalable Bloom filter (Almeida et al., 2007): a list of plain Bloom filters, its *layers*.
//!
//! Items go into the last layer. When that layer has reached its capacity, a larger one with half the error rate
//! follows. So the error rates add up to less than twice that of the first layer.

pub(crate) mod commands;
mod format;

use keyspace::murmur64;

pub(crate) use self::format::TYPE;
use crate::VALUE_BYTES_MAX;
use crate::murmur::murmur32;
use crate::paged::Paged;

/// The flags of a filter, as RDB has them. Every new filter has the first two.
const EXACT_SIZE: u32 = 1;
const HASH_64: u32 = 4;
const NON_SCALING: u32 = 8;

/// ln 2 and its square, with the digits from which Redis computes sizes.
#[expect(clippy::approx_constant, reason = "more digits could give other sizes than Redis has")]
const LN_2: f64 = 0.693_147_180_559_945;
const LN_2_SQUARED: f64 = 0.480_453_013_918_201;

#[derive(Clone)]
pub(crate) struct BloomFilter {
    /// Never empty. The error rate underflows after about a thousand layers.
    layers: Vec<Layer>,
    flags: u32,
    /// The ratio of the capacities of two consecutive layers.
    expansion: u32,
}

#[derive(Clone)]
struct Layer {
    bits: Paged<u8>,
    capacity: u64,
    item_count: u64,
    error_rate: f64,
    bits_per_item: f64,
    hash_count: u16,
    /// The logarithm of the number of bits, in a filter without [`EXACT_SIZE`]. Otherwise 0.
    log2_bits: u8,
}

/// Why a filter cannot take an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The filter does not scale, and has reached its capacity.
    Full,
    /// The next layer would have an error rate or a capacity of 0.
    Exhausted,
    /// The filter would exceed [`VALUE_BYTES_MAX`].
    TooLarge,
}

/// Two hashes, from which the positions of an item's bits derive (Kirsch and Mitzenmacher, 2006).
#[derive(Clone, Copy)]
struct Hashes(u64, u64);

impl BloomFilter {
    pub(crate) fn new(capacity: u64, error_rate: f64, expansion: u32, scales: bool) -> Result<Self, Refusal> {
        let flags = EXACT_SIZE | HASH_64 | if scales { 0 } else { NON_SCALING };
        let error_rate = if scales { error_rate / 2.0 } else { error_rate };
        Ok(Self { layers: vec![Layer::new(capacity, error_rate, flags, VALUE_BYTES_MAX)?], flags, expansion })
    }

    pub(crate) fn contains(&self, item: &[u8]) -> bool {
        let hashes = self.hash(item);
        self.layers.iter().rev().any(|layer| layer.positions(hashes).all(|bit| layer.is_set(bit)))
    }

    /// Adds an item that the filter does not contain.
    pub(crate) fn insert(&mut self, item: &[u8]) -> Result<(), Refusal> {
        if let Some(layer) = self.next_layer()? {
            self.layers.reserve_exact(1);
            self.layers.push(layer);
        }
        let hashes = self.hash(item);
        let layer = self.layers.last_mut().expect("a filter has a layer");
        for bit in layer.positions(hashes) {
            if !layer.is_set(bit) {
                layer.bits[bit / 8] |= 1 << (bit % 8);
            }
        }
        layer.item_count += 1;
        Ok(())
    }

    /// How many items fit before the filter needs another layer.
    pub(crate) fn room(&self) -> u64 {
        self.last().capacity.saturating_sub(self.last().item_count)
    }

    pub(crate) fn item_count(&self) -> u64 {
        self.layers.iter().map(|layer| layer.item_count).sum()
    }

    /// About how many layers the filter has with this many new items. Layers of growing sizes are too few to count.
    fn layer_count_after(&self, item_count: u64) -> u64 {
        let is_linear = self.scales() && self.expansion == 1;
        self.layers.len() as u64 + if is_linear { item_count / self.last().capacity.max(1) } else { 0 }
    }

    fn scales(&self) -> bool {
        self.flags & NON_SCALING == 0
    }

    fn tables(&self) -> impl Iterator<Item = &Paged<u8>> {
        self.layers.iter().map(|layer| &layer.bits)
    }

    fn table_bytes(&self) -> usize {
        self.tables().map(Paged::len).sum()
    }

    fn last(&self) -> &Layer {
        self.layers.last().expect("a filter has a layer")
    }

    /// The layer that the next item needs; `None` if the last layer has room.
    fn next_layer(&self) -> Result<Option<Layer>, Refusal> {
        if self.room() > 0 {
            return Ok(None);
        }
        if !self.scales() {
            return Err(Refusal::Full);
        }
        let capacity = self.last().capacity.saturating_mul(self.expansion.into());
        Layer::new(capacity, self.last().error_rate / 2.0, self.flags, VALUE_BYTES_MAX - self.table_bytes()).map(Some)
    }

    fn hash(&self, item: &[u8]) -> Hashes {
        if self.flags & HASH_64 == 0 {
            let first = murmur32(item, 0x9747_b28c);
            return Hashes(first.into(), murmur32(item, first).into());
        }
        let first = murmur64(item, 0xc6a4_a793_5bd1_e995);
        Hashes(first, murmur64(item, first))
    }
}

impl Layer {
    fn new(mut capacity: u64, error_rate: f64, flags: u32, bytes_max: usize) -> Result<Self, Refusal> {
        if capacity == 0 || error_rate == 0.0 {
            return Err(Refusal::Exhausted);
        }
        let bits_per_item = -libm::log(error_rate) / LN_2_SQUARED;
        let (mut bit_count, mut log2_bits) = ((capacity as f64 * bits_per_item).max(1.0), 0);
        if flags & EXACT_SIZE == 0 {
            // Early versions of RedisBloom round up to a power of two, and use the spare bits for more items.
            log2_bits = libm::ilogb(bit_count).min(62) as u8 + 1;
            let rounded = (1u64 << log2_bits) as f64;
            capacity = capacity.saturating_add(((rounded - bit_count).trunc() / bits_per_item) as u64);
            bit_count = rounded;
        }
        let words = (bit_count as usize).div_ceil(64);
        if words > bytes_max / 8 {
            return Err(Refusal::TooLarge);
        }
        let (bits, hash_count) = (Paged::new(words * 8), hash_count(bits_per_item));
        Ok(Self { bits, capacity, item_count: 0, error_rate, bits_per_item, hash_count, log2_bits })
    }

    fn positions(&self, Hashes(first, step): Hashes) -> impl Iterator<Item = usize> + use<> {
        let modulus = if self.log2_bits > 0 { 1 << self.log2_bits } else { self.bits.len() as u64 * 8 };
        (0..u64::from(self.hash_count)).map(move |at| (first.wrapping_add(step.wrapping_mul(at)) % modulus) as usize)
    }

    fn is_set(&self, bit: usize) -> bool {
        self.bits[bit / 8] >> (bit % 8) & 1 == 1
    }
}

fn hash_count(bits_per_item: f64) -> u16 {
    (LN_2 * bits_per_item).ceil() as u16
}
