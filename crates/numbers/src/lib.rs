//! Varints and seeded random numbers. Stored data and the replay of logs depend on their exact results.

pub mod splitmix;
pub mod varint;
