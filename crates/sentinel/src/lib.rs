//! Speaks Sentinel's protocol with clients, and watches masters as a Sentinel does.
//!
//! | module | what it does |
//! | --- | --- |
//! | `server` | serves the connections of a Sentinel's clients, and their subscriptions |
//! | `session` | runs the commands of one client, and writes their replies |
//! | `watch` | polls the servers of the masters that a process with `--sentinel` watches |
//! | `observations` | records the servers' reports and finds the master, without I/O; the time is an argument |
//! | `audit` | describes logins and changes for the audit log |
//! | `strays` | finds other Sentinels that still answer clients, but no longer watch the master |
//! | `info_fields` | parses the INFO of a watched server |
//! | `failover` | sends the commands that change the role of a watched server |
//! | `link` | holds a connection to a watched server |
//!
//! The Sentinel adapter ([`adapters::sentinel`]) decides the replies. On `sentinel-port` of a node, the node itself is the
//! [`Watcher`], and builds the state from what it knows. This crate elects no master: the voters of a shard do that.

mod audit;
mod failover;
mod info_fields;
mod link;
mod observations;
mod server;
mod session;
mod strays;
mod watch;

pub use adapters::sentinel::{Instance, Master, MasterSettings, PeerSentinel, Replica, SentinelRequest, SentinelState};
pub use audit::RecordAudit;
pub use server::{RequestOutcome, SentinelServer, Watcher};
pub use watch::{Invitation, Resolve, Watch};
