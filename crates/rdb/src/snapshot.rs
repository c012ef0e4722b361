//! The snapshot format: a keyspace as a stream of bytes, written and read in chunks of any size.
//!
//! ```text
//! stream:     head | key key ... | end
//! head:       "CairnSnp" | format u32 | settings | clock ms | revision | expires actively u8 | owner | forgotten
//!             | count | deletion ...
//! settings:   hash key u64 u64 | limits of hash, set, sorted set | most integers | list size i64
//!             | limits of streams | longest sparse HyperLogLog
//! owner:      the caller's section: a string that this crate does not interpret. A newer format says that the section
//!             has data which older binaries do not know
//! forgotten:  the revision of the newest deletion that is no longer listed
//! deletion:   revision | 0 | database u8 | slot | hash u64      or      revision | 1 | database u8
//! key:        1 | database u8, plus 16 for an importing key (format >= 5) | flags u8 | revision
//!             | expiry ms, if flagged | name | type and value as in RDB
//! flags:      1 has an expiry   2 is a `raw` string   4 is a `listpack`   8 is an `intset`
//! end:        0 | keys | digest u64 of all bytes before it
//! ```
//!
//! In the layout above, numbers without a width are encoded as RDB lengths, and names as RDB strings. Numbers with a
//! width are little-endian. Keys are in the order of the keyspace, by (database, slot, hash, key), and the elements of
//! a value in the value's own order. So replicas that have applied the same entries write the same bytes. The digest
//! detects damage and missing data, but does not protect against forgery.

mod reader;
#[cfg(test)]
mod tests;
mod writer;

pub use reader::{Restored, SnapshotReader};
pub use writer::SnapshotWriter;

/// The newest snapshot format that can be read.
pub const FORMAT: u32 = 9;
/// The oldest snapshot format. Formats differ in what the caller's section of the snapshot may contain, and in whether
/// importing keys are allowed. So the caller chooses the format.
pub const FIRST_FORMAT: u32 = 3;

const MAGIC: &[u8; 8] = b"CairnSnp";

const KEY: u8 = 1;
const END: u8 = 0;

const DELETED_KEY: u8 = 0;
const DELETED_DATABASE: u8 = 1;

const HAS_EXPIRY: u8 = 1;
const IS_RAW: u8 = 2;
const IS_PACKED: u8 = 4;
const IS_OF_INTEGERS: u8 = 8;
