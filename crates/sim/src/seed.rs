//! Derives all random numbers of a simulation run from one seed. Each component (a host, a client, the network) has its
//! own sequence.

use numbers::splitmix::mix;

/// The seed of a simulation run, or of one of its components.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Seed(u64);

impl Seed {
    pub(crate) fn new(seed: u64) -> Self {
        Self(mix(seed))
    }

    /// Derives an independent random value from this seed, a purpose and a number. So one purpose can draw more numbers
    /// without changing those of another.
    pub(crate) fn of(self, purpose: &str, number: u64) -> u64 {
        purpose.bytes().fold(mix(self.0 ^ number), |sum, byte| mix(sum ^ u64::from(byte)))
    }

    /// Derives the seed of one component of the simulation, such as a host.
    pub(crate) fn part(self, purpose: &str, number: usize) -> Self {
        Self(self.of(purpose, number as u64))
    }
}
