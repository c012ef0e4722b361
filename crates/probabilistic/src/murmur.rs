//! The 32-bit MurmurHash2 by Austin Appleby, of little-endian words. The 64-bit variant is [`keyspace::murmur64`].

const FACTOR: u32 = 0x5bd1_e995;

pub(crate) fn murmur32(bytes: &[u8], seed: u32) -> u32 {
    let (words, rest) = bytes.as_chunks::<4>();
    let mut hash = seed ^ u32::try_from(bytes.len()).expect("an argument is below 4 GiB");
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (word ^ word >> 24).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        let mut last = [0; 4];
        last[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u32::from_le_bytes(last)).wrapping_mul(FACTOR);
    }
    hash = (hash ^ hash >> 13).wrapping_mul(FACTOR);
    hash ^ hash >> 15
}

/// For each row of a sketch, the index of an item's cell in the table. The number of the row is the seed.
pub(crate) fn cells(item: &[u8], width: u32, depth: u32) -> impl Iterator<Item = usize> {
    (0..depth).map(move |row| row as usize * width as usize + (murmur32(item, row) % width) as usize)
}
