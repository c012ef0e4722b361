//! Tests of Cairn from outside: real processes and sockets, with clients of other projects and compared with their
//! servers.
//!
//! All modules are in one binary. They know nothing of the server's internals. The expected results are written in the
//! modules, or come from a real valkey-server.
//!
//! No test sleeps for a time that is hopefully long enough: each waits for a condition, with a timeout. The processes
//! of a test are killed when it ends, and their logs are shown if it fails.

#![expect(clippy::disallowed_methods, reason = "real processes need real clocks, threads and channels")]

mod harness;

mod admin;
mod audit;
mod backup;
mod backups;
mod blocking;
mod caching;
mod clients;
mod cluster;
mod compare;
mod config_files;
mod containers;
mod copies;
mod deploy;
mod durability;
mod eviction;
mod feed;
mod field_ttls;
mod fieldsets;
mod files;
mod following;
mod frameworks;
mod full_disk;
mod golden;
mod halting;
mod limits;
mod memory;
mod messages;
mod metrics;
mod migrate;
mod monitor;
mod numbers;
mod other_host;
mod payloads;
mod power_cut;
mod proxy;
mod python;
mod recipes;
mod redis_rs;
mod released;
mod restored;
mod scripts;
mod seeds;
mod sentinel;
mod shard;
mod standalone;
mod stats;
mod store;
mod strace;
mod tls;
mod users;
mod whole_copies;
