//! Copies of a keyspace at one moment, and the differences between two of them.

pub(crate) mod copy_to_read;
pub(crate) mod differences;
pub(crate) mod frozen;
pub(crate) mod private_copy;
