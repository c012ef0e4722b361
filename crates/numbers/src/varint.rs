//! LEB128: 7 bits of a number in each byte, the lowest first. The high bit says that another byte follows.

const MORE: u8 = 0x80;

/// How many bytes a number takes.
#[inline]
pub const fn len(number: u64) -> usize {
    (u64::BITS - (number | 1).leading_zeros()).div_ceil(7) as usize
}

/// Passes the bytes of a number to `put`.
#[inline]
pub fn encode(mut number: u64, mut put: impl FnMut(u8)) {
    while number >= u64::from(MORE) {
        put(number as u8 | MORE);
        number >>= 7;
    }
    put(number as u8);
}

/// Returns the number at the start of `bytes`, and how many bytes it takes. `None` if it has no end.
#[inline]
pub fn decode<'a>(bytes: impl IntoIterator<Item = &'a u8>) -> Option<(u64, usize)> {
    let mut number = 0;
    let mut count = 0;
    for &byte in bytes {
        number |= u64::from(byte & !MORE).checked_shl(7 * count)?;
        count += 1;
        if byte < MORE {
            return Some((number, count as usize));
        }
    }
    None
}

/// Takes a number off the start of `bytes`.
#[inline]
pub fn take(bytes: &mut &[u8]) -> Option<u64> {
    let (number, count) = decode(*bytes)?;
    *bytes = &bytes[count..];
    Some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_every_length_return() {
        for number in (0..64).flat_map(|bit| [(1 << bit) - 1, 1 << bit]).chain([u64::MAX]) {
            let mut bytes = Vec::new();
            encode(number, |byte| bytes.push(byte));
            assert_eq!(decode(&bytes), Some((number, len(number))));
            assert_eq!(decode(&bytes[..bytes.len() - 1]), None);
        }
        assert_eq!(decode(&[0xac, 0x02, 0xff]), Some((300, 2)));
        assert_eq!(decode([MORE; 10].iter().chain(&[1])), None);
    }
}
