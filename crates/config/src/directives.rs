//! The directives by topic: their rows in the directive table, their types, and the checks between them.

pub(crate) mod allowed;
pub(crate) mod audit;
pub(crate) mod ciphers;
pub(crate) mod data_files;
pub(crate) mod encodings;
pub(crate) mod eviction;
pub(crate) mod feed;
pub(crate) mod hold_formats;
pub(crate) mod ignored;
pub(crate) mod listeners;
pub(crate) mod location;
pub(crate) mod module_defaults;
pub(crate) mod notifications;
pub(crate) mod observability;
pub(crate) mod percentiles;
pub(crate) mod ports;
pub(crate) mod proxy_only;
pub(crate) mod refused;
pub(crate) mod replication;
pub(crate) mod search;
pub(crate) mod sentinel;
pub(crate) mod shared;
pub(crate) mod tls;
