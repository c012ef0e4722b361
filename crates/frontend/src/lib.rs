//! The frontend of a node: it serves clients, from their connections to the shards and back.
//!
//! | module | what it does |
//! | --- | --- |
//! | `handle` | starts the I/O threads, and passes accepted connections to them |
//! | `setup` | the state that must exist before the node has any replica |
//! | `shutdown` | stops the I/O threads |
//! | `io_thread` | runs connections |
//! | `wake_queue` | batches the wake-ups that other threads cause on an I/O thread |
//! | `connection` | reads a client's bytes, runs its commands and writes the replies |
//! | `session` | holds the state of one client, and decides what happens with each command |
//! | `service` | holds what all I/O threads share, with one field for each topic |
//! | `client` | holds the registry of clients, their memory limit, mailboxes, CLIENT PAUSE and MONITOR |
//! | `auth` | limits unauthenticated connections and failed logins, and writes ACL LOG and the audit log |
//! | `routing` | holds the routing table of a cluster, and redirects clients |
//! | `proxy_host` | gives the crate `proxy` what it needs of clients |
//! | `pubsub` | tracks subscribers, and delivers messages to them |
//! | `tracking` | tracks keys for client-side caching |
//! | `invalidations` | queues the invalidation messages for one client |
//! | `notifier` | passes the changes of shards on to subscribers, tracking clients and monitors |
//! | `peers` | exchanges subscriber counts and changes of keys with other nodes, for proxy clients |
//! | `demand` | runs such an exchange only while clients need it |
//! | `scripts` | holds the node's state for scripts and functions |
//! | `replication` | implements roles, WAIT, FAILOVER and REPLICAOF, and serves Sentinel clients and feed consumers |
//! | `persistence` | loads and saves the files of Redis |
//! | `info` | builds INFO and the metrics |
//! | `admin` | answers the calls of the admin API |
//!
//! Start reading at `session.rs`.
//!
//! Commands on data go to a replica of a shard (`shard`). `control` knows the replicas on this node and the other nodes,
//! and `commands` defines what commands do.

mod acknowledged_changes;
mod admin;
mod auth;
mod client;
mod connection;
mod demand;
mod error_reply;
mod functions;
mod group_commit;
mod handle;
mod info;
mod invalidations;
mod io_thread;
mod modules;
mod not_done;
mod notifier;
mod peers;
mod persistence;
mod placement;
mod proxy_host;
mod pubsub;
mod queries;
mod query_attempt;
mod replication;
mod routing;
mod scripts;
mod service;
mod session;
mod setup;
mod shutdown;
mod temporary_indexes;
mod tracking;
mod wake_queue;

pub use adapters::sentinel::SentinelState;
pub use admin::jobs::{Job, JobSpec, Launcher};
pub use auth::audit::{AuditTrail, Line as AuditLine};
pub use handle::{Frontend, System};
pub use info::memory::{AllocatorBytes, MemoryProbe};
pub use info::metrics::{METRICS, Metric, MetricKind};
pub use info::process::CpuTimes;
pub use persistence::loader::Loader;
pub use persistence::progress::Loading;
pub use resp::ErrorLine;
pub use setup::Setup;
pub use shutdown::Restart;
