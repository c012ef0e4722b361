//! The forms of a Bloom filter in RDB and in the header of BF.SCANDUMP.
//!
//! ```text
//! RDB      items | layers | flags | expansion
//!          for each layer:  capacity | error rate | hashes | bits per item | bits | log2 of bits | the bytes | items
//! header   items u64 | layers u32 | flags u32 | expansion u32
//!          for each layer:  bytes u64 | bits u64 | items u64 | error rate f64 | bits per item f64 | hashes u32 |
//!                           capacity u64 | log2 of bits u8
//! ```

use keyspace::{Field, ModuleData, ModuleType, ModuleValue};
use module_api::Fields;

use super::{BloomFilter, EXACT_SIZE, HASH_64, Layer, NON_SCALING, hash_count};
use crate::VALUE_BYTES_MAX;
use crate::dump::{put, take};
use crate::paged::Paged;

pub(crate) static TYPE: ModuleType = ModuleType::new("MBbloom--", 4, &[4], load);

/// More layers and hashes than the smallest error rate gives.
const LAYERS_MAX: u64 = 1100;
const HASHES_MAX: u64 = 1100;
/// Above any capacity that fits into [`VALUE_BYTES_MAX`], and so low that no sum overflows.
const ITEMS_MAX: u64 = 1 << 40;

const INVALID: &str = "a Bloom filter that is invalid or above 500 MiB";

/// A layer without its bits, as either form describes it. Nothing is checked yet.
struct Described {
    byte_count: u64,
    bit_count: u64,
    item_count: u64,
    error_rate: f64,
    bits_per_item: f64,
    hash_count: u64,
    capacity: u64,
    log2_bits: u64,
}

impl ModuleData for BloomFilter {
    fn module_type() -> &'static ModuleType {
        &TYPE
    }

    fn allocated_bytes(&self) -> usize {
        self.tables().map(|bits| size_of::<Layer>() + bits.allocated_bytes()).sum()
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let head = [self.item_count(), self.layers.len() as u64, self.flags.into(), self.expansion.into()];
        head.into_iter().map(Field::Integer).for_each(&mut *write);
        for layer in &self.layers {
            write(Field::Integer(layer.capacity));
            write(Field::Double(layer.error_rate));
            write(Field::Integer(layer.hash_count.into()));
            write(Field::Double(layer.bits_per_item));
            write(Field::Integer(layer.bits.len() as u64 * 8));
            write(Field::Integer(layer.log2_bits.into()));
            write(Field::Bytes(layer.bits.read(0, usize::MAX).into()));
            write(Field::Integer(layer.item_count));
        }
    }
}

fn load(_version: u16, fields: &[Field<'_>]) -> Result<ModuleValue, &'static str> {
    Fields::load(fields, INVALID, |fields| {
        let [item_count, layer_count, flags, expansion] = fields.integers()?;
        let (mut layers, mut tables) = (Vec::new(), Vec::new());
        for _ in 0..layer_count {
            let (capacity, error_rate) = (fields.integer()?, fields.double()?);
            let (hash_count, bits_per_item) = (fields.integer()?, fields.double()?);
            let ([bit_count, log2_bits], bits, item_count) = (fields.integers()?, fields.bytes()?, fields.integer()?);
            let byte_count = bits.len() as u64;
            tables.push(bits);
            layers.push(Described {
                byte_count,
                bit_count,
                item_count,
                error_rate,
                bits_per_item,
                hash_count,
                capacity,
                log2_bits,
            });
        }
        let mut filter = assemble(item_count, flags, expansion, &layers)?;
        filter.layers.iter_mut().zip(tables).for_each(|(layer, bits)| layer.bits = Paged::from_slice(bits));
        Some(filter)
    })
}

impl BloomFilter {
    pub(super) fn header(&self) -> Vec<u8> {
        let mut header = Vec::new();
        put::<8>(&mut header, self.item_count());
        for number in [self.layers.len() as u64, self.flags.into(), self.expansion.into()] {
            put::<4>(&mut header, number);
        }
        for layer in &self.layers {
            let (bytes, rates) = (layer.bits.len() as u64, [layer.error_rate, layer.bits_per_item].map(f64::to_bits));
            for number in [bytes, bytes * 8, layer.item_count, rates[0], rates[1]] {
                put::<8>(&mut header, number);
            }
            put::<4>(&mut header, layer.hash_count.into());
            put::<8>(&mut header, layer.capacity);
            header.push(layer.log2_bits);
        }
        header
    }

    /// A filter with the layers of a header, whose bits are all 0.
    pub(super) fn from_header(mut header: &[u8]) -> Option<Self> {
        let rest = &mut header;
        let (item_count, layer_count) = (take::<8>(rest)?, take::<4>(rest)?);
        let (flags, expansion) = (take::<4>(rest)?, take::<4>(rest)?);
        let read_layer = |_| {
            Some(Described {
                byte_count: take::<8>(rest)?,
                bit_count: take::<8>(rest)?,
                item_count: take::<8>(rest)?,
                error_rate: f64::from_bits(take::<8>(rest)?),
                bits_per_item: f64::from_bits(take::<8>(rest)?),
                hash_count: take::<4>(rest)?,
                capacity: take::<8>(rest)?,
                log2_bits: take::<1>(rest)?,
            })
        };
        let layers: Vec<_> = (0..layer_count.min(LAYERS_MAX + 1)).map(read_layer).collect::<Option<_>>()?;
        if header.is_empty() { assemble(item_count, flags, expansion, &layers) } else { None }
    }
}

/// Checks the description of a filter, and then allocates its layers.
fn assemble(item_count: u64, flags: u64, expansion: u64, layers: &[Described]) -> Option<BloomFilter> {
    let (flags, expansion) = (u32::try_from(flags).ok()?, u32::try_from(expansion).ok()?);
    let is_valid = flags & !(EXACT_SIZE | HASH_64 | NON_SCALING) == 0
        && (1..=LAYERS_MAX).contains(&(layers.len() as u64))
        && layers.iter().all(Described::is_valid)
        // Each further layer halves the error rate, so this order keeps their number below the limit.
        && layers.iter().zip(0..).all(|(layer, number)| layer.error_rate <= libm::ldexp(1.0, -number))
        && layers[0].error_rate < 1.0
        && layers.iter().map(|layer| layer.byte_count).sum::<u64>() <= VALUE_BYTES_MAX as u64
        && layers.iter().map(|layer| layer.item_count).sum::<u64>() == item_count;
    let allocate = |layer: &Described| Layer {
        bits: Paged::new(layer.byte_count as usize),
        capacity: layer.capacity,
        item_count: layer.item_count,
        error_rate: layer.error_rate,
        bits_per_item: layer.bits_per_item,
        hash_count: layer.hash_count as u16,
        log2_bits: layer.log2_bits as u8,
    };
    is_valid.then(|| BloomFilter { layers: layers.iter().map(allocate).collect(), flags, expansion })
}

impl Described {
    fn is_valid(&self) -> bool {
        (1..=VALUE_BYTES_MAX as u64).contains(&self.byte_count)
            && self.bit_count == self.byte_count * 8
            && self.log2_bits <= self.bit_count.ilog2().into()
            && self.error_rate > 0.0
            && (1..=HASHES_MAX).contains(&self.hash_count)
            && self.hash_count == hash_count(self.bits_per_item).into()
            && self.capacity.max(self.item_count) <= ITEMS_MAX
    }
}
