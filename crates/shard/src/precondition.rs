//! The state of a key that a transaction has watched or read.

use keyspace::WatchMark;

/// A condition of a transaction: the key has not changed since it was watched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Precondition {
    /// The database of the key.
    pub database: u8,
    /// The key.
    pub key: Vec<u8>,
    /// The state of the key when it was watched.
    pub mark: WatchMark,
}
