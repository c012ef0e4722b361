//! The interface through which a replica uses the node that hosts it.

use std::sync::Arc;

use platform::{DiskSpace, Random};
use raft::{Clock, GroupId, Member};

use crate::replica::Replica;

/// The services that a node provides to its replicas: clocks, randomness, disk space and settings.
pub trait ReplicaHost: Send + Sync + 'static {
    /// The type of the clock.
    type Clock: Clock;
    /// The node's clocks.
    fn clock(&self) -> &Self::Clock;
    /// The timestamp for new log entries: the wall clock, unless it is far ahead of the other nodes' clocks.
    fn time_ms(&self) -> u64;
    /// The random number generator for the seeds of log entries.
    fn random(&self) -> &dyn Random;
    /// All shard replicas on this node. A replica needs them because they share the disk.
    fn replicas(&self) -> Vec<Arc<Replica>>;
    /// The free space on the disk; `None` if the platform cannot tell.
    fn disk_space(&self) -> Option<DiskSpace>;
    /// Compares the node's wall clock with those of its peers, and returns whether it is wrong. Called about once a
    /// second by each replica.
    fn check_clock(&self) -> bool;
    /// Whether this member of a group is visible to clients. A leader transfer prefers such a member.
    fn is_visible(&self, group: GroupId, member: &Member) -> bool;
    /// Whether this member of a group would serve clients as its leader, at least if no visible member can.
    fn may_serve(&self, group: GroupId, member: &Member) -> bool;
    /// Lets the node check its memory. Called about once a second by each replica.
    fn check_memory(&self);
    /// `maxmemory-samples` and `maxmemory-eviction-tenacity`.
    fn eviction_effort(&self) -> (u64, u64);
    /// `repl-backlog-size`.
    fn backlog_bytes(&self) -> u64;
    /// `maxmemory-resident`.
    fn resident_bytes_max(&self) -> u64;
    /// `cold-load-timeout`.
    fn cold_load_timeout_ms(&self) -> u64;
    /// `raft-max-inflight-entries`.
    fn in_flight_max(&self) -> u32;
    /// `replica-reads linearizable`.
    fn has_linearizable_reads(&self) -> bool;
}
