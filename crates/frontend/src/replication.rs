//! Replication as Redis's commands show it: roles, WAIT, FAILOVER and `min-replicas-to-write`; REPLICAOF; and the
//! change feed for replicas of Redis. Raft's replication is in the crate `raft`.
//!
//! Every replica derives the same change feed from the log, so a consumer can resume at any replica. A consumer is
//! served in these steps:
//!
//! 1. On PSYNC, the I/O thread checks whether the consumer can resume at its offset (`connection/feed.rs`).
//! 2. The I/O thread asks the leader to begin the feed, or to add a PING (`propagation/feed.rs` in the crate
//!    `control`).
//! 3. Apply appends the changes of each command to the backlog (`feed.rs` in the crate `shard`).
//! 4. A new consumer first gets an RDB file, which the save thread encodes (`full_sync.rs`).
//! 5. The I/O thread sends the stream as fast as the consumer reads it (`connection/feed.rs`).

pub(crate) mod failover;
pub(crate) mod feed_consumers;
pub(crate) mod following;
pub(crate) mod full_sync;
pub(crate) mod good_replicas;
pub(crate) mod join;
mod partial_writes;
pub(crate) mod roles;
pub(crate) mod second_master;
pub(crate) mod sentinel;
mod sentinel_hellos;
pub(crate) mod source;
pub(crate) mod source_link;
pub(crate) mod source_pubsub;
pub(crate) mod source_sync;
pub(crate) mod state;
pub(crate) mod step_down;
pub(crate) mod wait;
