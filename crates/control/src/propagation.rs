//! Propagates state that a client can change on any node and that must reach a Raft log: the topology, ACL users,
//! function libraries, shard settings and the change feed.

pub(crate) mod applied_settings;
pub(crate) mod feed;
pub(crate) mod functions;
pub(crate) mod missed_changes;
pub(crate) mod modules;
pub(crate) mod read_barrier;
pub(crate) mod settings;
pub(crate) mod shared_settings;
pub(crate) mod state;
pub(crate) mod topology_changes;
pub(crate) mod user_warnings;
pub(crate) mod users;
pub(crate) mod users_lease;
