//! The generator of `math.random`. It is the same as in Redis, so that scripts give the same results.
//!
//! Redis uses the generator of `lrand48` on every platform. It has 48 bits of state, and each number is made from the
//! upper 31.

use numbers::splitmix::mix;

/// A sequence of random numbers. The same seed gives the same sequence.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Random(u64);

const MULTIPLIER: u64 = 0x5_DEEC_E66D;
const INCREMENT: u64 = 0xB;
const STATE_BITS: u64 = (1 << 48) - 1;

impl Random {
    /// Creates the generator with this seed. Every script of dialect V1 begins with the seed 0.
    pub(crate) const fn new(seed: i32) -> Self {
        Self(((seed.cast_unsigned() as u64) << 16) | 0x330E)
    }

    /// Creates the generator for [`Run::seed`](crate::Run::seed). Seeds that differ in any bit give unrelated
    /// sequences.
    pub(crate) const fn of_run(seed: u64) -> Self {
        Self(mix(seed) & STATE_BITS)
    }

    /// The next number, from 0 up to but not including 1.
    pub(crate) fn next(&mut self) -> f64 {
        self.0 = (self.0.wrapping_mul(MULTIPLIER).wrapping_add(INCREMENT)) & STATE_BITS;
        let number = self.0 >> 17;
        (number % u64::from(i32::MAX.unsigned_abs())) as f64 / f64::from(i32::MAX)
    }
}

/// Computes the deterministic fake address that `tostring` shows for an object. `serial` numbers the objects within one
/// script execution.
pub(crate) const fn address(seed: u64, serial: u32) -> u64 {
    (0x4000_0000_0000 | (mix(!seed) >> 23 << 4)) + serial as u64 * 64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sequence_is_that_of_valkey() {
        let mut random = Random::new(42);
        assert!((random.next() - 0.744_525_000_334_03).abs() < 1e-13);
        assert!((random.next() - 0.342_701_478_555_19).abs() < 1e-13);
        let mut random = Random::new(-1);
        assert!((random.next() - 0.300_025_727_273_91).abs() < 1e-13);
    }
}
