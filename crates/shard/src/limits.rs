//! The limits of a shard: free disk space, `maxmemory` and eviction.
//!
//! At `maxmemory` the leader chooses keys after each entry, and proposes their deletion (`evictor.rs`). `memory.rs` decides
//! whether commands may add data. A command that needs more memory waits for eviction
//! (`shard/memory_limit.rs`). `headroom.rs` tracks the memory that the operating system allows the voters.
//! `tiering.rs` limits the part of the data that is in memory, and `cold_loads.rs` what a write may load of the rest.
//! `load_timeout.rs` limits how long that may take.
//! `flow_control.rs` keeps the writes at the pace of a follower that waits for such loads.

pub(crate) mod cold_loads;
pub(crate) mod disk;
pub(crate) mod evictor;
pub(crate) mod flow_control;
pub(crate) mod frozen_views;
pub(crate) mod headroom;
pub(crate) mod load_timeout;
pub(crate) mod memory;
pub(crate) mod node_memory;
pub(crate) mod thrashing;
pub(crate) mod tiering;
pub(crate) mod transit;
pub(crate) mod waiters;
