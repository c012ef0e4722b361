//! The CRC16 of a key, eight bytes at a time ("slicing by 8"). Every command needs it, and the library's loop waits for a
//! table lookup after each byte.

use std::sync::LazyLock;

use crc16::{State, XMODEM};

/// For each position in a word of eight bytes: the CRC of each byte there, among zeros. A CRC is the XOR of such parts.
static TABLES: LazyLock<[[u16; 256]; 8]> = LazyLock::new(|| {
    let crc = |at: usize, byte: usize| State::<XMODEM>::calculate(&((byte as u64) << (8 * at)).to_le_bytes());
    std::array::from_fn(|at| std::array::from_fn(|byte| crc(at, byte)))
});

pub(crate) fn of_hash_tag(key: &[u8]) -> u16 {
    let tables = &*TABLES;
    let (words, rest) = if has_brace(key) { crate::hash_tag(key) } else { key }.as_chunks();
    let crc = words.iter().fold(0, |crc: u16, word| {
        let bytes = (u64::from_le_bytes(*word) ^ u64::from(crc.swap_bytes())).to_le_bytes();
        tables.iter().zip(bytes).fold(0, |crc, (table, byte)| crc ^ table[usize::from(byte)])
    });
    rest.iter().fold(crc, |crc, byte| crc << 8 ^ tables[7][usize::from(crc.to_be_bytes()[0] ^ byte)])
}

fn has_brace(key: &[u8]) -> bool {
    let (words, rest) = key.as_chunks::<8>();
    // Without an early exit the compiler vectorizes the comparison.
    let has = |bytes: &[u8]| bytes.iter().fold(false, |found, byte| found | (*byte == b'{'));
    words.iter().any(|word| has(word)) || has(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_equals_the_crc_of_the_library() {
        for (length, byte) in (1..40).flat_map(|length| (0..=255).map(move |byte| (length, byte))) {
            for at in 0..length {
                let mut key = b"user:1000}:followers:\xff\x80:2024-01-01}:abcde"[..length].to_vec();
                key[at] = byte;
                assert_eq!(of_hash_tag(&key), State::<XMODEM>::calculate(crate::hash_tag(&key)), "{key:?}");
            }
        }
    }
}
