//! Tests of whole groups in one process, with a paused clock, one thread, and stores and a network in memory.

mod chaos;
mod cluster;
mod codec;
mod commits;
mod elections;
mod leases;
mod membership;
mod prefetch;
mod proposals;
mod slow_disks;
mod snapshots;
mod state_machine;
mod store;
