//! Acknowledged writes survive kills, power cuts, full disks and copied data directories.

pub(crate) mod bad_entry;
mod failed_writes;
mod fsync_order;
mod full_disk;
mod large_values;
mod live_directory_copy;
mod power_cut;
mod restart;
pub(crate) mod stale_directory;
