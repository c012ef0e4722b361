//! Black-box tests of Cairn: real processes and sockets, with third-party clients, compared with real Redis and Valkey
//! servers.
//!
//! All modules are in one binary. They know nothing of the server's internals. The expected results are written in the
//! modules, or come from a real valkey-server.
//!
//! ```text
//! backup        backup, restore, import, RDB and AOF files
//! clients       redis-py, redis-rs, redis-cli, frameworks, notebooks
//! cluster       cluster mode: failover, slot migration, upgrades
//! commands      blocking commands, Pub/Sub, tracking, eviction, MIGRATE
//! compare       random commands, sent to Cairn and to Valkey or Redis
//! deploy        the container image, the package and the manifests
//! durability    kills, power cuts, full disks, copied directories
//! modules       every type of a module in every mechanism; JSON with redis-py
//! operations    configuration, limits, INFO, metrics, cairn-admin
//! proxy         proxy-port: standalone clients, and failovers that they do not notice
//! released      the data and the interfaces of earlier releases
//! replication   a shard of three, WAIT, REPLICAOF, the change feed
//! scripts       Lua scripts and functions
//! security      ACL, TLS, protected mode, the audit log
//! sentinel      Sentinel's protocol
//!
//! harness       what all topics use; the folder `python` has their scripts for redis-py
//! ```
//!
//! Plain `cargo test` ignores the tests that are slow or need an outside program. `cargo xtask test` runs them.
//!
//! No test sleeps for a time that is hopefully long enough: each waits for a condition, with a timeout. The processes
//! of a test are killed when it ends, and their logs are shown if it fails.

#![expect(clippy::disallowed_methods, reason = "real processes need real clocks, threads and channels")]

mod harness;

mod backup;
mod clients;
mod cluster;
mod commands;
mod compare;
mod deploy;
mod durability;
mod modules;
mod operations;
mod proxy;
mod released;
mod replication;
mod scripts;
mod security;
mod sentinel;
