//! One running node: starts and stops its components.
//!
//! | crate | what it gives the node |
//! | --- | --- |
//! | `platform` | the log store, the transport, the clock, random numbers, sockets and threads |
//! | `shard` | the replica of a shard, with its data, its open batch and apply |
//! | `control` | the control plane, which decides which replicas are on this node, and tracks the other nodes |
//! | `frontend` | the connections of clients, and what clients are shown |
//!
//! This crate re-exports what is needed to start a node. Other crates have sockets, files and signals (`server`), Raft
//! (`raft`), and what commands do (`commands`, `keyspace`).

mod load;
mod node;

pub use config;
pub use control::{
    ClusterProbe, Failure, Formats, KnownLeader, LocalReplica, LocalReplicas, ManifestStore, Notes, OpenCrashMarker,
    OpenPort, PeerAccess, Peering, Peers, ReplicaProbe, Rescue, StoredCluster,
};
pub use frontend::{
    AllocatorBytes, AuditLine, AuditTrail, CpuTimes, Job, JobSpec, Launcher, Loader, Loading, MemoryProbe, Restart,
    SentinelState, System,
};
pub use node::{Network, Node, Serving, Start};
pub use platform::tasks::{self, OsThreads};
pub use platform::{
    CreateFile, DiskSpace, DynClock, DynLogStore, DynStream, DynTransport, HangupProbe, LogBounds, NewFile, NoFile,
    NodeThread, Opening, Random, Socket, Stream, TLS_FILES_STATUS, ThreadMain, Threads,
};
pub use shard::{
    CrashMarker, DIGEST_VERSION, FileServer, ImportStopped, ItemId, LogItem, LogItems, MemorySample, MigrationOutcome,
    Probe, Replay, Replica, RequestId, SlotOwnership, SpillStats, SpillStore, SpillToMemory, SpilledBytes,
    TransactionEvent, TransactionHistory, TransactionId, TransactionStep, check_load_timeout, entry_check,
    entry_time_ms, fork_entry, is_fork_entry, logged_users, migrations_in, newest_entry_time_ms, snapshot_check,
    snapshot_time_ms, tolerate_panic,
};
