//! The type bytes of RDB values.

/// A string.
pub(crate) const STRING: u8 = 0;
/// A list: each element is a string.
pub(crate) const LIST: u8 = 1;
/// A set: each member is a string.
pub(crate) const SET: u8 = 2;
/// A sorted set: each member is a string, with its score as decimal digits.
pub(crate) const SORTED_SET_OLD: u8 = 3;
/// A hash: each field and each value is a string.
pub(crate) const HASH: u8 = 4;
/// A sorted set: each member is a string, with its score in binary.
pub(crate) const SORTED_SET: u8 = 5;
/// A value of a module's type. It consists of tagged fields, so it can be skipped without the module.
pub(crate) const MODULE: u8 = 7;
/// A hash in one zipmap.
pub(crate) const HASH_ZIPMAP: u8 = 9;
/// A list in one ziplist.
pub(crate) const LIST_ZIPLIST: u8 = 10;
/// A set of integers in one intset.
pub(crate) const SET_INTEGERS: u8 = 11;
/// A sorted set in one ziplist.
pub(crate) const SORTED_SET_ZIPLIST: u8 = 12;
/// A hash in one ziplist.
pub(crate) const HASH_ZIPLIST: u8 = 13;
/// A quicklist: a list whose nodes are ziplists.
pub(crate) const LIST_ZIPLISTS: u8 = 14;
/// A hash in one listpack.
pub(crate) const HASH_PACKED: u8 = 16;
/// A sorted set in one listpack.
pub(crate) const SORTED_SET_PACKED: u8 = 17;
/// Valkey's hash with field TTLs: each field and value is a string, with a signed expiry time in ms since 1970, or -1
/// for none. Release candidates of Redis 7.4 used the same number for another format: each expiry time is an RDB length
/// before its field and value, or 0 for none.
pub(crate) const HASH_EXPIRING: u8 = 22;
/// Fields, values and expiry times (0 for none) in one listpack, from release candidates of Redis 7.4.
pub(crate) const HASH_PACKED_EXPIRING_CANDIDATE: u8 = 23;
/// Redis 7.4's hash with field TTLs: the earliest expiry time, then fields and values. Each pair follows its own expiry
/// time, which is stored as 1 plus the offset from the earliest.
pub(crate) const HASH_EXPIRING_FROM: u8 = 24;
/// Redis 7.4's listpack hash with field TTLs: the earliest expiry time, then a listpack as in type 23.
pub(crate) const HASH_PACKED_EXPIRING: u8 = 25;
/// A quicklist: a list whose nodes are each a single element or a listpack of elements.
pub(crate) const LIST_PIECES: u8 = 18;
/// A set in one listpack.
pub(crate) const SET_PACKED: u8 = 20;

/// A stream, as Redis 5 writes it.
pub(crate) const STREAM_5: u8 = 15;
/// A stream, as Redis 7.0 writes it.
pub(crate) const STREAM_7: u8 = 19;
/// A stream, as Redis 7.2 writes it.
pub(crate) const STREAM: u8 = 21;
/// A stream, as Redis 8.6 writes it: with the idempotent ids of its producers.
pub(crate) const STREAM_8_6: u8 = 26;
/// A stream, as Redis 8.8 writes it: also with the entries that XNACK has released.
pub(crate) const STREAM_8_8: u8 = 27;
/// An array of Redis 8.8.
pub(crate) const ARRAY: u8 = 28;

/// A stream with all state that Cairn stores. Used only in snapshots, because Redis and Valkey do not know this type.
pub(crate) const STREAM_WHOLE: u8 = 200;

/// The stored expiry time of a field without a TTL.
pub(crate) const NO_EXPIRY: i64 = -1;

/// Marks a quicklist node that is a single element.
pub(crate) const PIECE_PLAIN: u64 = 1;
/// Marks a quicklist node that is a listpack.
pub(crate) const PIECE_PACKED: u64 = 2;
