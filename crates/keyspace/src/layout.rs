//! How a database stores its keys in memory. A database consists of slot spans (sixteen slots each), a span of
//! partitions, and a partition of one record per key. The expiry index is here, too.

pub(crate) mod database;
pub(crate) mod expiry_index;
pub(crate) mod fetch;
pub(crate) mod large_values;
pub(crate) mod part;
pub(crate) mod record;
pub(crate) mod records;
pub(crate) mod span;
pub(crate) mod stored;
