//! The removal of keys by expiry and by eviction, and the LRU/LFU data and key sampling that eviction uses.

pub(crate) mod access;
pub(crate) mod eviction;
pub(crate) mod expiry;
pub(crate) mod pinned;
pub(crate) mod sample;
