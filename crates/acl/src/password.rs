//! Passwords. Only their SHA-256 hashes are stored.

use sha2::{Digest, Sha256};

use crate::error::Fault;

/// The SHA-256 of a password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PasswordHash([u8; 32]);

impl PasswordHash {
    /// Hashes a password.
    pub fn of(password: &[u8]) -> Self {
        Self(Sha256::digest(password).into())
    }

    /// Reads 64 lower-case hexadecimal digits.
    pub(crate) fn parse(digits: &[u8]) -> Result<Self, Fault> {
        let value = |digit: u8| match digit {
            b'0'..=b'9' => Ok(digit - b'0'),
            b'a'..=b'f' => Ok(digit - b'a' + 10),
            _ => Err(Fault::MalformedHash),
        };
        let mut hash = [0; 32];
        let (pairs, rest) = digits.as_chunks::<2>();
        if pairs.len() != hash.len() || !rest.is_empty() {
            return Err(Fault::MalformedHash);
        }
        for (byte, [high, low]) in hash.iter_mut().zip(pairs) {
            *byte = value(*high)? << 4 | value(*low)?;
        }
        Ok(Self(hash))
    }

    /// Compares two hashes in constant time.
    pub(crate) fn is(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).fold(0, |different, (a, b)| different | (a ^ b)) == 0
    }

    /// Formats the hash as the hexadecimal digits that [`PasswordHash::parse`] reads.
    pub(crate) fn digits(&self) -> String {
        hexadecimal(&self.0)
    }
}

/// Encodes bytes as lower-case hexadecimal digits.
pub(crate) fn hexadecimal(bytes: &[u8]) -> String {
    let digit = |value: u8| char::from(b"0123456789abcdef"[usize::from(value)]);
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}

/// The SHA-256 of a text in hexadecimal digits, to recognize a text that has passwords without storing it.
pub fn fingerprint(text: &[u8]) -> String {
    PasswordHash::of(text).digits()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_is_written_as_it_is_read() {
        let hash = PasswordHash::of(b"p");
        assert_eq!(hash.digits(), "148de9c5a7a44d19e56cd9ae1a554bf67847afb0c58f6e12fa29ac7ddfca9940");
        let again = PasswordHash::parse(hash.digits().as_bytes()).map(|again| again.is(&hash));
        assert_eq!(again, Ok(true));
        assert!(!hash.is(&PasswordHash::of(b"q")));
        for wrong in ["", &hash.digits()[1..], &hash.digits().to_uppercase(), &format!("{}00", hash.digits())] {
            assert_eq!(PasswordHash::parse(wrong.as_bytes()).err(), Some(Fault::MalformedHash), "{wrong}");
        }
    }
}
